/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Where a disk's contents are, for who does I/O there by itself. */
#include "snapshot/chain/io/disk.h"

#include "common/checked.h"
#include "snapshot/chain/io/ctk.h"
#include "snapshot/chain/live/job.h"
#include "snapshot/store/backup_link.h"

#define AHEAD_REGIONS 8u                /* 16 MiB */

void snap_disk_watch(struct snap_disk *d, const struct snap_watch *w)
{
	pthread_rwlock_wrlock(&d->swap);
	d->watch = w;
	/* The last writer of the files may have left blocks that are not committed. */
	if (w && d->write)
		atomic_fetch_add(&d->changes, 1);
	if (w && !d->broken)
		backup_link_prefetch(d->link[0]->ext[0]->file);
	pthread_rwlock_unlock(&d->swap);
}

void snap_disk_keep(struct snap_disk *d)
{
	struct err err;

	if (!atomic_exchange(&d->loose, false))
		return;
	pthread_rwlock_rdlock(&d->swap);
	pthread_mutex_lock(&d->keep_mtx);
	for (unsigned i = 0; i < d->n; i++) {
		for (size_t k = 0; k < d->link[i]->n; k++) {
			struct snap_file *f = d->link[i]->ext[k]->file;

			/* a failure is one of speed */
			if (f && f->ops->keep)
				(void)f->ops->keep(f, &err);
		}
	}
	pthread_mutex_unlock(&d->keep_mtx);
	pthread_rwlock_unlock(&d->swap);
}

void snap_disk_keep_ahead(struct snap_disk *d, uint64_t off)
{
	uint64_t sector = round_down(off / VMDK_SECTOR, MAP_REGION);
	struct hit hit;

	for (unsigned i = 0; i < AHEAD_REGIONS; i++) {
		sector += MAP_REGION;
		pthread_rwlock_rdlock(&d->swap);
		pthread_mutex_lock(d->mtx);
		if (!d->broken && sector < d->sectors && !map_peek(d, sector, 1, &hit))
			(void)map_find(d, sector, 1, &hit, NULL);
		pthread_mutex_unlock(d->mtx);
		pthread_rwlock_unlock(&d->swap);
	}
}

/* May [sector, +n) be written without noting anything?  Under mtx. */
static bool is_noted(const struct snap_disk *d, uint64_t sector, uint64_t n)
{
	const struct link *top = disk_top(d);

	return d->write && top->renewed && (!top->ctk || ctk_is_marked(top->ctk, sector, n)) &&
	       !job_mirrors(d);
}

bool snap_disk_is_committed(const struct snap_disk *d)
{
	const uint64_t changes = atomic_load(&d->changes);

	return atomic_load(&d->committed) >= changes;
}

/* Under mtx. */
static int find_place(struct snap_disk *d, uint64_t sector, uint64_t n, bool write, struct snap_place *p)
{
	struct hit hit;
	struct ext *e;
	uint64_t start;
	int r;

	if ((write && !is_noted(d, sector, n)) || !map_peek(d, sector, n, &hit))
		return -EAGAIN;
	*p = (struct snap_place){ .len = (size_t)(hit.n * VMDK_SECTOR) };
	if (hit.kind == EXT_ABSENT || hit.kind == EXT_ZERO)
		return write ? -EAGAIN : 0;
	if (hit.kind != EXT_DATA || (write && hit.link != d->n - 1))
		return -EAGAIN;
	e = link_ext(d->link[hit.link], sector, &start);
	if (!e->file->ops->place || (write && (!e->write || disk_is_claimed(d, sector, hit.n, hit.place))))
		return -EAGAIN;
	r = e->file->ops->place(e->file, write, hit.place, &p->len, &p->dev, &p->off);
	if (r < 0) {
		atomic_store_explicit(&d->loose, true, memory_order_relaxed);
		return r;
	}
	/* blocks of the file are of another size than what comes to be by a write to it */
	p->passing = r && hit.link == d->n - 1 && d->write;
	if (r)
		p->dev = NULL;
	return write && !snap_disk_is_committed(d) ? -EAGAIN : 0;
}

int snap_disk_place(struct snap_disk *d, uint64_t off, size_t len, bool write, struct snap_place *p)
{
	int r = -EAGAIN;

	if (pthread_rwlock_tryrdlock(&d->swap))
		return -EAGAIN;
	if (!d->broken && !disk_check_range(d, off, len, NULL) && !pthread_mutex_trylock(d->mtx)) {
		r = find_place(d, off / VMDK_SECTOR, len / VMDK_SECTOR, write, p);
		pthread_mutex_unlock(d->mtx);
	}
	pthread_rwlock_unlock(&d->swap);
	return r;
}
