/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* See doc/format/disks.md for the layout. */
#include "snapshot/chain/io/ctk_log.h"

#include <string.h>

#include "common/bitmap.h"
#include "common/crc.h"
#include "common/le.h"

#define VERSION 1u
#define PAGE 4096u
#define SMALL_DISK_SECTORS (1ull << 25) /* 16 GiB */
#define MIN_GRAIN 64u			/* sectors */
#define MAX_GRAINS (1ull << 29)
#define RECORDS 255u
#define MIN_RING_BYTES (RECORDS * PAGE)

struct directory {
	le32 version, floor, n, unused;
	struct record {
		le32 seq, off, len, crc;
	} record[RECORDS]; /* oldest first */
};
static_assert(sizeof(struct directory) == PAGE, "the directory is one page");

struct ctk_log {
	struct snap_file *file;
	uint64_t off, grain, grains, ring_bytes;
	struct directory directory;
	uint64_t *pending;
	/* The records after "since", joined.  NULL: not all of them can be read. */
	bool has_query;
	uint32_t since;
	uint64_t *saved;
};

static void forget_records(struct ctk_log *log, uint32_t floor)
{
	log->directory = (struct directory){ .version = le32_of(VERSION), .floor = le32_of(floor) };
}

struct ctk_log *ctk_log_create(struct snap_file *file, uint64_t off, uint64_t sectors)
{
	struct ctk_log *log = sectors > SMALL_DISK_SECTORS ? mem_zalloc(sizeof(*log)) : NULL;

	if (!log)
		return NULL;
	log->file = file;
	log->off = off;
	log->grain = MIN_GRAIN;
	while (div_up(sectors, log->grain) > MAX_GRAINS)
		log->grain *= 2;
	log->grains = div_up(sectors, log->grain);
	log->ring_bytes = max_u64(round_up(log->grains / 4, PAGE), MIN_RING_BYTES);
	log->pending = bitmap_create(log->grains);
	if (log->pending)
		return log;
	mem_free(log);
	return NULL;
}

static void forget_query(struct ctk_log *log)
{
	mem_free(log->saved);
	log->saved = NULL;
	log->has_query = false;
}

void ctk_log_free(struct ctk_log *log)
{
	if (!log)
		return;
	forget_query(log);
	mem_free(log->pending);
	mem_free(log);
}

void ctk_log_load(struct ctk_log *log, uint32_t crc, uint32_t highest)
{
	struct directory *d = log ? &log->directory : NULL;

	if (d && (!crc || sf_read(log->file, d, sizeof(*d), log->off, NULL) || crc32c(0, d, sizeof(*d)) != crc ||
		  le32_get(d->version) != VERSION || le32_get(d->n) > RECORDS))
		forget_records(log, highest);
}

static uint64_t end_grain(const struct ctk_log *log, uint64_t sector)
{
	return min_u64(div_up(sector, log->grain), log->grains);
}

bool ctk_log_is_marked(const struct ctk_log *log, uint64_t sector, uint64_t end)
{
	return !log ||
	       bitmap_find(log->pending, sector / log->grain, end_grain(log, end), false) == end_grain(log, end);
}

bool ctk_log_mark(struct ctk_log *log, uint64_t sector, uint64_t end)
{
	if (!log || ctk_log_is_marked(log, sector, end))
		return false;
	bitmap_fill(log->pending, sector / log->grain, end_grain(log, end), true);
	return true;
}

/* ---- A record has the lengths of unchanged and changed runs in turn, as LEB128. ---- */

/* Returns the number of bytes, and stops above @room.  @out may be NULL. */
static size_t encode(const struct ctk_log *log, uint8_t *out, uint64_t room)
{
	bool changed = false;
	size_t len = 0;

	for (uint64_t at = 0; at < log->grains && len <= room; changed = !changed) {
		uint64_t run = bitmap_find(log->pending, at, log->grains, !changed) - at;

		at += run;
		do {
			if (out)
				out[len] = (uint8_t)((run & 0x7f) | (run > 0x7f ? 0x80 : 0));
			len++;
			run >>= 7;
		} while (run);
	}
	return len;
}

static bool decode(struct ctk_log *log, const uint8_t *in, size_t len)
{
	uint64_t at = 0, run = 0;
	bool changed = false;
	unsigned shift = 0;

	for (size_t i = 0; i < len; i++) {
		run |= (uint64_t)(in[i] & 0x7f) << shift;
		shift += 7;
		if (run > log->grains - at || shift > 35)
			return false;
		if (in[i] & 0x80)
			continue;
		if (changed)
			bitmap_fill(log->saved, at, at + run, true);
		at += run;
		changed = !changed;
		run = 0;
		shift = 0;
	}
	return at == log->grains;
}

/* ---- writing ---- */

static void drop_oldest(struct directory *d, uint32_t count)
{
	const uint32_t left = le32_get(d->n) - count;

	d->floor = d->record[count - 1].seq;
	d->n = le32_of(left);
	memmove(d->record, d->record + count, left * sizeof(d->record[0]));
}

/* Returns the place for @bytes in the ring, and drops the records that are there. */
static uint64_t make_room(struct ctk_log *log, uint64_t bytes)
{
	struct directory *d = &log->directory;
	const uint32_t n = le32_get(d->n);
	uint64_t off =
		n ? round_up((uint64_t)le32_get(d->record[n - 1].off) + le32_get(d->record[n - 1].len), PAGE) : 0;
	uint32_t count = n == RECORDS;

	if (off + bytes > log->ring_bytes)
		off = 0;
	for (uint32_t i = 0; i < n; i++) {
		const uint64_t start = le32_get(d->record[i].off);

		if (start < off + bytes && off < start + le32_get(d->record[i].len))
			count = i + 1;
	}
	if (count)
		drop_oldest(d, count);
	return off;
}

static bool append(struct ctk_log *log, uint32_t seq)
{
	const size_t len = encode(log, NULL, log->ring_bytes), bytes = (size_t)round_up(len, PAGE);
	MEM_AUTO uint8_t *data = len <= log->ring_bytes ? mem_zalloc(bytes) : NULL;
	struct directory *d = &log->directory;
	uint64_t off;

	if (!data)
		return false;
	encode(log, data, len);
	off = make_room(log, bytes);
	d->record[le32_get(d->n)] = (struct record){ le32_of(seq), le32_of((uint32_t)off), le32_of((uint32_t)len),
						     le32_of(crc32c(0, data, len)) };
	d->n = le32_of(le32_get(d->n) + 1);
	return !sf_write(log->file, data, bytes, log->off + PAGE + off, NULL);
}

uint32_t ctk_log_save(struct ctk_log *log, uint32_t seq)
{
	if (!log)
		return 0;
	if (!append(log, seq))
		forget_records(log, seq);
	forget_query(log);
	for (uint64_t i = 0; i <= log->grains / 64; i++)
		if (log->pending[i])
			log->pending[i] = 0;
	if (sf_write(log->file, &log->directory, sizeof(log->directory), log->off, NULL))
		return 0;
	return crc32c(0, &log->directory, sizeof(log->directory));
}

/* ---- reading ---- */

static bool add_record(struct ctk_log *log, const struct record *record)
{
	const uint32_t off = le32_get(record->off), len = le32_get(record->len);
	MEM_AUTO uint8_t *data = len && range_ok(off, len, log->ring_bytes) ? mem_alloc(len) : NULL;

	if (!data || sf_read(log->file, data, len, log->off + PAGE + off, NULL))
		return false;
	return crc32c(0, data, len) == le32_get(record->crc) && decode(log, data, len);
}

static void query(struct ctk_log *log, uint32_t since)
{
	const struct directory *d = &log->directory;

	forget_query(log);
	if (since >= le32_get(d->floor))
		log->saved = bitmap_create(log->grains);
	for (uint32_t i = 0; log->saved && i < le32_get(d->n); i++)
		if (le32_get(d->record[i].seq) > since && !add_record(log, &d->record[i]))
			forget_query(log);
	log->has_query = true;
	log->since = since;
}

bool ctk_log_changed(struct ctk_log *log, uint32_t since, uint64_t sector, uint64_t *end)
{
	uint64_t at, next;
	bool changed = true;

	if (log && (!log->has_query || log->since != since))
		query(log, since);
	if (!log || !log->saved || sector / log->grain >= log->grains)
		return true;
	at = sector / log->grain;
	next = end_grain(log, *end);
	if (bitmap_has(log->saved, at)) {
		next = bitmap_find(log->saved, at, next, false);
	} else if (bitmap_has(log->pending, at)) {
		next = bitmap_find(log->pending, at, next, false);
	} else {
		next = bitmap_find(log->saved, at, next, true);
		next = bitmap_find(log->pending, at, next, true);
		changed = false;
	}
	*end = min_u64(*end, next * log->grain);
	return changed;
}
