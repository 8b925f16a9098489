/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The boundary: what is accepted, how failures are put in words. */
#include "blockio/dev.h"

#include <errno.h>
#include <inttypes.h>
#include <poll.h>
#include <string.h>

#include "blockio/gate.h"
#include "common/checked.h"
#include "common/clock.h"
#include "common/mem.h"

static const char *const op_names[] = {
	[BIO_READ] = "read",
	[BIO_WRITE] = "write",
	[BIO_FLUSH] = "flush",
	[BIO_DISCARD] = "discard",
	[BIO_WRITE_ZEROES] = "write-zeroes",
	[BIO_COMPARE_WRITE] = "compare-write",
	[BIO_COPY] = "copy",
};

static const char *const engine_names[] = {
	[BIO_ENGINE_AUTO] = "auto",
	[BIO_ENGINE_URING] = "io_uring",
	[BIO_ENGINE_AIO] = "libaio",
	[BIO_ENGINE_SYNC] = "sync",
	[BIO_ENGINE_MEM] = "memory",
	[BIO_ENGINE_ISCSI] = "iscsi",
};

const char *bio_op_to_str(enum bio_op op)
{
	return (size_t)op < ARRAY_LEN(op_names) ? op_names[op] : "unknown";
}

const char *bio_engine_to_str(enum bio_engine e)
{
	return (size_t)e < ARRAY_LEN(engine_names) ? engine_names[e] : "unknown";
}

int bio_engine_parse(const char *text, enum bio_engine *e)
{
	for (unsigned i = 0; i < ARRAY_LEN(engine_names); i++) {
		if (!strcmp(text, engine_names[i])) {
			*e = (enum bio_engine)i;
			return 0;
		}
	}
	return -EINVAL;
}

int bio_dev_init(struct bio_dev *dev, const struct bio_ops *ops, const struct bio_info *info,
		 const char *name, struct err *err)
{
	dev->ops = ops;
	dev->info = *info;
	dev->gate = NULL;
	dev->budget = NULL;
	dev->name = mem_strdup(name);
	dev->stats = mem_aligned(_Alignof(struct stat_shard), STAT_SHARDS * sizeof(*dev->stats));
	if (!dev->name || !dev->stats) {
		bio_dev_fini(dev);
		return err_set(err, ERR_NOMEM, "%s: no memory for the device", name);
	}
	dev->info.name = dev->name;
	return 0;
}

void bio_dev_fini(struct bio_dev *dev)
{
	bio_budget_free(dev->budget);
	dev->budget = NULL;
	bio_gate_free(dev->gate);
	dev->gate = NULL;
	mem_free(dev->name);
	mem_free(dev->stats);
	dev->name = NULL;
	dev->stats = NULL;
}

void bio_close(struct bio_dev *dev)
{
	if (dev)
		dev->ops->close(dev);
}

int bio_refresh(struct bio_dev *dev, struct err *err)
{
	uint64_t bytes = 0;
	int r = dev->ops->size ? dev->ops->size(dev, &bytes, err) : 0;

	if (!r && bytes > dev->info.size_bytes)
		__atomic_store_n(&dev->info.size_bytes, bytes, __ATOMIC_RELEASE);
	return r;
}

const struct bio_info *bio_info(const struct bio_dev *dev)
{
	return &dev->info;
}

/* ---- rules ---- */

static int check_buffers(const struct bio_dev *dev, const struct bio_req *req, struct err *err)
{
	const struct bio_info *in = &dev->info;
	uint64_t sum = 0;

	if (req->iovcnt < 1 || req->iovcnt > BIO_MAX_IOV || !req->iov)
		return err_set(err, ERR_INVALID, "%s: %s of %d buffers, 1 to %d are allowed",
			       dev->name, bio_op_to_str(req->op), req->iovcnt, BIO_MAX_IOV);
	for (int i = 0; i < req->iovcnt; i++) {
		const struct iovec *v = &req->iov[i];

		if (add_overflow(sum, v->iov_len, &sum))
			return err_set(err, ERR_RANGE, "%s: buffer lengths overflow", dev->name);
		if (req->op == BIO_COMPARE_WRITE)
			continue;
		if (!v->iov_len || v->iov_len % in->sector_size ||
		    (uintptr_t)v->iov_base % in->mem_align)
			return err_set(err, ERR_INVALID, "%s: %s: buffer %d at %p of %zu bytes is not "
				       "aligned to %u in memory and %u in length", dev->name,
				       bio_op_to_str(req->op), i, v->iov_base, v->iov_len,
				       in->mem_align, in->sector_size);
	}
	if (sum != req->len)
		return err_set(err, ERR_INVALID, "%s: %s of %" PRIu64 " bytes with %" PRIu64
			       " bytes of buffers", dev->name, bio_op_to_str(req->op), req->len, sum);
	return 0;
}

int bio_check_req(const struct bio_dev *dev, const struct bio_req *req, struct err *err)
{
	const struct bio_info *in = &dev->info;
	const char *op = bio_op_to_str(req->op);
	unsigned flags_ok = 0;

	if ((size_t)req->op >= ARRAY_LEN(op_names))
		return err_set(err, ERR_INVALID, "%s: unknown operation %d", dev->name, req->op);
	if (req->op == BIO_WRITE || req->op == BIO_WRITE_ZEROES || req->op == BIO_COMPARE_WRITE)
		flags_ok = BIO_FUA;
	if (req->flags & ~flags_ok)
		return err_set(err, ERR_INVALID, "%s: %s with flags %#x", dev->name, op, req->flags);
	if (req->op == BIO_FLUSH)
		return req->off || req->len ?
			err_set(err, ERR_INVALID, "%s: flush of a range", dev->name) : 0;
	if (in->read_only && req->op != BIO_READ)
		return err_set(err, ERR_READ_ONLY, "%s: %s at %#" PRIx64 ", but it is open read-only",
			       dev->name, op, req->off);
	if (!req->len || req->off % in->sector_size || req->len % in->sector_size)
		return err_set(err, ERR_INVALID, "%s: %s of %" PRIu64 " bytes at %#" PRIx64
			       " is not in whole sectors of %u bytes", dev->name, op, req->len,
			       req->off, in->sector_size);
	if (!range_ok(req->off, req->len, in->size_bytes))
		return err_set(err, ERR_RANGE, "%s: %s of %" PRIu64 " bytes at %#" PRIx64
			       " is beyond the end at %#" PRIx64, dev->name, op, req->len, req->off,
			       in->size_bytes);
	if (req->op == BIO_COMPARE_WRITE &&
	    (req->len != in->sector_size || req->iovcnt != 1 || !req->expect))
		return err_set(err, ERR_INVALID, "%s: compare-write is for one sector and one buffer",
			       dev->name);
	if (req->op == BIO_DISCARD || req->op == BIO_WRITE_ZEROES || req->op == BIO_COPY)
		return 0;
	return check_buffers(dev, req, err);
}

/* Engines report a medium error as -ENODATA, so that the gate does not repeat the read. */
static int public_result(int result)
{
	return result == -ENODATA ? -EIO : result;
}

int bio_exec(struct bio_dev *dev, struct bio_req *req, void *found)
{
	int r;

	req->start_ns = clock_boot_ns();
	r = dev->gate ? bio_gate_exec(dev->gate, req, found) : dev->ops->exec(dev, req, found);
	r = public_result(r);
	bio_count(dev, req, r);
	return r;
}

/* ---- words ---- */

int bio_result(enum bio_op op, int errnum)
{
	switch (errnum) {
	case 0:
		return 0;
	case ENXIO:
	case ENODEV:
	case ENOMEDIUM:
	case ESHUTDOWN:
		return -ENODEV;
	case EDQUOT:
		return -ENOSPC;
	case EILSEQ:                    /* the block layer's integrity error, not a miscompare */
	case EREMOTEIO:
		return -EIO;
	case EPERM:                     /* a block device that was set read-only under us */
		return op == BIO_READ || op == BIO_FLUSH ? -EPERM : -EROFS;
	default:
		return -errnum;
	}
}

static enum err_cause cause_of(int result)
{
	switch (result) {
	case -BIO_ESHORT: return ERR_SHORT_IO;
	case -EIO: return ERR_IO;
	case -ENODEV: return ERR_GONE;
	case -ENOSPC: return ERR_NO_SPACE;
	case -EROFS: return ERR_READ_ONLY;
	case -EILSEQ: return ERR_MISCOMPARE;
	case -ETIMEDOUT: return ERR_UNKNOWN_OUTCOME;
	case -ENOLINK: return ERR_PATH_LOST;
	case -EBADE: return ERR_RESERVATION;
	case -ENOMEM: return ERR_NOMEM;
	case -EOPNOTSUPP: return ERR_UNSUPPORTED;
	default: return ERR_SYSTEM;
	}
}

int bio_fail(const struct bio_dev *dev, const struct bio_req *req, int result, struct err *err)
{
	enum err_cause cause = cause_of(result);

	if (req->op == BIO_FLUSH)
		return cause == ERR_SYSTEM ? err_sys(err, -result, "%s: flush", dev->name) :
			err_set(err, cause, "%s: flush: %s", dev->name, err_cause_text(cause));
	if (cause == ERR_SYSTEM)
		return err_sys(err, -result, "%s: %s of %" PRIu64 " bytes at %#" PRIx64, dev->name,
			       bio_op_to_str(req->op), req->len, req->off);
	return err_set(err, cause, "%s: %s of %" PRIu64 " bytes at %#" PRIx64 ": %s", dev->name,
		       bio_op_to_str(req->op), req->len, req->off, err_cause_text(cause));
}

/* ---- buffers ---- */

void bio_iov_rest(const struct bio_req *req, uint64_t done, struct iov_rest *rest)
{
	const struct iovec *v = req->iov;
	int left = req->iovcnt;

	while (left && done >= v->iov_len) {
		done -= v->iov_len;
		v++;
		left--;
	}
	if (left && (done || v->iov_len > BIO_RW_MAX)) {
		rest->one.iov_base = (char *)v->iov_base + done;
		rest->one.iov_len = (size_t)min_u64(v->iov_len - done, BIO_RW_MAX);
		rest->iov = &rest->one;
		rest->cnt = 1;
		return;
	}
	rest->iov = v;
	rest->cnt = left;
}

static void iov_copy(const struct iovec *iov, int cnt, uint64_t pos, char *to, const char *from,
		     size_t len)
{
	for (int i = 0; i < cnt && len; i++) {
		size_t n = iov[i].iov_len;
		char *p;

		if (pos >= n) {
			pos -= n;
			continue;
		}
		p = (char *)iov[i].iov_base + pos;
		n = (size_t)min_u64(n - pos, len);
		if (to) {
			memcpy(to, p, n);
			to += n;
		} else {
			memcpy(p, from, n);
			from += n;
		}
		len -= n;
		pos = 0;
	}
}

void bio_iov_read(const struct iovec *iov, int cnt, uint64_t pos, void *to, size_t len)
{
	iov_copy(iov, cnt, pos, to, NULL, len);
}

void bio_iov_write(const struct iovec *iov, int cnt, uint64_t pos, const void *from, size_t len)
{
	iov_copy(iov, cnt, pos, NULL, from, len);
}

/* ---- queues ---- */

int bio_queue_open(struct bio_dev *dev, unsigned depth, struct bio_queue **q, struct err *err)
{
	int r;

	*q = NULL;
	if (depth < 1 || depth > 4096)
		return err_set(err, ERR_INVALID, "%s: queue depth %u, 1 to 4096 are allowed",
			       dev->name, depth);
	r = dev->ops->queue_open(dev, depth, q, err);
	if (r)
		return r;
	(*q)->dev = dev;
	(*q)->depth = depth;
	(*q)->inflight = 0;
	return 0;
}

void bio_queue_close(struct bio_queue *q)
{
	if (!q)
		return;
	assert(!q->inflight);
	q->ops->close(q);
}

int bio_queue_submit(struct bio_queue *q, struct bio_req *const *reqs, int n)
{
	int room = (int)(q->depth - q->inflight), ok = 0, r;
	uint64_t now;

	if (n > room)
		n = room;
	while (ok < n) {
		r = reqs[ok]->op == BIO_COPY ? -EINVAL : bio_check_req(q->dev, reqs[ok], NULL);
		if (r && !ok)
			return r;
		if (r)
			break;
		ok++;
	}
	if (!ok)
		return 0;
	now = clock_boot_ns();
	for (int i = 0; i < ok; i++) {
		reqs[i]->start_ns = now;
		reqs[i]->gate.held = false;
	}
	r = q->dev->gate ? bio_gate_submit(q, reqs, ok) : q->ops->submit(q, reqs, ok);
	if (r > 0)
		q->inflight += (unsigned)r;
	return r;
}

int bio_queue_poll(struct bio_queue *q, unsigned min)
{
	if (!q->inflight)
		return 0;
	return q->ops->poll(q, min < q->inflight ? min : q->inflight);
}

int bio_queue_fd(struct bio_queue *q)
{
	return q->ops->fd(q);
}

int bio_queue_wait(struct bio_queue *q, const int *fds, unsigned n)
{
	struct pollfd p[BIO_WAIT_FDS + 1];
	int r, seen = 0;

	assert(n <= BIO_WAIT_FDS);
	if (q->ops->wait)
		return q->ops->wait(q, fds, n);
	for (unsigned i = 0; i < n; i++)
		p[i] = (struct pollfd){ .fd = fds[i], .events = POLLIN };
	p[n] = (struct pollfd){ .fd = bio_queue_fd(q), .events = POLLIN };
	if (p[n].fd < 0)
		return -EOPNOTSUPP;
	r = bio_queue_poll(q, 0);
	if (r)
		return r < 0 ? r : 0;
	if (poll(p, n + 1, -1) < 0)
		return -errno;
	r = bio_queue_poll(q, 0);
	for (unsigned i = 0; i < n; i++)
		seen |= p[i].revents ? 1 << i : 0;
	return r < 0 ? r : seen;
}

unsigned bio_queue_inflight(const struct bio_queue *q)
{
	return q->inflight;
}

void bio_complete(struct bio_queue *q, struct bio_req *req, int result)
{
	if (q->dev->gate)
		result = bio_gate_complete(q->dev->gate, req, result);
	result = public_result(result);
	if (result == -BIO_ESHORT)
		result = -EIO;
	assert(q->inflight);
	q->inflight--;
	bio_count(q->dev, req, result);
	req->done(req, result);
}
