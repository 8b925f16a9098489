/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Contents that the device copies. */
#include "vmfs/fs/fs_priv.h"

#define STEP_BYTES ((uint64_t)4 << 20)  /* an array's command: before each the lease counts */

/* Nobody else changes what is in it. */
static bool is_kept(struct vmfs_inode *inode)
{
	if (atomic_load(&inode->fs->shared) || inode->fs->catalog)
		return false;
	return inode_data_valid(inode, false);
}

/* Where the data at @at is, and how far; io held. */
static int find_data(struct vmfs_inode *from, uint64_t at, uint64_t len, uint64_t *voff, uint64_t *run,
		     struct err *err)
{
	struct vmfs_addr a = { 0 };
	uint64_t skew, raw, count;
	struct vmfs_fd fd;
	int rc = 0;

	inode_fd(from, &fd);
	if (!is_kept(from) || fd.type != VMFS_FD_FILE || fd.zla == VMFS_ZLA_RESIDENT || fd.zla == VMFS_ZLA_SB ||
	    !range_ok(at, len, fd.length))
		return err_set(err, ERR_UNSUPPORTED, "object %#x can't be copied by its device", from->id);
	skew = at & (fd.block_size - 1);
	rc = bmap_run(from, &fd, at >> fd.block_shift, div_up(skew + len, fd.block_size), &raw, voff, &a, &count, err);
	if (!rc && (!raw || a.tbz))
		rc = err_set(err, ERR_UNSUPPORTED, "object %#x has no data at %llu", from->id, (unsigned long long)at);
	*voff += skew;
	*run = min_u64(min_u64(len, STEP_BYTES), count * fd.block_size - skew);
	return rc;
}

/* Blocks of @from stay where they are as long as its io is held.  Others may wait for that, with locks that who
 * calls this would have to wait for: so it's taken only if it's free. */
static int copy_some(struct vmfs_fs *fs, struct vmfs_inode *from, uint64_t at, uint64_t len, uint64_t voff,
		     uint64_t *run, struct err *err)
{
	uint64_t src;
	int rc;

	if (pthread_rwlock_tryrdlock(&from->io))
		return err_set(err, ERR_UNSUPPORTED, "object %#x is being changed", from->id);
	rc = find_data(from, at, len, &src, run, err);
	if (!rc)
		rc = vmfs_volume_copy(fs->vol, voff, from->fs->vol, src, *run, err);
	pthread_rwlock_unlock(&from->io);
	return rc;
}

int data_copy(struct vmfs_fs *fs, struct vmfs_inode *from, uint64_t at, uint64_t len, uint64_t voff,
	      struct err *err)
{
	uint64_t run = 0;
	int rc = 0;

	while (!rc && len) {
		do {
			rc = fs_wait_lease(fs, err);
			if (rc)
				return rc;
			rc = copy_some(fs, from, at, len, voff, &run, err);
		} while (rc && (rc == -ESTALE || fs_again(fs, &rc, err)));
		/* as after reading: a host that is out may have copied anything */
		rc = turn_check(from->fs, rc, err);
		at += run;
		voff += run;
		len -= run;
	}
	return rc;
}
