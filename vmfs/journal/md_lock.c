/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * md: on-disk locks that this host holds.  A lock taken by a transaction is kept and found again by
 * later ones, until it has been idle for a while, its object is gone, or too many are held.  It goes
 * back only when no record of a batch needs it any more (invariant 4).
 */
#include <assert.h>

#include "common/checked.h"
#include "common/log.h"
#include "common/mem.h"
#include "vmfs/journal/md_private.h"

static struct md_lock **bucket(struct md *md, uint64_t voff)
{
	return &md->lock_bucket[md_hash(voff) % MD_LOCK_BUCKETS];
}

struct md_lock *md_lock_find(struct md *md, uint64_t voff)
{
	struct md_lock *l = *bucket(md, voff);

	while (l && l->voff != voff)
		l = l->next;
	return l;
}

/* The lock at @voff if we hold it (taken back from a releaser if need be).  Who isn't in a transaction (@t NULL) waits
 * until it is known whether one that is being made will be.  mtx held; may wait. */
static struct md_lock *find_held(struct md *md, const struct md_txn *t, uint64_t voff)
{
	struct md_lock *l;

	while ((l = md_lock_find(md, voff)) &&
	       (l->state == MD_LOCK_RELEASING || l->state == MD_LOCK_TAKING || (l->is_new && !t)))
		pthread_cond_wait(&md->changed, &md->mtx);
	if (l)
		l->state = MD_LOCK_HELD;
	return l;
}

/* mtx held */
static void join_txn(struct md_lock *l, struct md_txn *t)
{
	if (l->txn_id != t->id) {
		l->txn_id = t->id;
		l->txn_next = t->locks;
		t->locks = l;
	}
	l->drop_in_txn = l->dropped = false;
}

static void insert(struct md *md, struct md_lock *l)
{
	struct md_lock **b = bucket(md, l->voff);

	l->next = *b;
	*b = l;
	if (!md->nlocks++)
		pthread_cond_signal(&md->work);
}

void md_lock_remove(struct md *md, struct md_lock *l)
{
	struct md_lock **p = bucket(md, l->voff);

	while (*p != l)
		p = &(*p)->next;
	*p = l->next;
	md->nlocks--;
	md->nwanted -= l->wanted;
	mem_free(l);
}

static int lock_check(struct md_txn *t, uint64_t voff, struct err *err)
{
	if (!voff || voff % t->md->unit || voff > t->md->volume_bytes - t->md->unit)
		return err_set(err, ERR_CORRUPT, "lock at %#llx: not a sector of the volume",
			       (unsigned long long)voff);
	return 0;
}

static int busy(struct err *err, uint64_t voff)
{
	return err_set(err, ERR_LOCK_HELD, "lock at %#llx: another host waits for it",
		       (unsigned long long)voff);
}

static int other_type(const struct md_lock *l, uint32_t expected, struct err *err)
{
	return err_set(err, ERR_CORRUPT, "lock at %#llx: is a %s's, expected a %s's",
		       (unsigned long long)l->voff, lock_type_to_str(l->type),
		       lock_type_to_str(expected));
}

static bool given_lately(struct md *md, uint64_t voff)
{
	const struct md_guard *g = md->guarded ? md_guard_get(md, voff) : NULL;

	return g && g->given_ns && md_now_ns() - g->given_ns < md_tenths(md, MD_GIVEN_10);
}

/* A lock that is to be given takes nobody in any more but a transaction of who is in; and of a cluster, who
 * has something reserved there.  A host that is alone keeps nobody waiting, and doesn't run operations again.
 * mtx held. */
static bool is_closed(const struct md *md, const struct md_lock *l, const struct md_txn *t)
{
	return l->gone || (md->guarded && l->give && !l->keep && !(t && l->txn_id == t->id) &&
			   !(l->pins && (t || l->type != LOCK_TYPE_FD)));
}

/* By compare-and-write; @l is in state TAKING: free (new), or read-only.  @anew: for a new object, its sector as it was
 * seen; else NULL.  mtx not held. */
static int take(struct md *md, struct lkm *host, struct md_lock *l, enum lock_mode mode, const void *anew,
		struct err *err)
{
	const bool upgrade = l->read_only;
	struct err e;
	int r;

	do {
		r = md_gate(md, host, &e);
		/* not durable yet: the commit makes it so, before a record relies on it */
		if (!r)
			r = upgrade ?
			    lkm_upgrade(host, l->voff, l->type, l->token, &l->token, &e) :
			    anew ? lkm_lock_anew(host, l->voff, l->type, anew, &l->token, &e) :
			    lkm_lock(host, l->voff, l->type, mode, false, &l->token, &e);
	} while (r && md_again(md, host, &e));
	if (l->type == LOCK_TYPE_FD)
		md->barriers++;
	r = r ? -e.errnum : 0;
	if (r && err)
		*err = e;
	return r;
}

/* mtx held */
static void taken(struct md *md, struct md_lock *l)
{
	const bool fresh = !l->read_only;

	l->state = MD_LOCK_HELD;
	l->read_only = l->parked = false;
	l->used_ns = l->taken_ns = l->txn_ns = l->look_ns = md_now_ns();
	l->number = ++md->lock_number;
	if (fresh)
		md_guard_taken(md, l);
	md_cache_invalidate(md, l->voff, md->unit);
	md->stats.lock_acquires++;
}

/* The lock at @voff is being taken from now on; NULL: no memory.  mtx held. */
static struct md_lock *begin_taking(struct md *md, uint64_t voff, uint32_t type)
{
	struct md_lock *l = mem_zalloc(sizeof(*l));

	if (!l)
		return NULL;
	l->voff = voff;
	l->type = type;
	l->state = MD_LOCK_TAKING;
	insert(md, l);
	return l;
}

/* Have the lock exclusively.  @t: it may be the transaction's already, or NULL.  0: mtx is held. */
static int hold(struct md *md, struct lkm *host, const struct md_txn *t, uint64_t voff, uint32_t type,
		struct md_lock **out, struct err *err)
{
	struct md_lock *l;
	bool fresh;
	int r = 0;

	pthread_mutex_lock(&md->mtx);
	l = find_held(md, t, voff);
	fresh = !l;
	if (l && l->type != type) {
		r = other_type(l, type, err);
	} else if (l && is_closed(md, l, t)) {
		r = busy(err, voff);
	} else if (l && !l->read_only) {
		md->stats.lock_hits++;
	} else if (!l && given_lately(md, voff)) {
		r = busy(err, voff);
	} else if (!l && !(l = begin_taking(md, voff, type))) {
		r = err_set(err, ERR_NOMEM, "lock at %#llx", (unsigned long long)voff);
	} else {
		l->state = MD_LOCK_TAKING;
		pthread_mutex_unlock(&md->mtx);
		r = take(md, host, l, LOCK_EXCLUSIVE, NULL, err);
		pthread_mutex_lock(&md->mtx);
		if (!r)
			taken(md, l);
		else if (fresh)
			md_lock_remove(md, l);
		else
			l->state = MD_LOCK_HELD;
		pthread_cond_broadcast(&md->changed);
	}
	*out = l;
	if (r)
		pthread_mutex_unlock(&md->mtx);
	return r;
}

int md_lock_adopt(struct md *md, uint64_t voff, uint32_t type, uint64_t token, struct err *err)
{
	struct md_lock *l = mem_zalloc(sizeof(*l));

	if (!l)
		return err_set(err, ERR_NOMEM, "lock at %#llx", (unsigned long long)voff);
	l->voff = voff;
	l->type = type;
	l->token = token;
	pthread_mutex_lock(&md->mtx);
	insert(md, l);
	taken(md, l);
	pthread_mutex_unlock(&md->mtx);
	return 0;
}

/* The transaction can't wait: somebody does when it is over. */
static int tell_busy(struct md *md, int r, uint64_t voff, uint32_t type)
{
	if (r == -EBUSY && md->busy)
		md->busy(md->wait_ctx, voff, type);
	return r;
}

int md_txn_lock(struct md_txn *t, uint64_t voff, uint32_t type, struct err *err)
{
	struct md_lock *l;
	int r = lock_check(t, voff, err);

	if (!r)
		r = hold(t->md, t->host, t, voff, type, &l, err);
	if (r)
		return tell_busy(t->md, r, voff, type);
	join_txn(l, t);
	pthread_mutex_unlock(&t->md->mtx);
	return 0;
}

/* 1: an earlier object's lock, which is still held, is now the transaction's; 0: it isn't held, *taking is in that
 * state: nobody else here takes it */
static int still_held(struct md_txn *t, uint64_t voff, uint32_t type, struct md_lock **taking, struct err *err)
{
	struct md *md = t->md;
	struct md_lock *l;
	int r = 0;

	pthread_mutex_lock(&md->mtx);
	l = find_held(md, t, voff);
	if (l && l->type != type) {
		r = other_type(l, type, err);
	} else if (l && l->gone) {
		r = busy(err, voff);
	} else if (l) {
		if (l->read_only) { /* a reader's claim */
			pthread_mutex_unlock(&md->mtx);
			r = hold(md, t->host, t, voff, type, &l, err);
			if (r)
				return r;
		}
		join_txn(l, t);
		md_guard_new(md, voff);
		md->stats.lock_hits++;
		r = 1;
	} else if (given_lately(md, voff)) {
		r = busy(err, voff);
	} else {
		*taking = begin_taking(md, voff, type);
		if (!*taking)
			r = err_set(err, ERR_NOMEM, "lock at %#llx", (unsigned long long)voff);
	}
	pthread_mutex_unlock(&md->mtx);
	return r;
}

/* The token that the lock of a new object starts from; @old: its sector, which may be an earlier object's.
 * 1: that one's lock has to be taken: it is held, since a host died removing the object, or took it believing that
 * there is one; or another host may do so just now, since nothing says that the object is gone. */
static int first_token(struct md_txn *t, uint64_t voff, uint32_t type, uint32_t generation, const uint8_t *old,
		       uint64_t *token, struct err *err)
{
	struct lock_rec rec;

	*token = generation;
	if (lock_decode(old, LOCK_BYTES, type, voff, &rec, NULL))
		return 0;
	if (rec.mode != LOCK_FREE || (atomic_load(&t->md->guarded) && !lock_is_gone(&rec)))
		return 1;
	if (rec.token > UINT64_MAX / 2)
		return err_set(err, ERR_CORRUPT, "lock at %#llx: token %#llx has no successor",
			       (unsigned long long)voff, (unsigned long long)rec.token);
	*token = max_u64(rec.token + MD_TOKEN_GAP, generation);
	return 0;
}

/* @l, which is being taken, comes with the transaction, or is an earlier object's (1: by compare-and-write). */
static int take_new(struct md_txn *t, struct md_lock *l, uint32_t generation, uint64_t under, struct err *err)
{
	uint8_t image[LOCK_BYTES], old[MD_PAGE];
	uint64_t first;
	int r = md_gate(t->md, t->host, err);

	if (!r)
		r = md_read(t->md, NULL, under, l->voff, old, t->md->unit, err);
	if (!r)
		r = first_token(t, l->voff, l->type, generation, old, &first, err);
	if (r > 0) {
		r = take(t->md, t->host, l, LOCK_EXCLUSIVE, old, err);
		return r ? r : 1;
	}
	if (r)
		return r;
	lkm_lock_init_held(t->host, l->voff, l->type, first, image, &l->token);
	return md_txn_lock_image(t, l, image, err);
}

int md_txn_lock_new(struct md_txn *t, uint64_t voff, uint32_t type, uint32_t generation,
		    uint64_t under, struct err *err)
{
	struct md *md = t->md;
	struct md_lock *l;
	int r = lock_check(t, voff, err);

	/* Still ours from the object that was here before: simply go on holding it. */
	if (!r)
		r = still_held(t, voff, type, &l, err);
	if (r)
		return r < 0 ? tell_busy(md, r, voff, type) : 0;
	r = take_new(t, l, generation, under, err);
	pthread_mutex_lock(&md->mtx);
	if (r < 0) {
		md_lock_remove(md, l);
	} else {
		if (r) {
			taken(md, l);
		} else {
			l->state = MD_LOCK_HELD;
			l->taken_ns = md_now_ns();
			l->is_new = true;
		}
		md_guard_new(md, voff);
		join_txn(l, t);
	}
	pthread_cond_broadcast(&md->changed);
	pthread_mutex_unlock(&md->mtx);
	return r < 0 ? tell_busy(md, r, voff, type) : 0;
}

void md_lock_number_new(struct md *md, struct md_txn *t)
{
	for (struct md_lock *l = t->locks; l; l = l->txn_next) {
		if (l->is_new) {
			l->is_new = false;
			l->new_seq = md->running->seq;
		}
	}
}

/* One that @t holds.  mtx held. */
static struct md_lock *lock_of_txn(struct md_txn *t, uint64_t voff)
{
	struct md_lock *l = md_lock_find(t->md, voff);

	assert(l && l->txn_id == t->id);
	return l;
}

void md_txn_lock_drop(struct md_txn *t, uint64_t voff)
{
	pthread_mutex_lock(&t->md->mtx);
	lock_of_txn(t, voff)->drop_in_txn = true;
	pthread_mutex_unlock(&t->md->mtx);
}

void md_lock_keep(struct md_txn *t, uint64_t voff)
{
	pthread_mutex_lock(&t->md->mtx);
	lock_of_txn(t, voff)->keep = true;
	pthread_mutex_unlock(&t->md->mtx);
}

int md_lock_join(struct md *md, uint64_t voff, enum lock_mode mode, struct err *err)
{
	struct md_lock *l;
	int r = 0;

	pthread_mutex_lock(&md->mtx);
	if (find_held(md, NULL, voff))
		r = busy(err, voff);
	else if (!(l = mem_zalloc(sizeof(*l))))
		r = err_set(err, ERR_NOMEM, "lock at %#llx", (unsigned long long)voff);
	if (!r) {
		l->voff = voff;
		l->type = LOCK_TYPE_FD;
		insert(md, l);
		l->state = MD_LOCK_TAKING;
		pthread_mutex_unlock(&md->mtx);
		r = take(md, md->host, l, mode, NULL, err);
		pthread_mutex_lock(&md->mtx);
		if (r) {
			md_lock_remove(md, l);
		} else {
			taken(md, l);
			l->keep = l->read_only = true;
			l->shared = mode == LOCK_READ_ONLY;
		}
		pthread_cond_broadcast(&md->changed);
	}
	pthread_mutex_unlock(&md->mtx);
	return r;
}

bool md_lock_claim(struct md *md, uint64_t voff, uint64_t *token)
{
	const struct md_guard *g;
	struct md_lock *l = NULL;
	struct err ignored;
	int r;

	pthread_mutex_lock(&md->mtx);
	g = md_guard_get(md, voff);
	if (g && !md->dead && !md_lock_find(md, voff) && (!g->wanted_ns || md_now_ns() - g->wanted_ns > MD_WANTED_NS))
		l = begin_taking(md, voff, LOCK_TYPE_FD);
	pthread_mutex_unlock(&md->mtx);
	if (!l)
		return false;
	r = lkm_lock(md->host, voff, LOCK_TYPE_FD, LOCK_CLAIM, false, token, &ignored);
	pthread_mutex_lock(&md->mtx);
	if (r) {
		md_lock_remove(md, l);
	} else {
		l->token = *token;
		taken(md, l);
		l->read_only = true;
	}
	pthread_cond_broadcast(&md->changed);
	pthread_mutex_unlock(&md->mtx);
	return !r;
}

enum md_access md_lock_access(struct md *md, uint64_t voff, uint64_t *token)
{
	enum md_access access = MD_ACCESS_NONE;
	struct md_lock *l;

	pthread_mutex_lock(&md->mtx);
	l = md_lock_find(md, voff);
	if (md->dead || (l && (!l->read_only || l->state == MD_LOCK_TAKING))) {
		access = MD_ACCESS_WRITE;
	} else if (l && l->state == MD_LOCK_HELD) {
		access = MD_ACCESS_READ;
		l->used_ns = md_now_ns();
		*token = l->token;
	}
	pthread_mutex_unlock(&md->mtx);
	return access;
}

void md_lock_end_txn(struct md *md, struct md_txn *t, bool committed)
{
	const uint64_t now = t->locks ? md_now_ns() : 0;
	struct md_lock *next;

	if (committed && t->locks)
		md->changed_ns = now;
	for (struct md_lock *l = t->locks; l; l = next) {
		next = l->txn_next;
		if (l->is_new) {
			md_lock_remove(md, l);     /* aborted: nothing of it is anywhere */
			continue;
		}
		/* Also locks that guard no sector: the change was decided under them. */
		if (committed) {
			l->last_seq = md->running->seq;
			if (md->running->lock_number < l->number)
				md->running->lock_number = l->number;
		}
		l->used_ns = l->txn_ns = now;
		if (l->drop_in_txn && committed)
			l->dropped = md->locks_dropped = true;
		l->drop_in_txn = false;
	}
	t->locks = NULL;
}

int md_lock_pin(struct md *md, uint64_t voff, uint32_t type, struct err *err)
{
	struct md_lock *l;
	int r;

	if (!md->journal_on)
		return err_set(err, ERR_READ_ONLY, "no journal: opened read-only");
	r = hold(md, md->host, NULL, voff, type, &l, err);
	if (r)
		return r;
	l->pins++;
	l->used_ns = md_now_ns();
	md_lock_note_use(md, l);
	pthread_mutex_unlock(&md->mtx);
	return 0;
}

bool md_lock_exists(struct md *md, uint64_t voff)
{
	bool exists;

	pthread_mutex_lock(&md->mtx);
	exists = md_lock_find(md, voff);
	pthread_mutex_unlock(&md->mtx);
	return exists;
}

bool md_lock_pin_held(struct md *md, uint64_t voff, bool exclusively)
{
	struct md_lock *l;

	pthread_mutex_lock(&md->mtx);
	l = find_held(md, NULL, voff);
	if (l && (is_closed(md, l, NULL) || (exclusively && l->read_only)))
		l = NULL;
	if (l) {
		l->pins++;
		l->used_ns = md_now_ns();
	}
	pthread_mutex_unlock(&md->mtx);
	return l;
}

int md_lock_unpark(struct md *md, uint64_t voff, struct err *err)
{
	const struct md_lock *l;
	bool parked;
	int r;

	pthread_mutex_lock(&md->mtx);
	l = find_held(md, NULL, voff);
	parked = l && l->parked;
	pthread_mutex_unlock(&md->mtx);
	if (!parked)
		return 0;
	r = md_lock_pin(md, voff, LOCK_TYPE_FD, err);
	if (!r)
		md_lock_unpin(md, voff);
	return r;
}

void md_lock_unpin(struct md *md, uint64_t voff)
{
	struct md_lock *l;

	pthread_mutex_lock(&md->mtx);
	l = md_lock_find(md, voff);
	assert(l && l->pins);
	l->pins--;
	l->used_ns = md_now_ns();
	pthread_mutex_unlock(&md->mtx);
}

void md_locks_free(struct md *md)
{
	for (unsigned b = 0; b < MD_LOCK_BUCKETS; b++)
		while (md->lock_bucket[b])
			md_lock_remove(md, md->lock_bucket[b]);
}
