/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* What of a file's disk isn't for the ring, as plain calls. */
#include "mount/vdisk/vdisk_file_priv.h"

#include <string.h>

#include "common/checked.h"
#include "common/clock.h"
#include "common/log.h"
#include "common/mem.h"

/* Ask the volume. */
static int ask(struct file_disk *f, uint64_t block, unsigned n, bool write, uint64_t *off)
{
	uint64_t at = block << f->block_shift, bytes = atomic_load(&f->d.bytes), dev_off;
	struct bio_dev *dev;
	size_t len;
	int rc, number;

	(void)n;
	if (at >= bytes)
		return -EAGAIN;
	len = (size_t)min_u64(f->file_block, bytes - at);
	rc = write ? vmfs_write_begin(f->inode, len, at, &dev, &dev_off) :
		     vmfs_read_begin(f->inode, len, at, &dev, &dev_off);
	if (rc < 0)
		return -EAGAIN;
	if (rc) {
		*off = PLACE_KNOWN | PLACE_HOLE;
		return 1;
	}
	vmfs_read_end(f->inode);
	if (write && !file_is_committed(f, at, 1))
		return -EAGAIN;
	number = file_dev_number(f, dev);
	if (number < 0 || dev_off & PLACE_BITS)
		return -EAGAIN;
	*off = dev_off | PLACE_KNOWN | (write ? PLACE_WRITE : 0) | (uint64_t)number << PLACE_DEV_SHIFT;
	return 1;
}

static int do_read(struct file_disk *f, struct vdisk_req *r, struct err *err)
{
	uint64_t off = r->off;

	for (int i = 0; i < r->iovcnt; i++) {
		const struct iovec *v = &r->iov[i];
		ssize_t n = vmfs_read(f->inode, v->iov_base, v->iov_len, off, err);

		if (n < 0)
			return (int)n;
		if ((size_t)n < v->iov_len)
			return err_set(err, ERR_SHORT_IO, "the file has become shorter");
		off += v->iov_len;
	}
	if (vmfs_lease(f->fs) != VMFS_LEASE_OK)
		return err_set(err, ERR_FENCED, "this host's lease has lapsed: the data read was discarded");
	return 0;
}

static int put(struct file_disk *f, const uint8_t *p, size_t len, uint64_t off, struct err *err)
{
	while (len) {
		ssize_t n = vmfs_write(f->inode, p, len, off, err);

		if (n <= 0)
			return n ? (int)n : -EIO;
		p += n;
		off += (uint64_t)n;
		len -= (size_t)n;
	}
	return 0;
}

/* Is all of @r in blocks that are there already, and will be? */
static bool is_there(struct file_disk *f, const struct vdisk_req *r)
{
	uint64_t off = r->off, len = r->len;

	while (len) {
		uint64_t n = min_u64(len, f->file_block - (off & (f->file_block - 1))), dev_off;
		struct bio_dev *dev;

		if (vmfs_write_begin(f->inode, (size_t)n, off, &dev, &dev_off))
			return false;
		vmfs_read_end(f->inode);
		off += n;
		len -= n;
	}
	return file_is_committed(f, r->off, r->len);
}

/* Unlike is_there(), this reads the block map if necessary. */
static bool needs_block(struct file_disk *f, const struct vdisk_req *r)
{
	struct vmfs_extent e;

	return vmfs_map(f->inode, r->off + r->len - 1, 1, &e, 1, NULL) == 1 && e.kind != VMFS_EXT_DATA;
}

static void count_range(struct file_disk *f, uint64_t off, uint64_t len, bool pending)
{
	uint64_t first, n;

	file_gens(f, off, len, &first, &n);
	for (uint64_t i = 0; i < n; i++)
		atomic_fetch_add(&f->pending[(first + i) % FILE_GENS], pending ? 1 : UINT32_MAX);
}

static void count_pending(struct file_disk *f, struct work *w, bool pending)
{
	if (w->pending != pending)
		count_range(f, w->r->off, w->r->len, pending);
	w->pending = pending;
}

bool file_gather(const struct vdisk_req *r, uint8_t *buf)
{
	if (r->iovcnt <= 1 || r->len > GATHER_BYTES)
		return false;
	for (int i = 0; i < r->iovcnt; i++) {
		memcpy(buf, r->iov[i].iov_base, r->iov[i].iov_len);
		buf += r->iov[i].iov_len;
	}
	return true;
}

/*
 * A machine outlives this process, and doesn't know that something volatile is lost with it: what changes the
 * map of blocks is committed before the machine is told that it is done.
 */
static int do_write(struct file_disk *f, struct work *w, uint8_t *buf, struct err *err)
{
	struct vdisk_req *r = w->r;
	uint64_t off = r->off;
	int rc = 0;

	if (!is_there(f, r))
		count_pending(f, w, true);
	if (w->pending && !(r->flags & VDISK_FUA) && needs_block(f, r)) {
		behind_note_allocation(&f->behind);
		if (file_log_write(f, w)) {
			count_pending(f, w, false);
			return 0;
		}
	}

	if (file_gather(r, buf)) {      /* one write of a new block, instead of many to parts of it */
		rc = put(f, buf, (size_t)r->len, off, err);
	} else {
		for (int i = 0; i < r->iovcnt && !rc; i++) {
			rc = put(f, r->iov[i].iov_base, r->iov[i].iov_len, off, err);
			off += r->iov[i].iov_len;
		}
	}
	/* Holes have become blocks, also if not all of them.  Nobody writes there before it is known. */
	file_moved(f, r->off, r->len);
	if (w->pending) {               /* also what came before an error */
		int rc2 = vmfs_fsync(f->inode, true, rc ? NULL : err);

		if (!rc2)               /* else they aren't relied on any more */
			count_pending(f, w, false);
		rc = rc ? rc : rc2;
	}
	return rc;
}

static int store(void *ctx, struct vmfs_piece *pieces, unsigned n, struct err *err)
{
	struct file_disk *f = ctx;
	int rc, committed;

	for (unsigned i = 0; i < n; i++)
		count_range(f, pieces[i].off, pieces[i].len, true);
	rc = vmfs_write_many(f->inode, pieces, n, err);
	committed = vmfs_commit(f->inode, rc ? NULL : err);
	for (unsigned i = 0; i < n; i++) {
		file_moved(f, pieces[i].off, pieces[i].len);
		if (!committed)
			count_range(f, pieces[i].off, pieces[i].len, false);
	}
	return rc ? rc : committed;
}

static int do_discard(struct file_disk *f, struct vdisk_req *r, struct err *err)
{
	uint64_t from = round_up(r->off, f->file_block);
	uint64_t to = round_down(r->off + r->len, f->file_block);

	if (!f->thin || from >= to)
		return 0;               /* a hint */
	return vmfs_fallocate(f->inode, VMFS_FALLOC_KEEP_SIZE | VMFS_FALLOC_PUNCH_HOLE, from, to - from,
			      NULL, err);
}

static int do_zero(struct file_disk *f, struct vdisk_req *r, struct err *err)
{
	unsigned how = r->flags & VDISK_UNMAP && f->thin ? VMFS_FALLOC_PUNCH_HOLE :
							   VMFS_FALLOC_ZERO_RANGE;

	return vmfs_fallocate(f->inode, how | VMFS_FALLOC_KEEP_SIZE, r->off, r->len, NULL, err);
}

static int do_map(struct file_disk *f, struct vdisk_req *r, struct err *err)
{
	struct vmfs_extent e;
	int n = vmfs_map(f->inode, r->off, r->len, &e, 1, err);

	if (n <= 0)
		return n ? n : err_set(err, ERR_RANGE, "beyond the end");
	r->kind = e.kind == VMFS_EXT_HOLE ? VDISK_HOLE :
		  e.kind == VMFS_EXT_TBZ ? VDISK_ZERO : VDISK_DATA;
	r->run = min_u64(e.file_off + e.len - r->off, r->len);
	return 0;
}

static int do_resize(struct file_disk *f, struct vdisk_req *r, struct err *err)
{
	struct vmfs_attr a = { .size = r->len };
	int rc;

	/* requests that were checked against the old size fail by themselves */
	if (r->len < atomic_load(&f->d.bytes))
		atomic_store(&f->d.bytes, r->len);
	rc = vmfs_setattr(f->inode, VMFS_SET_SIZE, &a, err);
	if (!rc)
		atomic_store(&f->d.bytes, r->len);
	return rc;
}

/* What takes blocks away. */
static int do_move(struct file_disk *f, struct vdisk_req *r, struct err *err)
{
	int rc;

	file_move_begin(f);
	switch (r->op) {
	case VDISK_DISCARD:
		rc = do_discard(f, r, err);
		break;
	case VDISK_WRITE_ZEROES:
		rc = do_zero(f, r, err);
		break;
	default:
		rc = do_resize(f, r, err);
	}
	if (!rc)
		rc = vmfs_fsync(f->inode, true, err);
	if (r->op == VDISK_RESIZE)
		file_moved(f, 0, FILE_GENS * (uint64_t)f->file_block);
	else
		file_moved(f, r->off, r->len);
	file_move_end(f);
	return rc;
}

static int work_on(struct file_disk *f, struct work *w, uint8_t *buf, struct err *err)
{
	struct vdisk_req *r = w->r;
	int rc = -EINVAL;

	switch (r->op) {
	case VDISK_READ:
		rc = do_read(f, r, err);
		break;
	case VDISK_WRITE:
		rc = do_write(f, w, buf, err);
		break;
	case VDISK_FLUSH:
		rc = f->d.read_only ? 0 : vmfs_fsync(f->inode, true, err);
		break;
	case VDISK_DISCARD:
	case VDISK_WRITE_ZEROES:
	case VDISK_RESIZE:
		rc = do_move(f, r, err);
		break;
	case VDISK_MAP:
		rc = do_map(f, r, err);
		break;
	}
	if (!rc && r->flags & VDISK_FUA && r->op == VDISK_WRITE)
		rc = vmfs_fsync(f->inode, true, err);
	return rc;
}

static void src_close(struct file_disk *f)
{
	struct vmfs_attr a = { .mtime = (uint32_t)clock_wall_s() };
	struct err err;

	if (atomic_load(&f->written) && vmfs_setattr(f->inode, VMFS_SET_MTIME, &a, &err))
		log_warn("vdisk", "noting the time of the last write: %s", err.msg);
	if (f->d.read_only)
		vmfs_unhold_shared(f->inode);
	else
		vmfs_unhold(f->inode);
	vmfs_unpin(f->inode);
	vmfs_iput(f->inode, 1);
}

const struct file_src file_src_inode = { .ask = ask, .work = work_on, .store = store, .close = src_close };
