/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * io_uring: one ring per queue.  Reads, writes, flushes and holes go through the ring; what the
 * kernel has no asynchronous form of (compare-write, ioctls of block devices) is done at submission
 * and completes through the ring as a no-op, so that the queue's descriptor tells of it, too.
 */
#include <fcntl.h>
#include <liburing.h>
#include <linux/falloc.h>
#include <linux/fs.h>
#include <poll.h>

#include "blockio/engine/file.h"
#include "common/checked.h"
#include "common/mem.h"

#define ALONE_BYTES (128u << 10)

struct uring_queue {
	struct bio_queue q;
	struct io_uring ring;
	int fd;                         /* the file's descriptor, or its index when registered */
	bool fixed;
	unsigned watching, readable;    /* uring_wait()'s descriptors, a bit each: on the ring; seen */
};

enum uring_step {
	STEP_RW,
	STEP_SYNC,
	STEP_PUNCH,                     /* a hole; with BIO_FUA, STEP_SYNC follows */
	STEP_NOP,                       /* done already: uring_state.result */
};

struct uring_state {
	uint64_t done;                  /* bytes, for STEP_RW */
	enum uring_step step;
	int result;
};
_Static_assert(sizeof(struct uring_state) <= sizeof(((struct bio_req *)0)->priv), "uring_state");

static struct uring_queue *uring_of(struct bio_queue *q)
{
	return (struct uring_queue *)(void *)q;
}

static struct uring_state *state_of(struct bio_req *req)
{
	return (struct uring_state *)(void *)&req->priv;
}

/* COOP_TASKRUN saves interrupts of the running thread; older kernels don't know it.  SINGLE_ISSUER
 * would bind the ring to one thread for ever, which is more than the contract says. */
static int ring_init(unsigned depth, struct io_uring *ring)
{
	int r = io_uring_queue_init(depth, ring, IORING_SETUP_COOP_TASKRUN |
				    IORING_SETUP_TASKRUN_FLAG);

	if (r == -EINVAL)
		r = io_uring_queue_init(depth, ring, 0);
	return r;
}

int uring_probe(void)
{
	struct io_uring ring;
	int r = ring_init(1, &ring);

	if (!r)
		io_uring_queue_exit(&ring);
	return r;
}

static void uring_close(struct bio_queue *q)
{
	io_uring_queue_exit(&uring_of(q)->ring);
	mem_free(q);
}

static void prep_rw(struct uring_queue *uq, struct bio_req *req, struct io_uring_sqe *sqe)
{
	uint64_t done = state_of(req)->done, off = req->off + done;
	struct iov_rest rest;

	bio_iov_rest(req, done, &rest);
	/* a single buffer needs no vector, and a part of one has none that would live long enough */
	if (rest.cnt == 1) {
		void *p = rest.iov->iov_base;
		unsigned n = (unsigned)rest.iov->iov_len;

		if (req->op == BIO_WRITE)
			io_uring_prep_write(sqe, uq->fd, p, n, off);
		else
			io_uring_prep_read(sqe, uq->fd, p, n, off);
	} else if (req->op == BIO_WRITE) {
		io_uring_prep_writev(sqe, uq->fd, rest.iov, (unsigned)rest.cnt, off);
	} else {
		io_uring_prep_readv(sqe, uq->fd, rest.iov, (unsigned)rest.cnt, off);
	}
	if (req->flags & BIO_FUA)
		sqe->rw_flags = RWF_DSYNC;
}

/* Put the request's current step on the ring.  There is room: no request has two entries. */
static void push(struct uring_queue *uq, struct bio_req *req)
{
	struct io_uring_sqe *sqe = io_uring_get_sqe(&uq->ring);

	assert(sqe);
	switch (state_of(req)->step) {
	case STEP_RW:
		prep_rw(uq, req, sqe);
		break;
	case STEP_SYNC:
		io_uring_prep_fsync(sqe, uq->fd, IORING_FSYNC_DATASYNC);
		break;
	case STEP_PUNCH:
		io_uring_prep_fallocate(sqe, uq->fd, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE,
					0, 0);
		/* The parameters are signed or unsigned, depending on the liburing version. */
		sqe->off = req->off;
		sqe->addr = req->len;
		break;
	case STEP_NOP:
		io_uring_prep_nop(sqe);
		break;
	}
	if (uq->fixed && state_of(req)->step != STEP_NOP)
		io_uring_sqe_set_flags(sqe, IOSQE_FIXED_FILE);
	io_uring_sqe_set_data(sqe, req);
}

static enum uring_step first_step(struct file_dev *f, struct bio_req *req)
{
	if (file_needs_exec(f, req))
		return STEP_NOP;
	switch (req->op) {
	case BIO_READ:
	case BIO_WRITE:
		return STEP_RW;
	case BIO_FLUSH:
		return f->dev.info.read_only ? STEP_NOP : STEP_SYNC;
	case BIO_DISCARD:
	case BIO_WRITE_ZEROES:
		if (!f->dev.info.is_block_device && !atomic_load(&f->no_punch))
			return STEP_PUNCH;
		break;
	case BIO_COMPARE_WRITE:
	case BIO_COPY:
		break;
	}
	return STEP_NOP;
}

/* What neighbours and is submitted together becomes one request of the device, which then has less to do at a time:
 * two thirds to nine tenths of the rate, from 256 KiB on. */
static bool goes_alone(const struct bio_req *req)
{
	return req->len >= ALONE_BYTES && (req->op == BIO_READ || req->op == BIO_WRITE);
}

static int uring_submit(struct bio_queue *q, struct bio_req *const *reqs, int n)
{
	struct uring_queue *uq = uring_of(q);
	struct file_dev *f = file_of(q->dev);

	for (int i = 0; i < n; i++) {
		struct bio_req *req = reqs[i];
		struct uring_state *st = state_of(req);

		*st = (struct uring_state){ .step = first_step(f, req) };
		if (st->step == STEP_NOP)
			st->result = file_exec(q->dev, req, NULL);
		push(uq, req);
		if (goes_alone(req))
			io_uring_submit(&uq->ring);
	}
	/* What the kernel doesn't take now stays on the ring and goes out with the next poll. */
	io_uring_submit(&uq->ring);
	return n;
}

/* The next step of @req after @res; true: there is none, the result is in *result. */
static bool advance(struct uring_queue *uq, struct bio_req *req, int res, int *result)
{
	struct file_dev *f = file_of(uq->q.dev);
	struct uring_state *st = state_of(req);
	unsigned part;

	*result = st->result;
	if (st->step == STEP_NOP)
		return true;
	if (res == -EINTR || res == -EAGAIN)
		return false;
	if (st->step == STEP_PUNCH && res == -EOPNOTSUPP) {
		atomic_store(&f->no_punch, true);
		*result = req->op == BIO_DISCARD ? 0 :
			file_write_zero_data(f, req->off, req->len, req->flags);
		return true;
	}
	*result = res < 0 ? bio_result(req->op, -res) : 0;
	if (res < 0)
		return true;
	if (st->step == STEP_PUNCH && req->flags & BIO_FUA) {
		st->step = STEP_SYNC;
		return false;
	}
	if (st->step != STEP_RW || (uint64_t)res == req->len - st->done)
		return true;
	part = (unsigned)res - (unsigned)res % uq->q.dev->info.sector_size;
	*result = -BIO_ESHORT;
	if (!part || part > req->len - st->done)
		return true;
	st->done += part;
	return false;
}

static int reap(struct uring_queue *uq, unsigned limit)
{
	struct io_uring_cqe *cqe;
	int ran = 0, result;

	while (!io_uring_peek_cqe(&uq->ring, &cqe)) {
		struct bio_req *req = io_uring_cqe_get_data(cqe);
		uint64_t watch = io_uring_cqe_get_data64(cqe);
		int res = cqe->res;

		if (watch - 1 < BIO_WAIT_FDS) { /* no address: a descriptor's number, from 1 */
			io_uring_cqe_seen(&uq->ring, cqe);
			uq->watching &= ~(1u << (watch - 1));
			uq->readable |= 1u << (watch - 1);
			continue;
		}
		if ((unsigned)ran >= limit)
			break;
		io_uring_cqe_seen(&uq->ring, cqe);
		if (!advance(uq, req, res, &result)) {
			push(uq, req);
			continue;
		}
		bio_complete(&uq->q, req, file_finish(file_of(uq->q.dev), req, result));
		ran++;
	}
	return ran;
}

static int uring_poll(struct bio_queue *q, unsigned min)
{
	struct uring_queue *uq = uring_of(q);
	unsigned limit = q->inflight;   /* what done() submits anew is for the next call */
	int ran = reap(uq, limit), r;

	while ((unsigned)ran < min || io_uring_sq_ready(&uq->ring)) {
		unsigned wait = (unsigned)ran < min ? min - (unsigned)ran : 0;

		r = io_uring_submit_and_wait(&uq->ring, wait);
		if (r < 0 && r != -EINTR && r != -EAGAIN && r != -EBUSY)
			return ran ? ran : r;
		ran += reap(uq, limit - (unsigned)ran);
	}
	return ran;
}

/* Each descriptor is watched by an entry of its own, which stays on the ring when something else ends the
 * wait. */
static void watch(struct uring_queue *uq, const int *fds, unsigned n)
{
	for (unsigned i = 0; i < n; i++) {
		struct io_uring_sqe *sqe;

		if (fds[i] < 0 || uq->watching & 1u << i)
			continue;
		sqe = io_uring_get_sqe(&uq->ring);
		if (!sqe)
			return;         /* what fills the ring ends the wait */
		io_uring_prep_poll_add(sqe, fds[i], POLLIN);
		io_uring_sqe_set_data64(sqe, i + 1);
		uq->watching |= 1u << i;
	}
}

static int uring_wait(struct bio_queue *q, const int *fds, unsigned n)
{
	struct uring_queue *uq = uring_of(q);
	int ran = reap(uq, q->inflight), r;

	if (!ran && !uq->readable) {
		watch(uq, fds, n);
		r = io_uring_submit_and_wait(&uq->ring, 1);
		if (r < 0 && r != -EAGAIN && r != -EBUSY)
			return r;
		reap(uq, q->inflight);
	}
	r = (int)uq->readable;
	uq->readable = 0;
	return r;
}

static int uring_fd(struct bio_queue *q)
{
	return uring_of(q)->ring.ring_fd;
}

static const struct bio_queue_ops uring_queue_ops = {
	.close = uring_close, .submit = uring_submit, .poll = uring_poll, .fd = uring_fd,
	.wait = uring_wait,
};

int uring_queue_open(struct bio_dev *dev, unsigned depth, struct bio_queue **q, struct err *err)
{
	struct uring_queue *uq = mem_zalloc(sizeof(*uq));
	int r;

	if (!uq)
		return err_set(err, ERR_NOMEM, "%s: no memory for a queue", dev->name);
	r = ring_init(depth + BIO_WAIT_FDS, &uq->ring);  /* and the entries of uring_wait() */
	if (r) {
		mem_free(uq);
		return err_sys(err, -r, "%s: an io_uring of depth %u", dev->name, depth);
	}
	uq->q.ops = &uring_queue_ops;
	uq->fd = file_of(dev)->fd;
	if (!io_uring_register_files(&uq->ring, &uq->fd, 1)) {
		uq->fixed = true;
		uq->fd = 0;
	}
	*q = &uq->q;
	return 0;
}
