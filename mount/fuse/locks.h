/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* File locks of the mount: flock(2) across hosts, and fcntl(2) locks with the qemu_locks option. */
#ifndef LUNETTE_MOUNT_FUSE_LOCKS_H
#define LUNETTE_MOUNT_FUSE_LOCKS_H

#include "mount/private.h"

/* ---- range_locks.c: the byte-range locks of one file ---- */

struct mnt_range {
	struct mnt_range *next;
	uint64_t owner;	       /* the kernel's ID of a process or an open file description */
	struct handle *handle; /* through which it was set */
	int64_t first, last;   /* bytes, inclusive */
	short type;	       /* F_RDLCK, F_WRLCK; in a request also F_UNLCK */
	pid_t pid;
};

/* Returns a lock of another owner that excludes @want, or NULL. */
const struct mnt_range *mnt_range_conflict(const struct mnt_range *list, const struct mnt_range *want);
/* Replaces what the owner has in the range of @want.  Locks that vanish are added to @ended, for mem_free().
 * -ENOLCK: out of memory, and nothing has changed. */
int mnt_range_set(struct mnt_range **list, const struct mnt_range *want, struct mnt_range **ended);
/* Frees the locks that were set through @h. */
void mnt_range_drop(struct mnt_range **list, const struct handle *h);
/* Is there a lock of exactly this byte that was set through @h? */
bool mnt_range_has_byte(const struct mnt_range *list, const struct handle *h, int64_t byte);

/* ---- lock_wait.c ---- */

#define MNT_WAIT_FOREVER UINT64_MAX

struct mnt_lock_request {
	fuse_req_t req;
	struct handle *handle;
	uint64_t patience_ns; /* how long a conflict is retried */
	/* Called between mnt_locks_enter() and mnt_locks_leave().  -EBUSY: a conflict. */
	int (*attempt)(struct mnt_lock_request *l, struct err *err);
	/* Answers @req.  NULL: with @result, and EAGAIN for a conflict. */
	void (*reply)(struct mnt_lock_request *l, int result, const struct err *err);
	int flock_op;
	struct mnt_range range, conflict;
};

/* Serves a copy of @l on a thread of its own, so that waiters cannot use up the workers. */
void mnt_lock_wait(const struct mnt_lock_request *l);
/* Serialize the changes of a file's locks, which may wait for the device or another host. */
void mnt_locks_enter(struct mnt *m, struct node *n);
void mnt_locks_leave(struct mnt *m, struct node *n);

/* ---- flock.c ---- */

void mnt_op_flock(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi, int op);
void mnt_flock_release(struct mnt *m, struct handle *h);

/* ---- qemu_locks.c ---- */

/* QEMU's block/file-posix.c locks byte 100 + N for a permission that it uses, and 200 + N for one that it forbids. */
#define MNT_QEMU_WRITES 101
#define MNT_QEMU_FORBIDS_WRITES 201

void mnt_op_getlk(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi, struct flock *lock);
void mnt_op_setlk(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi, struct flock *lock, int sleep);
/* Call before a change of the contents through @h.  -EBUSY: another host still has the file after the wait. */
int mnt_qemu_locks_write(fuse_req_t req, struct handle *h);
/* A process has closed a descriptor, which ends its POSIX locks. */
int mnt_qemu_locks_flush(struct mnt *m, struct handle *h, uint64_t owner);
void mnt_qemu_locks_release(struct mnt *m, struct handle *h);

/* ---- yield.c ---- */

int mnt_yield_start(struct mnt *m, struct err *err);
void mnt_yield_stop(struct mnt *m); /* m->stop is set */

#endif
