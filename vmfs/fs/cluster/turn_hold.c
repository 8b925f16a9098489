/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Files that are held: their lock stays, whoever else wants it (doc/format/sharing.md). */
#include "vmfs/fs/dir/dir.h"
#include "vmfs/fs/cluster/multi_writer.h"
#include "vmfs/fs/cluster/turn.h"

/* Orders the end of a file's last hold with the start of a new one, which must keep its lock. */
static pthread_mutex_t keep_mtx = PTHREAD_MUTEX_INITIALIZER;

/* Adds @change to a count of holds if that is at least @least. */
static bool change_holds(atomic_uint *count, unsigned least, int change)
{
	unsigned old = atomic_load(count);

	while (old >= least)
		if (atomic_compare_exchange_weak(count, &old, old + (unsigned)change))
			return true;
	return false;
}

void inode_drain_and_lock_io(struct vmfs_inode *inode)
{
	pthread_mutex_lock(&inode->drain);
	atomic_store(&inode->draining, true);
	pthread_rwlock_wrlock(&inode->io);
	atomic_store(&inode->draining, false);
	pthread_mutex_unlock(&inode->drain);
}

/* No I/O relies on a shared hold while the file is also held for writing. */
static bool end_needless_shared_hold(struct vmfs_inode *inode)
{
	bool held;

	pthread_mutex_lock(&keep_mtx);
	held = atomic_load(&inode->held);
	if (held)
		atomic_fetch_sub(&inode->shared, 1);
	pthread_mutex_unlock(&keep_mtx);
	return held;
}

/* Ends one of the holds in @count, after the I/O that relies on it.  True: the lock is no longer kept. */
static bool end_hold(struct vmfs_inode *inode, atomic_uint *count)
{
	bool held, last;

	if (change_holds(count, 2, -1))
		return false;
	inode_drain_and_lock_io(inode);
	pthread_mutex_lock(&keep_mtx);
	atomic_fetch_sub(count, 1);
	held = atomic_load(&inode->held);
	last = !held && !atomic_load(&inode->shared);
	if (!held)
		atomic_store(&inode->multi_writer, false);
	if (last)
		md_lock_unkeep(inode->fs->md, inode->fd_voff);
	else
		md_lock_share(inode->fs->md, inode->fd_voff, !held);
	pthread_mutex_unlock(&keep_mtx);
	pthread_rwlock_unlock(&inode->io);
	return last;
}

bool inode_is_kept(const struct vmfs_inode *inode, bool write)
{
	if (atomic_load(&inode->held))
		return true;
	/* A read-only mount counts its readers too, but has no lock for them. */
	return !write && atomic_load(&inode->shared) && inode->fs->journaling;
}

static int keep(struct md_txn *t, struct vmfs_inode *inode, bool shared, struct err *err)
{
	int rc = 0;

	pthread_mutex_lock(&keep_mtx);
	if (atomic_load(&inode->multi_writer)) {
		rc = err_set(err, ERR_BUSY, "object %#x is in use as a multi-writer disk", inode->id);
	} else {
		md_lock_keep(t, inode->fd_voff);
		atomic_fetch_add(shared ? &inode->shared : &inode->held, 1);
		md_lock_share(inode->fs->md, inode->fd_voff, !atomic_load(&inode->held));
	}
	pthread_mutex_unlock(&keep_mtx);
	return rc;
}

static int hold_once(struct vmfs_inode *inode, bool shared, struct err *err)
{
	TURN_AUTO use = { 0 };
	struct vmfs_fd *fd;
	struct op op;
	int rc = inode_enter_write(&use, inode, err);

	if (!rc)
		rc = op_begin(inode->fs, 1, &op, err);
	if (rc)
		return rc;
	rc = op_get_fd(&op, inode, &fd, err);
	if (!rc)
		rc = keep(op.t, inode, shared, err);
	return op_end(&op, rc, err);
}

int native_hold(struct vmfs_inode *inode, struct err *err)
{
	if (!inode->fs->journaling)
		return 0;
	if (inode->type != VMFS_FD_FILE && inode->type != VMFS_FD_RDM)
		return err_set(err, ERR_INVALID, "object %#x is not a regular file", inode->id);
	return (int)COH_RUN(inode->fs, err, hold_once(inode, false, err));
}

void native_unhold(struct vmfs_inode *inode)
{
	TURN_AUTO use = { 0 };
	const bool multi_writer = atomic_load(&inode->multi_writer);
	struct err err;
	bool again;

	if (!inode->fs->journaling)
		return;
	if (multi_writer)
		atomic_store(&inode->touched, false);
	else if (atomic_load(&inode->touched) && atomic_load(&inode->held) == 1) {
		struct vmfs_attr attr = { .mtime = clock_wall_s() };

		atomic_store(&inode->touched, false);
		if (vmfs_setattr(inode, VMFS_SET_MTIME, &attr, NULL))
			log_warn("vmfs", "object %#x: the time of its last change is not noted",
				 inode->id);
	}
	/* With the turn, or the volume is given up: no handing over meanwhile. */
	if (turn_enter(&use, inode->fs, NULL))
		use.fs = NULL;
	if (!end_hold(inode, &inode->held)) {
		/* Readers remain, and those of other hosts cannot join a multi-writer lock. */
		if (!vmfs_is_held(inode) && md_lock_unpark(inode->fs->md, inode->fd_voff, &err))
			log_warn("vmfs", "lock of object %#x: %s", inode->id, err.msg);
		return;
	}
	/* one that is read-only looks to others as if it were still held */
	if ((multi_writer || atomic_load(&inode->fs->crowd)) && md_give_locks(inode->fs->md, &again, &err))
		log_warn("vmfs", "lock of object %#x: %s", inode->id, err.msg);
}

bool native_is_held(const struct vmfs_inode *inode)
{
	return atomic_load(&inode->held) != 0;
}

#define SHARE_TRIES 8                   /* it is held by one and another in turn */

/* Its lock may have been shared for another object, which is gone. */
static int is_there(struct vmfs_inode *inode, struct err *err)
{
	struct vmfs_attr a;
	int rc = vmfs_getattr(inode, &a, err);

	if (rc)
		vmfs_unhold_shared(inode);
	return rc;
}

int native_hold_shared(struct vmfs_inode *inode, struct err *err)
{
	struct vmfs_fs *fs = inode->fs;
	struct err ignored;
	int rc = -EBUSY;
	bool again;

	if (!fs->journaling && fs->host)
		return 0;
	if (inode->type != VMFS_FD_FILE && inode->type != VMFS_FD_RDM)
		return err_set(err, ERR_INVALID, "object %#x is not a regular file", inode->id);
	if (!fs->host)
		return onlook_hold(inode, err);
	for (int i = 0; i < SHARE_TRIES && rc == -EBUSY; i++) {
		TURN_AUTO use = { 0 };

		rc = turn_enter(&use, fs, err);
		if (!rc && !atomic_load(&inode->shared) && coh_is_shared(fs, inode->fd_voff)) {
			rc = md_lock_join(fs->md, inode->fd_voff, LOCK_READ_ONLY, err);
			if (!rc) {
				atomic_fetch_add(&inode->shared, 1);
				turn_leave(&use);
				return is_there(inode, err);
			}
			if (i == SHARE_TRIES - 1)       /* this error names the limit of readers */
				break;
		}
		turn_leave(&use);
		if (!rc && change_holds(&inode->shared, 1, 1))
			return 0;
		if (!rc || rc == -EBUSY)
			rc = (int)COH_RUN(fs, err, hold_once(inode, true, err));
		if (rc == -EBUSY && !coh_is_shared(fs, inode->fd_voff))
			break;
	}
	if (!rc) {
		md_lock_share_now(fs->md, inode->fd_voff);
		if (md_give_locks(fs->md, &again, &ignored))    /* then they ask for it */
			log_debug("vmfs", "lock of object %#x: %s", inode->id, ignored.msg);
	}
	return rc;
}

void native_unhold_shared(struct vmfs_inode *inode)
{
	TURN_AUTO use = { 0 };
	struct err err;
	bool again;

	if (!inode->fs->host)
		atomic_fetch_sub(&inode->shared, 1);
	if (!inode->fs->journaling)
		return;
	if (turn_enter(&use, inode->fs, NULL))
		use.fs = NULL;
	if (end_needless_shared_hold(inode) || !end_hold(inode, &inode->shared))
		return;
	if (md_give_locks(inode->fs->md, &again, &err))
		log_warn("vmfs", "lock of object %#x: %s", inode->id, err.msg);
}

/* ---- multi-writer disks ---- */

/* Keeps a writer from joining before the first one of this host has the marked lock.  Taken before keep_mtx. */
static pthread_mutex_t entry_mtx = PTHREAD_MUTEX_INITIALIZER;

static bool join_local_writers(struct vmfs_inode *inode)
{
	bool joined;

	pthread_mutex_lock(&keep_mtx);
	joined = atomic_load(&inode->multi_writer);
	if (joined)
		atomic_fetch_add(&inode->held, 1);
	pthread_mutex_unlock(&keep_mtx);
	return joined;
}

static int join_other_hosts(struct vmfs_inode *inode, struct err *err)
{
	struct vmfs_fs *fs = inode->fs;
	TURN_AUTO use = { 0 };
	struct lock_rec lock;
	int rc = turn_enter(&use, fs, err);

	if (rc)
		return rc;
	/* The lock of a new file may not be on disk yet. */
	if (fd_read_lock(fs, inode->fd_voff, &lock, NULL) || !lock_is_shared_disk(&lock))
		return 1;
	rc = md_lock_join(fs->md, inode->fd_voff, LOCK_SHARED_DISK, err);
	if (rc)
		return rc;
	pthread_mutex_lock(&keep_mtx);
	atomic_store(&inode->multi_writer, true);
	atomic_fetch_add(&inode->held, 1);
	pthread_mutex_unlock(&keep_mtx);
	return 0;
}

int vmfs_multi_writer_join(struct vmfs_inode *inode, struct err *err)
{
	struct vmfs_attr attr;
	int rc = inode_check_writable(inode, err);

	if (rc)
		return rc;
	pthread_mutex_lock(&entry_mtx);
	if (!join_local_writers(inode))
		rc = join_other_hosts(inode, err);
	pthread_mutex_unlock(&entry_mtx);
	if (rc)
		return rc;
	/* The lock may belong to another file by now. */
	rc = vmfs_getattr(inode, &attr, err);
	if (rc)
		vmfs_unhold(inode);
	return rc;
}

/* The caller has one hold.  From now on there can be no other kind. */
static int reserve_for_writers(struct vmfs_inode *inode, struct err *err)
{
	bool alone;

	pthread_mutex_lock(&keep_mtx);
	alone = atomic_load(&inode->held) == 1 && !atomic_load(&inode->shared);
	if (alone)
		atomic_store(&inode->multi_writer, true);
	pthread_mutex_unlock(&keep_mtx);
	return alone ? 0 : err_set(err, ERR_BUSY, "object %#x is in use on this host", inode->id);
}

static int mark_lock(struct vmfs_inode *inode, struct err *err)
{
	struct vmfs_attr attr = { .mtime = clock_wall_s() };
	TURN_AUTO use = { 0 };
	int rc = reserve_for_writers(inode, err);

	if (!rc)
		rc = vmfs_setattr(inode, VMFS_SET_MTIME, &attr, err);
	if (!rc)
		rc = turn_enter(&use, inode->fs, err);
	if (!rc)
		rc = md_lock_share_disk(inode->fs->md, inode->fd_voff, err);
	return rc;
}

int vmfs_multi_writer_start(struct vmfs_inode *inode, struct err *err)
{
	int rc = inode_check_writable(inode, err);

	if (!rc)
		rc = vmfs_hold(inode, err);
	if (rc)
		return rc;
	pthread_mutex_lock(&entry_mtx);
	rc = mark_lock(inode, err);
	if (rc)
		vmfs_unhold(inode);
	pthread_mutex_unlock(&entry_mtx);
	return rc;
}

uint64_t vmfs_multi_writer_deadline(const struct vmfs_fs *fs)
{
	return max_u64(lkm_lease_end(fs->host), 1);
}
