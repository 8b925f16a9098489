/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Access to the LUN that outlasts a restart of the array. */
#include <glob.h>
#include <stdlib.h>

#include "qualify/private.h"

#define RETRY_MS 200u
#define CONFLICT_MS 1000u /* an unregistered device repeats a refused write for this long */
#define LEAVE_MS 30000u

/* A device-mapper device has no vendor or model, so @id becomes that of the first disk beneath it. */
static int find_disk(struct bio_identity *id, struct err *err)
{
	char path[128];
	glob_t slaves;
	int r;

	snprintf(path, sizeof(path), "/sys/class/block/%s/slaves/*", id->disk);
	if (glob(path, 0, NULL, &slaves))
		return 0;
	snprintf(path, sizeof(path), "/dev%s", strrchr(slaves.gl_pathv[0], '/'));
	globfree(&slaves);
	r = bio_identity(path, "", id, err);
	return r ? r : find_disk(id, err);
}

/* Reservations and resets apply to the whole LUN, whose other parts may be in use. */
static int check_whole_lun(struct run *q)
{
	char path[128], sectors[32];
	bool partial;
	FILE *file;

	snprintf(path, sizeof(path), "/sys/class/block/%s/size", q->identity.disk);
	file = bio_info(q->dev)->is_block_device ? fopen(path, "re") : NULL;
	if (!file)
		return 0;
	partial = fgets(sectors, sizeof(sectors), file) && strtoull(sectors, NULL, 10) * 512 > q->size_bytes;
	fclose(file);
	if (partial)
		return err_set(q->err, ERR_REFUSED, "%s is only a part of a LUN; use a whole one",
			       bio_info(q->dev)->name);
	return 0;
}

static int open_device(struct run *q, unsigned flags, struct bio_identity *identity)
{
	struct bio_open_params params = { .flags = BIO_OPEN_RDWR | BIO_OPEN_EXCL | flags };
	int r;

	if (q->fenced)
		params.lifetime_ms = CONFLICT_MS;
	if (q->volatile_keys)
		params.flags |= BIO_OPEN_VOLATILE_PR;
	r = bio_open(q->params->device, &params, &q->dev, q->err);
	if (!r)
		r = bio_identity(bio_info(q->dev)->name, "", identity, q->err);
	return r ? r : find_disk(identity, q->err);
}

static void close_device(struct run *q)
{
	bio_close(q->dev);
	q->dev = NULL;
}

int qualify_open(struct run *q)
{
	int r = open_device(q, 0, &q->identity);

	if (r)
		return r;
	q->size_bytes = bio_info(q->dev)->size_bytes;
	q->write_cache = bio_info(q->dev)->write_cache;
	r = check_whole_lun(q);
	return r ? r : qualify_reopen(q);
}

/* The kernel caches a disk's identity, so a LUN that was gone must also have this host's record. */
static int verify_identity(struct run *q, const struct bio_identity *now)
{
	bool same = strcmp(now->wwid, q->identity.wwid) == 0 && bio_info(q->dev)->size_bytes >= q->size_bytes;

	if (same && q->was_gone) {
		uint8_t record[BLOCK];
		const int r = bio_pread(q->dev, record, BLOCK, BOARD_AT + q->self.slot * BLOCK, q->err);

		if (r)
			return r;
		same = memcmp(record, RECORD_MAGIC, sizeof(RECORD_MAGIC)) == 0;
	}
	if (same)
		return 0;
	qualify_note(q, QUALIFY_IDENTITY, QUALIFY_FAILED, "the LUN returned with another identifier, size or contents");
	return err_set(q->err, ERR_STALE,
		       "stopped writing, because the LUN was replaced; check the array's LUN mapping");
}

int qualify_reopen(struct run *q)
{
	struct bio_identity now;
	int r;

	close_device(q);
	/* Otherwise every write would have FUA, and flushes would not be tested. */
	r = open_device(q, BIO_OPEN_WRITE_BACK, &now);
	if (!r)
		r = verify_identity(q, &now);
	if (r)
		close_device(q);
	return r;
}

int qualify_register(struct run *q)
{
	int r;

	if (!bio_info(q->dev)->can_fence)
		return 0;
	r = bio_fence_register(q->dev, q->self.key, q->err);
	if (r == -EOPNOTSUPP) {
		q->volatile_keys = true;
		r = qualify_reopen(q);
		if (r)
			return r;
		r = bio_fence_register(q->dev, q->self.key, q->err);
	}
	q->self.registered = !r;
	if (!r && q->volatile_keys)
		qualify_note(q, QUALIFY_KEYS, QUALIFY_LIMITED, "the array rejects APTPL; mount with allow_volatile_pr");
	return r == -EOPNOTSUPP ? 0 : r;
}

int qualify_has_key(struct run *q, uint64_t key)
{
	uint64_t keys[MAX_KEYS];
	const int n = bio_fence_keys(q->dev, keys, MAX_KEYS, q->err);

	for (int i = 0; i < n && i < MAX_KEYS; i++)
		if (keys[i] == key)
			return 1;
	return n < 0 ? n : 0;
}

int qualify_remove_keys(struct run *q, unsigned keep)
{
	uint64_t keys[MAX_KEYS];
	const int n = q->self.registered ? bio_fence_keys(q->dev, keys, MAX_KEYS, q->err) : 0;
	int r = n < 0 ? n : 0;

	for (int i = 0; i < n && i < MAX_KEYS && !r; i++) {
		bool stale = qualify_is_own_key(keys[i]) && keys[i] != q->self.key;

		for (unsigned k = 0; k < keep; k++)
			stale &= keys[i] != q->member[k].key;
		if (stale)
			r = bio_fence_kill(q->dev, keys[i], q->err);
	}
	return r;
}

bool qualify_timed_out(const struct run *q, uint64_t since_ms)
{
	const uint64_t waited = qualify_now_ms() - since_ms;

	return waited > q->params->timeout_s * 1000ull || (q->leaving && waited > LEAVE_MS);
}

static int reconnect(struct run *q, int cause)
{
	int r;

	if (q->dev && cause != -ENODEV && cause != -EBADE)
		return 0;
	/* Without a record, the LUN that returns could not be recognized. */
	if (cause == -ENODEV && !q->self.tick)
		return -ESTALE;
	q->was_gone |= cause == -ENODEV;
	r = qualify_reopen(q);
	if (r || !q->self.registered || q->fenced)
		return r;
	r = qualify_has_key(q, q->self.key);
	if (!r)
		qualify_note(q, QUALIFY_KEYS, QUALIFY_LIMITED,
			     "the array lost a key despite APTPL; hosts have to register again");
	if (r >= 0)
		r = bio_fence_register(q->dev, q->self.key, q->err);
	return r;
}

bool qualify_retry(struct run *q, int *r, uint64_t since_ms)
{
	if (*r == -EBADE && q->fenced)
		return false;
	while (*r && *r != -EILSEQ && *r != -ESTALE && *r != -EOPNOTSUPP && *r != -ENOSPC) {
		if (qualify_timed_out(q, since_ms)) {
			err_wrap(q->err, "the LUN did not return; check the array, or raise --timeout");
			break;
		}
		q->errors++;
		if (qualify_sleep(q, RETRY_MS)) {
			*r = -EINTR;
			break;
		}
		*r = reconnect(q, *r);
		if (!*r)
			return true;
	}
	return false;
}

int qualify_read(struct run *q, void *buf, size_t len, uint64_t off)
{
	const uint64_t begun = qualify_now_ms();
	int r;

	do
		r = bio_pread(q->dev, buf, len, off, q->err);
	while (qualify_retry(q, &r, begun));
	return r;
}

int qualify_write(struct run *q, const void *buf, size_t len, uint64_t off, unsigned flags)
{
	const uint64_t begun = qualify_now_ms();
	int r;

	do {
		r = bio_pwrite(q->dev, buf, len, off, flags, q->err);
		if (!r && !(flags & BIO_FUA))
			r = bio_flush(q->dev, q->err);
	} while (qualify_retry(q, &r, begun));
	return r;
}
