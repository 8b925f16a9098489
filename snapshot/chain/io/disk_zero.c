/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Zeroing and discarding.  The descriptor says whether a flat disk releases space. */
#include "common/checked.h"
#include "common/mutation.h"
#include "snapshot/chain/io/disk.h"
#include "snapshot/chain/live/job.h"
#include "snapshot/vmdk/sparse/sparse.h"

#define STEP_SECTORS ((uint64_t)64 * MAP_REGION) /* other allocations can run between steps */

enum zero_mode { ZERO_UNMAP, ZERO_IN_PLACE, ZERO_DISCARD };

static bool has_parent(const struct snap_disk *d)
{
	return d->n > 1 || d->alone;
}

/* Writes zeroes over the parts of the range, in extent @e, that hold data. */
static int write_zeroes(struct snap_disk *d, struct ext *e, uint64_t sector, uint64_t n, struct err *err)
{
	const uint64_t end = (sector + n) * VMDK_SECTOR;
	struct snap_run run;

	for (uint64_t at = sector * VMDK_SECTOR; at < end; at += run.len) {
		int r = disk_map(d, at, end - at, &run, err);

		if (r)
			return r;
		if (run.kind != SNAP_K_DATA)
			continue;
		if (e->flat && !e->file->ops->write_many)
			r = e->file->ops->allocate(e->file, SNAP_ALLOC_ZERO, run.file_off, run.len, NULL, err);
		else
			r = disk_write(d, NULL, at / VMDK_SECTOR, run.len / VMDK_SECTOR, err);
		if (r)
			return r;
	}
	return 0;
}

/* Zeroes whole grains by changing only metadata.  -EOPNOTSUPP: the format cannot. */
static int unmap(struct snap_disk *d, uint64_t sector, uint64_t n, struct err *err)
{
	uint64_t start;
	struct ext *e = link_ext(disk_top(d), sector, &start);
	int r;

	pthread_mutex_lock(&d->commit_mtx);
	disk_lock_top(d);
	if (e->ops->forget && !has_parent(d))
		r = e->ops->forget(e, sector - start, n, err);
	else
		r = e->ops->zero(e, sector - start, n, err);
	atomic_fetch_add(&d->changes, 1);
	map_update(d, sector, n);
	disk_unlock_top(d);
	pthread_mutex_unlock(&d->commit_mtx);
	return r;
}

/* Shortens *@n to whole units from @sector of @e, and returns true, or to a part of one. */
static bool cut_to_units(const struct ext *e, uint64_t unit, uint64_t sector, uint64_t *n)
{
	*n = min_u64(*n, e->sectors - sector);
	if (sector % unit) {
		*n = min_u64(*n, unit - sector % unit);
		return false;
	}
	if (sector + *n == e->sectors)
		return true;
	if (*n < unit)
		return false;
	*n = round_down(*n, unit);
	return true;
}

/* Zeroes the first sectors of a range, and shortens *@n to their number. */
static int zero_step(struct snap_disk *d, enum zero_mode mode, uint64_t sector, uint64_t *n, struct err *err)
{
	uint64_t start;
	struct ext *e = link_ext(disk_top(d), sector, &start);
	const bool keeps_blocks = e->flat && (mode == ZERO_IN_PLACE || !disk_top(d)->desc.thin);
	int r = -EOPNOTSUPP;

	if (e->file && !e->write)
		return err_set(err, ERR_READ_ONLY, "%s: read-only extent", e->path);
	*n = min_u64(*n, STEP_SECTORS - (sector - start) % STEP_SECTORS);
	if (cut_to_units(e, e->grain, sector - start, n) && (!keeps_blocks || MUTATED(D3_ZEROING_THINS_DISK)))
		r = unmap(d, sector, *n, err);
	return r == -EOPNOTSUPP ? write_zeroes(d, e, sector, *n, err) : r;
}

static int zero_range(struct snap_disk *d, enum zero_mode mode, uint64_t sector, uint64_t n, struct err *err)
{
	int r = disk_before_write(d, sector, n, err);

	for (const uint64_t end = sector + n; sector < end && !r; sector += n) {
		n = end - sector;
		r = zero_step(d, mode, sector, &n, err);
	}
	return r;
}

int disk_zero(struct snap_disk *d, uint64_t sector, uint64_t n, struct err *err)
{
	return zero_range(d, ZERO_UNMAP, sector, n, err);
}

/* Whether the first sectors of a range can be unmapped without taking space.  Shortens *@n to their number. */
static bool can_discard(struct snap_disk *d, uint64_t sector, uint64_t *n)
{
	uint64_t start;
	struct ext *e = link_ext(disk_top(d), sector, &start);
	const uint64_t unit = e->flat ? max_u64(e->file->block_bytes / VMDK_SECTOR, 1) : e->grain;
	bool is_free;

	if (!cut_to_units(e, unit, sector - start, n) || !e->write)
		return false;
	if (e->flat)
		return disk_top(d)->desc.thin && !e->file->keeps_space;
	pthread_mutex_lock(d->mtx);
	is_free = sparse_zero_is_free(e, sector - start, has_parent(d), n);
	pthread_mutex_unlock(d->mtx);
	return is_free;
}

/* Holes are left out, so that a guest's weekly trim does not mark all of its free space in CBT. */
static int discard_step(struct snap_disk *d, uint64_t sector, uint64_t *n, struct err *err)
{
	struct snap_run run;
	int r;

	if (!can_discard(d, sector, n))
		return 0;
	r = disk_map(d, sector * VMDK_SECTOR, *n * VMDK_SECTOR, &run, err);
	if (r)
		return r;
	*n = run.len / VMDK_SECTOR;
	if (run.kind == SNAP_K_HOLE || (run.kind == SNAP_K_ZERO && !link_is_flat(disk_top(d))))
		return 0;
	return can_discard(d, sector, n) ? disk_zero(d, sector, *n, err) : 0;
}

static int discard_range(struct snap_disk *d, uint64_t sector, uint64_t n, struct err *err)
{
	int r = 0;

	/* The other side of a merge or move might need space for the zeroes. */
	if (job_mirrors(d))
		return 0;
	for (const uint64_t end = sector + n; sector < end && !r; sector += n) {
		n = end - sector;
		r = discard_step(d, sector, &n, err);
	}
	return r;
}

static int zero_entered(struct snap_disk *d, enum zero_mode mode, uint64_t sector, uint64_t n, struct err *err)
{
	if (mode == ZERO_DISCARD)
		return discard_range(d, sector, n, err);
	if (job_mirrors(d))
		return job_write(d, NULL, sector, n, err);
	return zero_range(d, mode, sector, n, err);
}

static int zero(struct snap_disk *d, enum zero_mode mode, uint64_t off, uint64_t len, struct err *err)
{
	int r = disk_check_range(d, off, len, err);

	if (r || !len)
		return r;
	r = disk_enter(d, err);
	if (!r)
		r = zero_entered(d, mode, off / VMDK_SECTOR, len / VMDK_SECTOR, err);
	if (mode != ZERO_DISCARD) /* WRITE SAME has no FUA */
		atomic_fetch_add(&d->cached, 1);
	pthread_rwlock_unlock(&d->swap);
	return r;
}

int snap_disk_zero(struct snap_disk *d, uint64_t off, uint64_t len, struct err *err)
{
	return zero(d, ZERO_UNMAP, off, len, err);
}

int snap_disk_zero_in_place(struct snap_disk *d, uint64_t off, uint64_t len, struct err *err)
{
	return zero(d, ZERO_IN_PLACE, off, len, err);
}

int snap_disk_discard(struct snap_disk *d, uint64_t off, uint64_t len, struct err *err)
{
	return zero(d, ZERO_DISCARD, off, len, err);
}
