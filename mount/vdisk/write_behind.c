/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "mount/vdisk/write_behind.h"

#include <stdio.h>

#include "common/checked.h"
#include "common/deadline.h"
#include "common/log.h"
#include "common/thread.h"
#include "vmfs/lvm/volume.h"

#define LINGER_NS 100000000ull /* a batch that nobody waits for collects writes for this long */
#define IDLE_NS 5000000000ull  /* without first writes, which ends a burst */
#define CANCEL_NS 100000000ull /* until a waiter notices that it is cancelled */
/*
 * A large batch costs less for each write, but a flush or a read may have to wait for it.  So batches grow only while
 * the guest does nothing but write, and only as far as the LUN stores them within BATCH_NS.
 */
#define BATCH_NS 500000000ull
#define MIN_RANGES 16u
#define USUAL_RANGES 128u
#define SMALL_BATCHES 16u /* follow any other request */
/* Twice what a range in each half can allocate.  With less, a guest hears of a full datastore from the write itself. */
#define FREE_BYTES_PER_RANGE (4ull << 20)

static unsigned half_of(uint64_t batch)
{
	return (unsigned)(batch % WLOG_HALVES);
}

/* ---- the thread; it holds the mutex except during I/O ---- */

static unsigned find_room(const struct behind_params *p)
{
	const uint64_t ranges = vmfs_free_bytes_hint(p->fs) / FREE_BYTES_PER_RANGE;

	if (ranges < USUAL_RANGES || !wlog_has_memory(p->dir))
		return 0;
	return (unsigned)min_u64(ranges, WLOG_HALF_WRITES);
}

/* A batch of @ranges has taken @ns. */
static void adjust_limit(struct behind *b, unsigned ranges, uint64_t ns)
{
	const uint64_t in_time = ranges * BATCH_NS / max_u64(ns, 1);

	if (ns > BATCH_NS || in_time > b->limit)
		b->limit = (unsigned)max_u64(MIN_RANGES, min_u64(in_time, WLOG_HALF_WRITES));
}

static int create_log(const struct behind_params *p, struct wlog **log, struct err *err)
{
	struct wlog_subject subject = { 0 };
	struct vmfs_fs_info info;
	int r;

	if (!find_room(p))
		return err_set(err, ERR_NO_SPACE, "the datastore or %s is nearly full", p->dir);
	if (!proc_id_read(*p->client, &subject.client))
		return err_set(err, ERR_NOT_FOUND, "the client's process is not visible");
	vmfs_get_info(p->fs, &info);
	vuuid_format(&info.fs_uuid, subject.volume);
	snprintf(subject.socket, sizeof(subject.socket), "%s", p->socket);
	snprintf(subject.disk, sizeof(subject.disk), "%s", p->disk);
	r = vmfs_hold_record(p->extent, &subject.file, err);
	if (r)
		return r;
	return wlog_create(p->dir, &subject, log, err);
}

static void begin_burst(struct behind *b)
{
	struct wlog *log = NULL;
	struct err err;
	int r;

	pthread_mutex_unlock(&b->mutex);
	r = create_log(&b->p, &log, &err);
	pthread_mutex_lock(&b->mutex);
	if (r && !b->warned)
		log_info("vdisk", "%s: first writes are committed one by one: %s", b->p.disk, err.msg);
	b->warned = r != 0;
	b->log = log;
	b->room = USUAL_RANGES;
	b->limit = USUAL_RANGES;
	b->small_until = 0;
	b->active = log != NULL;
	b->starting = false;
	pthread_cond_broadcast(&b->progress);
}

static void store_batch(struct behind *b)
{
	const unsigned half = half_of(b->stored + 1);
	struct vmfs_piece pieces[WLOG_HALF_WRITES];
	const unsigned n = wlog_pieces(b->log, half, pieces);
	const uint64_t begun_ns = clock_boot_ns();
	struct vmfs_hold_record file;
	struct err err;
	unsigned room;
	int r;

	b->filling = b->stored + 2;
	pthread_cond_broadcast(&b->progress);
	pthread_mutex_unlock(&b->mutex);
	r = b->store(b->ctx, pieces, n, &err);
	if (!r)
		r = vmfs_hold_record(b->p.extent, &file, &err);
	room = find_room(&b->p);
	pthread_mutex_lock(&b->mutex);
	if (r) {
		if (!b->failed)
			log_warn("vdisk", "%s: cannot store acknowledged writes yet: %s", b->p.disk, err.msg);
		b->error = err;
		b->error.errnum = -r;
		b->failures++;
		b->wanted = 0;
	} else {
		wlog_subject(b->log)->file.mtime = file.mtime;
		wlog_clear(b->log, half);
		b->stored++;
		adjust_limit(b, n, clock_boot_ns() - begun_ns);
	}
	b->failed = r != 0;
	b->room = room;
	pthread_cond_broadcast(&b->progress);
}

/* A batch that has failed is repeated only when somebody waits for it. */
static void run_burst(struct behind *b)
{
	uint64_t end_ns = clock_boot_ns() + IDLE_NS;

	while (!b->closing) {
		const uint64_t now = clock_boot_ns();

		if (!b->log || wlog_is_empty(b->log)) {
			if (!b->enabled || now >= end_ns)
				return;
			clock_cond_wait(&b->work, &b->mutex, end_ns);
		} else if (b->wanted > b->stored || (!b->failed && now >= b->due_ns)) {
			store_batch(b);
			end_ns = clock_boot_ns() + IDLE_NS;
		} else if (b->failed) {
			pthread_cond_wait(&b->work, &b->mutex);
		} else {
			clock_cond_wait(&b->work, &b->mutex, b->due_ns);
		}
	}
}

static void end_burst(struct behind *b)
{
	/* A fenced host cannot release the disk's lock, so its next mount may still store the writes. */
	if (b->log && !wlog_is_empty(b->log) && vmfs_lease(b->p.fs) != VMFS_LEASE_LOST) {
		log_error("vdisk", "%s: unflushed writes are lost: %s", b->p.disk, b->error.msg);
		wlog_mark_lost(b->log);
	}
	wlog_close(b->log);
	b->log = NULL;
	b->active = false;
}

static void *thread_main(void *arg)
{
	struct behind *b = arg;

	pthread_mutex_lock(&b->mutex);
	begin_burst(b);
	run_burst(b);
	end_burst(b);
	b->running = false;
	pthread_cond_broadcast(&b->progress);
	pthread_mutex_unlock(&b->mutex);
	return NULL;
}

void behind_note_allocation(struct behind *b)
{
	const uint64_t now = clock_boot_ns();
	pthread_t thread;

	pthread_mutex_lock(&b->mutex);
	if (b->enabled && !b->running && now - b->allocation_ns < IDLE_NS) {
		b->running = !thread_create_masked(&thread, thread_main, b);
		b->starting = b->running;
		if (b->running)
			pthread_detach(thread);
	}
	b->allocation_ns = now;
	pthread_mutex_unlock(&b->mutex);
}

/* ---- requests; the static functions need the mutex ---- */

/* The last batch that has a write in the range; 0: none. */
static uint64_t batch_with(const struct behind *b, uint64_t off, uint64_t len)
{
	for (uint64_t batch = b->filling; b->log && batch > b->stored; batch--)
		if (wlog_overlaps(b->log, half_of(batch), off, len))
			return batch;
	return 0;
}

static uint64_t last_batch(const struct behind *b)
{
	return batch_with(b, 0, UINT64_MAX);
}

static uint64_t batch_before(const struct behind *b, const struct vdisk_req *r)
{
	if (r->op == VDISK_FLUSH || r->op == VDISK_RESIZE)
		return last_batch(b);
	return batch_with(b, r->off, r->len);
}

/* Has @batch stored without delay, and waits for the thread's next step. */
static void urge(struct behind *b, uint64_t batch)
{
	b->wanted = max_u64(b->wanted, batch);
	pthread_cond_signal(&b->work);
	clock_cond_wait(&b->progress, &b->mutex, clock_boot_ns() + CANCEL_NS);
}

static int await_batch(struct behind *b, uint64_t batch, const _Atomic bool *cancel, struct err *err)
{
	const uint64_t failures = b->failures;

	while (b->stored < batch) {
		if (b->failures != failures) {
			if (err)
				*err = b->error;
			return -b->error.errnum;
		}
		if (cancel && *cancel)
			return err_set(err, ERR_INTERRUPTED, "the request was cancelled");
		urge(b, batch);
	}
	return 0;
}

bool behind_blocks(struct behind *b, const struct vdisk_req *r)
{
	bool blocks;

	if (!b->active)
		return false;
	pthread_mutex_lock(&b->mutex);
	blocks = batch_before(b, r) != 0;
	pthread_mutex_unlock(&b->mutex);
	return blocks;
}

int behind_wait(struct behind *b, const struct vdisk_req *r, const _Atomic bool *cancel, struct err *err)
{
	int rc;

	if (!b->active)
		return 0;
	pthread_mutex_lock(&b->mutex);
	if (r->op != VDISK_WRITE)
		b->small_until = max_u64(b->small_until, b->filling + SMALL_BATCHES);
	rc = await_batch(b, batch_before(b, r), cancel, err);
	pthread_mutex_unlock(&b->mutex);
	return rc;
}

/* The log must name the process that would miss its writes. */
static bool note_client(struct behind *b)
{
	struct proc_id *noted = &wlog_subject(b->log)->client, now;

	if (noted->pid == *b->p.client)
		return true;
	if (!proc_id_read(*b->p.client, &now))
		return false;
	*noted = now;
	return true;
}

static bool takes_writes(const struct behind *b)
{
	if (!b->log || !b->enabled || b->failed || !b->room)
		return false;
	return vmfs_lease(b->p.fs) == VMFS_LEASE_OK && !vmfs_volume_full_since(vmfs_get_volume(b->p.fs));
}

static uint64_t batch_limit(const struct behind *b)
{
	const bool small = b->filling <= b->small_until;

	return min_u64(b->limit, small ? USUAL_RANGES : b->room);
}

/* -EAGAIN: the batch is full. */
static int append(struct behind *b, const struct vdisk_req *r)
{
	const unsigned half = half_of(b->filling);

	if (!takes_writes(b) || batch_before(b, r) || !note_client(b))
		return -EPERM;
	if (wlog_count(b->log, half) >= batch_limit(b))
		return -EAGAIN;
	if (!wlog_count(b->log, half)) {
		b->due_ns = clock_boot_ns() + LINGER_NS;
		pthread_cond_signal(&b->work);
	}
	return wlog_append(b->log, half, r->iov, r->iovcnt, r->off, r->len);
}

bool behind_add(struct behind *b, const struct vdisk_req *r, const _Atomic bool *cancel)
{
	int rc;

	if ((!b->active && !cancel) || r->op != VDISK_WRITE || r->flags & VDISK_FUA || !r->len)
		return false;
	pthread_mutex_lock(&b->mutex);
	while (b->starting && cancel && !*cancel)
		clock_cond_wait(&b->progress, &b->mutex, clock_boot_ns() + CANCEL_NS);
	rc = append(b, r);
	while (rc == -EAGAIN && cancel && !*cancel) {
		urge(b, b->filling);
		rc = append(b, r);
	}
	pthread_mutex_unlock(&b->mutex);
	return !rc;
}

/* ---- control ---- */

void behind_init(struct behind *b, behind_store_fn *store, void *ctx)
{
	*b = (struct behind){ .store = store,
			      .ctx = ctx,
			      .mutex = PTHREAD_MUTEX_INITIALIZER,
			      .work = PTHREAD_COND_INITIALIZER,
			      .progress = PTHREAD_COND_INITIALIZER,
			      .filling = 1 };
}

void behind_enable(struct behind *b, const struct behind_params *params)
{
	pthread_mutex_lock(&b->mutex);
	if (!b->enabled)
		b->p = *params;
	b->enabled = true;
	pthread_mutex_unlock(&b->mutex);
}

int behind_settle(struct behind *b, struct err *err)
{
	int r;

	pthread_mutex_lock(&b->mutex);
	b->small_until = UINT64_MAX;
	r = await_batch(b, last_batch(b), NULL, err);
	pthread_mutex_unlock(&b->mutex);
	return r;
}

static void await_thread(struct behind *b)
{
	pthread_cond_signal(&b->work);
	while (b->running)
		pthread_cond_wait(&b->progress, &b->mutex);
}

int behind_disable(struct behind *b, struct err *err)
{
	int r;

	pthread_mutex_lock(&b->mutex);
	b->enabled = false;
	r = await_batch(b, last_batch(b), NULL, err);
	if (r)
		b->enabled = true;
	else
		await_thread(b);
	pthread_mutex_unlock(&b->mutex);
	return r;
}

void behind_fini(struct behind *b)
{
	pthread_mutex_lock(&b->mutex);
	(void)await_batch(b, last_batch(b), NULL, NULL);
	b->closing = true;
	await_thread(b);
	pthread_mutex_unlock(&b->mutex);
}
