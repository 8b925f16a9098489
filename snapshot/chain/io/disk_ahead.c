/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Allocates a range that a guest is about to write, by writing to it what it already reads as: zeroes, which the array
 * can offload, or the data of a parent disk.  The guest's writes are then overwrites, and need no commit.
 */
#include "common/checked.h"
#include "common/mem.h"
#include "common/parallel.h"
#include "snapshot/chain/io/disk.h"
#include "snapshot/chain/live/job.h"

#define MAX_PIECES 128u
#define MAX_COPY_BYTES (8u << 20)
#define READ_BYTES (256u << 10)
#define PARALLEL_READS 16u

struct plan {
	struct snap_disk *d;
	struct snap_piece piece[MAX_PIECES];
	unsigned n;
	uint8_t *copy;
	size_t copy_bytes;
};

/* A parent on another datastore or in a backup could hang, and first writes would wait for it. */
static bool is_possible(const struct snap_disk *d)
{
	if (!d->watch || job_mirrors(d) || disk_top(d)->n != 1 || !disk_top(d)->ext[0]->write)
		return false;
	for (unsigned i = 0; i < d->n; i++) {
		const struct link *l = d->link[i];

		if (link_is_buffered(l) || (l->desc.next && l->desc.ext[0].type == VMDK_X_BACKUP))
			return false;
	}
	return true;
}

static void add_zeroes(struct plan *p, const struct snap_run *run)
{
	struct snap_piece *last = p->n ? &p->piece[p->n - 1] : NULL;

	if (last && !last->buf && last->off + last->len == run->off)
		last->len += run->len;
	else
		p->piece[p->n++] = (struct snap_piece){ NULL, run->len, run->off };
}

/* Shortens @run to what was added. */
static int add_copy(struct plan *p, struct snap_run *run)
{
	if (!p->copy)
		p->copy = mem_buffer(4096, MAX_COPY_BYTES);
	if (!p->copy)
		return -ENOMEM;
	run->len = min_u64(run->len, READ_BYTES);
	p->piece[p->n++] = (struct snap_piece){ p->copy + p->copy_bytes, run->len, run->off };
	p->copy_bytes += run->len;
	return 0;
}

/* Lowers *@end to where the plan ends. */
static int make_plan(struct plan *p, uint64_t at, uint64_t *end)
{
	while (at < *end && p->n < MAX_PIECES && p->copy_bytes + READ_BYTES <= MAX_COPY_BYTES) {
		struct snap_run run;
		int r;

		disk_load_tables(p->d, 0, &(struct snap_piece){ .len = VMDK_SECTOR, .off = at }, 1);
		r = disk_map(p->d, at, *end - at, &run, NULL);
		if (!r && run.kind != SNAP_K_DATA)
			add_zeroes(p, &run);
		else if (!r && run.link != p->d->n - 1)
			r = add_copy(p, &run);
		if (r)
			return r;
		at += run.len;
	}
	*end = at;
	return 0;
}

static int read_piece(void *ctx, size_t i, struct err *err)
{
	const struct plan *p = ctx;
	const struct snap_piece *x = &p->piece[i];

	if (!x->buf)
		return 0;
	return disk_read(p->d, (void *)(uintptr_t)x->buf, x->off / VMDK_SECTOR, x->len / VMDK_SECTOR, err);
}

/* commit_mtx keeps the guest's first writes out from the plan to the commit. */
static uint64_t allocate(struct snap_disk *d, uint64_t off, uint64_t end)
{
	struct plan p = { .d = d };
	int r;

	pthread_mutex_lock(&d->commit_mtx);
	r = make_plan(&p, off, &end);
	if (!r && p.copy)
		r = parallel_for(p.n, PARALLEL_READS, read_piece, &p, NULL);
	if (!r && p.n)
		r = disk_allocate(d, p.piece, p.n, true, NULL);
	pthread_mutex_unlock(&d->commit_mtx);
	mem_free(p.copy);
	return r || !p.n ? 0 : end - off;
}

uint64_t snap_disk_allocate_ahead(struct snap_disk *d, uint64_t off, uint64_t len)
{
	uint64_t ready = 0;

	if (!disk_enter(d, NULL) && is_possible(d))
		ready = allocate(d, off, min_u64(off + len, snap_disk_bytes(d)));
	pthread_rwlock_unlock(&d->swap);
	if (ready)
		snap_disk_keep_ahead(d, off);
	return ready;
}
