/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * One pass over a disk, in windows that are taken in order, by many threads.  A request that writes locks its
 * range as a window does, so that no two of them are at the same sectors; when it has the lock, what lies below
 * `next` is on the other side already, and is written there, too; the rest will be copied.  So at any time all
 * below `next` is equal on both sides but for what somebody is at.
 */
#include "snapshot/chain/live/job.h"

#include <stdio.h>
#include <string.h>

#include "common/checked.h"
#include "common/clock.h"
#include "common/mem.h"
#include "snapshot/chain/copy/layer.h"
#include "snapshot/chain/io/ctk.h"

/* A guest's write waits for the window that it touches, so the windows of a disk in use are smaller. */
#define GUEST_WINDOW_BYTES (4 * MIB)
#define MIN_GUEST_WINDOW_BYTES (MIB / 2)
#define SLOW_WINDOW_NS 1000000000ull
#define WINDOWS 4u                      /* at a time */
#define GUEST_WINDOW_RUNS 64u
#define URGENCY 4u                      /* times the shares of a guest that waits */
#define FAR ((uint64_t)1 << 21)         /* sectors: a gap is passed in steps of that */

int job_new(struct snap_disk *d, struct snap_job **out, struct err *err)
{
	struct snap_job *j = mem_zalloc(sizeof(*j));

	if (!j)
		return err_set(err, ERR_NOMEM, "job");
	j->d = d;
	j->sectors = d->sectors;
	j->window_bytes = MIB;
	pthread_mutex_init(&j->scout, NULL);
	pthread_mutex_init(&j->mtx, NULL);
	pthread_cond_init(&j->cond, NULL);
	*out = j;
	return 0;
}

void job_free(struct snap_job *j)
{
	for (unsigned i = 0; i < j->nmade; i++)
		mem_free(j->made[i]);
	mem_free(j->made);
	copier_spares_free(&j->spares);
	pthread_mutex_destroy(&j->scout);
	pthread_mutex_destroy(&j->mtx);
	pthread_cond_destroy(&j->cond);
	mem_free(j);
}

int job_attach(struct snap_job *j, struct err *err)
{
	struct snap_disk *d = j->d;
	int r = 0;

	live_stop(d);
	if (d->job || !d->write || d->view)
		r = err_set(err, ERR_BUSY, "%s: is being changed already, or read only", disk_top(d)->path);
	else
		r = disk_check_broken(d, err);
	if (!r)
		d->job = j;
	live_go(d, 0, NULL);
	return r;
}

void job_detach(struct snap_job *j)
{
	live_stop(j->d);
	j->d->job = NULL;
	live_go(j->d, 0, NULL);
}

/* ---- ranges ---- */

static bool has_to_wait(const struct snap_job *j, const struct job_range *r)
{
	for (const struct job_range *o = j->ranges; o; o = o->next)
		if (o->seq < r->seq && o->sector < r->end && r->sector < o->end)
			return true;
	return false;
}

/* mtx is held. */
static void range_lock(struct snap_job *j, struct job_range *r, uint64_t sector, uint64_t n)
{
	*r = (struct job_range){ .next = j->ranges, .seq = j->seq++, .sector = sector, .end = sector + n };
	j->ranges = r;
	while (has_to_wait(j, r))
		pthread_cond_wait(&j->cond, &j->mtx);
}

/* mtx is held. */
static void range_unlock(struct snap_job *j, struct job_range *r)
{
	for (struct job_range **p = &j->ranges; *p; p = &(*p)->next) {
		if (*p == r) {
			*p = r->next;
			break;
		}
	}
	pthread_cond_broadcast(&j->cond);
}

static void job_fail(struct snap_job *j, int r, const struct err *err)
{
	pthread_mutex_lock(&j->mtx);
	if (!j->failed) {
		j->failed = r;
		snprintf(j->why, sizeof(j->why), "%.*s", (int)sizeof(j->why) - 1, err->msg);
	}
	pthread_mutex_unlock(&j->mtx);
}

int job_failure(struct snap_job *j, struct err *err)
{
	int r;

	pthread_mutex_lock(&j->mtx);
	r = j->failed ? err_sys(err, -j->failed, "the other side: %s", j->why) : 0;
	pthread_mutex_unlock(&j->mtx);
	return r;
}

/* ---- requests ---- */

static struct layer_copy layer_of(struct snap_job *j)
{
	return (struct layer_copy){ .from = j->from, .to = j->to, .mode = j->fresh ? LAYER_DATA_ONLY : LAYER_OVERLAY,
				    .spares = &j->spares };
}

unsigned job_threads(struct snap_job *j)
{
	const struct layer_copy copy = layer_of(j);

	return j->fold || j->d->watch ? WINDOWS : layer_threads(&copy);
}

/* What @from has there gets to @to.  @again: that may have anything there, not just what it had before the job. */
static int copy_range(struct snap_job *j, uint64_t sector, uint64_t n, bool again, struct err *err)
{
	struct layer_copy copy = layer_of(j);

	if (!again)
		copy.data_bytes = &j->copied;
	else if (j->fresh)
		copy.mode = LAYER_REPLACE;
	return layer_copy_window(&copy, sector * VMDK_SECTOR, n * VMDK_SECTOR, err);
}

/* What goes into a parent is its change, too, should its child be given up. */
static int mark_below(struct snap_job *j, uint64_t sector, uint64_t n, struct err *err)
{
	struct ctk *ctk = j->fold ? disk_top(j->to)->ctk : NULL;
	int r;

	if (!ctk)
		return 0;
	pthread_mutex_lock(j->d->mtx);
	r = ctk_mark(ctk, sector, n, err);
	pthread_mutex_unlock(j->d->mtx);
	return r;
}

static int write_to(struct snap_disk *d, const void *buf, uint64_t sector, uint64_t n, struct err *err)
{
	return buf ? disk_write(d, buf, sector, n, err) : disk_zero(d, sector, n, err);
}

/* The windows are bulk work, except while the guest waits for one.  mtx is held. */
static void lock_for_guest(struct snap_job *j, struct job_range *range, uint64_t sector, uint64_t n)
{
	const struct io_flow *guest = io_flow_get();

	j->waiting_writes++;
	j->flow.shares = URGENCY * (guest ? guest->shares : IO_FLOW_NORMAL_SHARES);
	range_lock(j, range, sector, n);
	if (!--j->waiting_writes)
		j->flow.shares = IO_FLOW_BULK;
}

int job_write(struct snap_disk *d, const void *buf, uint64_t sector, uint64_t n, struct err *err)
{
	struct snap_job *j = d->job;
	struct job_range range;
	uint64_t both;
	struct err other;
	int r, o = 0;

	if (!j->mirror)
		return write_to(d, buf, sector, n, err);
	pthread_mutex_lock(&j->mtx);
	lock_for_guest(j, &range, sector, n);
	both = j->failed || j->next <= sector ? 0 : min_u64(n, j->next - sector);
	pthread_mutex_unlock(&j->mtx);
	err_clear(&other);
	/* also what a window copies later */
	o = mark_below(j, sector, n, &other);
	r = write_to(d, buf, sector, n, err);
	if (!r && both && !o) {
		o = write_to(j->to, buf, sector, both, &other);
		atomic_fetch_add(&j->mirrored, both * VMDK_SECTOR);
	} else if (r && both && !o) {   /* nobody knows what of it is there: what is, is on both sides afterwards */
		o = copy_range(j, sector, both, true, &other);
	}
	if (o)
		job_fail(j, o, &other);
	pthread_mutex_lock(&j->mtx);
	range_unlock(j, &range);
	pthread_mutex_unlock(&j->mtx);
	return r;
}

/* ---- steps ---- */

/* Shortens *@n to the sectors from @sector on that fill one batch.  *gap: they hold nothing to copy. */
static int measure_window(struct snap_job *j, uint64_t sector, uint64_t *n, bool *gap, struct err *err)
{
	const struct layer_copy copy = layer_of(j);
	const bool delays_guest = j->mirror && j->d->watch;
	const unsigned max_runs = delays_guest ? GUEST_WINDOW_RUNS : COPIER_BATCH_RUNS;
	uint64_t left = min_u64(layer_window_bytes(&copy), delays_guest ? j->window_bytes : UINT64_MAX) / VMDK_SECTOR;
	uint64_t done = 0;
	unsigned runs = 0;

	while (done < *n && left && runs < max_runs) {
		struct snap_run run;
		uint64_t len;
		const int r = snap_disk_map(j->from, (sector + done) * VMDK_SECTOR, (*n - done) * VMDK_SECTOR, &run, err);

		if (r)
			return r;
		len = run.len / VMDK_SECTOR;
		if (layer_is_copied(copy.mode, &run)) {
			len = min_u64(len, left);
			left -= len;
			runs++;
		}
		done += len;
	}
	*n = done;
	*gap = !runs;
	return 0;
}

/* What is next: *n sectors at range->sector.  The range is locked for a disk whose requests write to both sides. */
static int take_window(struct snap_job *j, struct job_range *range, uint64_t *n, bool *gap, struct err *err)
{
	uint64_t sector;
	int r;

	pthread_mutex_lock(&j->mtx);
	sector = j->next;
	*n = min_u64(FAR, j->sectors - sector);
	if (*n) {
		j->next += *n;
		range_lock(j, range, sector, *n);
	}
	pthread_mutex_unlock(&j->mtx);
	if (!*n)
		return 0;
	r = measure_window(j, sector, n, gap, err);
	pthread_mutex_lock(&j->mtx);
	j->next = sector + *n;
	range->end = j->next;
	pthread_cond_broadcast(&j->cond);
	pthread_mutex_unlock(&j->mtx);
	return r;
}

/* On a slow link, smaller windows keep a guest's wait short. */
static int copy_and_adapt(struct snap_job *j, uint64_t sector, uint64_t n, struct err *err)
{
	const uint64_t bytes = j->window_bytes, begun = clock_boot_ns();
	const int r = copy_range(j, sector, n, false, err);
	const uint64_t elapsed_ns = clock_boot_ns() - begun;

	if (elapsed_ns > SLOW_WINDOW_NS)
		j->window_bytes = max_u64(bytes / 2, MIN_GUEST_WINDOW_BYTES);
	else if (elapsed_ns < SLOW_WINDOW_NS / 3)
		j->window_bytes = min_u64(bytes * 2, GUEST_WINDOW_BYTES);
	return r;
}

static int copy_window(struct snap_job *j, struct err *err)
{
	struct job_range range;
	bool gap = false;
	uint64_t n;
	int r = job_failure(j, err);

	if (r)
		return r;
	pthread_mutex_lock(&j->scout);
	r = take_window(j, &range, &n, &gap, err);
	pthread_mutex_unlock(&j->scout);
	if (!n && !r)
		return 0;
	if (!r && !gap)
		r = copy_and_adapt(j, range.sector, n, err);
	pthread_mutex_lock(&j->mtx);
	range_unlock(j, &range);
	pthread_mutex_unlock(&j->mtx);
	atomic_fetch_add(&j->done, n * VMDK_SECTOR);
	if (r)
		job_fail(j, r, err);
	return r ? r : 1;
}

int snap_job_step(struct snap_job *j, struct err *err)
{
	int r;

	io_flow_set(&j->flow);
	r = copy_window(j, err);
	io_flow_set(NULL);
	return r;
}

void snap_job_get_status(const struct snap_job *j, struct snap_job_status *st)
{
	*st = (struct snap_job_status){ j->sectors * VMDK_SECTOR, atomic_load(&j->done),
					atomic_load(&j->copied), atomic_load(&j->mirrored) };
}

/* ---- the end ---- */

int snap_job_end(struct snap_job *j, const struct snap_fold_moved *moved, uint64_t *paused_ns,
		 struct err *err)
{
	int r = job_failure(j, err);

	if (!r && j->next < j->sectors)
		r = err_set(err, ERR_INVALID, "cannot finish the job: the copy is incomplete");
	if (!r)
		r = j->fold ? fold_live_end(j, moved, paused_ns, err) : move_end(j, moved, paused_ns, err);
	if (j->ended)
		job_free(j);
	else
		snap_job_abort(j);
	return r;
}

void snap_job_abort(struct snap_job *j)
{
	if (!j)
		return;
	job_detach(j);
	if (j->fold)
		fold_live_abort(j);
	else
		move_abort(j);
	job_free(j);
}

uint64_t snap_disk_lookups(const struct snap_disk *d)
{
	return atomic_load(&d->lookups);
}
