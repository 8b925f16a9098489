/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * md: on-disk locks that other hosts want: looking for that, and giving them.  Those that are kept become what
 * others may have as well.
 */
#include "common/checked.h"
#include "common/deadline.h"
#include "common/mutation.h"
#include "common/parallel.h"
#include "common/tls.h"
#include "vmfs/journal/md_long_pin.h"
#include "vmfs/journal/md_private.h"

/* In tenths of a period (params.poll_ms). */
#define UNUSED_10 1u            /* one that is wanted and wasn't used for as long goes */
#define TURN_10 10u             /* and one that is used all the time when it was ours for as long */
#define SOON_10 2u              /* how often one is looked at that was wanted just now */

/* mtx held */
static void set_wanted(struct md *md, struct md_lock *l)
{
	md->nwanted += !l->wanted;
	l->wanted = true;
	pthread_cond_signal(&md->stirred);
}

void md_lock_unkeep(struct md *md, uint64_t voff)
{
	struct md_lock *l;

	pthread_mutex_lock(&md->mtx);
	l = md_lock_find(md, voff);
	if (l) {
		l->keep = l->shared = l->shared_disk = false;
		if (l->read_only) {
			set_wanted(md, l);
			l->give = true;
		}
	}
	pthread_mutex_unlock(&md->mtx);
}

void md_lock_share(struct md *md, uint64_t voff, bool shared)
{
	struct md_lock *l;

	pthread_mutex_lock(&md->mtx);
	l = md_lock_find(md, voff);
	if (l && l->keep)
		l->shared = shared;
	pthread_mutex_unlock(&md->mtx);
}

void md_lock_share_now(struct md *md, uint64_t voff)
{
	struct md_lock *l;

	pthread_mutex_lock(&md->mtx);
	l = md_lock_find(md, voff);
	if (l && l->keep && !l->read_only) {
		set_wanted(md, l);
		l->give = true;
	}
	pthread_mutex_unlock(&md->mtx);
}

void md_lock_shed(struct md *md, uint64_t voff)
{
	struct md_lock *l;

	pthread_mutex_lock(&md->mtx);
	l = md_lock_find(md, voff);
	if (l && l->state == MD_LOCK_HELD && !l->keep && !l->read_only && !l->is_new) {
		set_wanted(md, l);
		l->give = true;
	}
	pthread_mutex_unlock(&md->mtx);
}

bool md_lock_offer(struct md *md, uint64_t voff, const struct lkm_recipient *to)
{
	struct md_lock *l;

	pthread_mutex_lock(&md->mtx);
	while ((l = md_lock_find(md, voff)) && l->state == MD_LOCK_RELEASING)
		pthread_cond_wait(&md->changed, &md->mtx);
	if (l)
		l->offer_to = to ? *to : (struct lkm_recipient){ 0 };
	pthread_mutex_unlock(&md->mtx);
	return l;
}

void md_lock_gone(struct md *md, uint64_t voff)
{
	struct md_lock *l;

	pthread_mutex_lock(&md->mtx);
	l = md->guarded ? md_lock_find(md, voff) : NULL;
	if (l && !l->keep && !l->is_new && l->last_seq <= md->inplace_seq) {
		set_wanted(md, l);
		l->gone = l->give = true;
	}
	pthread_mutex_unlock(&md->mtx);
}

/* Ours alone, for as long as it goes.  mtx held. */
static bool is_lendable(const struct md_lock *l)
{
	return l && l->state == MD_LOCK_HELD && !l->wanted && !l->gone && !l->keep && !l->dropped && !l->read_only;
}

bool md_lock_lend(struct md *md, uint64_t voff, uint64_t who)
{
	struct md_lock *l;
	bool ok;

	pthread_mutex_lock(&md->mtx);
	l = md->guarded ? md_lock_find(md, voff) : NULL;
	ok = is_lendable(l) && (!l->lent || l->lent == who);
	if (ok)
		l->lent = who;
	pthread_mutex_unlock(&md->mtx);
	return ok;
}

bool md_lock_is_lent(struct md *md, uint64_t voff, uint64_t who)
{
	const struct md_lock *l;
	bool ok;

	pthread_mutex_lock(&md->mtx);
	l = md_lock_find(md, voff);
	ok = is_lendable(l) && l->lent == who;
	pthread_mutex_unlock(&md->mtx);
	return ok;
}

#define SOON_NS 1000000000ull   /* just now: very often */
#define FEW 256u                /* all of them, if one was wanted lately */
#define COLD_POLLS 25u
#define ALONE_REST_NS 30000000000ull /* without other hosts, no lock needs polling */
#define READER_ROUND_TRIPS 6u   /* to notice a downgrade, read the object and validate it */
#define GRACE_MAX_NS 200000000u
#define MAKE_WAY_MAX_NS 1000000000u
#define SHARE_DISK_MAX_NS 5000000000ull
#define BUSY_USES 16u
#define PUBLISH_AT_ONCE 16u     /* per hold of commit_mtx */

/* Another request is likely soon after one, so the interval grows with the time since.  mtx held. */
static uint64_t poll_interval(struct md *md, const struct md_lock *l, uint64_t now)
{
	const struct md_guard *g = md_guard_get(md, l->voff);
	uint64_t ns = COLD_POLLS * md->poll_ns;

	if (md->wanted_ns && md->nlocks <= FEW)
		ns = min_u64(ns, max_u64(md->poll_ns, (now - md->wanted_ns) / 2));
	if (g && g->wanted_ns)
		ns = min_u64(ns, max_u64(md_tenths(md, SOON_10), (now - g->wanted_ns) / 16));
	return ns;
}

/* No host waits for a downgraded lock, so it needs no polling.  mtx held. */
static bool park_if_idle(struct md *md, struct md_lock *l, uint64_t now)
{
	if (!l->keep || l->pins || l->last_seq > md->inplace_seq || now < l->txn_ns + MD_LOCK_PARK_MS * 1000000ull)
		return false;
	set_wanted(md, l);
	l->give = l->parked = true;
	return true;
}

/* Is @l due?  Then not again before the time that it is looked at.  mtx held. */
static bool is_due(struct md *md, struct md_lock *l, uint64_t now)
{
	if (l->state != MD_LOCK_HELD || l->wanted || (l->keep && l->read_only) || l->is_new ||
	    l->new_seq > md->inplace_seq || now < l->look_ns)
		return false;
	if (park_if_idle(md, l, now))
		return false;
	l->look_ns = now + poll_interval(md, l, now);
	return true;
}

static struct md_held held_of(const struct md_lock *l)
{
	return (struct md_held){ l->voff, l->token, l->type, l->keep };
}

/* Those that were wanted just now: few, and known by their addresses.  mtx held. */
static size_t soon_due(struct md *md, struct md_held *held, size_t max, uint64_t now)
{
	size_t n = 0;

	for (unsigned i = 0; i < MD_HOT && n < max; i++) {
		struct md_lock *l = md->hot[i] ? md_lock_find(md, md->hot[i]) : NULL;

		if (l && is_due(md, l, now))
			held[n++] = held_of(l);
	}
	return n;
}

size_t md_locks_due(struct md *md, struct md_held *held, size_t max)
{
	const uint64_t now = md_now_ns();
	size_t n = 0;
	bool lately;

	pthread_mutex_lock(&md->mtx);
	if (md->guarded)
		n = soon_due(md, held, max, now);
	if (md->guarded && now >= md->look_all_ns) {
		lately = md->wanted_ns && now - md->wanted_ns < MD_WANTED_NS;
		md->look_all_ns = now + (lately ? 1 : COLD_POLLS) * md->poll_ns;
		for (unsigned b = 0; b < MD_LOCK_BUCKETS && n < max; b++)
			for (struct md_lock *l = md->lock_bucket[b]; l && n < max; l = l->next)
				if (is_due(md, l, now))
					held[n++] = held_of(l);
	}
	pthread_mutex_unlock(&md->mtx);
	return n;
}

unsigned md_locks_look_ms(struct md *md)
{
	const uint64_t now = md_now_ns();
	uint64_t ns;

	pthread_mutex_lock(&md->mtx);
	ns = !md->guarded ? 5 * md->poll_ns :
	     md->nwanted || (md->wanted_ns && now - md->wanted_ns < SOON_NS) ? md_tenths(md, SOON_10) :
	     md->poll_ns;
	pthread_mutex_unlock(&md->mtx);
	return (unsigned)max_u64(1, ns / 1000000);
}

void md_locks_rest(struct md *md)
{
	uint64_t now, until;

	pthread_mutex_lock(&md->mtx);
	now = md_now_ns();
	until = md->guarded ? md->look_all_ns : now + ALONE_REST_NS;
	if (!md->nwanted && now < until && now > max_u64(md->wanted_ns, md->busy_ns) + MD_WANTED_NS)
		clock_cond_wait(&md->stirred, &md->mtx, clock_boot_ns() + (until - now));
	pthread_mutex_unlock(&md->mtx);
}

void md_locks_stir(struct md *md)
{
	pthread_mutex_lock(&md->mtx);
	md->busy_ns = md_now_ns();
	pthread_cond_signal(&md->stirred);
	pthread_mutex_unlock(&md->mtx);
}

static void note_hot(struct md *md, uint64_t voff)
{
	for (unsigned i = 0; i < MD_HOT; i++)
		if (md->hot[i] == voff)
			return;
	md->hot[md->next_hot++ % MD_HOT] = voff;
}

/* Otherwise a host could do thousands of operations in a directory before it notices the first waiter. */
void md_lock_note_use(struct md *md, struct md_lock *l)
{
	if (l->keep || ++l->uses % BUSY_USES)
		return;
	note_hot(md, l->voff);
	md->busy_ns = md_now_ns();
	pthread_cond_signal(&md->stirred);
	l->look_ns = min_u64(l->look_ns, l->used_ns + md->poll_ns);
}

void md_lock_wanted(struct md *md, uint64_t voff)
{
	struct md_guard *g;
	struct md_lock *l;

	pthread_mutex_lock(&md->mtx);
	l = md_lock_find(md, voff);
	if (l)
		set_wanted(md, l);
	note_hot(md, voff);
	md->wanted_ns = md_now_ns();
	g = md_guard_get(md, voff);
	if (g)
		g->wanted_ns = md->wanted_ns;
	pthread_mutex_unlock(&md->mtx);
}

void md_lock_moved(struct md *md, uint64_t voff, uint64_t token)
{
	struct md_guard *g;

	pthread_mutex_lock(&md->mtx);
	g = md->guarded ? md_guard_get(md, voff) : NULL;
	if (g && g->token != token)
		g->given_ns = 0;
	pthread_mutex_unlock(&md->mtx);
}

/* Whoever took it has had some use of it: it goes when nobody uses it just now, or when it was ours for
 * long enough.  mtx held. */
static void ripen(const struct md *md, struct md_lock *l, uint64_t now)
{
	if (l->wanted && !l->give)
		l->give = l->keep ? now - l->taken_ns >= l->grace_ns :
			  now - l->taken_ns >= md_tenths(md, TURN_10) ||
			  (!l->pins && now - l->used_ns >= md_tenths(md, UNUSED_10));
}

/* Locks that are wanted and nobody uses: must there be a commit before they go; are there any that wait
 * for something?  mtx held. */
static void look_wanted(const struct md *md, bool *commit, bool *kept, bool *left)
{
	const uint64_t now = md_now_ns();

	*commit = *kept = *left = false;
	for (unsigned b = 0; b < MD_LOCK_BUCKETS && md->nwanted; b++)
		for (struct md_lock *l = md->lock_bucket[b]; l; l = l->next) {
			ripen(md, l, now);
			if (!l->give || (l->keep && l->read_only))
				continue;
			*left = true;
			*kept |= l->keep;
			*commit |= !l->pins && l->last_seq > md->inplace_seq;
		}
}

bool md_lock_must_yield(struct md *md, uint64_t voff)
{
	const struct md_lock *l;
	bool give;

	pthread_mutex_lock(&md->mtx);
	l = md_lock_find(md, voff);
	give = l && l->give;
	pthread_mutex_unlock(&md->mtx);
	return give;
}

static THREAD_LOCAL bool works_pinned;

void md_lock_work_pinned(void)
{
	works_pinned = true;
}

void md_lock_make_way(struct md *md, uint64_t voff)
{
	const uint64_t limit = md_now_ns() + MAKE_WAY_MAX_NS;
	const struct md_lock *l;

	if (works_pinned)
		return;
	pthread_mutex_lock(&md->mtx);
	while (md->guarded && !md->dead && (l = md_lock_find(md, voff)) && l->keep && (l->give || l->read_only)) {
		const uint64_t now = md_now_ns(), until = l->read_only ? l->downgraded_ns + l->grace_ns : limit;

		if (now >= until)
			break;
		clock_cond_wait(&md->changed, &md->mtx, clock_boot_ns() + (until - now));
	}
	pthread_mutex_unlock(&md->mtx);
}

/* Kept locks that are downgraded together. */
struct downgrades {
	struct md *md;
	struct md_lock *lock[PUBLISH_AT_ONCE];
	enum lock_mode mode[PUBLISH_AT_ONCE];
	size_t n;
	bool flush;
	int flush_result;
};

/* mtx held */
static void choose_kept(struct md *md, struct downgrades *d)
{
	for (unsigned b = 0; b < MD_LOCK_BUCKETS && md->nwanted && !md->dead && d->n < md_locks_at_once(md); b++)
		for (struct md_lock *l = md->lock_bucket[b]; l && d->n < PUBLISH_AT_ONCE; l = l->next) {
			if (!l->give || !l->keep || l->read_only || l->state != MD_LOCK_HELD || l->pins ||
			    (md->txn_active && l->txn_id == md->txn.id) || l->last_seq > md->inplace_seq)
				continue;
			l->state = MD_LOCK_RELEASING;
			d->flush |= l->last_seq > md->flushed_seq && !MUTATED(EARLY_RELEASE);
			d->mode[d->n] = l->shared_disk ? LOCK_SHARED_DISK : l->shared ? LOCK_READ_ONLY : LOCK_MULTI_WRITER;
			d->lock[d->n++] = l;
		}
}

/* One that is kept and whose guarded things are in place becomes read-only for us, as what others know as
 * shared, or as the one writer of its contents.  commit_mtx held. */
static int publish_one(void *ctx, size_t i, struct err *err)
{
	const struct downgrades *d = ctx;
	struct md_lock *l = d->lock[i];
	struct md *md = d->md;
	const uint64_t begun = md_now_ns();
	uint64_t token = l->token;
	int r = d->flush_result;

	if (!r) {
		do
			r = lkm_downgrade(md->host, l->voff, l->type, l->token, d->mode[i], &token, err);
		while (r && md_again(md, md->host, err));
	}
	pthread_mutex_lock(&md->mtx);
	l->state = MD_LOCK_HELD;
	l->token = token;
	l->read_only = !r;
	l->downgraded_ns = md_now_ns();
	l->grace_ns = l->parked ? 0 : min_u64(READER_ROUND_TRIPS * (l->downgraded_ns - begun) + md->poll_ns, GRACE_MAX_NS);
	if (l->keep) {          /* otherwise its file was closed meanwhile, and it is released next */
		md->nwanted -= l->wanted;
		l->wanted = l->give = false;
	}
	md_cache_invalidate(md, l->voff, md->unit);
	pthread_cond_broadcast(&md->changed);
	pthread_mutex_unlock(&md->mtx);
	return r;
}

/* Returns how many were downgraded, or -errno. */
static int publish_kept(struct md *md, struct err *err)
{
	struct downgrades d = { .md = md };
	int r;

	fair_mutex_lock(&md->commit_mtx);
	pthread_mutex_lock(&md->mtx);
	choose_kept(md, &d);
	pthread_mutex_unlock(&md->mtx);
	if (d.flush)
		d.flush_result = md_flush_place(md, err);
	r = parallel_for(d.n, md_bulk_width(md), publish_one, &d, d.flush_result ? NULL : err);
	fair_mutex_unlock(&md->commit_mtx);
	return r ? r : (int)d.n;
}

int md_give_locks(struct md *md, bool *again, struct err *err)
{
	bool commit, kept;
	int r = 0;

	pthread_mutex_lock(&md->mtx);
	look_wanted(md, &commit, &kept, again);
	pthread_mutex_unlock(&md->mtx);
	if (!*again || !md->journal_on)
		return 0;
	if (commit)
		r = md_commit_batch(md, err);
	while (!r && (r = md_locks_release_some(md, 0, MD_RELEASE_WANTED, err)) > 0)
		r = 0;
	while (!r && kept && (r = publish_kept(md, err)) > 0)
		r = 0;
	return r;
}

/* Waits a moment if the kept lock is still exclusive, which a reader's pin can make it stay. */
static bool await_downgrade(struct md *md, uint64_t voff)
{
	const struct md_lock *l;
	bool done;

	pthread_mutex_lock(&md->mtx);
	l = md_lock_find(md, voff);
	done = l && l->state == MD_LOCK_HELD && l->read_only;
	if (!done)
		clock_cond_wait(&md->changed, &md->mtx, clock_boot_ns() + md_tenths(md, UNUSED_10));
	pthread_mutex_unlock(&md->mtx);
	return done;
}

int md_lock_share_disk(struct md *md, uint64_t voff, struct err *err)
{
	const uint64_t limit = md_now_ns() + SHARE_DISK_MAX_NS;
	/* The pin undoes an earlier downgrade, and delays the next one until it sets the mark. */
	int r = md_lock_pin(md, voff, LOCK_TYPE_FD, err);
	bool again;

	if (r)
		return r;
	pthread_mutex_lock(&md->mtx);
	md_lock_find(md, voff)->shared_disk = true;
	pthread_mutex_unlock(&md->mtx);
	md_lock_unpin(md, voff);
	do {
		md_lock_share_now(md, voff);
		r = md_give_locks(md, &again, err);
		if (r || await_downgrade(md, voff))
			return r;
	} while (md_now_ns() < limit);
	return err_set(err, ERR_BUSY, "lock at %#llx: it is in constant use on this host; try again",
		       (unsigned long long)voff);
}
