/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * md: what of the cache counts beside other hosts.
 *
 * A sector in the cache, and whatever was derived from one, belongs to an *epoch* of the lock that guards
 * it.  Numbers of epochs are never given out twice.  A lock's epoch ends when its token shows that another
 * host had it: each taking and each release adds to the token, so a lock that is taken with the token
 * behind the one that our own release left, or is seen with the token that was seen before, has been
 * nobody else's.
 */
#include "common/mem.h"
#include "vmfs/journal/md_private.h"

#define OWN_EPOCH 1u

static struct md_guard **slot(struct md *md, uint64_t voff)
{
	struct md_guard **p = &md->guard_bucket[md_hash(voff) % MD_GUARD_BUCKETS];

	while (*p && (*p)->voff != voff)
		p = &(*p)->next;
	return p;
}

/* Those whose locks we don't hold. */
static void drop_some(struct md *md, bool all)
{
	for (unsigned b = 0; b < MD_GUARD_BUCKETS; b++)
		for (struct md_guard **p = &md->guard_bucket[b]; *p;) {
			struct md_guard *g = *p;

			if (!all && md_lock_find(md, g->voff)) {
				p = &g->next;
				continue;
			}
			*p = g->next;
			md_contents_drop(md, g);
			mem_free(g);
			md->nguards--;
		}
}

struct md_guard *md_guard_get(struct md *md, uint64_t voff)
{
	struct md_guard **p = slot(md, voff), *g = *p;

	if (g)
		return g;
	if (md->nguards >= MD_MAX_GUARDS) {
		drop_some(md, false);
		p = slot(md, voff);
	}
	g = mem_zalloc(sizeof(*g));
	if (!g)
		return NULL;
	g->voff = voff;
	g->epoch = ++md->last_epoch;
	g->token = UINT64_MAX;
	*p = g;
	md->nguards++;
	return g;
}

uint64_t md_epoch(struct md *md, uint64_t guard)
{
	struct md_guard *g;

	if (guard == MD_OWN)
		return OWN_EPOCH;
	if (!md->guarded)
		return md->epoch;
	g = guard == MD_UNGUARDED ? NULL : md_guard_get(md, guard);
	return g ? g->epoch : ++md->last_epoch;
}

void md_guard_new(struct md *md, uint64_t voff)
{
	struct md_guard *g = md->guarded ? md_guard_get(md, voff) : NULL;

	if (g)
		g->epoch = ++md->last_epoch;
}

void md_guard_taken(struct md *md, const struct md_lock *l)
{
	struct md_guard *g = md->guarded ? md_guard_get(md, l->voff) : NULL;

	if (g && (g->token == UINT64_MAX || g->token + 1 != l->token)) {
		md->barriers++;
		g->epoch = ++md->last_epoch;
	}
}

void md_guard_left(struct md *md, const struct md_lock *l)
{
	struct md_guard *g = md->guarded ? md_guard_get(md, l->voff) : NULL;

	if (g)
		g->token = l->token + 1;
	if (g && l->give)
		g->given_ns = md_now_ns();
}

void md_guards_free(struct md *md)
{
	drop_some(md, true);
}

void md_guards_drop(struct md *md)
{
	md->barriers++;
	drop_some(md, false);
	atomic_store(&md->epoch, ++md->last_epoch);
}

void md_set_guarded(struct md *md, bool guarded)
{
	pthread_mutex_lock(&md->mtx);
	md->barriers++;
	drop_some(md, true);
	atomic_store(&md->epoch, ++md->last_epoch);
	atomic_store(&md->guarded, guarded);
	pthread_cond_signal(&md->stirred);
	pthread_mutex_unlock(&md->mtx);
}

uint64_t md_guard_epoch(struct md *md, uint64_t guard)
{
	uint64_t epoch;

	if (!atomic_load_explicit(&md->guarded, memory_order_acquire))
		return atomic_load(&md->epoch);
	pthread_mutex_lock(&md->mtx);
	epoch = md_epoch(md, guard);
	pthread_mutex_unlock(&md->mtx);
	return epoch;
}

uint64_t md_guard_seen(struct md *md, uint64_t guard, uint64_t token)
{
	uint64_t epoch = 0;
	struct md_guard *g;
	struct md_lock *l;

	pthread_mutex_lock(&md->mtx);
	g = md_guard_get(md, guard);
	l = md_lock_find(md, guard);
	/* one that is only being taken says nothing yet of what is in memory */
	if (g && (!l || (l->state == MD_LOCK_TAKING && !l->read_only)) && g->token != token) {
		md->barriers++;
		g->token = token;
		g->epoch = ++md->last_epoch;
	}
	epoch = g ? g->epoch : ++md->last_epoch;
	pthread_mutex_unlock(&md->mtx);
	return epoch;
}

uint64_t md_guard_fetches(struct md *md, uint64_t guard)
{
	struct md_guard *g;
	uint64_t n;

	pthread_mutex_lock(&md->mtx);
	g = md_guard_get(md, guard);
	n = g ? g->fetches : 0;
	pthread_mutex_unlock(&md->mtx);
	return n;
}

uint64_t md_barriers(struct md *md)
{
	return md->barriers;
}
