/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The synchronous calls: checked, run on the calling thread, bounced where buffers are not aligned. */
#include "blockio/gate.h"

#include <string.h>

#include "common/checked.h"
#include "common/clock.h"
#include "common/mem.h"

#define BOUNCE_BYTES ((size_t)1 << 20)
#define BOUNCE_SMALL 4096

static bool aligned(const struct bio_dev *dev, const struct iovec *iov, int cnt)
{
	for (int i = 0; i < cnt; i++)
		if ((uintptr_t)iov[i].iov_base % dev->info.mem_align || !iov[i].iov_len ||
		    iov[i].iov_len % dev->info.sector_size)
			return false;
	return true;
}

static int checked_exec(struct bio_dev *dev, struct bio_req *req, void *found, struct err *err)
{
	int r = bio_check_req(dev, req, err);

	if (r)
		return r;
	r = bio_exec(dev, req, found);
	return r ? bio_fail(dev, req, r, err) : 0;
}

/* The request in pieces through @buf of @size bytes. */
static int bounce_through(struct bio_dev *dev, const struct bio_req *req, void *buf, size_t size,
			  struct err *err)
{
	for (uint64_t pos = 0; pos < req->len; ) {
		struct iovec v = { buf, (size_t)min_u64(size, req->len - pos) };
		struct bio_req part = {
			.op = req->op, .flags = req->flags, .off = req->off + pos, .len = v.iov_len,
			.iov = &v, .iovcnt = 1,
		};
		int r;

		if (req->op == BIO_WRITE)
			bio_iov_read(req->iov, req->iovcnt, pos, buf, v.iov_len);
		r = checked_exec(dev, &part, NULL, err);
		if (r)
			return r;
		if (req->op == BIO_READ)
			bio_iov_write(req->iov, req->iovcnt, pos, buf, v.iov_len);
		pos += v.iov_len;
	}
	return 0;
}

static int bounce(struct bio_dev *dev, struct bio_req *req, struct err *err)
{
	struct iovec whole = { NULL, (size_t)req->len };
	struct bio_req probe = *req;
	MEM_AUTO void *buf = NULL;
	int r;

	/* Nothing may be done in pieces that would be refused as a whole. */
	probe.iov = &whole;
	probe.iovcnt = 1;
	r = bio_check_req(dev, &probe, err);
	if (r)
		return r;
	if (req->len <= BOUNCE_SMALL) {
		_Alignas(4096) char small[BOUNCE_SMALL];

		return bounce_through(dev, req, small, sizeof(small), err);
	}
	whole.iov_len = (size_t)min_u64(req->len, BOUNCE_BYTES);
	buf = mem_aligned(4096, whole.iov_len);
	if (!buf)
		return err_set(err, ERR_NOMEM, "%s: no memory for a bounce buffer", dev->name);
	return bounce_through(dev, req, buf, whole.iov_len, err);
}

static int rw(struct bio_dev *dev, enum bio_op op, const struct iovec *iov, int cnt, uint64_t off,
	      unsigned flags, struct err *err)
{
	struct bio_req req = { .op = op, .flags = flags, .off = off, .iov = iov, .iovcnt = cnt };

	if (cnt < 0 || cnt > BIO_MAX_IOV)
		return err_set(err, ERR_INVALID, "%s: %d buffers, at most %d are allowed", dev->name,
			       cnt, BIO_MAX_IOV);
	for (int i = 0; i < cnt; i++)
		if (add_overflow(req.len, iov[i].iov_len, &req.len))
			return err_set(err, ERR_RANGE, "%s: buffer lengths overflow", dev->name);
	if (!req.len)
		return 0;
	if (!aligned(dev, iov, cnt))
		return bounce(dev, &req, err);
	return checked_exec(dev, &req, NULL, err);
}

int bio_preadv(struct bio_dev *dev, const struct iovec *iov, int iovcnt, uint64_t off,
	       struct err *err)
{
	return rw(dev, BIO_READ, iov, iovcnt, off, 0, err);
}

int bio_pwritev(struct bio_dev *dev, const struct iovec *iov, int iovcnt, uint64_t off,
		unsigned flags, struct err *err)
{
	return rw(dev, BIO_WRITE, iov, iovcnt, off, flags, err);
}

int bio_pread(struct bio_dev *dev, void *buf, size_t len, uint64_t off, struct err *err)
{
	struct iovec v = { buf, len };

	return rw(dev, BIO_READ, &v, 1, off, 0, err);
}

int bio_pwrite(struct bio_dev *dev, const void *buf, size_t len, uint64_t off, unsigned flags,
	       struct err *err)
{
	struct iovec v = { (void *)(uintptr_t)buf, len };

	return rw(dev, BIO_WRITE, &v, 1, off, flags, err);
}

int bio_pwrite_expiring(struct bio_dev *dev, const void *buf, size_t len, uint64_t off, unsigned flags,
			uint64_t expires_ns, struct err *err)
{
	const struct iovec iov = { (void *)(uintptr_t)buf, len };
	struct bio_req req = {
		.op = BIO_WRITE, .flags = flags, .off = off, .len = len, .iov = &iov, .iovcnt = 1,
		.expires_ns = expires_ns,
	};

	if (clock_boot_ns() >= expires_ns)
		return bio_fail(dev, &req, -ETIME, err);
	return checked_exec(dev, &req, NULL, err);
}

int bio_flush(struct bio_dev *dev, struct err *err)
{
	struct bio_req req = { .op = BIO_FLUSH };

	return checked_exec(dev, &req, NULL, err);
}

int bio_discard(struct bio_dev *dev, uint64_t off, uint64_t len, struct err *err)
{
	struct bio_req req = { .op = BIO_DISCARD, .off = off, .len = len };

	return checked_exec(dev, &req, NULL, err);
}

int bio_write_zeroes(struct bio_dev *dev, uint64_t off, uint64_t len, unsigned flags,
		     struct err *err)
{
	struct bio_req req = { .op = BIO_WRITE_ZEROES, .flags = flags, .off = off, .len = len };

	return checked_exec(dev, &req, NULL, err);
}

int bio_copy(struct bio_dev *dev, uint64_t off, struct bio_dev *from, uint64_t from_off, uint64_t len,
	     struct err *err)
{
	struct bio_req req = { .op = BIO_COPY, .off = off, .len = len };
	int r = bio_check_req(dev, &req, err);

	if (!r && (from_off % from->info.sector_size || len % from->info.sector_size ||
		   !range_ok(from_off, len, from->info.size_bytes) ||
		   (from == dev && off < from_off + len && from_off < off + len)))
		r = err_set(err, ERR_RANGE, "%s: copy of %llu bytes from %#llx of %s to %#llx", dev->name,
			    (unsigned long long)len, (unsigned long long)from_off, from->name,
			    (unsigned long long)off);
	if (r)
		return r;
	req.start_ns = clock_boot_ns();
	if (dev->gate)
		r = bio_gate_copy(dev, off, from, from_off, len);
	else
		r = dev->ops->copy ? dev->ops->copy(dev, off, from, from_off, len) : -EOPNOTSUPP;
	if (r != -EOPNOTSUPP)
		bio_count(dev, &req, r);
	return r ? bio_fail(dev, &req, r, err) : 0;
}

int bio_copy_through(struct bio_dev *dev, uint64_t off, struct bio_dev *from, uint64_t from_off,
		     uint64_t len)
{
	MEM_AUTO void *buf = mem_aligned(4096, (size_t)min_u64(len, BOUNCE_BYTES));
	int r = buf ? 0 : -ENOMEM;

	for (uint64_t at = 0, n; at < len && !r; at += n) {
		n = min_u64(len - at, BOUNCE_BYTES);
		r = bio_pread(from, buf, (size_t)n, from_off + at, NULL);
		if (!r)
			r = bio_pwrite(dev, buf, (size_t)n, off + at, 0, NULL);
	}
	return r;
}

int bio_compare_write(struct bio_dev *dev, uint64_t off, const void *expect, const void *image,
		      void *found, unsigned flags, struct err *err)
{
	struct iovec v = { (void *)(uintptr_t)image, dev->info.sector_size };
	struct bio_req req = {
		.op = BIO_COMPARE_WRITE, .flags = flags, .off = off, .len = v.iov_len,
		.iov = &v, .iovcnt = 1, .expect = expect,
	};

	return checked_exec(dev, &req, found, err);
}
