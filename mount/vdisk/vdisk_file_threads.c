/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The threads that do what isn't for the ring, and may wait for better times. */
#include "mount/vdisk/vdisk_file_priv.h"

#include <stdio.h>
#include <unistd.h>

#include "common/deadline.h"
#include "common/log.h"

#define SURE_WORKERS 2                  /* a disk gets these however busy the others are */
#define RETRY_NS 1000000000u
#define RETRY_LEASE_NS 50000000u
#define FENCED_TRIES 200u               /* the lease holds, and yet it is said to have lapsed */

static worker_fn worker_main;

/* There is one more piece of work.  mtx held. */
static void call_worker(struct file_disk *f)
{
	const int working = f->nworkers - f->has_timer;

	if (working >= FILE_WORKERS)
		return;
	while (!workers_run(worker_main, f, working >= SURE_WORKERS)) {
		if (working)
			return;
		usleep(1000);
	}
	f->nworkers++;
}

/* ---- waiting ---- */

/* How long until it is tried again; 0: it fails.  A lapse of the lease isn't the machine's business. */
static uint64_t patience(const struct file_disk *f, struct work *w, const struct err *err)
{
	enum vmfs_lease lease = file_lease(f);

	if (lease == VMFS_LEASE_LOST || w->r->op == VDISK_RESIZE || w->r->op == VDISK_MAP)
		return 0;
	if (lease == VMFS_LEASE_LAPSED || (err->cause == ERR_FENCED && w->fenced++ < FENCED_TRIES))
		return RETRY_LEASE_NS;
	switch (w->result) {
	case -EINTR:                    /* another queue is closing */
		return RETRY_LEASE_NS;
	case -EINPROGRESS:              /* it isn't known which link the disk is now: who opens it next will */
	case -ENOTCONN:                 /* links on another volume, whose process has ended */
	case -EHOSTDOWN:                /* the backup of an instant restore is unavailable */
		return RETRY_NS;
	case -ENOSPC:
	case -EDQUOT:
		return f->p.on_enospc == VDISK_WAIT ? RETRY_NS : 0;
	case -EINVAL:
	case -ERANGE:
	case -EROFS:
	case -EOPNOTSUPP:
		return 0;
	}
	return f->p.on_error == VDISK_WAIT ? RETRY_NS : 0;
}

/* @n of one queue. */
static void hand_back_all(struct work **w, unsigned n)
{
	struct vdisk_queue *q = w[0]->r->q;
	struct file_queue *fq = w[0]->fq;

	for (unsigned i = 0; i < n; i++) {
		w[i]->next = atomic_load(&fq->done);
		while (!atomic_compare_exchange_weak(&fq->done, &w[i]->next, w[i]))
			;
	}
	if (q->wake)
		q->wake(q->wake_ctx);
	atomic_fetch_sub(&fq->at_workers, (int)n);      /* the queue may be closed from here on */
}

static void hand_back(struct work *w)
{
	hand_back_all(&w, 1);
}

void file_hand_back(struct work **w, unsigned n)
{
	for (unsigned first = 0, end = 0; first < n; first = end) {
		while (end < n && w[end]->fq == w[first]->fq)
			end++;
		hand_back_all(w + first, end - first);
	}
}

/* mtx held.  False: it isn't to wait. */
static bool wait_with(struct file_disk *f, struct work *w, const struct err *err)
{
	uint64_t ns = patience(f, w, err), at;

	if (w->expires_ns) {            /* it must not return to the guest's ring either */
		w->result = -EIO;
		return false;
	}
	if (atomic_load(&w->fq->abandoned) && (ns || w->result == -EINTR)) {
		w->result = -ECANCELED;
		return false;
	}
	if (!ns)
		return false;
	at = clock_boot_ns() + ns;
	if (w->result == -ENOSPC || w->result == -EDQUOT)
		f->no_space_until_ns = at + 1000000000;
	if (!f->waiting || at < f->retry_ns)
		f->retry_ns = at;
	w->next = f->waiting;
	f->waiting = w;
	if (!f->nwaiting++)
		log_warn("vdisk", "requests wait: %s", err->msg);
	snprintf(f->why, sizeof(f->why), "%.*s", (int)sizeof(f->why) - 1, err->msg);
	pthread_cond_signal(&f->work);
	return true;
}

/* mtx held */
static void retry_all(struct file_disk *f)
{
	while (f->waiting) {
		struct work *w = f->waiting;

		f->waiting = w->next;
		file_add_work(f, w);
	}
	f->nwaiting = 0;
	pthread_cond_broadcast(&f->work);
}

void vdisk_file_retry(struct vdisk *d)
{
	struct file_disk *f = disk_of(d);

	pthread_mutex_lock(&f->mtx);
	retry_all(f);
	pthread_mutex_unlock(&f->mtx);
}

void file_abandon(struct file_queue *fq)
{
	struct file_disk *f = fq->f;
	struct work *gone = NULL, **p;

	atomic_store(&fq->abandoned, true);
	for (unsigned i = 0; i < fq->nrings; i++)
		bio_budget_cancel(f->dev[i], fq);
	pthread_mutex_lock(&f->mtx);
	atomic_store(&f->cancel, true);
	for (p = &f->waiting; *p;) {
		struct work *w = *p;

		if (w->fq != fq) {
			p = &w->next;
			continue;
		}
		*p = w->next;
		w->next = gone;
		gone = w;
		f->nwaiting--;
	}
	pthread_mutex_unlock(&f->mtx);
	while (gone) {
		struct work *w = gone;

		gone = w->next;
		w->result = -ECANCELED;
		hand_back(w);
	}
}

void vdisk_file_get_status(struct vdisk *d, struct vdisk_file_status *st)
{
	struct file_disk *f = disk_of(d);

	pthread_mutex_lock(&f->mtx);
	st->shares = f->flow.shares;
	st->waiting = f->nwaiting;
	st->no_space = clock_boot_ns() < f->no_space_until_ns;
	snprintf(st->why, sizeof(st->why), "%s", f->nwaiting ? f->why : "");
	pthread_mutex_unlock(&f->mtx);
}

/* ---- threads ---- */

/* mtx held on entry and return */
static void sleep_until_work(struct file_disk *f)
{
	if (clock_boot_ns() >= f->retry_ns) {
		retry_all(f);
		return;
	}
	f->has_timer = true;
	clock_cond_wait(&f->work, &f->mtx, f->retry_ns);
	f->has_timer = false;
}

/* mtx held on entry and return */
static void work_at(struct file_disk *f, struct work *w, uint8_t *buf)
{
	struct err err;
	bool waits;

	pthread_mutex_unlock(&f->mtx);
	if (!w->alone && !w->expires_ns && file_wants_batch(f, w->r)) {
		w->alone = true;
		pthread_mutex_lock(&f->mtx);
		first_writes_add(f, w);
		return;
	}
	err_clear(&err);
	w->result = buf ? file_execute(f, w, buf, &err) : -ENOMEM;
	pthread_mutex_lock(&f->mtx);
	waits = w->result && wait_with(f, w, &err);
	pthread_mutex_unlock(&f->mtx);
	if (w->result && !waits && w->result != -ECANCELED && w->result != -EOPNOTSUPP)
		log_warn("vdisk", "request at %llu: %s", (unsigned long long)w->r->off, err.msg);
	if (!waits)
		hand_back(w);
	pthread_mutex_lock(&f->mtx);
}

void file_add_work(struct file_disk *f, struct work *w)
{
	backlog_add(&f->backlog, &w->fq->lane, w);
	call_worker(f);
}

static void worker_main(void *arg, uint8_t *buf)
{
	struct file_disk *f = arg;

	vmfs_cancel_flag(&f->cancel);
	io_flow_set(&f->flow);
	pthread_mutex_lock(&f->mtx);
	for (;;) {
		if (first_writes_are_due(f))
			first_writes_run(f, buf);
		else if (backlog_peek(&f->backlog))
			work_at(f, backlog_take(&f->backlog), buf);
		else if (f->waiting && !f->has_timer && !f->stop)
			sleep_until_work(f);
		else
			break;
	}
	io_flow_set(NULL);
	vmfs_cancel_flag(NULL);
	if (!--f->nworkers)
		pthread_cond_broadcast(&f->quiet);
	pthread_mutex_unlock(&f->mtx);
}

void file_to_worker(struct file_queue *fq, struct work *w)
{
	struct file_disk *f = fq->f;

	atomic_fetch_add(&fq->at_workers, 1);
	pthread_mutex_lock(&f->mtx);
	file_add_work(f, w);
	pthread_mutex_unlock(&f->mtx);
}

void file_look_ahead(struct file_disk *f)
{
	pthread_mutex_lock(&f->mtx);
	if (!f->first.running && !f->first.look_ahead) {
		f->first.look_ahead = true;
		call_worker(f);
	}
	pthread_mutex_unlock(&f->mtx);
}

void file_workers_stop(struct file_disk *f)
{
	pthread_mutex_lock(&f->mtx);
	f->stop = true;
	atomic_store(&f->cancel, true);
	pthread_cond_broadcast(&f->work);
	while (f->nworkers)
		pthread_cond_wait(&f->quiet, &f->mtx);
	pthread_mutex_unlock(&f->mtx);
}
