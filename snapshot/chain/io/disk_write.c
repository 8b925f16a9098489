/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Writes to the top link of a chain.  Overwrites run in parallel.  Writes that need new grains or blocks run one batch
 * at a time, and claim their ranges meanwhile: a write to a place that is not yet committed must not be acknowledged.
 */
#include <string.h>
#include <sys/uio.h>

#include "common/checked.h"
#include "common/mem.h"
#include "common/parallel.h"
#include "snapshot/chain/io/disk.h"
#include "snapshot/chain/live/job.h"

#define MAX_PIECES 256u
#define PARALLEL_READS 16u
#define NEEDS_ALLOCATION 1

/* A new grain that is written only in part.  The rest comes from the parent. */
struct partial_grain {
	uint64_t sector;
	uint8_t *data;
};

/* Writes to one extent.  Sectors count from its start. */
struct batch {
	struct snap_disk *d;
	bool allocates; /* commit_mtx is held */
	struct ext *e;
	uint64_t start;
	unsigned nplaced, ngrains, nparts, npartial;
	struct snap_piece placed[MAX_PIECES]; /* by offset in the extent's file */
	struct ext_piece grains[MAX_PIECES];
	struct ext_piece parts[MAX_PIECES]; /* the data for the partial grains */
	struct partial_grain partial[MAX_PIECES];
};

/* ---- which writes allocate ---- */

/* Whether the extent's new blocks need a claim, because a guest's queues find the blocks of the file by themselves. */
static bool has_direct_blocks(const struct snap_disk *d, const struct ext *e)
{
	return e->flat && d->watch && e->file->ops->place;
}

bool disk_is_claimed(const struct snap_disk *d, uint64_t sector, uint64_t n, uint64_t place)
{
	uint64_t start;
	const struct ext *e = link_ext(disk_top(d), sector, &start);
	const uint64_t unit = has_direct_blocks(d, e) ? e->file->block_bytes / VMDK_SECTOR : e->grain;
	const uint64_t skew = (e->flat ? place / VMDK_SECTOR : sector - start) % unit;
	const uint64_t from = (sector - min_u64(skew, sector)) * VMDK_SECTOR;
	const uint64_t to = (sector + round_up(skew + n, unit) - skew) * VMDK_SECTOR;

	for (unsigned i = 0; i < d->nclaims; i++)
		if (d->claim[i].off < to && from < d->claim[i].off + d->claim[i].len)
			return true;
	return false;
}

static bool has_blocks(const struct ext *e, const struct ext_run *run)
{
	const uint64_t end = run->place + run->n * VMDK_SECTOR;
	enum snap_range kind;

	/* A tiny file is stored in the filesystem's metadata, so each write needs a commit. */
	if (e->sectors * VMDK_SECTOR < e->file->block_bytes)
		return false;
	for (uint64_t at = run->place, len; at < end; at += len)
		if (e->file->ops->map(e->file, at, end - at, &kind, &len, NULL) || kind != SNAP_DATA)
			return false;
	return true;
}

static int find_run(struct snap_disk *d, uint64_t sector, uint64_t max, struct ext_run *run, struct err *err)
{
	struct hit hit;
	int r;

	pthread_mutex_lock(d->mtx);
	r = link_find(disk_top(d), sector, max, run, err);
	/* With this part of the map loaded, the next overwrite can go directly to the device. */
	if (!r && run->kind == EXT_DATA && d->watch)
		(void)map_find(d, sector, 1, &hit, NULL);
	pthread_mutex_unlock(d->mtx);
	return r;
}

/* The claim is checked last, because it is made before its blocks appear. */
static bool is_overwrite(struct snap_disk *d, uint64_t sector, const struct ext_run *run)
{
	uint64_t start;
	const struct ext *e = link_ext(disk_top(d), sector, &start);
	bool claimed;

	if (run->kind != EXT_DATA || (has_direct_blocks(d, e) && !has_blocks(e, run)))
		return false;
	pthread_mutex_lock(d->mtx);
	claimed = disk_is_claimed(d, sector, run->n, run->place);
	pthread_mutex_unlock(d->mtx);
	return !claimed;
}

static bool is_first_write(struct snap_disk *d, uint64_t off, uint64_t len)
{
	const uint64_t end = (off + len) / VMDK_SECTOR;
	struct ext_run run;

	disk_load_tables(d, d->n - 1, &(struct snap_piece){ .len = len, .off = off }, 1);
	for (uint64_t sector = off / VMDK_SECTOR; sector < end; sector += run.n)
		if (find_run(d, sector, end - sector, &run, NULL) || !is_overwrite(d, sector, &run))
			return true;
	return false;
}

bool snap_disk_is_first_write(struct snap_disk *d, uint64_t off, uint64_t len)
{
	bool first = false;

	if (!disk_enter(d, NULL) && !disk_check_range(d, off, len, NULL) && !job_mirrors(d))
		first = is_first_write(d, off, len);
	pthread_rwlock_unlock(&d->swap);
	return first;
}

/* ---- sending a batch ---- */

static int write_placed(struct batch *b, struct err *err)
{
	const struct snap_piece *p = b->placed;
	struct snap_file *f = b->e->file;
	int r;

	if (b->nplaced == 1 && p->buf && !b->allocates)
		r = sf_write(f, p->buf, p->len, p->off, err);
	else
		r = sf_write_many(f, p, b->nplaced, err);
	if (!sf_writes_through(f))
		atomic_fetch_add(&b->d->cached, 1);
	/* Only the filesystem knows whether that has allocated a block. */
	if (b->e->flat && !has_direct_blocks(b->d, b->e) && f->ops->place)
		atomic_fetch_add(&b->d->changes, 1);
	return r;
}

static int fill_partial_grain(void *ctx, size_t i, struct err *err)
{
	struct batch *b = ctx;
	struct partial_grain *g = &b->partial[i];
	const uint64_t n = min_u64(b->e->grain, b->e->sectors - g->sector);
	int r;

	g->data = mem_aligned(4096, (size_t)b->e->grain * VMDK_SECTOR);
	if (!g->data)
		return err_set(err, ERR_NOMEM, "grain");
	r = disk_read(b->d, g->data, b->start + g->sector, n, err);
	for (const struct ext_piece *p = b->parts; p < b->parts + b->nparts && !r; p++) {
		uint8_t *to = g->data + p->sector % b->e->grain * VMDK_SECTOR;

		if (round_down(p->sector, b->e->grain) != g->sector)
			continue;
		if (p->data)
			memcpy(to, p->data, p->n * VMDK_SECTOR);
		else
			memset(to, 0, p->n * VMDK_SECTOR);
	}
	return r;
}

static int write_grains(struct batch *b, struct err *err)
{
	int r = parallel_for(b->npartial, b->d->watch ? PARALLEL_READS : 1, fill_partial_grain, b, err);

	for (unsigned i = 0; i < b->npartial; i++)
		b->grains[b->ngrains++] = (struct ext_piece){ b->partial[i].sector, b->e->grain, b->partial[i].data };
	if (!r) {
		disk_lock_top(b->d);
		r = b->e->ops->put(b->e, b->grains, b->ngrains, err);
		/* After an error, some of them may be there. */
		for (unsigned i = 0; i < b->ngrains; i++)
			map_update(b->d, b->start + b->grains[i].sector, b->grains[i].n);
		disk_unlock_top(b->d);
	}
	for (unsigned i = 0; i < b->npartial; i++)
		mem_free(b->partial[i].data);
	return r;
}

static int send_batch(struct batch *b, struct err *err)
{
	int r = b->nplaced ? write_placed(b, err) : 0;

	if (!r && (b->ngrains || b->nparts))
		r = write_grains(b, err);
	b->nplaced = b->ngrains = b->nparts = b->npartial = 0;
	return r;
}

/* ---- building a batch ---- */

static void add_part(struct batch *b, struct ext_piece part)
{
	const uint64_t first = round_down(part.sector, b->e->grain);

	b->parts[b->nparts++] = part;
	for (unsigned i = 0; i < b->npartial; i++)
		if (b->partial[i].sector == first)
			return;
	b->partial[b->npartial++] = (struct partial_grain){ .sector = first };
}

/* Makes the batch ready for one more run at @sector. */
static int make_room(struct batch *b, uint64_t sector, struct err *err)
{
	uint64_t start;
	struct ext *e = link_ext(disk_top(b->d), sector, &start);
	int r = 0;

	if (!e->write)
		return err_set(err, ERR_READ_ONLY, "%s: read-only extent", e->path);
	if (e != b->e || b->nplaced + b->ngrains + b->nparts == MAX_PIECES)
		r = send_batch(b, err);
	b->e = e;
	b->start = start;
	return r;
}

/* Adds the first sectors of a range, and shortens *@n to their number. */
static int add_run(struct batch *b, const uint8_t *data, uint64_t sector, uint64_t *n, struct err *err)
{
	struct ext_run run;
	int r = make_room(b, sector, err);

	if (!r)
		r = find_run(b->d, sector, *n, &run, err);
	if (r)
		return r;
	if (!b->allocates && !is_overwrite(b->d, sector, &run))
		return NEEDS_ALLOCATION;
	sector -= b->start;
	if (run.kind == EXT_DATA) {
		*n = run.n;
		b->placed[b->nplaced++] = (struct snap_piece){ data, (size_t)(*n * VMDK_SECTOR), run.place };
	} else if (sector % b->e->grain || run.n < b->e->grain) {
		*n = min_u64(run.n, b->e->grain - sector % b->e->grain);
		add_part(b, (struct ext_piece){ sector, *n, data });
	} else {
		*n = round_down(run.n, b->e->grain);
		b->grains[b->ngrains++] = (struct ext_piece){ sector, *n, data };
	}
	return 0;
}

static int write_ranges(struct snap_disk *d, const struct snap_piece *p, unsigned n, bool allocates, struct err *err)
{
	struct batch b = { .d = d, .allocates = allocates };
	int r = 0;

	for (const struct snap_piece *end = p + n; p < end; p++) {
		for (uint64_t done = 0, sectors; done < p->len && !r; done += sectors * VMDK_SECTOR) {
			const uint8_t *data = p->buf ? (const uint8_t *)p->buf + done : NULL;

			sectors = (p->len - done) / VMDK_SECTOR;
			r = add_run(&b, data, (p->off + done) / VMDK_SECTOR, &sectors, err);
		}
	}
	return r ? r : send_batch(&b, err);
}

static void set_claim(struct snap_disk *d, const struct snap_piece *p, unsigned n)
{
	pthread_mutex_lock(d->mtx);
	d->claim = p;
	d->nclaims = n;
	pthread_mutex_unlock(d->mtx);
}

int disk_allocate(struct snap_disk *d, const struct snap_piece *p, unsigned n, bool commit, struct err *err)
{
	int r;

	set_claim(d, p, n);
	r = write_ranges(d, p, n, true, err);
	if (!r && commit)
		r = disk_commit(d, err);
	/* Without the claim, every write has to wait for the next commit. */
	if (r || !commit)
		atomic_fetch_add(&d->changes, 1);
	set_claim(d, NULL, 0);
	return r;
}

/* ---- entry points ---- */

/* @commit: what these writes allocate. */
static int write_pieces(struct snap_disk *d, const struct snap_piece *p, unsigned n, bool commit, struct err *err)
{
	int r = 0;

	for (unsigned i = 0; i < n && !r; i++)
		r = disk_before_write(d, p[i].off / VMDK_SECTOR, p[i].len / VMDK_SECTOR, err);
	if (!r)
		r = write_ranges(d, p, n, false, err);
	if (r != NEEDS_ALLOCATION)
		return r;
	pthread_mutex_lock(&d->commit_mtx);
	r = disk_allocate(d, p, n, commit, err);
	pthread_mutex_unlock(&d->commit_mtx);
	return r;
}

int disk_write(struct snap_disk *d, const void *buf, uint64_t sector, uint64_t n, struct err *err)
{
	const struct snap_piece piece = { buf, (size_t)(n * VMDK_SECTOR), sector * VMDK_SECTOR };

	return write_pieces(d, &piece, 1, false, err);
}

static int write_many(struct snap_disk *d, const struct snap_piece *p, unsigned n, bool commit, struct err *err)
{
	int r = disk_enter(d, err);

	for (unsigned i = 0; i < n && !r; i++)
		r = disk_check_range(d, p[i].off, p[i].len, err);
	if (job_mirrors(d)) {
		for (unsigned i = 0; i < n && !r; i++)
			r = job_write(d, p[i].buf, p[i].off / VMDK_SECTOR, p[i].len / VMDK_SECTOR, err);
	} else if (!r) {
		r = write_pieces(d, p, n, commit, err);
	}
	pthread_rwlock_unlock(&d->swap);
	return r;
}

int snap_disk_write_many(struct snap_disk *d, const struct snap_piece *p, unsigned n, struct err *err)
{
	return write_many(d, p, n, false, err);
}

static bool overlaps_any(const struct snap_write *w, const struct snap_piece *p, unsigned n)
{
	for (unsigned i = 0; i < n; i++)
		if (w->off < p[i].off + p[i].len && p[i].off < w->off + w->len)
			return true;
	return false;
}

void snap_disk_write_new(struct snap_disk *d, struct snap_write *w, unsigned n, void *buf, size_t size)
{
	struct snap_piece pieces[SNAP_WRITES_MAX];
	unsigned count = 0;
	size_t used = 0;

	for (struct snap_write *x = w; x < w + n; x++) {
		x->done = count < SNAP_WRITES_MAX && x->len && x->len <= size - used && !overlaps_any(x, pieces, count);
		if (!x->done)
			continue;
		if (!count || pieces[count - 1].off + pieces[count - 1].len != x->off)
			pieces[count++] = (struct snap_piece){ (uint8_t *)buf + used, 0, x->off };
		pieces[count - 1].len += x->len;
		for (int i = 0; i < x->iovcnt; i++) {
			memcpy((uint8_t *)buf + used, x->iov[i].iov_base, x->iov[i].iov_len);
			used += x->iov[i].iov_len;
		}
	}
	if (!count || write_many(d, pieces, count, true, NULL) || snap_disk_commit(d, NULL))
		for (unsigned i = 0; i < n; i++)
			w[i].done = false;
}
