/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Threads that retry a lock request.  Another host cannot wake a waiter, so it polls. */
#include <unistd.h>

#include "common/clock.h"
#include "common/log.h"
#include "common/mem.h"
#include "mount/fuse/locks.h"

#define REPORT_NS 3000000000ull

struct waiter {
	struct mnt_lock_request lock;
	int channel;
	_Atomic bool interrupted;
};

void mnt_locks_enter(struct mnt *m, struct node *n)
{
	pthread_mutex_lock(&m->share_mtx);
	while (n->locks_busy)
		pthread_cond_wait(&m->told, &m->share_mtx);
	n->locks_busy = true;
	pthread_mutex_unlock(&m->share_mtx);
}

void mnt_locks_leave(struct mnt *m, struct node *n)
{
	pthread_mutex_lock(&m->share_mtx);
	n->locks_busy = false;
	pthread_cond_broadcast(&m->told);
	pthread_mutex_unlock(&m->share_mtx);
}

static int retry(struct mnt *m, struct waiter *w, struct err *err)
{
	struct node *n = w->lock.handle->node;
	const uint64_t begun = clock_boot_ns();
	bool reported = w->lock.patience_ns != MNT_WAIT_FOREVER;

	while (!atomic_load(&m->stop)) {
		const uint64_t waited = clock_boot_ns() - begun;
		int r;

		err_clear(err);
		mnt_locks_enter(m, n);
		r = mnt_said(w->lock.attempt(&w->lock, err));
		mnt_locks_leave(m, n);
		if (r != -EBUSY || waited >= w->lock.patience_ns)
			return r;
		if (w->lock.patience_ns > MNT_CLOSE_DELAY_NS && atomic_load(&w->interrupted))
			return -EINTR;
		if (!reported && waited >= REPORT_NS) {
			log_info("mount", "waiting for the lock of file %#x: %s", n->id, err->msg);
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
	struct mnt *m = req_mnt(w->lock.req);
	struct err *err = mnt_err();
	int r;

	mnt_loop_use_channel(w->channel);
	fuse_req_interrupt_func(w->lock.req, on_interrupt, w);
	vmfs_cancel_flag(&w->interrupted);
	r = retry(m, w, err);
	vmfs_cancel_flag(NULL);
	fuse_req_interrupt_func(w->lock.req, NULL, NULL);
	if (w->lock.reply)
		w->lock.reply(&w->lock, r, err);
	else
		fuse_reply_err(w->lock.req, r == -EBUSY ? EAGAIN : -r);
	mem_free(w);
	atomic_fetch_sub(&m->lock_waiters, 1);
	return NULL;
}

void mnt_lock_wait(const struct mnt_lock_request *l)
{
	struct mnt *m = req_mnt(l->req);
	struct waiter *w = mem_alloc(sizeof(*w));
	pthread_t thread;

	if (w)
		*w = (struct waiter){ .lock = *l, .channel = mnt_loop_channel() };
	atomic_fetch_add(&m->lock_waiters, 1);
	if (w && !atomic_load(&m->stop) && !pthread_create(&thread, NULL, waiter_main, w)) {
		pthread_detach(thread);
		return;
	}
	atomic_fetch_sub(&m->lock_waiters, 1);
	mem_free(w);
	fuse_reply_err(l->req, ENOLCK);
}

void mnt_lock_waiters_stop(struct mnt *m)
{
	while (atomic_load(&m->lock_waiters))
		usleep(MNT_RETRY_US);
}
