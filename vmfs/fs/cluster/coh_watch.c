/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Which of our locks do others want?  They leave a hint in the lock's sector.  A lock that was wanted
 * just now is looked at very often, one that was wanted lately often, any other four times a second;
 * neighbours are read together.
 */
#include <stdlib.h>
#include <time.h>

#include "common/parallel.h"
#include "common/thread.h"
#include "vmfs/fs/cluster/coh.h"
#include "vmfs/fs/fs_priv.h"

#define AT_ONCE 8192u
#define PARALLEL_READS 8u
#define READ_BYTES (1u << 20)
#define GAP_BYTES (32u << 10)           /* read rather than skipped */

static int by_voff(const void *a, const void *b)
{
	const struct md_held *x = a, *y = b;

	return x->voff < y->voff ? -1 : x->voff > y->voff;
}

/* Reads that are sent together.  Read i covers the locks from first[i] to first[i + 1], and fills buf from at[i] on. */
struct sweep {
	struct vmfs_fs *fs;
	uint8_t *buf;
	const struct md_held *first[PARALLEL_READS + 1];
	size_t at[PARALLEL_READS + 1];
};

static int read_hints(void *ctx, size_t i, struct err *err)
{
	const struct sweep *s = ctx;
	const uint64_t from = s->first[i]->voff;
	const size_t len = (size_t)(s->first[i + 1][-1].voff - from) + vmfs_volume_sector(s->fs->vol);
	uint8_t *buf = s->buf + s->at[i];
	const int rc = vmfs_volume_read(s->fs->vol, buf, len, from, err);

	for (const struct md_held *l = s->first[i]; !rc && l < s->first[i + 1]; l++)
		if (lock_is_wanted(buf + (l->voff - from), l->token)) {
			lkm_lock_seen(s->fs->host, l->voff, buf + (l->voff - from));
			md_lock_wanted(s->fs->md, l->voff);
		}
	return rc;
}

static void look_at(struct vmfs_fs *fs, const struct md_held *held, size_t n, uint8_t *buf)
{
	const uint32_t unit = vmfs_volume_sector(fs->vol);
	const struct md_held *const end = held + n;

	while (held < end) {
		struct sweep s = { .fs = fs, .buf = buf, .first = { held } };
		size_t i;

		for (i = 0; i < PARALLEL_READS && held < end && s.at[i] < READ_BYTES; i++) {
			const uint64_t from = held->voff;

			for (held++; held < end && held->voff - held[-1].voff <= GAP_BYTES &&
			     held->voff + unit - from <= READ_BYTES - s.at[i]; held++)
				;
			s.first[i + 1] = held;
			s.at[i + 1] = s.at[i] + (size_t)round_up(held[-1].voff + unit - from, 4096);
		}
		(void)parallel_for(i, i, read_hints, &s, NULL);         /* the next poll repeats a failed read */
	}
}

static void *watch_main(void *arg)
{
	struct vmfs_fs *fs = arg;
	struct coh_watch *w = &fs->watch;
	struct md_held *held = mem_calloc(AT_ONCE, sizeof(*held));
	uint8_t *buf = mem_aligned(4096, READ_BYTES);
	bool again;

	pthread_mutex_lock(&w->mtx);
	while (!w->stop && held && buf) {
		struct err err = { 0 };
		struct timespec ts;
		uint64_t ns;
		size_t n;

		pthread_mutex_unlock(&w->mtx);
		md_locks_rest(fs->md);
		n = md_locks_due(fs->md, held, AT_ONCE);
		qsort(held, n, sizeof(*held), by_voff);
		look_at(fs, held, n, buf);
		if (md_give_locks(fs->md, &again, &err) && !md_is_dead(fs->md))
			log_warn("vmfs", "another host waits for a lock: %s", err.msg);
		pthread_mutex_lock(&w->mtx);
		if (w->stop)
			break;
		clock_gettime(CLOCK_MONOTONIC, &ts);
		ns = (uint64_t)ts.tv_nsec + md_locks_look_ms(fs->md) * 1000000ull;
		ts.tv_sec += (time_t)(ns / 1000000000);
		ts.tv_nsec = (long)(ns % 1000000000);
		pthread_cond_timedwait(&w->cond, &w->mtx, &ts);
	}
	pthread_mutex_unlock(&w->mtx);
	mem_free(held);
	mem_free(buf);
	return NULL;
}

int coh_watch_start(struct vmfs_fs *fs, struct err *err)
{
	struct coh_watch *w = &fs->watch;
	pthread_condattr_t attr;
	int rc;

	pthread_mutex_init(&w->mtx, NULL);
	pthread_condattr_init(&attr);
	pthread_condattr_setclock(&attr, CLOCK_MONOTONIC);
	pthread_cond_init(&w->cond, &attr);
	pthread_condattr_destroy(&attr);
	rc = thread_create_masked(&w->thread, watch_main, fs);
	w->running = !rc;
	return rc ? err_sys(err, rc, "thread that watches locks") : 0;
}

void coh_watch_stop(struct vmfs_fs *fs)
{
	struct coh_watch *w = &fs->watch;

	if (!w->running)
		return;
	pthread_mutex_lock(&w->mtx);
	w->stop = true;
	pthread_cond_broadcast(&w->cond);
	pthread_mutex_unlock(&w->mtx);
	md_locks_stir(fs->md);
	pthread_join(w->thread, NULL);
	w->running = false;
	pthread_cond_destroy(&w->cond);
	pthread_mutex_destroy(&w->mtx);
}
