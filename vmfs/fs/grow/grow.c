/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The volume becomes longer: its LVM, what I/O goes by, then the file block resources. */
#include "vmfs/fs/grow/follow.h"
#include "vmfs/fs/grow/grow_priv.h"
#include "vmfs/fs/grow/sysgrow.h"
#include "vmfs/lvm/unused.h"
#include "vmfs/lvm/volume_more.h"

void fs_volume_grew(struct vmfs_fs *fs)
{
	const uint64_t bytes = vmfs_volume_bytes(fs->vol);

	md_set_volume_bytes(fs->md, bytes);
	__atomic_store_n(&fs->g.volume_bytes, bytes, __ATOMIC_RELEASE);
	__atomic_store_n(&fs->g.blocks, bytes / fs->g.bs, __ATOMIC_RELEASE);
}

int fs_admit(struct vmfs_fs *fs, struct bio_dev *dev, uint64_t off, struct err *err)
{
	const struct vmfs_member m = { .dev = dev, .off = off,
				       .len = bio_info(dev)->size_bytes - off };
	struct lkm_fencing f;

	lkm_fencing(fs->host, &f);
	return volume_admit(fs->vol, &m, f.mode, err);
}

/* Nobody is fenced while the volume gets devices on which he may be registered. */
static int extend_locked(struct vmfs_fs *fs, const struct vmfs_grow_params *p,
			 struct vmfs_grow_result *res, struct err *err)
{
	bool changed;
	int rc = grow_lvm(fs, p, &changed, err);

	if (rc || !changed)
		return rc;
	rc = vmfs_volume_extend(fs->vol, p->extents, p->nextents, err);
	if (rc)
		return rc;
	res->taken = true;
	fs_volume_grew(fs);
	return volume_agree(fs->vol, p->extents, p->nextents, err);
}

static int extend(struct vmfs_fs *fs, const struct vmfs_grow_params *p,
		  struct vmfs_grow_result *res, struct err *err)
{
	int admitted = 0, rc = grow_check(fs, p, err);

	while (!rc && admitted < p->nextents) {
		struct bio_dev *dev = p->extents[admitted];

		rc = fs_admit(fs, dev, grow_extent_off(p, dev), err);
		admitted += !rc;
	}
	if (!rc) {
		volume_lock_members(fs->vol);
		rc = extend_locked(fs, p, res, err);
		volume_unlock_members(fs->vol);
	}
	while (!res->taken && admitted > 0)
		volume_dismiss(p->extents[--admitted]);
	return rc;
}

static int extend_once(struct vmfs_fs *fs, const struct vmfs_grow_params *params, struct vmfs_grow_result *res,
		       struct err *err)
{
	int rc;

	pthread_mutex_lock(&fs->grow_mtx);
	rc = fs->left_behind ? err_set(err, ERR_REFUSED, "the volume has extents by now that aren't in view "
				       "here") : extend(fs, params, res, err);
	pthread_mutex_unlock(&fs->grow_mtx);
	return rc;
}

/* Has an interrupted call added these extents, but not their blocks? */
static bool is_repetition(struct vmfs_fs *fs, const struct vmfs_grow_params *params)
{
	for (int k = 0; k < params->nextents; k++)
		if (!grow_has_extent(fs->vol, params, k))
			return false;
	return fs->res[VMFS_RES_FB].h.num_resources < fs->g.blocks;
}

static int grow_run(struct vmfs_fs *fs, const struct vmfs_grow_params *wanted,
		    struct vmfs_grow_result *res, struct err *err)
{
	struct vmfs_grow_params rest = *wanted;
	const struct vmfs_grow_params *params = &rest;
	TURN_AUTO use = { 0 };
	int rc = turn_enter(&use, fs, err);

	if (!rc)        /* one at a time */
		rc = coh_write(fs, turn_lock_voff(fs), LOCK_TYPE_FD, err);
	if (rc)
		return rc;
	if (!fs->journaling)
		return err_set(err, ERR_READ_ONLY, "the volume is open read-only");
	if (atomic_load(&fs->crowd))
		fs_follow_hosts(fs);
	if (is_repetition(fs, wanted))
		rest.nextents = 0;
	/* The heartbeats tell when the array is back.  They say nothing about a new extent's device. */
	do
		rc = extend_once(fs, params, res, err);
	while (rc && !params->nextents && fs_again(fs, &rc, err));
	if (!rc)
		rc = sysgrow_blocks(fs, params->progress, err);
	res->new_bytes = fs->g.volume_bytes;
	res->new_blocks = fs->res[VMFS_RES_FB].h.num_resources;
	res->ndevs = vmfs_volume_ndevs(fs->vol);
	return rc;
}

/* This can take a lease, so it runs without locks.  The volume's own extents are left to grow_check(). */
static int check_extents_unused(struct vmfs_fs *fs, const struct vmfs_grow_params *params, struct err *err)
{
	const struct vmfs_unused_params unused = {
		.root = params->root, .watch = params->force, .growing = fs->vol, .progress = params->progress,
	};
	int rc = 0;

	for (int k = 0; !rc && k < params->nextents; k++)
		if (!grow_has_extent(fs->vol, params, k))
			rc = vmfs_check_unused(params->extents[k], &unused, err);
	return rc;
}

int native_grow(struct vmfs_fs *fs, const struct vmfs_grow_params *params,
		struct vmfs_grow_result *res, struct err *err)
{
	*res = (struct vmfs_grow_result){ .old_bytes = fs->g.volume_bytes,
					  .old_blocks = fs->res[VMFS_RES_FB].h.num_resources };
	const int rc = check_extents_unused(fs, params, err);

	return rc ?: (int)COH_RUN(fs, err, grow_run(fs, params, res, err));
}

static int break_run(struct vmfs_fs *fs, unsigned *broken, struct err *err)
{
	TURN_AUTO use = { 0 };
	int rc = turn_enter(&use, fs, err);

	if (!rc)
		rc = coh_write(fs, turn_lock_voff(fs), LOCK_TYPE_FD, err);
	if (rc)
		return rc;
	if (!fs->journaling)
		return err_set(err, ERR_READ_ONLY, "the volume is open read-only");
	pthread_mutex_lock(&fs->grow_mtx);
	rc = grow_break_lock(fs, broken, err);
	pthread_mutex_unlock(&fs->grow_mtx);
	return rc;
}

int native_break_lvm_lock(struct vmfs_fs *fs, unsigned *broken, struct err *err)
{
	return (int)COH_RUN(fs, err, break_run(fs, broken, err));
}
