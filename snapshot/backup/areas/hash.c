/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The two kinds of checksum of an area. */
#include <string.h>
#include <strings.h>

#include "common/copy/copier.h"
#include "common/le.h"
#include "snapshot/backup/areas/areas.h"

/* Little-endian, modulo 2^256. */
static void add_number(uint8_t total[32], const uint8_t other[32], int sign)
{
	int carry = 0;

	for (size_t i = 0; i < 32; i++) {
		const int digit = total[i] + sign * other[i] + carry;

		total[i] = (uint8_t)digit;
		carry = (digit - total[i]) / 256;
	}
}

void area_sum_add(struct area *to, const char sum[SHA256_TEXT], int sign)
{
	uint8_t total[32], other[32];

	sha256_from_hex(to->sum, total);
	sha256_from_hex(sum, other);
	add_number(total, other, sign);
	sha256_to_hex(total, to->sum);
}

bool area_is_zero(const struct area *area)
{
	return area->additive && strspn(area->sum, "0") == SHA256_TEXT - 1;
}

bool area_adds_up(const struct area *area, uint64_t disk_bytes)
{
	return area->additive && area->off % AREA_BLOCK == 0 &&
	       (area->len % AREA_BLOCK == 0 || area_end(area) == disk_bytes);
}

struct area area_total(void)
{
	struct area total = { .additive = true };

	memset(total.sum, '0', SHA256_TEXT - 1);
	return total;
}

void area_hash_drop(struct area_hash *h)
{
	sha256_drop(&h->plain);
}

void area_hash_begin(struct area_hash *h, const struct area *area)
{
	area_hash_drop(h);
	*h = (struct area_hash){ .additive = area->additive, .in_hole = area_is_zero(area), .position = area->off };
}

static void add_block(struct area_hash *h, const uint8_t *data, uint64_t off)
{
	const le64 place = le64_of(off);
	uint8_t digest[32] = { 0 };

	if (mem_is_zero(data, AREA_BLOCK))
		return;
	sha256_add(&h->plain, data, AREA_BLOCK);
	sha256_add(&h->plain, &place, sizeof(place));
	h->failed |= sha256_digest(&h->plain, digest, NULL) != 0;
	add_number(h->total, digest, 1);
}

static void end_block(struct area_hash *h)
{
	if (!h->has_block)
		return;
	add_block(h, h->block, round_down(h->position, AREA_BLOCK));
	memset(h->block, 0, sizeof(h->block));
	h->has_block = false;
}

static void advance(struct area_hash *h, uint64_t len)
{
	if (h->position % AREA_BLOCK + len >= AREA_BLOCK)
		end_block(h);
	h->position += len;
}

static void add_to_chunks(struct area_chunks *chunks, const uint8_t *data, size_t len, uint64_t off)
{
	for (uint64_t at = off, n; at < off + len; at += n) {
		n = min_u64(off + len - at, chunks->bytes - at % chunks->bytes);
		chunks->sum[at / chunks->bytes - chunks->first] += copier_sum(data + (at - off), (size_t)n, at);
	}
}

void area_hash_add(struct area_hash *h, const uint8_t *data, size_t len)
{
	if (h->chunks)
		add_to_chunks(h->chunks, data, len, h->position);
	if (!h->additive) {
		sha256_add(&h->plain, data, len);
		advance(h, len);
		return;
	}
	for (size_t done = 0, n; done < len; done += n) {
		const size_t at = h->position % AREA_BLOCK;

		n = (size_t)min_u64(len - done, AREA_BLOCK - at);
		h->has_block = n < AREA_BLOCK;
		if (h->has_block)
			memcpy(h->block + at, data + done, n);
		else
			add_block(h, data + done, h->position);
		advance(h, n);
	}
}

void area_hash_add_zeroes(struct area_hash *h, uint64_t len)
{
	if (!h->additive)
		sha256_add_zeroes(&h->plain, len);
	advance(h, len);
}

int area_hash_end(struct area_hash *h, char sum[SHA256_TEXT], struct err *err)
{
	if (!h->additive)
		return sha256_end(&h->plain, sum, err);
	end_block(h);
	sha256_to_hex(h->total, sum);
	return h->failed ? err_set(err, ERR_NOMEM, "checksum") : 0;
}

static int skip_hole(struct area_hash *h, struct snap_disk *d, uint64_t end, struct err *err)
{
	struct snap_run run;
	const int r = snap_disk_map(d, h->position, end - h->position, &run, err);

	h->in_hole = !r && run.kind != SNAP_K_DATA;
	if (h->in_hole)
		area_hash_add_zeroes(h, run.len);
	return r;
}

/* A filesystem searches far for the end of data, so the map is asked only after zeroes. */
int area_hash_add_disk(struct area_hash *h, struct snap_disk *d, uint64_t end, struct err *err)
{
	MEM_AUTO uint8_t *buffer =
		mem_buffer(AREA_BLOCK, (size_t)round_up(min_u64(end - h->position + 1, MIB), AREA_BLOCK));
	int r = buffer ? 0 : err_set(err, ERR_NOMEM, "checksum");

	while (h->position < end && !r) {
		const size_t len = (size_t)min_u64(end - h->position, MIB);

		if (h->in_hole) {
			r = skip_hole(h, d, end, err);
			continue;
		}
		r = snap_disk_read(d, buffer, len, h->position, err);
		if (r)
			return r;
		area_hash_add(h, buffer, len);
		h->in_hole = h->additive && len == MIB && mem_is_zero(buffer + MIB / 2, MIB / 2);
	}
	return r;
}

static int verify_once(const struct area *area, struct snap_disk *d, struct area_chunks *chunks, bool *intact,
		       struct err *err)
{
	AREA_HASH_AUTO struct area_hash hash = { 0 };
	char sum[SHA256_TEXT];
	int r;

	area_hash_begin(&hash, area);
	hash.chunks = chunks;
	if (chunks)
		memset(chunks->sum, 0, chunks->n * sizeof(*chunks->sum));
	r = area_hash_add_disk(&hash, d, area_end(area), err);
	if (!r)
		r = area_hash_end(&hash, sum, err);
	*intact = !r && strcasecmp(sum, area->sum) == 0;
	return r;
}

int area_verify(const struct area *area, struct snap_disk *d, struct area_chunks *chunks, bool *intact, struct err *err)
{
	int r = verify_once(area, d, chunks, intact, err);

	for (unsigned try = 1; !r && !*intact && try < BACKUP_READ_TRIES; try++) {
		backup_drop_cache(d);
		r = verify_once(area, d, chunks, intact, err);
		if (*intact)
			backup_warn_of_wrong_read(backup_data_file(d));
	}
	return r;
}

struct reading {
	struct snap_disk *disk;
	uint8_t *buffer; /* of 1 MiB */
	struct area_hash *whole;
	bool zero_between;
};

/* @part NULL: the range is between the parts. */
static int read_up_to(struct reading *k, uint64_t end, struct area_hash *part, struct err *err)
{
	while (k->whole->position < end) {
		const size_t len = (size_t)min_u64(end - k->whole->position, MIB);
		const int r = snap_disk_read(k->disk, k->buffer, len, k->whole->position, err);

		if (r)
			return r;
		area_hash_add(k->whole, k->buffer, len);
		if (part)
			area_hash_add(part, k->buffer, len);
		else
			k->zero_between &= mem_is_zero(k->buffer, len);
	}
	return 0;
}

int area_hash_parts(struct snap_disk *d, struct area *whole, struct area *parts, size_t n, bool *zero_between,
		    struct err *err)
{
	AREA_HASH_AUTO struct area_hash of_whole = { 0 }, of_part = { 0 };
	MEM_AUTO uint8_t *buffer = mem_buffer(AREA_BLOCK, MIB);
	struct reading k = { d, buffer, &of_whole, true };
	int r = buffer ? 0 : err_set(err, ERR_NOMEM, "checksum");

	area_hash_begin(&of_whole, whole);
	for (size_t i = 0; i < n && !r; i++) {
		area_hash_begin(&of_part, &parts[i]);
		r = read_up_to(&k, parts[i].off, NULL, err);
		if (!r)
			r = read_up_to(&k, area_end(&parts[i]), &of_part, err);
		if (!r)
			r = area_hash_end(&of_part, parts[i].sum, err);
	}
	if (!r)
		r = read_up_to(&k, area_end(whole), NULL, err);
	*zero_between = k.zero_between;
	return r ? r : area_hash_end(&of_whole, whole->sum, err);
}
