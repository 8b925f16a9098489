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
		return e->file->ops->read(e->file, buf, (size_t)(n * VMDK_SECTOR), hit->place, err);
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

int disk_read(struct snap_disk *d, void *buf, uint64_t sector, uint64_t n, struct err *err)
{
	struct hit hit;
	int r = 0;

	for (uint64_t now; n && !r; n -= now) {
		pthread_mutex_lock(d->mtx);
		r = map_find(d, sector, n, &hit, err);
		pthread_mutex_unlock(d->mtx);
		if (r)
			break;
		now = packed_limit(d, &hit, sector);
		r = read_hit(d, &hit, sector, now, buf, err);
		if (d->link[hit.link]->salvage && !d->returns_read_errors && copier_is_bad_data(r))
			r = disk_salvage_read(d, &hit, sector, now, buf, err);
		buf = (uint8_t *)buf + now * VMDK_SECTOR;
		sector += now;
	}
	return r;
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

/* ---- commits ---- */

static void set_yield(struct snap_disk *d, pthread_mutex_t *mtx)
{
	for (size_t i = 0; d->watch && i < disk_top(d)->n; i++)
		disk_top(d)->ext[i]->yield = mtx;
}

void disk_lock_top(struct snap_disk *d)
{
	pthread_mutex_lock(d->mtx);
	set_yield(d, d->mtx);
}

void disk_unlock_top(struct snap_disk *d)
{
	set_yield(d, NULL);
	pthread_mutex_unlock(d->mtx);
}

int disk_commit(struct snap_disk *d, struct err *err)
{
	const uint64_t changes = atomic_load(&d->changes);
	int r;

	disk_lock_top(d);
	r = link_commit(disk_top(d), err);
	disk_unlock_top(d);
	if (!r)
		atomic_store(&d->committed, changes);
	return r;
}

static int commit_allocations(struct snap_disk *d, struct err *err)
{
	const uint64_t want = atomic_load(&d->changes);
	int r;

	if (atomic_load(&d->committed) >= want)
		return 0;
	r = disk_enter(d, err);
	let_others_change(d);
	pthread_mutex_lock(&d->commit_mtx);
	if (!r && atomic_load(&d->committed) < want)
		r = disk_commit(d, err);
	pthread_mutex_unlock(&d->commit_mtx);
	pthread_rwlock_unlock(&d->swap);
	return r;
}

int snap_disk_flush(struct snap_disk *d, struct err *err)
{
	int r;

	if (!d->write)
		return 0;
	r = disk_enter(d, err);
	pthread_mutex_lock(&d->commit_mtx);
	disk_lock_top(d);
	if (!r)
		r = link_flush(disk_top(d), err);
	disk_unlock_top(d);
	pthread_mutex_unlock(&d->commit_mtx);
	pthread_rwlock_unlock(&d->swap);
	return r;
}

static int flush_files(struct snap_disk *d, struct err *err)
{
	int r = disk_enter(d, err);

	for (size_t i = 0; !r && i < disk_top(d)->n; i++)
		if (disk_top(d)->ext[i]->write)
			r = sf_flush(disk_top(d)->ext[i]->file, err);
	pthread_rwlock_unlock(&d->swap);
	return r;
}

int snap_disk_flush_data(struct snap_disk *d, struct err *err)
{
	const uint64_t covered = atomic_load(&d->cached);
	uint64_t flushed = 0;
	int r = commit_allocations(d, err);

	if (!r && d->write)
		r = flush_files(d, err);
	while (!r && flushed < covered && !atomic_compare_exchange_weak(&d->flushed, &flushed, covered))
		;
	return r;
}

int snap_disk_commit(struct snap_disk *d, struct err *err)
{
	const uint64_t want = atomic_load(&d->cached);
	int r = commit_allocations(d, err);

	if (r || atomic_load(&d->flushed) >= want)
		return r;
	pthread_mutex_lock(&d->flush_mtx);      /* concurrent writers share a flush */
	if (atomic_load(&d->flushed) < want)
		r = snap_disk_flush_data(d, err);
	pthread_mutex_unlock(&d->flush_mtx);
	return r;
}
