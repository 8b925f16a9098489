/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * What a backup has after others were merged into it: their areas, without what newer ones hide.  A checksum is only made
 * of bytes that were found to be what was copied in the same reading, or of additive ones, which keep any mismatch.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "common/checked.h"
#include "snapshot/backup/areas/areas.h"

int areas_append(struct areas *a, const struct area *x, struct err *err)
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

/* "OFFSET LENGTH SUM", with a plus sign before an additive sum. */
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
	a.additive = *sum == '+';
	sum += a.additive;
	if (strlen(sum) == SHA256_TEXT - 1)
		memcpy(a.sum, sum, SHA256_TEXT);
	else
		a.len = 0;
	return a;
}

static int append(json_t *areas, const struct area *a, struct err *err)
{
	char text[48 + SHA256_TEXT];

	snprintf(text, sizeof(text), "%llu %llu %s%s", (unsigned long long)a->off, (unsigned long long)a->len,
		 a->additive ? "+" : "", a->sum);
	return json_array_append_new(areas, json_string_nocheck(text)) ? err_set(err, ERR_NOMEM, "checksums") : 0;
}

int areas_load(struct areas *a, const json_t *disk, struct err *err)
{
	json_t *o;
	size_t i;
	int r = 0;

	json_array_foreach(json_object_get(disk, "areas"), i, o) {
		struct area x = area_of(o);

		r = r ? r : areas_append(a, &x, err);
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

static int by_place(const void *x, const void *y)
{
	const struct area *a = x, *b = y;

	return a->off < b->off ? -1 : a->off > b->off;
}

void areas_sort(struct areas *a)
{
	if (a->n)
		qsort(a->v, a->n, sizeof(*a->v), by_place);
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
			r = areas_append(left, &part, err);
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

/* Can the checksums be added and subtracted? */
static bool are_additive(const struct area *a, size_t n, const struct areas_merge *m)
{
	for (size_t i = 0; i < n; i++)
		if (!area_adds_up(&a[i], snap_disk_bytes(m->now)))
			return false;
	return true;
}

/* Keeps the range of @x, and takes all but the parts that are @left out of its checksum. */
static int subtract_hidden(struct area *x, const struct areas *left, struct snap_disk *older, struct err *err)
{
	AREA_HASH_AUTO struct area_hash hash = { 0 };
	char hidden[SHA256_TEXT];
	int r = 0;

	area_hash_begin(&hash, x);
	for (size_t i = 0; i < left->n && !r; i++) {
		r = area_hash_add_disk(&hash, older, left->v[i].off, err);
		area_hash_add_zeroes(&hash, left->v[i].len);
	}
	if (!r)
		r = area_hash_add_disk(&hash, older, area_end(x), err);
	if (!r)
		r = area_hash_end(&hash, hidden, err);
	if (!r)
		area_sum_add(x, hidden, -1);
	return r;
}

/* Gives checksums to the parts that are @left of @x, which is compared meanwhile. */
static int split(const struct area *x, struct areas *left, struct areas_merge *m, struct err *err)
{
	struct area found = *x;
	bool zero;
	int r;

	for (size_t i = 0; i < left->n; i++)
		left->v[i].additive = m->additive;
	r = area_hash_parts(m->older, &found, left->v, left->n, &zero, err);
	m->damaged += !r && strcasecmp(found.sum, x->sum) != 0;
	return r;
}

static void add_up(struct area *to, const struct area *x)
{
	to->len = max_u64(area_end(to), area_end(x)) - to->off;
	area_sum_add(to, x->sum, 1);
}

/* After subtract_hidden(), areas overlap, but each byte counts in one checksum. */
static void add_up_overlaps(struct areas *a)
{
	size_t n = 0;

	for (size_t i = 0; i < a->n; i++) {
		if (n && a->v[i].off < area_end(&a->v[n - 1]))
			add_up(&a->v[n - 1], &a->v[i]);
		else
			a->v[n++] = a->v[i];
	}
	a->n = n;
}

int areas_add_older(struct areas *a, const struct areas *older, struct areas_merge *m, struct err *err)
{
	const bool additive = are_additive(a->v, a->n, m) && are_additive(older->v, older->n, m);
	AREAS_AUTO struct areas left = { 0 }, more = { 0 };
	size_t at = 0;
	int r = 0;

	for (size_t i = 0; i < older->n && !r; i++) {
		struct area x = older->v[i];

		r = cut(a, &at, &x, &left, err);
		if (r || !left.n)
			continue;
		if (left.v[0].len == x.len) {
			left.v[0] = x;
		} else if (additive) {
			r = subtract_hidden(&x, &left, m->older, err);
			m->subtracted = true;
			left.v[0] = x;
			left.n = 1;
		} else {
			r = split(&x, &left, m, err);
		}
		for (size_t k = 0; k < left.n && !r; k++)
			r = areas_append(&more, &left.v[k], err);
	}
	for (size_t k = 0; k < more.n && !r; k++)
		r = areas_append(a, &more.v[k], err);
	areas_sort(a);
	add_up_overlaps(a);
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
static int join(const struct area *a, size_t n, struct areas_merge *m, struct area *one, struct err *err)
{
	MEM_AUTO struct area *is = NULL;
	bool good;
	int r;

	*one = *a;
	if (n == 1 || are_additive(a, n, m)) {
		for (size_t i = 1; i < n; i++)
			add_up(one, &a[i]);
		return 0;
	}
	is = mem_calloc(n, sizeof(*is));
	if (!is)
		return err_set(err, ERR_NOMEM, "checksums");
	memcpy(is, a, n * sizeof(*is));
	one->len = area_end(&a[n - 1]) - a->off;
	one->additive = m->additive;
	r = area_hash_parts(m->now, one, is, n, &good, err);
	for (size_t i = 0; i < n && !r; i++)
		good = good && strcasecmp(is[i].sum, a[i].sum) == 0;
	m->damaged += !r && !good;
	return r;
}

int areas_join(struct areas *a, struct areas_merge *m, struct err *err)
{
	const uint64_t unit = backup_unit(snap_disk_bytes(m->now));
	size_t to = 0;
	int r = 0;

	for (size_t i = 0, n; i < a->n && !r; i += n) {
		struct area one;

		n = together(a, i, unit, m->full);
		r = join(a->v + i, n, m, &one, err);
		if (!m->full || !area_is_zero(&one))
			a->v[to++] = one;
	}
	a->n = to;
	return r;
}
