/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * flock(2) across hosts.  The local owners of a file's flock share one hold of its on-disk lock.
 * Each lock request gets its own thread, so that waiters cannot use up the workers.
 */
#include <sys/file.h>
#include <unistd.h>

#include "common/clock.h"
#include "common/log.h"
#include "common/mem.h"
#include "mount/private.h"

#define REPORT_NS 3000000000ull

struct waiter {
	fuse_req_t req;
	int channel;
	struct handle *handle;
	int op;
	_Atomic bool interrupted;
};

static void enter_node(struct mnt *m, struct node *n)
{
	pthread_mutex_lock(&m->share_mtx);
	while (n->flock_busy)
		pthread_cond_wait(&m->told, &m->share_mtx);
	n->flock_busy = true;
	pthread_mutex_unlock(&m->share_mtx);
}

static void leave_node(struct mnt *m, struct node *n)
{
	pthread_mutex_lock(&m->share_mtx);
	n->flock_busy = false;
	pthread_cond_broadcast(&m->told);
	pthread_mutex_unlock(&m->share_mtx);
}

static void unlock(struct handle *h)
{
	struct node *n = h->node;

	if (!atomic_exchange(&h->flocked, false) || --n->flock_owners)
		return;
	if (n->flock_mode == LOCK_EX)
		vmfs_unhold(n->inode);
	else
		vmfs_unhold_shared(n->inode);
	n->flock_mode = 0;
}

static int lock(struct mnt *m, struct handle *h, int mode, struct err *err)
{
	struct node *n = h->node;
	int r = vmfs_start_writing(m->fs, err); /* the lock is on disk */

	if (r)
		return r;
	if (!n->flock_owners)
		r = mode == LOCK_EX ? vmfs_hold(n->inode, err) : vmfs_hold_shared(n->inode, err);
	else if (mode == LOCK_EX || n->flock_mode == LOCK_EX)
		r = err_set(err, ERR_BUSY, "a process on this host holds it");
	if (r)
		return r;
	n->flock_mode = mode;
	n->flock_owners++;
	atomic_store(&h->flocked, true);
	return 0;
}

/* As on local filesystems, a conversion releases the old lock first.  -EBUSY: a conflict. */
static int try_flock(struct mnt *m, struct handle *h, int op, struct err *err)
{
	const int mode = op & ~LOCK_NB;
	int r = 0;

	enter_node(m, h->node);
	if (mode != h->node->flock_mode)
		unlock(h);
	if (mode != LOCK_UN && !atomic_load(&h->flocked))
		r = lock(m, h, mode, err);
	leave_node(m, h->node);
	return r;
}

static int wait_for_flock(struct mnt *m, struct waiter *w)
{
	const uint64_t begun = clock_boot_ns();
	bool reported = false;

	while (!atomic_load(&m->stop)) {
		const uint64_t waited = clock_boot_ns() - begun;
		struct err *err = mnt_err();
		const int r = mnt_said(try_flock(m, w->handle, w->op, err));

		if (r != -EBUSY)
			return r;
		if (w->op & LOCK_NB) {
			if (waited >= MNT_CLOSE_DELAY_NS)
				return -EWOULDBLOCK;
		} else if (atomic_load(&w->interrupted)) {
			return -EINTR;
		}
		if (!reported && waited >= REPORT_NS) {
			log_info("mount", "waiting for the flock of file %#x: %s", w->handle->node->id, err->msg);
			reported = true;
		}
		/* The jitter keeps hosts from retrying in step. */
		usleep(MNT_RETRY_US / 2 + (unsigned)(waited / 1000 % MNT_RETRY_US));
	}
	return -ENOTCONN;
}

static void on_interrupt(fuse_req_t req, void *arg)
{
	struct waiter *w = arg;

	(void)req;
	atomic_store(&w->interrupted, true);
}

static void *waiter_main(void *arg)
{
	struct waiter *w = arg;
	struct mnt *m = req_mnt(w->req);
	int r;

	fuse_req_interrupt_func(w->req, on_interrupt, w);
	vmfs_cancel_flag(&w->interrupted);
	r = wait_for_flock(m, w);
	vmfs_cancel_flag(NULL);
	fuse_req_interrupt_func(w->req, NULL, NULL);
	mnt_loop_reply_err(w->req, w->channel, -r);
	mem_free(w);
	atomic_fetch_sub(&m->flock_waiters, 1);
	return NULL;
}

static bool start_waiter(struct mnt *m, fuse_req_t req, struct handle *h, int op)
{
	struct waiter *w = mem_alloc(sizeof(*w));
	pthread_t thread;

	if (!w)
		return false;
	*w = (struct waiter){ .req = req, .channel = mnt_loop_channel(), .handle = h, .op = op };
	atomic_fetch_add(&m->flock_waiters, 1);
	if (atomic_load(&m->stop) || pthread_create(&thread, NULL, waiter_main, w)) {
		atomic_fetch_sub(&m->flock_waiters, 1);
		mem_free(w);
		return false;
	}
	pthread_detach(thread);
	return true;
}

void mnt_op_flock(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi, int op)
{
	struct handle *h = (struct handle *)(uintptr_t)fi->fh;
	struct mnt *m = req_mnt(req);

	(void)ino;
	if (op & LOCK_UN) {
		mnt_flock_release(m, h);
		fuse_reply_err(req, 0);
	} else if (!start_waiter(m, req, h, op)) {
		fuse_reply_err(req, ENOLCK);
	}
}

void mnt_flock_release(struct mnt *m, struct handle *h)
{
	if (atomic_load(&h->flocked))
		try_flock(m, h, LOCK_UN, NULL);
}

void mnt_flock_stop(struct mnt *m)
{
	while (atomic_load(&m->flock_waiters))
		usleep(MNT_RETRY_US);
}
