/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "lockmgr/core/core_observe.h"

#include <string.h>

#include "lockmgr/core/core_join.h"

#define MS 1000000ull

void observe_init(struct observe_core *c, uint64_t now_ns)
{
	memset(c->slots, 0, c->rg->slots * sizeof(*c->slots));
	c->reading = c->partial = c->calm = false;
	c->next = c->window_at = 0;
	c->due_ns = now_ns;
	c->round_ns = now_ns;
	c->quiet_until_ns = 0;
	c->rounds = c->failed = 0;
	c->resumed_ns = c->gap_ended_ns = 0;
	c->recovery_seen = false;
}

void observe_own_beat(struct observe_core *c, const struct beat_core *beat, uint64_t now_ns)
{
	c->resumed_ns = now_ns >= beat_deadline_ns(beat) ? now_ns : beat->resumed_ns;
	c->gap_ended_ns = now_ns >= beat->good_ns + 2 * beat->period_ns ? now_ns : beat->gap_ended_ns;
}

static uint64_t slot_voff(const struct observe_core *c, uint32_t slot)
{
	return c->rg->off + (uint64_t)slot * c->rg->stride;
}

/* How long must this host stand still before it is dead? */
static uint64_t lease_of(const struct hb_ext *x)
{
	if (MUTATED(SHORT_LEASE) && x->mode == LKM_FENCE_TIME)
		return (x->submit_ms + 2 * (uint64_t)x->watchdog_ms) * MS;
	return x->lease_ms * MS;
}

static void new_image(struct observe_core *c, uint32_t slot, const uint8_t *image, uint64_t now_ns)
{
	struct obs_slot *s = &c->slots[slot];
	const bool was_silent = s->view == LKM_VIEW_SUSPECT || s->view == LKM_VIEW_DEAD || s->marked;
	struct hb hb;

	memset(s, 0, sizeof(*s));
	memcpy(s->image, image, HB_BYTES);
	s->sampled = true;
	s->seen_ns = s->last_ns = now_ns;
	if (hb_decode(image, HB_BYTES, slot_voff(c, slot), &hb, NULL)) {
		s->view = LKM_VIEW_CORRUPT;
		return;
	}
	s->in_use = hb.in_use;
	s->gen = hb.gen;
	if (!hb.in_use) {
		s->view = LKM_VIEW_FREE;
		c->recovery_seen |= was_silent;
		return;
	}
	s->marked = core_is_marked(&hb);
	s->recoverer = (struct core_self){ hb.replay_hb, hb.replay_gen, hb.replay_host };
	if (core_is_self(&c->self, hb.addr, hb.gen, &hb.owner))
		s->view = LKM_VIEW_SELF;
	else if (!hb.has_ext)
		s->view = LKM_VIEW_FOREIGN;
	else
		s->view = s->marked ? LKM_VIEW_MARKED : LKM_VIEW_LIVE;
	s->has_key = hb.has_ext && hb.ext.mode == LKM_FENCE_PR;
	s->lease_ns = hb.has_ext ? lease_of(&hb.ext) : 0;
}

/* Is the recoverer of a marked slot over: not in use with that generation, or marked itself? */
static bool recoverer_over(const struct observe_core *c, const struct obs_slot *s)
{
	const uint64_t at = s->recoverer.hb_addr;
	const struct obs_slot *r;

	if (at < c->rg->off || (at - c->rg->off) % c->rg->stride ||
	    (at - c->rg->off) / c->rg->stride >= c->rg->slots)
		return false;           /* nonsense: nobody's to take over */
	r = &c->slots[(at - c->rg->off) / c->rg->stride];
	return r->sampled && r->view != LKM_VIEW_CORRUPT &&
	       (!r->in_use || r->gen != s->recoverer.hb_gen || r->marked);
}

/* May something other than its death have kept this host from its heartbeats (locking.md 2.9)? */
static bool is_excused(const struct observe_core *c, const struct obs_slot *s, uint64_t still)
{
	if (c->resumed_ns && s->last_ns < c->resumed_ns + 2 * s->lease_ns)
		return true;
	/* Limited, because a slow array causes such gaps all the time. */
	if (c->gap_ended_ns && s->last_ns < c->gap_ended_ns + s->lease_ns && still < 3 * s->lease_ns)
		return true;
	if (s->recovery_ns && s->last_ns < s->recovery_ns + 2 * s->lease_ns)
		return true;
	return s->last_ns < c->quiet_until_ns;
}

static void judge(const struct observe_core *c, struct obs_slot *s)
{
	uint64_t still = s->last_ns > s->seen_ns ? s->last_ns - s->seen_ns : 0;

	s->take_over = false;
	if (c->recovery_seen && s->has_key && still < 2 * c->period_ns)
		s->recovery_ns = s->last_ns;
	switch (s->view) {
	case LKM_VIEW_FREE:
	case LKM_VIEW_SELF:
	case LKM_VIEW_FOREIGN:
	case LKM_VIEW_CORRUPT:
		return;
	case LKM_VIEW_LIVE:
	case LKM_VIEW_SUSPECT:
	case LKM_VIEW_MARKED:
	case LKM_VIEW_DEAD:
		break;
	}
	if (s->marked) {
		s->take_over = recoverer_over(c, s);
		s->view = s->take_over ? LKM_VIEW_DEAD : LKM_VIEW_MARKED;
		if (core_is_self(&c->self, s->recoverer.hb_addr, s->recoverer.hb_gen,
				 &s->recoverer.owner))
			s->take_over = true;    /* ours to finish */
	} else if (still >= s->lease_ns && !is_excused(c, s, still)) {
		s->view = LKM_VIEW_DEAD;
	} else {
		s->view = still >= s->lease_ns / 2 ? LKM_VIEW_SUSPECT : LKM_VIEW_LIVE;
	}
}

static void sample(struct observe_core *c, const struct core_in *in)
{
	for (uint32_t i = 0; i < c->count; i++) {
		const uint8_t *image = c->buf + (size_t)i * c->rg->stride;
		struct obs_slot *s = &c->slots[c->next + i];

		if (!s->sampled || memcmp(s->image, image, HB_BYTES))
			new_image(c, c->next + i, image, in->now_ns);
		else
			s->last_ns = in->issued_ns;
		c->recovery_seen |= s->marked;
	}
}

bool observe_wants_keys(const struct observe_core *c, uint64_t now_ns)
{
	/* The reservation may have been missing during an outage. */
	const bool outage = c->gap_ended_ns >= c->round_ns;

	return c->window && c->calm && !outage && !c->reading && now_ns >= c->due_ns;
}

void observe_keys(struct observe_core *c, const uint64_t *keys, size_t n)
{
	const uint64_t own = lkm_pr_key((unsigned)((c->self.hb_addr - c->rg->off) / c->rg->stride), c->self.hb_gen);
	bool registered = false;

	for (uint32_t i = 0; i < c->rg->slots; i++)
		c->slots[i].due = c->slots[i].in_use || (i >= c->window_at && i - c->window_at < c->window);
	c->window_at += c->window;
	if (c->window_at >= c->rg->slots)
		c->window_at = 0;
	for (size_t i = 0; i < n; i++) {
		const uint32_t slot = lkm_pr_key_slot(keys[i]);

		if (slot >= c->rg->slots)
			return;
		c->slots[slot].due = true;
		registered |= keys[i] == own;
	}
	c->partial = registered;
}

static struct core_out end_round(struct observe_core *c, uint64_t now_ns)
{
	for (uint32_t i = 0; i < c->rg->slots; i++) {
		struct obs_slot *s = &c->slots[i];

		judge(c, s);
		c->calm &= s->view == LKM_VIEW_FREE || s->view == LKM_VIEW_SELF || s->view == LKM_VIEW_LIVE;
	}
	/* On a slow array, a few large reads end sooner than one for each host. */
	c->calm &= now_ns - c->round_ns < c->period_ns;
	c->partial = false;
	c->recovery_seen = false;
	c->rounds++;
	c->due_ns = c->round_ns + c->period_ns;
	if (c->due_ns < now_ns)
		c->due_ns = now_ns;
	return core_wait(c->due_ns);
}

static bool is_due(const struct observe_core *c, uint32_t slot)
{
	return slot < c->rg->slots && (!c->partial || c->slots[slot].due);
}

static struct core_out read_next(struct observe_core *c, uint64_t now_ns)
{
	while (c->next < c->rg->slots && !is_due(c, c->next))
		c->next++;
	c->count = 0;
	while (c->count < c->chunk && is_due(c, c->next + c->count))
		c->count++;
	if (!c->count)
		return end_round(c, now_ns);
	c->reading = true;
	return core_read(slot_voff(c, c->next), c->buf, (size_t)c->count * c->rg->stride);
}

struct core_out observe_step(struct observe_core *c, const struct core_in *in)
{
	if (!c->reading) {
		if (in->now_ns < c->due_ns)
			return core_wait(c->due_ns);
		if (c->rounds && in->now_ns - c->round_ns > 3 * c->period_ns)
			c->quiet_until_ns = in->now_ns + 2 * c->period_ns;
		c->round_ns = in->now_ns;
		c->next = 0;
		c->calm = true;
		return read_next(c, in->now_ns);
	}
	c->reading = false;
	if (in->result) {
		c->failed++;
		c->calm = c->partial = false;
	} else {
		sample(c, in);
	}
	c->next += c->count;
	return read_next(c, in->now_ns);
}

uint32_t observe_dead(const struct observe_core *c, uint32_t from)
{
	for (uint32_t i = from; i < c->rg->slots; i++)
		if (c->slots[i].view == LKM_VIEW_DEAD || c->slots[i].take_over)
			return i;
	return UINT32_MAX;
}
