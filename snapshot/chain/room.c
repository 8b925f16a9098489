/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Is there room for a fold?  Found out before it begins, from what says where data is: how much the parent has to get
 * that it hasn't.  Where that isn't known for sure the less is taken: what would fit isn't refused.
 */
#include <string.h>

#include "common/checked.h"
#include "snapshot/chain/manage.h"

/* Bytes. */
struct tally {
	uint64_t free, unit;            /* of the filesystem */
	const struct ext *ext;          /* the last one, counted up to `next` */
	uint64_t next;
	const struct ext *mapped;       /* a flat one, of whose file this is known: */
	uint64_t from, to;
	enum snap_range kind;
	int64_t wanted, most;           /* `wanted` goes down where something is given back on the way */
	uint64_t has;                   /* the child */
	bool sparse;
};

/* The whole units of @unit bytes that [from, to) touches. */
static void want(struct tally *t, const struct ext *e, uint64_t from, uint64_t to, uint64_t unit)
{
	if (t->ext != e)
		t->next = 0;
	t->ext = e;
	from = max_u64(round_down(from, unit), t->next);
	to = round_up(to, unit);
	if (to <= from)
		return;
	t->next = to;
	t->wanted += (int64_t)(to - from);
	t->most = t->wanted > t->most ? t->wanted : t->most;
}

#define AHEAD ((uint64_t)1 << 30)       /* asked for at once: there are many small pieces */

/* What is at @at of a flat extent's file, and how far, at most @len. */
static int map_flat(struct tally *t, const struct ext *e, uint64_t at, uint64_t len, enum snap_range *kind, uint64_t *n,
		    struct err *err)
{
	uint64_t size, ahead;
	int r = 0;

	if (t->mapped != e || at < t->from || at >= t->to) {
		r = sf_size(e->file, &size, err);
		ahead = r ? 0 : min_u64(AHEAD, size - min_u64(at, size));
		if (!r)
			r = e->file->ops->map(e->file, at, max_u64(len, ahead), &t->kind, n, err);
		t->mapped = r ? NULL : e;
		t->from = at;
		t->to = r ? at : at + *n;
	}
	*kind = t->kind;
	*n = min_u64(len, t->to - at);
	return r;
}

/* [at, at+len) of a flat extent's file is written to, or given back. */
static int count_flat(struct tally *t, const struct ext *e, uint64_t at, uint64_t len, bool zero, struct err *err)
{
	enum snap_range kind;
	uint64_t n, from, to;

	for (uint64_t end = at + len; at < end; at += n) {
		int r = map_flat(t, e, at, end - at, &kind, &n, err);

		if (r)
			return r;
		from = round_up(at, t->unit);
		to = round_down(at + n, t->unit);
		if (!zero && kind == SNAP_HOLE)
			want(t, e, at, at + n, t->unit);
		else if (zero && kind != SNAP_HOLE && to > from)
			t->wanted -= (int64_t)(to - from);
	}
	return 0;
}

/* @run of the child goes to @to. */
static int count_run(struct tally *t, struct snap_disk *from, struct link *to, const struct snap_run *run, struct err *err)
{
	uint64_t at = run->off / VMDK_SECTOR, start, grain;
	struct ext_run x;

	for (uint64_t end = at + run->len / VMDK_SECTOR; at < end; at += x.n) {
		struct ext *e = at < to->start[to->n] ? link_ext(to, at, &start) : NULL;
		int r;

		pthread_mutex_lock(from->mtx);
		r = link_find(to, at, end - at, &x, err);
		pthread_mutex_unlock(from->mtx);
		if (!r && e && e->flat) {
			r = count_flat(t, e, x.place, x.n * VMDK_SECTOR, run->kind == SNAP_K_ZERO, err);
		} else if (!r && run->kind == SNAP_K_DATA && x.kind == EXT_ABSENT) {
			grain = e ? (uint64_t)e->grain * VMDK_SECTOR : t->unit;
			start = e ? start : 0;  /* NULL: the parent gets longer */
			t->sparse = t->sparse || e;
			want(t, e, (at - start) * VMDK_SECTOR, (at - start + x.n) * VMDK_SECTOR, grain);
		}
		if (r)
			return r;
	}
	return 0;
}

bool fold_is_empty(struct snap_disk *from)
{
	const uint64_t bytes = snap_disk_bytes(from);
	struct snap_run run;

	for (uint64_t at = 0; at < bytes; at += run.len)
		if (snap_disk_map(from, at, bytes - at, &run, NULL) || run.kind != SNAP_K_HOLE)
			return false;
	return true;
}

/* A parent grows to the length of its child, which has read zeroes there. */
static int check_growth(struct snap_disk *from, const struct link *to, struct err *err)
{
	const uint64_t bytes = to->desc.sectors * VMDK_SECTOR;
	const int r = link_check_surplus(to, max_u64(snap_disk_bytes(from), bytes) - bytes, err);

	if (r != -EPERM)
		return r;
	err_wrap(err, "cannot merge %s over the data behind its parent; copy it with 'vdisk clone' instead",
		 disk_top(from)->path);
	if (err)
		err->errnum = ENOTEMPTY;
	return -ENOTEMPTY;
}

int room_for_fold(struct snap_disk *from, struct link *to, uint64_t *coming, struct err *err)
{
	uint64_t bytes = snap_disk_bytes(from), room, none = 0;
	struct snap_file *f = to->n ? to->ext[0]->file : NULL;
	struct snap_run run = { .len = 0 };
	struct tally t = { .free = 0 };
	int r = check_growth(from, to, err);

	if (r || !f || !f->ops->room || fold_is_empty(from))
		return r;
	r = f->ops->room(f, &t.free, &t.unit, err);
	coming = coming ? coming : &none;
	room = t.free + *coming;
	if (r || room >= bytes + t.unit)
		return r;
	for (uint64_t at = 0; at < bytes && !r; at += run.len) {
		r = snap_disk_map(from, at, bytes - at, &run, err);
		if (!r && run.kind != SNAP_K_HOLE)
			r = count_run(&t, from, to, &run, err);
		t.has += !r && run.kind == SNAP_K_DATA ? run.len : 0;
	}
	/* the end of a sparse file has room in its last block */
	if (!r && (uint64_t)t.most > room + (t.sparse ? t.unit : 0))
		r = err_set(err, ERR_NO_SPACE, "cannot merge %s: %llu MB more are needed for %s, but only %llu MB are "
			    "free; nothing was changed", disk_top(from)->path, (unsigned long long)div_up((uint64_t)t.most, 1 << 20),
			    to->path, (unsigned long long)room >> 20);
	if (!r && t.wanted < (int64_t)t.has)
		*coming += (uint64_t)((int64_t)t.has - t.wanted);
	return r;
}

int room_in(const char *to, struct snap_disk *from, uint64_t *coming, struct err *err)
{
	struct link *p;
	int r = link_open(from->store, to, LINK_LOOK, &p, err);

	if (r)
		return r;
	r = room_for_fold(from, p, coming, err);
	(void)link_close(p, NULL);
	return r;
}

int room_look(struct snap_store *s, const char *from, const char *to, uint64_t *coming, struct err *err)
{
	struct snap_disk *c;
	int r = snap_disk_open(s, from, SNAP_OPEN_ALONE | SNAP_OPEN_LOOK, &c, err);

	if (r)
		return r;
	r = room_in(to, c, coming, err);
	(void)snap_disk_close(c, NULL);
	return r;
}
