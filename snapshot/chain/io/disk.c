/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Contents of chains. */
#include "snapshot/chain/io/disk.h"

#include <string.h>

#include "common/checked.h"
#include "common/mem.h"
#include "snapshot/chain/io/ctk.h"

/* ---- reading ---- */

static int read_packed(struct snap_disk *d, const struct hit *hit, uint64_t sector, uint64_t n,
		       void *buf, struct err *err)
{
	uint64_t start, first;
	struct ext *e = link_ext(d->link[hit->link], sector, &start);
	int r = 0;

	first = round_down(sector - start, e->grain);
	pthread_mutex_lock(&d->packed_mtx);
	if (d->packed_ext != e || d->packed_sector != first) {
		void *p = mem_realloc(d->packed, (size_t)e->grain * VMDK_SECTOR);

		d->packed_ext = NULL;
		if (!p)
			r = err_set(err, ERR_NOMEM, "compressed grain");
		else
			d->packed = p;
		if (!r)
			r = e->ops->unpack(e, first, hit->place, d->packed, err);
		if (!r)
			d->packed_ext = e;
		d->packed_sector = first;
	}
	if (!r)
		memcpy(buf, d->packed + (sector - start - first) * VMDK_SECTOR,
		       (size_t)(n * VMDK_SECTOR));
	pthread_mutex_unlock(&d->packed_mtx);
	if (r)
		err_wrap(err, "%s", e->path);
	return r;
}

static int read_hit(struct snap_disk *d, const struct hit *hit, uint64_t sector, uint64_t n,
		    void *buf, struct err *err)
{
	uint64_t start;
	struct ext *e;

	switch (hit->kind) {
	case EXT_ABSENT:
	case EXT_ZERO:
		memset(buf, 0, (size_t)(n * VMDK_SECTOR));
		return 0;
	case EXT_PACKED:
		e = link_ext(d->link[hit->link], sector, &start);
		return read_packed(d, hit, sector, n, buf, err);
	case EXT_DATA:
		e = link_ext(d->link[hit->link], sector, &start);
		return sf_read(e->file, buf, (size_t)(n * VMDK_SECTOR), hit->place, err);
	}
	return err_set(err, ERR_CORRUPT, "map of the disk");
}

static uint64_t packed_limit(struct snap_disk *d, const struct hit *hit, uint64_t sector)
{
	uint64_t start;
	struct ext *e;

	if (hit->kind != EXT_PACKED)
		return hit->n;
	e = link_ext(d->link[hit->link], sector, &start);
	return min_u64(hit->n, e->grain - (sector - start) % e->grain);
}

/* @locked: the caller holds mtx. */
static int read_some(struct snap_disk *d, void *buf, uint64_t sector, uint64_t n, bool locked,
		     struct err *err)
{
	struct hit hit;
	int r = 0;

	for (uint64_t now; n && !r; n -= now) {
		if (!locked)
			pthread_mutex_lock(d->mtx);
		r = map_find(d, sector, n, &hit, err);
		if (!locked)
			pthread_mutex_unlock(d->mtx);
		if (r)
			break;
		now = packed_limit(d, &hit, sector);
		r = read_hit(d, &hit, sector, now, buf, err);
		if (d->link[hit.link]->salvage && damage_is_cause_of(r))
			r = disk_salvage_read(d, &hit, sector, now, buf, err);
		buf = (uint8_t *)buf + now * VMDK_SECTOR;
		sector += now;
	}
	return r;
}

int disk_read(struct snap_disk *d, void *buf, uint64_t sector, uint64_t n, struct err *err)
{
	return read_some(d, buf, sector, n, false, err);
}

int disk_read_locked(struct snap_disk *d, void *buf, uint64_t sector, uint64_t n, struct err *err)
{
	return read_some(d, buf, sector, n, true, err);
}

int disk_check_range(const struct snap_disk *d, uint64_t off, uint64_t len, struct err *err)
{
	if (off % VMDK_SECTOR || len % VMDK_SECTOR || !range_ok(off, len, snap_disk_bytes(d)))
		return err_set(err, ERR_RANGE, "invalid range: %llu bytes at %llu of a disk of %llu",
			       (unsigned long long)len, (unsigned long long)off,
			       (unsigned long long)snap_disk_bytes(d));
	return 0;
}

int disk_check_broken(const struct snap_disk *d, struct err *err)
{
	return d->broken ? err_sys(err, -d->broken, "the disk must be reopened") : 0;
}

int disk_enter(struct snap_disk *d, struct err *err)
{
	pthread_rwlock_rdlock(&d->swap);
	return disk_check_broken(d, err);
}

int snap_disk_read(struct snap_disk *d, void *buf, size_t len, uint64_t off, struct err *err)
{
	int r = disk_check_range(d, off, len, err);

	if (r)
		return r;
	r = disk_enter(d, err);
	if (!r) {
		disk_load_tables(d, 0, &(struct snap_piece){ .len = len, .off = off }, 1);
		r = disk_read(d, buf, off / VMDK_SECTOR, len / VMDK_SECTOR, err);
	}
	pthread_rwlock_unlock(&d->swap);
	return r;
}

/* ---- writing ---- */

/* The rest of a new grain comes from what the chain has there; under mtx. */
static int put_around(struct snap_disk *d, struct ext *e, uint64_t start, uint64_t sector, uint64_t n,
		      const void *buf, struct err *err)
{
	uint64_t first = round_down(sector - start, e->grain);
	uint64_t len = min_u64(e->grain, e->sectors - first);
	int r;

	if (d->bounce_sectors < e->grain) {
		void *p = mem_realloc(d->bounce, (size_t)e->grain * VMDK_SECTOR);

		if (!p)
			return err_set(err, ERR_NOMEM, "grain");
		d->bounce = p;
		d->bounce_sectors = e->grain;
	}
	r = read_some(d, d->bounce, start + first, len, true, err);
	if (r)
		return r;
	memcpy(d->bounce + (sector - start - first) * VMDK_SECTOR, buf, (size_t)(n * VMDK_SECTOR));
	r = e->ops->put(e, first, len, d->bounce, err);
	map_update(d, start + first, len);
	return r;
}

/* Is a block of a flat file going to be there that isn't?  Of no interest where nobody finds blocks by itself: the
 * kernel's files have them once they are written, and being asked for them would wait for other writers.  Another
 * volume's process knows it when it's to commit. */
static bool flat_allocates(struct ext *e, const struct ext_run *run)
{
	enum snap_range kind;
	uint64_t len;

	if (!e->file->ops->place)
		return e->file->served;
	return e->file->ops->map(e->file, run->place, run->n * VMDK_SECTOR, &kind, &len, NULL) ||
	       kind != SNAP_DATA || len < run->n * VMDK_SECTOR;
}

/* Until it counts as a change, who finds its blocks knows that they may not be committed. */
static int write_new(struct snap_disk *d, struct ext *e, const void *buf, const struct ext_run *run,
		     struct err *err)
{
	int r;

	atomic_fetch_add(&d->allocating, 1);
	r = sf_write(e->file, buf, (size_t)(run->n * VMDK_SECTOR), run->place, err);
	atomic_fetch_add(&d->changes, 1);
	atomic_fetch_sub(&d->allocating, 1);
	return r;
}

/* At most @n sectors of one extent; *done of them.  In place without mtx. */
static int write_some(struct snap_disk *d, const void *buf, uint64_t sector, uint64_t n,
		      uint64_t *done, struct err *err)
{
	uint64_t start, rel;
	struct ext *e = link_ext(disk_top(d), sector, &start);
	struct ext_run run;
	int r;

	rel = sector - start;
	n = min_u64(n, e->sectors - rel);
	if (!e->write)
		return err_set(err, ERR_READ_ONLY, "%s: read-only extent", e->path);
	pthread_mutex_lock(d->mtx);
	r = e->ops->find(e, rel, n, &run, err);
	if (!r && run.kind == EXT_DATA) {
		struct hit hit;

		/* who does I/O by itself finds places in the map, which is else made by reads only */
		if (d->watch && !map_peek(d, sector, 1, &hit))
			(void)map_find(d, sector, 1, &hit, NULL);
		pthread_mutex_unlock(d->mtx);
		*done = run.n;
		if (e->flat && flat_allocates(e, &run))
			return write_new(d, e, buf, &run, err);
		return sf_write(e->file, buf, (size_t)(run.n * VMDK_SECTOR), run.place, err);
	}
	if (!r && (rel % e->grain || run.n < e->grain)) {
		*done = min_u64(n, e->grain - rel % e->grain);
		r = *done == e->sectors - rel && rel % e->grain == 0 ?
		    e->ops->put(e, rel, *done, buf, err) :
		    put_around(d, e, start, sector, *done, buf, err);
	} else if (!r) {
		*done = round_down(run.n, e->grain);
		r = e->ops->put(e, rel, *done, buf, err);
	}
	atomic_fetch_add(&d->changes, 1);
	map_update(d, sector, *done);   /* some of it may be there even if not all is */
	pthread_mutex_unlock(d->mtx);
	return r;
}

int disk_before_write(struct snap_disk *d, uint64_t sector, uint64_t n, struct err *err)
{
	struct link *top = disk_top(d);
	int r = 0;

	if (!d->write)
		return err_set(err, ERR_READ_ONLY, "%s is open for reading", top->path);
	if (d->quiet)
		return 0;
	pthread_mutex_lock(d->mtx);
	if (!top->renewed)
		r = link_renew(top, err);
	if (!r && top->ctk)
		r = ctk_mark(top->ctk, sector, n, err);
	pthread_mutex_unlock(d->mtx);
	return r;
}

int disk_write(struct snap_disk *d, const void *buf, uint64_t sector, uint64_t n, struct err *err)
{
	int r = disk_before_write(d, sector, n, err);

	for (uint64_t now; n && !r; n -= now) {
		r = write_some(d, buf, sector, n, &now, err);
		if (r)
			break;
		buf = (const uint8_t *)buf + now * VMDK_SECTOR;
		sector += now;
	}
	return r;
}

static void change_begins(struct snap_disk *d)
{
	pthread_mutex_lock(&d->turn_mtx);
	d->begun++;
	pthread_mutex_unlock(&d->turn_mtx);
}

static void change_ends(struct snap_disk *d)
{
	pthread_mutex_lock(&d->turn_mtx);
	d->ended++;
	pthread_cond_broadcast(&d->turn);
	pthread_mutex_unlock(&d->turn_mtx);
}

/* A commit costs the same for one as for all: those who wait for mtx with their changes come first, about. */
static void let_others_change(struct snap_disk *d)
{
	uint64_t begun;

	pthread_mutex_lock(&d->turn_mtx);
	begun = d->begun;
	while (d->ended < begun)
		pthread_cond_wait(&d->turn, &d->turn_mtx);
	pthread_mutex_unlock(&d->turn_mtx);
}

int snap_disk_write(struct snap_disk *d, const void *buf, size_t len, uint64_t off, struct err *err)
{
	int r = disk_check_range(d, off, len, err);

	if (r || !len)
		return r;
	r = disk_enter(d, err);
	change_begins(d);
	if (!r)
		r = d->job ? job_write(d, buf, off / VMDK_SECTOR, len / VMDK_SECTOR, err) :
			     disk_write(d, buf, off / VMDK_SECTOR, len / VMDK_SECTOR, err);
	change_ends(d);
	pthread_rwlock_unlock(&d->swap);
	return r;
}

/* ---- zeroes ---- */

/* Whole grains, without data if the format can; under mtx. */
static int zero_grains(struct snap_disk *d, struct ext *e, uint64_t rel, uint64_t n, struct err *err)
{
	/* Nothing below: absent is zeroes. */
	if (d->n == 1 && e->ops->forget && !d->alone)
		return e->ops->forget(e, rel, n, err);
	return e->ops->zero(e, rel, n, err);
}

static int write_zeroes(struct snap_disk *d, uint64_t sector, uint64_t n, struct err *err)
{
	static const uint8_t zero[65536];
	struct hit hit;
	int r = 0;

	for (uint64_t now, did; n && !r; n -= now, sector += now) {
		now = min_u64(n, sizeof(zero) / VMDK_SECTOR);
		pthread_mutex_lock(d->mtx);
		r = map_find(d, sector, now, &hit, err);
		pthread_mutex_unlock(d->mtx);
		if (r)
			break;
		now = hit.n;
		if (hit.kind == EXT_ABSENT || hit.kind == EXT_ZERO)
			continue;
		for (uint64_t at = 0; at < now && !r; at += did)
			r = write_some(d, zero, sector + at, now - at, &did, err);
	}
	return r;
}

static int zero_some(struct snap_disk *d, uint64_t sector, uint64_t n, uint64_t *done,
		     struct err *err)
{
	uint64_t start, rel, head;
	struct ext *e = link_ext(disk_top(d), sector, &start);
	int r;

	rel = sector - start;
	n = min_u64(n, e->sectors - rel);
	head = min_u64(n, round_up(rel, e->grain) - rel);
	*done = head ? head : rel + n == e->sectors ? n : round_down(n, e->grain);
	if (head || !*done) {
		*done = head ? head : n;
		return write_zeroes(d, sector, *done, err);
	}
	*done = min_u64(*done, MAP_REGION * 64);
	pthread_mutex_lock(d->mtx);
	r = zero_grains(d, e, rel, *done, err);
	atomic_fetch_add(&d->changes, 1);
	map_update(d, sector, *done);
	pthread_mutex_unlock(d->mtx);
	return r == -EOPNOTSUPP ? write_zeroes(d, sector, *done, err) : r;
}

int disk_zero(struct snap_disk *d, uint64_t sector, uint64_t n, struct err *err)
{
	int r = disk_before_write(d, sector, n, err);

	for (uint64_t now; n && !r; n -= now, sector += now) {
		r = zero_some(d, sector, n, &now, err);
		if (r)
			break;
	}
	return r;
}

int snap_disk_zero(struct snap_disk *d, uint64_t off, uint64_t len, struct err *err)
{
	uint64_t sector = off / VMDK_SECTOR, n = len / VMDK_SECTOR;
	int r = disk_check_range(d, off, len, err);

	if (r || !len)
		return r;
	r = disk_enter(d, err);
	if (!r)
		r = d->job ? job_write(d, NULL, sector, n, err) : disk_zero(d, sector, n, err);
	pthread_rwlock_unlock(&d->swap);
	return r;
}

int snap_disk_commit(struct snap_disk *d, struct err *err)
{
	bool others = atomic_load(&d->allocating) != 0;         /* and we may have written to their blocks */
	uint64_t want = atomic_load(&d->changes), now;
	int r;

	if (!others && atomic_load(&d->committed) >= want)
		return 0;
	r = disk_enter(d, err);
	let_others_change(d);
	pthread_mutex_lock(&d->commit_mtx);
	if (!r && (others || atomic_load(&d->committed) < want)) {
		pthread_mutex_lock(d->mtx);
		now = atomic_load(&d->changes);
		r = link_commit(disk_top(d), err);
		pthread_mutex_unlock(d->mtx);
		if (!r)
			atomic_store(&d->committed, now);
	}
	pthread_mutex_unlock(&d->commit_mtx);
	pthread_rwlock_unlock(&d->swap);
	return r;
}

static int flush(struct snap_disk *d, bool skip_record, struct err *err)
{
	int r = 0;

	if (!d->write)
		return 0;
	r = disk_enter(d, err);
	pthread_mutex_lock(d->mtx);
	if (!r) {
		disk_top(d)->ext[0]->skip_record = skip_record;
		r = link_flush(disk_top(d), err);
		disk_top(d)->ext[0]->skip_record = false;
	}
	pthread_mutex_unlock(d->mtx);
	pthread_rwlock_unlock(&d->swap);
	return r;
}

int snap_disk_flush(struct snap_disk *d, struct err *err)
{
	return flush(d, false, err);
}

int snap_disk_flush_data(struct snap_disk *d, struct err *err)
{
	return flush(d, true, err);
}
