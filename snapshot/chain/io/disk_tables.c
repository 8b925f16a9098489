/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Loads the grain tables that a guest's request will need, all at once and without the disk's mutex.  A lookup reads
 * them one by one with the mutex held, which stalls all other requests.  Errors are left for the lookup to find.
 */
#include "common/checked.h"
#include "common/parallel.h"
#include "snapshot/chain/io/disk.h"
#include "snapshot/vmdk/sparse/sparse.h"

#define MAX_TABLES 128u
#define IN_FLIGHT 32u

struct tables {
	struct snap_disk *d;
	struct sparse_fetch fetch[MAX_TABLES];
	unsigned n;
};

/* Under mtx. */
static void add_table(struct tables *t, const struct link *l, uint64_t sector)
{
	struct sparse_fetch fetch;
	struct ext *e;
	uint64_t start;

	if (t->n == MAX_TABLES || sector >= l->start[l->n])
		return;
	e = link_ext(l, sector, &start);
	if (!sparse_fetch_begin(e, sector - start, &fetch))
		return;
	for (unsigned i = 0; i < t->n; i++)
		if (t->fetch[i].s == fetch.s && t->fetch[i].table == fetch.table)
			return;
	t->fetch[t->n++] = fetch;
}

static int load_table(void *ctx, size_t i, struct err *err)
{
	struct tables *t = ctx;

	(void)err;
	sparse_fetch_read(&t->fetch[i]);
	pthread_mutex_lock(t->d->mtx);
	sparse_fetch_end(&t->fetch[i]);
	pthread_mutex_unlock(t->d->mtx);
	return 0;
}

static void load_tables(struct snap_disk *d, unsigned first_link, const struct snap_piece *p, unsigned n)
{
	struct tables t = { .d = d };
	struct hit hit;

	pthread_mutex_lock(d->mtx);
	for (unsigned i = 0; i < n; i++) {
		const uint64_t sector = p[i].off / VMDK_SECTOR;

		if (!p[i].len || (!first_link && map_peek(d, sector, 1, &hit)))
			continue;
		for (unsigned link = first_link; link < d->n; link++)
			add_table(&t, d->link[link], sector);
	}
	pthread_mutex_unlock(d->mtx);
	(void)parallel_for(t.n, IN_FLIGHT, load_table, &t, NULL);
}

void disk_load_tables(struct snap_disk *d, unsigned first_link, const struct snap_piece *p, unsigned n)
{
	for (unsigned i = 0; d->watch && i < n; i += MAX_TABLES)
		load_tables(d, first_link, p + i, (unsigned)min_u64(n - i, MAX_TABLES));
}
