/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * What a backup has after others were merged into it: their areas, without what newer ones hide.  A checksum is only made
 * of bytes that were found to be what was copied in the same reading.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "common/checked.h"
#include "snapshot/backup/backup.h"

#define MIN_GAP 65536u                  /* the smallest block of CBT */
#define MAX_AREAS (3u << 15)            /* of a new disk; more than it has units */

static int add(struct areas *a, const struct area *x, struct err *err)
{
	if (a->n == a->cap) {
		size_t cap = a->cap * 2 + 64;
		struct area *v = mem_realloc(a->v, cap * sizeof(*v));

		if (!v)
			return err_set(err, ERR_NOMEM, "checksums");
		a->v = v;
		a->cap = cap;
	}
	a->v[a->n++] = *x;
	return 0;
}

/* "OFFSET LENGTH SHA256": millions of them have to fit into memory. */
struct area area_of(const json_t *o)
{
	const char *text = json_string_value(o), *sum;
	struct area a = { .off = js_num(o, "offset"), .len = js_num(o, "length") };     /* schema 1 */
	char *end;

	if (text) {
		a.off = strtoull(text, &end, 10);
		a.len = *end == ' ' ? strtoull(end + 1, &end, 10) : 0;
		sum = *end == ' ' ? end + 1 : "";
	} else {
		sum = js_text(o, "sha256");
	}
	if (strlen(sum) == SHA256_TEXT - 1)
		memcpy(a.sum, sum, SHA256_TEXT);
	else
		a.len = 0;
	return a;
}

static int append(json_t *areas, const struct area *a, struct err *err)
{
	char text[48 + SHA256_TEXT];

	snprintf(text, sizeof(text), "%llu %llu %s", (unsigned long long)a->off, (unsigned long long)a->len, a->sum);
	return json_array_append_new(areas, json_string_nocheck(text)) ? err_set(err, ERR_NOMEM, "checksums") : 0;
}

int areas_load(struct areas *a, const json_t *disk, struct err *err)
{
	json_t *o;
	size_t i;
	int r = 0;

	json_array_foreach(json_object_get(disk, "areas"), i, o) {
		struct area x = area_of(o);

		r = r ? r : add(a, &x, err);
	}
	return r;
}

int areas_save(const struct areas *a, json_t *disk, struct err *err)
{
	json_t *list = json_array();
	int r = list ? 0 : err_set(err, ERR_NOMEM, "checksums");

	for (size_t i = 0; i < a->n && !r; i++)
		r = append(list, &a->v[i], err);
	if (!r && json_object_set(disk, "areas", list))
		r = err_set(err, ERR_NOMEM, "checksums");
	json_decref(list);
	return r;
}

/* Extends @a over @next if they are in one unit and less than @gap apart. */
static bool absorb(struct area *a, const struct area *next, uint64_t unit, uint64_t gap)
{
	if (a->off / unit != next->off / unit || next->off - (a->off + a->len) >= gap)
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

static int find_wanted(struct areas *a, uint64_t bytes, areas_wanted *wanted, void *ctx, struct err *err)
{
	const uint64_t unit = backup_unit(bytes);
	uint64_t gap = MIN_GAP, len = 0;
	bool yes;
	int r = 0;

	for (uint64_t at = 0; at < bytes && !r; at += len) {
		r = wanted(ctx, at, &len, &yes, err);
		for (struct area x = { .off = at }; !r && yes && x.off < at + len; x.off += x.len) {
			x.len = min_u64(at + len, round_down(x.off, unit) + unit) - x.off;
			if (!a->n || !absorb(&a->v[a->n - 1], &x, unit, gap))
				r = add(a, &x, err);
		}
		while (a->n > MAX_AREAS) {
			gap *= 2;
			close_gaps(a, unit, gap);
		}
	}
	return r;
}

int areas_note(json_t *list, const struct areas_copy *copy, struct err *err)
{
	AREAS_AUTO struct areas a = { 0 };
	int r = find_wanted(&a, snap_disk_bytes(copy->from), copy->wanted, copy->ctx, err);

	if (!r)
		r = areas_read(&a, copy, err);
	for (size_t i = 0; i < a.n && !r; i++)
		r = append(list, &a.v[i], err);
	return r;
}

static int by_place(const void *x, const void *y)
{
	const struct area *a = x, *b = y;

	return a->off < b->off ? -1 : a->off > b->off;
}

/* What areas of @a, from *i on, leave of @x. */
static int cut(const struct areas *a, size_t *i, const struct area *x, struct areas *left, struct err *err)
{
	uint64_t at = x->off, end = x->off + x->len;
	int r = 0;

	left->n = 0;
	while (*i < a->n && a->v[*i].off + a->v[*i].len <= at)
		++*i;
	for (size_t k = *i; at < end && !r; k++) {
		const struct area *n = k < a->n && a->v[k].off < end ? &a->v[k] : NULL;
		struct area part = { .off = at, .len = (n ? max_u64(n->off, at) : end) - at };

		if (part.len)
			r = add(left, &part, err);
		at = n ? n->off + n->len : end;
	}
	return r;
}

size_t areas_search(const struct areas *a, uint64_t off)
{
	size_t low = 0, high = a->n;

	while (low < high) {
		const size_t middle = low + (high - low) / 2;

		if (a->v[middle].off + a->v[middle].len <= off)
			low = middle + 1;
		else
			high = middle;
	}
	return low;
}

int areas_insert(struct areas *a, const struct area *x, struct err *err)
{
	const size_t at = areas_search(a, x->off);
	const int r = add(a, x, err);

	if (r)
		return r;
	memmove(a->v + at + 1, a->v + at, (a->n - 1 - at) * sizeof(*a->v));
	a->v[at] = *x;
	return 0;
}

int areas_cover(struct areas *a, const struct area *x, struct areas *added, struct err *err)
{
	size_t at = areas_search(a, x->off);
	int r = cut(a, &at, x, added, err);

	for (size_t i = 0; i < added->n && !r; i++)
		r = areas_insert(a, &added->v[i], err);
	return r;
}

int areas_add_older(struct areas *a, const json_t *disk, struct snap_disk *older, const struct progress *progress,
		    uint64_t *damaged, struct err *err)
{
	struct areas left = { 0 }, more = { 0 };
	size_t i, at = 0;
	json_t *o;
	int r = 0;

	json_array_foreach(json_object_get(disk, "areas"), i, o) {
		struct area x = area_of(o);
		char sum[SHA256_TEXT];
		bool zero;

		r = cut(a, &at, &x, &left, err);
		if (!r && left.n == 1 && left.v[0].len == x.len)
			left.v[0] = x;
		else if (!r && left.n)
			r = sha256_parts(older, x.off, x.len, left.v, left.n, &zero, sum, err);
		if (!r && left.n && (left.n > 1 || left.v[0].len < x.len) && strcasecmp(sum, x.sum) != 0)
			++*damaged;
		for (size_t k = 0; k < left.n && !r; k++)
			r = add(&more, &left.v[k], err);
		if (!r && !progress_report(progress, "check", x.off, snap_disk_bytes(older), "bytes"))
			r = err_set(err, ERR_INTERRUPTED, "stopped");
		if (r)
			break;
	}
	for (size_t k = 0; k < more.n && !r; k++)
		r = add(a, &more.v[k], err);
	if (!r && more.n)
		qsort(a->v, a->n, sizeof(*a->v), by_place);
	mem_free(left.v);
	mem_free(more.v);
	return r;
}

/* Areas [i, ...) that lie in one unit, each behind the other or with zeroes between them. */
static size_t together(const struct areas *a, size_t i, uint64_t unit, bool full)
{
	uint64_t end = round_down(a->v[i].off, unit) + unit;
	size_t n = 1;

	while (i + n < a->n && a->v[i + n].off + a->v[i + n].len <= end &&
	       (full || a->v[i + n].off == a->v[i + n - 1].off + a->v[i + n - 1].len))
		n++;
	return n;
}

/* *one: all of them as one. */
static int join(const struct area *a, size_t n, struct snap_disk *now, struct area *one, bool *good, struct err *err)
{
	MEM_AUTO struct area *is = mem_calloc(n, sizeof(*is));
	int r;

	if (!is)
		return err_set(err, ERR_NOMEM, "checksums");
	memcpy(is, a, n * sizeof(*is));
	one->off = a->off;
	one->len = a[n - 1].off + a[n - 1].len - a->off;
	r = sha256_parts(now, one->off, one->len, is, n, good, one->sum, err);
	for (size_t i = 0; i < n && !r; i++)
		*good = *good && strcasecmp(is[i].sum, a[i].sum) == 0;
	return r;
}

int areas_join(struct areas *a, struct snap_disk *now, bool full, const struct progress *progress, uint64_t *damaged,
	       struct err *err)
{
	uint64_t bytes = snap_disk_bytes(now), unit = backup_unit(bytes);
	size_t to = 0;
	int r = 0;

	for (size_t i = 0, n; i < a->n && !r; i += n) {
		struct area one;
		bool good = false;

		n = together(a, i, unit, full);
		if (n > 1)
			r = join(a->v + i, n, now, &one, &good, err);
		*damaged += !r && n > 1 && !good;
		if (!r && !progress_report(progress, "check", a->v[i].off, bytes, "bytes"))
			r = err_set(err, ERR_INTERRUPTED, "stopped");
		if (good)
			a->v[to++] = one;
		else
			memmove(a->v + to, a->v + i, n * sizeof(*a->v));
		to += good ? 0 : n;
	}
	a->n = r ? a->n : to;
	return r;
}
