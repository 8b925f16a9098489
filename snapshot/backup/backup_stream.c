/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Reads, hashes and writes several areas of a disk at a time, which hides the latency of both storages.  The caller's
 * thread reports the progress.  The others wait while it is behind, so a slow report limits the rate.
 */
#include <sys/mman.h>

#include "common/checked.h"
#include "common/huge.h"
#include "common/thread.h"
#include "snapshot/backup/areas/areas.h"

#define MAX_LANES 8u
#define AREAS_PER_LANE 4u

struct stream {
	struct areas *areas;
	const struct areas_copy *copy;
	size_t nlanes;
	size_t reported_areas;	 /* progress is reported as if the areas were copied in order */
	uint64_t reported_bytes; /* of the next one */

	pthread_mutex_t mutex; /* protects the rest */
	pthread_cond_t copied, reported;
	size_t next, running;
	uint64_t unreported_bytes;
	int result;
	struct err failure;
};

struct lane {
	struct stream *stream;
	pthread_t thread;
	uint8_t *buffer; /* of 1 MiB */
};

/* Under the mutex. */
static void note_result(struct stream *s, int r, const struct err *err)
{
	if (!r || s->result)
		return;
	s->result = r;
	s->failure = *err;
	pthread_cond_broadcast(&s->reported);
}

static struct area *take_area(struct stream *s)
{
	struct area *area = NULL;

	pthread_mutex_lock(&s->mutex);
	if (!s->result && s->next < s->areas->n)
		area = &s->areas->v[s->next++];
	pthread_mutex_unlock(&s->mutex);
	return area;
}

/* Returns the failure of any other thread. */
static int note_copied(struct stream *s, uint64_t len)
{
	int r;

	pthread_mutex_lock(&s->mutex);
	s->unreported_bytes += len;
	pthread_cond_signal(&s->copied);
	while (!s->result && s->unreported_bytes >= s->nlanes * MIB)
		pthread_cond_wait(&s->reported, &s->mutex);
	r = s->result;
	pthread_mutex_unlock(&s->mutex);
	return r;
}

static int copy_area(const struct lane *lane, struct area *area, struct err *err)
{
	const struct areas_copy *copy = lane->stream->copy;
	const uint64_t end = area->off + area->len;
	AREA_HASH_AUTO struct area_hash hash = { 0 };

	area_hash_begin(&hash, area);
	if (area->hole) {
		const int r = copy->to ? backup_writer_zero(copy->to, area->off, area->len, err) : 0;

		return r ? r : area_hash_end(&hash, area->sum, err);
	}
	for (uint64_t off = area->off; off < end; off += MIB) {
		const size_t len = (size_t)min_u64(end - off, MIB);
		int r = snap_disk_read(copy->from, lane->buffer, len, off, err);

		if (r)
			return r;
		area_hash_add(&hash, lane->buffer, len);
		if (copy->to)
			r = backup_writer_put(copy->to, lane->buffer, len, off, err);
		if (!r)
			r = note_copied(lane->stream, len);
		if (r)
			return r;
	}
	return area_hash_end(&hash, area->sum, err);
}

static void *run_lane(void *arg)
{
	const struct lane *lane = arg;
	struct stream *s = lane->stream;
	struct err err = { 0 };
	struct area *area;
	int r = 0;

	while (!r && (area = take_area(s)) != NULL)
		r = copy_area(lane, area, &err);
	pthread_mutex_lock(&s->mutex);
	note_result(s, r, &err);
	s->running--;
	pthread_cond_signal(&s->copied);
	pthread_mutex_unlock(&s->mutex);
	return NULL;
}

/* Under the mutex, which it releases meanwhile. */
static void report_step(struct stream *s)
{
	const struct area *area = &s->areas->v[s->reported_areas];
	const uint64_t len = min_u64(min_u64(s->unreported_bytes, MIB), area->len - s->reported_bytes);
	struct err err = { 0 };
	int r;

	if (area->hole) {
		s->reported_areas++;
		return;
	}
	pthread_mutex_unlock(&s->mutex);
	s->reported_bytes += len;
	r = s->copy->report(s->copy->ctx, len, area->off + s->reported_bytes, &err);
	if (s->reported_bytes == area->len) {
		s->reported_areas++;
		s->reported_bytes = 0;
	}
	pthread_mutex_lock(&s->mutex);
	note_result(s, r, &err);
	s->unreported_bytes -= len;
	pthread_cond_broadcast(&s->reported);
}

static void run_lanes(struct stream *s, uint8_t *memory)
{
	struct lane lane[MAX_LANES];
	size_t started = 0;

	pthread_mutex_lock(&s->mutex);
	while (started < s->nlanes && !s->result) {
		int e;

		lane[started] = (struct lane){ .stream = s, .buffer = memory + started * MIB };
		e = thread_create_masked(&lane[started].thread, run_lane, &lane[started]);
		if (e)
			s->result = err_sys(&s->failure, e, "cannot start a thread for the backup");
		else
			started++;
	}
	s->running = started;
	while (!s->result && (s->running || s->unreported_bytes)) {
		if (s->unreported_bytes)
			report_step(s);
		else
			pthread_cond_wait(&s->copied, &s->mutex);
	}
	pthread_mutex_unlock(&s->mutex);
	for (size_t i = 0; i < started; i++)
		pthread_join(lane[i].thread, NULL);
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
	struct stream s = { .areas = a,
			    .copy = copy,
			    .nlanes = (size_t)min_u64(div_up(a->n, AREAS_PER_LANE), MAX_LANES),
			    .mutex = PTHREAD_MUTEX_INITIALIZER,
			    .copied = PTHREAD_COND_INITIALIZER,
			    .reported = PTHREAD_COND_INITIALIZER };
	uint8_t *memory = huge_map(MAX_LANES * MIB);

	if (!memory)
		return err_set(err, ERR_NOMEM, "backup");
	if (s.nlanes > 1)
		bypass_cache(copy->from->link[0], false);
	if (s.nlanes > 1 && copy->to)
		bypass_cache(disk_top(copy->to->disk), true);
	run_lanes(&s, memory);
	munmap(memory, MAX_LANES * MIB);
	if (s.result && err)
		*err = s.failure;
	return s.result;
}
