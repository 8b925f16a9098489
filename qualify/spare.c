/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* What one host can do alone: check that a LUN is spare, and try commands on it. */
#include "qualify/private.h"

#define HEAD_BYTES (DATA_AT + DATA_BYTES)
#define TAIL_BYTES (4 * MIB)
#define SAMPLES 64u
#define TRIAL_MAGIC "Lunette spare LUN trial, version 1"

/* blockio inverts a key while it unregisters several paths. */
bool qualify_is_own_key(uint64_t key)
{
	return key >> 32 == KEY_PREFIX || ~key >> 32 == KEY_PREFIX || key == QUALIFY_TRIAL_KEY;
}

/* Returns 1 if a qualification has a key. */
static int inspect_keys(struct bio_dev *dev, struct err *err)
{
	uint64_t keys[MAX_KEYS];
	const int n = bio_info(dev)->can_fence ? bio_fence_keys(dev, keys, MAX_KEYS, err) : 0;
	bool found = false;

	for (int i = 0; i < n; i++) {
		if (i == MAX_KEYS || !qualify_is_own_key(keys[i]))
			return err_set(err, ERR_REFUSED, "a host has registered with it");
		found |= keys[i] != QUALIFY_TRIAL_KEY;
	}
	return n < 0 ? n : found;
}

/* Reads 1 MiB every @stride bytes. */
static int check_zero(struct bio_dev *dev, uint8_t *buf, uint64_t from, uint64_t to, uint64_t stride, struct err *err)
{
	for (uint64_t at = from; at + MIB <= to; at += stride) {
		const int r = bio_pread(dev, buf, MIB, at, err);

		if (r)
			return r;
		if (!mem_is_zero(buf, MIB))
			return err_set(err, ERR_REFUSED, "it holds data");
	}
	return 0;
}

/* Returns 1 if the board has a record, which accounts for the test data. */
static int inspect_board(struct bio_dev *dev, uint8_t *buf, struct err *err)
{
	const int r = bio_pread(dev, buf, BOARD_BYTES, BOARD_AT, err);

	if (r)
		return r;
	for (size_t at = 0; at < BOARD_BYTES; at += BLOCK)
		if (memcmp(buf + at, RECORD_MAGIC, sizeof(RECORD_MAGIC)) == 0)
			return 1;
	if (memcmp(buf, TRIAL_MAGIC, sizeof(TRIAL_MAGIC)) == 0)
		return 0;
	if (!mem_is_zero(buf, BOARD_BYTES))
		return err_set(err, ERR_REFUSED, "it holds data");
	return check_zero(dev, buf, DATA_AT, HEAD_BYTES, MIB, err);
}

int qualify_inspect(struct bio_dev *dev, struct err *err)
{
	const uint64_t size = bio_info(dev)->size_bytes;
	MEM_AUTO uint8_t *buf = mem_buffer(BLOCK, MIB);
	int keys, r;

	if (!buf)
		return err_set(err, ERR_NOMEM, "buffer");
	if (size < HEAD_BYTES)
		return err_set(err, ERR_REFUSED, "it is too small");
	keys = inspect_keys(dev, err);
	if (keys < 0)
		return keys;
	r = check_zero(dev, buf, 0, BOARD_AT, MIB, err);
	if (!r)
		r = check_zero(dev, buf, max_u64(size - TAIL_BYTES, HEAD_BYTES), size, MIB, err);
	if (!r)
		r = check_zero(dev, buf, HEAD_BYTES, size, round_up(size / SAMPLES, MIB), err);
	if (!r)
		r = inspect_board(dev, buf, err);
	return r ? r : keys;
}

int qualify_claim_spare(struct bio_dev *dev, struct err *err)
{
	static const uint8_t mark[BLOCK] = TRIAL_MAGIC;
	const int r = qualify_inspect(dev, err);

	if (r > 0)
		return err_set(err, ERR_REFUSED, "vmfs-qualify is using it, or was interrupted and needs --clean");
	return r ? r : bio_pwrite(dev, mark, BLOCK, BOARD_AT, BIO_FUA, err);
}

/* The board goes last, because it shows that the test data is ours. */
int qualify_release_spare(struct bio_dev *dev, struct err *err)
{
	const int r = qualify_erase(dev, DATA_AT, DATA_BYTES, err);

	return r ? r : qualify_erase(dev, BOARD_AT, BOARD_BYTES, err);
}

/* The data neither compresses nor repeats. */
void qualify_fill(void *buf, size_t len, uint64_t seed)
{
	uint8_t *bytes = buf;

	for (size_t i = 0; i < len; i++) {
		seed = seed * 6364136223846793005ull + 1;
		bytes[i] = (uint8_t)(seed >> 56);
	}
}

int qualify_try(struct bio_dev *dev, enum bio_op op, size_t len, struct err *err)
{
	MEM_AUTO uint8_t *want = mem_buffer(BLOCK, len), *found = mem_buffer(BLOCK, len);
	const size_t skip = len / 4, part = len / 2;
	int r;

	if (!want || !found)
		return err_set(err, ERR_NOMEM, "buffer");
	qualify_fill(want, len, clock_boot_ns());
	r = bio_pwrite(dev, want, len, DATA_AT, 0, err);
	if (!r && op == BIO_DISCARD)
		r = bio_discard(dev, DATA_AT + skip, part, err);
	if (r)
		return r;
	if (op == BIO_WRITE_ZEROES) {
		memset(want + skip, 0, part);
		r = bio_write_zeroes(dev, DATA_AT + skip, part, 0, err);
	} else {
		/* An unmapped range may read as anything, but must keep the next write. */
		qualify_fill(want + skip, part, clock_boot_ns());
		r = bio_pwrite(dev, want + skip, part, DATA_AT + skip, 0, err);
	}
	if (!r)
		r = bio_flush(dev, err);
	if (!r)
		r = bio_pread(dev, found, len, DATA_AT, err);
	if (!r && memcmp(want, found, len) != 0)
		r = err_set(err, ERR_CORRUPT, "the range or its neighbors have wrong data afterwards");
	return r;
}

int qualify_erase(struct bio_dev *dev, uint64_t off, size_t len, struct err *err)
{
	MEM_AUTO uint8_t *buf = mem_buffer(BLOCK, len);
	int r;

	if (!buf)
		return err_set(err, ERR_NOMEM, "buffer");
	if (bio_info(dev)->can_discard)
		(void)bio_discard(dev, off, len, NULL); /* the read decides */
	r = bio_pread(dev, buf, len, off, err);
	if (!r && !mem_is_zero(buf, len)) {
		memset(buf, 0, len);
		r = bio_pwrite(dev, buf, len, off, 0, err);
	}
	return r ? r : bio_flush(dev, err);
}
