/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Reading contents: resident, sub-block, file blocks; holes and to-be-zeroed blocks are zeroes. */
#include "vmfs/fs/esxi/replay.h"
#include "vmfs/fs/rescue/catalog_priv.h"
#include "vmfs/fs/stream.h"
#include "vmfs/fs/verify.h"
#include "vmfs/journal/md_contents.h"

#define BOUNCE_BYTES 16384u

int data_read(struct vmfs_fs *fs, void *buf, size_t len, uint64_t voff, struct err *err)
{
	const uint64_t s = vmfs_volume_sector(fs->vol);
	_Alignas(4096) uint8_t bounce[BOUNCE_BYTES];
	uint8_t *p = buf;
	int rc = 0;

	while (!rc && len) {
		uint64_t skew = voff & (s - 1);
		size_t n;

		if (!skew && (len % s == 0 || len > BOUNCE_BYTES)) {
			n = (size_t)round_down(len, s);
			do
				rc = vmfs_volume_read_data(fs->vol, p, n, voff, err);
			while (rc && fs_again(fs, &rc, err));
		} else {
			n = (size_t)min_u64(len, BOUNCE_BYTES - skew);
			rc = fs_read(fs, bounce, (size_t)round_up(skew + n, s), voff - skew, err);
			memcpy(p, bounce + skew, n);
		}
		p += n;
		voff += n;
		len -= n;
	}
	return rc;
}

static int check_readable(struct vmfs_inode *inode, const struct vmfs_fd *fd, struct err *err)
{
	if (vmfs_fd_is_dir(fd))
		return err_set(err, ERR_IS_DIR, "object %#x is a directory", inode->id);
	if (fd->type == VMFS_FD_RDM)
		return rdm_no_content(inode, err);
	return esxi_replay_check_file(inode, err);
}

static bool trusts_holes(const struct vmfs_inode *inode)
{
	const enum inode_holes holes = atomic_load_explicit(&inode->holes, memory_order_relaxed);

	return holes == HOLES_UNCHECKED || holes == HOLES_VERIFIED;
}

/* io held shared */
static int read_mapped(struct vmfs_inode *inode, const struct vmfs_fd *fd, uint8_t *p, size_t len,
		       uint64_t off, uint64_t *places, struct err *err)
{
	const uint64_t bsz = fd->block_size;
	int rc = 0;

	while (!rc && len) {
		uint64_t n = off >> fd->block_shift, skew = off & (bsz - 1), raw, voff, count;
		uint64_t want = div_up(skew + len, bsz);
		struct vmfs_addr a;
		size_t part;

		rc = bmap_run(inode, fd, n, want, &raw, &voff, &a, &count, err);
		if (rc)
			break;
		part = (size_t)min_u64(len, count * bsz - skew);
		if (raw && a.type == VMFS_ADDR_SB) {
			uint64_t piece;

			rc = bmap_piece(inode->fs, &a, skew, &voff, &piece, err);
			if (rc)
				break;
			voff -= skew;
			part = (size_t)min_u64(part, piece);
		}
		*places = *places * 31 + (raw && !a.tbz ? voff + part : 0);
		if (!raw && atomic_load(&inode->holes) == HOLES_DOUBTED)
			rc = err_sys(err, EAGAIN, "the block map is not verified yet");
		else if (!raw && !trusts_holes(inode))
			rc = err_set(err, ERR_CORRUPT, "blocks are missing from the block map, so the hole at byte %llu may "
				     "have held data; %s", (unsigned long long)off, verify_remedy(inode->fs));
		else if (!raw || a.tbz)
			memset(p, 0, part);
		else if (verify_not_overlaid(inode->fs, voff + skew, part, err))
			rc = -EUCLEAN;
		else if (fd->type == VMFS_FD_FILE)
			rc = data_read(inode->fs, p, part, voff + skew, err);
		else            /* a symbolic link's text is metadata, perhaps not in place yet */
			rc = md_read(inode->fs->md, NULL, inode->fd_voff, voff + skew, p, part, err);
		p += part;
		off += part;
		len -= part;
	}
	return rc;
}

/* The turn or a held file, and io shared. */
static int enter_io(struct turn_use *use, struct vmfs_inode *inode, struct err *err)
{
	for (;;) {
		int rc = inode_enter_data(use, inode, err);

		if (rc)
			return rc;
		if (atomic_load(&inode->draining)) {
			pthread_mutex_lock(&inode->drain);
			pthread_mutex_unlock(&inode->drain);
		}
		pthread_rwlock_rdlock(&inode->io);
		if (use->fs || inode_is_kept(inode, false))
			return 0;
		pthread_rwlock_unlock(&inode->io);
	}
}

/* Known only for a small file whose lock this thread's view or sweep has seen without a writer. */
static struct md_version version_of(const struct vmfs_inode *inode, const struct vmfs_fd *fd)
{
	struct vmfs_lock_seen seen;

	if (fd->zla == VMFS_ZLA_RESIDENT || fd->length > MD_CONTENTS_MAX ||
	    (!coh_sweep_find(inode->fs, inode->fd_voff, &seen) && !coh_view_find(inode->fs, inode->fd_voff, &seen)))
		return (struct md_version){ 0 };
	return md_contents_version(inode->fs->md, inode->fd_voff, seen.epoch);
}

/* *@version: that of the data, if it is worth keeping. */
static ssize_t read_run(struct vmfs_inode *inode, void *buf, size_t len, uint64_t off,
			struct md_version *version, uint64_t *places, struct err *err)
{
	TURN_AUTO use = { 0 };
	struct vmfs_fd fd;
	int rc = enter_io(&use, inode, err);

	if (rc)
		return rc;
	inode_fd(inode, &fd);
	*version = version_of(inode, &fd);
	rc = check_readable(inode, &fd, err);
	if (!rc) {
		if (off >= fd.length)
			len = 0;
		len = (size_t)min_u64(len, fd.length - min_u64(off, fd.length));
		if (inode->fs->catalog) {
			rc = vmfs_catalog_read(inode->fs, catalog_file(inode), buf, len, off, err);
		} else if (fd.zla == VMFS_ZLA_RESIDENT) {
			/* the codec has checked length <= fd_data_bytes */
			if (len)
				rc = md_read(inode->fs->md, NULL, inode->fd_voff,
					     fd_data_voff(inode, off), buf, len, err);
		} else if (md_contents_read(inode->fs->md, version, buf, len, off)) {
			version->guard = 0;
		} else {
			if (use.fs)     /* the other sources are validated as metadata is */
				coh_read_content(inode->fs);
			rc = read_mapped(inode, &fd, buf, len, off, places, err);
		}
	}
	pthread_rwlock_unlock(&inode->io);
	if (rc) {
		err_wrap(err, "reading object %#x at %llu", inode->id, (unsigned long long)off);
		return rc;
	}
	rc = turn_check(inode->fs, 0, err);
	if (!rc)
		rc = onlook_check(inode, err);
	return rc ? rc : (ssize_t)len;
}

ssize_t file_read(struct vmfs_inode *inode, void *buf, size_t len, uint64_t off, uint64_t *places, struct err *err)
{
	struct md_version version = { 0 };
	ssize_t n = COH_RUN(inode->fs, err, read_run(inode, buf, len, off, &version, places, err));

	if (n > 0 && !off)
		md_contents_keep(inode->fs->md, &version, buf, (size_t)n);
	if ((n != -EAGAIN && n != -EUCLEAN) || atomic_load(&inode->holes) == HOLES_UNCHECKED)
		return n;
	n = verify_doubted_holes(inode, err);
	return n ? n : COH_RUN(inode->fs, err, read_run(inode, buf, len, off, &version, places, err));
}

ssize_t native_read(struct vmfs_inode *inode, void *buf, size_t len, uint64_t off, struct err *err)
{
	const int rc = vmfs_await_stream(inode, err);
	uint64_t places = 0;

	if (rc)
		return rc;
	/* onlook_check() covers a file that is held for reading. */
	if (!inode->fs->host && !inode->fs->catalog && !atomic_load(&inode->shared))
		return onlook_read(inode, buf, len, off, err);
	return file_read(inode, buf, len, off, &places, err);
}

/* ---- by the caller's own queue ---- */

/* io held shared.  1: zeroes, and no block that would hold them. */
static int map_cached(struct vmfs_inode *inode, bool write, size_t len, uint64_t off, uint64_t *voff)
{
	uint64_t s = vmfs_volume_sector(inode->fs->vol), raw, skew;
	struct vmfs_addr a;
	struct vmfs_fd fd;

	inode_fd(inode, &fd);
	skew = off & (fd.block_size - 1);
	if (fd.type != VMFS_FD_FILE || fd.zla == VMFS_ZLA_RESIDENT || !range_ok(off, len, fd.length) ||
	    len > fd.block_size - skew || ((off | len) & (s - 1)) ||
	    bmap_get(inode, MD_CACHED_ONLY, &fd, off >> fd.block_shift, &raw, NULL))
		return -EAGAIN;
	if (!raw)
		return write || !trusts_holes(inode) ? -EAGAIN : 1;
	if (bmap_resolve(inode, &fd, off >> fd.block_shift, raw, &a, voff, NULL))
		return -EAGAIN;
	if (a.tbz)
		return write ? -EAGAIN : 1;
	*voff += skew;
	if (verify_not_overlaid(inode->fs, *voff, len, NULL))
		return -EAGAIN;
	return write && a.cow ? -EAGAIN : 0;
}

static int begin(struct vmfs_inode *inode, bool write, size_t len, uint64_t off,
		 struct bio_dev **dev, uint64_t *dev_off)
{
	uint64_t voff, run;
	int r;

	/* Without a slot, each read is checked afterwards (onlook.c). */
	if (!len || !inode->fs->host || atomic_load_explicit(&inode->fs->shared, memory_order_relaxed) ||
	    stream_is_behind(inode) || atomic_load(&inode->draining) || pthread_rwlock_tryrdlock(&inode->io))
		return -EAGAIN;
	r = inode_data_valid(inode, write) ? map_cached(inode, write, len, off, &voff) : -EAGAIN;
	if (!r && !vmfs_volume_map(inode->fs->vol, voff, len, dev, dev_off, &run, NULL) && run == len)
		return 0;
	pthread_rwlock_unlock(&inode->io);
	return r == 1 ? 1 : -EAGAIN;
}

int native_read_begin(struct vmfs_inode *inode, size_t len, uint64_t off, struct bio_dev **dev,
		      uint64_t *dev_off)
{
	return begin(inode, false, len, off, dev, dev_off);
}

int native_write_begin(struct vmfs_inode *inode, size_t len, uint64_t off, struct bio_dev **dev,
		       uint64_t *dev_off)
{
	if (inode_check_writable(inode, NULL) || !lkm_lease_ok(inode->fs->host))
		return -EAGAIN;
	return begin(inode, true, len, off, dev, dev_off);
}

bool native_write_touch(struct vmfs_inode *inode)
{
	struct vmfs_fd fd;

	if (atomic_load(&inode->held)) {
		atomic_store(&inode->touched, true);
		return true;
	}
	inode_fd(inode, &fd);
	return fd.mtime == clock_wall_s();
}

void native_read_end(struct vmfs_inode *inode)
{
	pthread_rwlock_unlock(&inode->io);
}

/* ---- where things are ---- */

static int seek_run(struct vmfs_inode *inode, uint64_t off, bool hole, uint64_t *found,
		    struct err *err)
{
	TURN_AUTO use = { 0 };
	struct vmfs_fd fd;
	uint64_t n, end;
	int rc = inode_enter(&use, inode, err);

	if (!rc)
		rc = esxi_replay_check_file(inode, err);
	if (rc)
		return rc;
	pthread_rwlock_rdlock(&inode->io);
	inode_fd(inode, &fd);
	if (off >= fd.length) {
		if (err) {
			err_set(err, ERR_RANGE, "offset %llu is beyond the end of %llu bytes",
				(unsigned long long)off, (unsigned long long)fd.length);
			err->errnum = ENXIO;
		}
		rc = -ENXIO;
	} else if (inode->fs->catalog && fd.type != VMFS_FD_RDM) {
		rc = catalog_seek(inode, off, hole, found);
	} else if (fd.zla == VMFS_ZLA_RESIDENT || fd.type == VMFS_FD_RDM || !trusts_holes(inode)) {
		*found = hole ? fd.length : off;
	} else {
		end = div_up(fd.length, fd.block_size);
		rc = bmap_next(inode, &fd, off >> fd.block_shift, end, hole, &n, err);
		*found = max_u64(off, n << fd.block_shift);
		if (!rc && n == end) {
			*found = fd.length;
			if (!hole)
				rc = -ENXIO;
		} else if (!rc && hole) {
			*found = min_u64(*found, fd.length);
		}
	}
	pthread_rwlock_unlock(&inode->io);
	return rc;
}

static int seek(struct vmfs_inode *inode, uint64_t off, bool hole, uint64_t *found, struct err *err)
{
	int rc = vmfs_await_stream(inode, err);

	if (!rc)
		rc = verify_doubted_holes(inode, err);
	return rc ? rc : (int)COH_RUN(inode->fs, err, seek_run(inode, off, hole, found, err));
}

int native_seek_data(struct vmfs_inode *inode, uint64_t off, uint64_t *found, struct err *err)
{
	return seek(inode, off, false, found, err);
}

int native_seek_hole(struct vmfs_inode *inode, uint64_t off, uint64_t *found, struct err *err)
{
	return seek(inode, off, true, found, err);
}

static int map_run(struct vmfs_inode *inode, uint64_t off, uint64_t len, struct vmfs_extent *ext,
		   int max, struct err *err)
{
	TURN_AUTO use = { 0 };
	struct vmfs_fd fd;
	uint64_t end;
	int n = 0, rc;

	if (add_overflow(off, len, &end))
		return err_set(err, ERR_RANGE, "range beyond 2^64");
	if (inode->fs->catalog)
		return catalog_map(inode, off, end, ext, max);
	rc = inode_enter(&use, inode, err);
	if (!rc)
		rc = esxi_replay_check_file(inode, err);
	if (rc)
		return rc;
	pthread_rwlock_rdlock(&inode->io);
	inode_fd(inode, &fd);
	end = min_u64(end, fd.length);
	if (fd.zla == VMFS_ZLA_RESIDENT) {
		if (off < end && max > 0)
			ext[n++] = (struct vmfs_extent){ .kind = VMFS_EXT_RESIDENT, .file_off = off,
							 .len = end - off };
		off = end;
	}
	while (!rc && off < end && n < max) {
		uint64_t b = off >> fd.block_shift, skew = off & (fd.block_size - 1);
		uint64_t want = div_up(end, fd.block_size) - b, raw, voff = 0, count, left;
		struct vmfs_addr a = { 0 };

		rc = bmap_run(inode, &fd, b, want, &raw, &voff, &a, &count, err);
		left = count * fd.block_size - skew;
		if (!rc && raw && a.type == VMFS_ADDR_SB) {
			rc = bmap_piece(inode->fs, &a, skew, &voff, &left, err);
			voff -= skew;
		}
		if (rc)
			break;
		ext[n] = (struct vmfs_extent){
			.kind = !raw ? VMFS_EXT_HOLE : a.tbz ? VMFS_EXT_TBZ : VMFS_EXT_DATA,
			.file_off = off,
			.len = min_u64(left, end - off),
			.volume_off = raw ? voff + skew : 0,
		};
		off += ext[n++].len;
	}
	pthread_rwlock_unlock(&inode->io);
	if (!rc)
		rc = onlook_check(inode, err);
	return rc ? rc : n;
}

int native_map(struct vmfs_inode *inode, uint64_t off, uint64_t len, struct vmfs_extent *ext, int max,
	       struct err *err)
{
	const int rc = vmfs_await_stream(inode, err);

	return rc ? rc : (int)COH_RUN(inode->fs, err, map_run(inode, off, len, ext, max, err));
}
