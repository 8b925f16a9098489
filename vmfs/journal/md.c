/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* md: open and close, the lease, the end. */
#include <assert.h>
#include <time.h>

#include "common/checked.h"
#include "common/log.h"
#include "common/mem.h"
#include "vmfs/journal/md_private.h"

#define DEFAULT_INTERVAL_MS 1000
#define DEFAULT_CACHE_BYTES (16u << 20)
#define DEFAULT_POLL_MS 10

uint64_t md_now_ns(void)
{
	struct timespec ts;

	clock_gettime(CLOCK_MONOTONIC, &ts);
	return (uint64_t)ts.tv_sec * 1000000000 + (uint64_t)ts.tv_nsec;
}

int md_gate(const struct md *md, const struct lkm *host, struct err *err)
{
	if (lkm_lease_ok(host))
		return 0;
	if (md->dead) {                 /* set for good, and its reason before it */
		if (err)
			*err = md->dead_err;
		return -md->dead_err.errnum;
	}
	if (md->wait_lease)
		return md->wait_lease(md->wait_ctx, err);
	return err_set(err, ERR_FENCED, "this host's lease is not proved (heartbeat slot at %#llx)",
		       (unsigned long long)lkm_slot_voff(host));
}

bool md_path_lost(const struct err *err)
{
	return err->cause == ERR_PATH_LOST || err->cause == ERR_UNKNOWN_OUTCOME;
}

/* What lockmgr can't tell may have another reason than a lost path: does the device answer, with errors? */
static bool device_fails(const struct md *md, struct err *err)
{
	MEM_AUTO uint8_t *buf = mem_aligned(4096, md->unit);
	struct err e;

	if (!buf)
		return true;
	if (!vmfs_volume_read(md->vol, buf, md->unit, md->hdr.voff, &e))
		return false;
	/* That explains the unknown outcome. */
	if (e.cause == ERR_GONE)
		*err = e;
	return !md_path_lost(&e);
}

bool md_space_again(const struct md *md, bool commit, struct err *err)
{
	return err->cause == ERR_NO_SPACE && md->wait_space && md->wait_space(md->wait_ctx, commit, err) == 0;
}

bool md_again(const struct md *md, const struct lkm *host, struct err *err)
{
	if (md->dead || (err->cause == ERR_UNKNOWN_OUTCOME && device_fails(md, err)))
		return false;
	if (md_path_lost(err))
		return md->wait_path && md->wait_path(md->wait_ctx, true, err) == 0;
	if (err->cause == ERR_NO_SPACE)
		return md_space_again(md, true, err);
	return err->cause == ERR_FENCED && md->wait_lease && md_gate(md, host, NULL) == 0;
}

bool md_read_again(const struct md *md, struct err *err)
{
	return md->journal_on && !md->dead && md_path_lost(err) && md->wait_path &&
	       md->wait_path(md->wait_ctx, false, err) == 0;
}

int md_flush(struct md *md, struct err *err)
{
	uint64_t number, seq;
	bool needed;
	int r = 0;

	pthread_mutex_lock(&md->mtx);
	number = md->lock_number;
	seq = md->inplace_seq;
	needed = !md->needs_flush || number > md->hard_number;
	pthread_mutex_unlock(&md->mtx);
	needed = needed || md->needs_flush(md->wait_ctx);
	if (needed)
		r = vmfs_volume_flush(md->vol, err);
	if (!r)         /* what landed after a takeover began doesn't count */
		r = md_gate(md, md->host, err);
	if (r)
		return r;
	pthread_mutex_lock(&md->mtx);
	md->stats.flushes += needed;
	if (md->hard_number < number)
		md->hard_number = number;
	if (md->flushed_seq < seq)
		md->flushed_seq = seq;
	pthread_mutex_unlock(&md->mtx);
	return 0;
}

int md_dead_error(struct md *md, struct err *err)
{
	if (err)
		*err = md->dead_err;
	return -md->dead_err.errnum;
}

int md_die(struct md *md, const struct err *err)
{
	bool died = false;
	int r;

	pthread_mutex_lock(&md->mtx);
	if (!md->dead) {
		died = err->cause != ERR_FENCED;
		if (!died)
			md->dead_err = *err;
		else
			err_set(&md->dead_err, err->cause == ERR_GONE ? ERR_GONE : ERR_IO,
				"nothing is written any more after: %.600s", err->msg);
		md->dead = true;
		log_error(MODULE, "%s", md->dead_err.msg);
	}
	r = -md->dead_err.errnum;
	pthread_cond_broadcast(&md->changed);
	pthread_mutex_unlock(&md->mtx);
	if (died && md->died)
		md->died(md->wait_ctx, err);
	return r;
}

int md_end(struct md *md, const struct err *err)
{
	return md->journal_on ? md_die(md, err) : 0;
}

bool md_is_dead(const struct md *md)
{
	return md->dead;
}

void md_get_stats(struct md *md, struct md_stats *st)
{
	pthread_mutex_lock(&md->mtx);
	*st = md->stats;
	pthread_mutex_unlock(&md->mtx);
	hist_sum(&md->commits, &st->commit_ns);
}

static void init_sync(struct md *md)
{
	pthread_condattr_t attr;

	pthread_mutex_init(&md->mtx, NULL);
	fair_mutex_init(&md->commit_mtx);
	pthread_condattr_init(&attr);
	pthread_condattr_setclock(&attr, CLOCK_MONOTONIC);
	pthread_cond_init(&md->changed, &attr);
	pthread_cond_init(&md->work, &attr);
	pthread_condattr_destroy(&attr);
}

int md_open(const struct md_params *params, struct md **out, struct err *err)
{
	struct md *md = mem_zalloc(sizeof(*md));
	int r;

	*out = NULL;
	if (!md)
		return err_set(err, ERR_NOMEM, "metadata cache");
	md->vol = params->vol;
	md->volume_uuid = params->volume_uuid;
	md->volume_bytes = vmfs_volume_bytes(md->vol);
	md->unit = vmfs_volume_sector(md->vol);
	if (md->unit < MD_SECTOR)
		md->unit = MD_SECTOR;
	md->interval_ms = params->commit_interval_ms ? params->commit_interval_ms :
			  DEFAULT_INTERVAL_MS;
	md->use_thread = !params->no_commit_thread;
	md->wait_lease = params->wait_lease;
	md->wait_path = params->wait_path;
	md->wait_space = params->wait_space;
	md->needs_flush = params->needs_flush;
	md->died = params->died;
	md->wait_ctx = params->wait_ctx;
	md->busy = params->busy;
	md->recall = params->recall;
	pthread_cond_init(&md->stirred, NULL);
	md->poll_ns = (params->poll_ms ? params->poll_ms : DEFAULT_POLL_MS) * 1000000ull;
	md->epoch = md->last_epoch = 2;         /* 1: MD_OWN's */
	init_sync(md);
	r = md->unit <= MD_PAGE ? 0 : err_set(err, ERR_UNSUPPORTED, "sectors of %u bytes", md->unit);
	if (!r)
		r = md_cache_init(&md->cache, params->cache_bytes ? params->cache_bytes :
				  DEFAULT_CACHE_BYTES, err);
	if (!r)
		r = md_map_init(&md->txn.map, MD_TXN_MAX_SECTORS, err);
	if (r) {
		md_close(md);
		return r;
	}
	*out = md;
	return 0;
}

void md_set_volume_bytes(struct md *md, uint64_t bytes)
{
	__atomic_store_n(&md->volume_bytes, bytes, __ATOMIC_RELEASE);
}

void md_set_durable_locks(struct md *md)
{
	md->hard_number = UINT64_MAX;
}

void md_close(struct md *md)
{
	if (!md)
		return;
	md_journal_free(md);
	md_guards_free(md);
	md_cache_fini(&md->cache);
	md_map_fini(&md->txn.map);
	for (unsigned i = 0; i < MD_TXN_MAX_SECTORS; i++)
		mem_free(md->txn.shadow[i].image);
	pthread_cond_destroy(&md->work);
	pthread_cond_destroy(&md->changed);
	pthread_mutex_destroy(&md->mtx);
	mem_free(md);
}

void md_abandon(struct md *md)
{
	struct err why;

	if (!md->journal_on)
		return;
	err_set(&why, ERR_FENCED, "this host has given up the volume");
	md_die(md, &why);
	md_thread_stop(md);
	fair_mutex_lock(&md->commit_mtx);    /* commits of other threads */
	fair_mutex_unlock(&md->commit_mtx);
}
