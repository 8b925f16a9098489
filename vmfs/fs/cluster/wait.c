/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Waiting for other hosts and for the device: for the lease, which heals when a heartbeat lands again;
 * for locks.  What ends a wait early: this host is out, the volume is given up or unmounted, who
 * asked for it doesn't want it any more.
 */
#include <time.h>

#include "common/tls.h"
#include "vmfs/fs/fs_priv.h"

#define LOOK_MS 50u                     /* events are told, but a flag is only set */

static THREAD_LOCAL const _Atomic bool *cancel;

void waits_init(struct waits *w)
{
	pthread_condattr_t attr;

	pthread_mutex_init(&w->mtx, NULL);
	pthread_condattr_init(&attr);
	pthread_condattr_setclock(&attr, CLOCK_MONOTONIC);
	pthread_cond_init(&w->changed, &attr);
	pthread_condattr_destroy(&attr);
}

void waits_fini(struct waits *w)
{
	pthread_cond_destroy(&w->changed);
	pthread_mutex_destroy(&w->mtx);
}

static void nap(struct waits *w, unsigned ms)
{
	struct timespec ts;
	uint64_t ns;

	clock_gettime(CLOCK_MONOTONIC, &ts);
	ns = (uint64_t)ts.tv_nsec + ms * 1000000ull;
	ts.tv_sec += (time_t)(ns / 1000000000);
	ts.tv_nsec = (long)(ns % 1000000000);
	pthread_cond_timedwait(&w->changed, &w->mtx, &ts);
}

/* Until something happens.  -errno: this host is out. */
int waits_until_out(struct vmfs_fs *fs, unsigned ms, struct err *err)
{
	struct waits *w = &fs->waits;
	int rc = 0;

	pthread_mutex_lock(&w->mtx);
	if (!w->over && ms)
		nap(w, ms < LOOK_MS ? ms : LOOK_MS);
	if (w->over) {
		rc = -w->why.errnum;
		if (err)
			*err = w->why;
	} else if (w->quit && atomic_load(w->quit)) {
		rc = err_set(err, ERR_FENCED, "this host has given up the volume");
	}
	pthread_mutex_unlock(&w->mtx);
	return rc;
}

int waits_for(struct vmfs_fs *fs, unsigned ms, struct err *err)
{
	int rc = waits_until_out(fs, ms, err);

	if (!rc && (atomic_load(&fs->waits.refused) || vmfs_is_cancelled()))
		rc = err_set(err, ERR_INTERRUPTED, "the wait for another host was given up");
	return rc;
}

void waits_wake(struct vmfs_fs *fs)
{
	pthread_mutex_lock(&fs->waits.mtx);
	pthread_cond_broadcast(&fs->waits.changed);
	pthread_mutex_unlock(&fs->waits.mtx);
}

void waits_end(struct vmfs_fs *fs, const struct err *why)
{
	struct waits *w = &fs->waits;

	pthread_mutex_lock(&w->mtx);
	if (!w->over)
		w->why = *why;
	w->over = true;
	pthread_cond_broadcast(&w->changed);
	pthread_mutex_unlock(&w->mtx);
}

static int wait_lease(struct vmfs_fs *fs, bool cancelled, struct err *err)
{
	int rc = 0;

	while (!lkm_lease_ok(fs->host) && !rc) {
		rc = lkm_over(fs->host, err);
		if (rc)
			return rc;
		rc = cancelled ? waits_for(fs, LOOK_MS, err) : waits_until_out(fs, LOOK_MS, err);
	}
	return rc;
}

int fs_wait_lease(struct vmfs_fs *fs, struct err *err)
{
	return wait_lease(fs, true, err);
}

int fs_commit_lease(void *fs, struct err *err)
{
	return wait_lease(fs, false, err);
}

/* A heartbeat that was sent after now has landed: the device is there, and nobody has taken us over. */
static int wait_path(struct vmfs_fs *fs, bool cancelled, struct err *err)
{
	const uint64_t lost = clock_boot_ns();
	struct lkm_status st;
	int rc = 0;

	for (;;) {
		rc = lkm_over(fs->host, err);
		if (rc)
			return rc;
		lkm_status(fs->host, &st);
		if (st.state == LKM_OK && clock_boot_ns() - lost > (st.good_age_ms + 1) * 1000000)
			return 0;
		rc = cancelled ? waits_for(fs, LOOK_MS, err) : waits_until_out(fs, LOOK_MS, err);
		if (rc)
			return rc;
	}
}

int fs_commit_path(void *fs, bool commit, struct err *err)
{
	return wait_path(fs, !commit, err);
}

#define SPACE_RETRY_NS 250000000ull
#define SPACE_LIMIT_NS 30000000000ull

int fs_wait_space(void *ctx, bool commit, struct err *err)
{
	struct vmfs_fs *fs = ctx;
	struct waits *w = &fs->waits;
	const uint64_t now = clock_boot_ns(), since = vmfs_volume_full_since(fs->vol);
	const uint64_t logged = atomic_load(&w->space_log_ns);
	int rc = 0;

	if (since && now > since + SPACE_LIMIT_NS && !atomic_load(&w->outlast_full)) {
		err_wrap(err, "the LUN is full; add space to its storage pool");
		return -ENOSPC;
	}
	if (logged < since || now > logged + SPACE_LIMIT_NS) {
		atomic_store(&w->space_log_ns, now);
		log_warn("vmfs", "the LUN is full, and changes wait until its storage pool has free space: %s",
			 err ? err->msg : "a write was refused");
	}
	atomic_store(&w->space_ns, now);
	while (!rc && clock_boot_ns() - now < SPACE_RETRY_NS)
		rc = commit ? waits_until_out(fs, LOOK_MS, err) : waits_for(fs, LOOK_MS, err);
	return rc;
}

bool fs_waits_for_space(const struct vmfs_fs *fs)
{
	const uint64_t since = vmfs_volume_full_since(fs->vol), waited = atomic_load(&fs->waits.space_ns);

	return since && waited >= since && clock_boot_ns() - waited < 20 * SPACE_RETRY_NS;
}

void native_note_writes(struct vmfs_fs *fs, int n)
{
	if (fs->count_writes)
		atomic_fetch_add(&fs->own_writes, n);
}

bool fs_again(struct vmfs_fs *fs, int *rc, struct err *err)
{
	int r;

	if ((*rc != -ENOLINK && *rc != -ETIMEDOUT) || !fs->journaling || md_is_dead(fs->md))
		return false;
	r = wait_path(fs, true, err);
	if (r)
		*rc = r;
	return !r;
}

int fs_read(struct vmfs_fs *fs, void *buf, size_t len, uint64_t voff, struct err *err)
{
	int rc;

	do
		rc = vmfs_volume_read(fs->vol, buf, len, voff, err);
	while (rc && fs_again(fs, &rc, err));
	return rc;
}

bool fs_needs_flush(void *ctx)
{
	const struct vmfs_fs *fs = ctx;

	for (int i = 0; i < vmfs_volume_ndevs(fs->vol); i++)
		if (bio_needs_flush(vmfs_volume_dev(fs->vol, i)))
			return true;
	return false;
}

int fs_flush(struct vmfs_fs *fs, struct err *err)
{
	int rc;

	/* Without a lease, the flush is what reports that this host is fenced. */
	if (!fs_needs_flush(fs) && lkm_lease_ok(fs->host))
		return 0;
	do
		rc = vmfs_volume_flush(fs->vol, err);
	while (rc && fs_again(fs, &rc, err));
	return rc;
}

int native_lease_check(struct vmfs_fs *fs, struct err *err)
{
	return fs->host ? fs_wait_lease(fs, err) : 0;
}

void native_refuse_waits(struct vmfs_fs *fs, bool refuse)
{
	atomic_store(&fs->waits.refused, refuse);
	waits_wake(fs);
}

void native_quit_flag(struct vmfs_fs *fs, const _Atomic bool *flag)
{
	pthread_mutex_lock(&fs->waits.mtx);
	fs->waits.quit = flag;
	pthread_mutex_unlock(&fs->waits.mtx);
}

void vmfs_cancel_flag(const _Atomic bool *flag)
{
	cancel = flag;
}

bool vmfs_is_cancelled(void)
{
	return cancel && atomic_load(cancel);
}
