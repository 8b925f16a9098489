/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Completing the removals and truncations of a dead host.
 *
 * Any host can take the lock of such a file between two steps.  So each step starts from the descriptor: a file that
 * was being truncated may be open, longer, unlinked or gone by then.
 */
#include "vmfs/fs/cluster/recover.h"

static int lock_fd_cluster(struct vmfs_fs *fs, uint32_t fd_addr, struct err *err)
{
	const struct res *r = &fs->res[VMFS_RES_FD];
	uint32_t cluster, resource;
	uint64_t voff;
	int rc = 0;

	if (vmfs_fd_addr_decode(fd_addr, &cluster, &resource))
		rc = err_set(err, ERR_CORRUPT, "%#x is no file descriptor address", fd_addr);
	if (!rc)
		rc = res_cluster_voff(fs, r, cluster, &voff, err);
	return rc ? rc : coh_write(fs, voff, vmfs_res_lock_type(r->kind), err);
}

/* Returns 1 if the descriptor is still the orphan's, and 0 if it is not. */
static int read_orphan(struct vmfs_fs *fs, const struct md_orphan *o, uint64_t voff, struct vmfs_fd *fd,
		       struct err *err)
{
	uint8_t raw[512];
	const int rc = md_read(fs->md, NULL, voff, voff + fs->g.fd_meta_off, raw, sizeof(raw), err);

	if (rc)
		return rc;
	return !vmfs_fd_decode(&fs->g, raw, sizeof(raw), o->fd_addr, fd, NULL) && fd->generation == o->generation;
}

static int truncation_step(struct vmfs_fs *fs, struct leftover *l, bool *more, struct err *err)
{
	struct vmfs_inode *inode;
	int rc = vmfs_iget(fs, l->orphan.fd_addr, l->orphan.generation, &inode, err);

	l->truncation = true;
	if (rc)
		return rc;
	rc = file_trim_step(inode, &l->window, more, err);
	vmfs_iput(inode, 1);
	return rc;
}

static int removal_step(struct vmfs_fs *fs, struct leftover *l, uint64_t voff, bool *more, struct err *err)
{
	const struct md_orphan *o = &l->orphan;
	struct vmfs_inode *inode;
	struct vmfs_fd fd;
	int rc;

	/* The host that has unlinked it frees it when it is closed.  Here, that may have happened just now. */
	if (l->truncation || inode_is_unlinked_here(fs, o->fd_addr, o->generation))
		return 0;
	rc = lock_fd_cluster(fs, o->fd_addr, err);
	if (!rc)
		rc = fd_is_allocated(fs, o->fd_addr, err);
	if (!rc)
		md_lock_gone(fs->md, voff);
	if (rc > 0)
		rc = read_orphan(fs, o, voff, &fd, err);
	if (rc <= 0)
		return rc;
	rc = inode_new(fs, o->fd_addr, &fd, voff, &inode, err);
	if (rc)
		return rc;
	rc = inode_destroy_step(inode, &l->window, more, err);
	vmfs_iput(inode, 1);
	return rc;
}

static int step_once(struct vmfs_fs *fs, struct leftover *l, bool *more, struct err *err)
{
	struct vmfs_fd fd = { 0 };
	uint64_t voff;
	int rc = fd_voff_of(fs, l->orphan.fd_addr, &voff, err);

	*more = false;
	if (!rc)
		rc = coh_write(fs, voff, LOCK_TYPE_FD, err);
	if (!rc)
		rc = read_orphan(fs, &l->orphan, voff, &fd, err);
	if (!rc && !fd.links)
		md_lock_gone(fs->md, voff);
	if (rc <= 0)
		return rc;
	return fd.links ? truncation_step(fs, l, more, err) : removal_step(fs, l, voff, more, err);
}

/* Whether the disk shows that the orphan was removed, or that another object has its descriptor.  Both are final, so
 * this needs no lock. */
static bool orphan_is_gone(struct vmfs_fs *fs, const struct md_orphan *o)
{
	alignas(4096) uint8_t raw[VMFS_FD_BYTES_MAX];
	struct lock_rec lock;
	struct vmfs_fd fd;
	struct err ignored;
	uint64_t voff;

	if (fd_voff_of(fs, o->fd_addr, &voff, &ignored) || fs_read(fs, raw, fs->g.fd_bytes, voff, &ignored))
		return false;
	if (!lock_decode(raw, LOCK_BYTES, LOCK_TYPE_FD, voff, &lock, NULL) && lock_is_gone(&lock))
		return true;
	return !vmfs_fd_decode(&fs->g, raw + fs->g.fd_meta_off, 512, o->fd_addr, &fd, NULL) &&
	       fd.generation != o->generation;
}

static bool orphan_is_held(struct vmfs_fs *fs, const struct md_orphan *o)
{
	struct err ignored;
	uint64_t voff;

	return !fd_voff_of(fs, o->fd_addr, &voff, &ignored) && coh_is_held(fs, voff, LOCK_TYPE_FD);
}

/* If a host dies while it recovers another, both journals list the same orphans.  Once an orphan has been removed, its
 * lock cannot be taken, or belongs to a new file that a host may keep open. */
int recover_orphan_step(struct vmfs_fs *fs, struct leftover *l, struct err *err)
{
	bool more = false;
	const int rc = (int)COH_RUN(fs, err, step_once(fs, l, &more, err));

	if ((rc == -ESTALE || rc == -EBUSY) && orphan_is_gone(fs, &l->orphan))
		return LEFTOVER_DONE;
	if (rc == -EBUSY && orphan_is_held(fs, &l->orphan)) {
		l->truncation = true;
		return LEFTOVER_HELD;
	}
	if (rc)
		return rc;
	return more ? LEFTOVER_MORE : LEFTOVER_DONE;
}
