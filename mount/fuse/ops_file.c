/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* FUSE: contents of files. */
#include "mount/fuse/locks.h"
#include "mount/state/exports.h"
#include "mount/state/rdm.h"
#include "snapshot/snapshot.h"

#include <fcntl.h>
#include <linux/falloc.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "common/checked.h"
#include "common/mem.h"
#include "mount/fuse/gather.h"
#include "mount/fuse/write_behind.h"
#include "vmfs/ondisk/fmt_fd.h"

#define RA_MIN_STREAK 2u                /* reads in sequence before reading ahead */
#define RA_RETRY_STREAK 16u             /* and before the next attempt, if the file has a writer */
#define CLAIM_MIN_READS 4u              /* that remain; fewer would not repay a read claim */
#define CLAIM_MIN_BYTES 65536u

static int truncate_opened(struct node *n)
{
	struct vmfs_attr a = { .size = 0 };
	int r;

	atomic_fetch_add(&n->wseq, 1);
	r = mnt_said(vmfs_setattr(n->inode, VMFS_SET_SIZE, &a, mnt_err()));
	atomic_fetch_add(&n->wseq, 1);
	return r;
}

static int open_handle(struct mnt *m, struct node *n, enum mnt_made made, struct fuse_file_info *fi)
{
	struct handle *h = mem_zalloc(sizeof(*h));
	int r;

	if (!h)
		return -ENOMEM;
	h->node = n;
	h->eof = UINT64_MAX;
	h->held = made == MNT_MADE_HELD;
	h->writable = (fi->flags & O_ACCMODE) != O_RDONLY;
	r = mnt_share_open(m, h, made, fi);
	if (r) {
		mem_free(h);
		return r;
	}
	node_pin(m, n);
	pthread_mutex_lock(&m->mtx);
	mnt_behind_open(m, h, fi->flags);
	h->next = m->handles;
	if (h->next)
		h->next->prev = h;
	m->handles = h;
	r = exports_has(m->exports, vmfs_inode_id(n->inode)) ? -EBUSY : 0;
	pthread_mutex_unlock(&m->mtx);
	if (r) {
		mnt_file_release(m, h);
		return r;
	}
	vmfs_verify_holes(n->inode);
	fi->fh = (uint64_t)(uintptr_t)h;
#if FUSE_MINOR_VERSION >= 11
	fi->noflush = !m->p.writeback_cache && !m->p.qemu_locks && !h->streams;  /* nothing waits for close */
#endif
	return 0;
}

int mnt_file_open(struct mnt *m, struct node *n, struct fuse_file_info *fi)
{
	int r;

	if (m->info.read_only && (fi->flags & O_ACCMODE) != O_RDONLY)
		return -EROFS;
	do {
		if (mnt_is_exported(m, n))
			return -EBUSY;
		r = fi->flags & O_TRUNC ? truncate_opened(n) : 0;
		if (!r)
			r = open_handle(m, n, MNT_FOUND, fi);
	} while (mnt_share_retry(m, r));
	return r;
}

int mnt_new_file_open(struct mnt *m, struct node *n, bool held, struct fuse_file_info *fi)
{
	return open_handle(m, n, held ? MNT_MADE_HELD : MNT_MADE, fi);
}

void mnt_file_release(struct mnt *m, struct handle *h)
{
	mnt_behind_release(m, h);
	pthread_mutex_lock(&m->mtx);
	if (h->prev)
		h->prev->next = h->next;
	else
		m->handles = h->next;
	if (h->next)
		h->next->prev = h->prev;
	pthread_mutex_unlock(&m->mtx);
	ra_drop(m->ra, h);
	mnt_qemu_locks_release(m, h);
	mnt_flock_release(m, h);
	if (atomic_load(&h->kept))
		vmfs_unhold_shared(h->node->inode);
	mnt_share_release(m, h);
	if (atomic_load(&h->rdm))
		bio_close(atomic_load(&h->rdm)->dev);
	mem_free(atomic_load(&h->rdm));
	node_unpin(m, h->node);
	mem_free(h);
}

static void op_open(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi)
{
	struct mnt *m = req_mnt(req);
	struct node *n = node_find(m, ino);
	int r = n ? mnt_file_open(m, n, fi) : -ESTALE;

	if (r)
		fuse_reply_err(req, -r);
	else if (fuse_reply_open(req, fi) < 0)
		mnt_file_release(m, handle_of(fi));
}

static void op_release(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi)
{
	(void)ino;
	mnt_file_release(req_mnt(req), handle_of(fi));
	fuse_reply_err(req, 0);
}

/* With a write-back cache the kernel has written everything before it asks. */
static void op_flush(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi)
{
	struct mnt *m = req_mnt(req);
	struct handle *h = handle_of(fi);

	(void)ino;
	fuse_reply_err(req, h->streams ? -mnt_behind_close(m, h) : -mnt_qemu_locks_flush(m, h, fi->lock_owner));
}

/* The LUN that the file stands for, opened by the first who reads. */
static const struct rdm *lun_of(struct mnt *m, struct handle *h, struct err *err)
{
	struct rdm *lun = atomic_load(&h->rdm), *none = NULL;

	if (lun)
		return lun;
	lun = mem_zalloc(sizeof(*lun));
	if (!lun || rdm_open(h->node->inode, m->p.sysroot, lun, err)) {
		mem_free(lun);
		return NULL;
	}
	if (atomic_compare_exchange_strong(&h->rdm, &none, lun))
		return lun;
	bio_close(lun->dev);            /* somebody else was first */
	mem_free(lun);
	return none;
}

static ssize_t read_file(struct mnt *m, struct handle *h, void *buf, size_t size, uint64_t off,
			 struct err *err)
{
	ssize_t n = vmfs_read(h->node->inode, buf, size, off, err);
	const struct rdm *lun;

	if (n != -EOPNOTSUPP || !m->p.rdm)
		return n;
	err_clear(err);
	lun = lun_of(m, h, err);
	return lun ? rdm_read(lun, buf, size, off, err) : err->errnum ? -err->errnum : -ENOMEM;
}

static void read_direct(fuse_req_t req, struct handle *h, size_t size, uint64_t off)
{
	size_t bufsize;
	char *buf = mnt_worker_buf(&bufsize);
	MEM_AUTO char *big = NULL;
	ssize_t n;

	if (size > bufsize)             /* more than was agreed on with the kernel */
		buf = big = mem_buffer(MNT_PAGE, size);
	n = buf ? mnt_said_n(read_file(req_mnt(req), h, buf, size, off, mnt_err())) : -ENOMEM;
	atomic_fetch_sub(&h->inflight, 1);
	if (n < 0)
		fuse_reply_err(req, (int)-n);
	else
		fuse_reply_buf(req, buf, (size_t)n);
}

/* No other host changes the file. */
static bool may_read_ahead(struct mnt *m, struct handle *h)
{
	return !atomic_load(&m->uncached) && (!h->direct || atomic_load(&h->held));
}

/* Other hosts can change the file, so each use of the read-ahead needs its version. */
static bool may_read_versioned(const struct mnt *m, struct handle *h, unsigned streak)
{
	/* A backup or clone reads chosen ranges of a disk, most of them short. */
	const unsigned least = atomic_load(&h->kept) ? RA_RETRY_STREAK : RA_MIN_STREAK;

	return m->shared && streak >= least && (atomic_load(&h->version) || (streak - least) % RA_RETRY_STREAK == 0);
}

/* As ra_read().  A change or a miss suspends the read-ahead, which would be wasted beside a busy writer. */
static ssize_t read_versioned(struct mnt *m, struct handle *h, uint64_t off, size_t size, struct ra_piece piece[2],
			      int *npieces)
{
	const uint64_t before = atomic_load(&h->version);
	ssize_t n = -EAGAIN;
	struct vmfs_attr a;
	uint64_t version;
	bool claim;

	vmfs_attr_known(h->node->inode, &a);
	if (!before && off + size >= a.size)
		return n;
	claim = a.size >= CLAIM_MIN_BYTES && off + CLAIM_MIN_READS * size <= a.size;
	version = vmfs_content_version(h->node->inode, claim);
	if (version && (!before || version == before))
		n = ra_read(m->ra, h, version, off, size, piece, npieces);
	atomic_store(&h->version, n < 0 ? 0 : version);
	return n;
}

bool mnt_read_is_streaming(struct mnt *m, struct handle *h, uint64_t off)
{
	const unsigned streak = atomic_load(&h->streak) + 1;

	return atomic_load(&h->inflight) == 0 && atomic_load(&h->next_off) == off && streak >= RA_MIN_STREAK &&
	       (may_read_ahead(m, h) || may_read_versioned(m, h, streak));
}

unsigned mnt_read_note(struct handle *h, uint64_t off, size_t size, bool *alone)
{
	const int others = atomic_fetch_add(&h->inflight, 1);
	const bool seq = atomic_exchange(&h->next_off, off + size) == off;

	*alone = others == 0;
	/* The kernel's own read-ahead has two requests in flight.  With more, each burst would read its data twice. */
	if (seq && others < 2)
		return atomic_fetch_add(&h->streak, 1) + 1;
	atomic_store(&h->streak, 0);
	return 0;
}

static void op_read(fuse_req_t req, fuse_ino_t ino, size_t size, off_t offset,
		    struct fuse_file_info *fi)
{
	struct mnt *m = req_mnt(req);
	struct handle *h = handle_of(fi);
	uint64_t off = (uint64_t)offset;
	struct ra_piece piece[2];
	bool alone;
	unsigned streak = mnt_read_note(h, off, size, &alone);
	int np = 0;
	ssize_t n = -EAGAIN;

	(void)ino;
	/* One request at a time and in sequence: the reader waits for each.  Then the device works
	 * ahead; several requests at once keep it busy themselves. */
	if (alone && streak >= RA_MIN_STREAK && may_read_ahead(m, h))
		n = ra_read(m->ra, h, 0, off, size, piece, &np);
	else if (alone && may_read_versioned(m, h, streak))
		n = read_versioned(m, h, off, size, piece, &np);
	/* The reply may be followed by a release at once: nothing of the handle after it. */
	if (n == -EAGAIN || (n == -EOPNOTSUPP && m->p.rdm)) {
		read_direct(req, h, size, off);
		return;
	}
	atomic_fetch_sub(&h->inflight, 1);
	if (n < 0) {
		fuse_reply_err(req, (int)-n);
	} else {
		struct iovec iov[2];

		for (int i = 0; i < np; i++)
			iov[i] = (struct iovec){ piece[i].buf, piece[i].len };
		fuse_reply_iov(req, iov, np);
		ra_put(m->ra, piece, np, off + (uint64_t)n);
	}
}

static void op_write(fuse_req_t req, fuse_ino_t ino, const char *buf, size_t size, off_t off,
		     struct fuse_file_info *fi)
{
	struct handle *h = handle_of(fi);
	struct node *n = h->node;
	const bool appends = h->direct && req_mnt(req)->shared && (fi->flags & O_APPEND);
	const bool streams = mnt_behind_allows(h, fi);
	uint64_t end;
	ssize_t r = appends || fi->writepage ? 0 : mnt_qemu_locks_write(req, h);

	(void)ino;
	if (!r && !streams)
		r = vmfs_await_stream(n->inode, NULL);
	if (r) {
		fuse_reply_err(req, (int)-r);
		return;
	}
	atomic_fetch_add(&n->wseq, 1);
	/* A stale mapped page must not overwrite what another host has appended. */
	if (fi->writepage && h->direct && !vmfs_is_held(n->inode))
		r = -EIO;
	else if (streams)
		r = mnt_behind_write(h, buf, size, (uint64_t)off);
	else if (appends)
		r = mnt_said_n(vmfs_append(n->inode, buf, size, &end, mnt_err()));
	else if (atomic_load(&h->by_device) && !fi->writepage)
		r = mnt_said_n(mnt_gather_write(n->inode, buf, size, (uint64_t)off, mnt_err()));
	else
		r = mnt_said_n(vmfs_write(n->inode, buf, size, (uint64_t)off, mnt_err()));
	atomic_fetch_add(&n->wseq, 1);
	if (h->direct)
		atomic_store(&n->bypassed, true);
	if (r < 0)
		fuse_reply_err(req, (int)-r);
	else
		fuse_reply_write(req, (size_t)r);
}

static void op_fsync(fuse_req_t req, fuse_ino_t ino, int datasync, struct fuse_file_info *fi)
{
	int r = mnt_behind_sync(req_mnt(req), handle_of(fi));

	(void)ino;
	if (!r)
		r = mnt_said(vmfs_fsync(handle_of(fi)->node->inode, datasync != 0, mnt_err()));
	fuse_reply_err(req, -r);
}

static void op_fallocate(fuse_req_t req, fuse_ino_t ino, int mode, off_t off, off_t len,
			 struct fuse_file_info *fi)
{
	struct node *n = handle_of(fi)->node;
	unsigned flags = 0;
	int r;

	(void)ino;
	if (mode & ~(FALLOC_FL_KEEP_SIZE | FALLOC_FL_PUNCH_HOLE | FALLOC_FL_ZERO_RANGE))
		r = -EOPNOTSUPP;
	else
		r = mnt_qemu_locks_write(req, handle_of(fi));
	if (r) {
		fuse_reply_err(req, -r);
		return;
	}
	if (mode & FALLOC_FL_KEEP_SIZE)
		flags |= VMFS_FALLOC_KEEP_SIZE;
	if (mode & FALLOC_FL_PUNCH_HOLE)
		flags |= VMFS_FALLOC_PUNCH_HOLE;
	if (mode & FALLOC_FL_ZERO_RANGE)
		flags |= VMFS_FALLOC_ZERO_RANGE;
	atomic_fetch_add(&n->wseq, 1);
	r = mnt_said(vmfs_fallocate(n->inode, flags, (uint64_t)off, (uint64_t)len, NULL, mnt_err()));
	atomic_fetch_add(&n->wseq, 1);
	fuse_reply_err(req, -r);
}

#define COPY_MAX ((uint64_t)32 << 20)   /* at once: this worker has other things to do */

/* By the device.  Where that can't be, EOPNOTSUPP has the kernel make a copy by itself, of zeroes, too; after
 * SNAP_IOC_OFFLOAD the caller gets EINVAL instead.  It has written back what it had of both files. */
static void op_copy_file_range(fuse_req_t req, fuse_ino_t ino, off_t off_in, struct fuse_file_info *fi_in,
			       fuse_ino_t ino_out, off_t off, struct fuse_file_info *fi, size_t len, int flags)
{
	struct node *from = handle_of(fi_in)->node, *n = handle_of(fi)->node;
	struct mnt *m = req_mnt(req);
	/* among several hosts nobody else changes the source meanwhile; alone that costs nothing */
	const bool hold = m->shared && !vmfs_turn_is_quiet(m->fs);
	size_t done = 0;
	ssize_t r = mnt_qemu_locks_write(req, handle_of(fi));

	(void)ino;
	(void)ino_out;
	if (!r)
		r = vmfs_await_stream(n->inode, NULL);
	if (r) {
		fuse_reply_err(req, (int)-r);
		return;
	}
	r = -EOPNOTSUPP;
	len = (size_t)round_down(min_u64(len, COPY_MAX), MNT_PAGE);
	if (!flags && len && (!hold || !vmfs_hold_shared(from->inode, NULL))) {
		atomic_fetch_add(&n->wseq, 1);
		do {
			r = vmfs_copy(n->inode, (uint64_t)off + done, from->inode, (uint64_t)off_in + done,
				      len - done, mnt_err());
			done += r > 0 ? (size_t)r : 0;
		} while (r > 0 && done < len);
		atomic_fetch_add(&n->wseq, 1);
		if (hold)
			vmfs_unhold_shared(from->inode);
		r = r == -EOPNOTSUPP ? r : mnt_said_n(r);
	}
	if (r == -EOPNOTSUPP && handle_of(fi)->by_device)
		r = -EINVAL;
	if (done)
		fuse_reply_write(req, done);
	else
		fuse_reply_err(req, (int)-r);
}

/*
 * If a file has too few blocks for its size but shows no hole, as a damaged file or an RDM does, GNU tar scans it and
 * takes a read error for zeroes.  With an empty hole after the first sector, it reports the error.
 */
static uint64_t first_hole(struct vmfs_inode *inode, uint64_t found)
{
	struct vmfs_attr a;

	vmfs_attr_known(inode, &a);
	if (a.type == VMFS_T_FILE && a.zla == VMFS_ZLA_RESIDENT)
		return found;
	return found == a.size && a.allocated_bytes < a.size ? min_u64(found, 512) : found;
}

static void op_lseek(fuse_req_t req, fuse_ino_t ino, off_t off, int whence,
		     struct fuse_file_info *fi)
{
	struct mnt *m = req_mnt(req);
	struct node *n = handle_of(fi)->node;
	uint64_t found = 0;
	int r = -EINVAL;

	/* The kernel doesn't write its cache back before it asks: make it. */
	if (m->p.writeback_cache)
		fuse_lowlevel_notify_inval_inode(m->se, ino, 0, 0);
	if (off < 0)
		r = -ENXIO;
	else if (whence == SEEK_DATA)
		r = vmfs_seek_data(n->inode, (uint64_t)off, &found, NULL);
	else if (whence == SEEK_HOLE)
		r = vmfs_seek_hole(n->inode, (uint64_t)off, &found, NULL);
	if (!r && !off && whence == SEEK_HOLE)
		found = first_hole(n->inode, found);
	if (r)
		fuse_reply_err(req, -r);
	else
		fuse_reply_lseek(req, (off_t)found);
}

/* No other host writes to the file until @h is closed. */
static int keep(struct handle *h)
{
	int r;

	if (atomic_load(&h->kept))
		return 0;
	r = mnt_said(vmfs_hold_shared(h->node->inode, mnt_err()));
	if (!r && atomic_exchange(&h->kept, true))
		vmfs_unhold_shared(h->node->inode);
	return r;
}

static void reply_verify(fuse_req_t req, struct handle *h)
{
	MEM_AUTO struct snap_ioc_verify *out = mem_zalloc(sizeof(*out));
	MEM_AUTO struct vmfs_damage *damage = NULL;
	struct err *err = mnt_err();
	size_t count = 0;
	int r = out ? mnt_said(vmfs_verify(h->node->inode, &damage, &count, err)) : -ENOMEM;

	if (!out || (r && !count)) {
		fuse_reply_err(req, -r);
		return;
	}
	if (r)
		snprintf(out->message, sizeof(out->message), "%s", err->msg);
	for (size_t i = 0; i < count; i++) {
		if (out->count < ARRAY_LEN(out->range))
			out->range[out->count++].off = damage[i].off;
		out->range[out->count - 1].end = damage[i].off + damage[i].len;
	}
	fuse_reply_ioctl(req, 0, out, sizeof(*out));
}

/* As for utimes(2), only root and the owner can change the times. */
static void reply_stamp(fuse_req_t req, struct handle *h, bool seal)
{
	const uid_t uid = fuse_req_ctx(req)->uid;
	struct snap_stamp st;
	struct vmfs_attr a;
	int r = mnt_said(vmfs_getattr(h->node->inode, &a, mnt_err()));

	if (!r)
		r = mnt_said(snap_vmfs_stamp(h->node->inode, seal && (!uid || uid == a.uid), &st, mnt_err()));
	if (r)
		fuse_reply_err(req, -r);
	else
		fuse_reply_ioctl(req, 0, &st, sizeof(st));
}

static void reply_mapping(fuse_req_t req, struct handle *h)
{
	struct mnt *m = req_mnt(req);
	struct snap_mapping mapping;
	int r = 0;

	snap_vmfs_mapping(m->fs, h->node->inode, &mapping);
	if (!h->writable && (m->shared || m->info.read_only))
		r = keep(h);
	if (r)
		fuse_reply_err(req, -r);
	else
		fuse_reply_ioctl(req, 0, &mapping, sizeof(mapping));
}

static void reply_map(fuse_req_t req, struct handle *h, const void *in)
{
	enum snap_range kind = SNAP_HOLE;
	struct snap_ioc_map m;
	int r;

	memcpy(&m, in, sizeof(m));
	r = mnt_said(snap_vmfs_map(h->node->inode, m.off, m.len, &kind, &m.len, mnt_err()));
	m.kind = kind;
	if (r)
		fuse_reply_err(req, -r);
	else
		fuse_reply_ioctl(req, 0, &m, sizeof(m));
}

static void op_ioctl(fuse_req_t req, fuse_ino_t ino, unsigned cmd, void *arg, struct fuse_file_info *fi, unsigned flags,
		     const void *in, size_t in_size, size_t out_size)
{
	struct handle *h = flags & FUSE_IOCTL_DIR ? NULL : handle_of(fi);
	const bool writes_at_once = h && !h->streams && !req_mnt(req)->p.writeback_cache;
	int r = -ENOTTY;

	(void)ino;
	(void)out_size;
	if (h && cmd == SNAP_IOC_VERIFY) {
		reply_verify(req, h);
		return;
	}
	if (h && (cmd == SNAP_IOC_STAMP || cmd == SNAP_IOC_SEAL)) {
		reply_stamp(req, h, cmd == SNAP_IOC_SEAL);
		return;
	}
	if (h && cmd == SNAP_IOC_MAP && in_size == sizeof(struct snap_ioc_map) && !req_mnt(req)->p.writeback_cache) {
		reply_map(req, h, in);
		return;
	}
	if (h && cmd == SNAP_IOC_MAPPING) {
		reply_mapping(req, h);
		return;
	}
	if (h && cmd == SNAP_IOC_LEASE)
		r = snap_vmfs_lease(req_mnt(req)->fs, arg != NULL, mnt_err());
	if (h && cmd == SNAP_IOC_ORDERED && writes_at_once)
		r = 0;
	if (h && cmd == SNAP_IOC_KEEPS_SPACE && !vmfs_is_native(req_mnt(req)->fs))
		r = 0;
	if (h && cmd == SNAP_IOC_OFFLOAD) {
		atomic_store(&h->by_device, true);
		r = 0;
	}
	if (h && cmd == SNAP_IOC_KEEP)
		r = req_mnt(req)->shared || req_mnt(req)->info.read_only ? keep(h) : 0;
	else if (h && cmd == SNAP_IOC_COMMIT && writes_at_once)
		r = mnt_said(vmfs_commit(h->node->inode, mnt_err()));
	if (r)
		fuse_reply_err(req, -r);
	else
		fuse_reply_ioctl(req, 0, NULL, 0);
}

void mnt_ops_file(struct fuse_lowlevel_ops *ops)
{
	ops->ioctl = op_ioctl;
	ops->flock = mnt_op_flock;
	ops->getlk = mnt_op_getlk;
	ops->setlk = mnt_op_setlk;
	ops->open = op_open;
	ops->release = op_release;
	ops->flush = op_flush;
	ops->read = op_read;
	ops->write = op_write;
	ops->fsync = op_fsync;
	ops->fallocate = op_fallocate;
	ops->lseek = op_lseek;
	ops->copy_file_range = op_copy_file_range;
}
