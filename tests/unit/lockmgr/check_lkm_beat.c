/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The beat: state machine by tables and at random, then the thread that runs it. */
#include <sched.h>
#include <stdio.h>
#include <stdlib.h>

#include "common/checked.h"
#include "common/clock.h"
#include "lockmgr/core/core_beat.h"
#include "tests/lib/fake/fake_lkm.h"
#include "tests/lib/suite.h"

/* ---- the pure machine; times in ms, B = 1000, F = 4000, taken at 10000 ---- */

#define MS 1000000ull
#define T0 10000ull

static struct beat_core core;
static struct hb ours;

static void core_setup(void)
{
	memset(&ours, 0, sizeof(ours));
	ours.in_use = true;
	ours.addr = 0x300200;
	ours.gen = 5;
	ours.stamp_us = T0 * 1000 - 7;
	memset(ours.owner.b, 0x11, 16);
	beat_init(&core, &ours, T0 * MS, 1000 * MS, 4000 * MS);
}

/* What a read finds: one of our images, by stamp; or what others make of it. */
enum seen { KNOWN, SENT_1, SENT_2, NEWER, MARKED, HALF_MARKED, FREED, NEXT_GEN, STOLEN, MOVED, GARBAGE };

struct step {
	enum beat_event ev;
	uint64_t now_ms;
	enum seen seen;                 /* BEAT_EV_READ */
	enum beat_action act;
	uint64_t at_ms;                 /* BEAT_DO_WAIT */
	uint64_t deadline_ms;
};

static uint64_t sent[64];
static int n_sent;

static const struct hb *image(enum seen seen, struct hb *hb)
{
	*hb = ours;
	switch (seen) {
	case KNOWN: break;
	case SENT_1: hb->stamp_us = sent[n_sent - 1]; break;
	case SENT_2: hb->stamp_us = sent[n_sent - 2]; break;
	case NEWER: hb->stamp_us = sent[n_sent - 1] + 1; break;
	case MARKED: vuuid_generate(9, &hb->replay_host); break;
	case HALF_MARKED: hb->replay_gen = 1; break;
	case FREED: hb->in_use = false; break;
	case NEXT_GEN: hb->gen += 2; break;
	case STOLEN: vuuid_generate(9, &hb->owner); break;
	case MOVED: hb->addr += 512; break;
	case GARBAGE: return NULL;
	}
	return hb;
}

static void run(const struct step *s, size_t n)
{
	n_sent = 0;
	for (size_t i = 0; i < n; i++) {
		struct beat_in in = { .ev = s[i].ev, .now_ns = s[i].now_ms * MS };
		struct beat_out out;
		struct hb hb;

		if (s[i].ev == BEAT_EV_READ)
			in.seen = image(s[i].seen, &hb);
		out = beat_step(&core, &in);
		ck_assert_msg(out.act == s[i].act, "step %zu: action %d, expected %d", i, out.act,
			      s[i].act);
		if (out.act == BEAT_DO_WAIT)
			ck_assert_msg(out.at_ns == s[i].at_ms * MS, "step %zu: until %llu", i,
				      (unsigned long long)(out.at_ns / MS));
		if (out.act == BEAT_DO_SEND) {
			if (n_sent)
				ck_assert_uint_gt(out.stamp_us, sent[n_sent - 1]);
			sent[n_sent++] = out.stamp_us;
		}
		ck_assert_msg(beat_deadline_ns(&core) == s[i].deadline_ms * MS,
			      "step %zu: deadline %llu", i,
			      (unsigned long long)(beat_deadline_ns(&core) / MS));
	}
}

START_TEST(good_beats_count_from_their_issue)
{
	static const struct step steps[] = {
		{ BEAT_EV_TIMER, 10000, 0, BEAT_DO_WAIT, 11000, 14000 },
		{ BEAT_EV_TIMER, 10999, 0, BEAT_DO_WAIT, 11000, 14000 },
		{ BEAT_EV_TIMER, 11000, 0, BEAT_DO_SEND, 0, 14000 },
		{ BEAT_EV_OK, 11900, 0, BEAT_DO_WAIT, 12000, 15000 },   /* not from 11900 */
		{ BEAT_EV_TIMER, 12000, 0, BEAT_DO_SEND, 0, 15000 },
		{ BEAT_EV_OK, 13500, 0, BEAT_DO_WAIT, 13000, 16000 },   /* slow: the next is due */
		{ BEAT_EV_TIMER, 13500, 0, BEAT_DO_SEND, 0, 16000 },
	};

	run(steps, ARRAY_LEN(steps));
	ck_assert_uint_eq(sent[0], 11000000);
}
END_TEST

START_TEST(a_beat_without_answer_that_landed_counts)
{
	static const struct step steps[] = {
		{ BEAT_EV_TIMER, 11000, 0, BEAT_DO_SEND, 0, 14000 },
		{ BEAT_EV_DOUBT, 13000, 0, BEAT_DO_READ, 0, 14000 },
		{ BEAT_EV_READ, 13100, SENT_1, BEAT_DO_WAIT, 12000, 15000 },
		{ BEAT_EV_TIMER, 13100, 0, BEAT_DO_SEND, 0, 15000 },
	};

	run(steps, ARRAY_LEN(steps));
}
END_TEST

START_TEST(a_beat_that_did_not_land_is_sent_again)
{
	static const struct step steps[] = {
		{ BEAT_EV_TIMER, 11000, 0, BEAT_DO_SEND, 0, 14000 },
		{ BEAT_EV_DOUBT, 11100, 0, BEAT_DO_READ, 0, 14000 },
		{ BEAT_EV_READ, 11200, KNOWN, BEAT_DO_WAIT, 11325, 14000 },
		{ BEAT_EV_TIMER, 11325, 0, BEAT_DO_SEND, 0, 14000 },
		/* the first one landed late, so the second miscompares */
		{ BEAT_EV_DOUBT, 11400, 0, BEAT_DO_READ, 0, 14000 },
		{ BEAT_EV_READ, 11500, SENT_2, BEAT_DO_WAIT, 12000, 15000 },
		{ BEAT_EV_TIMER, 12325, 0, BEAT_DO_SEND, 0, 15000 },
		{ BEAT_EV_OK, 12326, 0, BEAT_DO_WAIT, 13325, 16325 },
	};

	run(steps, ARRAY_LEN(steps));
}
END_TEST

START_TEST(failed_reads_prove_nothing)
{
	static const struct step steps[] = {
		{ BEAT_EV_TIMER, 11000, 0, BEAT_DO_SEND, 0, 14000 },
		{ BEAT_EV_DOUBT, 11000, 0, BEAT_DO_READ, 0, 14000 },
		{ BEAT_EV_READ_FAILED, 11000, 0, BEAT_DO_WAIT, 11125, 14000 },
		{ BEAT_EV_TIMER, 11100, 0, BEAT_DO_WAIT, 11125, 14000 },
		{ BEAT_EV_TIMER, 11125, 0, BEAT_DO_READ, 0, 14000 },
		{ BEAT_EV_READ_FAILED, 90000, 0, BEAT_DO_WAIT, 90125, 14000 },
		{ BEAT_EV_TIMER, 90125, 0, BEAT_DO_READ, 0, 14000 },
		{ BEAT_EV_READ, 90200, KNOWN, BEAT_DO_WAIT, 90325, 14000 },
		/* nobody marked us: it heals */
		{ BEAT_EV_TIMER, 90325, 0, BEAT_DO_SEND, 0, 14000 },
		{ BEAT_EV_OK, 90400, 0, BEAT_DO_WAIT, 91325, 94325 },
	};

	run(steps, ARRAY_LEN(steps));
}
END_TEST

START_TEST(a_forgotten_beat_that_lands_is_ours_but_not_good)
{
	struct beat_in in = { .now_ns = 11000 * MS };
	struct beat_out out = { 0 };
	struct hb hb = ours;
	uint64_t first = 0;

	for (int i = 0; i < BEAT_OPEN_MAX + 1; i++) {   /* one more than is remembered */
		beat_kick(&core);
		in.ev = BEAT_EV_TIMER;
		out = beat_step(&core, &in);
		ck_assert_int_eq(out.act, BEAT_DO_SEND);
		if (!i)
			first = out.stamp_us;
		in.ev = BEAT_EV_DOUBT;
		ck_assert_int_eq(beat_step(&core, &in).act, BEAT_DO_READ);
		in.ev = BEAT_EV_READ;
		in.seen = &hb;
		if (i == BEAT_OPEN_MAX)
			hb.stamp_us = first;
		in.now_ns += 10 * MS;
		out = beat_step(&core, &in);
		ck_assert_int_eq(out.act, BEAT_DO_WAIT);
		ck_assert(out.adopt);           /* the next one is sent from this image */
	}
	ck_assert_uint_eq(core.known_us, first);
	ck_assert_uint_eq(beat_deadline_ns(&core), 14000 * MS);
	ck_assert_uint_eq(out.at_ns, in.now_ns + 125 * MS);
}
END_TEST

START_TEST(a_slot_that_goes_back_fences_unless_it_was_volatile)
{
	const bool cached = _i;
	const struct step steps[] = {
		{ BEAT_EV_TIMER, 11000, 0, BEAT_DO_SEND, 0, 14000 },
		{ BEAT_EV_OK, 11000, 0, BEAT_DO_WAIT, 12000, 15000 },
		{ BEAT_EV_TIMER, 12000, 0, BEAT_DO_SEND, 0, 15000 },
		{ BEAT_EV_DOUBT, 12000, 0, BEAT_DO_READ, 0, 15000 },
		{ BEAT_EV_READ, 12000, KNOWN, cached ? BEAT_DO_WAIT : BEAT_DO_STOP, 12125, cached ? 15000 : 0 },
	};

	core.volatile_beats = cached;
	run(steps, ARRAY_LEN(steps));
}
END_TEST

START_TEST(an_idle_host_outlasts_any_number_of_outages)
{
	for (uint64_t t = 11000; t < 2000000; t += 101000) {
		const struct step steps[] = {
			{ BEAT_EV_TIMER, t, 0, BEAT_DO_SEND, 0, t + 3000 },
			{ BEAT_EV_OK, t + 100000, 0, BEAT_DO_WAIT, t + 1000, t + 4000 },
			{ BEAT_EV_TIMER, t + 100000, 0, BEAT_DO_SEND, 0, t + 4000 },
			{ BEAT_EV_OK, t + 100005, 0, BEAT_DO_WAIT, t + 101000, t + 104000 },
		};

		run(steps, ARRAY_LEN(steps));
	}
}
END_TEST

START_TEST(what_others_wrote_fences_for_good)
{
	for (enum seen seen = NEWER; seen <= GARBAGE; seen++) {
		const struct step steps[] = {
			{ BEAT_EV_TIMER, 11000, 0, BEAT_DO_SEND, 0, 14000 },
			{ BEAT_EV_DOUBT, 11100, 0, BEAT_DO_READ, 0, 14000 },
			{ BEAT_EV_READ, 11200, seen, BEAT_DO_STOP, 0, 0 },
			{ BEAT_EV_TIMER, 11300, 0, BEAT_DO_STOP, 0, 0 },
			{ BEAT_EV_OK, 11300, 0, BEAT_DO_STOP, 0, 0 },
			{ BEAT_EV_READ, 11300, KNOWN, BEAT_DO_STOP, 0, 0 },
		};

		core_setup();
		run(steps, ARRAY_LEN(steps));
		ck_assert_ptr_nonnull(core.why);
	}
}
END_TEST

START_TEST(stamps_grow_even_if_the_clock_does_not)
{
	static const struct step steps[] = {
		{ BEAT_EV_TIMER, 11000, 0, BEAT_DO_SEND, 0, 14000 },
		{ BEAT_EV_OK, 11000, 0, BEAT_DO_WAIT, 12000, 15000 },
	};

	run(steps, ARRAY_LEN(steps));
	for (uint64_t i = 1; i < 20; i++) {
		struct beat_in in = { .ev = BEAT_EV_TIMER, .now_ns = 11000 * MS };
		struct beat_out out;

		beat_kick(&core);
		out = beat_step(&core, &in);
		ck_assert_int_eq(out.act, BEAT_DO_SEND);
		ck_assert_uint_eq(out.stamp_us, sent[0] + i);
		in.ev = BEAT_EV_OK;
		beat_step(&core, &in);
	}
}
END_TEST

/*
 * At random: commands are lost, land late, land without an answer; reads fail; once in a while
 * somebody marks the slot.  Whatever happens, the machine is fenced only if it was marked, never
 * takes a beat for good that is not on disk, and comes back to good beats when the faults stop.
 */
struct world {
	uint64_t now, rng;
	struct hb disk;
	struct { uint64_t expect, stamp; bool live; } flight[4];
	uint64_t issue[4096];           /* by number of the beat */
	uint64_t stamp[4096];
	int n;
	bool marked;
};

static uint64_t rnd(struct world *w, uint64_t n)
{
	w->rng = w->rng * 6364136223846793005u + 1442695040888963407u;
	return (w->rng >> 33) % n;
}

static bool cas(struct world *w, uint64_t expect, uint64_t stamp)
{
	if (w->marked || w->disk.stamp_us != expect)
		return false;
	w->disk.stamp_us = stamp;
	return true;
}

static void land_some(struct world *w)
{
	for (int i = 0; i < 4; i++)
		if (w->flight[i].live && !rnd(w, 3)) {
			cas(w, w->flight[i].expect, w->flight[i].stamp);
			w->flight[i].live = false;
		}
}

static enum beat_event send_at_random(struct world *w, uint64_t expect, uint64_t stamp, bool calm)
{
	w->issue[w->n] = w->now;
	w->stamp[w->n++] = stamp;
	w->now += rnd(w, 200) * MS;
	switch (calm ? 0 : rnd(w, 4)) {
	case 0:
		return cas(w, expect, stamp) ? BEAT_EV_OK : BEAT_EV_DOUBT;
	case 1:
		return BEAT_EV_DOUBT;
	case 2:
		cas(w, expect, stamp);
		return BEAT_EV_DOUBT;
	default:
		w->flight[rnd(w, 4)] = (typeof(w->flight[0])){ expect, stamp, true };
		return BEAT_EV_DOUBT;
	}
}

static void check_good(const struct world *w)
{
	if (core.state == BEAT_FENCED || core.good_ns == T0 * MS)
		return;
	for (int i = 0; i < w->n; i++)
		if (w->issue[i] == core.good_ns) {
			if (w->stamp[i] > w->disk.stamp_us)     /* (each ck_assert is a write) */
				ck_abort_msg("a beat counts as good that is not on disk");
			return;
		}
	ck_abort_msg("good at a time when no beat was issued");
}

static void one_world(uint64_t seed)
{
	struct world w = { .now = T0 * MS, .rng = seed, .disk = ours };
	struct beat_in in = { .ev = BEAT_EV_TIMER };
	uint64_t known = ours.stamp_us;
	struct hb seen;

	for (int i = 0; i < 600; i++) {
		bool calm = i > 500;
		struct beat_out out;

		if (!calm)
			land_some(&w);
		if (!calm && !rnd(&w, 2000)) {
			w.marked = true;
			memset(w.disk.replay_host.b, 0x22, 16);
		}
		in.now_ns = w.now;
		out = beat_step(&core, &in);
		if (out.adopt)
			known = seen.stamp_us;
		check_good(&w);
		if (out.act == BEAT_DO_STOP)
			break;
		switch (out.act) {
		case BEAT_DO_WAIT:
			w.now = max_u64(w.now, out.at_ns) + rnd(&w, 50) * MS;
			in.ev = BEAT_EV_TIMER;
			break;
		case BEAT_DO_SEND:
			in.ev = send_at_random(&w, known, out.stamp_us, calm);
			if (in.ev == BEAT_EV_OK)
				known = out.stamp_us;
			break;
		case BEAT_DO_READ:
			w.now += rnd(&w, 100) * MS;
			seen = w.disk;
			in.seen = &seen;
			in.ev = !calm && !rnd(&w, 3) ? BEAT_EV_READ_FAILED : BEAT_EV_READ;
			break;
		case BEAT_DO_STOP:
			break;
		}
	}
	ck_assert_int_eq(core.state == BEAT_FENCED, w.marked);
	if (!w.marked)
		ck_assert_uint_lt(w.now, beat_deadline_ns(&core));
}

START_TEST(random_faults)
{
	for (uint64_t seed = 0; seed < 2000; seed++) {
		core_setup();
		one_world(seed);
	}
}
END_TEST

/* ---- the thread ---- */

static struct fake_disk disk;
static struct fake_host host;
static struct lkm *lkm;
static struct err e;

static void join(unsigned lease_ms)
{
	struct lkm_params params;

	fake_disk_init(&disk, 512);
	fake_host_init(&host, &disk);
	params = fake_params(&host);
	params.beat_ms = 5;
	params.lease_ms = lease_ms;
	ck_assert_int_eq(lkm_join(&params, &lkm, &e), 0);
}
static void setup(void) { join(0); }
static void teardown(void) { fake_disk_fini(&disk); }

static uint64_t stamp_on_disk(void) { return fake_slot(&disk, lkm_slot_index(lkm)).stamp_us; }

static void wait_for_beats(unsigned n)
{
	while (n--) {
		uint64_t stamp = stamp_on_disk();

		while (stamp_on_disk() == stamp)
			sched_yield();
	}
}

static enum lkm_state state(void)
{
	struct lkm_status st;

	lkm_status(lkm, &st);
	return st.state;
}

START_TEST(beats_change_nothing_but_the_stamp)
{
	uint8_t before[HB_BYTES], after[HB_BYTES];
	struct lkm_status st;

	pthread_mutex_lock(&disk.mtx);
	memcpy(before, disk.mem + lkm_slot_voff(lkm), HB_BYTES);
	pthread_mutex_unlock(&disk.mtx);
	wait_for_beats(3);
	pthread_mutex_lock(&disk.mtx);
	memcpy(after, disk.mem + lkm_slot_voff(lkm), HB_BYTES);
	pthread_mutex_unlock(&disk.mtx);
	ck_assert_uint_gt(le64_at(after + 0x14), le64_at(before + 0x14));
	ck_assert_uint_le(le64_at(after + 0x14), clock_boot_ns() / 1000);
	memcpy(after + 0x14, before + 0x14, 8);
	ck_assert_mem_eq(before, after, HB_BYTES);
	lkm_status(lkm, &st);
	ck_assert_int_eq(st.state, LKM_OK);
	ck_assert_uint_ge(st.beats, 2);
	ck_assert_uint_eq(st.misses, 0);
	ck_assert_int_eq(lkm_leave(lkm, &e), 0);
}
END_TEST

START_TEST(lost_answers_do_not_fence)
{
	static const enum fake_fault faults[] = { FAKE_LOST_STATUS, FAKE_DROPPED, FAKE_ERROR };
	struct lkm_status st;

	for (int i = 0; i < 3; i++) {
		fake_plan(&host, 0, faults[i], FAKE_CAS, lkm_slot_voff(lkm), 1, 0, 3);
		fake_plan(&host, 1, FAKE_ERROR, FAKE_READ, lkm_slot_voff(lkm), 1, 0, 2);
		wait_for_beats(5);
		ck_assert(lkm_lease_ok(lkm));
	}
	lkm_status(lkm, &st);
	ck_assert_int_eq(st.state, LKM_OK);
	ck_assert_uint_eq(st.misses, 9);
	ck_assert_int_eq(lkm_leave(lkm, &e), 0);
	ck_assert(!fake_slot(&disk, 0).in_use);
}
END_TEST

START_TEST(a_mark_fences_for_good)
{
	unsigned slot = lkm_slot_index(lkm);
	uint8_t *raw = disk.mem + lkm_slot_voff(lkm);
	struct lkm_status st;
	struct hb hb;

	pthread_mutex_lock(&disk.mtx);  /* between two beats */
	ck_assert_int_eq(hb_decode(raw, HB_BYTES, lkm_slot_voff(lkm), &hb, NULL), 0);
	vuuid_generate(1, &hb.replay_host);
	hb.replay_hb = FAKE_REGION;
	hb.replay_gen = 1;
	hb_encode(&hb, raw);
	pthread_mutex_unlock(&disk.mtx);
	while (lkm_lease_ok(lkm))
		sched_yield();
	ck_assert_int_eq(state(), LKM_FENCED);
	lkm_status(lkm, &st);
	ck_assert_ptr_nonnull(strstr(st.why, "marked"));
	/* taking the mark away does not revive it */
	memset(&hb.replay_host, 0, sizeof(hb.replay_host));
	hb.replay_hb = hb.replay_gen = 0;
	fake_slot_put(&disk, slot, &hb);
	ck_assert_int_eq(lkm_set_journal(lkm, 1, 2, &e), -ESTALE);
	ck_assert_int_eq(e.cause, ERR_FENCED);
	ck_assert_int_eq(lkm_leave(lkm, &e), -ESTALE);
	ck_assert(fake_slot(&disk, slot).in_use);
}
END_TEST

START_TEST(the_lease_lapses_without_beats_and_heals)
{
	ck_assert_int_eq(lkm_leave(lkm, &e), 0);
	teardown();
	join(15);                       /* F is 10 ms */
	for (int i = 0; i < 2; i++) {
		fake_plan(&host, 0, i ? FAKE_LOST_STATUS : FAKE_DROPPED, FAKE_CAS, 0, FAKE_BYTES, 0,
			  UINT32_MAX);
		fake_plan(&host, 1, FAKE_ERROR, FAKE_READ, 0, FAKE_BYTES, 0, UINT32_MAX);
		while (lkm_lease_ok(lkm))
			sched_yield();
		ck_assert_int_ne(state(), LKM_FENCED);
		fake_plan(&host, 0, FAKE_NONE, FAKE_CAS, 0, 0, 0, 0);
		fake_plan(&host, 1, FAKE_NONE, FAKE_READ, 0, 0, 0, 0);
		while (!lkm_lease_ok(lkm))
			sched_yield();
	}
	ck_assert_int_eq(lkm_leave(lkm, &e), 0);
}
END_TEST

START_TEST(the_journal_goes_with_the_next_beat)
{
	static const enum fake_fault faults[] = { FAKE_NONE, FAKE_LOST_STATUS, FAKE_DROPPED };
	unsigned slot = lkm_slot_index(lkm);

	for (unsigned i = 0; i < 3; i++) {
		unsigned flushes = host.flushes;
		struct hb hb;

		fake_plan(&host, 0, faults[i], FAKE_CAS, lkm_slot_voff(lkm), 1, 0, 1);
		ck_assert_int_eq(lkm_set_journal(lkm, 0x41 + i, 0x100000ull * (i + 1), &e), 0);
		hb = fake_slot(&disk, slot);
		ck_assert_uint_eq(hb.journal_addr, 0x41 + i);
		ck_assert_uint_eq(hb.journal_voff, 0x100000ull * (i + 1));
		ck_assert_uint_gt(host.flushes, flushes);
	}
	wait_for_beats(2);
	ck_assert_uint_eq(fake_slot(&disk, slot).journal_addr, 0x43);
	ck_assert_int_eq(lkm_leave(lkm, &e), 0);
	ck_assert_uint_eq(fake_slot(&disk, slot).journal_addr, 0);
}
END_TEST

START_TEST(the_journal_is_not_said_to_be_there_when_it_may_not_be)
{
	ck_assert_int_eq(lkm_leave(lkm, &e), 0);
	teardown();
	join(15);
	fake_plan(&host, 0, FAKE_DROPPED, FAKE_CAS, 0, FAKE_BYTES, 0, UINT32_MAX);
	ck_assert_int_eq(lkm_set_journal(lkm, 0x41, 0x100000, &e), -ETIMEDOUT);
	ck_assert_int_eq(e.cause, ERR_UNKNOWN_OUTCOME);
	fake_plan(&host, 0, FAKE_NONE, FAKE_CAS, 0, 0, 0, 0);
	ck_assert_int_eq(lkm_leave(lkm, &e), 0);
}
END_TEST

/* The lease would hold for 40 s. */
START_TEST(a_device_that_is_gone_is_not_waited_for)
{
	ck_assert_int_eq(lkm_leave(lkm, &e), 0);
	teardown();
	join(60000);
	fake_plan(&host, 0, FAKE_GONE, FAKE_CAS, 0, FAKE_BYTES, 0, UINT32_MAX);
	fake_plan(&host, 1, FAKE_GONE, FAKE_READ, 0, FAKE_BYTES, 0, UINT32_MAX);
	ck_assert_int_eq(lkm_set_journal(lkm, 0x41, 0x100000, &e), -ENODEV);
	ck_assert_int_eq(e.cause, ERR_GONE);
	ck_assert_int_eq(state(), LKM_GONE);
	ck_assert(!lkm_lease_ok(lkm));
	/* even if there is one again: others may have taken over */
	fake_plan(&host, 0, FAKE_NONE, FAKE_CAS, 0, 0, 0, 0);
	fake_plan(&host, 1, FAKE_NONE, FAKE_READ, 0, 0, 0, 0);
	ck_assert_int_eq(lkm_over(lkm, &e), -ENODEV);
	ck_assert_int_eq(lkm_leave(lkm, &e), -ENODEV);
}
END_TEST

/* While we leave, the last beat is still on its way, and lands just before the next command. */
struct leaving {
	atomic_bool now, landed;
};
static void land_when_leaving(void *arg, enum fake_op op, uint64_t voff)
{
	struct leaving *l = arg;

	(void)voff;
	if (op != FAKE_CAS || !l->now)
		return;
	fake_plan(&host, 0, FAKE_NONE, FAKE_CAS, 0, 0, 0, 0);
	if (fake_land(&host))
		l->landed = true;
}

START_TEST(a_beat_that_lands_late_does_not_spoil_leaving)
{
	unsigned slot = lkm_slot_index(lkm), cas;
	struct leaving l = { false, false };

	fake_hook(&host, land_when_leaving, &l);
	fake_plan(&host, 0, FAKE_LATE, FAKE_CAS, lkm_slot_voff(lkm), 1, 0, UINT32_MAX);
	for (cas = host.cas; host.cas < cas + 3;)
		sched_yield();
	l.now = true;
	ck_assert_int_eq(lkm_leave(lkm, &e), 0);
	ck_assert(!fake_slot(&disk, slot).in_use);
	ck_assert(l.landed);
}
END_TEST

START_TEST(leaving_is_quick)
{
	struct lkm_params params;
	uint64_t before;

	ck_assert_int_eq(lkm_leave(lkm, &e), 0);
	params = fake_params(&host);
	params.beat_ms = 1000 * 1000;
	params.lease_ms = 0;
	ck_assert_int_eq(lkm_join(&params, &lkm, &e), -EINVAL); /* 6 beats are no lease */
	params.beat_ms = 20 * 1000;
	ck_assert_int_eq(lkm_join(&params, &lkm, &e), 0);
	before = clock_boot_ns();
	ck_assert_int_eq(lkm_leave(lkm, &e), 0);
	ck_assert_uint_lt(clock_boot_ns() - before, 20ull * 1000 * MS);
}
END_TEST

int main(void)
{
	Suite *s = suite_create("lockmgr beat");
	TCase *t = suite_case(s, "machine"), *u = suite_case(s, "thread");

	tcase_add_checked_fixture(t, core_setup, NULL);
	tcase_add_test(t, good_beats_count_from_their_issue);
	tcase_add_test(t, a_beat_without_answer_that_landed_counts);
	tcase_add_test(t, a_beat_that_did_not_land_is_sent_again);
	tcase_add_test(t, failed_reads_prove_nothing);
	tcase_add_test(t, a_forgotten_beat_that_lands_is_ours_but_not_good);
	tcase_add_loop_test(t, a_slot_that_goes_back_fences_unless_it_was_volatile, 0, 2);
	tcase_add_test(t, an_idle_host_outlasts_any_number_of_outages);
	tcase_add_test(t, what_others_wrote_fences_for_good);
	tcase_add_test(t, stamps_grow_even_if_the_clock_does_not);
	tcase_add_test(t, random_faults);
	tcase_add_checked_fixture(u, setup, teardown);
	tcase_add_test(u, beats_change_nothing_but_the_stamp);
	tcase_add_test(u, lost_answers_do_not_fence);
	tcase_add_test(u, a_mark_fences_for_good);
	tcase_add_test(u, the_lease_lapses_without_beats_and_heals);
	tcase_add_test(u, the_journal_goes_with_the_next_beat);
	tcase_add_test(u, the_journal_is_not_said_to_be_there_when_it_may_not_be);
	tcase_add_test(u, a_device_that_is_gone_is_not_waited_for);
	tcase_add_test(u, a_beat_that_lands_late_does_not_spoil_leaving);
	tcase_add_test(u, leaving_is_quick);
	return suite_run(s);
}
