/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "lockmgr/core/core_join.h"

#include <string.h>

#define LEAVE_TRIES 4

uint64_t lkm_pr_key(unsigned slot, uint64_t gen)
{
	return 0x5646ull << 48 | (uint64_t)(slot & 0x7FF) << 37 | (gen & ((1ull << 37) - 1));
}

uint32_t lkm_pr_key_slot(uint64_t key)
{
	const uint32_t slot = key >> 37 & 0x7FF;

	return key == lkm_pr_key(slot, key) ? slot : UINT32_MAX;
}

static size_t sector_of(const struct join_core *c)
{
	return c->rg->sector_bytes ? c->rg->sector_bytes : 512;
}

static uint64_t slot_voff(const struct join_core *c)
{
	return c->rg->off + (uint64_t)c->slot * c->rg->stride;
}

void join_init(struct join_core *c)
{
	c->state = JOIN_AT_START;
	c->tried = 0;
	c->why = c->races = 0;
	c->issued_ns = 0;
}

/* ---- taking ---- */

static struct core_out try_slot(struct join_core *c)
{
	if (c->tried == c->rg->slots)
		return core_done(err_set(c->err, ERR_NO_SPACE, "no free heartbeat slot among %u",
					 c->rg->slots));
	c->slot = (c->first + c->tried++) % c->rg->slots;
	c->state = JOIN_AT_PRESENCE;
	return (struct core_out){ .act = CORE_PRESENCE_TAKE, .slot = c->slot };
}

/* Not this one.  @why: 0 try another, else the end. */
static struct core_out give_up_slot(struct join_core *c, int why)
{
	c->why = why;
	if (!c->has_presence)
		return why ? core_done(why) : try_slot(c);
	c->has_presence = false;
	c->state = JOIN_AT_DROP;
	return (struct core_out){ .act = CORE_PRESENCE_DROP, .slot = c->slot };
}

static struct core_out send_taken(struct join_core *c, const struct core_in *in)
{
	c->hb.stamp_us = in->now_ns / 1000;
	memcpy(c->image, c->known, sector_of(c));
	hb_encode(&c->hb, c->image);
	c->state = JOIN_AT_CAS;
	c->issued_ns = in->now_ns;
	cas_init(&c->cas, CAS_REPEAT, slot_voff(c), sector_of(c), true, c->known, c->image, NULL,
		 c->found);
	return cas_step(&c->cas, in);
}

/* The image that takes the slot whose content is in `known`; false: not free. */
static bool build_taken(struct join_core *c)
{
	struct hb hb;

	if (hb_decode(c->known, HB_BYTES, slot_voff(c), &hb, NULL) || hb.in_use ||
	    hb.gen > UINT64_MAX - 4)
		return false;
	c->hb.in_use = c->hb.has_ext = true;
	c->hb.addr = hb.addr;
	c->hb.gen = hb.gen + 1;
	c->hb.journal_addr = 0;
	c->hb.journal_voff = 0;
	memset(&c->hb.replay_host, 0, sizeof(c->hb.replay_host));
	c->hb.replay_hb = c->hb.replay_gen = 0;
	c->hb.ext.pr_key = c->hb.ext.mode == LKM_FENCE_PR ? lkm_pr_key(c->slot, c->hb.gen) : 0;
	return true;
}

static struct core_out take(struct join_core *c, const struct core_in *in)
{
	switch (c->state) {
	case JOIN_AT_START:
		return try_slot(c);
	case JOIN_AT_PRESENCE:
		if (in->result == -EBUSY)
			return try_slot(c);
		if (in->result && in->result != -EOPNOTSUPP)
			return core_done(in->result);
		c->has_presence = !in->result;
		c->state = JOIN_AT_SLOT;
		return core_read(slot_voff(c), c->known, sector_of(c));
	case JOIN_AT_SLOT:
		if (in->result)
			return give_up_slot(c, in->result);
		if (!build_taken(c))
			return give_up_slot(c, 0);
		if (c->hb.ext.mode != LKM_FENCE_PR)
			return send_taken(c, in);
		/* before anything is written: a volume that others reserve takes nothing else */
		c->state = JOIN_AT_REGISTER;
		return (struct core_out){ .act = CORE_FENCE_REGISTER, .key = c->hb.ext.pr_key };
	case JOIN_AT_REGISTER:
		if (in->result)
			return give_up_slot(c, in->result);
		c->state = JOIN_AT_CHECK;
		return (struct core_out){ .act = CORE_FENCE_CHECK, .key = c->hb.ext.pr_key };
	case JOIN_AT_CHECK:
		return in->result ? give_up_slot(c, in->result) : send_taken(c, in);
	case JOIN_AT_CAS: {
		struct core_out out = cas_step(&c->cas, in);

		if (out.act != CORE_DONE)
			return out;
		if (out.result)
			return give_up_slot(c, out.result == -EILSEQ ? 0 : out.result);
		memcpy(c->known, c->image, sector_of(c));
		return out;
	}
	case JOIN_AT_DROP:
		return c->why ? core_done(c->why) : try_slot(c);
	}
	return core_done(-EINVAL);
}

/* ---- leaving ---- */

static bool still_ours(const struct join_core *c, const struct hb *hb)
{
	return hb->in_use && hb->gen == c->hb.gen && vuuid_equal(&hb->owner, &c->hb.owner) &&
	       !core_is_marked(hb) && hb->stamp_us <= c->last_us;
}

static struct core_out send_free(struct join_core *c, const struct core_in *in)
{
	struct hb hb;
	int r = hb_decode(c->known, HB_BYTES, slot_voff(c), &hb, c->err);

	if (r)
		return core_done(r);
	hb.in_use = hb.has_ext = false;
	hb.gen++;
	memset(&hb.owner, 0, sizeof(hb.owner));
	hb.journal_addr = 0;
	hb.journal_voff = 0;
	memcpy(c->image, c->known, sector_of(c));
	hb_encode(&hb, c->image);
	c->state = JOIN_AT_CAS;
	cas_init(&c->cas, CAS_REPEAT, slot_voff(c), sector_of(c), true, c->known, c->image, NULL,
		 c->found);
	return cas_step(&c->cas, in);
}

static struct core_out leave(struct join_core *c, const struct core_in *in)
{
	struct core_out out;
	struct hb hb;

	if (c->state == JOIN_AT_START)
		return send_free(c, in);
	if (c->state == JOIN_AT_DROP)
		return core_done(0);
	out = cas_step(&c->cas, in);
	if (out.act != CORE_DONE || (out.result && out.result != -EILSEQ))
		return out;
	if (!out.result) {
		if (!c->has_presence)
			return out;
		c->state = JOIN_AT_DROP;
		return (struct core_out){ .act = CORE_PRESENCE_DROP, .slot = c->slot };
	}
	/* a beat whose outcome was unknown may have landed after all */
	if (hb_decode(c->found, HB_BYTES, slot_voff(c), &hb, NULL) || !still_ours(c, &hb) ||
	    ++c->races > LEAVE_TRIES)
		return core_done(err_set(c->err, ERR_FENCED,
					 "slot %u, generation %llu: changed by another host", c->slot,
					 (unsigned long long)c->hb.gen));
	memcpy(c->known, c->found, sector_of(c));
	return send_free(c, in);
}

struct core_out join_step(struct join_core *c, const struct core_in *in)
{
	return c->op == JOIN_TAKE ? take(c, in) : leave(c, in);
}
