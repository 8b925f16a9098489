/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "mount/vdisk/vdisk_chain.h"

#include <string.h>

#include "common/checked.h"
#include "common/clock.h"
#include "common/log.h"
#include "common/mem.h"
#include "common/mutation.h"
#include "mount/vdisk/multi_writer.h"

#define BLOCK 512u                      /* of the disk */
#define CELL 4096u                      /* places are remembered for so many bytes */
#define RECORD_NS 1000000000ull         /* between updates of the allocation record */
#define NEAR_BYTES (2ull << 20)         /* who reads or writes in order, with some requests at a time, goes on so near */

struct chain_disk {
	struct file_disk f;
	pthread_rwlock_t writes;        /* begin_change() */
	struct snap_store *store;
	struct snap_watch watch;
	_Atomic uint64_t last;          /* where workers last read or wrote */
	_Atomic uint64_t record_ns;
	pthread_mutex_t *changing;
	pthread_mutex_t again_mtx;
	uint64_t again_ns;              /* when links were last opened anew; protected by it */
};

static struct chain_disk *chain_of(struct file_disk *f)
{
	return (struct chain_disk *)f;
}

/* ---- places ---- */

int file_ask(struct file_disk *f, uint64_t block, unsigned n, bool write, uint64_t *off)
{
	struct snap_disk *disk = f->disk;
	uint64_t at = block * CELL, bytes = atomic_load(&f->d.bytes);
	struct snap_place p;
	uint64_t len = min_u64((uint64_t)n * CELL, bytes - at);
	int number;

	if (at >= bytes || snap_disk_place(disk, at, (size_t)len, write, &p) ||
	    (p.len < CELL && p.len < len))
		return -EAGAIN;
	n = (unsigned)(p.len < len ? p.len / CELL : div_up(len, CELL));
	*off = PLACE_KNOWN | PLACE_HOLE;
	if (p.dev) {
		number = file_dev_number(f, p.dev);
		if (number < 0 || p.off & PLACE_BITS)
			return -EAGAIN;
		*off = p.off | PLACE_KNOWN | (write ? PLACE_WRITE : 0) | (uint64_t)number << PLACE_DEV_SHIFT;
	}
	return p.passing ? 0 : (int)n;
}

static void on_stop(void *ctx)
{
	file_move_begin(ctx);
}

static void on_go(void *ctx)
{
	struct file_disk *f = ctx;

	atomic_store(&f->d.bytes, snap_disk_bytes(f->disk));
	file_moved(f, 0, (uint64_t)FILE_GENS << f->gen_shift);
	file_move_end(f);
}

static void on_changed(void *ctx, uint64_t off, uint64_t len)
{
	file_moved(ctx, off, len);
}

/* ---- what workers do ---- */

/* Copies between @buf and the @len bytes at @from of a request, in the request's direction. */
static void copy_pages(const struct vdisk_req *r, uint64_t from, size_t len, uint8_t *buf)
{
	struct iovec iov[VIRTQ_SEGS_MAX];
	const int n = file_cut(r, from, len, iov);

	for (int i = 0; i < n; buf += iov[i++].iov_len) {
		if (r->op == VDISK_READ)
			memcpy(iov[i].iov_base, buf, iov[i].iov_len);
		else
			memcpy(buf, iov[i].iov_base, iov[i].iov_len);
	}
}

/* Scattered pages go through @buf, so that they are one command. */
static int transfer(struct snap_disk *disk, const struct vdisk_req *r, uint8_t *buf, struct err *err)
{
	int rc = 0;

	if (r->iovcnt == 1 && r->op == VDISK_READ)
		return snap_disk_read(disk, r->iov->iov_base, (size_t)r->len, r->off, err);
	if (r->iovcnt == 1)
		return snap_disk_write(disk, r->iov->iov_base, (size_t)r->len, r->off, err);
	for (uint64_t at = 0; at < r->len && !rc; at += WORKER_BUFFER_BYTES) {
		const size_t len = (size_t)min_u64(r->len - at, WORKER_BUFFER_BYTES);

		if (r->op == VDISK_READ)
			rc = snap_disk_read(disk, buf, len, r->off + at, err);
		if (!rc)
			copy_pages(r, at, len, buf);
		if (r->op == VDISK_WRITE)
			rc = snap_disk_write(disk, buf, len, r->off + at, err);
	}
	return rc;
}

static int do_read(struct chain_disk *c, const struct vdisk_req *r, uint8_t *buf, struct err *err)
{
	int rc = transfer(c->f.disk, r, buf, err);

	if (!rc && file_lease(&c->f) != VMFS_LEASE_OK)
		rc = err_set(err, ERR_FENCED, "this host's lease has lapsed: the data read was discarded");
	return rc;
}

/* Such a write reads and rewrites a sector of the device. */
static bool splits_sector(const struct file_disk *f, const struct vdisk_req *r)
{
	return (r->off | r->len) & (f->sector - 1);
}

/* An @exclusive change takes places away or splits a sector, so no other write may be in flight. */
static void begin_change(struct chain_disk *c, bool exclusive)
{
	if (exclusive) {
		pthread_rwlock_wrlock(&c->writes);
		file_move_begin(&c->f);
	} else {
		pthread_rwlock_rdlock(&c->writes);
	}
}

static void end_change(struct chain_disk *c, bool exclusive)
{
	if (exclusive)
		file_move_end(&c->f);
	pthread_rwlock_unlock(&c->writes);
}

/* Before a change is acknowledged.  @fua: the array's cache does not suffice. */
static int make_durable(struct file_disk *f, bool fua, struct err *err)
{
	if (MUTATED(D1_ANSWER_BEFORE_COMMIT) && !fua)
		return 0;
	return fua ? snap_disk_flush_data(f->disk, err) : snap_disk_commit(f->disk, err);
}

static int do_change(struct chain_disk *c, const struct vdisk_req *r, uint8_t *buf, struct err *err)
{
	const bool exclusive = r->op != VDISK_WRITE || splits_sector(&c->f, r);
	struct snap_disk *disk = c->f.disk;
	int rc;

	begin_change(c, exclusive);
	if (r->op == VDISK_WRITE)
		rc = transfer(disk, r, buf, err);
	else if (r->op == VDISK_DISCARD)
		rc = snap_disk_discard(disk, r->off, r->len, err);
	else if (r->op == VDISK_RESIZE)
		rc = snap_disk_resize_raw(disk, r->len, err);
	else if (r->flags & VDISK_UNMAP)
		rc = snap_disk_zero(disk, r->off, r->len, err);
	else
		rc = snap_disk_zero_in_place(disk, r->off, r->len, err);
	end_change(c, exclusive);
	if (rc)
		return rc;
	return make_durable(&c->f, r->flags & VDISK_FUA, err);
}

/* Zeroes are plain writes too, because WRITE SAME has no FUA. */
static int do_expiring_write(struct chain_disk *c, const struct work *w, uint8_t *buf, struct err *err)
{
	const struct vdisk_req *r = w->r;

	if (r->op == VDISK_WRITE_ZEROES)
		memset(buf, 0, (size_t)min_u64(r->len, WORKER_BUFFER_BYTES));
	for (uint64_t at = 0; at < r->len; at += WORKER_BUFFER_BYTES) {
		const size_t len = (size_t)min_u64(r->len - at, WORKER_BUFFER_BYTES);
		int rc;

		if (r->op == VDISK_WRITE)
			copy_pages(r, at, len, buf);
		rc = multi_writer_write(&c->f, w, buf, len, r->off + at, err);
		if (rc)
			return rc;
	}
	return make_durable(&c->f, r->flags & VDISK_FUA, err);
}

static int do_map(struct chain_disk *c, struct vdisk_req *r, struct err *err)
{
	static const enum vdisk_kind kinds[] = { [SNAP_K_HOLE] = VDISK_HOLE, [SNAP_K_ZERO] = VDISK_ZERO,
						 [SNAP_K_DATA] = VDISK_DATA };
	struct snap_run run;
	int rc = snap_disk_map(c->f.disk, r->off, r->len, &run, err);

	if (!rc) {
		r->kind = kinds[run.kind];
		r->run = run.len;
	}
	return rc;
}

/* Requests in order come here only until places are known: have them known before the next ones come. */
static void look_ahead(struct chain_disk *c, const struct vdisk_req *r)
{
	if (r->off - atomic_exchange(&c->last, r->off) - 1 < NEAR_BYTES)
		snap_disk_keep_ahead(c->f.disk, r->off);
}

static int flush(struct chain_disk *c, struct err *err)
{
	const uint64_t now = clock_boot_ns();

	if (now < c->record_ns + RECORD_NS)
		return snap_disk_flush_data(c->f.disk, err);
	c->record_ns = now;
	return snap_disk_flush(c->f.disk, err);
}

static int work_once(struct chain_disk *c, struct work *w, uint8_t *buf, struct err *err)
{
	struct vdisk_req *r = w->r;

	snap_disk_keep(c->f.disk);
	if (r->op == VDISK_READ || r->op == VDISK_WRITE)
		look_ahead(c, r);
	if (w->expires_ns)
		return do_expiring_write(c, w, buf, err);
	switch (r->op) {
	case VDISK_READ: return do_read(c, r, buf, err);
	case VDISK_FLUSH: return flush(c, err);
	case VDISK_MAP: return do_map(c, r, err);
	default: return do_change(c, r, buf, err);
	}
}

static int work_in_one_epoch(struct chain_disk *c, struct work *w, uint8_t *buf, struct err *err)
{
	unsigned epoch;
	int rc;

	do {
		epoch = snap_disk_epoch(c->f.disk);
		rc = work_once(c, w, buf, err);
	} while (epoch != snap_disk_epoch(c->f.disk));
	return rc;
}

/* What its open files say, and its names. */
static bool is_gone(int rc)
{
	return rc == -ENOTCONN || rc == -ECONNABORTED || rc == -ENOENT;
}

static int open_again(struct chain_disk *c, struct err *err)
{
	int r;

	if (c->changing && pthread_mutex_trylock(c->changing))
		return -EBUSY;
	r = snap_disk_again(c->f.disk, err);
	if (c->changing)
		pthread_mutex_unlock(c->changing);
	return r;
}

/* The process of another volume has ended, on which links lie: until there's one again that serves them, requests wait as they do
 * for that of this volume. */
int file_execute(struct file_disk *f, struct work *w, uint8_t *buf, struct err *err)
{
	struct chain_disk *c = chain_of(f);
	const uint64_t since = clock_boot_ns();
	int rc = work_in_one_epoch(c, w, buf, err), r = 0;

	if (!is_gone(rc) || f->inode || f->multi_writer)
		return rc;
	pthread_mutex_lock(&c->again_mtx);
	if (c->again_ns <= since)
		r = open_again(c, err);
	if (!r && c->again_ns <= since)
		c->again_ns = clock_boot_ns();
	pthread_mutex_unlock(&c->again_mtx);
	if (r)
		return r == -EUCLEAN ? r : -ENOTCONN;
	rc = work_in_one_epoch(c, w, buf, err);
	return is_gone(rc) ? -EIO : rc;
}

bool file_wants_batch(struct file_disk *f, const struct vdisk_req *r)
{
	return r->op == VDISK_WRITE && (splits_sector(f, r) || snap_disk_is_first_write(f->disk, r->off, r->len));
}

unsigned file_execute_batch(struct file_disk *f, struct work **w, unsigned n, uint8_t *buf, size_t bytes)
{
	const unsigned epoch = snap_disk_epoch(f->disk);
	struct snap_write sw[SNAP_WRITES_MAX];
	bool exclusive = false, fua = false;
	struct vmfs_view view;
	unsigned done = 0;

	for (unsigned i = 0; i < n; i++) {
		const struct vdisk_req *r = w[i]->r;

		sw[i] = (struct snap_write){ .off = r->off, .iov = r->iov, .iovcnt = r->iovcnt, .len = (size_t)r->len };
		exclusive |= splits_sector(f, r);
		fua |= (r->flags & VDISK_FUA) != 0;
	}
	snap_disk_keep(f->disk);
	begin_change(chain_of(f), exclusive);
	vmfs_view_begin(&view, f->fs);  /* the first write replaces the descriptor */
	snap_disk_write_new(f->disk, sw, n, buf, bytes);
	vmfs_view_end();
	end_change(chain_of(f), exclusive);
	for (unsigned i = 0; i < n; i++) {
		struct work *one = w[i];

		if (!sw[i].done)
			continue;
		one->result = 0;
		w[i] = w[done];
		w[done++] = one;
	}
	return done && !make_durable(f, fua, NULL) && epoch == snap_disk_epoch(f->disk) ? done : 0;
}

/* ---- open and close ---- */

void file_close(struct vdisk *d)
{
	struct file_disk *f = disk_of(d);
	struct chain_disk *c = chain_of(f);
	struct err err;

	file_workers_stop(f);
	snap_disk_watch(f->disk, NULL);
	if (f->inode)
		vmfs_unpin(f->inode);
	if (snap_disk_close(f->disk, &err))
		log_error("vdisk", "closing a disk: %s", err.msg);
	snap_store_close(c->store);
	if (f->closed)
		f->closed(f->owner);
	pthread_rwlock_destroy(&c->writes);
	pthread_mutex_destroy(&c->again_mtx);
	file_fini(f);
}

/* @cell: the bytes of which one place is looked up. */
static int open_disk(struct snap_disk *disk, struct snap_store *store, const struct vdisk_chain_params *params,
		     uint32_t cell, struct vdisk **d, struct err *err)
{
	struct chain_disk *c = mem_zalloc(sizeof(*c));

	if (!c)
		return err_set(err, ERR_NOMEM, "disk");
	file_init(&c->f, params->fs, cell);
	pthread_mutex_init(&c->again_mtx, NULL);
	c->writes = (pthread_rwlock_t)PTHREAD_RWLOCK_WRITER_NONRECURSIVE_INITIALIZER_NP;
	c->f.p = (struct vdisk_file_params){ params->read_only, params->on_enospc, params->on_error, false };
	c->f.disk = disk;
	c->store = store;
	c->changing = params->changing;
	c->watch = (struct snap_watch){ on_stop, on_go, on_changed, &c->f };
	vdisk_init(&c->f.d, &file_ops, snap_disk_bytes(disk), BLOCK, params->read_only);
	snap_disk_watch(disk, &c->watch);
	*d = &c->f.d;
	return 0;
}

int vdisk_chain_open(struct snap_disk *disk, struct snap_store *store, const struct vdisk_chain_params *params,
		     struct vdisk **d, struct err *err)
{
	return open_disk(disk, store, params, CELL, d, err);
}

int vdisk_file_open(struct vmfs_fs *fs, struct vmfs_inode *inode,
		    const struct vdisk_file_params *params, struct vdisk **d, struct err *err)
{
	const struct vdisk_chain_params p = { params->read_only, fs, params->on_enospc, params->on_error, NULL };
	struct snap_disk *disk;
	struct vmfs_attr a;
	int r = snap_disk_open_raw(fs, inode, !p.read_only, &disk, err);

	if (r)
		return r;
	vmfs_attr_known(inode, &a);
	r = open_disk(disk, NULL, &p, p.read_only ? a.block_bytes : CELL, d, err);
	if (r) {
		(void)snap_disk_close(disk, NULL);
		return r;
	}
	vmfs_pin(inode);
	disk_of(*d)->inode = inode;
	disk_of(*d)->pins = p.read_only;
	return 0;
}
