/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * md: on-disk locks go back.  Never before what they guarded is in place and flushed (invariant 4).
 */
#include "common/mutation.h"
#include "common/parallel.h"
#include "vmfs/journal/md_private.h"

/* Has nobody used @l for long enough?  Taking one again and giving it back costs more than most of what is done under
 * it: a host at work, while no other asks for any of its locks, keeps those of objects for longer, but not so many
 * that it takes long to give all of them.  mtx held. */
static bool unused(const struct md *md, const struct md_lock *l, uint64_t now)
{
	const bool wanted = md->wanted_ns && now - md->wanted_ns < MD_WANTED_NS;
	const bool at_work = now - md->changed_ns < MD_LOCK_IDLE_MS * 1000000ull;
	const bool longer = l->type == LOCK_TYPE_FD && !l->read_only && at_work && !wanted &&
			    md->nlocks <= MD_MAX_LOCKS / 4;

	return now - l->used_ns >= (longer ? MD_LOCK_WORK_MS : MD_LOCK_IDLE_MS) * 1000000ull;
}

/* Does nothing prevent @l from going back, but perhaps a flush?  mtx held. */
static bool releasable(const struct md *md, const struct md_lock *l, unsigned idle_ms,
		       enum md_release which, uint64_t now)
{
	if (l->state != MD_LOCK_HELD || (md->txn_active && l->txn_id == md->txn.id) ||
	    l->pins || l->last_seq > md->inplace_seq || (l->keep && !l->dropped))
		return false;
	if (which == MD_RELEASE_WANTED)
		return l->give;
	if (which == MD_RELEASE_DROPPED)
		return l->dropped && l->last_seq <= md->flushed_seq;
	if (which == MD_RELEASE_UNUSED)
		return l->dropped || unused(md, l, now);
	return l->dropped || now - l->used_ns >= (uint64_t)idle_ms * 1000000;
}

/* A list of locks in state TO_RELEASE.  mtx held. */
static struct md_lock *choose(struct md *md, unsigned idle_ms, enum md_release which, bool *flush)
{
	const uint64_t now = md_now_ns();
	const size_t most = md_locks_at_once(md);       /* per hold of commit_mtx: commits come in between */
	struct md_lock *list = NULL;
	unsigned n = 0;

	*flush = false;
	for (unsigned b = 0; b < MD_LOCK_BUCKETS && n < most; b++)
		for (struct md_lock *l = md->lock_bucket[b]; l; l = l->next) {
			if (!releasable(md, l, idle_ms, which, now))
				continue;
			*flush |= l->last_seq > md->flushed_seq && !MUTATED(EARLY_RELEASE);
			l->state = MD_LOCK_TO_RELEASE;
			l->rel_next = list;
			list = l;
			n++;
		}
	return list;
}

/* 1: released and freed, 0: somebody took it back; -errno.  mtx held on entry and return. */
static int release_one(struct md *md, struct md_lock *l, struct err *err)
{
	const uint64_t lent = l->lent;
	const bool removed = l->dropped;
	bool unknown = false;
	int r;

	if (l->state != MD_LOCK_TO_RELEASE)
		return 0;
	l->state = MD_LOCK_RELEASING;
	l->lent = 0;
	pthread_mutex_unlock(&md->mtx);
	if (lent)
		md->recall(md->wait_ctx, lent);
	do {
		r = md_gate(md, md->host, err);
		if (!r && !removed && l->offer_to.hb_addr)
			r = lkm_offer(md->host, l->voff, l->type, l->token, &l->offer_to, err);
		else if (!r)
			r = (removed ? lkm_unlock_gone : lkm_unlock)(md->host, l->voff, l->type, l->token, err);
		unknown |= r && err->cause != ERR_STALE;
	} while (r && md_again(md, md->host, err));
	r = r ? -err->errnum : 0;
	pthread_mutex_lock(&md->mtx);
	/* it had been given back, or lockmgr has done it since */
	if (unknown && r && err->cause == ERR_STALE)
		r = 0;
	/* a new object is there, and what this one guarded is in place */
	if ((l->gone || l->dropped) && r && err->cause == ERR_STALE)
		r = 0;
	if (r) {
		l->state = MD_LOCK_HELD;
	} else {
		md_cache_invalidate(md, l->voff, md->unit);
		md->stats.lock_releases++;
		md_guard_left(md, l);
		md_lock_remove(md, l);
	}
	pthread_cond_broadcast(&md->changed);
	return r ? r : 1;
}

/* Protected by md->mtx. */
struct releases {
	struct md *md;
	struct md_lock *list;
	bool failed;            /* the remaining locks stay */
	int released;
};

static int release_next(void *ctx, size_t i, struct err *err)
{
	struct releases *all = ctx;
	struct md_lock *l;
	int r = 0;

	(void)i;
	pthread_mutex_lock(&all->md->mtx);
	l = all->list;
	all->list = l->rel_next;
	if (!all->failed)
		r = release_one(all->md, l, err);
	else if (l->state == MD_LOCK_TO_RELEASE)
		l->state = MD_LOCK_HELD;
	all->failed |= r < 0;
	all->released += r > 0;
	pthread_mutex_unlock(&all->md->mtx);
	return r < 0 ? r : 0;
}

int md_locks_release_some(struct md *md, unsigned idle_ms, enum md_release which, struct err *err)
{
	struct releases all = { .md = md };
	struct err e = { 0 };
	bool flush = false;
	size_t n = 0;
	int r;

	fair_mutex_lock(&md->commit_mtx);
	pthread_mutex_lock(&md->mtx);
	all.list = md->dead ? NULL : choose(md, idle_ms, which, &flush);
	for (const struct md_lock *l = all.list; l; l = l->rel_next)
		n++;
	pthread_mutex_unlock(&md->mtx);
	r = flush ? md_flush_place(md, &e) : 0;
	all.failed = r != 0;
	r = parallel_for(n, md_bulk_width(md), release_next, &all, &e) ?: r;
	fair_mutex_unlock(&md->commit_mtx);
	if (r < 0) {
		r = md_die(md, &e);
		if (err) {
			*err = e;
			err->errnum = -r;
		}
		return r;
	}
	return all.released;
}

int md_release_locks(struct md *md, unsigned idle_ms, struct err *err)
{
	int r = 0;

	if (!md->journal_on)
		return 0;
	if (!idle_ms)
		r = md_commit_batch(md, err);
	while (!r && (r = md_locks_release_some(md, idle_ms, MD_RELEASE_IDLE, err)) > 0)
		r = 0;
	return r;
}
