/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "mount/vdisk/vdisk_chain.h"

#include "common/checked.h"
#include "common/clock.h"
#include "common/log.h"
#include "common/mem.h"
#include "mount/vdisk/vdisk_file_priv.h"

#define BLOCK 512u                      /* of the disk */
#define CELL 4096u                      /* places are remembered for so many bytes */
#define GEN_SHIFT 20
#define RECORD_NS 1000000000ull         /* between updates of the allocation record, in a burst of first writes */
#define REQUEST_CELLS 256u
#define NEAR_BYTES (2ull << 20)         /* who reads or writes in order, with some requests at a time, goes on so near */

struct chain_disk {
	struct file_disk f;
	struct snap_disk *disk;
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

static int ask(struct file_disk *f, uint64_t block, unsigned n, bool write, uint64_t *off)
{
	struct snap_disk *disk = chain_of(f)->disk;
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

	atomic_store(&f->d.bytes, snap_disk_bytes(chain_of(f)->disk));
	file_moved(f, 0, (uint64_t)FILE_GENS << GEN_SHIFT);
	file_move_end(f);
}

static void on_changed(void *ctx, uint64_t off, uint64_t len)
{
	file_moved(ctx, off, len);
}

/* ---- what workers do ---- */

static int do_read(struct chain_disk *c, const struct vdisk_req *r, struct err *err)
{
	uint64_t off = r->off;
	int rc = 0;

	for (int i = 0; i < r->iovcnt && !rc; off += r->iov[i++].iov_len)
		rc = snap_disk_read(c->disk, r->iov[i].iov_base, r->iov[i].iov_len, off, err);
	if (!rc && file_lease(&c->f) != VMFS_LEASE_OK)
		rc = err_set(err, ERR_FENCED, "this host's lease has lapsed: the data read was discarded");
	return rc;
}

static int do_write(struct chain_disk *c, const struct vdisk_req *r, uint8_t *buf, struct err *err)
{
	uint64_t off = r->off;
	int rc = 0;

	if (file_gather(r, buf))        /* one write of new grains, instead of many to parts of them */
		return snap_disk_write(c->disk, buf, (size_t)r->len, off, err);
	for (int i = 0; i < r->iovcnt && !rc; off += r->iov[i++].iov_len)
		rc = snap_disk_write(c->disk, r->iov[i].iov_base, r->iov[i].iov_len, off, err);
	return rc;
}

/* What takes places away. */
static int do_zero(struct chain_disk *c, const struct vdisk_req *r, struct err *err)
{
	int rc;

	file_move_begin(&c->f);
	rc = snap_disk_zero(c->disk, r->off, r->len, err);
	file_move_end(&c->f);
	return rc;
}

static int do_map(struct chain_disk *c, struct vdisk_req *r, struct err *err)
{
	static const enum vdisk_kind kinds[] = { [SNAP_K_HOLE] = VDISK_HOLE, [SNAP_K_ZERO] = VDISK_ZERO,
						 [SNAP_K_DATA] = VDISK_DATA };
	struct snap_run run;
	int rc = snap_disk_map(c->disk, r->off, r->len, &run, err);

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
		snap_disk_keep_ahead(c->disk, r->off);
}

static int commit(struct chain_disk *c, struct err *err)
{
	if (!snap_disk_is_committed(c->disk))
		behind_note_allocation(&c->f.behind);
	return snap_disk_commit(c->disk, err);
}

static int flush(struct chain_disk *c, struct err *err)
{
	const uint64_t now = clock_boot_ns();

	if (c->f.behind.active && now < c->record_ns + RECORD_NS)
		return snap_disk_flush_data(c->disk, err);
	c->record_ns = now;
	return snap_disk_flush(c->disk, err);
}

static int work_once(struct chain_disk *c, struct work *w, uint8_t *buf, struct err *err)
{
	struct vdisk_req *r = w->r;
	int rc = -EOPNOTSUPP;

	snap_disk_keep(c->disk);
	if (r->op == VDISK_READ || r->op == VDISK_WRITE)
		look_ahead(c, r);
	switch (r->op) {
	case VDISK_READ: return do_read(c, r, err);
	case VDISK_WRITE: rc = do_write(c, r, buf, err); break;
	case VDISK_DISCARD: case VDISK_WRITE_ZEROES: rc = do_zero(c, r, err); break;
	case VDISK_FLUSH: return flush(c, err);
	case VDISK_MAP: return do_map(c, r, err);
	case VDISK_RESIZE: return err_set(err, ERR_UNSUPPORTED, "a chain keeps its size");
	}
	/* A machine outlives this process, and doesn't know that something volatile is lost with it. */
	if (!rc)
		rc = r->flags & VDISK_FUA ? snap_disk_flush(c->disk, err) : commit(c, err);
	return rc;
}

static int work_in_one_epoch(struct chain_disk *c, struct work *w, uint8_t *buf, struct err *err)
{
	unsigned epoch;
	int rc;

	do {
		epoch = snap_disk_epoch(c->disk);
		rc = work_once(c, w, buf, err);
	} while (epoch != snap_disk_epoch(c->disk));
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
	r = snap_disk_again(c->disk, err);
	if (c->changing)
		pthread_mutex_unlock(c->changing);
	return r;
}

/* The process of another volume has ended, on which links lie: until there's one again that serves them, requests wait as they do
 * for that of this volume. */
static int work(struct file_disk *f, struct work *w, uint8_t *buf, struct err *err)
{
	struct chain_disk *c = chain_of(f);
	const uint64_t since = clock_boot_ns();
	int rc = work_in_one_epoch(c, w, buf, err), r = 0;

	if (!is_gone(rc))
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

/* First writes: the file is written to once, and committed once, for all of them. */
static unsigned work_many(struct file_disk *f, struct work **w, unsigned n, uint8_t *buf)
{
	struct snap_disk *disk = chain_of(f)->disk;
	struct snap_write sw[GATHER_MAX];
	const unsigned epoch = snap_disk_epoch(disk);
	struct vmfs_view view;
	unsigned done = 0;

	for (unsigned i = 0; i < n; i++)
		sw[i] = (struct snap_write){ .off = w[i]->r->off, .iov = w[i]->r->iov, .iovcnt = w[i]->r->iovcnt,
					     .len = (size_t)w[i]->r->len };
	snap_disk_keep(disk);
	vmfs_view_begin(&view, f->fs);  /* the first write replaces the descriptor */
	snap_disk_write_new(disk, sw, n, buf, GATHER_BYTES);
	vmfs_view_end();
	for (unsigned i = 0; i < n; i++) {
		struct work *one = w[i];

		if (!sw[i].done)
			continue;
		one->result = 0;
		w[i] = w[done];
		w[done++] = one;
	}
	return done && !commit(chain_of(f), NULL) && epoch == snap_disk_epoch(disk) ? done : 0;
}

static int store_logged(void *ctx, struct vmfs_piece *pieces, unsigned n, struct err *err)
{
	struct snap_disk *disk = chain_of(ctx)->disk;
	struct snap_piece p[WLOG_HALF_WRITES];
	int r;

	for (unsigned i = 0; i < n; i++)
		p[i] = (struct snap_piece){ pieces[i].buf, pieces[i].len, pieces[i].off };
	snap_disk_keep(disk);
	r = snap_disk_write_many(disk, p, n, err);
	return r ? r : snap_disk_commit(disk, err);
}

/* ---- open and close ---- */

void vdisk_chain_get_status(struct vdisk *d, struct vdisk_file_status *st)
{
	vdisk_file_get_status(d, st);
}

static void src_close(struct file_disk *f)
{
	struct chain_disk *c = chain_of(f);
	struct err err;

	snap_disk_watch(c->disk, NULL);
	if (snap_disk_close(c->disk, &err))
		log_error("vdisk", "closing a disk: %s", err.msg);
	snap_store_close(c->store);
	pthread_mutex_destroy(&c->again_mtx);
}

int vdisk_chain_open(struct snap_disk *disk, struct snap_store *store, const struct vdisk_chain_params *params,
		     struct vdisk **d, struct err *err)
{
	static const struct file_src src = { .ask = ask, .work = work, .work_many = work_many, .store = store_logged,
					     .close = src_close };
	struct chain_disk *c = mem_zalloc(sizeof(*c));

	if (!c)
		return err_set(err, ERR_NOMEM, "disk");
	file_init(&c->f, &src, params->fs, CELL);
	pthread_mutex_init(&c->again_mtx, NULL);
	c->f.gen_shift = GEN_SHIFT;
	c->f.request_blocks = REQUEST_CELLS;
	c->f.p = (struct vdisk_file_params){ params->read_only, params->on_enospc, params->on_error };
	c->disk = disk;
	c->store = store;
	c->changing = params->changing;
	c->watch = (struct snap_watch){ on_stop, on_go, on_changed, &c->f };
	vdisk_init(&c->f.d, &file_ops, snap_disk_bytes(disk), BLOCK, params->read_only);
	snap_disk_watch(disk, &c->watch);
	*d = &c->f.d;
	return 0;
}
