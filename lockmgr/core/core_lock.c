/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "lockmgr/core/core_lock.h"

#include <string.h>

#define LOCK_TRIES 8            /* races lost */
#define LOCK_FAILURES 3         /* commands failed, with the outcome settled */

static size_t sector_of(const struct lock_core *c)
{
	return c->rg->sector_bytes ? c->rg->sector_bytes : 512;
}

void lock_core_init(struct lock_core *c, void *sectors)
{
	size_t sector = sector_of(c);

	if (c->mode == LOCK_CLAIM) {
		c->mode = LOCK_EXCLUSIVE;
		c->serial = LOCK_CLAIM_SERIAL;
	}
	c->marks = c->mode == LOCK_SHARED_DISK;
	if (c->marks)
		c->mode = LOCK_MULTI_WRITER;
	c->state = LOCK_AT_START;
	c->old = sectors;
	c->new = c->old + sector;
	c->spare = c->new + sector;
	c->found = c->spare + sector;
	c->races = c->failures = 0;
	c->sent_token = 0;
	c->in_doubt = c->not_ours = c->settled_orphan = c->broke = c->wanted = false;
}

/* ---- holders ---- */

static int held_by(const struct lock_core *c, const struct lock_rec *r)
{
	bool shared = r->mode != LOCK_EXCLUSIVE;
	uint64_t addr = shared ? r->holders[0].hb_addr : r->hb_addr;
	uint64_t gen = shared ? r->holders[0].hb_gen : r->hb_gen;
	const struct vuuid *owner = shared ? &r->holders[0].owner : &r->owner;
	char text[VUUID_TEXT_LEN + 1];

	vuuid_format(owner, text);
	if (lock_is_shared_disk(r))
		return err_set(c->err, ERR_LOCK_HELD,
			       "the file is in use as a multi-writer disk on %u host%s, first by %s (see 'vmfs locks'); "
			       "power off all of its VMs first", r->num_holders, r->num_holders > 1 ? "s" : "", text);
	return err_set(c->err, ERR_LOCK_HELD,
		       "lock at %#llx (%s, token %llu) is held, mode %s, by %s%s (heartbeat slot at "
		       "%#llx, generation %llu)",
		       (unsigned long long)c->voff, lock_type_to_str(r->type),
		       (unsigned long long)r->token, lock_mode_to_str(r->mode), text,
		       core_is_self(&c->self, addr, gen, owner) ? ", this host" : "",
		       (unsigned long long)addr, (unsigned long long)gen);
}

static void remove_holder(struct lock_rec *r, unsigned i)
{
	r->num_holders--;
	for (; i < r->num_holders; i++)
		r->holders[i] = r->holders[i + 1];
	memset(&r->holders[r->num_holders], 0, sizeof(r->holders[0]));
	if (!r->num_holders)
		r->mode = LOCK_FREE;
}

static void remove_owner(struct lock_rec *r)
{
	r->mode = LOCK_FREE;
	memset(&r->owner, 0, sizeof(r->owner));
}

/* Is (a part of) @r ours?  @index: of our entry among the holders. */
static bool is_ours(const struct lock_core *c, const struct lock_rec *r, unsigned *index)
{
	*index = 0;
	if (lock_is_offered(r))
		return false;
	if (r->mode == LOCK_EXCLUSIVE)
		return core_is_self(&c->self, r->hb_addr, r->hb_gen, &r->owner);
	for (unsigned i = 0; i < r->num_holders; i++)
		if (core_is_self(&c->self, r->holders[i].hb_addr, r->holders[i].hb_gen,
				 &r->holders[i].owner)) {
			*index = i;
			return true;
		}
	return false;
}

static bool is_upgraded(const struct lock_rec *r)
{
	return r->mode == LOCK_EXCLUSIVE && !lock_is_claim(r);
}

static void add_self(const struct lock_core *c, struct lock_rec *r)
{
	r->holders[r->num_holders].hb_addr = c->self.hb_addr;
	r->holders[r->num_holders].hb_gen = c->self.hb_gen;
	r->holders[r->num_holders].owner = c->self.owner;
	r->num_holders++;
}

static void make_exclusive(const struct lock_core *c, struct lock_rec *r)
{
	r->mode = LOCK_EXCLUSIVE;
	r->num_holders = 0;
	r->hb_addr = c->self.hb_addr;
	r->hb_gen = c->self.hb_gen;
	r->owner = c->self.owner;
}

static void make_offered(const struct lock_core *c, struct lock_rec *r)
{
	r->mode = LOCK_MULTI_WRITER;
	add_self(c, r);
	r->hb_addr = c->offer_to.hb_addr;
	r->hb_gen = c->offer_to.hb_gen;
	r->serial = LOCK_OFFER_SERIAL;
}

/* Was @r offered to this host, or by it? */
static bool may_accept(const struct lock_core *c, const struct lock_rec *r)
{
	return lock_is_offered(r) &&
	       (MUTATED(OFFER_TO_ALL) || (r->hb_addr == c->self.hb_addr && r->hb_gen == c->self.hb_gen) ||
		core_is_self(&c->self, r->holders[0].hb_addr, r->holders[0].hb_gen, &r->holders[0].owner));
}

int lock_judge_holder(const void *slot, uint64_t hb_addr, uint64_t hb_gen,
		      const struct vuuid *owner, struct err *err)
{
	struct hb hb;
	int r = hb_decode(slot, HB_BYTES, hb_addr, &hb, err);

	if (r)
		return r;
	if (MUTATED(NO_GEN))
		return !hb.in_use;
	if (hb.gen < hb_gen)            /* generations only grow */
		return err_set(err, ERR_CORRUPT,
			       "holder's slot %#llx has generation %llu, before the holder's %llu",
			       (unsigned long long)hb_addr, (unsigned long long)hb.gen,
			       (unsigned long long)hb_gen);
	if (!hb.in_use || hb.gen != hb_gen)
		return 1;
	if (!vuuid_equal(&hb.owner, owner))
		return err_set(err, ERR_CORRUPT,
			       "slot %#llx, generation %llu, has another owner than the holder",
			       (unsigned long long)hb_addr, (unsigned long long)hb_gen);
	return 0;
}

/* ---- the hint ---- */

static bool tail_is_hint(const uint8_t *sector, struct lock_want_disk *w)
{
	memcpy(w, sector + LOCK_WANT_OFF, sizeof(*w));
	return le32_get(w->magic) == LOCK_WANT_MAGIC;
}

bool lock_is_wanted(const void *sector, uint64_t token)
{
	struct lock_want_disk w;

	return tail_is_hint(sector, &w) && le64_get(w.token) == token;
}

static bool hinted(const struct lock_core *c)
{
	return lock_is_wanted(c->old, c->rec.token);
}

static void drop_hint(uint8_t *sector)
{
	struct lock_want_disk w;

	if (tail_is_hint(sector, &w))
		memset(sector + LOCK_WANT_OFF, 0, sizeof(w));
}

static void encode(const struct lock_core *c, const struct lock_rec *r, uint8_t *sector)
{
	memcpy(sector, c->old, sector_of(c));
	lock_encode(r, sector);
	drop_hint(sector);
}

/* ---- steps ---- */

static struct core_out at_sector(struct lock_core *c, const struct core_in *in);

/* Does `seen` lead straight to an ATS, which verifies it?  No other decision may rest on it. */
static bool may_guess(const struct lock_core *c)
{
	struct lock_rec r;
	unsigned index;

	if (!c->seen || lock_decode(c->seen, LOCK_BYTES, c->type, c->voff, &r, NULL))
		return false;
	if (c->op == LOCK_OP_ACQUIRE)
		return c->mode == LOCK_EXCLUSIVE && r.mode == LOCK_FREE && (c->gone || !lock_is_gone(&r));
	if (c->op == LOCK_OP_WANT)
		return r.mode == LOCK_EXCLUSIVE && !le32_at((const uint8_t *)c->seen + LOCK_WANT_OFF);
	if (!is_ours(c, &r, &index) || r.token != c->token || r.num_holders > 1)
		return false;
	return c->op == LOCK_OP_RELEASE || c->op == (is_upgraded(&r) ? LOCK_OP_DOWNGRADE : LOCK_OP_UPGRADE);
}

static struct core_out start(struct lock_core *c, const struct core_in *in)
{
	if (!in->lease_ok)
		return core_done(err_set(c->err, ERR_FENCED, "lock at %#llx: the lease is lost",
					 (unsigned long long)c->voff));
	c->state = LOCK_AT_SECTOR;
	c->guessed = may_guess(c);
	if (c->guessed) {       /* what isn't so any more miscompares, and is read then */
		const struct core_in as_read = { .now_ns = in->now_ns, .lease_ok = true };

		memcpy(c->old, c->seen, sector_of(c));
		c->seen = NULL;
		return at_sector(c, &as_read);
	}
	c->seen = NULL;
	return core_read(c->voff, c->old, sector_of(c));
}

static struct core_out send(struct lock_core *c, const struct core_in *in, enum cas_how how)
{
	if (!in->lease_ok)
		return core_done(err_set(c->err, ERR_FENCED, "lock at %#llx: the lease is lost",
					 (unsigned long long)c->voff));
	if (how == CAS_SETTLE) {
		struct lock_rec r = c->rec;

		r.token += 2;           /* nothing else changed */
		memcpy(c->spare, c->old, sector_of(c));
		lock_encode(&r, c->spare);
	}
	c->sent_token = c->next.token;
	cas_init(&c->cas, how, c->voff, sector_of(c), c->fua, c->old, c->new, c->spare, c->found);
	return cas_step(&c->cas, in);
}

/* The serial of `next` after this host has left the holders of `rec`. */
static uint64_t serial_after_leaving(const struct lock_core *c)
{
	if (lock_is_shared_disk(&c->rec) && c->next.num_holders && !MUTATED(MARK_DROPPED))
		return LOCK_SHARED_DISK_SERIAL;
	return c->serial;
}

static uint64_t next_serial(const struct lock_core *c)
{
	if (c->op == LOCK_OP_RELEASE || c->op == LOCK_OP_SETTLE)
		return serial_after_leaving(c);
	return c->marks ? LOCK_SHARED_DISK_SERIAL : c->serial;
}

/* Change the lock to `next`. */
static struct core_out change(struct lock_core *c, const struct core_in *in, enum cas_how how)
{
	c->next.token++;
	c->next.serial = next_serial(c);
	if (c->op == LOCK_OP_RELEASE && c->gone && c->next.mode == LOCK_FREE)
		lock_set_gone(&c->next);
	if (c->op == LOCK_OP_RELEASE && c->offer_to.hb_addr && c->next.mode == LOCK_FREE)
		make_offered(c, &c->next);
	encode(c, &c->next, c->new);
	c->state = LOCK_AT_CAS;
	return send(c, in, how);
}

static void build_released(struct lock_core *c, unsigned index)
{
	c->next = c->rec;
	if (c->next.mode == LOCK_EXCLUSIVE)
		remove_owner(&c->next);
	else
		remove_holder(&c->next, index);
}

static int stale(struct lock_core *c)
{
	return err_set(c->err, ERR_STALE,
		       "lock at %#llx: mode %s, token %llu: not held by us with token %llu",
		       (unsigned long long)c->voff, lock_mode_to_str(c->rec.mode),
		       (unsigned long long)c->rec.token, (unsigned long long)c->token);
}

/* Holders that are finished are gone from `next`. */
static struct core_out judged(struct lock_core *c, const struct core_in *in)
{
	struct lock_rec *n = &c->next;
	unsigned index;

	if (c->op == LOCK_OP_UPGRADE) {
		if (n->num_holders != 1 && !lock_is_claim(n))
			return core_done(held_by(c, n));
		make_exclusive(c, n);
		return change(c, in, CAS_REPEAT);
	}
	if (n->mode == LOCK_EXCLUSIVE || lock_is_offered(n))
		return core_done(held_by(c, n));
	if (MUTATED(SHARED_AS_FREE) && c->mode == LOCK_EXCLUSIVE)
		n->mode = LOCK_FREE;
	if (MUTATED(MODES_MIXED) && c->mode != LOCK_EXCLUSIVE && n->num_holders)
		n->mode = c->mode;
	if (c->mode != LOCK_EXCLUSIVE && lock_is_shared_disk(n) && !c->marks)
		return core_done(held_by(c, n));
	if (c->marks && n->num_holders == LOCK_MAX_HOLDERS && !is_ours(c, n, &index))
		return core_done(err_set(c->err, ERR_LOCK_HELD,
					 "the multi-writer disk is in use on %d other hosts, which is the limit "
					 "of VMFS; use one of those hosts", LOCK_MAX_HOLDERS));
	if (n->mode == c->mode && n->num_holders == LOCK_MAX_HOLDERS && !is_ours(c, n, &index))
		return core_done(err_set(c->err, ERR_LOCK_HELD,
					 "the file is held by %d other hosts, which is the limit "
					 "of VMFS; use one of those hosts, or a copy of the file", LOCK_MAX_HOLDERS));
	if (n->mode != LOCK_FREE && (n->mode != c->mode || is_ours(c, n, &index)))
		return core_done(held_by(c, n));
	if (c->mode == LOCK_EXCLUSIVE) {
		make_exclusive(c, n);
	} else {
		n->mode = c->mode;
		add_self(c, n);
	}
	return change(c, in, CAS_SETTLE);
}

static bool in_region(const struct lkm_region *rg, uint64_t hb_addr)
{
	return hb_addr >= rg->off && !((hb_addr - rg->off) % rg->stride) &&
	       (hb_addr - rg->off) / rg->stride < rg->slots;
}

/* The holder under judgement: the owner, or entry `unjudged` - 1. */
static void holder_at(const struct lock_core *c, uint64_t *addr, uint64_t *gen,
		      const struct vuuid **owner)
{
	const struct lock_rec *n = &c->next;

	if (n->mode == LOCK_EXCLUSIVE) {
		*addr = n->hb_addr;
		*gen = n->hb_gen;
		*owner = &n->owner;
		return;
	}
	*addr = n->holders[c->unjudged - 1].hb_addr;
	*gen = n->holders[c->unjudged - 1].hb_gen;
	*owner = &n->holders[c->unjudged - 1].owner;
}

static void remove_judged(struct lock_core *c)
{
	c->broke = true;
	if (c->next.mode == LOCK_EXCLUSIVE)
		remove_owner(&c->next);
	else
		remove_holder(&c->next, c->unjudged - 1);
	c->unjudged--;
}

static struct core_out judge_holders(struct lock_core *c, const struct core_in *in)
{
	while (c->unjudged) {
		const struct vuuid *owner;
		uint64_t addr, gen;

		holder_at(c, &addr, &gen, &owner);
		if (core_is_self(&c->self, addr, gen, owner)) {
			c->unjudged--;
		} else if (c->replayed && c->replayed(c->ctx, addr, gen)) {
			remove_judged(c);
		} else if (!in_region(c->rg, addr)) {
			return core_done(err_set(c->err, ERR_CORRUPT, "lock at %#llx: holder's slot "
						 "%#llx is outside the heartbeat region",
						 (unsigned long long)c->voff,
						 (unsigned long long)addr));
		} else {
			c->state = LOCK_AT_HOLDER;
			return core_read(addr, c->found, sector_of(c));
		}
	}
	return judged(c, in);
}

static struct core_out at_holder(struct lock_core *c, const struct core_in *in)
{
	const struct vuuid *owner;
	uint64_t addr, gen;
	int r = in->result;

	holder_at(c, &addr, &gen, &owner);
	if (!r)
		r = lock_judge_holder(c->found, addr, gen, owner, c->err);
	if (r < 0) {
		err_wrap(c->err, "lock at %#llx", (unsigned long long)c->voff);
		return core_done(r);
	}
	if (r)
		remove_judged(c);
	else
		c->unjudged--;
	return judge_holders(c, in);
}

static struct core_out acquire(struct lock_core *c, const struct core_in *in)
{
	unsigned index;
	bool ours = is_ours(c, &c->rec, &index);

	if (ours && c->sent_token && c->rec.token >= c->sent_token) {
		c->new_token = c->sent_token;   /* it had landed, and somebody has left a hint */
		return core_done(0);
	}
	c->sent_token = 0;              /* it has not, and can't any more */
	if (!c->gone && lock_is_gone(&c->rec))
		return core_done(err_set(c->err, ERR_STALE, "lock at %#llx: its object was removed",
					 (unsigned long long)c->voff));
	if (ours && c->orphan) {        /* give back what was left here first */
		build_released(c, index);
		c->next.token++;
		c->next.serial = serial_after_leaving(c);
		encode(c, &c->next, c->new);
		c->state = LOCK_AT_GIVE_BACK;
		return send(c, in, CAS_REPEAT);
	}
	/* A reader neither accepts an offer nor erases the name of a dead writer. */
	if (c->serial == LOCK_CLAIM_SERIAL && c->rec.mode != LOCK_FREE)
		return core_done(held_by(c, &c->rec));
	if (c->marks && !lock_is_shared_disk(&c->rec) && !MUTATED(JOIN_UNMARKED))
		return core_done(err_set(c->err, ERR_LOCK_HELD, "lock at %#llx is %s, and not that of a shared disk",
					 (unsigned long long)c->voff, lock_mode_to_str(c->rec.mode)));
	c->next = c->rec;
	if (may_accept(c, &c->rec))
		remove_holder(&c->next, 0);
	c->unjudged = c->next.mode == LOCK_EXCLUSIVE ? 1 : c->next.num_holders;
	return judge_holders(c, in);
}

static struct core_out settle(struct lock_core *c, const struct core_in *in)
{
	unsigned index;

	if (!is_ours(c, &c->rec, &index))
		return core_done(0);
	build_released(c, index);
	return change(c, in, CAS_REPEAT);
}

static struct core_out release(struct lock_core *c, const struct core_in *in)
{
	unsigned index;

	/* other readers may have come and gone since */
	c->not_ours = !is_ours(c, &c->rec, &index) || c->rec.token < c->token ||
		      (c->rec.mode == LOCK_EXCLUSIVE && c->rec.token != c->token);
	if (c->not_ours && c->sent_token)
		return core_done(0);    /* it had landed */
	if (c->not_ours)
		return core_done(stale(c));
	build_released(c, index);
	return change(c, in, CAS_REPEAT);
}

static struct core_out regrade(struct lock_core *c, const struct core_in *in)
{
	bool up = c->op == LOCK_OP_UPGRADE;
	unsigned index;

	if (is_ours(c, &c->rec, &index) && c->sent_token && c->rec.token >= c->sent_token &&
	    is_upgraded(&c->rec) == up) {
		c->new_token = c->sent_token;
		return core_done(0);
	}
	c->sent_token = 0;              /* it has not, and can't any more */
	if (c->orphan && is_ours(c, &c->rec, &index) && c->rec.token > c->token &&
	    is_upgraded(&c->rec) == up) {
		c->new_token = c->rec.token;    /* the call that is being repeated had succeeded */
		return core_done(0);
	}
	if (!is_ours(c, &c->rec, &index) || c->rec.token < c->token ||
	    is_upgraded(&c->rec) == up)
		return core_done(stale(c));
	if (lock_is_shared_disk(&c->rec) && !MUTATED(MARK_UPGRADED))
		return core_done(held_by(c, &c->rec));
	c->next = c->rec;
	if (up) {
		c->unjudged = c->rec.num_holders;
		return judge_holders(c, in);
	}
	remove_owner(&c->next);
	c->next.mode = c->mode;
	add_self(c, &c->next);
	return change(c, in, CAS_REPEAT);
}

static struct core_out want(struct lock_core *c, const struct core_in *in)
{
	struct lock_want_disk w;

	if (c->rec.mode == LOCK_FREE || hinted(c))
		return core_done(0);
	if (c->rec.mode == LOCK_MULTI_WRITER && c->mode != LOCK_MULTI_WRITER)   /* see lkm_request_yield() */
		return core_done(0);
	if (!tail_is_hint(c->old, &w))  /* bytes of somebody else's */
		for (size_t i = LOCK_WANT_OFF; i < LOCK_BYTES; i++)
			if (c->old[i])
				return core_done(0);
	w.magic = le32_of(LOCK_WANT_MAGIC);
	w.slot = le32_of((uint32_t)((c->self.hb_addr - c->rg->off) / c->rg->stride));
	w.token = le64_of(c->rec.token);
	memcpy(c->new, c->old, sector_of(c));
	memcpy(c->new + LOCK_WANT_OFF, &w, sizeof(w));
	c->next = c->rec;
	c->state = LOCK_AT_CAS;
	return send(c, in, CAS_REPEAT);
}

static struct core_out at_sector(struct lock_core *c, const struct core_in *in)
{
	int r = in->result;

	if (!r)
		r = lock_decode(c->old, LOCK_BYTES, c->type, c->voff, &c->rec, c->err);
	if (!r && !in->lease_ok)        /* what was read counts only if we are still alive */
		return start(c, in);
	if (!r && c->rec.token > UINT64_MAX - 16)
		r = err_set(c->err, ERR_CORRUPT, "lock at %#llx: token %#llx has no successor",
			    (unsigned long long)c->voff, (unsigned long long)c->rec.token);
	if (r)
		return core_done(r);
	switch (c->op) {
	case LOCK_OP_ACQUIRE:
		return acquire(c, in);
	case LOCK_OP_RELEASE:
		return release(c, in);
	case LOCK_OP_UPGRADE:
	case LOCK_OP_DOWNGRADE:
		return regrade(c, in);
	case LOCK_OP_SETTLE:
		return settle(c, in);
	case LOCK_OP_WANT:
		return want(c, in);
	case LOCK_OP_LOOK:
		c->wanted = hinted(c);
		return core_done(0);
	}
	return core_done(-EINVAL);
}

/* Others were faster: look again. */
static struct core_out again(struct lock_core *c, const struct core_in *in)
{
	if (++c->races < LOCK_TRIES)
		return start(c, in);
	if (c->op == LOCK_OP_ACQUIRE || c->op == LOCK_OP_UPGRADE)
		return core_done(err_set(c->err, ERR_LOCK_HELD, "lock at %#llx: lost the race %d times",
					 (unsigned long long)c->voff, LOCK_TRIES));
	if (c->op == LOCK_OP_WANT)
		return core_done(0);
	return core_done(err_set(c->err, ERR_UNKNOWN_OUTCOME,
				 "lock at %#llx: lost the race to change it %d times",
				 (unsigned long long)c->voff, LOCK_TRIES));
}

static struct core_out unknown(struct lock_core *c, int r)
{
	if (r == -ETIMEDOUT)
		return core_done(err_set(c->err, ERR_UNKNOWN_OUTCOME, "lock at %#llx: outcome unknown",
					 (unsigned long long)c->voff));
	return core_done(r);
}

/* What was found instead shows that our change has never been there. */
static bool not_landed(const struct lock_core *c)
{
	struct lock_rec r;
	unsigned index;

	if (lock_decode(c->found, LOCK_BYTES, c->type, c->voff, &r, NULL))
		return false;
	if (c->op == LOCK_OP_RELEASE)
		return c->guessed && r.token < c->sent_token;
	/* The guess may be older than another thread's acquisition. */
	if (c->guessed && c->next.mode == LOCK_EXCLUSIVE && r.serial != c->serial)
		return true;
	return !is_ours(c, &r, &index) || r.token < c->sent_token;
}

static struct core_out at_cas(struct lock_core *c, const struct core_in *in)
{
	struct core_out out = cas_step(&c->cas, in);
	bool give_back = c->state == LOCK_AT_GIVE_BACK;

	if (out.act != CORE_DONE)
		return out;
	if (give_back && (!out.result || out.result == -EILSEQ)) {
		if (!out.result) {
			c->settled_orphan = true;
			c->orphan = false;
		}
		c->sent_token = 0;
		return again(c, in);
	}
	if (!out.result) {
		c->new_token = c->next.token;
		return out;
	}
	if (out.result == -EILSEQ) {
		if (not_landed(c))
			c->sent_token = 0;
		if (c->guessed)
			c->seen = c->found;
		return again(c, in);
	}
	if (out.result == -EAGAIN) {    /* settled: it has not landed */
		c->sent_token = 0;
		return ++c->failures < LOCK_FAILURES ? again(c, in) : core_done(c->cas.why);
	}
	return unknown(c, out.result);
}

static struct core_out next_step(struct lock_core *c, const struct core_in *in)
{
	switch (c->state) {
	case LOCK_AT_START:
		return start(c, in);
	case LOCK_AT_SECTOR:
		return at_sector(c, in);
	case LOCK_AT_HOLDER:
		return at_holder(c, in);
	case LOCK_AT_GIVE_BACK:
	case LOCK_AT_CAS:
		return at_cas(c, in);
	}
	return core_done(-EINVAL);
}

struct core_out lock_step(struct lock_core *c, const struct core_in *in)
{
	struct core_out out = next_step(c, in);

	/* however it failed, after a command of ours whose fate isn't known */
	if (out.act == CORE_DONE && out.result && c->sent_token && !c->not_ours &&
	    c->op != LOCK_OP_WANT && !MUTATED(LOST_REPLY)) {
		c->in_doubt = true;
		if (out.result != -ESTALE)
			return unknown(c, -ETIMEDOUT);
	}
	return out;
}
