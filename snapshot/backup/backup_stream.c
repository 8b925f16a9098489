/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Copies and hashes the areas of a disk with the copier.  Each area is one piece, so its data arrives in order.
 * Progress is reported under a mutex after each write, so a slow report limits the rate of all threads.
 */
#include "common/copy/copier.h"
#include "snapshot/backup/areas/areas.h"

#define MAX_THREADS 8u
#define AREAS_PER_THREAD 4u

/* An area that a thread is copying. */
struct slot {
	struct area *area; /* NULL: the slot is free */
	struct area_hash hash;
};

struct stream {
	struct areas *areas;
	const struct areas_copy *copy;

	pthread_mutex_t mutex; /* protects the rest, except for the hashes */
	struct slot slots[MAX_THREADS];
	size_t reported_areas;	 /* progress is reported as if the areas were copied in order */
	uint64_t reported_bytes; /* of the next one */
};

static struct area *area_at(const struct stream *s, uint64_t off)
{
	size_t low = 0, high = s->areas->n - 1;

	while (low < high) {
		const size_t middle = low + (high - low) / 2;

		if (area_end(&s->areas->v[middle]) <= off)
			low = middle + 1;
		else
			high = middle;
	}
	return &s->areas->v[low];
}

static uint64_t piece_end(void *stream, uint64_t off)
{
	return area_end(area_at(stream, off));
}

static int read_source(void *stream, void *buf, size_t len, uint64_t off, struct err *err)
{
	return snap_disk_read(((struct stream *)stream)->copy->from, buf, len, off, err);
}

/* Takes a free slot at the start of an area.  A thread has at most one. */
static struct slot *slot_at(struct stream *s, uint64_t off)
{
	struct area *area = area_at(s, off);
	const bool begins = off == area->off;
	struct slot *slot = s->slots;

	pthread_mutex_lock(&s->mutex);
	while (slot->area != (begins ? NULL : area))
		slot++;
	slot->area = area;
	pthread_mutex_unlock(&s->mutex);
	if (begins)
		area_hash_begin(&slot->hash, area);
	return slot;
}

/* Under the mutex. */
static int report(struct stream *s, uint64_t len, struct err *err)
{
	const struct area *area = &s->areas->v[s->reported_areas];

	s->reported_bytes += len;
	for (; area->hole || s->reported_bytes > area->len; area++, s->reported_areas++)
		s->reported_bytes -= area->hole ? 0 : area->len;
	return s->copy->report(s->copy->ctx, len, area->off + s->reported_bytes, err);
}

static int hash_and_write(void *stream, const void *buf, size_t len, uint64_t off, struct err *err)
{
	struct stream *s = stream;
	struct slot *slot = slot_at(s, off);
	const bool ends = off + len == area_end(slot->area);
	int r;

	area_hash_add(&slot->hash, buf, len);
	r = ends ? area_hash_end(&slot->hash, slot->area->sum, err) : 0;
	if (!r && s->copy->to)
		r = backup_writer_put(s->copy->to, buf, len, off, err);
	if (r)
		return r;
	pthread_mutex_lock(&s->mutex);
	if (ends)
		slot->area = NULL;
	r = report(s, len, err);
	pthread_mutex_unlock(&s->mutex);
	return r;
}

static int copy_hole(const struct areas_copy *copy, struct area *area, struct err *err)
{
	AREA_HASH_AUTO struct area_hash hash = { 0 };
	const int r = copy->to ? backup_writer_zero(copy->to, area->off, area->len, err) : 0;

	area_hash_begin(&hash, area);
	return r ? r : area_hash_end(&hash, area->sum, err);
}

/* The page cache would cost more CPU time than the checksums, and displace data that is used again. */
static void bypass_cache(const struct link *link, bool write)
{
	for (size_t i = 0; i < link->n; i++) {
		struct snap_file *file = link->ext[i]->file;

		if (link->ext[i]->flat && file->ops->uncache)
			file->ops->uncache(file, write);
	}
}

int areas_read(struct areas *a, const struct areas_copy *copy, struct err *err)
{
	struct stream s = { .areas = a, .copy = copy, .mutex = PTHREAD_MUTEX_INITIALIZER };
	const struct copier_params params = {
		.ops = { .read = read_source, .write = hash_and_write, .piece_end = piece_end },
		.ctx = &s,
		.step = MIB,
		.threads = (unsigned)min_u64(div_up(a->n, AREAS_PER_THREAD), MAX_THREADS),
		.total_bytes = snap_disk_bytes(copy->from),
	};
	RANGES_AUTO struct ranges data = { 0 };
	int r = 0;

	for (size_t i = 0; i < a->n && !r; i++) {
		struct area *area = &a->v[i];

		r = area->hole ? copy_hole(copy, area, err) : ranges_add(&data, area->off, area_end(area), err);
	}
	if (r)
		return r;
	if (params.threads > 1)
		bypass_cache(copy->from->link[0], false);
	if (params.threads > 1 && copy->to)
		bypass_cache(disk_top(copy->to->disk), true);
	r = copier_run(&params, &data, NULL, err);
	for (size_t i = 0; i < MAX_THREADS; i++)
		area_hash_drop(&s.slots[i].hash);
	return r;
}
