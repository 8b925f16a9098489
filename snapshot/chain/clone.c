/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Copies of what a disk shows.  Several threads take pieces of it in turn; each piece is mapped, read and
 * written by one of them.
 */
#include <pthread.h>
#include <stdio.h>
#include <string.h>

#include "common/checked.h"
#include "common/mem.h"
#include "snapshot/chain/manage.h"

#define THREADS 4
#define CACHED_THREADS 2               /* one reads while the other writes: writers of one file wait for each other */
#define PIECE ((uint64_t)16 << 20)
#define BUF ((size_t)1 << 20)           /* what a device likes */
#define CACHED ((size_t)1 << 18)        /* through the kernel's cache: still in the CPU's when it is written */
#define WAVE ((size_t)8 << 20)          /* to a flat file on VMFS, which sends the commands of one write together */
#define VMFS_BLOCK (1u << 20)           /* the zeroes within one cost as much as data, and a round trip more */
#define KEEP_STEP ((uint64_t)1 << 30)   /* after which it's noted how far it is */
#define ZERO_UNIT 65536u                /* found zeroes of this length stay holes */

/* Where it goes: a disk, or a file of raw bytes. */
struct target {
	struct snap_disk *disk;
	struct snap_file *raw;
	struct snap_file *share;        /* may have blocks of the source; NULL: doesn't */
	bool fresh;                     /* has nothing but zeroes, so that none need to be written */
};

/* How far a copy is that can be gone on with, on disk: in its mark (begun.c). */
struct keep {
	struct snap_file *mark;
	uint32_t cid;                   /* of the source */
	uint64_t bytes, from;
};
#define KEEP_BYTES 96u

struct job {
	struct snap_disk *from;
	struct target to;
	bool verify, by_hand, write_many;
	uint64_t step;                  /* read and written at once */
	uint64_t zero_unit;
	int most_threads;
	uint64_t bytes;
	const struct progress *progress;
	pthread_mutex_t mtx;            /* protects what follows */
	uint64_t next, done;
	uint64_t busy[THREADS];         /* where each is; UINT64_MAX: nowhere */
	unsigned nthreads;
	const struct keep *keep;        /* NULL: isn't resumed */
	uint64_t kept;
	struct snap_clone_result res;
	int result;
	struct err err;
};

static int target_write_many(struct job *j, const uint8_t *buf, uint64_t n, uint64_t off, struct err *err)
{
	struct snap_piece piece[WAVE / BUF];
	unsigned count = 0;

	for (uint64_t at = 0; at < n; at += BUF)
		piece[count++] = (struct snap_piece){ .buf = buf + at, .len = min_u64(n - at, BUF), .off = off + at };
	return j->to.raw ? sf_write_many(j->to.raw, piece, count, err) :
			   snap_disk_write_many(j->to.disk, piece, count, err);
}

static int target_write(struct job *j, const void *buf, uint64_t n, uint64_t off, struct err *err)
{
	if (j->write_many)
		return target_write_many(j, buf, n, off, err);
	return j->to.raw ? sf_write(j->to.raw, buf, (size_t)n, off, err) :
			   snap_disk_write(j->to.disk, buf, (size_t)n, off, err);
}

static int target_read(struct job *j, void *buf, uint64_t n, uint64_t off, struct err *err)
{
	return j->to.raw ? sf_read(j->to.raw, buf, (size_t)n, off, err) :
			   snap_disk_read(j->to.disk, buf, (size_t)n, off, err);
}

/* Write what isn't zeroes; *zero: bytes that were. */
static int write_data(struct job *j, const uint8_t *buf, uint64_t n, uint64_t off, uint64_t *zero,
		      struct err *err)
{
	int r = 0;

	if (!j->to.fresh)
		return target_write(j, buf, n, off, err);
	for (uint64_t at = 0, len; at < n && !r; at += len) {
		bool z;

		len = min_u64(n - at, j->zero_unit - (off + at) % j->zero_unit);
		z = is_zero(buf + at, (size_t)len);
		while (at + len < n) {
			uint64_t more = min_u64(n - at - len, j->zero_unit);

			if (is_zero(buf + at + len, (size_t)more) != z)
				break;
			len += more;
		}
		if (z)
			*zero += len;
		else
			r = target_write(j, buf + at, len, off + at, err);
	}
	return r;
}

static int compare(struct job *j, const uint8_t *buf, uint8_t *other, uint64_t n, uint64_t off,
		   struct err *err)
{
	int r = target_read(j, other, n, off, err);

	if (!r && memcmp(buf, other, (size_t)n) != 0)
		r = err_set(err, ERR_CORRUPT, "the copy differs, between bytes %llu and %llu",
			    (unsigned long long)off, (unsigned long long)(off + n));
	return r;
}

/* What the copy is to have: the source, and zeroes behind it if it's longer. */
static int map_source(const struct job *j, uint64_t off, uint64_t len, struct snap_run *run, struct err *err)
{
	uint64_t end = snap_disk_bytes(j->from);

	if (off < end)
		return snap_disk_map(j->from, off, min_u64(len, end - off), run, err);
	*run = (struct snap_run){ .kind = SNAP_K_HOLE, .off = off, .len = len };
	return 0;
}

static int read_source(const struct job *j, void *buf, uint64_t n, uint64_t off, struct err *err)
{
	if (off < snap_disk_bytes(j->from))
		return snap_disk_read(j->from, buf, (size_t)n, off, err);
	memset(buf, 0, (size_t)n);
	return 0;
}

/* Have the beginning of @run in the target without its bytes coming by here. */
static uint64_t pass_run(struct job *j, const struct snap_run *run, struct snap_clone_result *res)
{
	uint64_t n = 0;

	if (j->verify || j->by_hand || run->kind != SNAP_K_DATA)
		return 0;
	if (j->to.share)
		n = share_run(j->from, run, j->to.share);
	res->shared_bytes += n;
	if (n)
		return n;
	n = j->to.raw ? offload_run_raw(j->from, run, j->to.raw) : offload_run(j->from, run, j->to.disk);
	res->offloaded_bytes += n;
	return n;
}

static void skip(struct snap_run *run, uint64_t n)
{
	run->off += n;
	run->file_off += n;
	run->len -= n;
}

static int do_piece(struct job *j, uint64_t off, uint64_t len, uint8_t *buf,
		    struct snap_clone_result *res, struct err *err)
{
	struct snap_run run = { .len = 0 };
	bool pass = false;              /* what couldn't be for the beginning of a run isn't tried for the rest */
	int r = 0;

	for (uint64_t n; len && !r; off += n, len -= n, skip(&run, n)) {
		if (!run.len) {
			r = map_source(j, off, len, &run, err);
			pass = true;
		}
		if (r)
			break;
		n = pass ? pass_run(j, &run, res) : 0;
		pass = n != 0;
		if (n)
			continue;
		n = min_u64(run.len, j->step - off % j->step);
		if (run.kind != SNAP_K_DATA && !j->verify) {
			n = run.len;
			res->zero_bytes += n;
			if (!j->to.fresh)
				r = snap_disk_zero(j->to.disk, off, n, err);
			continue;
		}
		r = read_source(j, buf, n, off, err);
		if (!r && j->verify)
			r = compare(j, buf, buf + j->step, n, off, err);
		else if (!r)
			r = write_data(j, buf, n, off, &res->zero_bytes, err);
		res->copied_bytes += n;
	}
	return r;
}

static int write_keep(const struct keep *k, uint64_t done, struct err *err)
{
	char text[KEEP_BYTES] = { 0 };
	int r;

	snprintf(text, sizeof(text), "clone source=%08x bytes=%llu done=%llu\n", k->cid,
		 (unsigned long long)k->bytes, (unsigned long long)done);
	r = sf_write(k->mark, text, sizeof(text), 0, err);
	return r ? r : sf_flush(k->mark, err);
}

/* How far an interrupted copy got; -EPERM (REFUSED): of something else.  0: from the beginning. */
static int read_keep(struct keep *k, const char *path, struct err *err)
{
	char text[KEEP_BYTES + 1] = { 0 };
	unsigned long long bytes, done;
	uint32_t cid;
	int r = sf_read_padded(k->mark, text, KEEP_BYTES, 0, err);

	if (r || sscanf(text, "clone source=%8x bytes=%llu done=%llu", &cid, &bytes, &done) != 3)
		return r;
	if (cid != k->cid || bytes != k->bytes || done > bytes)
		return err_set(err, ERR_REFUSED, "%s: cannot resume: the interrupted copy has another source, or the "
			       "source has changed; vdisk delete removes it", path);
	k->from = done;
	return 0;
}

/* Under mtx: everything before what is still being copied. */
static int keep_progress(struct job *j, struct err *err)
{
	uint64_t all = j->next;
	int r;

	for (unsigned i = 0; i < j->nthreads; i++)
		all = min_u64(all, j->busy[i]);
	if (!j->keep || all - j->kept < KEEP_STEP)
		return 0;
	r = j->to.raw ? sf_flush(j->to.raw, err) : snap_disk_flush(j->to.disk, err);
	if (!r)
		r = write_keep(j->keep, all, err);
	j->kept = all;
	return r;
}

/* A range without data is one piece, however long it is.  do_piece() reports a failure to map it. */
static uint64_t piece_bytes(const struct job *j, bool in_hole)
{
	const uint64_t rest = j->bytes - j->next;
	struct snap_run run;

	if (in_hole && !map_source(j, j->next, rest, &run, NULL) && run.kind != SNAP_K_DATA && run.len > PIECE)
		return round_down(run.len, PIECE);
	return min_u64(PIECE, rest);
}

static bool take_piece(struct job *j, unsigned me, bool in_hole, uint64_t *off, uint64_t *len)
{
	bool more;

	pthread_mutex_lock(&j->mtx);
	more = !j->result && j->next < j->bytes;
	*off = j->next;
	*len = more ? piece_bytes(j, in_hole) : 0;
	j->next += *len;
	j->busy[me] = more ? *off : UINT64_MAX;
	pthread_mutex_unlock(&j->mtx);
	return more;
}

static void piece_done(struct job *j, unsigned me, uint64_t len, const struct snap_clone_result *res, int result,
		       const struct err *err)
{
	pthread_mutex_lock(&j->mtx);
	j->done += len;
	j->busy[me] = result ? j->busy[me] : UINT64_MAX;
	j->res.copied_bytes += res->copied_bytes;
	j->res.zero_bytes += res->zero_bytes;
	j->res.shared_bytes += res->shared_bytes;
	j->res.offloaded_bytes += res->offloaded_bytes;
	if (result && !j->result) {
		j->result = result;
		j->err = *err;
	}
	if (!j->result && !progress_report(j->progress, j->verify ? "verify" : "clone", j->done,
					   j->bytes, "bytes"))
		j->result = err_set(&j->err, ERR_INTERRUPTED, "stopped");
	if (!j->result)
		j->result = keep_progress(j, &j->err);
	pthread_mutex_unlock(&j->mtx);
}

/* The one file that has the target's bytes in their order, or NULL. */
static struct snap_file *flat_file(const struct target *to)
{
	if (!to->raw && disk_top(to->disk)->n == 1 && link_is_flat(disk_top(to->disk)))
		return disk_top(to->disk)->ext[0]->file;
	return to->raw;
}

/* The device writes a piece while the next one is copied. */
static void write_back(struct job *j, uint64_t off, uint64_t len)
{
	struct snap_file *f = flat_file(&j->to);

	if (f && f->ops->write_back)
		f->ops->write_back(f, off, len);
}

static void *work(void *arg)
{
	struct job *j = arg;
	MEM_AUTO uint8_t *buf = mem_buffer(4096, (j->verify ? 2 : 1) * j->step);
	uint64_t off, len;
	struct err err;
	bool in_hole = false;
	unsigned me;

	pthread_mutex_lock(&j->mtx);
	me = j->nthreads++;
	j->busy[me] = UINT64_MAX;
	pthread_mutex_unlock(&j->mtx);
	while (take_piece(j, me, in_hole, &off, &len)) {
		struct snap_clone_result res = { 0 };
		int r;

		err_clear(&err);
		r = buf ? do_piece(j, off, len, buf, &res, &err) :
			  err_set(&err, ERR_NOMEM, "clone");
		if (!r && !j->verify && res.copied_bytes)
			write_back(j, off, len);
		piece_done(j, me, len, &res, r, &err);
		in_hole = j->to.fresh && !res.copied_bytes && res.zero_bytes == len;
	}
	return NULL;
}

/* All of it, by as many threads as there are; the caller is one of them. */
static int run_job(struct job *j, struct err *err)
{
	pthread_t thread[THREADS - 1];
	int n = 0;

	j->next = j->done = j->kept = j->keep ? j->keep->from : 0;
	j->nthreads = 0;
	pthread_mutex_init(&j->mtx, NULL);
	while (n < j->most_threads - 1 && j->bytes > PIECE && !pthread_create(&thread[n], NULL, work, j))
		n++;
	work(j);
	while (n-- > 0)
		pthread_join(thread[n], NULL);
	pthread_mutex_destroy(&j->mtx);
	if (j->result && err)
		*err = j->err;
	return j->result;
}

static int verify(struct snap_disk *d, const struct target *to, uint64_t bytes, uint64_t step,
		  const struct progress *progress, struct err *err)
{
	struct job j = { .from = d, .to = *to, .bytes = bytes, .step = step, .most_threads = THREADS,
			 .progress = progress, .verify = true };

	return run_job(&j, err);
}

int clone_verify(struct snap_disk *d, struct snap_disk *copy, const struct progress *progress, struct err *err)
{
	const struct target to = { .disk = copy };

	return snap_disk_bytes(copy) == snap_disk_bytes(d) ? verify(d, &to, snap_disk_bytes(d), BUF, progress, err) :
	       err_set(err, ERR_CORRUPT, "the copy has %llu bytes, not %llu", (unsigned long long)snap_disk_bytes(copy),
		       (unsigned long long)snap_disk_bytes(d));
}

static int copy_and_verify(struct snap_disk *d, const struct target *to, const struct keep *keep,
			   const struct snap_clone_params *p, struct snap_clone_result *res,
			   struct err *err)
{
	const struct snap_file *f = to->raw ? to->raw : disk_top(to->disk)->ext[0]->file;
	struct job j = { .from = d, .to = *to, .bytes = snap_disk_bytes(to->disk ? to->disk : d),
			 .step = f->ops->place ? BUF : CACHED, .zero_unit = ZERO_UNIT,
			 .most_threads = f->ops->place ? THREADS : CACHED_THREADS, .progress = p->progress, .keep = keep,
			 .by_hand = p->by_hand || disk_top(d)->salvage };
	int r;

	if (flat_file(to) && (f->served || f->ordered || f->ops->write_many)) {
		j.step = WAVE;
		j.write_many = f->ops->write_many != NULL;
		j.zero_unit = VMFS_BLOCK;
	}
	if (!j.by_hand)
		offload_begin(d);
	r = run_job(&j, err);

	*res = j.res;
	if (!r)
		r = to->raw ? sf_flush(to->raw, err) : snap_disk_flush(to->disk, err);
	return r || !p->verify ? r : verify(d, to, j.bytes, min_u64(j.step, BUF), p->progress, err);
}

/* Into a new file, or on with one. */
static int copy_raw(struct snap_disk *d, const struct begun *b, const struct keep *keep,
		    const struct snap_clone_params *p, struct snap_clone_result *res, struct err *err)
{
	struct target to = { .fresh = true };
	int r = sf_open(b->s, b->part, b->left ? SNAP_WRITE : SNAP_WRITE | SNAP_CREATE, &to.raw, err);

	if (r)
		return r;
	to.share = p->format == SNAP_F_THIN ? to.raw : NULL;
	r = provision_file(to.raw, snap_disk_bytes(d), b->left ? SNAP_F_THIN : p->format, p->progress, err);
	if (!r)
		r = copy_and_verify(d, &to, keep, p, res, err);
	sf_close(to.raw);
	return r;
}

static int create_target(struct snap_disk *d, const struct begun *b, const struct snap_clone_params *p,
			 const char *adapter, struct err *err)
{
	const struct snap_create_params cp = { .bytes = snap_disk_bytes(d), .format = p->format, .adapter = adapter,
					       .progress = p->progress,
					       .sector_size = disk_desc_get(d, SNAP_KEY_SECTOR_SIZE) };
	struct snap_rdm_params rdm;

	if (!p->rdm)
		return disk_make(b->s, b->path, b->part, &cp, err);
	rdm = *p->rdm;
	rdm.adapter = adapter;
	return rdm_make(b->s, b->path, b->part, &rdm, cp.sector_size, err);
}

/* The target's content id says that it has been written. */
static int copy_disk(struct snap_disk *d, const struct begun *b, const struct keep *keep, const struct snap_clone_params *p,
		     const char *adapter, struct snap_clone_result *res, struct err *err)
{
	struct target to = { .fresh = !p->rdm };
	int r = b->left ? 0 : create_target(d, b, p, adapter, err), c;

	if (!r)
		r = snap_disk_open(b->s, b->part, SNAP_OPEN_WRITE, &to.disk, err);
	if (r)
		return r;
	if (snap_disk_bytes(to.disk) < snap_disk_bytes(d))
		r = err_set(err, ERR_NO_SPACE, "%s: the LUN has %llu bytes, the source %llu", b->path,
			    (unsigned long long)snap_disk_bytes(to.disk), (unsigned long long)snap_disk_bytes(d));
	to.share = share_target(to.disk);
	if (!r)
		r = link_renew(disk_top(to.disk), err);
	if (!r)
		r = copy_and_verify(d, &to, keep, p, res, err);
	c = snap_disk_close(to.disk, r ? NULL : err);
	return r ? r : c;
}

/* Go on with what there is, or begin. */
static int start_keep(struct begun *b, struct keep *k, struct err *err)
{
	int r = b->left ? read_keep(k, b->path, err) : 0;

	if (r || (b->left && k->from && ss_exists(b->s, b->part)))
		return r;
	k->from = 0;
	r = b->left ? begun_clear(b, err) : 0;
	return r ? r : write_keep(k, 0, err);
}

int snap_disk_clone(struct snap_disk *d, struct snap_store *to, const char *path,
		    const struct snap_clone_params *p, struct snap_clone_result *res,
		    struct err *err)
{
	const char *adapter = p->adapter ? p->adapter : disk_desc_get(d, "ddb.adapterType");
	bool stream = p->format == SNAP_F_STREAM && !p->rdm && !p->raw;
	struct keep keep = { .cid = disk_top(d)->desc.cid, .bytes = snap_disk_bytes(d) };
	struct snap_clone_result dummy;
	struct begun b;
	int r = p->resume ? names_recover(to, path, err) : name_is_free(to, path, err);

	if (!res)
		res = &dummy;
	*res = (struct snap_clone_result){ 0 };
	if (!r && p->resume && stream)
		r = err_set(err, ERR_UNSUPPORTED, "a streamOptimized copy cannot be resumed; omit --resume");
	if (!r && !p->unchecked && !disk_top(d)->salvage)
		r = snap_disk_verify(d, p->progress, err);
	if (!r)
		r = begun_take(to, path, &b, err);
	if (r)
		return r;
	keep.mark = b.mark;
	if (p->resume) {
		r = start_keep(&b, &keep, err);
		if (r)                          /* it stays what it is */
			return begun_end(&b, r, true, err);
	}
	if (p->raw)
		r = copy_raw(d, &b, p->resume ? &keep : NULL, p, res, err);
	else if (stream)
		r = stream_write(d, b.s, b.part, path_basename(b.path), adapter, p->progress, err);
	else
		r = copy_disk(d, &b, p->resume ? &keep : NULL, p, adapter, res, err);
	return begun_end(&b, r, p->resume, err);
}

/* ---- raw files ---- */

int snap_disk_import_raw(struct snap_store *from, const char *raw, struct snap_store *to,
			 const char *path, const struct snap_clone_params *p, struct err *err)
{
	struct vmdk_extent x = { .type = VMDK_X_FLAT };
	struct snap_clone_result res;
	struct snap_file *f;
	struct snap_disk *d;
	uint64_t size;
	int r = sf_open(from, raw, SNAP_CONTENT, &f, err);

	if (r)
		return r;
	r = sf_size(f, &size, err);
	if (!r && (!size || size % VMDK_SECTOR || size / VMDK_SECTOR > VMDK_MAX_SECTORS))
		r = err_set(err, ERR_INVALID, "%s: %llu bytes, expected a multiple of 512", raw,
			    (unsigned long long)size);
	x.sectors = size / VMDK_SECTOR;
	if (r) {
		sf_close(f);
		return r;
	}
	r = disk_of_file(from, f, &x, &d, err);
	if (r)
		return r;
	disk_top(d)->ext[0]->path = mem_strdup(raw);
	r = disk_top(d)->ext[0]->path ? snap_disk_clone(d, to, path, p, &res, err) : err_set(err, ERR_NOMEM, "%s", raw);
	(void)snap_disk_close(d, NULL);
	return r;
}
