/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Writes many ranges of a disk together: one batch for those that have a place, and one for the new grains. */
#include "common/checked.h"
#include "common/mem.h"
#include "snapshot/chain/io/disk.h"

#define MAX_PIECES 1024u

struct batch {
	struct snap_disk *d;
	struct ext *e;
	struct snap_piece placed[MAX_PIECES]; /* by offset in the extent's file */
	unsigned nplaced;
	struct ext_piece grains[MAX_PIECES + 1]; /* one for disk_copy_ahead() */
	unsigned ngrains;
};

static int write_placed(struct batch *b, struct err *err)
{
	const bool may_allocate = b->e->flat && b->nplaced;
	int r;

	if (may_allocate)
		atomic_fetch_add(&b->d->allocating, 1);
	r = sf_write_many(b->e->file, b->placed, b->nplaced, err);
	if (may_allocate) {
		atomic_fetch_add(&b->d->changes, 1);
		atomic_fetch_sub(&b->d->allocating, 1);
	}
	b->nplaced = 0;
	return r;
}

/* Under mtx. */
static int put_grains(struct batch *b, unsigned n, struct err *err)
{
	const int r = b->e->ops->put_many(b->e, b->grains, n, err);

	atomic_fetch_add(&b->d->changes, 1);
	for (unsigned i = 0; i < n; i++)
		map_update(b->d, b->grains[i].sector, b->grains[i].n);
	return r;
}

static int write_grains(struct batch *b, struct err *err)
{
	MEM_AUTO void *ahead = NULL;
	int r;

	if (!b->ngrains)
		return 0;
	pthread_mutex_lock(b->d->mtx);
	ahead = disk_copy_ahead(b->d, b->grains, b->ngrains, &b->grains[b->ngrains]);
	r = put_grains(b, ahead ? b->ngrains + 1 : b->ngrains, err);
	if (ahead && (r == -ENOSPC || r == -EFBIG))
		r = put_grains(b, b->ngrains, err);
	pthread_mutex_unlock(b->d->mtx);
	b->ngrains = 0;
	return r;
}

static int find_run(struct batch *b, uint64_t sector, uint64_t max, struct ext_run *run, struct err *err)
{
	struct hit hit;
	int r;

	pthread_mutex_lock(b->d->mtx);
	r = b->e->ops->find(b->e, sector, max, run, err);
	/* With this part of the map loaded, the next overwrite can go directly to the device. */
	if (!r && run->kind == EXT_DATA && b->d->watch)
		(void)map_find(b->d, sector, 1, &hit, NULL);
	pthread_mutex_unlock(b->d->mtx);
	return r;
}

/* Adds the first sectors of a range, and shortens *@n to their number. */
static int add_run(struct batch *b, const uint8_t *data, uint64_t sector, uint64_t *n, struct err *err)
{
	const uint32_t grain = b->e->grain;
	struct ext_run run;
	const int r = find_run(b, sector, *n, &run, err);

	if (r)
		return r;
	if (run.kind == EXT_DATA) {
		*n = run.n;
		b->placed[b->nplaced++] = (struct snap_piece){ data, (size_t)(*n * VMDK_SECTOR), run.place };
		return b->nplaced == MAX_PIECES ? write_placed(b, err) : 0;
	}
	if (sector % grain || run.n < grain) {
		/* The rest of this grain comes from the parent. */
		*n = min_u64(*n, grain - sector % grain);
		return disk_write(b->d, data, sector, *n, err);
	}
	*n = round_down(run.n, grain);
	b->grains[b->ngrains++] = (struct ext_piece){ sector, *n, data };
	return b->ngrains == MAX_PIECES ? write_grains(b, err) : 0;
}

static int add_piece(struct batch *b, const struct snap_piece *p, struct err *err)
{
	int r = 0;

	for (uint64_t done = 0, n; done < p->len && !r; done += n * VMDK_SECTOR) {
		n = (p->len - done) / VMDK_SECTOR;
		r = add_run(b, (const uint8_t *)p->buf + done, (p->off + done) / VMDK_SECTOR, &n, err);
	}
	return r;
}

static int write_together(struct snap_disk *d, const struct snap_piece *p, unsigned n, struct err *err)
{
	struct batch b = { .d = d, .e = disk_top(d)->ext[0] };
	int r = 0;

	disk_load_tables(d, d->n - 1, p, n);
	for (unsigned i = 0; i < n && !r; i++)
		r = disk_before_write(d, p[i].off / VMDK_SECTOR, p[i].len / VMDK_SECTOR, err);
	for (unsigned i = 0; i < n && !r; i++)
		r = add_piece(&b, &p[i], err);
	if (!r)
		r = write_placed(&b, err);
	if (!r)
		r = write_grains(&b, err);
	return r;
}

int snap_disk_write_many(struct snap_disk *d, const struct snap_piece *p, unsigned n, struct err *err)
{
	bool together;
	int r = disk_enter(d, err);

	for (unsigned i = 0; i < n && !r; i++)
		r = disk_check_range(d, p[i].off, p[i].len, err);
	together = !r && !d->job && disk_top(d)->n == 1 && disk_top(d)->ext[0]->write;
	if (together)
		r = write_together(d, p, n, err);
	pthread_rwlock_unlock(&d->swap);
	for (unsigned i = 0; i < n && !r && !together; i++)
		r = snap_disk_write(d, p[i].buf, p[i].len, p[i].off, err);
	return r;
}
