/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "lockmgr/core/core_recover.h"

#include <string.h>

static size_t sector_of(const struct recover_core *c)
{
	return c->rg->sector_bytes ? c->rg->sector_bytes : 512;
}

static uint64_t slot_voff(const struct recover_core *c)
{
	return c->rg->off + (uint64_t)c->slot * c->rg->stride;
}

void recover_init(struct recover_core *c)
{
	c->state = REC_AT_START;
	c->presence = false;
	c->why = 0;
	c->prior = 0;
}

static struct core_out end(struct recover_core *c, int result)
{
	if (!result || !c->presence)
		return core_done(result);
	c->why = result;
	c->presence = false;
	c->state = REC_AT_UNDO;
	return (struct core_out){ .act = CORE_PRESENCE_DROP, .slot = c->slot };
}

static struct core_out read_slot(struct recover_core *c)
{
	c->state = REC_AT_SLOT;
	return core_read(slot_voff(c), c->old, sector_of(c));
}

static struct core_out presence(struct recover_core *c, enum rec_state state)
{
	c->state = state;
	return (struct core_out){ .act = CORE_PRESENCE_TAKE, .slot = c->slot };
}

static struct core_out kill_host(struct recover_core *c, enum rec_state state, unsigned slot,
				 const void *image)
{
	c->state = state;
	return (struct core_out){ .act = CORE_FENCE_KILL, .slot = slot, .expect = image };
}

/* Marked: what may still write goes next. */
static struct core_out fence(struct recover_core *c)
{
	if (c->gone || MUTATED(NO_PREEMPT))
		return c->presence ? end(c, 0) : presence(c, REC_AT_PRESENCE);
	return kill_host(c, REC_AT_KILL, c->slot, c->old);
}

static struct core_out send(struct recover_core *c, const struct core_in *in)
{
	if (!in->lease_ok)
		return end(c, err_set(c->err, ERR_FENCED, "heartbeat slot %u: the lease is lost",
				      c->slot));
	memcpy(c->new, c->old, sector_of(c));
	hb_encode(&c->hb, c->new);
	c->state = REC_AT_CAS;
	cas_init(&c->cas, CAS_REPEAT, slot_voff(c), sector_of(c), true, c->old, c->new, NULL, c->found);
	return cas_step(&c->cas, in);
}

static struct core_out mark(struct recover_core *c, const struct core_in *in)
{
	c->hb.replay_host = c->self.owner;
	c->hb.replay_hb = c->self.hb_addr;
	c->hb.replay_gen = c->self.hb_gen;
	return send(c, in);
}

/* The new stamp keeps an earlier assignment of unknown outcome from matching later. */
static struct core_out assign(struct recover_core *c, const struct core_in *in)
{
	c->hb.replay_host = c->recoverer.owner;
	c->hb.replay_hb = c->recoverer.hb_addr;
	c->hb.replay_gen = c->recoverer.hb_gen;
	c->hb.stamp_us++;
	/* REC_BEGIN took the presence byte, which the other host will need. */
	c->presence = !core_marked_by(&c->hb, &c->self);
	return send(c, in);
}

static struct core_out assigned(struct recover_core *c)
{
	if (core_marked_by(&c->hb, &c->self))
		return end(c, 0);
	return end(c, err_set(c->err, ERR_BUSY, "heartbeat slot %u: its recovery was passed to the host in slot %u",
			      c->slot, (unsigned)((c->hb.replay_hb - c->rg->off) / c->rg->stride)));
}

static struct core_out free_slot(struct recover_core *c, const struct core_in *in)
{
	c->hb.in_use = c->hb.has_ext = false;
	c->hb.gen++;
	memset(&c->hb.owner, 0, sizeof(c->hb.owner));
	memset(&c->hb.replay_host, 0, sizeof(c->hb.replay_host));
	c->hb.replay_hb = c->hb.replay_gen = 0;
	c->hb.journal_addr = 0;
	c->hb.journal_voff = 0;
	return send(c, in);
}

static struct core_out not_ours(struct recover_core *c)
{
	return end(c, err_set(c->err, ERR_MISCOMPARE,
			      "heartbeat slot %u is not marked as ours to recover", c->slot));
}

/* Before we are the recoverer: then all that were so earlier write no more.  The last one's slot is in `new`. */
static struct core_out fence_recoverer(struct recover_core *c, const struct core_in *in)
{
	const uint64_t at = c->hb.replay_hb;

	c->prior = MUTATED(TAKEOVER_MARK_FIRST) ? at : 0;
	if (c->prior || MUTATED(NO_TAKEOVER_PREEMPT))
		return mark(c, in);
	return kill_host(c, REC_AT_KILL_RECOVERER, (unsigned)((at - c->rg->off) / c->rg->stride), c->new);
}

/* The slot of the host that has marked it is in `found`. */
static struct core_out at_recoverer(struct recover_core *c, const struct core_in *in)
{
	uint64_t at = c->hb.replay_hb;
	struct hb r;
	int q = in->result;

	if (!q)
		q = hb_decode(c->found, HB_BYTES, at, &r, c->err);
	if (q)
		return end(c, q);
	if (r.in_use && r.gen == c->hb.replay_gen && !core_is_marked(&r) && !c->recoverer_gone)
		return end(c, err_set(c->err, ERR_BUSY, "heartbeat slot %u: the host in slot %u "
				      "recovers it", c->slot,
				      (unsigned)((at - c->rg->off) / c->rg->stride)));
	/* One whose incarnation is finished was fenced or has left. */
	if (!r.in_use || r.gen != c->hb.replay_gen)
		return mark(c, in);
	memcpy(c->new, c->found, sector_of(c));
	if (r.ext.mode != LKM_FENCE_PR || !core_is_marked(&r))
		return fence_recoverer(c, in);
	/* Its key may be preempted only under a durable mark.  A third host wrote this one, so write it again. */
	c->state = REC_AT_HARDEN;
	return (struct core_out){ .act = CORE_CAW, .voff = at, .len = sector_of(c), .expect = c->new, .image = c->new,
				  .buf = c->found, .fua = true };
}

/* The slot was read into `old`. */
static int decode_slot(struct recover_core *c, const struct core_in *in)
{
	return in->result ? in->result : hb_decode(c->old, HB_BYTES, slot_voff(c), &c->hb, c->err);
}

static bool is_victim(const struct recover_core *c)
{
	return c->hb.in_use && c->hb.gen == c->gen;
}

static bool is_marked_by_us(const struct recover_core *c)
{
	return is_victim(c) && core_marked_by(&c->hb, &c->self);
}

/* Nothing of it can come any more; is it marked? */
static struct core_out at_mark(struct recover_core *c, const struct core_in *in)
{
	int r = decode_slot(c, in);

	if (r)
		return end(c, r);
	if (is_victim(c) && !core_is_marked(&c->hb))
		return mark(c, in);
	return is_marked_by_us(c) ? presence(c, REC_AT_PRESENCE) : not_ours(c);
}

static struct core_out begin_at_slot(struct recover_core *c, const struct core_in *in)
{
	uint64_t at = c->hb.replay_hb;

	if (is_marked_by_us(c))
		return fence(c);
	if (!c->hb.in_use)
		return end(c, err_set(c->err, ERR_NOT_FOUND, "heartbeat slot %u: its host has left", c->slot));
	if (memcmp(c->old, c->image, HB_BYTES))
		return end(c, err_set(c->err, ERR_MISCOMPARE,
				      "heartbeat slot %u has changed: its host is not dead", c->slot));
	if (!core_is_marked(&c->hb))
		return mark(c, in);
	if (at < c->rg->off || (at - c->rg->off) % c->rg->stride ||
	    (at - c->rg->off) / c->rg->stride >= c->rg->slots)
		return end(c, err_set(c->err, ERR_CORRUPT, "heartbeat slot %u: its recoverer's slot "
				      "%#llx is outside the heartbeat region", c->slot,
				      (unsigned long long)at));
	c->state = REC_AT_RECOVERER;
	return core_read(at, c->found, sector_of(c));
}

static struct core_out at_slot(struct recover_core *c, const struct core_in *in)
{
	int r = decode_slot(c, in);

	if (r)
		return end(c, r);
	if (c->op == REC_BEGIN)
		return begin_at_slot(c, in);
	if (c->op == REC_END && c->hb.gen > c->gen)
		return end(c, 0);       /* freed before */
	if (!is_marked_by_us(c))
		return not_ours(c);
	if (c->op == REC_ASSIGN)
		return assign(c, in);
	return c->op == REC_END ? free_slot(c, in) : end(c, 0);
}

static struct core_out at_cas(struct recover_core *c, const struct core_in *in)
{
	struct core_out out = cas_step(&c->cas, in);

	if (out.act != CORE_DONE)
		return out;
	if (out.result == -EILSEQ)
		return end(c, err_set(c->err, ERR_MISCOMPARE, "heartbeat slot %u was changed by "
				      "another host", c->slot));
	if (out.result)
		return end(c, out.result);
	if (c->op == REC_BEGIN) {
		memcpy(c->old, c->new, sector_of(c));
		if (MUTATED(TAKEOVER_MARK_FIRST) && c->prior) {
			c->state = REC_AT_PRIOR;
			return core_read(c->prior, c->found, sector_of(c));
		}
		return fence(c);
	}
	if (c->op == REC_ASSIGN)
		return assigned(c);
	c->state = REC_AT_DROP;
	return (struct core_out){ .act = CORE_PRESENCE_DROP, .slot = c->slot };
}

struct core_out recover_step(struct recover_core *c, const struct core_in *in)
{
	switch (c->state) {
	case REC_AT_START:
		if (!in->lease_ok)
			return core_done(err_set(c->err, ERR_FENCED, "heartbeat slot %u: the lease is "
						 "lost", c->slot));
		if (c->op == REC_BEGIN && c->gone)
			return presence(c, REC_AT_PROOF);
		return read_slot(c);
	case REC_AT_PROOF:
	case REC_AT_PRESENCE:
		if (in->result == -EBUSY)
			return end(c, err_set(c->err, ERR_BUSY, "heartbeat slot %u: its host still has "
					      "the device open", c->slot));
		if (in->result && in->result != -EOPNOTSUPP)
			return end(c, in->result);
		c->presence = !in->result;
		return c->state == REC_AT_PROOF ? read_slot(c) : core_done(0);
	case REC_AT_SLOT:
		return at_slot(c, in);
	case REC_AT_RECOVERER:
		return at_recoverer(c, in);
	case REC_AT_HARDEN:
		return in->result ? end(c, in->result) : fence_recoverer(c, in);
	case REC_AT_CAS:
		return at_cas(c, in);
	case REC_AT_KILL:
		if (!in->result && c->caw_fragile) {
			c->state = REC_AT_MARK;
			return core_read(slot_voff(c), c->old, sector_of(c));
		}
		return in->result ? end(c, in->result) : presence(c, REC_AT_PRESENCE);
	case REC_AT_MARK:
		return at_mark(c, in);
	case REC_AT_KILL_RECOVERER:
		return in->result ? end(c, in->result) : mark(c, in);
	case REC_AT_PRIOR:
		return in->result ? end(c, in->result) :
		       kill_host(c, REC_AT_KILL_PRIOR, (unsigned)((c->prior - c->rg->off) / c->rg->stride),
				 c->found);
	case REC_AT_KILL_PRIOR:
		return in->result ? end(c, in->result) : fence(c);
	case REC_AT_DROP:
		return core_done(0);
	case REC_AT_UNDO:
		return core_done(c->why);
	}
	return core_done(-EINVAL);
}
