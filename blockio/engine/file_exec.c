/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Requests on files and block devices by plain system calls, on the calling thread. */
#include "blockio/engine/file.h"

#include <fcntl.h>
#include <linux/fs.h>
#include <string.h>
#include <sys/ioctl.h>
#include <time.h>
#include <unistd.h>

#include "blockio/engine/sg.h"
#include "blockio/gate.h"
#include "common/checked.h"

#define ZERO_CHUNK 65536
static _Alignas(4096) char zero_chunk[ZERO_CHUNK];      /* never written */

static int rw(struct file_dev *f, const struct bio_req *req)
{
	int flags = req->flags & BIO_FUA ? RWF_DSYNC : 0;

	for (uint64_t done = 0; done < req->len; ) {
		uint64_t off = req->off + done;
		struct iov_rest rest;
		ssize_t n;

		bio_iov_rest(req, done, &rest);
		if (flags && f->sg)
			n = file_write_fua(sg_rings(f->sg), f->fd, rest.iov, rest.cnt, off);
		else if (req->op == BIO_WRITE)
			n = pwritev2(f->fd, rest.iov, rest.cnt, (off_t)off, flags);
		else
			n = preadv2(f->fd, rest.iov, rest.cnt, (off_t)off, 0);
		if (n < 0 && (errno == EINTR || errno == EAGAIN))
			continue;
		if (n < 0)
			return bio_result(req->op, errno);
		if ((uint64_t)n > req->len - done)
			return -EIO;
		if (done + (uint64_t)n == req->len)
			return 0;
		n -= n % (ssize_t)f->dev.info.sector_size;
		if (!n)
			return -BIO_ESHORT;
		done += (uint64_t)n;
	}
	return 0;
}

static int sync_data(struct file_dev *f, enum bio_op op)
{
	int r;

	do
		r = fdatasync(f->fd);
	while (r && errno == EINTR);
	return r ? bio_result(op, errno) : 0;
}

static int punch(struct file_dev *f, const struct bio_req *req)
{
	int r;

	do
		r = fallocate(f->fd, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, (off_t)req->off,
			      (off_t)req->len);
	while (r && errno == EINTR);
	return r ? -errno : 0;
}

int file_write_zero_data(struct file_dev *f, uint64_t off, uint64_t len, unsigned flags)
{
	struct iovec v[16];
	int r = 0;

	while (len && !r) {
		struct bio_req part = { .op = BIO_WRITE, .off = off, .iov = v };

		while (len && part.iovcnt < (int)ARRAY_LEN(v)) {
			size_t n = (size_t)min_u64(len, ZERO_CHUNK);

			v[part.iovcnt++] = (struct iovec){ zero_chunk, n };
			part.len += n;
			len -= n;
		}
		off += part.len;
		r = rw(f, &part);
	}
	if (!r && flags & BIO_FUA)
		r = sync_data(f, BIO_WRITE_ZEROES);
	return r;
}

static int zeroes(struct file_dev *f, const struct bio_req *req)
{
	int r = -EOPNOTSUPP;

	if (f->dev.info.is_block_device) {
		uint64_t range[2] = { req->off, req->len };

		do
			r = ioctl(f->fd, BLKZEROOUT, range) ? -errno : 0;
		while (r == -EINTR);
	} else if (!atomic_load(&f->no_punch)) {
		r = punch(f, req);
		if (r == -EOPNOTSUPP)
			atomic_store(&f->no_punch, true);
	}
	if (r == -EOPNOTSUPP || r == -ENOTTY)
		return file_write_zero_data(f, req->off, req->len, req->flags);
	if (r)
		return bio_result(req->op, -r);
	return req->flags & BIO_FUA ? sync_data(f, req->op) : 0;
}

static int discard(struct file_dev *f, const struct bio_req *req)
{
	uint64_t range[2] = { req->off, req->len };
	int r;

	if (!f->dev.info.can_discard)
		return 0;
	if (!f->dev.info.is_block_device)
		r = punch(f, req);
	else
		r = ioctl(f->fd, BLKDISCARD, range) ? -errno : 0;
	/* a hint: a device that has changed its mind about being able to is no failure */
	return r == -EOPNOTSUPP ? 0 : r ? bio_result(req->op, -r) : 0;
}

static int lock_range(int fd, short type, uint64_t off, uint32_t len)
{
	struct flock fl = { .l_type = type, .l_whence = SEEK_SET, .l_start = (off_t)off,
			    .l_len = len };

	while (fcntl(fd, F_OFD_SETLK, &fl)) {
		if (errno != EINTR)
			return errno == EACCES ? -EAGAIN : -errno;
	}
	return 0;
}

/* Under the range's lock: the sector is read from the medium, compared and written. */
static int caw_locked(struct file_dev *f, const struct bio_req *req, void *buf, void *found)
{
	struct iovec v = { buf, (size_t)req->len };
	struct bio_req io = { .op = BIO_READ, .off = req->off, .len = req->len, .iov = &v,
			      .iovcnt = 1 };
	int r = rw(f, &io);
	bool same;

	if (r)
		return r;
	same = !memcmp(buf, req->expect, v.iov_len);
	if (found)                      /* may be where the expected image is */
		memcpy(found, buf, v.iov_len);
	if (!same)
		return -EILSEQ;
	memcpy(buf, req->iov[0].iov_base, v.iov_len);
	io.op = BIO_WRITE;
	io.flags = req->flags;
	return rw(f, &io);
}

static int compare_write(struct file_dev *f, const struct bio_req *req, void *found)
{
	unsigned slot = (unsigned)(req->off / f->dev.info.sector_size % CAW_SLOTS);
	struct timespec ts = { .tv_nsec = 50000 };
	int r, u;

	if (f->sg)
		return sg_compare_write(f->sg, req, found);
	/* A process that has it may stand still for long: other sectors don't wait for that. */
	for (;;) {
		pthread_mutex_lock(&f->caw[slot].mtx);
		r = lock_range(f->fd, F_WRLCK, req->off, f->dev.info.sector_size);
		if (r != -EAGAIN)
			break;
		pthread_mutex_unlock(&f->caw[slot].mtx);
		nanosleep(&ts, NULL);
		ts.tv_nsec = ts.tv_nsec * 2 < 1000000 ? ts.tv_nsec * 2 : 1000000;
	}
	if (!r) {
		r = caw_locked(f, req, f->caw[slot].buf, found);
		u = lock_range(f->fd, F_UNLCK, req->off, f->dev.info.sector_size);
		if (!r)
			r = u;
	}
	pthread_mutex_unlock(&f->caw[slot].mtx);
	return file_result(f, req->op, r);
}

/* What was a disk has no length any more. */
int file_gone(int fd)
{
	uint64_t bytes;

	return ioctl(fd, BLKGETSIZE64, &bytes) || !bytes ? -ENODEV : -ENOLINK;
}

int file_result(struct file_dev *f, enum bio_op op, int result)
{
	int why = result;

	/* The page cache has dropped what it could not write back, so a repeated flush would succeed without it. */
	if (result == -ENOSPC && op == BIO_FLUSH && !(fcntl(f->fd, F_GETFL) & O_DIRECT))
		return -EIO;
	if (!result || !f->dev.info.is_block_device)
		return result;
	switch (result) {
	case -ENODEV:
	case -EIO:
	case -ENOSPC:                   /* beyond the end, which is at 0 */
	case -BIO_ESHORT:
		why = file_gone(f->fd);
		if (why != -ENODEV && result != -ENODEV)
			why = result == -EIO && f->sg ? sg_why(f->sg, result) : result;
	}
	return why == -ENOLINK && op != BIO_READ && op != BIO_FLUSH ? -ETIMEDOUT : why;
}

static int exec(struct file_dev *f, struct bio_req *req)
{
	switch (req->op) {
	case BIO_READ:
	case BIO_WRITE:
		return rw(f, req);
	case BIO_FLUSH:
		if (f->sg && sg_must_flush(f->sg))
			return sg_flush(f->sg);
		return f->dev.info.read_only ? 0 : sync_data(f, req->op);
	case BIO_DISCARD:
		return discard(f, req);
	case BIO_WRITE_ZEROES:
		return zeroes(f, req);
	case BIO_COMPARE_WRITE:
	case BIO_COPY:
		break;
	}
	return -EINVAL;
}

bool file_needs_exec(const struct file_dev *f, const struct bio_req *req)
{
	return f->sg && (req->gate.held || (req->op == BIO_FLUSH && sg_must_flush(f->sg)));
}

int file_finish(struct file_dev *f, struct bio_req *req, int result)
{
	if (result == -EBADE && f->sg && sg_register_new_paths(f->sg))
		return -BIO_EHELD;
	return file_result(f, req->op, result);
}

int file_exec(struct bio_dev *dev, struct bio_req *req, void *found)
{
	struct file_dev *f = file_of(dev);

	if (f->sg && req->gate.held)
		return -BIO_EHELD;
	return req->op == BIO_COMPARE_WRITE ? compare_write(f, req, found) : file_finish(f, req, exec(f, req));
}

/* ---- copies ---- */

/* The filesystem has the blocks in both places (XFS, btrfs). */
static int clone_range(struct file_dev *f, uint64_t off, const struct file_dev *from, uint64_t from_off,
		       uint64_t len)
{
	const struct file_clone_range range = { .src_fd = from->fd, .src_offset = from_off, .src_length = len,
						.dest_offset = off };
	int r;

	if (atomic_load(&f->no_clone))
		return -EOPNOTSUPP;
	do
		r = ioctl(f->fd, FICLONERANGE, &range) ? -errno : 0;
	while (r == -EINTR);
	if (r == -EOPNOTSUPP || r == -ENOTTY)
		atomic_store(&f->no_clone, true);
	/* -EINVAL: ranges that aren't in its blocks; -EXDEV: two filesystems */
	return r == -EOPNOTSUPP || r == -ENOTTY || r == -EINVAL || r == -EXDEV ? -EOPNOTSUPP :
	       r ? bio_result(BIO_WRITE, -r) : 0;
}

int file_copy(struct bio_dev *dev, uint64_t off, struct bio_dev *from, uint64_t from_off, uint64_t len)
{
	struct file_dev *f = file_of(dev), *s = file_of(from);

	if (from->ops->copy != file_copy)
		return -EOPNOTSUPP;
	if (f->sg && s->sg)
		return sg_copy(f->sg, off, s->sg, from_off, len);
	return dev->info.is_block_device || from->info.is_block_device ? -EOPNOTSUPP :
	       clone_range(f, off, s, from_off, len);
}
