/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "vmfs/journal/md_bulk.h"

#include <assert.h>
#include <stdlib.h>

#include "common/checked.h"
#include "common/mem.h"
#include "common/parallel.h"
#include "vmfs/journal/md_private.h"

#define MAX_READ_BYTES (256u << 10)

struct wave {
	struct md *md;
	const struct md_bulk_lock *lock; /* by address */
	uint32_t from, end;
	atomic_bool failed;
	bool pinned[MD_BULK_MAX];
	struct run {
		size_t first, n;
	} run[MD_BULK_MAX]; /* adjacent records */
	size_t nruns;
};

static int by_address(const void *left, const void *right)
{
	const struct md_bulk_lock *a = left, *b = right;

	return (a->voff > b->voff) - (a->voff < b->voff);
}

/* Returns how many are left. */
static size_t drop_held(struct md *md, struct md_bulk_lock *locks, size_t n)
{
	size_t left = 0;

	for (size_t i = 0; i < n; i++) {
		if (md_lock_pin_held(md, locks[i].voff, true))
			md_lock_unpin(md, locks[i].voff);
		else
			locks[left++] = locks[i];
	}
	return left;
}

static int pin(void *ctx, size_t i, struct err *err)
{
	struct wave *w = ctx;
	int r;

	if (w->failed)
		return 0;
	r = md_lock_pin(w->md, w->lock[i].voff, w->lock[i].type, err);
	w->pinned[i] = r == 0;
	if (r && r != -EBUSY)
		w->failed = true;
	return 0;
}

static void add_to_runs(struct wave *w, size_t i)
{
	struct run *last = w->nruns ? &w->run[w->nruns - 1] : NULL;

	if (last && w->lock[last->first].voff + last->n * w->end == w->lock[i].voff &&
	    last->n * w->end < MAX_READ_BYTES)
		last->n++;
	else
		w->run[w->nruns++] = (struct run){ i, 1 };
}

/* An ATS needs the sector's contents.  One read gets them for a whole run. */
static int read_locks(void *ctx, size_t k, struct err *err)
{
	const struct wave *w = ctx;
	const uint64_t voff = w->lock[w->run[k].first].voff;
	const size_t bytes = w->run[k].n * w->end;
	MEM_AUTO uint8_t *buf = w->run[k].n > 1 ? mem_buffer(MD_PAGE, bytes) : NULL;

	if (!buf || vmfs_volume_read(w->md->vol, buf, bytes, voff, err))
		return 0;
	for (size_t at = 0; at < bytes; at += w->end)
		lkm_lock_seen(w->md->host, voff + at, buf + at);
	return 0;
}

static bool is_cached(const struct wave *w, size_t i)
{
	uint8_t byte;

	return !md_read(w->md, MD_CACHED_ONLY, w->lock[i].voff, w->lock[i].voff + w->from, &byte, 1, NULL);
}

/* Reads the run under its first lock.  What that lock has cached of its neighbors may predate their locks. */
static int read_run(void *ctx, size_t k, struct err *err)
{
	const struct wave *w = ctx;
	const struct md_bulk_lock *lock = &w->lock[w->run[k].first];
	const size_t n = w->run[k].n;

	(void)err;
	md_forget(w->md, lock->voff, n * w->end);
	md_prefetch(w->md, lock->voff, lock->voff, n * w->end);
	for (size_t i = 1; i < n; i++)
		md_inherit(w->md, lock[i].voff, lock->voff, lock[i].voff + w->from, w->end - w->from);
	return 0;
}

void md_bulk_take(struct md *md, struct md_bulk_lock *locks, size_t n, uint32_t from, uint32_t end)
{
	struct wave w = { .md = md, .lock = locks, .from = from, .end = end };

	assert(n <= MD_BULK_MAX);
	n = drop_held(md, locks, n);
	if (n < 2)
		return;
	qsort(locks, n, sizeof(*locks), by_address);
	for (size_t i = 0; i < n; i++)
		add_to_runs(&w, i);
	parallel_for(w.nruns, md_bulk_width(md), read_locks, &w, NULL);
	parallel_for(n, min_u64(md_bulk_width(md), md_locks_at_once(md)), pin, &w, NULL);
	w.nruns = 0;
	for (size_t i = 0; i < n && !w.failed; i++)
		if (w.pinned[i] && !is_cached(&w, i))
			add_to_runs(&w, i);
	parallel_for(w.nruns, md_bulk_width(md), read_run, &w, NULL);
	for (size_t i = 0; i < n; i++)
		if (w.pinned[i])
			md_lock_unpin(md, locks[i].voff);
}

void md_cache_zeroed(struct md *md, uint64_t guard, uint64_t voff, uint64_t len)
{
	static const uint8_t zeroes[MD_PAGE];

	pthread_mutex_lock(&md->mtx);
	for (uint64_t sector = voff; sector < voff + len; sector += md->unit) {
		struct md_page *page = md_cache_get(&md->cache, md_page_voff(sector));

		md_cache_update(md, guard, sector, zeroes);
		if (page)
			md_cache_put(page);
	}
	pthread_mutex_unlock(&md->mtx);
}
