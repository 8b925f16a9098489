/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* libaio: for kernels or sandboxes without io_uring.  What it can't do is done at submission. */
#include <libaio.h>
#include <sys/eventfd.h>
#include <time.h>
#include <unistd.h>

#include "blockio/engine/file.h"
#include "common/checked.h"
#include "common/mem.h"

#define BATCH 64

struct aio_queue {
	struct bio_queue q;
	io_context_t ctx;
	int event_fd;                   /* -1 until somebody asks for it */
	struct bio_req *local;          /* done without the kernel; linked by aio_state.next */
};

struct aio_state {
	struct iocb cb;                 /* the kernel's until the request's event */
	union {
		uint64_t done;          /* bytes */
		struct bio_req *next;
	};
	int result;
};
_Static_assert(sizeof(struct aio_state) <= sizeof(((struct bio_req *)0)->priv), "aio_state");

static struct aio_queue *aio_of(struct bio_queue *q)
{
	return (struct aio_queue *)(void *)q;
}

static struct aio_state *state_of(struct bio_req *req)
{
	return (struct aio_state *)(void *)&req->priv;
}

int aio_probe(void)
{
	io_context_t ctx = NULL;
	int r = io_setup(1, &ctx);

	if (!r)
		io_destroy(ctx);
	return r;
}

static void aio_close(struct bio_queue *q)
{
	io_destroy(aio_of(q)->ctx);
	if (aio_of(q)->event_fd >= 0)
		close(aio_of(q)->event_fd);
	mem_free(q);
}

static void set_event(struct aio_queue *aq)
{
	if (aq->event_fd >= 0)
		(void)!eventfd_write(aq->event_fd, 1);  /* fails only when it is set already */
}

static void done_locally(struct aio_queue *aq, struct bio_req *req, int result)
{
	state_of(req)->result = result;
	state_of(req)->next = aq->local;
	aq->local = req;
	set_event(aq);
}

static void prep(struct aio_queue *aq, struct bio_req *req)
{
	struct aio_state *st = state_of(req);
	int fd = file_of(aq->q.dev)->fd;
	struct iov_rest rest;
	long long off = (long long)(req->off + st->done);

	if (req->op == BIO_FLUSH) {
		io_prep_fdsync(&st->cb, fd);
	} else {
		bio_iov_rest(req, st->done, &rest);
		/* a part of one buffer has no vector that would live long enough */
		if (rest.cnt == 1 && req->op == BIO_WRITE)
			io_prep_pwrite(&st->cb, fd, rest.iov->iov_base, rest.iov->iov_len, off);
		else if (rest.cnt == 1)
			io_prep_pread(&st->cb, fd, rest.iov->iov_base, rest.iov->iov_len, off);
		else if (req->op == BIO_WRITE)
			io_prep_pwritev(&st->cb, fd, rest.iov, rest.cnt, off);
		else
			io_prep_preadv(&st->cb, fd, rest.iov, rest.cnt, off);
		if (req->flags & BIO_FUA)
			st->cb.aio_rw_flags = RWF_DSYNC;
	}
	if (aq->event_fd >= 0)
		io_set_eventfd(&st->cb, aq->event_fd);
	st->cb.data = req;
}

/* Returns 0 or -errno; nothing has happened then. */
static int send(struct aio_queue *aq, struct bio_req *req)
{
	struct iocb *cb = &state_of(req)->cb;
	int r;

	prep(aq, req);
	do
		r = io_submit(aq->ctx, 1, &cb);
	while (r == -EINTR);
	return r == 1 ? 0 : r < 0 ? r : -EAGAIN;
}

static bool kernel_can(const struct aio_queue *aq, const struct bio_req *req)
{
	if (file_needs_exec(file_of(aq->q.dev), req))
		return false;
	return req->op == BIO_READ || req->op == BIO_WRITE ||
		(req->op == BIO_FLUSH && !aq->q.dev->info.read_only);
}

/* Hand a run of requests to the kernel with one call.  Returns how many it took, or -errno. */
static int send_run(struct aio_queue *aq, struct bio_req *const *reqs, int n)
{
	struct iocb *cbs[BATCH];
	int r;

	for (int i = 0; i < n; i++) {
		state_of(reqs[i])->done = 0;
		prep(aq, reqs[i]);
		cbs[i] = &state_of(reqs[i])->cb;
	}
	do
		r = io_submit(aq->ctx, n, cbs);
	while (r == -EINTR);
	return r;
}

static int aio_submit(struct bio_queue *q, struct bio_req *const *reqs, int n)
{
	struct aio_queue *aq = aio_of(q);
	int done = 0;

	while (done < n) {
		int run = 0, r;

		while (done + run < n && run < BATCH && kernel_can(aq, reqs[done + run]))
			run++;
		if (!run) {
			done_locally(aq, reqs[done], file_exec(q->dev, reqs[done], NULL));
			done++;
			continue;
		}
		r = send_run(aq, &reqs[done], run);
		if (r <= 0)
			return done ? done : r == -EAGAIN ? 0 : r;
		done += r;
		if (r < run)
			break;
	}
	return done;
}

/* What an event says; true: the request is complete with *result. */
static bool advance(struct aio_queue *aq, struct bio_req *req, long res, int *result)
{
	struct aio_state *st = state_of(req);
	uint64_t left = req->len - st->done, part = 0;

	*result = 0;
	if (res < 0 && res != -EAGAIN && res != -EINTR) {
		*result = bio_result(req->op, (int)-res);
		return true;
	}
	if (res >= 0) {
		if (req->op == BIO_FLUSH || (uint64_t)res == left)
			return true;
		part = round_down((uint64_t)res, aq->q.dev->info.sector_size);
		if (!part || part > left) {
			*result = -BIO_ESHORT;
			return true;
		}
	}
	st->done += part;
	*result = send(aq, req);
	return *result != 0;
}

static int run_local(struct aio_queue *aq)
{
	struct bio_req *req = aq->local;
	int ran = 0;

	aq->local = NULL;               /* what done() submits anew is for the next call */
	while (req) {
		struct bio_req *next = state_of(req)->next;

		bio_complete(&aq->q, req, state_of(req)->result);
		ran++;
		req = next;
	}
	return ran;
}

static int run_events(struct aio_queue *aq, const struct io_event *ev, int n)
{
	int ran = 0, result;

	for (int i = 0; i < n; i++) {
		struct bio_req *req = ev[i].data;

		if (!advance(aq, req, (long)ev[i].res, &result))
			continue;
		bio_complete(&aq->q, req, file_finish(file_of(aq->q.dev), req, result));
		ran++;
	}
	return ran;
}

static int aio_poll(struct bio_queue *q, unsigned min)
{
	struct aio_queue *aq = aio_of(q);
	unsigned limit = q->inflight;
	int ran = 0;

	if (aq->event_fd >= 0) {        /* first: what comes from now on sets it again */
		eventfd_t v;

		(void)!eventfd_read(aq->event_fd, &v);
	}
	ran = run_local(aq);
	for (;;) {
		struct timespec none = { 0, 0 };
		unsigned room = limit - (unsigned)ran;
		bool wait = (unsigned)ran < min;
		struct io_event ev[BATCH];
		int n;

		if (!room)
			break;
		n = io_getevents(aq->ctx, wait, room < BATCH ? room : BATCH, ev,
				 wait ? NULL : &none);
		if (n == -EINTR)
			continue;
		if (n < 0)
			return ran ? ran : n;
		ran += run_events(aq, ev, n);
		if ((unsigned)ran >= min && n < BATCH)
			break;
	}
	return ran;
}

static int aio_fd(struct bio_queue *q)
{
	struct aio_queue *aq = aio_of(q);

	if (aq->event_fd < 0) {
		aq->event_fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
		if (q->inflight)
			set_event(aq);
	}
	return aq->event_fd;
}

static const struct bio_queue_ops aio_queue_ops = {
	.close = aio_close, .submit = aio_submit, .poll = aio_poll, .fd = aio_fd,
};

int aio_queue_open(struct bio_dev *dev, unsigned depth, struct bio_queue **q, struct err *err)
{
	struct aio_queue *aq = mem_zalloc(sizeof(*aq));
	int r;

	if (!aq)
		return err_set(err, ERR_NOMEM, "%s: no memory for a queue", dev->name);
	r = io_setup((int)depth, &aq->ctx);
	if (r) {
		mem_free(aq);
		return err_sys(err, -r, "%s: a libaio context of depth %u", dev->name, depth);
	}
	aq->q.ops = &aio_queue_ops;
	aq->event_fd = -1;
	*q = &aq->q;
	return 0;
}
