/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * The gate of the virtual initiator (locking.md 2.9).  Each step of the verification is one event, so faults and pauses
 * fall between them.  The slot is judged by lockmgr's own code.
 */
#include <string.h>

#include "tests/sim/sim.h"

#define STEP_NS (20 * MS)

static bool has_gate(const struct host *h)
{
	return S.cfg.array && h->joined && !MUTATED(NO_GATE);
}

static void flushed(struct host *h)
{
	h->gate.n_retained = 0;
	if (h->gate.cached_us > h->gate.durable_us)
		h->gate.durable_us = h->gate.cached_us;
	if (h->beat.volatile_beats && has_gate(h) && !MUTATED(NO_DURABLE_STAMP))
		h->beat.durable_us = h->gate.durable_us;
}

static void flush(struct host *h)
{
	disk_flush();
	flushed(h);
}

void gate_init(struct host *h)
{
	h->gate = (struct gate){ .stage = GATE_OPEN, .durable_us = h->join.hb.stamp_us };
	h->beat.volatile_beats = S.cfg.array && (!S.cfg.fua || !has_gate(h) || MUTATED(NO_DURABLE_STAMP));
}

void gate_close(struct host *h)
{
	if (h->joined && MUTATED(NO_GATE))
		array_check_continues(h);
	if (!has_gate(h))
		return;
	if (h->gate.stage == GATE_OPEN)
		event_add(S.now + rnd(STEP_NS), E_GATE, h->id, 0, 0);
	h->gate.stage = GATE_IDENTITY;
	h->gate.epoch++;
	h->gate.cached_us = 0;
	h->gate.n_repeated = 0;
}

/* ---- verification ---- */

static void check_slot(struct host *h, enum gate_stage next)
{
	struct hb hb;
	const int r = hb_decode(S.disk + h->slot_addr, HB_BYTES, h->slot_addr, &hb, NULL);
	const char *why = beat_check_slot(&h->beat, r ? NULL : &hb, h->beat.durable_us);

	h->gate.stage = next;
	if (why) {
		S.keys[h->id] = 0;
		host_crash(h, why);
	} else if (hb.stamp_us < h->beat.known_us) {
		beat_lost(&h->beat, local_ns(h));
		h->good_ns = h->beat.good_ns;
		if (h->task[T_BEAT].cmd < 0)
			task_wait(h, T_BEAT, 0);
	}
}

static void repeat_next(struct host *h)
{
	const struct retained *w = &h->gate.retained[h->gate.n_repeated++];
	const int i = cmd_new(h->id, w->task, C_WRITE);
	struct cmd *c;

	if (i < 0)
		return;
	c = &S.cmd[i];
	c->voff = w->voff;
	c->len = SECTOR;
	c->victim = w->victim;
	c->victim_gen = w->victim_gen;
	memcpy(c->a, w->data, SECTOR);
	array_check_repeat(c);
	disk_write(c);
	array_acknowledged(c);
	c->used = false;
}

static void restore_cache(struct host *h)
{
	if (!disk_accepts(h->id)) {
		gate_close(h);
	} else if (h->gate.n_repeated == h->gate.n_retained || MUTATED(NO_REWRITE)) {
		flush(h);
		h->gate.stage = GATE_OPEN;
		array_check_continues(h);
	} else if (lease_ok(h)) {
		repeat_next(h);
	}
}

static void verify(struct host *h)
{
	switch (h->gate.stage) {
	case GATE_IDENTITY:
		h->gate.stage = GATE_SLOT;
		if (S.remapped && !MUTATED(NO_IDENTITY))
			host_crash(h, "the LUN is gone");
		break;
	case GATE_SLOT:
		check_slot(h, S.keys[h->id] ? GATE_CACHE : GATE_REGISTER);
		break;
	case GATE_REGISTER:
		if (MUTATED(NO_REGISTER)) {
			host_crash(h, "its registration is gone");
			break;
		}
		disk_register(h->id, h->join.hb.ext.pr_key);
		h->gate.stage = GATE_SLOT_AGAIN;
		break;
	case GATE_SLOT_AGAIN:
		check_slot(h, GATE_CACHE);
		break;
	case GATE_CACHE:
		restore_cache(h);
		break;
	case GATE_OPEN:
		break;
	}
}

void gate_step(struct host *h)
{
	if (S.now >= h->path_lost_until && S.now >= S.stall_until)
		verify(h);
	if (h->up && h->gate.stage != GATE_OPEN)
		event_add(S.now + rnd(STEP_NS), E_GATE, h->id, 0, 0);
}

/* ---- commands ---- */

static bool is_gated(const struct cmd *c)
{
	return has_gate(&S.host[c->host]) && c->life == S.host[c->host].life;
}

bool gate_holds(const struct cmd *c)
{
	const enum gate_stage needed = c->task == T_BEAT ? GATE_CACHE : GATE_OPEN;

	return is_gated(c) && !c->accepted && S.host[c->host].gate.stage < needed;
}

bool gate_repeats(const struct cmd *c)
{
	if (!is_gated(c) || MUTATED(NO_RETRY))
		return false;
	gate_close(&S.host[c->host]);
	return true;
}

static bool changes_lock(const struct cmd *c)
{
	return c->op == C_CAW && c->task != T_BEAT;
}

void gate_before(struct cmd *c)
{
	struct host *h = &S.host[c->host];

	c->epoch = h->gate.epoch;
	if (!is_gated(c))
		return;
	if (changes_lock(c) && h->gate.n_retained)
		flush(h);
	if (c->op == C_WRITE)
		c->fua = S.cfg.fua && !S.cfg.write_back;
	else if (!MUTATED(SOFT_ATS))
		c->fua = S.cfg.fua;
}

static void retain(struct host *h, const struct cmd *c)
{
	/* Other hosts write the same sectors under a multi-writer lock, so such a write cannot be repeated. */
	if (h->gate.n_retained + c->len / SECTOR > MAX_RETAINED || (c->common >= 0 && !MUTATED(RETAIN_SHARED))) {
		flush(h);
		return;
	}
	for (uint64_t at = 0; at < c->len; at += SECTOR) {
		struct retained *w = &h->gate.retained[h->gate.n_retained++];

		w->voff = c->voff + at;
		w->task = c->task;
		w->victim = c->victim;
		w->victim_gen = c->victim_gen;
		memcpy(w->data, c->a + at, SECTOR);
	}
}

void gate_after(const struct cmd *c)
{
	struct host *h = &S.host[c->host];

	if (S.cfg.array && c->op == C_WRITE)
		array_acknowledged(c);
	if (c->op == C_FLUSH && c->life == h->life)
		flushed(h);
	if (is_gated(c) && c->op == C_WRITE && !c->fua)
		retain(h, c);
}

static void heartbeat_done(struct host *h, const struct cmd *c)
{
	const uint64_t stamp = le64_get(((const struct hb_disk *)c->a)->stamp);

	if (c->fua)
		h->gate.durable_us = stamp;
	else if (c->epoch == h->gate.epoch)
		h->gate.cached_us = stamp;
}

/* A heartbeat that publishes more than its stamp counts as a lock change. */
static bool must_be_durable(const struct cmd *c)
{
	const struct hb_disk *sent = (const struct hb_disk *)c->a, *known = (const struct hb_disk *)c->b;

	return changes_lock(c) || le64_get(sent->journal_voff) != le64_get(known->journal_voff);
}

void gate_done(struct cmd *c)
{
	struct host *h = &S.host[c->host];

	if (!S.cfg.array || c->life != h->life)
		return;
	if (c->op == C_CAW && !c->result && is_gated(c) && !c->fua && must_be_durable(c) && !MUTATED(SOFT_ATS)) {
		if (c->epoch == h->gate.epoch && h->gate.stage == GATE_OPEN)
			flush(h);
		else
			c->result = -ETIMEDOUT;
	}
	if (c->op == C_CAW && !c->result && c->task == T_BEAT)
		heartbeat_done(h, c);
	else if (c->op == C_CAW && !c->result)
		array_acknowledged(c);
	if (c->result == -ETIMEDOUT || c->result == -ENOLINK || (c->result == -EILSEQ && c->task == T_BEAT))
		gate_close(h);
}
