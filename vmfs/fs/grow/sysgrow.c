/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Resource files that grow.
 *
 * In the order of doing: file blocks are set aside (in memory); those that hold cluster headers or
 * descriptors are zeroed; then one operation takes the blocks, makes the new clusters' headers
 * (their locks are new locks, held by us like those of any new object), lets the last cluster grow to
 * its full size, changes the header's counts and the descriptor.  In memory the counts change with the
 * commit, while nobody can reserve; whoever reads without a lock sees the old file or the new one.
 */
#include <string.h>

#include "vmfs/fs/esxi/lfb.h"
#include "vmfs/fs/grow/follow.h"
#include "vmfs/fs/grow/sysgrow_priv.h"

/* ---- one step ---- */

static int take_blocks(struct sysgrow *g, struct op *op, struct err *err)
{
	int rc = 0;

	/* each is the operation's once it was tried */
	while (!rc && g->nruns) {
		struct sysgrow_run *run = &g->runs[--g->nruns];

		rc = res_take(op, &g->fs->res[VMFS_RES_FB], &g->inode->fd, run->cluster, run->first,
			      run->n, err);
	}
	return rc;
}

static int commit(struct sysgrow *g, struct err *err)
{
	struct vmfs_fd *fd;
	struct op op;
	int rc = op_begin(g->fs, MD_TXN_MAX_SECTORS, &op, err);

	if (!rc)
		rc = op_get_fd(&op, g->inode, &fd, err);
	if (!rc)
		rc = sysgrow_write_resources(g, &op, err);
	if (!rc)
		rc = sysgrow_write_fd(g, &op, fd, err);
	if (!rc)
		rc = take_blocks(g, &op, err);
	if (g->nblocks > g->sf->nblocks && op.t)
		md_txn_needs_data_flush(op.t);
	op.grown = g;
	return op_end(&op, rc, err);
}

void sysgrow_publish(struct sysgrow *g, uint64_t seq)
{
	struct res *r = g->r;

	pthread_mutex_lock(&r->mtx);
	for (uint64_t c = g->old.num_resources / g->old.r_per_c; c < g->h.num_clusters; c++) {
		uint32_t free = vmfs_res_cluster_total(&g->h, c);

		if (c < g->old.num_clusters)
			free = g->last_free;
		else if (c == g->old.num_clusters)
			free -= g->self;
		res_count_changed(r, c, free, seq);
	}
	sysfile_extend(g->sf, g->nblocks, g->length);
	if (g->lfb)
		g->lfb->h = g->lfb_h;
	r->h = g->h;
}

void sysgrow_settle(struct sysgrow *g, bool committed)
{
	struct res *r = g->r;

	if (!committed) {               /* the journal died: nobody will write again */
		r->h = g->old;
		r->free_total -= min_u64(r->free_total, g->h.num_resources - g->old.num_resources - g->self);
	}
	pthread_mutex_unlock(&r->mtx);
}

/* grow_mtx held */
static int grow_step(struct vmfs_fs *fs, enum vmfs_res_kind kind, uint64_t limit, struct err *err);

/* Pointer blocks that the step will need exist and are free. */
static int ensure_pointer_blocks(struct sysgrow *g, struct err *err)
{
	const struct vmfs_geom *geom = &g->fs->g;
	struct res *pool = sysgrow_pointer_pool(g);
	uint64_t cluster;
	uint32_t first, got;
	int rc;

	if (g->nblocks <= geom->fd_array_len ||
	    (g->sf->nblocks > geom->fd_array_len &&
	     div_up(g->nblocks, geom->pb_len) == div_up(g->sf->nblocks, geom->pb_len)))
		return 0;
	rc = res_reserve(g->fs, pool, &g->inode->fd, UINT64_MAX, 0, 1, &cluster, &first, &got, err);
	if (!rc)
		res_unreserve(pool, cluster, first, got);
	return rc == -ENOSPC ? grow_step(g->fs, pool->kind, UINT64_MAX, err) : rc;
}

static int grow_step(struct vmfs_fs *fs, enum vmfs_res_kind kind, uint64_t limit, struct err *err)
{
	struct res *r = &fs->res[kind];
	struct sysgrow g = { .fs = fs, .r = r, .sf = r->file, .h = r->h, .old = r->h };
	int rc = vmfs_iget(fs, r->file->fd_addr, 0, &g.inode, err);

	if (rc)
		return rc;
	if (kind == VMFS_RES_FB && fs->res[VMFS_RES_LFB].present) {
		g.lfb = &fs->res[VMFS_RES_LFB];
		g.lfb_h = g.lfb_old = g.lfb->h;
	}
	/* read from the disk, so before there are headers that are not there yet */
	rc = res_count_once(r, err);
	lfb_ensure_free(fs, SYSGROW_BLOCKS);
	if (!rc && fs->left_behind && g.inode->fd.length > g.sf->length)        /* mapped in the new space */
		rc = fs_reach(fs, fs->g.volume_bytes - 1, err);
	if (!rc)
		rc = sysgrow_plan(&g, limit, err);
	if (!rc)
		rc = sysfile_room(g.sf, g.nblocks, err);
	if (!rc) {
		sysgrow_append_blocks(&g);
		pthread_mutex_lock(&r->mtx);
		rc = res_counts_extend(r, g.h.num_clusters, err);
		pthread_mutex_unlock(&r->mtx);
	}
	if (!rc)
		rc = ensure_pointer_blocks(&g, err);
	if (!rc)
		rc = sysgrow_clear_blocks(&g, err);
	if (!rc)
		rc = commit(&g, err);
	sysgrow_drop_runs(&g);
	vmfs_iput(g.inode, 1);
	if (rc)
		err_wrap(err, "more %ss", vmfs_res_kind_to_str(kind));
	else
		log_info("vmfs", "%llu %ss now, %llu before",
			 (unsigned long long)g.h.num_resources, vmfs_res_kind_to_str(kind),
			 (unsigned long long)g.old.num_resources);
	return rc;
}

int sysgrow_resources(struct vmfs_fs *fs, enum vmfs_res_kind kind, struct err *err)
{
	struct res *r = &fs->res[kind];
	uint64_t cluster;
	uint32_t first, got;
	int rc;

	if (!r->present || !r->h.r_per_c || kind == VMFS_RES_FB || kind == VMFS_RES_LFB ||
	    kind == VMFS_RES_JB || fs->g.cluster_meta_bytes > SYSGROW_META_MAX)
		return err_set(err, ERR_NO_SPACE, "the volume is full: no free %s", vmfs_res_kind_noun(kind));
	if (!fs->journaling)
		return err_set(err, ERR_READ_ONLY, "the volume is open read-only");
	rc = coh_write(fs, r->file->fd_voff, LOCK_TYPE_FD, err);
	if (rc)
		return rc;
	if (atomic_load(&fs->crowd))
		fs_follow_hosts(fs);
	pthread_mutex_lock(&fs->grow_mtx);
	/* Somebody else was faster? */
	rc = res_reserve(fs, r, NULL, UINT64_MAX, 0, 1, &cluster, &first, &got, err);
	if (!rc)
		res_unreserve(r, cluster, first, got);
	else if (rc == -ENOSPC)
		rc = grow_step(fs, kind, UINT64_MAX, err);
	pthread_mutex_unlock(&fs->grow_mtx);
	return rc;
}

int sysgrow_blocks(struct vmfs_fs *fs, const struct progress *progress, struct err *err)
{
	struct res *r = &fs->res[VMFS_RES_FB];
	int rc = coh_write(fs, r->file->fd_voff, LOCK_TYPE_FD, err);

	if (rc)
		return rc;
	if (atomic_load(&fs->crowd))
		fs_follow_hosts(fs);
	pthread_mutex_lock(&fs->grow_mtx);
	while (!rc && r->h.num_resources < fs->g.blocks) {
		if (!progress_report(progress, "grow", r->h.num_resources, fs->g.blocks, "blocks"))
			rc = err_set(err, ERR_INTERRUPTED, "grow was interrupted");
		else
			rc = grow_step(fs, VMFS_RES_FB, fs->g.blocks, err);
	}
	pthread_mutex_unlock(&fs->grow_mtx);
	if (!rc)
		rc = md_sync(fs->md, UINT64_MAX, err);
	return rc;
}
