/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Divides the ranges that a backup wants into areas, and has them copied in batches. */
#include "snapshot/backup/areas/areas.h"

#define MIN_GAP 32768u		   /* the smallest unit of CBT */
#define MAX_PLAIN_AREAS (3u << 15) /* in a manifest that has them all; more than a disk has units */
#define BATCH_AREAS 8192u

struct plan {
	const struct areas_copy *copy;
	struct area_output *out;
	struct areas *batch;
	uint64_t bytes, unit, gap;
	uint64_t end; /* of the last area */
};

/* Extends @a over @next if they are in one unit and less than @gap apart. */
static bool absorb(struct area *a, const struct area *next, uint64_t unit, uint64_t gap)
{
	if (a->hole || next->hole || a->off / unit != next->off / unit || next->off - (a->off + a->len) >= gap)
		return false;
	a->len = next->off + next->len - a->off;
	return true;
}

static void close_gaps(struct areas *a, uint64_t unit, uint64_t gap)
{
	size_t n = 1;

	for (size_t i = 1; i < a->n; i++)
		if (!absorb(&a->v[n - 1], &a->v[i], unit, gap))
			a->v[n++] = a->v[i];
	a->n = n;
}

static int copy_batch(struct plan *p, struct err *err)
{
	int r = areas_read(p->batch, p->copy, err);

	if (!r)
		r = area_output_add(p->out, p->batch, err);
	p->batch->n = 0;
	return r;
}

static int add_area(struct plan *p, const struct area *x, struct err *err)
{
	struct areas *a = p->batch;
	int r = 0;

	p->end = area_end(x);
	if (a->n && absorb(&a->v[a->n - 1], x, p->unit, p->gap))
		return 0;
	if (x->additive && a->n == BATCH_AREAS)
		r = copy_batch(p, err);
	if (!r)
		r = areas_append(a, x, err);
	while (a->n > MAX_PLAIN_AREAS) {
		p->gap *= 2;
		close_gaps(a, p->unit, p->gap);
	}
	return r;
}

/* Data is widened to whole blocks. */
static int add_range(struct plan *p, uint64_t off, uint64_t end, bool hole, struct err *err)
{
	struct area x = { .off = max_u64(round_down(off, AREA_BLOCK), p->end),
			  .additive = p->out->additive,
			  .hole = hole };
	int r = 0;

	if (off >= end)
		return 0;
	end = min_u64(round_up(end, AREA_BLOCK), p->bytes);
	for (; x.off < end && !r; x.off += x.len) {
		x.len = min_u64(end, round_down(x.off, p->unit) + p->unit) - x.off;
		r = add_area(p, &x, err);
	}
	return r;
}

static int add_zeroes(struct plan *p, uint64_t off, uint64_t end, struct err *err)
{
	const uint64_t first = min_u64(round_up(off, AREA_BLOCK), end),
		       last = max_u64(round_down(end, AREA_BLOCK), first);
	int r = add_range(p, off, first, false, err);

	if (!r)
		r = add_range(p, first, last, p->out->additive, err);
	if (!r)
		r = add_range(p, last, end, false, err);
	return r;
}

/* A hole matters only where the last backup, which the new disk still shows, has data. */
static int add_hole(struct plan *p, uint64_t off, uint64_t end, struct err *err)
{
	struct snap_run run = { 0 };
	int r = 0;

	if (!p->copy->to)
		return add_zeroes(p, off, end, err);
	for (; off < end && !r; off += run.len) {
		r = snap_disk_map(p->copy->to->disk, off, end - off, &run, err);
		if (!r && run.kind == SNAP_K_DATA)
			r = add_zeroes(p, off, off + run.len, err);
	}
	return r;
}

/* A short range is read sooner than mapped. */
static int add_wanted(struct plan *p, uint64_t off, uint64_t end, struct err *err)
{
	struct snap_run run = { 0 };
	int r = 0;

	if (!p->copy->has_holes || end - off < MIB)
		return add_range(p, off, end, false, err);
	for (; off < end && !r; off += run.len) {
		r = snap_disk_map(p->copy->from, off, end - off, &run, err);
		if (!r && run.kind == SNAP_K_DATA)
			r = add_range(p, off, off + run.len, false, err);
		else if (!r)
			r = add_hole(p, off, off + run.len, err);
	}
	return r;
}

int areas_note(struct area_output *out, json_t *listing, const struct areas_copy *copy, struct err *err)
{
	const uint64_t bytes = snap_disk_bytes(copy->from);
	AREAS_AUTO struct areas batch = { 0 };
	struct plan p = {
		.copy = copy, .out = out, .batch = &batch, .bytes = bytes, .unit = backup_unit(bytes), .gap = MIN_GAP
	};
	int r = 0;

	for (uint64_t at = 0, len = 0; at < bytes && !r; at += len) {
		bool wanted;

		r = copy->wanted(copy->ctx, at, &len, &wanted, err);
		if (!r && wanted)
			r = add_wanted(&p, at, at + len, err);
	}
	if (!r)
		r = copy_batch(&p, err);
	return r ? r : area_output_finish(out, listing, err);
}
