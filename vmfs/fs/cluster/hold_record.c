/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Proves to the successor of a dead daemon that nobody has had a file in between.  A stale lock names its last holder
 * until another host takes it, and no host writes a file without its lock.
 */
#include "vmfs/fs/fs_priv.h"

#define MAX_MTIME_AGE_S 2
#define MAX_TOKEN_STEP 2 /* to break a stale lock and take it; a holder in between adds at least 2 more */

int vmfs_hold_record(struct vmfs_inode *inode, struct vmfs_hold_record *record, struct err *err)
{
	struct vmfs_attr now = { .mtime = clock_wall_s() };
	struct vmfs_fd fd;

	inode_fd(inode, &fd);
	if (fd.mtime > now.mtime || now.mtime - fd.mtime > MAX_MTIME_AGE_S) {
		const int rc = vmfs_setattr(inode, VMFS_SET_MTIME, &now, err);

		if (rc)
			return rc;
		inode_fd(inode, &fd);
	}
	*record = (struct vmfs_hold_record){ .slot = lkm_slot_voff(inode->fs->host),
					     .slot_generation = lkm_gen(inode->fs->host),
					     .id = inode->id,
					     .generation = fd.generation,
					     .mtime = fd.mtime };
	return vmfs_commit(inode, err);
}

static int read_lock(struct vmfs_fs *fs, uint32_t id, struct lock_rec *lock, struct err *err)
{
	uint64_t voff;
	const int rc = fd_voff_of(fs, id, &voff, err);

	if (rc)
		return rc;
	return fd_read_lock(fs, voff, lock, err);
}

static bool names_writer(const struct lock_rec *lock, const struct vmfs_hold_record *record)
{
	if (lock->mode == LOCK_EXCLUSIVE && !lock_is_claim(lock))
		return lock->hb_addr == record->slot && lock->hb_gen == record->slot_generation;
	return lock->mode == LOCK_MULTI_WRITER && lock->num_holders == 1 && lock->holders[0].hb_addr == record->slot &&
	       lock->holders[0].hb_gen == record->slot_generation;
}

static int used_since(struct err *err)
{
	return err_set(err, ERR_STALE, "another host or program has had the file since");
}

/* @token: of the lock while it still named the dead holder. */
static int check_unchanged(struct vmfs_inode *inode, const struct vmfs_hold_record *record, uint64_t token,
			   struct err *err)
{
	struct lock_rec lock;
	struct vmfs_fd fd;
	const int rc = read_lock(inode->fs, inode->id, &lock, err);

	if (rc)
		return rc;
	if (lock.token - token > MAX_TOKEN_STEP)
		return used_since(err);
	inode_fd(inode, &fd);
	if (fd.mtime < record->mtime)
		return err_set(err, ERR_STALE, "the LUN has returned to an earlier state");
	return 0;
}

int vmfs_hold_inherit(struct vmfs_fs *fs, const struct vmfs_hold_record *record, struct vmfs_inode **inode,
		      struct err *err)
{
	struct lock_rec lock;
	int rc = read_lock(fs, record->id, &lock, err);

	if (!rc && !names_writer(&lock, record))
		rc = used_since(err);
	if (!rc)
		rc = vmfs_iget(fs, record->id, record->generation, inode, err);
	if (rc)
		return rc;
	rc = vmfs_is_held(*inode) ? used_since(err) : vmfs_hold(*inode, err);
	if (!rc) {
		rc = check_unchanged(*inode, record, lock.token, err);
		if (rc)
			vmfs_unhold(*inode);
	}
	if (rc)
		vmfs_iput(*inode, 1);
	return rc;
}
