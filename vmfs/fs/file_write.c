/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Writing contents.
 *
 * Allocated blocks inside the file's length: straight to the volume, no transaction.  Everything
 * else under wmtx: new blocks are reserved, filled and only then made reachable by an operation
 * (a new block is fully written or zeroed before any pointer to it is committed).
 */
#include "vmfs/fs/file_write.h"
#include "vmfs/fs/unmap.h"

#define BOUNCE_BYTES 4096u
#define RUN_MAX 64u                     /* new blocks made reachable by one operation */

/* A partly written sector is read, changed, written: two writers of one sector must not meet. */
static pthread_mutex_t partial_mtx[64] = { [0 ... 63] = PTHREAD_MUTEX_INITIALIZER };

static int write_partial(struct vmfs_fs *fs, const uint8_t *p, size_t n, uint64_t voff,
			 uint64_t skew, uint64_t s, struct err *err)
{
	_Alignas(4096) uint8_t bounce[BOUNCE_BYTES];
	pthread_mutex_t *m = &partial_mtx[voff / s % ARRAY_LEN(partial_mtx)];
	int rc;

	pthread_mutex_lock(m);
	rc = vmfs_volume_read(fs->vol, bounce, (size_t)s, voff, err);
	if (!rc) {
		if (p)
			memcpy(bounce + skew, p, n);
		else
			memset(bounce + skew, 0, n);
		rc = vmfs_volume_write(fs->vol, bounce, (size_t)s, voff, 0, err);
	}
	pthread_mutex_unlock(m);
	return rc;
}

static int gate(struct vmfs_fs *fs, struct err *err)
{
	return fs_wait_lease(fs, err);
}

/* Metadata does not wait for the I/O budget, because guests may be waiting for its transaction. */
enum put_kind { PUT_DATA, PUT_METADATA };

/* @p NULL: zeroes. */
static int put_once(struct vmfs_fs *fs, enum put_kind kind, const uint8_t *p, uint64_t len, uint64_t voff,
		    struct err *err)
{
	const uint64_t s = vmfs_volume_sector(fs->vol);
	int rc = 0;

	while (!rc && len) {
		uint64_t skew = voff & (s - 1), n;

		if (!skew && len >= s) {
			n = round_down(len, s);
			if (kind == PUT_DATA)
				rc = vmfs_volume_write_data(fs->vol, p, n, voff, err);
			else if (p)
				rc = vmfs_volume_write(fs->vol, p, (size_t)n, voff, 0, err);
			else
				rc = vmfs_volume_zero(fs->vol, voff, n, err);
		} else {
			n = min_u64(len, s - skew);
			rc = write_partial(fs, p, (size_t)n, voff - skew, skew, s, err);
		}
		p = p ? p + n : NULL;
		voff += n;
		len -= n;
	}
	return rc;
}

/* What the device may have done or not is done again when it is back. */
static int put(struct vmfs_fs *fs, enum put_kind kind, const uint8_t *p, uint64_t len, uint64_t voff, struct err *err)
{
	int rc;

	do {
		rc = gate(fs, err);
		if (rc)
			break;
		rc = put_once(fs, kind, p, len, voff, err);
		/* -ESTALE: the lease has lapsed in between */
	} while (rc && (rc == -ESTALE || fs_again(fs, &rc, err)));
	return rc;
}

int data_write(struct vmfs_fs *fs, const void *buf, size_t len, uint64_t voff, struct err *err)
{
	return put(fs, PUT_DATA, buf, len, voff, err);
}

int data_zero(struct vmfs_fs *fs, uint64_t voff, uint64_t len, struct err *err)
{
	return put(fs, PUT_DATA, NULL, len, voff, err);
}

int fs_write_metadata(struct vmfs_fs *fs, const void *buf, uint64_t len, uint64_t voff, struct err *err)
{
	int rc;

	do
		rc = put(fs, PUT_METADATA, buf, len, voff, err);
	while (rc == -ENOSPC && !unmap_supported(fs->vol) && !(rc = fs_wait_space(fs, false, err)));
	return rc;
}

/* ---- what is written ---- */

/* Bytes in memory, or those of another file at @at, which the device copies. */
struct content {
	const uint8_t *p;
	struct vmfs_inode *from;        /* NULL: @p */
	uint64_t at;
};

static struct content behind(struct content c, uint64_t n)
{
	if (c.from)
		c.at += n;
	else
		c.p += n;
	return c;
}

static int put_content(struct vmfs_fs *fs, struct content c, uint64_t len, uint64_t voff, struct err *err)
{
	return c.from ? data_copy(fs, c.from, c.at, len, voff, err) : data_write(fs, c.p, (size_t)len, voff, err);
}

/* ---- allocated blocks ---- */

/* Writes [off, off+len) if all of it is allocated and plain; -EAGAIN: it is not.  io held. */
static int write_in_place(struct vmfs_inode *inode, const struct vmfs_fd *fd, struct content c,
			  size_t len, uint64_t off, size_t *done, struct err *err)
{
	const uint64_t bsz = fd->block_size;

	*done = 0;
	while (len) {
		uint64_t n = off >> fd->block_shift, skew = off & (bsz - 1), raw, voff, count;
		struct vmfs_addr a;
		size_t part;
		int rc;

		rc = bmap_run(inode, fd, n, div_up(skew + len, bsz), &raw, &voff, &a, &count, err);
		if (rc)
			return rc;
		if (!raw || a.tbz || a.cow)
			return -EAGAIN;
		part = (size_t)min_u64(len, count * bsz - skew);
		rc = put_content(inode->fs, c, part, voff + skew, err);
		if (rc)
			return rc;
		c = behind(c, part);
		off += part;
		len -= part;
		*done += part;
	}
	return 0;
}

/* ---- new blocks ---- */

#define PADDED_MAX (64u << 10)

/* Fills a sub-block with one request.  Otherwise each partial sector would be read and written twice. */
static int fill_padded(struct vmfs_fs *fs, uint64_t voff, size_t bytes, const uint8_t *data, size_t from, size_t len,
		       struct err *err)
{
	MEM_AUTO uint8_t *block = mem_aligned(4096, bytes);

	if (!block)
		return err_set(err, ERR_NOMEM, "cannot write a sub-block");
	memset(block, 0, bytes);
	memcpy(block + from, data, len);
	return data_write(fs, block, bytes, voff, err);
}

/* Fill new block contents: what [off, off+len) does not cover is zeroed. */
static int fill(struct vmfs_fs *fs, uint64_t voff, uint64_t bytes, struct content c, uint64_t from,
		uint64_t len, struct err *err)
{
	/* Around a small write, one request zeroes both sides. */
	const bool whole = from && len <= bytes / 8;
	int rc;

	if (!c.from && c.p && bytes <= PADDED_MAX && (from | len) % vmfs_volume_sector(fs->vol))
		return fill_padded(fs, voff, (size_t)bytes, c.p, (size_t)from, (size_t)len, err);
	rc = from ? data_zero(fs, voff, whole ? bytes : from, err) : 0;
	if (!rc)
		rc = put_content(fs, c, len, voff + from, err);
	if (!rc && !whole && from + len < bytes)
		rc = data_zero(fs, voff + from + len, bytes - from - len, err);
	return rc;
}

int file_link(struct vmfs_inode *inode, const struct fresh *f, struct err *err)
{
	struct vmfs_fd *fd;
	struct op op;
	int rc = op_begin(inode->fs, 128, &op, err);

	if (rc) {
		res_unreserve(f->r, f->cluster, f->first, (uint32_t)f->count);
		return rc;
	}
	rc = op_get_fd(&op, inode, &fd, err);
	if (rc)
		res_unreserve(f->r, f->cluster, f->first, (uint32_t)f->count);
	else
		rc = res_take(&op, f->r, fd, f->cluster, f->first, (uint32_t)f->count, err);
	for (uint64_t i = 0; !rc && i < f->count; i++) {
		struct vmfs_addr a = { .type = VMFS_ADDR_FB, .block = f->block + i, .tbz = f->tbz };

		if (fd->zla == VMFS_ZLA_SB)
			a = (struct vmfs_addr){ .type = VMFS_ADDR_SB, .cluster = f->cluster,
						.resource = f->first };
		rc = bmap_set(&op, inode, fd, f->n + i, vmfs_addr_encode(&op.fs->g, &a), err);
	}
	if (!rc) {
		/* Not earlier: on a full thin LUN, each retry of a write would take pool space in another free block. */
		if (f->r->kind == VMFS_RES_FB && !f->zeroed)
			inode->next_block = f->block + f->count;
		fd->num_blocks += f->count;
		fd->new_since_epoch += f->count;
		if (op.fs->g.lfb && f->r->kind == VMFS_RES_FB)
			fd->last_sfb_cluster = (uint32_t)f->cluster;
		if (f->tbz)
			fd->num_tbz += f->count;
		else if (!f->zeroed)
			md_txn_needs_data_flush(op.t);
		fd->ctime = op.now;
		if (f->written)
			fd->mtime = op.now;
		rc = op_put_fd(&op, inode, err);
	}
	return op_end(&op, rc, err);
}

/* A hole of @count blocks at @n, of which [off, off+len) is written. Returns bytes written. */
static ssize_t write_hole(struct vmfs_inode *inode, const struct vmfs_fd *fd, uint64_t n,
			  uint64_t count, struct content c, uint64_t skew, uint64_t len,
			  struct err *err)
{
	struct vmfs_fs *fs = inode->fs;
	bool sb = fd->zla == VMFS_ZLA_SB;
	struct fresh f = { .n = n, .count = 1, .r = &fs->res[sb ? VMFS_RES_SB : VMFS_RES_FB], .written = true };
	uint64_t voff;
	uint32_t got;
	int rc;

	if (sb)
		rc = res_reserve(fs, f.r, fd, UINT64_MAX, 0, 1, &f.cluster, &f.first, &got, err);
	else
		rc = region_reserve(inode, fd, (uint32_t)min_u64(count, RUN_MAX), &f, err);
	if (rc)
		return rc;
	got = (uint32_t)f.count;
	len = min_u64(len, got * fd->block_size - skew);
	if (sb) {
		rc = res_voff(fs, f.r, f.cluster, f.first, &voff, err);
	} else {
		voff = f.block << fs->g.bs_shift;
	}
	if (!rc)
		rc = fill(fs, voff, got * fd->block_size, c, skew, len, err);
	if (rc) {
		res_unreserve(f.r, f.cluster, f.first, got);
		return rc;
	}
	rc = file_link(inode, &f, err);
	return rc ? rc : (ssize_t)len;
}

int file_clear_tbz(struct vmfs_inode *inode, uint64_t n, struct vmfs_addr *a, struct err *err)
{
	struct vmfs_fd *fd;
	struct op op;
	int rc = op_begin(inode->fs, 32, &op, err);

	if (rc)
		return rc;
	a->tbz = false;
	a->tbz_map = 0;
	rc = op_get_fd(&op, inode, &fd, err);
	if (!rc)
		rc = bmap_set(&op, inode, fd, n, vmfs_addr_encode(&op.fs->g, a), err);
	if (!rc) {
		fd->num_tbz -= fd->num_tbz != 0;
		fd->mtime = fd->ctime = op.now;
		md_txn_needs_data_flush(op.t);
		rc = op_put_fd(&op, inode, err);
	}
	return op_end(&op, rc, err);
}

/* The first write to a to-be-zeroed block: zero the rest, clear the mark. */
static ssize_t write_tbz(struct vmfs_inode *inode, const struct vmfs_fd *fdc, uint64_t n,
			 uint64_t voff, struct vmfs_addr *a, struct content c, uint64_t skew,
			 uint64_t len, struct err *err)
{
	int rc;

	len = min_u64(len, fdc->block_size - skew);
	rc = fill(inode->fs, voff, fdc->block_size, c, skew, len, err);
	if (!rc)
		rc = file_clear_tbz(inode, n, a, err);
	return rc ? rc : (ssize_t)len;
}

/* Part of [off, off+len), as much as one step does.  wmtx held, class is big enough. */
static ssize_t write_step(struct vmfs_inode *inode, struct content c, size_t len, uint64_t off,
			  struct err *err)
{
	uint64_t n, skew, raw, voff, count;
	struct vmfs_addr a;
	struct vmfs_fd fd;
	size_t done;
	int rc;

	inode_fd(inode, &fd);
	pthread_rwlock_rdlock(&inode->io);
	rc = write_in_place(inode, &fd, c, len, off, &done, err);
	if (rc && (rc != -EAGAIN || done)) {
		pthread_rwlock_unlock(&inode->io);
		return rc == -EAGAIN ? (ssize_t)done : rc;
	}
	if (!rc) {
		pthread_rwlock_unlock(&inode->io);
		return (ssize_t)done;
	}
	n = off >> fd.block_shift;
	skew = off & (fd.block_size - 1);
	rc = bmap_run(inode, &fd, n, div_up(skew + len, fd.block_size), &raw, &voff, &a, &count, err);
	if (!rc && raw && a.cow)
		rc = err_set(err, ERR_UNSUPPORTED, "block %llu is shared (copy-on-write)",
			     (unsigned long long)n);
	if (!rc && raw && a.tbz && !bmap_tbz_whole(&a))
		rc = err_set(err, ERR_UNSUPPORTED, "block %llu is marked to be zeroed in part",
			     (unsigned long long)n);
	if (!rc) {
		ssize_t r = raw ? write_tbz(inode, &fd, n, voff, &a, c, skew, len, err)
				: write_hole(inode, &fd, n, count, c, skew, len, err);
		pthread_rwlock_unlock(&inode->io);
		return r;
	}
	pthread_rwlock_unlock(&inode->io);
	return rc;
}

/* Length at least @size, mtime now; @resident: content bytes that go into the descriptor. */
static int update_fd(struct vmfs_inode *inode, uint64_t size, const uint8_t *resident, size_t len,
		     uint64_t off, struct err *err)
{
	struct vmfs_fd *fd;
	struct op op;
	int rc = op_begin(inode->fs, 16, &op, err);

	if (rc)
		return rc;
	rc = op_get_fd(&op, inode, &fd, err);
	if (!rc && resident) {
		static const uint8_t zeroes[VMFS_FD_BYTES_MAX];

		if (off > fd->length)
			rc = md_write(op.t, inode->fd_voff, fd_data_voff(inode, fd->length), zeroes,
				      off - fd->length, err);
		if (!rc)
			rc = md_write(op.t, inode->fd_voff, fd_data_voff(inode, off), resident, len,
				      err);
	}
	if (!rc) {
		if (size > fd->length) {
			fd->length = size;
			if (!resident)
				md_txn_needs_data_flush(op.t);
		}
		fd->mtime = fd->ctime = op.now;
		rc = op_put_fd(&op, inode, err);
	}
	return op_end(&op, rc, err);
}

int file_note_write(struct vmfs_inode *inode, uint64_t end, struct err *err)
{
	return update_fd(inode, end, NULL, 0, 0, err);
}

/* No sub-block is left, though file blocks may be: the next class.  True: worth another try. */
static bool without_sub_block(struct vmfs_inode *inode, int rc, struct err *err)
{
	struct vmfs_fd fd;

	inode_fd(inode, &fd);
	return rc == -ENOSPC && (fd.zla == VMFS_ZLA_SB || fd.zla == VMFS_ZLA_RESIDENT) &&
	       file_ensure_class(inode, inode->fs->g.sb_bytes + 1, err) == 0;
}

/* wmtx held */
static ssize_t write_slow(struct vmfs_inode *inode, struct content c, size_t len, uint64_t off,
			  bool append, struct err *err)
{
	uint64_t end = off + len, at = off;
	bool tried = false;
	struct vmfs_fd fd;
	ssize_t n = 0;
	int rc;

	rc = file_finish_cut(inode, err);
	if (rc)
		return rc;
	rc = file_ensure_class(inode, end, err);
	if (rc && !without_sub_block(inode, rc, err))
		return rc;
	inode_fd(inode, &fd);
	if (fd.zla == VMFS_ZLA_RESIDENT) {
		rc = c.from ? err_set(err, ERR_UNSUPPORTED, "object %#x is too short to be copied to", inode->id) :
			      update_fd(inode, end, c.p, len, off, err);
		return rc ? rc : (ssize_t)len;
	}
	if (off > fd.length) {
		rc = file_zero_beyond_end(inode, off, err);
		if (rc)
			return rc;
	}
	while (at < end) {
		n = write_step(inode, behind(c, at - off), (size_t)(end - at), at, err);
		if (n < 0 && (op_retry_space(inode->fs, (int)n, &tried) ||
			      without_sub_block(inode, (int)n, err)))
			continue;
		if (n <= 0)
			break;
		tried = false;
		at += (uint64_t)n;
	}
	/* Waiting for a lock can let another host append, so an append starts over instead of keeping a part. */
	if (at == off || (append && n < 0 && coh_has_conflict(inode->fs)))
		return n;
	/* what was written counts, also when space ran out behind it */
	rc = file_note_write(inode, at, err);
	return rc ? rc : (ssize_t)(at - off);
}

int file_check_write(const struct vmfs_inode *inode, size_t len, uint64_t off, struct err *err)
{
	uint64_t end;
	int rc = inode_check_writable(inode, err);

	if (rc)
		return rc;
	if (inode->type == VMFS_FD_DIR)
		return err_set(err, ERR_IS_DIR, "object %#x is a directory", inode->id);
	if (inode->type != VMFS_FD_FILE)
		return err_set(err, ERR_NOT_PERMITTED, "object %#x is not a regular file", inode->id);
	if (add_overflow(off, len, &end) || end > inode->fs->g.max_file_bytes)
		return err_set(err, ERR_TOO_BIG, "offset %llu + %zu bytes: a file holds at most %llu",
			       (unsigned long long)off, len,
			       (unsigned long long)inode->fs->g.max_file_bytes);
	return 0;
}

/* Inside the length, into blocks that are there.  -EAGAIN: they aren't, or the time is to be noted. */
static int write_at_once(struct vmfs_inode *inode, struct content c, size_t len, uint64_t off,
			 bool turn, struct err *err)
{
	struct vmfs_fd fd;
	size_t done = 0;
	int rc = -EAGAIN;

	pthread_rwlock_rdlock(&inode->io);
	inode_fd(inode, &fd);
	/* The file is held: the time is noted when the turn comes. */
	if (!turn && !atomic_load(&inode->held))
		rc = -EAGAIN;
	else if (fd.zla != VMFS_ZLA_RESIDENT && off + len <= fd.length &&
		 (!turn || fd.mtime == clock_wall_s()))
		rc = write_in_place(inode, &fd, c, len, off, &done, err);
	if (!rc && !turn)
		atomic_store(&inode->touched, true);
	pthread_rwlock_unlock(&inode->io);
	return rc;
}

static ssize_t write_run(struct vmfs_inode *inode, struct content c, size_t len, uint64_t off,
			 struct err *err)
{
	TURN_AUTO use = { 0 };
	ssize_t n;
	int rc = file_check_write(inode, len, off, err);

	if (rc || !len)
		return rc;
	rc = atomic_load(&inode->held) ? inode_enter_data(&use, inode, err) :
					 inode_enter_write(&use, inode, err);
	if (rc)
		return rc;
	rc = write_at_once(inode, c, len, off, use.fs != NULL, err);
	if (rc == -EAGAIN) {
		rc = use.fs ? coh_write(inode->fs, inode->fd_voff, LOCK_TYPE_FD, err) :
			      inode_enter_write(&use, inode, err);
		if (!rc)
			rc = -EAGAIN;
	}
	if (rc != -EAGAIN) {
		if (rc)
			err_wrap(err, "writing object %#x at %llu", inode->id,
				 (unsigned long long)off);
		return rc ? rc : (ssize_t)len;
	}
	pthread_mutex_lock(&inode->wmtx);
	n = write_slow(inode, c, len, off, false, err);
	pthread_mutex_unlock(&inode->wmtx);
	if (n < 0)
		err_wrap(err, "writing object %#x at %llu", inode->id, (unsigned long long)off);
	return n;
}

static ssize_t write_all(struct vmfs_inode *inode, struct content c, size_t len, uint64_t off, struct err *err)
{
	size_t done = 0;
	ssize_t n;

	do {
		n = COH_RUN(inode->fs, err, write_run(inode, behind(c, done), len - done, off + done, err));
		if (n > 0)
			done += (size_t)n;
		/* a part, because another host had what the rest takes? */
	} while (n > 0 && done < len && atomic_load(&inode->fs->crowd));
	return done ? (ssize_t)done : n;
}

ssize_t native_write(struct vmfs_inode *inode, const void *buf, size_t len, uint64_t off,
		     struct err *err)
{
	return write_all(inode, (struct content){ .p = buf }, len, off, err);
}

ssize_t native_copy(struct vmfs_inode *inode, uint64_t off, struct vmfs_inode *from, uint64_t from_off, size_t len,
		    struct err *err)
{
	const uint64_t s = vmfs_volume_sector(inode->fs->vol);
	struct vmfs_extent e;
	int n;

	if (inode == from || inode->fs != from->fs || (off | from_off | len) % s)
		return err_set(err, ERR_UNSUPPORTED, "the device copies whole sectors from one file of a volume to another");
	n = vmfs_map(from, from_off, len, &e, 1, err);
	if (n < 0)
		return n;
	if (!n || e.kind != VMFS_EXT_DATA)
		return err_set(err, ERR_UNSUPPORTED, "object %#x has no data at %llu", from->id,
			       (unsigned long long)from_off);
	len = (size_t)round_down(min_u64(len, e.file_off + e.len - from_off), s);
	return write_all(inode, (struct content){ .from = from, .at = from_off }, len, off, err);
}

static ssize_t append_run(struct vmfs_inode *inode, const void *buf, size_t len, uint64_t *off,
			  struct err *err)
{
	TURN_AUTO use = { 0 };
	struct vmfs_fd fd;
	ssize_t n;
	int rc = inode_enter_write(&use, inode, err);

	if (rc)
		return rc;
	pthread_mutex_lock(&inode->wmtx);
	inode_fd(inode, &fd);
	*off = fd.length;
	rc = file_check_write(inode, len, *off, err);
	n = rc || !len ? rc : write_slow(inode, (struct content){ .p = buf }, len, *off, true, err);
	pthread_mutex_unlock(&inode->wmtx);
	return n;
}

ssize_t native_append(struct vmfs_inode *inode, const void *buf, size_t len, uint64_t *off,
		      struct err *err)
{
	return COH_RUN(inode->fs, err, append_run(inode, buf, len, off, err));
}

int native_fsync(struct vmfs_inode *inode, bool data_only, struct err *err)
{
	struct vmfs_fs *fs = inode->fs;
	uint64_t seq = atomic_load(&inode->seq);

	(void)data_only;                /* the descriptor is in the same batch as the length */
	if (!fs->journaling)
		return 0;
	/* A batch that has not begun to commit flushes the devices after now, and so what was
	 * written to the file before. */
	if (seq > md_durable_seq(fs->md)) {
		bool later = seq == md_running_seq(fs->md);
		int rc = md_sync(fs->md, seq, err);

		if (rc || (later && md_durable_seq(fs->md) >= seq))
			return rc;
	}
	/* All of a directory is in the journal. */
	return inode->type == VMFS_FD_DIR ? 0 : fs_flush(fs, err);
}

int native_commit(struct vmfs_inode *inode, struct err *err)
{
	struct vmfs_fs *fs = inode->fs;
	uint64_t seq = atomic_load(&inode->seq);

	return fs->journaling && seq > md_durable_seq(fs->md) ? md_sync(fs->md, seq, err) : 0;
}
