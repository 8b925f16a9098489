/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* First writes, many at a time: they are one write of the file, however far apart they are on the disk. */
#include <string.h>
#include <sys/uio.h>

#include "common/checked.h"
#include "snapshot/chain/io/disk.h"

#define MANY 64u

/* What goes together into one extent; its data is in the caller's buffer. */
struct many {
	struct ext *e;
	uint64_t start;                 /* the extent's first sector */
	struct ext_piece piece[MANY];
	struct snap_write *write[MANY];
	unsigned n;
	size_t bytes;
};

/* Whole grains of @m's extent that aren't there yet, and that nobody else here writes to?  Under mtx. */
static bool is_new(struct snap_disk *d, const struct many *m, const struct snap_write *w)
{
	uint64_t sector = w->off / VMDK_SECTOR, n = w->len / VMDK_SECTOR, start;
	struct ext *e = link_ext(disk_top(d), sector, &start);
	struct ext_run run;

	if ((m->e && m->e != e) || !e->write || !e->ops->put_many || n > e->sectors - (sector - start) ||
	    ((sector - start) | n) % e->grain ||
	    e->ops->find(e, sector - start, n, &run, NULL) || run.kind == EXT_DATA || run.n < n)
		return false;
	for (unsigned i = 0; i < m->n; i++)
		if (sector - start < m->piece[i].sector + m->piece[i].n && m->piece[i].sector < sector - start + n)
			return false;
	return true;
}

static void add(struct snap_disk *d, struct many *m, struct snap_write *w, uint8_t *buf)
{
	uint64_t sector = w->off / VMDK_SECTOR;

	m->e = link_ext(disk_top(d), sector, &m->start);
	m->write[m->n] = w;
	m->piece[m->n++] = (struct ext_piece){ sector - m->start, w->len / VMDK_SECTOR, buf + m->bytes };
	for (int i = 0; i < w->iovcnt; i++) {
		memcpy(buf + m->bytes, w->iov[i].iov_base, w->iov[i].iov_len);
		m->bytes += w->iov[i].iov_len;
	}
}

/* Under mtx. */
static void put(struct snap_disk *d, struct many *m)
{
	int r = m->e->ops->put_many(m->e, m->piece, m->n, NULL);

	atomic_fetch_add(&d->changes, 1);
	for (unsigned i = 0; i < m->n; i++) {
		/* some may be there even if not all are */
		map_update(d, m->start + m->piece[i].sector, m->piece[i].n);
		m->write[i]->done = !r;
	}
}

void snap_disk_write_new(struct snap_disk *d, struct snap_write *w, unsigned n, void *buf, size_t size)
{
	struct many m = { .e = NULL };

	if (disk_enter(d, NULL) || d->job) {
		pthread_rwlock_unlock(&d->swap);
		return;
	}
	for (unsigned i = 0; i < n; i++)
		w[i].done = !disk_check_range(d, w[i].off, w[i].len, NULL) && w[i].len &&
			    !disk_before_write(d, w[i].off / VMDK_SECTOR, w[i].len / VMDK_SECTOR, NULL);
	pthread_mutex_lock(d->mtx);
	for (unsigned i = 0; i < n; i++) {
		if (w[i].done && m.n < MANY && w[i].len <= size - m.bytes && is_new(d, &m, &w[i]))
			add(d, &m, &w[i], buf);
		w[i].done = false;
	}
	if (m.n)
		put(d, &m);
	pthread_mutex_unlock(d->mtx);
	pthread_rwlock_unlock(&d->swap);
}
