/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* What hosts that share a unit ask of it, on one in memory that can be made to misbehave. */
#include <errno.h>
#include <string.h>

#include "blockio/scsi/scsi_nexus.h"
#include "common/checked.h"
#include "tests/lib/fake/fake_scsi.h"
#include "tests/lib/suite.h"

#define OK(call) ck_assert_msg((call) == 0, "%s: %s", #call, err.msg)
#define SCRATCH (8 * FAKE_BLOCK)

static struct err err;
static struct fake_scsi t;
static struct fake_host a, b;
static uint8_t image[FAKE_BLOCK], other[FAKE_BLOCK], was[sizeof(t.data)];

static void setup(void)
{
	memset(&t, 0, sizeof(t));
	for (size_t i = 0; i < sizeof(t.data); i++)
		t.data[i] = (uint8_t)(i * 7 + i / FAKE_BLOCK);
	memcpy(was, t.data, sizeof(was));
	memset(image, 1, sizeof(image));
	memset(other, 2, sizeof(other));
	OK(fake_host_open(&a, &t, 1, false, &err));
	OK(fake_host_open(&b, &t, 2, false, &err));
}

static unsigned disturbed, duration;    /* in commands */

static void lose_path(struct fake_scsi *unit, unsigned nexus, const struct sc_cmd *c)
{
	(void)nexus;
	(void)c;
	unit->lost = unit->commands - disturbed < duration;
}

static void reserve_elsewhere(struct fake_scsi *unit, unsigned nexus, const struct sc_cmd *c)
{
	(void)c;
	unit->reserved6 = unit->commands - disturbed < duration ? nexus + 1 : 0;
}

START_TEST(a_failed_query_is_not_a_missing_feature)
{
	const unsigned commands = t.commands / 2;       /* of one open */
	unsigned refused = 0;

	t.before = _i & 1 ? reserve_elsewhere : lose_path;
	duration = _i & 2 ? 100 : 1;
	for (disturbed = 0; disturbed < commands; disturbed++) {
		t.commands = 0;
		sc_lun_fini(&a.lun);
		if (fake_host_open(&a, &t, 1, false, &err)) {
			ck_assert_int_eq(err.cause, _i & 1 ? ERR_RESERVATION : ERR_PATH_LOST);
			refused++;
			continue;
		}
		ck_assert(a.lun.can_fence);
		ck_assert_int_eq(atomic_load(&a.lun.atomic), BIO_ATOMIC_CAW);
		ck_assert_str_eq(a.lun.wwid, b.lun.wwid);
	}
	ck_assert_uint_gt(refused, 0);
}
END_TEST

static void lose_provisioning_page(struct fake_scsi *unit, unsigned nexus, const struct sc_cmd *c)
{
	(void)nexus;
	unit->lost = c->cdb[0] == 0x12 && c->cdb[2] == 0xb2;
}

START_TEST(a_rejection_may_look_like_a_lost_command)
{
	t.before = lose_provisioning_page;
	sc_lun_fini(&a.lun);
	OK(fake_host_open(&a, &t, 1, false, &err));
	ck_assert(a.lun.can_fence);
	ck_assert_int_eq(atomic_load(&a.lun.atomic), BIO_ATOMIC_CAW);
}
END_TEST

/* ---- the trial ---- */

static const struct {
	enum fake_caw caw;
	bool no_caw, no_reserve6;
	int scratch, gentle;            /* results of the trial */
	enum bio_atomic atomic, gently;
} trials[] = {
	{ FAKE_CAW_GOOD, false, false, 0, 0, BIO_ATOMIC_CAW, BIO_ATOMIC_CAW },
	{ FAKE_CAW_UNKNOWN, false, false, 0, 0, BIO_ATOMIC_RESERVE6, BIO_ATOMIC_RESERVE6 },
	{ FAKE_CAW_UNKNOWN, false, true, 0, 0, BIO_ATOMIC_NONE, BIO_ATOMIC_NONE },
	{ FAKE_CAW_BLIND, false, false, -EOPNOTSUPP, -EOPNOTSUPP, BIO_ATOMIC_NONE, BIO_ATOMIC_NONE },
	{ FAKE_CAW_LIES, false, false, -EOPNOTSUPP, -EOPNOTSUPP, BIO_ATOMIC_NONE, BIO_ATOMIC_NONE },
	/* these show only where something else may be written */
	{ FAKE_CAW_LATE, false, false, -EOPNOTSUPP, 0, BIO_ATOMIC_NONE, BIO_ATOMIC_CAW },
	{ FAKE_CAW_NEVER, false, false, -EOPNOTSUPP, 0, BIO_ATOMIC_NONE, BIO_ATOMIC_CAW },
	{ FAKE_CAW_GOOD, true, false, 0, 0, BIO_ATOMIC_RESERVE6, BIO_ATOMIC_RESERVE6 },
	{ FAKE_CAW_BLIND, true, false, 0, 0, BIO_ATOMIC_RESERVE6, BIO_ATOMIC_RESERVE6 },
	{ FAKE_CAW_LIES, true, true, 0, 0, BIO_ATOMIC_NONE, BIO_ATOMIC_NONE },
};

START_TEST(broken_compare_and_write_is_found)
{
	for (int k = 0; k < 4; k++) {
		const bool scratch = k & 1;

		t.caw = trials[_i].caw;
		t.strict_release6 = k & 2;
		t.no_reserve6 = trials[_i].no_reserve6;
		OK(fake_host_open(&a, &t, 1, trials[_i].no_caw, &err));
		ck_assert_int_eq(sc_lun_probe(&a.lun, SCRATCH, FAKE_BLOCK, scratch, &err),
				 scratch ? trials[_i].scratch : trials[_i].gentle);
		ck_assert_int_eq(atomic_load(&a.lun.atomic),
				 (int)(scratch ? trials[_i].atomic : trials[_i].gently));
		ck_assert_mem_eq(t.data, was, sizeof(was));     /* no trace */
		ck_assert_uint_eq(t.reserved6, 0);
		sc_lun_fini(&a.lun);
	}
}
END_TEST

START_TEST(what_is_broken_is_not_used)
{
	unsigned before;

	t.caw = FAKE_CAW_BLIND;
	/* the first compare-write is the trial */
	ck_assert_int_eq(sc_lun_compare_write(&a.lun, 0, FAKE_BLOCK, image, other, NULL, false),
			 -EOPNOTSUPP);
	before = t.commands;
	ck_assert_int_eq(sc_lun_compare_write(&a.lun, 0, FAKE_BLOCK, was, other, NULL, false),
			 -EOPNOTSUPP);
	ck_assert_uint_eq(t.commands, before);
	ck_assert_mem_eq(t.data, was, sizeof(was));
}
END_TEST

START_TEST(compare_writes_compare_and_write)
{
	for (int no_caw = 0; no_caw < 2; no_caw++) {
		uint8_t found[FAKE_BLOCK];

		OK(fake_host_open(&a, &t, 1, no_caw, &err));
		memcpy(t.data, image, FAKE_BLOCK);
		OK(sc_lun_compare_write(&a.lun, 0, FAKE_BLOCK, image, other, found, true));
		ck_assert_mem_eq(t.data, other, FAKE_BLOCK);
		ck_assert_int_eq(sc_lun_compare_write(&a.lun, 0, FAKE_BLOCK, image, was, found, true),
				 -EILSEQ);
		ck_assert_mem_eq(found, other, FAKE_BLOCK);
		ck_assert_mem_eq(t.data, other, FAKE_BLOCK);
		ck_assert_uint_eq(t.reserved6, 0);
		sc_lun_fini(&a.lun);
	}
}
END_TEST

/* A reset takes the reservation, just when the sector is written; another host, which has read it before, has
 * one now, writes it or not, and gives it back after a while. */
static struct {
	bool written, writes;
	int tries;
} meanwhile;

static void reset_amid(struct fake_scsi *u, unsigned nexus, const struct sc_cmd *c)
{
	(void)nexus;
	if (c->cdb[0] == 0x88 && meanwhile.written && !meanwhile.tries) {
		u->reset = ~0u;
		u->reserved6 = 2;
	}
	meanwhile.written = meanwhile.written || c->cdb[0] == 0x8a;
	if (c->cdb[0] != 0x16 || u->reserved6 != 2 || ++meanwhile.tries < 4)
		return;
	if (meanwhile.writes)
		memset(u->data, 0x99, FAKE_BLOCK);
	u->reserved6 = 0;
}

START_TEST(a_reset_amid_a_reserved_write)
{
	OK(fake_host_open(&a, &t, 1, true, &err));
	memcpy(t.data, image, FAKE_BLOCK);
	OK(sc_lun_compare_write(&a.lun, 0, FAKE_BLOCK, image, image, NULL, false));
	meanwhile.writes = _i;
	t.before = reset_amid;
	ck_assert_int_eq(sc_lun_compare_write(&a.lun, 0, FAKE_BLOCK, image, other, NULL, false),
			 _i ? -ETIMEDOUT : 0);
	/* who looks now sees who has won */
	ck_assert_int_eq(t.data[0], _i ? 0x99 : other[0]);
	ck_assert_int_eq(meanwhile.tries, 4);
	ck_assert_uint_eq(t.reserved6, 0);
	sc_lun_fini(&a.lun);
}
END_TEST

/* A trial that can't be made says nothing of the unit. */
static void cut(struct fake_scsi *u, unsigned nexus, const struct sc_cmd *c)
{
	(void)nexus;
	u->lost = c->cdb[0] == 0x89;
}

START_TEST(a_lost_path_is_no_outcome)
{
	t.before = cut;
	ck_assert_int_eq(sc_lun_compare_write(&a.lun, 0, FAKE_BLOCK, was, other, NULL, false),
			 -ENOLINK);
	ck_assert(!atomic_load(&a.lun.probed));
	t.before = NULL;
	t.lost = false;
	OK(sc_lun_compare_write(&a.lun, 0, FAKE_BLOCK, was, other, NULL, false));
	ck_assert_int_eq(atomic_load(&a.lun.atomic), BIO_ATOMIC_CAW);
}
END_TEST

/* ---- fencing ---- */

#define ALICE 0x5646000000000001u
#define BOB 0x5646000000000002u

static int fence(struct fake_host *h, int verb, uint64_t key)
{
	const struct fence_arg arg = { .verb = verb, .key = key };

	err_clear(&err);
	return sc_lun_fence(&h->lun, &arg, &err);
}

START_TEST(hosts_come_and_go)
{
	OK(fence(&a, FENCE_REGISTER, ALICE));
	OK(fence(&b, FENCE_REGISTER, BOB));
	ck_assert_uint_eq(t.type, SC_PR_WR_EX_ALL);
	OK(fence(&a, FENCE_KILL, BOB));
	ck_assert(!fake_scsi_has(&t, 0, BOB));
	ck_assert_int_eq(sc_lun_compare_write(&b.lun, 0, FAKE_BLOCK, was, other, NULL, false), -EBADE);
	ck_assert_int_lt(fence(&b, FENCE_KILL, ALICE), 0);
	OK(fence(&a, FENCE_UNREGISTER, 0));
	ck_assert_int_eq(t.nreg, 0);
	ck_assert_uint_eq(t.type, 0);
}
END_TEST

START_TEST(who_is_fenced_fences_nobody)
{
	unsigned before;

	OK(fence(&a, FENCE_REGISTER, ALICE));
	OK(fence(&b, FENCE_REGISTER, BOB));
	OK(fence(&a, FENCE_KILL, BOB));
	b.fenced = true;
	before = t.commands;
	ck_assert_int_eq(fence(&b, FENCE_KILL, ALICE), -EBADE);
	ck_assert_uint_eq(t.commands, before + 1);
	ck_assert(fake_scsi_has(&t, 0, ALICE));
}
END_TEST

START_TEST(unfit_units_do_not_fence)
{
	t.no_aptpl = true;
	ck_assert_int_eq(fence(&a, FENCE_REGISTER, ALICE), -EOPNOTSUPP);
	a.lun.allow_volatile = true;
	OK(fence(&a, FENCE_REGISTER, ALICE));
	OK(fence(&a, FENCE_UNREGISTER, 0));
	t.no_preempt_abort = true;
	ck_assert_int_eq(fence(&a, FENCE_REGISTER, ALICE), -EOPNOTSUPP);
	ck_assert_int_eq(t.nreg, 0);
}
END_TEST

/* Who isn't registered yet can't try it while others keep writers out. */
START_TEST(the_trial_waits_for_the_registration)
{
	OK(fence(&a, FENCE_REGISTER, ALICE));
	OK(sc_lun_probe(&b.lun, SCRATCH, FAKE_BLOCK, true, &err));
	ck_assert(!atomic_load(&b.lun.probed));
	ck_assert_int_eq(atomic_load(&b.lun.atomic), BIO_ATOMIC_CAW);
	OK(fence(&b, FENCE_REGISTER, BOB));
	OK(sc_lun_compare_write(&b.lun, 0, FAKE_BLOCK, was, other, NULL, false));
	ck_assert(atomic_load(&b.lun.probed));
}
END_TEST

/* The last registration through another port goes with the one that leaves. */
START_TEST(leaving_takes_other_ports_along)
{
	OK(fence(&a, FENCE_REGISTER, ALICE));
	OK(fence(&b, FENCE_REGISTER, BOB));
	t.reg[t.nreg].nexus = 3;                /* alice's, too */
	t.reg[t.nreg++].key = ALICE;
	OK(fence(&a, FENCE_UNREGISTER, 0));
	ck_assert_int_eq(t.nreg, 1);
	ck_assert(fake_scsi_has(&t, 2, BOB));
	ck_assert_uint_eq(t.type, SC_PR_WR_EX_ALL);
	OK(fence(&b, FENCE_UNREGISTER, 0));
	ck_assert_uint_eq(t.type, 0);
}
END_TEST

START_TEST(a_second_life_ends_the_first_on_all_ports)
{
	OK(fence(&a, FENCE_REGISTER, ALICE));
	t.reg[t.nreg].nexus = 3;
	t.reg[t.nreg++].key = ALICE;
	OK(fence(&a, FENCE_REGISTER, ALICE + 16));
	ck_assert(!fake_scsi_has(&t, 0, ALICE));
	ck_assert(fake_scsi_has(&t, 1, ALICE + 16));
}
END_TEST

/* ---- after a login ---- */

/* Alice has nexuses 1, 3 and 4 (paths 1, 2, 4); only the first is registered to begin with. */
/* What another one, or an earlier life, has registered by the same way. */
START_TEST(who_comes_as_the_same_initiator_is_seen)
{
	struct bio_registrant list[4];
	uint64_t key = 0;
	unsigned type;
	const struct fence_arg mine = { .verb = FENCE_MINE, .keys = &key };
	const struct fence_arg all = { .verb = FENCE_LIST, .list = list, .max = 4, .type = &type };
	struct fake_host clone;

	ck_assert_int_eq(fake_host_open(&clone, &t, a.nexus, false, &err), 0);
	ck_assert_int_eq(sc_lun_fence(&clone.lun, &mine, &err), 0);
	ck_assert_uint_eq(key, 0);              /* nobody is there */
	ck_assert_int_eq(sc_lun_fence(&clone.lun, &all, &err), 0);
	ck_assert_uint_eq(type, 0);
	ck_assert_int_eq(fence(&b, FENCE_REGISTER, 22), 0);
	ck_assert_int_eq(sc_lun_fence(&clone.lun, &mine, &err), 0);
	ck_assert_uint_eq(key, 0);              /* another initiator */
	ck_assert_int_eq(fence(&a, FENCE_REGISTER, 11), 0);
	ck_assert_int_eq(sc_lun_fence(&clone.lun, &mine, &err), 0);
	ck_assert_uint_eq(key, 11);
	ck_assert(fake_scsi_has(&t, a.nexus, 11) && fake_scsi_has(&t, b.nexus, 22));
	key = 0;
	ck_assert_int_eq(sc_lun_fence(&a.lun, &mine, &err), 0);
	ck_assert_uint_eq(key, 0);              /* it's its own doing */
	for (int full = 1; full >= 0; full--) {
		t.no_full_status = !full;
		ck_assert_int_eq(sc_lun_fence(&b.lun, &all, &err), 2);
		ck_assert_uint_eq(type, 7);
		ck_assert_uint_eq(list[0].key + list[1].key, 33);
		ck_assert(list[0].holds && list[1].holds);
		ck_assert_str_eq(list[0].initiator, !full ? "" : list[0].key == 22 ?
				 "iqn.host-2" : "iqn.host-1");
	}
	sc_lun_fini(&clone.lun);
}
END_TEST

static uint32_t pending;
static unsigned steps;
static int with_caw;

static enum sc_nexus_result log_in(unsigned nexus, unsigned kill_before, bool lose)
{
	static uint8_t buf[NEXUS_BYTES];
	struct sc_nexus n = { .key = ALICE, .buf = buf, .pending = &pending,
			      .caw_bytes = with_caw ? FAKE_BLOCK : 0,
			      .here = nexus == 1 ? 1 : nexus == 3 ? 2 : 4 };
	enum sc_nexus_result r = NEXUS_MORE;

	sc_nexus_begin(&n);
	for (steps = 0; r == NEXUS_MORE; steps++) {
		if (steps == kill_before) {
			OK(fence(&b, FENCE_KILL, ALICE));
			if (lose)
				return NEXUS_MORE;      /* the connection, before it was sent */
		}
		fake_scsi_run(&t, nexus, &n.c);
		if (lose && steps + 1 == kill_before) {
			OK(fence(&b, FENCE_KILL, ALICE));
			return NEXUS_MORE;              /* the connection, with the answer */
		}
		r = sc_nexus_next(&n);
	}
	/* who is told that all is well can write, and keeps the reservation */
	ck_assert(r != NEXUS_OK || (fake_scsi_has(&t, nexus, ALICE) && t.type == SC_PR_WR_EX_ALL));
	return r;
}
#define NEVER 99u

static void two_hosts(void)
{
	setup();
	pending = 0;
	OK(fence(&a, FENCE_REGISTER, ALICE));
	OK(fence(&b, FENCE_REGISTER, BOB));
}

START_TEST(another_port_is_registered)
{
	with_caw = _i;
	two_hosts();
	ck_assert_int_eq(log_in(1, NEVER, false), NEXUS_OK);
	ck_assert_int_eq(t.nreg, 2);
	ck_assert_int_eq(log_in(3, NEVER, false), NEXUS_OK);
	ck_assert_int_eq(t.nreg, 3);
	ck_assert_int_eq(log_in(3, NEVER, false), NEXUS_OK);
	ck_assert_int_eq(log_in(1, NEVER, false), NEXUS_OK);
	ck_assert_int_eq(t.nreg, 3);
	t.type = 0;                             /* the target lost it in a restart */
	ck_assert_int_eq(log_in(1, NEVER, false), NEXUS_OK);
	t.type = 0;
	ck_assert_int_eq(log_in(4, NEVER, false), NEXUS_OK);
	t.type = SC_PR_WR_EX;
	ck_assert_int_eq(log_in(1, NEVER, false), NEXUS_FENCED);
	ck_assert_uint_eq(pending, 0);
	ck_assert_mem_eq(t.data, was, sizeof(was));
}
END_TEST

/* Fenced before any of its steps: that is never undone. */
START_TEST(a_fence_is_never_undone)
{
	with_caw = _i;
	for (unsigned nexus = 1; nexus <= 3; nexus += 2) {
		for (unsigned kill = 0; kill <= 8; kill++) {
			enum sc_nexus_result r;

			two_hosts();
			r = log_in(nexus, kill, false);
			if (kill >= steps)              /* it was through before */
				OK(fence(&b, FENCE_KILL, ALICE));
			else
				ck_assert(r == NEXUS_FENCED || !fake_scsi_has(&t, 0, ALICE));
			for (unsigned n = 1; n <= 4; n++)
				if (n != 2)
					ck_assert_int_eq(log_in(n, NEVER, false), NEXUS_FENCED);
			ck_assert(!fake_scsi_has(&t, 0, ALICE));
		}
	}
}
END_TEST

/* And besides the connection goes, with or without the command; then on any path. */
START_TEST(a_fence_and_a_lost_connection)
{
	with_caw = _i;
	for (unsigned kill = 0; kill <= 8; kill++) {
		for (unsigned then = 1; then <= 4; then++) {
			if (then == 2)
				continue;
			two_hosts();
			if (log_in(3, kill, true) == NEXUS_OK)
				OK(fence(&b, FENCE_KILL, ALICE));
			ck_assert_int_eq(log_in(then, NEVER, false), NEXUS_FENCED);
			ck_assert_int_eq(log_in(then == 1 ? 3 : 1, NEVER, false), NEXUS_FENCED);
		}
	}
}
END_TEST

/* The command to register was lost; its connection, too.  Nobody fenced: no path is given up. */
START_TEST(a_lost_registration_is_made_good)
{
	with_caw = _i;
	for (int landed = 0; landed < 2; landed++) {
		two_hosts();
		pending = 2;
		if (landed)
			t.reg[t.nreg++].nexus = 3;
		if (landed)
			t.reg[t.nreg - 1].key = ALICE;
		ck_assert_int_eq(log_in(1, NEVER, false), NEXUS_OK);
		ck_assert_int_eq(log_in(3, NEVER, false), NEXUS_OK);
		ck_assert_uint_eq(pending, 0);
	}
}
END_TEST

/* A preempt that came just before it: the registration that landed late is the only one. */
START_TEST(a_late_registration_does_not_count)
{
	with_caw = _i;
	two_hosts();
	OK(fence(&b, FENCE_KILL, ALICE));
	pending = 2;
	t.reg[t.nreg].nexus = 3;
	t.reg[t.nreg++].key = ALICE;
	ck_assert_int_eq(log_in(1, NEVER, false), NEXUS_FENCED);
	ck_assert_int_eq(log_in(3, NEVER, false), NEXUS_FENCED);
	ck_assert(!fake_scsi_has(&t, 0, ALICE));
}
END_TEST

/* ---- copies ---- */

static const struct {
	uint32_t max;
	uint8_t granularity, id;
	unsigned commands;
} limits[] = {
	{ 0, 0, 0, 1 }, { 0, 9, 1, 1 }, { 8 * FAKE_BLOCK, 0, 1, 3 }, { 7 * FAKE_BLOCK, 10, 0, 4 },
	{ 32 * FAKE_BLOCK, 12, 0, 1 },
};

START_TEST(copies_keep_to_limits)
{
	t.copy = FAKE_COPY_GOOD;
	t.id = limits[_i].id;
	t.copy_max = limits[_i].max;
	t.copy_granularity = limits[_i].granularity;
	OK(fake_host_open(&a, &t, 1, false, &err));
	OK(sc_lun_copy(&a.lun, 200 * FAKE_BLOCK, &a.lun, 10 * FAKE_BLOCK, 24 * FAKE_BLOCK));
	ck_assert_uint_eq(t.copies, limits[_i].commands);
	ck_assert_mem_eq(t.data, was, 200 * FAKE_BLOCK);
	ck_assert_mem_eq(t.data + 200 * FAKE_BLOCK, was + 10 * FAKE_BLOCK, 24 * FAKE_BLOCK);
	ck_assert_mem_eq(t.data + 224 * FAKE_BLOCK, was + 224 * FAKE_BLOCK, 32 * FAKE_BLOCK);
	if (limits[_i].granularity == 12)
		ck_assert_int_eq(sc_lun_copy(&a.lun, 0, &a.lun, 10 * FAKE_BLOCK, 9 * FAKE_BLOCK), -EOPNOTSUPP);
	sc_lun_fini(&a.lun);
}
END_TEST

START_TEST(a_unit_that_cannot_copy_is_asked_once)
{
	static const enum fake_copy kinds[] = { FAKE_COPY_NONE, FAKE_COPY_UNKNOWN, FAKE_COPY_TAPES };
	unsigned commands;

	t.copy = kinds[_i];
	ck_assert_int_eq(sc_lun_copy(&a.lun, 0, &a.lun, 10 * FAKE_BLOCK, FAKE_BLOCK), -EOPNOTSUPP);
	commands = t.commands;
	ck_assert_int_eq(sc_lun_copy(&a.lun, 0, &a.lun, 10 * FAKE_BLOCK, FAKE_BLOCK), -EOPNOTSUPP);
	ck_assert_uint_eq(t.commands, commands);
	ck_assert_mem_eq(t.data, was, sizeof(was));
}
END_TEST

START_TEST(units_of_one_array_copy_from_each_other)
{
	static struct fake_scsi u;
	struct fake_host c;
	unsigned commands;

	u = (struct fake_scsi){ .id = 2, .copy = FAKE_COPY_GOOD, .array = NULL };
	memset(u.data, 0x55, sizeof(u.data));
	t.copy = FAKE_COPY_GOOD;
	t.array = &u;
	OK(fake_host_open(&c, &u, 1, false, &err));
	OK(sc_lun_copy(&a.lun, 0, &c.lun, 10 * FAKE_BLOCK, 3 * FAKE_BLOCK));
	ck_assert_mem_eq(t.data, u.data, 3 * FAKE_BLOCK);
	/* the other one doesn't know of this one, and is asked once */
	ck_assert_int_eq(sc_lun_copy(&c.lun, 0, &a.lun, 0, FAKE_BLOCK), -EOPNOTSUPP);
	commands = u.commands;
	ck_assert_int_eq(sc_lun_copy(&c.lun, 0, &a.lun, 0, FAKE_BLOCK), -EOPNOTSUPP);
	ck_assert_uint_eq(u.commands, commands);
	OK(sc_lun_copy(&c.lun, 0, &c.lun, FAKE_BLOCK, FAKE_BLOCK));
	sc_lun_fini(&c.lun);
}
END_TEST

START_TEST(a_copy_that_breaks_is_left_to_others)
{
	t.copy = FAKE_COPY_BREAKS;
	t.copy_max = 2 * FAKE_BLOCK;
	ck_assert_int_eq(sc_lun_copy(&a.lun, 0, &a.lun, 10 * FAKE_BLOCK, 6 * FAKE_BLOCK), -EOPNOTSUPP);
	ck_assert_uint_eq(t.copies, 2);
	ck_assert_mem_eq(t.data, was + 10 * FAKE_BLOCK, 2 * FAKE_BLOCK);
	ck_assert_mem_eq(t.data + 4 * FAKE_BLOCK, was + 4 * FAKE_BLOCK, sizeof(was) - 4 * FAKE_BLOCK);
	/* that may have been the blocks' fault */
	OK(sc_lun_copy(&a.lun, 0, &a.lun, 10 * FAKE_BLOCK, 6 * FAKE_BLOCK));
	ck_assert_mem_eq(t.data, was + 10 * FAKE_BLOCK, 6 * FAKE_BLOCK);
}
END_TEST

START_TEST(a_fenced_host_copies_nothing)
{
	t.copy = FAKE_COPY_GOOD;
	OK(sc_lun_copy(&a.lun, 0, &a.lun, 0, 0));
	OK(sc_lun_probe(&a.lun, SCRATCH, FAKE_BLOCK, true, &err));
	OK(sc_lun_probe(&b.lun, SCRATCH, FAKE_BLOCK, true, &err));
	OK(fence(&a, FENCE_REGISTER, ALICE));
	OK(fence(&b, FENCE_REGISTER, BOB));
	OK(sc_lun_copy(&a.lun, 0, &a.lun, 10 * FAKE_BLOCK, FAKE_BLOCK));
	OK(fence(&b, FENCE_KILL, ALICE));
	memcpy(was, t.data, sizeof(was));
	ck_assert_int_eq(sc_lun_copy(&a.lun, 0, &a.lun, 20 * FAKE_BLOCK, FAKE_BLOCK), -EBADE);
	ck_assert_mem_eq(t.data, was, sizeof(was));
	/* and no path is no reason to stop trying */
	t.lost = true;
	ck_assert_int_eq(sc_lun_copy(&b.lun, 0, &b.lun, 20 * FAKE_BLOCK, FAKE_BLOCK), -EOPNOTSUPP);
	t.lost = false;
	OK(sc_lun_copy(&b.lun, 0, &b.lun, 20 * FAKE_BLOCK, FAKE_BLOCK));
	t.lost = true;
	ck_assert_int_eq(sc_lun_copy(&b.lun, 0, &b.lun, 20 * FAKE_BLOCK, FAKE_BLOCK), -ENOLINK);
	t.lost = false;
	OK(sc_lun_copy(&b.lun, 0, &b.lun, 20 * FAKE_BLOCK, FAKE_BLOCK));
}
END_TEST

int main(void)
{
	Suite *s = suite_create("SCSI units");
	TCase *tc = suite_case(s, "sharing");

	tcase_add_checked_fixture(tc, setup, NULL);
	tcase_add_loop_test(tc, broken_compare_and_write_is_found, 0, ARRAY_LEN(trials));
	tcase_add_loop_test(tc, a_failed_query_is_not_a_missing_feature, 0, 4);
	tcase_add_test(tc, a_rejection_may_look_like_a_lost_command);
	tcase_add_test(tc, what_is_broken_is_not_used);
	tcase_add_test(tc, compare_writes_compare_and_write);
	tcase_add_loop_test(tc, a_reset_amid_a_reserved_write, 0, 2);
	tcase_add_test(tc, a_lost_path_is_no_outcome);
	tcase_add_test(tc, hosts_come_and_go);
	tcase_add_test(tc, who_is_fenced_fences_nobody);
	tcase_add_test(tc, unfit_units_do_not_fence);
	tcase_add_test(tc, the_trial_waits_for_the_registration);
	tcase_add_test(tc, leaving_takes_other_ports_along);
	tcase_add_test(tc, who_comes_as_the_same_initiator_is_seen);
	tcase_add_test(tc, a_second_life_ends_the_first_on_all_ports);
	tcase_add_loop_test(tc, another_port_is_registered, 0, 2);
	tcase_add_loop_test(tc, a_fence_is_never_undone, 0, 2);
	tcase_add_loop_test(tc, a_fence_and_a_lost_connection, 0, 2);
	tcase_add_loop_test(tc, a_lost_registration_is_made_good, 0, 2);
	tcase_add_loop_test(tc, a_late_registration_does_not_count, 0, 2);
	tc = suite_case(s, "copies");
	tcase_add_checked_fixture(tc, setup, NULL);
	tcase_add_loop_test(tc, copies_keep_to_limits, 0, ARRAY_LEN(limits));
	tcase_add_loop_test(tc, a_unit_that_cannot_copy_is_asked_once, 0, 3);
	tcase_add_test(tc, units_of_one_array_copy_from_each_other);
	tcase_add_test(tc, a_copy_that_breaks_is_left_to_others);
	tcase_add_test(tc, a_fenced_host_copies_nothing);
	return suite_run(s);
}
