/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Preallocation (to-be-zeroed or zeroed), holes punched, ranges zeroed. */
#include "vmfs/fs/bulk.h"
#include "vmfs/fs/esxi/disk_flags.h"
#include "vmfs/fs/esxi/lfb.h"
#include "vmfs/fs/fs_priv.h"

/* Blocks allocated by one operation: their addresses are at most a few sectors of pointer blocks. */
#define STEP_BLOCKS 512u

/* A step ends with its pointer block, so that bmap_add_tables() comes before the next one. */
static uint32_t step_blocks(const struct vmfs_geom *g, uint64_t n, uint64_t end)
{
	return (uint32_t)min_u64(min_u64(end - n, STEP_BLOCKS), g->pb_len - n % g->pb_len);
}

/* A large allocation takes the free blocks in order from block @goal on, as bulk_prepare_alloc() expects. */
static int reserve_in_order(const struct vmfs_fd *fd, uint64_t goal, uint32_t want, struct fresh *f, struct err *err)
{
	const uint32_t per_cluster = f->r->h.r_per_c;
	uint32_t got = 0;
	const int rc = res_reserve(f->r->fs, f->r, fd, goal / per_cluster, (uint32_t)(goal % per_cluster), want,
				   &f->cluster, &f->first, &got, err);

	f->count = got;
	f->block = f->cluster * per_cluster + f->first;
	return rc;
}

/* Fill holes in blocks [n, end). */
static int allocate(struct vmfs_inode *inode, uint64_t n, uint64_t end, bool eager,
		    const struct progress *progress, struct err *err)
{
	struct vmfs_fs *fs = inode->fs;
	struct res *r = &fs->res[VMFS_RES_FB];
	const uint64_t start = n;
	uint64_t goal = UINT64_MAX;
	uint64_t stop = n, prepared = n;        /* the ends of the current hole, and of its prepared part */
	bool tried = false, large = false;
	int rc = 0;

	while (n < end) {
		struct vmfs_fd fd;
		struct fresh f;

		if (!progress_report(progress, "allocating", (n - start) * fs->g.bs,
				     (end - start) * fs->g.bs, "bytes"))
			return err_set(err, ERR_INTERRUPTED, "allocation was stopped");
		inode_fd(inode, &fd);
		rc = bmap_next(inode, &fd, n, end, true, &n, err);
		if (rc || n >= end)
			break;
		if (n >= stop)
			rc = bmap_next(inode, &fd, n, end, false, &stop, err);
		large |= stop - n > REGION_BLOCKS;
		/* Zeroing takes so long that locks taken ahead would be released again. */
		if (!rc && !eager && large && n >= prepared)
			prepared = n + bulk_prepare_alloc(fs, goal / r->h.r_per_c, stop - n);
		if (!rc && !eager)
			rc = bmap_add_tables(inode, n, stop, err);
		f = (struct fresh){ .n = n, .r = r, .tbz = !eager };
		if (!rc && large)
			rc = reserve_in_order(&fd, goal, step_blocks(&fs->g, n, stop), &f, err);
		else if (!rc)
			rc = region_reserve(inode, &fd, step_blocks(&fs->g, n, stop), &f, err);
		if (op_retry_space(fs, rc, &tried)) {
			rc = 0;
			continue;
		}
		if (rc)
			break;
		if (eager) {
			rc = data_zero(fs, f.block << fs->g.bs_shift, f.count << fs->g.bs_shift, err);
			if (rc) {
				res_unreserve(r, f.cluster, f.first, (uint32_t)f.count);
				break;
			}
		}
		rc = file_link(inode, &f, err);
		if (op_retry_space(fs, rc, &tried)) {
			rc = 0;
			continue;
		}
		if (rc)
			break;
		n += f.count;
		goal = f.block + f.count;
	}
	return rc;
}

/* To-be-zeroed blocks in [n, end) get their zeroes on disk and lose the mark. */
static int clear_tbz(struct vmfs_inode *inode, uint64_t n, uint64_t end, struct err *err)
{
	struct vmfs_fd fd, *ofd;
	int rc = 0;

	inode_fd(inode, &fd);
	while (!rc && n < end && fd.num_tbz) {
		uint64_t raw, voff, count;
		struct vmfs_addr a;
		struct op op;

		rc = bmap_run(inode, &fd, n, min_u64(end - n, STEP_BLOCKS), &raw, &voff, &a, &count,
			      err);
		if (rc)
			break;
		if (raw && a.tbz && !bmap_tbz_whole(&a))
			return err_set(err, ERR_UNSUPPORTED, "block %llu is marked to be zeroed in part",
				       (unsigned long long)n);
		if (raw && a.tbz) {
			rc = data_zero(inode->fs, voff, count * fd.block_size, err);
			if (!rc)
				rc = op_begin(inode->fs, 64, &op, err);
			if (rc)
				break;
			rc = op_get_fd(&op, inode, &ofd, err);
			for (uint64_t i = 0; !rc && i < count; i++) {
				struct vmfs_addr b = a;

				b.tbz = false;
				b.tbz_map = 0;
				if (a.type == VMFS_ADDR_FB)
					b.block += i;
				else    /* all entries of a large block have one address */
					b.block = (voff + i * fd.block_size) >> op.fs->g.lfb_shift;
				rc = bmap_set(&op, inode, ofd, n + i,
					      vmfs_addr_encode(&op.fs->g, &b), err);
			}
			if (!rc) {
				ofd->num_tbz -= min_u64(ofd->num_tbz, count);
				md_txn_needs_data_flush(op.t);
				rc = op_put_fd(&op, inode, err);
			}
			rc = op_end(&op, rc, err);
		}
		n += count;
	}
	return rc;
}

/* Zero the allocated, not to-be-zeroed parts of [off, end). */
static int zero_data(struct vmfs_inode *inode, uint64_t off, uint64_t end, struct err *err)
{
	struct vmfs_fd fd;
	int rc = 0;

	inode_fd(inode, &fd);
	while (!rc && off < end) {
		uint64_t n = off >> fd.block_shift, skew = off & (fd.block_size - 1);
		uint64_t raw, voff, count, part;
		struct vmfs_addr a;

		rc = bmap_run(inode, &fd, n, div_up(end, fd.block_size) - n, &raw, &voff, &a, &count,
			      err);
		if (rc)
			break;
		part = min_u64(end - off, count * fd.block_size - skew);
		if (raw && a.cow)
			rc = err_set(err, ERR_UNSUPPORTED, "block %llu is shared (copy-on-write)",
				     (unsigned long long)n);
		else if (raw && !a.tbz)
			rc = data_zero(inode->fs, voff + skew, part, err);
		off += part;
	}
	return rc;
}

int file_zero_beyond_end(struct vmfs_inode *inode, uint64_t to, struct err *err)
{
	struct vmfs_fd fd;

	inode_fd(inode, &fd);
	if (fd.zla == VMFS_ZLA_RESIDENT)
		return 0;
	return zero_data(inode, fd.length, to, err);
}

/* Free the whole blocks [n, end). */
static int punch_blocks(struct vmfs_inode *inode, uint64_t n, uint64_t end, struct err *err)
{
	int rc = 0;

	while (!rc && n < end) {
		struct vmfs_fd now, *fd;
		struct op op;

		inode_fd(inode, &now);
		rc = bmap_next(inode, &now, n, end, false, &n, err);
		if (rc || n >= end)
			break;
		rc = op_begin(inode->fs, MD_TXN_MAX_SECTORS, &op, err);
		if (rc)
			break;
		rc = op_get_fd(&op, inode, &fd, err);
		while (!rc && n < end && md_txn_sectors(op.t) + 32 < md_txn_most(inode->fs->md)) {
			uint64_t raw;

			rc = bmap_get(inode, op.t, fd, n, &raw, err);
			if (!rc && !raw)
				break;
			if (!rc)
				rc = bmap_free_block(&op, inode, fd, raw, false, err);
			if (!rc)
				rc = bmap_set(&op, inode, fd, n, 0, err);
			n++;
		}
		if (!rc) {
			disk_flags_after_punch(&op.fs->g, fd);
			fd->mtime = fd->ctime = op.now;
			rc = op_put_fd(&op, inode, err);
		}
		rc = op_end(&op, rc, err);
	}
	return rc;
}

static int zero_resident(struct vmfs_inode *inode, uint64_t off, uint64_t end, struct err *err)
{
	static const uint8_t zeroes[VMFS_FD_BYTES_MAX];
	struct vmfs_fd *fd;
	struct op op;
	int rc;

	if (off >= end)
		return 0;
	rc = op_begin(inode->fs, 16, &op, err);
	if (rc)
		return rc;
	rc = op_get_fd(&op, inode, &fd, err);
	if (!rc)
		rc = md_write(op.t, inode->fd_voff, fd_data_voff(inode, off), zeroes, end - off, err);
	if (!rc) {
		fd->mtime = fd->ctime = op.now;
		rc = op_put_fd(&op, inode, err);
	}
	return op_end(&op, rc, err);
}

/* wmtx held.  Zeroes inside the length; with @free_blocks also what is allocated beyond it goes. */
static int punch(struct vmfs_inode *inode, uint64_t off, uint64_t end, bool free_blocks,
		 struct err *err)
{
	uint64_t first, last, zero_end;
	struct vmfs_fd fd;
	int rc;

	inode_fd(inode, &fd);
	zero_end = min_u64(end, fd.length);
	if (fd.zla == VMFS_ZLA_RESIDENT)
		return zero_resident(inode, off, zero_end, err);
	end = free_blocks ? min_u64(end, bmap_capacity(&inode->fs->g, fd.zla, fd.block_size))
			  : zero_end;
	first = div_up(off, fd.block_size);
	last = end >> fd.block_shift;
	if (end >= fd.length)           /* the block with the end of the file is whole, too */
		last = max_u64(last, div_up(fd.length, fd.block_size));
	if (free_blocks && first < last) {
		rc = bmap_check_free(inode, &fd, first, last, err);
		if (rc)
			return rc;
	}
	pthread_rwlock_wrlock(&inode->io);
	if (!free_blocks || first >= last) {
		rc = zero_data(inode, off, zero_end, err);
	} else {
		rc = zero_data(inode, off, min_u64(first << fd.block_shift, zero_end), err);
		if (!rc)
			rc = lfb_split_file(inode, first, last, err);
		if (!rc)
			rc = punch_blocks(inode, first, last, err);
		if (!rc)
			rc = zero_data(inode, last << fd.block_shift, zero_end, err);
	}
	pthread_rwlock_unlock(&inode->io);
	return rc;
}

static int preallocate(struct vmfs_inode *inode, uint64_t off, uint64_t end, bool eager,
		       const struct progress *progress, struct err *err)
{
	struct vmfs_fd fd;
	int rc = file_ensure_class(inode, end, err);

	if (rc)
		return rc;
	inode_fd(inode, &fd);
	if (fd.zla == VMFS_ZLA_RESIDENT)
		return 0;
	if (fd.zla == VMFS_ZLA_SB) {
		/* only whole file blocks are preallocated: the class above has them */
		rc = file_ensure_class(inode, fd.block_size + 1, err);
		if (rc)
			return rc;
		inode_fd(inode, &fd);
	}
	rc = allocate(inode, off >> fd.block_shift, div_up(end, fd.block_size), eager, progress, err);
	if (!rc && eager) {
		pthread_rwlock_wrlock(&inode->io);
		rc = clear_tbz(inode, off >> fd.block_shift, div_up(end, fd.block_size), err);
		pthread_rwlock_unlock(&inode->io);
	}
	return rc;
}

static int fallocate_run(struct vmfs_inode *inode, unsigned flags, uint64_t off, uint64_t len,
			 const struct progress *progress, struct err *err)
{
	const bool keep = flags & VMFS_FALLOC_KEEP_SIZE;
	TURN_AUTO use = { 0 };
	struct vmfs_fd fd;
	uint64_t end;
	int rc = inode_check_writable(inode, err);

	if (!rc)
		rc = inode_enter_write(&use, inode, err);
	if (rc)
		return rc;
	if (inode->type != VMFS_FD_FILE)
		return err_set(err, ERR_NOT_PERMITTED, "object %#x is not a regular file", inode->id);
	if (!len || ((flags & VMFS_FALLOC_PUNCH_HOLE) && !keep))
		return err_set(err, ERR_INVALID, "fallocate: length 0, or a hole that changes the size");
	if (add_overflow(off, len, &end) || end > inode->fs->g.max_file_bytes)
		return err_set(err, ERR_TOO_BIG, "a file holds at most %llu bytes",
			       (unsigned long long)inode->fs->g.max_file_bytes);
	pthread_mutex_lock(&inode->wmtx);
	rc = file_finish_cut(inode, err);
	if (!rc && !off && !(flags & (VMFS_FALLOC_PUNCH_HOLE | VMFS_FALLOC_ZERO_RANGE)))
		rc = disk_flags_before_preallocation(inode, err);
	if (rc)
		goto out;
	if (flags & (VMFS_FALLOC_PUNCH_HOLE | VMFS_FALLOC_ZERO_RANGE))
		rc = punch(inode, off, end, flags & VMFS_FALLOC_PUNCH_HOLE, err);
	else
		rc = preallocate(inode, off, end, flags & VMFS_FALLOC_EAGER_ZERO, progress, err);
	inode_fd(inode, &fd);
	if (!rc && !keep && end > fd.length)
		rc = file_truncate(inode, end, err);
	if (!rc && !(flags & (VMFS_FALLOC_PUNCH_HOLE | VMFS_FALLOC_ZERO_RANGE)))
		rc = disk_flags_after_preallocation(inode, err);
out:
	pthread_mutex_unlock(&inode->wmtx);
	if (rc)
		err_wrap(err, "allocating in object %#x", inode->id);
	return rc;
}

int native_fallocate(struct vmfs_inode *inode, unsigned flags, uint64_t off, uint64_t len,
		     const struct progress *progress, struct err *err)
{
	const int rc = vmfs_await_stream(inode, err);

	return rc ? rc : (int)COH_RUN(inode->fs, err, fallocate_run(inode, flags, off, len, progress, err));
}
