/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "lockmgr/core/core_beat.h"

void beat_init(struct beat_core *c, const struct hb *hb, uint64_t issue_ns, uint64_t period_ns,
	       uint64_t submit_ns)
{
	*c = (struct beat_core){
		.period_ns = period_ns,
		.submit_ns = submit_ns,
		.retry_ns = period_ns / 8 ? period_ns / 8 : 1,
		.addr = hb->addr,
		.gen = hb->gen,
		.owner = hb->owner,
		.state = BEAT_IDLE,
		.good_ns = issue_ns,
		.due_ns = issue_ns + period_ns,
		.known_us = hb->stamp_us,
		.durable_us = hb->stamp_us,
		.last_us = hb->stamp_us,
	};
}

void beat_kick(struct beat_core *c) { c->kicked = true; }
void beat_progress(struct beat_core *c) { c->lapses = 0; }

void beat_lost(struct beat_core *c, uint64_t now_ns)
{
	if (now_ns < beat_deadline_ns(c))
		c->good_ns = now_ns > c->submit_ns ? now_ns - c->submit_ns : 0;
	c->kicked = true;
}

uint64_t beat_deadline_ns(const struct beat_core *c)
{
	return c->state == BEAT_FENCED ? 0 : c->good_ns + c->submit_ns;
}

bool beat_is_ours(const struct beat_core *c, const struct hb *hb)
{
	return hb->in_use && hb->addr == c->addr && hb->gen == c->gen &&
	       vuuid_equal(&hb->owner, &c->owner) && vuuid_is_zero(&hb->replay_host) &&
	       !hb->replay_hb && !hb->replay_gen && hb->stamp_us <= c->last_us;
}

const char *beat_check_slot(const struct beat_core *c, const struct hb *seen, uint64_t durable_us)
{
	if (!seen)
		return "our heartbeat slot holds something that does not decode";
	if (seen->gen < c->gen)
		return LKM_ROLLED_BACK;
	if (!vuuid_is_zero(&seen->replay_host))
		return "our heartbeat slot was marked for recovery by another host";
	if (!beat_is_ours(c, seen))
		return "our heartbeat slot was changed by another host";
	/* Where ATS is not atomic, an unanswered heartbeat can be written after its successor. */
	for (unsigned i = 0; i < BEAT_OPEN_MAX; i++)
		if (seen->stamp_us == c->overtaken_us[i])
			return NULL;
	return seen->stamp_us < durable_us ? LKM_ROLLED_BACK : NULL;
}

static struct beat_out fenced(struct beat_core *c, const char *why)
{
	c->state = BEAT_FENCED;
	c->why = why;
	return (struct beat_out){ .act = BEAT_DO_STOP };
}

static struct beat_out wait_until_due(const struct beat_core *c)
{
	bool now = c->kicked && c->state == BEAT_IDLE;

	return (struct beat_out){ .act = BEAT_DO_WAIT, .at_ns = now ? 0 : c->due_ns };
}

static struct beat_out send(struct beat_core *c, uint64_t now_ns)
{
	uint64_t stamp = now_ns / 1000;

	if (stamp <= c->last_us)
		stamp = c->last_us + 1;
	if (c->n_open == BEAT_OPEN_MAX) {       /* a forgotten one that landed is still ours */
		memmove(&c->open[0], &c->open[1], sizeof(c->open) - sizeof(c->open[0]));
		c->n_open--;
	}
	c->open[c->n_open].stamp_us = stamp;
	c->open[c->n_open].issue_ns = now_ns;
	c->n_open++;
	c->last_us = stamp;
	c->kicked = false;
	c->state = BEAT_SENT;
	return (struct beat_out){ .act = BEAT_DO_SEND, .stamp_us = stamp };
}

/* The lease had ended before this beat was known to have landed. */
static bool gives_up(struct beat_core *c, uint64_t now_ns)
{
	if (!c->lapses++)
		c->lapse_ns = now_ns;
	if (MUTATED(NO_GIVE_UP))
		return false;
	return c->lapses >= BEAT_MAX_LAPSES;
}

/* Image open[i] is on disk.  All that are open expected the image before it and can't land now. */
static struct beat_out landed(struct beat_core *c, unsigned i, uint64_t now_ns)
{
	bool lapsed = now_ns >= beat_deadline_ns(c);

	if (lapsed)
		c->resumed_ns = now_ns;
	if (now_ns >= c->good_ns + 2 * c->period_ns)
		c->gap_ended_ns = now_ns;
	for (unsigned k = 0; k < c->n_open; k++)
		if (k != i)
			c->overtaken_us[k] = c->open[k].stamp_us;
	c->known_us = c->open[i].stamp_us;
	if (!c->volatile_beats)
		c->durable_us = c->known_us;
	c->good_ns = MUTATED(AGE_COMPLETION) ? now_ns : c->open[i].issue_ns;
	c->due_ns = c->open[i].issue_ns + c->period_ns;
	c->n_open = 0;
	c->state = BEAT_IDLE;
	if (!lapsed && c->lapses && now_ns - c->lapse_ns >= BEAT_MAX_LATE_NS)
		c->lapses = 0;          /* long ago, and nobody had anything to do */
	/* A prompt heartbeat leaves time for work, so a lapse before it was an outage. */
	if (now_ns < c->due_ns)
		c->lapses = 0;
	else if (lapsed && gives_up(c, now_ns))
		return fenced(c, "heartbeats complete too late to keep the lease: given up");
	return wait_until_due(c);
}

static struct beat_out judge(struct beat_core *c, const struct beat_in *in)
{
	const char *why = beat_check_slot(c, in->seen, c->durable_us);
	struct beat_out out;

	if (why)
		return fenced(c, why);
	for (unsigned i = 0; i < c->n_open; i++)
		if (c->open[i].stamp_us == in->seen->stamp_us) {
			out = landed(c, i, in->now_ns);
			out.adopt = true;
			return out;
		}
	/* an older image of ours: not landed (yet); send again from that one */
	c->known_us = in->seen->stamp_us;
	c->state = BEAT_IDLE;
	c->due_ns = in->now_ns + c->retry_ns;
	out = wait_until_due(c);
	out.adopt = true;
	return out;
}

struct beat_out beat_step(struct beat_core *c, const struct beat_in *in)
{
	switch (c->state) {
	case BEAT_IDLE:
		if (in->now_ns < c->due_ns && !c->kicked)
			return wait_until_due(c);
		return send(c, in->now_ns);
	case BEAT_SENT:
		if (in->ev == BEAT_EV_OK)
			return landed(c, c->n_open - 1, in->now_ns);
		c->state = BEAT_ASKING;
		c->due_ns = in->now_ns;
		return (struct beat_out){ .act = BEAT_DO_READ };
	case BEAT_ASKING:
		if (in->ev == BEAT_EV_READ)
			return judge(c, in);
		if (in->ev == BEAT_EV_READ_FAILED) {
			c->due_ns = in->now_ns + c->retry_ns;
			return wait_until_due(c);
		}
		if (in->now_ns < c->due_ns)
			return wait_until_due(c);
		return (struct beat_out){ .act = BEAT_DO_READ };
	case BEAT_FENCED:
		break;
	}
	return (struct beat_out){ .act = BEAT_DO_STOP };
}
