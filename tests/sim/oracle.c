/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * What must hold, looked at whenever something changes on the virtual disk: the invariants in
 * locking.md section 3.  I11 as far as there is no filesystem here: at the end no slot, lock or record
 * waits for anybody, and what locks guard is whole.
 */
#include "tests/sim/sim.h"

#include <string.h>

static unsigned slot_of(uint64_t addr) { return (unsigned)((addr - S.rg.off) / SECTOR); }

static bool slot_now(unsigned slot, struct hb *hb)
{
	return !hb_decode(S.disk + S.rg.off + slot * SECTOR, HB_BYTES, S.rg.off + slot * SECTOR, hb,
			  NULL);
}

bool oracle_lock(int set, struct lock_rec *l)
{
	return !lock_decode(S.disk + lock_off(set), LOCK_BYTES, LOCK_TYPE_FD, lock_off(set), l, NULL);
}

static bool holds_common(const struct cmd *c)
{
	struct lock_rec l;
	bool mine = false;

	if (!oracle_lock(c->common, &l) || l.mode != LOCK_MULTI_WRITER)
		return false;
	for (unsigned i = 0; i < l.num_holders; i++)
		mine |= l.holders[i].hb_addr == c->slot_addr && l.holders[i].hb_gen == c->gen;
	return mine;
}

/* I2, I5, I3: a write is its owner's, or its recoverer's. */
void oracle_before_write(const struct cmd *c)
{
	struct lock_rec l;
	struct hb hb;

	if (c->task == T_BEAT)
		return;                 /* a mutation: oracle_changed() */
	if (c->victim >= 0) {
		if (!slot_now((unsigned)c->victim, &hb) || !hb.in_use || hb.gen != c->victim_gen ||
		    hb.replay_hb != c->slot_addr || hb.replay_gen != c->gen)
			fail("host %d replays slot %d, generation %llu, whose recoverer it isn't", c->host,
			     c->victim, (unsigned long long)c->victim_gen);
		for (int i = 0; i < N_SETS; i++)
			if (c->voff >= meta_off(i) && c->voff < meta_off(i) + 2 * SECTOR &&
			    oracle_lock(i, &l) &&
			    (l.mode != LOCK_EXCLUSIVE || slot_of(l.hb_addr) != (unsigned)c->victim ||
			     l.hb_gen != c->victim_gen))
				fail("I5: host %d replays a record of slot %d over a later owner of lock %d",
				     c->host, c->victim, i);
		return;
	}
	if (S.replayed_gen[slot_of(c->slot_addr)] >= c->gen)
		fail("I2: a write of host %d (slot %u, generation %llu) landed after its replay began",
		     c->host, slot_of(c->slot_addr), (unsigned long long)c->gen);
	if (c->common >= 0 && !holds_common(c))
		fail("I1: host %d wrote under the multi-writer lock %d, which is not its any more", c->host,
		     c->common);
	for (int i = 0; i < N_SETS; i++)
		if (c->voff < meta_off(i) + 2 * SECTOR && c->voff + c->len > meta_off(i) &&
		    (!oracle_lock(i, &l) || l.mode != LOCK_EXCLUSIVE || l.hb_addr != c->slot_addr ||
		     l.hb_gen != c->gen))
			fail("I1: host %d changes what lock %d guards, and doesn't have it", c->host, i);
	for (int i = 0; i < N_SETS; i++)
		if (c->tokens[i] && (!oracle_lock(i, &l) || l.mode != LOCK_EXCLUSIVE ||
				     l.hb_addr != c->slot_addr || l.hb_gen != c->gen ||
				     l.token != c->tokens[i]))
			fail("I1: host %d wrote under lock %d with token %llu, which is not its any more",
			     c->host, i, (unsigned long long)c->tokens[i]);
}

static bool finished(uint64_t hb_addr, uint64_t gen)
{
	struct hb hb;

	return slot_now(slot_of(hb_addr), &hb) && (!hb.in_use || hb.gen != gen);
}

/* ... or is it replayed, and @c from its recoverer, who may have its locks before its slot is free? */
static bool may_break(const struct cmd *c, uint64_t hb_addr, uint64_t hb_gen)
{
	struct hb hb;

	return finished(hb_addr, hb_gen) ||
	       (S.done_gen[slot_of(hb_addr)] == hb_gen && slot_now(slot_of(hb_addr), &hb) &&
		hb.replay_hb == c->slot_addr && hb.replay_gen == c->gen);
}

static bool keeps_a_holder(const struct lock_rec *a, const struct lock_rec *b)
{
	for (unsigned i = 0; i < a->num_holders; i++) {
		if (b->mode == LOCK_EXCLUSIVE && a->holders[i].hb_addr == b->hb_addr && a->holders[i].hb_gen == b->hb_gen)
			return true;
		for (unsigned k = 0; k < b->num_holders; k++)
			if (a->holders[i].hb_addr == b->holders[k].hb_addr && a->holders[i].hb_gen == b->holders[k].hb_gen)
				return true;
	}
	return false;
}

/* I18 */
static void mark_changed(const struct cmd *c, const struct lock_rec *a, const struct lock_rec *b)
{
	if (lock_is_shared_disk(b) && !lock_is_shared_disk(a) &&
	    (a->mode != LOCK_EXCLUSIVE || a->hb_addr != c->slot_addr || a->hb_gen != c->gen))
		fail("I18: host %d marked the lock at %#llx, which it did not have exclusively", c->host,
		     (unsigned long long)a->addr);
	if (lock_is_shared_disk(a) && !lock_is_shared_disk(b) && !lock_is_offered(b) && keeps_a_holder(a, b))
		fail("I18: host %d removed the mark of the lock at %#llx, which keeps a holder", c->host,
		     (unsigned long long)a->addr);
}

static void lock_changed(const struct cmd *c, const struct lock_rec *a, const struct lock_rec *b)
{
	if (c->beside_own)
		return;                 /* its host will see to that */
	mark_changed(c, a, b);
	if (b->token < a->token || (b->token == a->token && (a->mode != b->mode ||
							     a->hb_gen != b->hb_gen)))
		fail("I1: host %d: token of the lock at %#llx went from %llu to %llu", c->host,
		     (unsigned long long)a->addr, (unsigned long long)a->token,
		     (unsigned long long)b->token);
	if (a->mode == LOCK_EXCLUSIVE && b->token != a->token &&
	    (a->hb_addr != c->slot_addr || a->hb_gen != c->gen) && b->token != a->token + 2) {
		S.breaks++;
		if (!may_break(c, a->hb_addr, a->hb_gen))
			fail("I3: host %d took the lock at %#llx from slot %u, generation %llu, which is "
			     "not finished", c->host, (unsigned long long)a->addr, slot_of(a->hb_addr),
			     (unsigned long long)a->hb_gen);
	}
	if (lock_is_offered(a) && !lock_is_offered(b)) {
		if ((a->hb_addr != c->slot_addr || a->hb_gen != c->gen) &&
		    (a->holders[0].hb_addr != c->slot_addr || a->holders[0].hb_gen != c->gen) &&
		    !may_break(c, a->holders[0].hb_addr, a->holders[0].hb_gen))
			fail("handover: host %d took the lock at %#llx, which was offered to another host", c->host,
			     (unsigned long long)a->addr);
		return;
	}
	for (unsigned i = 0; b->mode == LOCK_EXCLUSIVE && i < a->num_holders; i++)
		if ((a->holders[i].hb_addr != c->slot_addr || a->holders[i].hb_gen != c->gen) &&
		    !may_break(c, a->holders[i].hb_addr, a->holders[i].hb_gen))
			fail("I3: host %d took the lock at %#llx exclusively beside a live reader", c->host,
			     (unsigned long long)a->addr);
}

/* Where compare-and-writes aren't atomic, a beat and a mark may meet; who has fenced looks for his mark again. */
static bool may_meet(const struct cmd *c, const struct hb *hb)
{
	bool registered = false;

	for (int i = 0; i < S.cfg.hosts; i++)
		registered |= S.keys[i] == hb->ext.pr_key;
	return S.cfg.fragile && (c->beside || !registered);
}

static void slot_changed(const struct cmd *c, unsigned slot, const struct hb *a, const struct hb *b)
{
	uint64_t still = S.now - S.changed_ns[slot];

	if (b->gen < a->gen || b->gen > a->gen + 1)
		fail("I6: host %d: generation of slot %u went from %llu to %llu", c->host, slot,
		     (unsigned long long)a->gen, (unsigned long long)b->gen);
	if (core_is_marked(a) && !core_is_marked(b) && b->gen == a->gen && !may_meet(c, a))
		fail("I8: host %d erased the mark of slot %u", c->host, slot);
	if (!core_is_marked(a) && core_is_marked(b) && !may_meet(c, b) &&
	    still < (MUTATED(SHORT_LEASE) ? 0 : S.lease_ms * MS / 1001 * 1000))
		fail("I8: host %d marked slot %u, which had stood still for %llu ms only", c->host, slot,
		     (unsigned long long)(still / MS));
	if (a->in_use && !b->in_use) {
		journal_left(slot, a->gen);     /* I4, I9 */
		history_finished(a->addr, a->gen);
	}
	if (b->in_use && (c->task == T_BEAT || c->task == T_JOIN)) {
		unsigned n = S.n_landed[c->host]++ % 16;

		S.landed[c->host][n].hb_addr = b->addr;
		S.landed[c->host][n].gen = b->gen;
		S.landed[c->host][n].stamp_us = b->stamp_us;
		S.landed[c->host][n].issued_ns = c->issued_ns;
	}
}

/* I7: the lease counts from the issue of an image that was on disk. */
void oracle_beat(struct host *h)
{
	if (h->beat.good_ns == h->good_ns)
		return;
	h->good_ns = h->beat.good_ns;
	for (unsigned i = 0; i < 16; i++)
		if (S.landed[h->id][i].hb_addr == h->slot_addr && S.landed[h->id][i].gen == h->gen &&
		    S.landed[h->id][i].stamp_us == h->beat.known_us &&
		    S.landed[h->id][i].issued_ns >= h->beat.good_ns)
			return;
	fail("I7: host %d's lease counts from %llu ns, its image from then is not on disk", h->id,
	     (unsigned long long)h->beat.good_ns);
}

void oracle_changed(const struct cmd *c, uint64_t voff, const uint8_t *old, const uint8_t *new)
{
	if (voff >= S.rg.off && voff < S.rg.off + S.rg.slots * SECTOR) {
		unsigned slot = slot_of(voff);
		struct hb a, b;

		if (hb_decode(old, HB_BYTES, voff, &a, NULL) || hb_decode(new, HB_BYTES, voff, &b, NULL))
			fail("host %d: slot %u does not decode", c->host, slot);
		else
			slot_changed(c, slot, &a, &b);
		S.changed_ns[slot] = S.now;
	} else if (voff >= LOCKS_OFF && voff < META_OFF) {
		struct lock_rec a, b;

		if (lock_decode(old, LOCK_BYTES, LOCK_TYPE_FD, voff, &a, NULL) ||
		    lock_decode(new, LOCK_BYTES, LOCK_TYPE_FD, voff, &b, NULL))
			fail("host %d: the lock at %#llx does not decode", c->host,
			     (unsigned long long)voff);
		else
			lock_changed(c, &a, &b);
	}
}

void oracle_replay(const struct host *h, unsigned slot, uint64_t gen)
{
	trace("host %d: replays slot %u, generation %llu", h->id, slot, (unsigned long long)gen);
	if (S.replayed_gen[slot] < gen)
		S.replayed_gen[slot] = gen;
}

static bool is_unmarked(const struct core_self *who)
{
	struct hb hb;

	return slot_now(slot_of(who->hb_addr), &hb) && hb.in_use && hb.gen == who->hb_gen && !core_is_marked(&hb);
}

/* I10: two recoverers could each wait for a lock of the other's dead host. */
void oracle_sole_recoverer(const struct host *h, unsigned slot)
{
	struct hb hb;

	if (!is_unmarked(&h->watch.self))
		return;
	S.replayer[slot] = h->watch.self;
	for (unsigned i = 0; i < S.rg.slots; i++) {
		const struct core_self *other = &S.replayer[i];

		if (other->hb_addr && other->hb_addr != h->slot_addr && is_unmarked(other) && slot_now(i, &hb) &&
		    hb.gen == S.replayed_gen[i] && core_marked_by(&hb, other))
			fail("I10: host %d recovers slot %u while another host recovers slot %u", h->id, slot, i);
	}
}

/* Does the host really own what it has read under?  If not, what it reads does not matter: it can't
 * write (PR, FILE). */
bool oracle_owns(const struct host *h, int set)
{
	struct lock_rec l;
	bool mine = false;

	if (!oracle_lock(set, &l))
		return false;
	if (l.mode == LOCK_EXCLUSIVE)
		return l.hb_addr == h->slot_addr && l.hb_gen == h->gen;
	for (unsigned i = 0; i < l.num_holders; i++)
		mine |= l.holders[i].hb_addr == h->slot_addr && l.holders[i].hb_gen == h->gen;
	return mine;
}

void oracle_found(const struct host *h, int set, uint64_t counter)
{
	struct ghost *g = &S.ghost[set];

	if (g->host != h->id || g->life != h->life)
		g->acked = g->maybe = counter;
	g->host = h->id;
	g->life = h->life;
}

/* I12 and atomicity: what was acknowledged is there, whole. */
void oracle_read(const struct host *h, int set, const struct content *a, const struct content *b)
{
	const struct ghost *g = &S.ghost[set];

	if (!oracle_owns(h, set)) {
		if (S.cfg.mode == LKM_FENCE_TIME)
			fail("I3: host %d reads under lock %d in its lease, and has lost it", h->id, set);
		return;
	}
	if (a->kind != KIND_META || a->counter < g->acked || a->counter > g->maybe) {
		fail("I12: host %d finds transaction %llu under lock %d, acknowledged was %llu, begun %llu",
		     h->id, (unsigned long long)a->counter, set, (unsigned long long)g->acked,
		     (unsigned long long)g->maybe);
		return;
	}
	if (a->b_kind == KIND_META && (b->kind != KIND_META || b->counter != a->counter))
		fail("host %d finds A of transaction %llu, B of %s %llu", h->id,
		     (unsigned long long)a->counter, b->kind == KIND_DATA ? "data" : "transaction",
		     (unsigned long long)b->counter);
	if (a->b_kind == KIND_DATA && g->data == a->counter &&
	    (b->kind != KIND_DATA || b->counter != a->counter || b->token != a->token))
		fail("I4: host %d: file data of transaction %llu were overwritten", h->id,
		     (unsigned long long)a->counter);
	oracle_found(h, set, a->counter);
}

/* Of those who want to be alone at most one thinks that he is. */
void oracle_stays(const struct host *h)
{
	struct hb hb;

	for (int i = 0; i < S.cfg.hosts; i++) {
		const struct host *o = &S.host[i];

		if (o != h && o->staying && slot_now(o->slot, &hb) && hb.in_use && hb.gen == o->gen)
			fail("join: hosts %d and %d are both alone on the volume", i, h->id);
	}
}

/* ---- the end ---- */

static bool is_somebody(unsigned slot, const struct hb *hb)
{
	for (int i = 0; i < S.cfg.hosts; i++)
		if (S.host[i].up && S.host[i].joined && S.host[i].slot == slot && S.host[i].gen == hb->gen)
			return true;
	return false;
}

bool oracle_clean(void)
{
	struct hb hb;

	for (unsigned i = 0; i < S.rg.slots; i++)
		if (slot_now(i, &hb) && hb.in_use && !is_somebody(i, &hb))
			return false;
	return true;
}

/* I11: what nobody works on is as a checker wants it. */
static void check_all(void)
{
	struct hb hb;

	for (unsigned i = 0; i < S.rg.slots; i++)
		if (!slot_now(i, &hb) || (hb.in_use && !is_somebody(i, &hb)))
			fail("I11: slot %u, generation %llu, was never recovered", i,
			     (unsigned long long)hb.gen);
	for (int i = 0; i < N_SETS; i++) {
		struct lock_rec l;
		struct content a, b;

		memcpy(&a, S.disk + meta_off(i), sizeof(a));
		memcpy(&b, S.disk + meta_off(i) + SECTOR, sizeof(b));
		if (!oracle_lock(i, &l))
			fail("I11: lock %d does not decode", i);
		else if (l.mode == LOCK_EXCLUSIVE && !finished(l.hb_addr, l.hb_gen))
			continue;
		else if (a.kind != KIND_META || a.counter < S.ghost[i].acked ||
			 (a.b_kind == KIND_META && (b.kind != KIND_META || b.counter != a.counter)))
			fail("I11: under lock %d: A of transaction %llu, B of %llu, acknowledged was %llu", i,
			     (unsigned long long)a.counter, (unsigned long long)b.counter,
			     (unsigned long long)S.ghost[i].acked);
	}
}

static void got_all(void)
{
	for (int i = 0; i < S.cfg.hosts; i++) {
		const struct host *h = &S.host[i];

		if (h->late_until > S.now)
			continue;
		for (int set = 0; set < N_SETS; set++)
			if (!h->up || !h->joined || !h->work.got[set]) {
				fail("I10: host %d (%s) never got lock %d after all faults had ended", i,
				     !h->up ? "down" : !h->joined ? "joining" : "up", set);
				return;
			}
	}
}

void oracle_end(void)
{
	if (S.cfg.alone && !S.stays)
		fail("I10: of %d hosts that want to be alone none ever was", S.cfg.hosts);
	if (S.cfg.alone)
		return;
	got_all();
	check_all();
	history_check();
}
