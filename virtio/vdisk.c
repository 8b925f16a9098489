/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The boundary of virtual disks: what is checked, counted and held back for all of them. */
#include "virtio/vdisk.h"

#include "common/checked.h"

void vdisk_init(struct vdisk *d, const struct vdisk_ops *ops, uint64_t bytes, uint32_t block,
		bool read_only)
{
	d->ops = ops;
	atomic_store(&d->bytes, bytes);
	d->block = block;
	d->read_only = read_only;
	pthread_mutex_init(&d->mtx, NULL);
}

void vdisk_fini(struct vdisk *d)
{
	pthread_mutex_destroy(&d->mtx);
}

void vdisk_close(struct vdisk *d)
{
	if (d)
		d->ops->close(d);
}

int vdisk_queue_open(struct vdisk *d, unsigned depth, void (*wake)(void *ctx), void *ctx,
		     struct vdisk_queue *q, struct err *err)
{
	int r;

	*q = (struct vdisk_queue){ .d = d, .depth = depth, .wake = wake, .wake_ctx = ctx };
	q->waiting_tail = &q->waiting;
	r = d->ops->queue_open(d, q, depth, err);
	if (r)
		return r;
	pthread_mutex_lock(&d->mtx);
	q->quiet = atomic_load(&d->frozen);
	q->next = d->queues;
	d->queues = q;
	pthread_mutex_unlock(&d->mtx);
	return 0;
}

/* Called with the mutex held; returns who is to be told without it. */
static void (*all_quiet(struct vdisk *d))(void *ctx)
{
	void (*done)(void *ctx) = d->frozen_done;

	for (struct vdisk_queue *q = d->queues; q; q = q->next)
		if (!q->quiet)
			return NULL;
	d->frozen_done = NULL;
	return done;
}

void vdisk_queue_close(struct vdisk_queue *q)
{
	struct vdisk *d = q->d;
	void (*done)(void *ctx) = NULL;
	void *ctx;

	pthread_mutex_lock(&d->mtx);
	for (struct vdisk_queue **p = &d->queues; *p; p = &(*p)->next) {
		if (*p == q) {
			*p = q->next;
			break;
		}
	}
	ctx = d->frozen_ctx;
	if (atomic_load(&d->frozen))
		done = all_quiet(d);
	pthread_mutex_unlock(&d->mtx);
	d->ops->queue_close(q);
	if (done)
		done(ctx);
}

static int check(const struct vdisk *d, const struct vdisk_req *r)
{
	uint64_t sum = 0, bytes = atomic_load(&d->bytes);

	if (r->op > VDISK_RESIZE)
		return -EINVAL;
	if (r->op == VDISK_FLUSH)
		return 0;
	if ((r->off | r->len) % d->block || !r->len)
		return -EINVAL;
	if (d->read_only && r->op != VDISK_READ && r->op != VDISK_MAP)
		return -EROFS;
	if (r->op == VDISK_RESIZE)
		return 0;
	if (!range_ok(r->off, r->len, bytes))
		return -ERANGE;
	if (r->op != VDISK_READ && r->op != VDISK_WRITE)
		return 0;
	for (int i = 0; i < r->iovcnt; i++)
		if (add_overflow(sum, r->iov[i].iov_len, &sum))
			return -EINVAL;
	return sum == r->len ? 0 : -EINVAL;
}

static void start(struct vdisk_queue *q, struct vdisk_req *r)
{
	q->inflight++;
	q->d->ops->submit(q, r);
}

int vdisk_submit(struct vdisk_queue *q, struct vdisk_req *r)
{
	int rc = check(q->d, r);

	if (rc)
		return rc;
	r->q = q;
	r->next = NULL;
	if (q->waiting || atomic_load(&q->d->frozen)) {
		*q->waiting_tail = r;
		q->waiting_tail = &r->next;
		return 0;
	}
	if (q->inflight == q->depth)
		return -EAGAIN;
	start(q, r);
	return 0;
}

static void tell_size(struct vdisk *d)
{
	void (*tell)(void *ctx);
	void *ctx;

	pthread_mutex_lock(&d->mtx);
	tell = d->resized;
	ctx = d->resized_ctx;
	pthread_mutex_unlock(&d->mtx);
	if (tell)
		tell(ctx);
}

void vdisk_set_bytes(struct vdisk *d, uint64_t bytes)
{
	atomic_store(&d->bytes, bytes);
	tell_size(d);
}

void vdisk_complete(struct vdisk_req *r, int result)
{
	struct vdisk_queue *q = r->q;
	struct vdisk *d = q->d;
	bool resized = r->op == VDISK_RESIZE && !result;

	q->inflight--;
	r->done(r, result);
	if (resized)
		tell_size(d);
}

/* Those that waited for the thaw; they were valid then, the size may have changed since. */
static void go_on(struct vdisk_queue *q)
{
	while (q->waiting && q->inflight < q->depth && !atomic_load(&q->d->frozen)) {
		struct vdisk_req *r = q->waiting;
		int rc;

		q->waiting = r->next;
		if (!q->waiting)
			q->waiting_tail = &q->waiting;
		rc = check(q->d, r);
		if (rc)
			r->done(r, rc);
		else
			start(q, r);
	}
}

static void say_quiet(struct vdisk_queue *q)
{
	struct vdisk *d = q->d;
	void (*done)(void *ctx) = NULL;
	void *ctx;

	pthread_mutex_lock(&d->mtx);
	ctx = d->frozen_ctx;
	if (atomic_load(&d->frozen) && !q->quiet) {
		q->quiet = true;
		done = all_quiet(d);
	}
	pthread_mutex_unlock(&d->mtx);
	if (done)
		done(ctx);
}

int vdisk_poll(struct vdisk_queue *q)
{
	int n;

	go_on(q);
	n = q->d->ops->poll ? q->d->ops->poll(q) : 0;
	if (atomic_load(&q->d->frozen) && !q->inflight)
		say_quiet(q);
	return n;
}

int vdisk_wait(struct vdisk_queue *q, const int *fds, unsigned n)
{
	return q->d->ops->wait ? q->d->ops->wait(q, fds, n) : -EOPNOTSUPP;
}

void vdisk_abandon(struct vdisk_queue *q)
{
	if (q->d->ops->abandon)
		q->d->ops->abandon(q);
}

static void wake_all(struct vdisk *d)
{
	for (struct vdisk_queue *q = d->queues; q; q = q->next)
		if (q->wake)
			q->wake(q->wake_ctx);
}

int vdisk_freeze(struct vdisk *d, void (*done)(void *ctx), void *ctx)
{
	void (*now)(void *ctx);

	pthread_mutex_lock(&d->mtx);
	if (atomic_load(&d->frozen)) {
		pthread_mutex_unlock(&d->mtx);
		return -EBUSY;
	}
	for (struct vdisk_queue *q = d->queues; q; q = q->next)
		q->quiet = false;
	d->frozen_done = done;
	d->frozen_ctx = ctx;
	atomic_store(&d->frozen, true);
	now = all_quiet(d);                     /* there are no queues */
	wake_all(d);
	pthread_mutex_unlock(&d->mtx);
	if (now)
		now(ctx);
	return 0;
}

void vdisk_thaw(struct vdisk *d)
{
	pthread_mutex_lock(&d->mtx);
	atomic_store(&d->frozen, false);
	d->frozen_done = NULL;
	wake_all(d);
	pthread_mutex_unlock(&d->mtx);
}

bool vdisk_claim(struct vdisk *d, const void *who)
{
	bool ours;

	pthread_mutex_lock(&d->mtx);
	if (!d->user)
		d->user = who;
	ours = d->user == who;
	pthread_mutex_unlock(&d->mtx);
	return ours;
}

void vdisk_unclaim(struct vdisk *d, const void *who)
{
	pthread_mutex_lock(&d->mtx);
	if (d->user == who) {
		d->user = NULL;
		d->resized = NULL;
		d->resized_ctx = NULL;
	}
	pthread_mutex_unlock(&d->mtx);
}

void vdisk_on_resize(struct vdisk *d, void (*resized)(void *ctx), void *ctx)
{
	pthread_mutex_lock(&d->mtx);
	d->resized = resized;
	d->resized_ctx = ctx;
	pthread_mutex_unlock(&d->mtx);
}
