/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Completing the removals and truncations of a dead host.
 *
 * After the replay, any thread of this host can take the dead host's locks, and other hosts can get them from there.
 * So a file that was being truncated may be open, longer or unlinked by the time that its turn comes.
 */
#include "vmfs/fs/cluster/recover.h"

static int adopt_orphans(struct vmfs_fs *fs, const struct dead_host *d, struct err *err)
{
	for (size_t i = 0; i < d->rec.norphans; i += 64) {
		struct op op;
		int rc = op_begin(fs, 64, &op, err);

		for (size_t k = i; !rc && k < i + 64 && k < d->rec.norphans; k++)
			rc = md_orphan_add(op.t, d->rec.orphans[k].fd_addr, d->rec.orphans[k].generation, err);
		rc = op_end(&op, rc, err);
		if (rc)
			return rc;
	}
	return md_sync(fs->md, UINT64_MAX, err);
}

static int forget_orphan(struct vmfs_fs *fs, const struct md_orphan *o, struct err *err)
{
	struct op op;
	int rc = op_begin(fs, 8, &op, err);

	if (!rc)
		rc = md_orphan_del(op.t, o->fd_addr, o->generation, err);
	return op_end(&op, rc, err);
}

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

/* Returns 1 if the orphan exists, with its descriptor in @fd, and 0 if it has been removed. */
static int read_orphan(struct vmfs_fs *fs, const struct md_orphan *o, uint64_t voff, struct vmfs_fd *fd,
		       struct err *err)
{
	uint8_t raw[512];
	int rc = fd_is_allocated(fs, o->fd_addr, err);

	if (rc <= 0)
		return rc;
	rc = md_read(fs->md, NULL, voff, voff + fs->g.fd_meta_off, raw, sizeof(raw), err);
	if (rc)
		return rc;
	return !vmfs_fd_decode(&fs->g, raw, sizeof(raw), o->fd_addr, fd, NULL) && fd->generation == o->generation;
}

static int finish_truncation(struct vmfs_fs *fs, const struct md_orphan *o, struct err *err)
{
	struct vmfs_inode *inode;
	int rc = vmfs_iget(fs, o->fd_addr, o->generation, &inode, err);

	if (rc)
		return rc;
	pthread_mutex_lock(&inode->wmtx);
	/* An unfinished truncation of this host has its own entry in the orphan table. */
	rc = file_finish_cut(inode, err);
	if (!rc) {
		inode->cutting = true;
		rc = file_finish_cut(inode, err);
		inode->cutting = false;
	}
	pthread_mutex_unlock(&inode->wmtx);
	vmfs_iput(inode, 1);
	return rc;
}

static int finish_removal(struct vmfs_fs *fs, const struct md_orphan *o, uint64_t voff, struct err *err)
{
	struct vmfs_inode *inode;
	struct vmfs_fd fd;
	int rc = 0;

	/* A file that this host unlinked is freed when it is closed, which may have happened just now. */
	if (!inode_is_unlinked_here(fs, o->fd_addr, o->generation))
		rc = read_orphan(fs, o, voff, &fd, err);
	if (rc <= 0)
		return rc ? rc : forget_orphan(fs, o, err);
	rc = inode_new(fs, o->fd_addr, &fd, voff, &inode, err);
	if (rc)
		return rc;
	rc = inode_destroy(inode, err);
	vmfs_iput(inode, 1);
	return rc;
}

/* On success, the orphan's entry has left this host's table. */
static int finish_orphan(struct vmfs_fs *fs, const struct md_orphan *o, struct err *err)
{
	struct vmfs_fd fd = { 0 };
	uint64_t voff;
	int rc = fd_voff_of(fs, o->fd_addr, &voff, err);

	if (!rc)
		rc = coh_write(fs, voff, LOCK_TYPE_FD, err);
	if (!rc)
		rc = lock_fd_cluster(fs, o->fd_addr, err);
	if (!rc)
		rc = read_orphan(fs, o, voff, &fd, err);
	if (rc < 0)
		return rc;
	if (rc)
		return fd.links ? finish_truncation(fs, o, err) : finish_removal(fs, o, voff, err);
	if (!fd.links)
		md_lock_gone(fs->md, voff);
	return forget_orphan(fs, o, err);
}

/* Whether the disk shows that the orphan was removed, or that another object has its descriptor.  Both are final, so
 * this needs no lock. */
static bool orphan_is_gone(struct vmfs_fs *fs, const struct md_orphan *o)
{
	_Alignas(4096) uint8_t raw[VMFS_FD_BYTES_MAX];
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

/* Whether a host has the file open.  If it has no links, that host unlinked it and has it in its own orphan table.
 * Otherwise the file keeps the blocks beyond its end, which file_zero_beyond_end() hides. */
static bool orphan_is_held(struct vmfs_fs *fs, const struct md_orphan *o)
{
	struct err ignored;
	uint64_t voff;

	return !fd_voff_of(fs, o->fd_addr, &voff, &ignored) && coh_is_held(fs, voff, LOCK_TYPE_FD);
}

/* If a host dies while it recovers another, both journals list the same orphans.  Once an orphan has been removed, its
 * lock cannot be taken, or belongs to a new file that a host may keep open. */
static int settle_orphan(struct vmfs_fs *fs, const struct md_orphan *o, struct err *err)
{
	const int rc = (int)COH_RUN(fs, err, finish_orphan(fs, o, err));

	if ((rc == -ESTALE || rc == -EBUSY) && orphan_is_gone(fs, o))
		return forget_orphan(fs, o, err);
	if (rc == -EBUSY && orphan_is_held(fs, o))
		return forget_orphan(fs, o, err);
	return rc;
}

int recover_orphans(struct vmfs_fs *fs, const struct dead_host *d, struct err *err)
{
	int rc = adopt_orphans(fs, d, err);

	for (size_t i = 0; !rc && i < d->rec.norphans; i++)
		rc = settle_orphan(fs, &d->rec.orphans[i], err);
	return rc;
}
