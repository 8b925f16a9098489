/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Is what a backup shows what was copied?  What newer data hides doesn't matter. */
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

#include "common/checked.h"
#include "common/copy/ranges.h"
#include "snapshot/backup/areas/areas.h"

#define SLICE TIB                       /* is looked at by itself, so that few spans are in memory */

struct span { uint64_t off, end; };

/* One disk, from the backup down to the full one below it. */
struct look {
	struct repo *repo;
	const struct snap_backup_restore_params *p;
	const char *node;
	struct snap_disk *top;          /* as the backup shows it */
	struct snap_disk *at;           /* the same of the backup that is looked at */
	uint32_t id;                    /* of that */
	uint64_t start, end;            /* of the slice */
	struct span *hidden;            /* what newer ones have: in order, apart from each other */
	size_t n;
	uint64_t damaged;               /* ranges */
};

/* The first piece of [*off, end) that nothing newer hides. */
static bool next_seen(const struct look *l, uint64_t *off, uint64_t end, uint64_t *len)
{
	size_t lo = 0, hi = l->n;

	while (lo < hi) {               /* the first that ends behind *off */
		size_t mid = lo + (hi - lo) / 2;

		if (l->hidden[mid].end <= *off)
			lo = mid + 1;
		else
			hi = mid;
	}
	if (lo < l->n && l->hidden[lo].off <= *off)
		*off = l->hidden[lo++].end;
	if (*off >= end)
		return false;
	*len = (lo < l->n ? min_u64(end, l->hidden[lo].off) : end) - *off;
	return true;
}

/* These areas hide what is below them. */
static int hide(struct look *l, const struct ranges *areas, struct err *err)
{
	size_t more = areas->n, i = 0, k = 0, n = 0;
	struct span *v = mem_calloc(l->n + more + 1, sizeof(*v));

	if (!v)
		return err_set(err, ERR_NOMEM, "%s", l->node);
	while (i < l->n || k < more) {
		struct span s = k < more ? (struct span){ areas->v[k].off, areas->v[k].end } : (struct span){ 0 };

		if (k == more || (i < l->n && l->hidden[i].off <= s.off))
			s = l->hidden[i++];
		else
			k++;
		if (n && s.off <= v[n - 1].end)
			v[n - 1].end = max_u64(v[n - 1].end, s.end);
		else
			v[n++] = s;
	}
	mem_free(l->hidden);
	l->hidden = v;
	l->n = n;
	return 0;
}

__attribute__((format(printf, 2, 3)))
static void tell(struct look *l, const char *fmt, ...)
{
	char what[ERR_MSG_MAX], text[ERR_MSG_MAX + 48];
	va_list ap;

	va_start(ap, fmt);
	vsnprintf(what, sizeof(what), fmt, ap);
	va_end(ap);
	snprintf(text, sizeof(text), "%.40s: %s", l->node, what);
	l->damaged++;
	if (l->p->found)
		l->p->found(l->p->ctx, text);
}

/* @r: what reading it said.  Returns what isn't about the data. */
static int tell_damaged(struct look *l, uint64_t off, uint64_t end, int r, const struct err *e, struct err *err)
{
	if (r == -EINTR || r == -ENOMEM) {
		if (err)
			*err = *e;
		return r;
	}
	backup_note_damage(l->repo, l->id, "a restore has found a checksum mismatch");
	for (uint64_t len; next_seen(l, &off, end, &len); off += len)
		tell(l, "%llu bytes at %llu do not match the checksums of backup %u (%s)%s%s", (unsigned long long)len,
		     (unsigned long long)off, l->id, backup_data_file(l->at), r ? ": " : "", r ? e->msg : "");
	return 0;
}

/* What is seen of it is read as the backup shows it, and the rest from the one that has copied it. */
static int look_at_area(struct look *l, const struct area *area, struct err *err)
{
	const uint64_t end = area_end(area);
	AREA_HASH_AUTO struct area_hash hash = { 0 };
	uint64_t at = area->off, len;
	char sum[SHA256_TEXT];
	struct err e;
	int r = 0;

	if (!next_seen(l, &at, end, &len))
		return 0;
	err_clear(&e);
	area_hash_begin(&hash, area);
	for (; !r && next_seen(l, &at, end, &len); at += len) {
		r = area_hash_add_disk(&hash, l->at, at, &e);
		if (!r)
			r = area_hash_add_disk(&hash, l->top, at + len, &e);
	}
	if (!r)
		r = area_hash_add_disk(&hash, l->at, end, &e);
	if (!r)
		r = area_hash_end(&hash, sum, &e);
	if (!r && strcasecmp(sum, area->sum) == 0)
		return 0;
	return tell_damaged(l, area->off, end, r, &e, err);
}

/* A full backup has zeroes between its areas. */
static int look_between(struct look *l, uint64_t off, uint64_t end, struct err *err)
{
	struct snap_run run;
	int r = 0;

	for (uint64_t len; !r && next_seen(l, &off, end, &len); off += run.len) {
		bool zero = true;
		struct err e;

		err_clear(&e);
		r = snap_disk_map(l->top, off, len, &run, &e);
		if (r)
			run.len = len;
		else if (run.kind == SNAP_K_DATA)
			r = backup_check_zeroes(l->top, off, run.len, &zero, &e);
		if (r || !zero)
			r = tell_damaged(l, off, off + run.len, r, &e, err);
	}
	return r;
}

static int look_at_disk(struct look *l, const json_t *disk, struct err *err)
{
	bool full = json_is_true(json_object_get(disk, "full"));
	AREA_LIST_AUTO struct area_list list = { 0 };
	RANGES_AUTO struct ranges copied = { 0 };
	uint64_t end = l->start;
	struct area x;
	struct err e;
	int unlisted = area_list_open(&list, l->repo, disk, js_num(disk, "bytes"), &e), r = 0;

	while (!unlisted) {
		unlisted = area_list_find(&list, end, &x, &e);
		if (unlisted || x.off >= l->end)
			break;
		if (full)
			r = look_between(l, end, x.off, err);
		if (!r)
			r = look_at_area(l, &x, err);
		end = area_end(&x);
		if (!r)
			r = ranges_add(&copied, x.off, end, err);
		if (!r && !progress_report(l->p->progress, "verify", end, js_num(disk, "bytes"), "bytes"))
			r = err_set(err, ERR_INTERRUPTED, "stopped");
		if (r)
			return r;
	}
	if (unlisted)                   /* then it is unknown what it hides, too */
		r = tell_damaged(l, end, l->end, unlisted, &e, err) ?: ranges_add(&copied, end, l->end, err);
	else if (full)
		r = look_between(l, end, l->end, err);
	return r ? r : hide(l, &copied, err);
}

static int open_disk(const struct look *l, const json_t *disk, struct snap_disk **d, struct err *err)
{
	MEM_AUTO char *path = str_fmt("%s/%s", l->repo->dir, js_text(disk, "file"));
	int r = path ? snap_disk_open(l->repo->s, path, l->p->damaged ? SNAP_OPEN_SALVAGE : SNAP_OPEN_SEQUENTIAL, d, err) :
		       err_set(err, ERR_NOMEM, "verify");

	if (r)
		return r;
	if (snap_disk_bytes(*d) == js_num(disk, "bytes"))
		return 0;
	r = err_set(err, ERR_CORRUPT, "%s has %llu bytes, expected %llu", path, (unsigned long long)snap_disk_bytes(*d),
		    (unsigned long long)js_num(disk, "bytes"));
	(void)snap_disk_close(*d, NULL);
	*d = NULL;
	return r;
}

/* All of one disk: @m is the manifest of backup l->id. */
static int look_down(struct look *l, const json_t *m, struct err *err)
{
	json_t *now = json_incref((json_t *)(uintptr_t)m), *below;
	const json_t *disk = disk_at(json_object_get(now, "disks"), l->node);
	struct err e;
	int r = open_disk(l, disk, &l->top, err);

	while (!r) {
		r = open_disk(l, disk, &l->at, err);
		if (!r)
			r = look_at_disk(l, disk, err);
		if (l->at)
			(void)snap_disk_close(l->at, NULL);
		l->at = NULL;
		if (r || json_is_true(json_object_get(disk, "full")))
			break;
		l->id = (uint32_t)js_num(now, "parent");
		err_clear(&e);
		r = manifest_load(l->repo, l->id, &below, &e);
		if (r == -ENOMEM) {
			(void)err_set(err, ERR_NOMEM, "%s", e.msg);
			break;
		}
		if (r) {                /* what is below it isn't known either */
			tell(l, "cannot verify backup %u: %s; 'vmfs backup clean' rebuilds the manifest", l->id, e.msg);
			r = 0;
			break;
		}
		json_decref(now);
		now = below;
		disk = disk_at(json_object_get(now, "disks"), l->node);
		if (!disk)
			r = err_set(err, ERR_CORRUPT, "backup %u has no disk %s", l->id, l->node);
	}
	json_decref(now);
	if (l->top)
		(void)snap_disk_close(l->top, NULL);
	mem_free(l->hidden);
	return r;
}

int backup_look(struct repo *repo, uint32_t id, const json_t *m, const struct snap_backup_restore_params *p,
		uint64_t *damaged, struct err *err)
{
	json_t *disk;
	size_t i;
	int r = 0;

	json_array_foreach(json_object_get(m, "disks"), i, disk) {
		for (uint64_t at = 0; at < js_num(disk, "bytes") && !r; at += SLICE) {
			struct look l = { .repo = repo, .p = p, .id = id, .node = js_text(disk, "node"), .start = at,
					  .end = min_u64(at + SLICE, js_num(disk, "bytes")) };

			r = look_down(&l, m, err);
			*damaged += l.damaged;
		}
	}
	return r;
}
