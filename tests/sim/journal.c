/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * What a host does, and the recovery of a dead one, by the filesystem's own code: transactions of vmfs/journal/md.h over
 * two sectors A and B under one or two locks, in batches; now and then B is freed, and becomes file data or is unmapped.  In
 * A and B, `token` is the number of the last transaction that changed both sets.
 */
#include "tests/sim/blocking.h"

#include <stdlib.h>
#include <string.h>

#include "common/mem.h"
#include "lockmgr/driver/private.h"
#include "vmfs/ondisk/fmt_journal.h"
#include "vmfs/journal/md.h"

#define TXN_SECTORS 16u

static struct life {
	struct md *md;
	uint64_t done[N_SETS];          /* counter of the last transaction committed in memory; 0 none */
	uint64_t batch;                 /* that it is part of */
	uint64_t freed[N_SETS];         /* batch that freed B, which is to be unmapped; 0 none */
	bool met;                       /* the others know of it */
} lives[MAX_HOSTS];
static const struct vuuid volume_uuid = { { 1, 2, 3 } };

static bool needs_flush(void *ctx)
{
	const struct host *h = ctx;

	return !S.cfg.array || h->gate.stage != GATE_OPEN || h->gate.n_retained;
}

static struct md *md_of(struct host *h)
{
	struct life *l = &lives[h->id];
	const struct md_params p = {
		.vol = host_volume(), .volume_uuid = volume_uuid, .cache_bytes = 1, .no_commit_thread = true,
		.wait_lease = host_wait_lease, .wait_path = host_wait_path, .needs_flush = needs_flush, .wait_ctx = h,
	};

	if (!l->md && md_open(&p, &l->md, NULL))
		abort();
	return l->md;
}

/* ---- at work ---- */

static void choose(struct worker *w)
{
	w->n = chance(300) ? 2 : 1;
	w->sets[0] = w->n == 2 ? 0 : (int)rnd(N_SETS);
	w->sets[1] = 1;
	w->freeing = w->n == 1 && chance(450);
	w->unmapping = w->freeing && chance(400);
}

/* File data are not read through the cache of metadata. */
static int read_set(struct host *h, struct md_txn *t, int set, struct err *err)
{
	struct worker *w = &h->work;
	_Alignas(8) uint8_t buf[SECTOR];
	int r = md_read(md_of(h), t, lock_off(set), meta_off(set), &w->a[set], sizeof(w->a[set]), err);

	if (!r && w->a[set].b_kind == KIND_META)
		return md_read(md_of(h), t, lock_off(set), meta_off(set) + SECTOR, &w->b[set],
			       sizeof(w->b[set]), err);
	if (!r)
		r = vmfs_volume_read(host_volume(), buf, SECTOR, meta_off(set) + SECTOR, err);
	memcpy(&w->b[set], buf, sizeof(w->b[set]));
	return r;
}

static void check(const struct host *h)
{
	const struct worker *w = &h->work;

	if (!lease_ok(h) || host_over(h))
		return;
	for (int i = 0; i < w->n; i++)
		oracle_read(h, w->sets[i], &w->a[w->sets[i]], &w->b[w->sets[i]]);
	if (w->n == 2 && w->a[0].token != w->a[1].token)
		fail("host %d: the last transaction of both sets was %llu under lock 0, %llu under lock 1", h->id,
		     (unsigned long long)w->a[0].token, (unsigned long long)w->a[1].token);
}

static int write_set(struct host *h, struct md_txn *t, int set, uint64_t both, struct err *err)
{
	struct worker *w = &h->work;
	struct content *a = &w->a[set], *b = &w->b[set];
	uint8_t buf[SECTOR] = { 0 };
	int r;

	a->counter++;
	a->token = both ? both : a->token;
	a->b_kind = w->unmapping ? KIND_NONE : w->freeing ? KIND_DATA : KIND_META;
	*b = (struct content){ .kind = a->b_kind, .b_kind = a->b_kind, .token = a->token,
			       .counter = a->counter };
	memcpy(buf, a, sizeof(*a));
	r = md_write(t, lock_off(set), meta_off(set), buf, SECTOR, err);
	memcpy(buf, b, sizeof(*b));
	if (r)
		return r;
	return w->freeing ? md_revoke(t, meta_off(set) + SECTOR, SECTOR, err) :
			    md_write(t, lock_off(set), meta_off(set) + SECTOR, buf, SECTOR, err);
}

static void committed(struct host *h)
{
	struct worker *w = &h->work;

	for (int i = 0; i < w->n; i++) {
		const int set = w->sets[i];

		lives[h->id].done[set] = w->a[set].counter;
		if (oracle_owns(h, set)) {      /* else nothing of it gets to the disk */
			/* its lease may not have held when that was read */
			oracle_found(h, set, w->a[set].counter - 1);
			S.ghost[set].maybe = w->a[set].counter;
		}
		if (S.now > S.cfg.until_ns)
			w->got[set]++;
	}
}

/* One transaction.  -EBUSY: another host has a lock, and was told that it's wanted. */
static int change(struct host *h, struct err *err)
{
	struct worker *w = &h->work;
	uint64_t both = 0;
	struct md_txn *t;
	int r = md_txn_begin(md_of(h), TXN_SECTORS, &t, err), busy = -1;

	for (int i = 0; i < w->n && !r; i++) {
		r = md_txn_lock(t, lock_off(w->sets[i]), LOCK_TYPE_FD, err);
		busy = r == -EBUSY ? w->sets[i] : -1;
	}
	for (int i = 0; i < w->n && !r; i++)
		r = read_set(h, t, w->sets[i], err);
	if (!r)
		check(h);
	if (w->n == 2)
		both = w->a[0].counter + w->a[1].counter;
	for (int i = 0; i < w->n && !r; i++)
		r = write_set(h, t, w->sets[i], both, err);
	if (r) {
		md_txn_abort(t);
		if (busy >= 0)
			lkm_want(host_lkm(h), lock_off(busy), LOCK_TYPE_FD, NULL);
		return r;
	}
	if (chance(30) && S.now < S.cfg.until_ns)
		md_lock_keep(t, lock_off(w->sets[0]));
	lives[h->id].batch = md_running_seq(md_of(h));
	r = md_txn_commit(t, err);
	if (!r)
		committed(h);
	return r;
}

/* Everything so far is durable then. */
static int acknowledge(struct host *h, struct err *err)
{
	struct life *l = &lives[h->id];
	int r = md_sync(l->md, UINT64_MAX, err);

	for (int i = 0; i < N_SETS && !r; i++)
		if (S.ghost[i].acked < l->done[i]) {
			S.ghost[i].acked = l->done[i];
			S.acks++;
		}
	return r;
}

/* B is free: it gets file data. */
static int reuse(struct host *h, struct err *err)
{
	const int set = h->work.sets[0];
	const struct content b = h->work.b[set];
	uint8_t buf[SECTOR] = { 0 };
	int r = 0;

	if (md_durable_seq(md_of(h)) < lives[h->id].batch)
		r = acknowledge(h, err);
	memcpy(buf, &b, sizeof(b));
	while (!r) {
		r = host_wait_lease(h, err);
		if (!r && !vmfs_volume_write(host_volume(), buf, SECTOR, meta_off(set) + SECTOR, 0, err) &&
		    !vmfs_volume_flush(host_volume(), err) && lease_ok(h) && !host_over(h)) {
			S.ghost[set].data = b.counter;
			return 0;
		}
		r = r ? r : host_wait_path(h, false, err);
	}
	return r;
}

/* As vmfs/fs/unmap.c does it, some time after B was freed: any host may have used it again since. */
static int unmap(struct host *h, int set, struct err *err)
{
	struct life *l = &lives[h->id];
	struct content a;
	int r;

	if (!l->freed[set] || (md_durable_seq(l->md) < l->freed[set] && !MUTATED(UNMAP_EARLY)))
		return 0;
	r = md_lock_pin(l->md, lock_off(set), LOCK_TYPE_FD, err);
	if (r)
		return r;
	r = md_read(l->md, NULL, lock_off(set), meta_off(set), &a, sizeof(a), err);
	if (MUTATED(UNMAP_UNLOCKED)) {
		md_lock_unpin(l->md, lock_off(set));
		r = r ? r : md_release_locks(l->md, 0, err);
	}
	if (!r && a.b_kind == KIND_NONE)
		r = md_discard(l->md, lock_off(set), meta_off(set) + SECTOR, SECTOR, err);
	if (!MUTATED(UNMAP_UNLOCKED))
		md_lock_unpin(l->md, lock_off(set));
	if (!r)
		l->freed[set] = 0;
	return r;
}

/* Locks that others want go; or all that can. */
static int give(struct host *h, struct err *err)
{
	struct md_held held[N_SETS];
	struct md *md = md_of(h);
	size_t n = md_locks_due(md, held, N_SETS);
	bool again;

	for (size_t i = 0; i < n; i++)
		if (lkm_wanted(host_lkm(h), held[i].voff, held[i].type, err) > 0)
			md_lock_wanted(md, held[i].voff);
	for (int set = 0; set < N_SETS; set++)
		if (chance(100) || S.now > S.cfg.until_ns)
			md_lock_unkeep(md, lock_off(set));
	return chance(150) ? md_release_locks(md, 0, err) : md_give_locks(md, &again, err);
}

/* It is there, and then the slot says so. */
static void start_journal(struct host *h)
{
	struct err err = { 0 };

	if (md_start_journal(md_of(h), host_lkm(h), journal_off(h->slot), JOURNAL_BYTES, &err)) {
		host_leave(h, "could not start its journal");
		return;
	}
	md_set_guarded(md_of(h), true);
	if (S.cfg.array)
		md_set_durable_locks(md_of(h));
	h->journal_voff = journal_off(h->slot);
	while (!host_over(h) && le64_get(((struct hb_disk *)h->known)->journal_voff) != h->journal_voff)
		host_nap(h, 100 * MS);
	if (vmfs_volume_flush(host_volume(), &err))
		host_leave(h, "does not know whether its slot names its journal");
}

static void work(struct host *h)
{
	struct worker *w = &h->work;
	struct err err = { 0 };
	int r;

	if (lkm_mutex_meet(host_lkm(h), &err))
		host_leave(h, "the others don't get to know of it");
	lives[h->id].met = true;
	start_journal(h);
	while (!host_over(h)) {
		choose(w);
		r = change(h, &err);
		if (!r && w->unmapping)
			lives[h->id].freed[w->sets[0]] = lives[h->id].batch;
		if (!r && w->freeing && !w->unmapping)
			r = reuse(h, &err);
		else if (!r && chance(400))
			r = acknowledge(h, &err);
		if (!r && chance(600))
			r = unmap(h, (int)rnd(N_SETS), &err);
		if (!r || r == -EBUSY)
			r = give(h, &err);
		if (md_is_dead(md_of(h)))
			host_leave(h, "its journal is dead");
		lkm_settle_orphans(host_lkm(h));
		if (r || chance(400))
			host_nap(h, rnd(chance(100) ? 3 * SEC : 400 * MS));
	}
}

/* ---- recovery ---- */

static bool find_dead(struct host *h, struct lkm_host *dead)
{
	uint32_t i = host_finds_dead(h);

	if (i == UINT32_MAX)
		return false;
	*dead = (struct lkm_host){ .slot = i, .kind = LKM_HOST_DEAD };
	memcpy(dead->image, h->watch.slots[i].image, HB_BYTES);
	return !hb_decode(dead->image, HB_BYTES, S.rg.off + i * SECTOR, &dead->hb, NULL);
}

static int replay(struct host *h, const struct lkm_host *dead, struct err *err)
{
	struct md_recovery rec;
	int r = MUTATED(NO_REPLAY) ? 0 : md_replay(md_of(h), host_lkm(h), &dead->hb, JOURNAL_BYTES, &rec, err);

	if (!r && !MUTATED(NO_REPLAY))
		mem_free(rec.orphans);
	r = r ? r : lkm_recover_replayed(host_lkm(h), dead, err);
	if (!r)
		S.done_gen[dead->slot] = dead->hb.gen;
	return r;
}

/* Marked by us.  If it goes wrong, whoever finds it dead begins again. */
static void take_over(struct host *h, struct lkm_host *dead)
{
	struct lkm *lkm = host_lkm(h);
	struct err err = { 0 };
	int r = 0;

	oracle_replay(h, dead->slot, dead->hb.gen);
	oracle_sole_recoverer(h, dead->slot);
	S.recoveries++;
	if (MUTATED(FREE_FIRST))
		lkm_recover_end(lkm, dead, &err);
	r = replay(h, dead, &err);
	if (r == -EUCLEAN)
		fail("host %d can't replay slot %u: %s", h->id, dead->slot, err.msg);
	while (!r && lkm_recover_end(lkm, dead, &err) && err.cause != ERR_MISCOMPARE && !host_over(h))
		host_nap(h, 100 * MS + rnd(200 * MS));
}

/* After each round of the observer. */
static void look_round(struct lkm *lkm)
{
	pthread_mutex_lock(&lkm->watch_mtx);
	lkm_mutex_round(lkm);
	pthread_mutex_unlock(&lkm->watch_mtx);
}

static void recover(struct host *h)
{
	struct lkm_host dead;

	while (!host_over(h)) {
		host_nap(h, 50 * MS + rnd(750 * MS));
		look_round(host_lkm(h));
		if (!lives[h->id].met || !lease_ok(h) || !find_dead(h, &dead))
			continue;
		h->rec.slot = dead.slot;        /* whose writes these are */
		h->rec.gen = dead.hb.gen;
		if (!lkm_recover_run(host_lkm(h), REC_BEGIN, dead.slot, dead.hb.gen, dead.image, false, false,
				     NULL, NULL) &&
		    (MUTATED(NO_ELECTION) || !lkm_recover_elect(host_lkm(h), &dead, NULL)))
			take_over(h, &dead);
	}
}

/* ---- what is left ---- */

/* Do all the locks that guard @b still belong to the dead host, as they did then? */
static bool is_live(const struct jnl_hdr *hdr, const struct jnl_batch *b)
{
	struct jnl_guard g;
	struct lock_rec l;

	for (uint32_t i = 0; i < b->nguards; i++) {
		jnl_batch_guard(b, i, &g);
		if (lock_decode(S.disk + g.voff, LOCK_BYTES, g.type, g.voff, &l, NULL) ||
		    l.mode != LOCK_EXCLUSIVE || l.hb_addr != hdr->id.slot_voff || l.hb_gen != hdr->id.gen ||
		    l.token != g.token)
			return false;
	}
	return true;
}

static void batch_left(const struct jnl_batch *b, unsigned slot)
{
	struct content want, is;
	struct jnl_entry e;

	for (uint32_t i = 0; i < b->nentries; i++) {
		jnl_batch_entry(b, i, &e);
		memcpy(&want, jnl_batch_image(b, i), sizeof(want));
		memcpy(&is, S.disk + e.voff, sizeof(is));
		if ((e.voff == meta_off(0) || e.voff == meta_off(1)) && is.counter < want.counter)
			fail("I9: slot %u was freed, but batch %llu was not applied", slot,
			     (unsigned long long)b->seq);
	}
}

void journal_left(unsigned slot, uint64_t gen)
{
	const struct jnl_id id = { volume_uuid, S.rg.off + slot * SECTOR, gen };
	const uint8_t *journal = S.disk + journal_off(slot);
	struct jnl_batch b;
	struct jnl_hdr h;

	if (jnl_hdr_decode(journal, &id, journal_off(slot), JOURNAL_BYTES, &h, NULL))
		return;
	for (int i = 0; i < 2; i++)
		if (jnl_batch_decode(&h, journal + h.l.half_off[i], &b) && is_live(&h, &b))
			batch_left(&b, slot);
}

/* ---- */

void work_step(struct host *h, const struct core_in *in) { blocking_step(h, T_WORK, work, in); }
void replay_step(struct host *h, const struct core_in *in) { blocking_step(h, T_RECOVER, recover, in); }

void work_end(struct host *h)
{
	blocking_end(h);
	md_close(lives[h->id].md);
	memset(&lives[h->id], 0, sizeof(lives[h->id]));
}
