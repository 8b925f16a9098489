/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* On-disk locks: acquire, release, break, unknown outcomes. */

#include "common/mem.h"
#include "tests/lib/fake/fake_lkm.h"
#include "tests/lib/suite.h"

#define SECOND_LOCK (FAKE_LOCK + 0x1000u)

static struct fake_disk disk;
static struct fake_host host;
static struct lkm *lkm;
static uint64_t token;
static struct err e;

static void setup_sector(uint32_t sector)
{
	struct lkm_params params;

	fake_disk_init(&disk, sector);
	fake_host_init(&host, &disk);
	params = fake_params(&host);
	ck_assert_int_eq(lkm_join(&params, &lkm, &e), 0);
	token = 0;
	err_clear(&e);
}
static void setup(void) { setup_sector(512); }
static void setup_4k(void) { setup_sector(4096); }
static void teardown(void)
{
	lkm_abandon(lkm);
	fake_disk_fini(&disk);
}

static uint64_t slot_voff(unsigned slot) { return FAKE_REGION + (uint64_t)slot * disk.sector; }

/* A slot that isn't ours. */
static unsigned spare(unsigned n) { return (lkm_slot_index(lkm) + 1 + n) % FAKE_SLOTS; }

static int lock(enum lock_mode mode)
{
	return lkm_lock(lkm, FAKE_LOCK, LOCK_TYPE_FD, mode, false, &token, &e);
}
static int unlock(uint64_t t) { return lkm_unlock(lkm, FAKE_LOCK, LOCK_TYPE_FD, t, &e); }

/* The host that has @slot with @gen holds the lock. */
static void held_by(unsigned slot, uint64_t gen, enum lock_mode mode)
{
	struct lock_rec rec = fake_lock(&disk, FAKE_LOCK);

	fake_slot_use(&disk, slot, gen, true, 1);
	rec.mode = mode;
	rec.token++;
	if (mode == LOCK_EXCLUSIVE) {
		rec.hb_addr = slot_voff(slot);
		rec.hb_gen = gen;
		rec.owner = fake_slot(&disk, slot).owner;
	} else {
		rec.holders[rec.num_holders].hb_addr = slot_voff(slot);
		rec.holders[rec.num_holders].hb_gen = gen;
		rec.holders[rec.num_holders].owner = fake_slot(&disk, slot).owner;
		rec.num_holders++;
	}
	fake_lock_put(&disk, &rec);
}

/* Incarnation (slot, gen) has ended; @next: the slot is in use again. */
static void finish(unsigned slot, uint64_t gen, bool next)
{
	struct hb hb = { .addr = slot_voff(slot), .gen = gen + 1 };

	fake_slot_put(&disk, slot, &hb);
	if (next)
		fake_slot_use(&disk, slot, gen + 2, true, 1);
}

static void assert_free(uint64_t want_token)
{
	struct lock_rec rec = fake_lock(&disk, FAKE_LOCK);

	ck_assert_int_eq(rec.mode, LOCK_FREE);
	ck_assert_uint_eq(rec.token, want_token);
}

static void assert_ours(uint64_t want_token)
{
	struct lock_rec rec = fake_lock(&disk, FAKE_LOCK);
	struct vuuid owner;

	lkm_owner(lkm, &owner);
	ck_assert_int_eq(rec.mode, LOCK_EXCLUSIVE);
	ck_assert(vuuid_equal(&rec.owner, &owner));
	ck_assert_uint_eq(rec.hb_addr, lkm_slot_voff(lkm));
	ck_assert_uint_eq(rec.hb_gen, lkm_gen(lkm));
	ck_assert_uint_eq(rec.token, want_token);
	ck_assert_uint_eq(token, want_token);
}

START_TEST(exclusive_lock_writes_what_esx_writes)
{
	uint8_t expect[LOCK_BYTES], *raw = disk.mem + FAKE_LOCK;
	struct vuuid owner;

	lkm_owner(lkm, &owner);
	memset(raw + 0x198, 0x77, disk.sector - 0x198);         /* not ours to know */
	memcpy(expect, raw, sizeof(expect));
	ck_assert_int_eq(lock(LOCK_EXCLUSIVE), 0);
	ck_assert_uint_eq(token, 2);
	le64_put(expect + 0x0C, lkm_slot_voff(lkm));
	le64_put(expect + 0x14, lkm_gen(lkm));
	le64_put(expect + 0x1C, 2);
	le32_put(expect + 0x24, 1);
	memcpy(expect + 0x28, owner.b, 16);
	le64_put(expect + 0x38, 100);
	ck_assert_mem_eq(raw, expect, sizeof(expect));

	ck_assert_int_eq(unlock(token), 0);
	le64_put(expect + 0x1C, 3);
	le32_put(expect + 0x24, 0);
	memset(expect + 0x28, 0, 16);
	le64_put(expect + 0x38, 101);
	ck_assert_mem_eq(raw, expect, sizeof(expect));
	for (uint32_t i = 0x198; i < disk.sector; i++)
		ck_assert_uint_eq(raw[i], 0x77);
	ck_assert_uint_eq(lkm_next_serial(lkm), 102);
}
END_TEST

START_TEST(what_is_held_is_busy)
{
	static const enum lock_mode ask[] = { LOCK_EXCLUSIVE, LOCK_READ_ONLY };

	held_by(spare(0), 9, LOCK_EXCLUSIVE);
	for (int i = 0; i < 2; i++) {
		ck_assert_int_eq(lock(ask[i]), -EBUSY);
		ck_assert_int_eq(e.cause, ERR_LOCK_HELD);
		ck_assert_ptr_nonnull(strstr(e.msg, "generation 9"));
	}
	teardown();
	setup();
	ck_assert_int_eq(lock(LOCK_EXCLUSIVE), 0);
	for (int i = 0; i < 2; i++) {
		ck_assert_int_eq(lock(ask[i]), -EBUSY);
		ck_assert_ptr_nonnull(strstr(e.msg, "this host"));
	}
	assert_ours(2);
	teardown();
	setup();
	held_by(spare(0), 9, LOCK_MULTI_WRITER);
	ck_assert_int_eq(lock(LOCK_READ_ONLY), -EBUSY);
	ck_assert_int_eq(lock(LOCK_EXCLUSIVE), -EBUSY);
	ck_assert_int_eq(lock((enum lock_mode)4), -EINVAL);
	ck_assert_int_eq(lock(LOCK_FREE), -EINVAL);
}
END_TEST

START_TEST(lock_of_a_finished_host_is_broken)
{
	for (int next = 0; next < 2; next++) {
		teardown();
		setup();
		held_by(spare(0), 9, LOCK_EXCLUSIVE);
		finish(spare(0), 9, next);
		ck_assert_int_eq(lock(LOCK_EXCLUSIVE), 0);
		assert_ours(3);
		ck_assert_int_eq(unlock(token), 0);
		assert_free(4);
	}
	held_by(spare(0), 9, LOCK_EXCLUSIVE);
	finish(spare(0), 9, false);
	ck_assert_int_eq(lock(LOCK_READ_ONLY), 0);
	ck_assert_int_eq(fake_lock(&disk, FAKE_LOCK).mode, LOCK_READ_ONLY);
}
END_TEST

START_TEST(lock_of_a_dead_host_waits_for_its_recovery)
{
	struct hb hb;

	held_by(spare(0), 9, LOCK_EXCLUSIVE);
	hb = fake_slot(&disk, spare(0));
	lkm_owner(lkm, &hb.replay_host);        /* marked, not yet replayed */
	hb.replay_hb = lkm_slot_voff(lkm);
	hb.replay_gen = lkm_gen(lkm);
	fake_slot_put(&disk, spare(0), &hb);
	ck_assert_int_eq(lock(LOCK_EXCLUSIVE), -EBUSY);
}
END_TEST

/* Refused with @r, and the lock is as it was. */
static void untouched(int r)
{
	uint8_t before[4096];

	memcpy(before, disk.mem + FAKE_LOCK, disk.sector);
	ck_assert_int_eq(lock(LOCK_EXCLUSIVE), r);
	ck_assert_ptr_nonnull(strstr(e.msg, "0x420000"));
	ck_assert_mem_eq(before, disk.mem + FAKE_LOCK, disk.sector);
}

START_TEST(a_holder_that_makes_no_sense_is_never_broken)
{
	struct lock_rec rec;
	struct hb hb;

	held_by(spare(0), 9, LOCK_EXCLUSIVE);
	rec = fake_lock(&disk, FAKE_LOCK);

	disk.mem[slot_voff(spare(0))] ^= 8;             /* slot does not decode */
	untouched(-EUCLEAN);
	disk.mem[slot_voff(spare(0))] ^= 8;

	hb = fake_slot(&disk, spare(0));                /* slot before the lock's generation */
	hb.gen = 7;
	fake_slot_put(&disk, spare(0), &hb);
	untouched(-EUCLEAN);
	hb.gen = 9;                                     /* same generation, other owner */
	vuuid_generate(77, &hb.owner);
	fake_slot_put(&disk, spare(0), &hb);
	untouched(-EUCLEAN);

	rec.hb_addr = FAKE_REGION + FAKE_SLOTS * disk.sector;   /* behind the region */
	fake_lock_put(&disk, &rec);
	untouched(-EUCLEAN);
	rec.hb_addr = FAKE_REGION + 17;
	fake_lock_put(&disk, &rec);
	untouched(-EUCLEAN);
}
END_TEST

START_TEST(corrupt_locks_are_never_taken)
{
	uint8_t *raw = disk.mem + FAKE_LOCK;

	le32_put(raw, LOCK_TYPE_SB_CLUSTER);
	untouched(-EUCLEAN);
	le32_put(raw, LOCK_TYPE_FD);
	le64_put(raw + 4, FAKE_LOCK + 512);
	untouched(-EUCLEAN);
	le64_put(raw + 4, FAKE_LOCK);
	le32_put(raw + 0x24, 7);
	untouched(-EUCLEAN);
	le32_put(raw + 0x24, 0);
	le64_put(raw + 0x1C, UINT64_MAX);
	untouched(-EUCLEAN);
	le64_put(raw + 0x1C, 1);
	memset(raw, 0, LOCK_BYTES);
	untouched(-EUCLEAN);
	ck_assert_int_eq(lkm_lock(lkm, FAKE_LOCK + 8, LOCK_TYPE_FD, LOCK_EXCLUSIVE, false, &token,
				  &e), -EINVAL);
}
END_TEST

START_TEST(readers_share_and_leave_one_by_one)
{
	struct lock_rec rec;

	held_by(spare(0), 9, LOCK_READ_ONLY);
	held_by(spare(1), 5, LOCK_READ_ONLY);           /* token 3 */
	ck_assert_int_eq(lock(LOCK_READ_ONLY), 0);
	ck_assert_uint_eq(token, 4);
	rec = fake_lock(&disk, FAKE_LOCK);
	ck_assert_uint_eq(rec.num_holders, 3);
	ck_assert_uint_eq(rec.holders[2].hb_addr, lkm_slot_voff(lkm));
	ck_assert_uint_eq(rec.holders[2].hb_gen, lkm_gen(lkm));
	ck_assert(vuuid_is_zero(&rec.owner));
	ck_assert_int_eq(lock(LOCK_READ_ONLY), -EBUSY);         /* once per host */
	ck_assert_int_eq(lock(LOCK_EXCLUSIVE), -EBUSY);
	token = 4;
	held_by(spare(2), 5, LOCK_READ_ONLY);           /* one more comes: the token moves on */
	ck_assert_int_eq(unlock(token), 0);
	rec = fake_lock(&disk, FAKE_LOCK);
	ck_assert_int_eq(rec.mode, LOCK_READ_ONLY);
	ck_assert_uint_eq(rec.num_holders, 3);
	ck_assert_uint_eq(rec.holders[2].hb_addr, slot_voff(spare(2)));
	ck_assert_uint_eq(rec.token, 6);
	ck_assert_int_eq(unlock(token), -ESTALE);
}
END_TEST

START_TEST(the_last_reader_frees_the_lock)
{
	ck_assert_int_eq(lock(LOCK_READ_ONLY), 0);
	ck_assert_uint_eq(token, 2);
	ck_assert_int_eq(unlock(token), 0);
	assert_free(3);
	for (size_t i = 0x40; i < LOCK_BYTES; i++)
		ck_assert_uint_eq(disk.mem[FAKE_LOCK + i], 0);
}
END_TEST

START_TEST(dead_readers_are_removed)
{
	struct lock_rec rec;

	for (unsigned i = 0; i < 8; i++)
		held_by(spare(i), 9, LOCK_READ_ONLY);
	ck_assert_int_eq(lock(LOCK_READ_ONLY), -EBUSY);         /* full */
	finish(spare(0), 9, false);
	finish(spare(3), 9, true);
	finish(spare(7), 9, false);
	ck_assert_int_eq(lock(LOCK_EXCLUSIVE), -EBUSY);
	ck_assert_int_eq(lock(LOCK_READ_ONLY), 0);
	rec = fake_lock(&disk, FAKE_LOCK);
	ck_assert_uint_eq(rec.num_holders, 6);
	for (unsigned i = 0; i < 5; i++) {
		static const unsigned left[] = { 1, 2, 4, 5, 6 };

		ck_assert_uint_eq(rec.holders[i].hb_addr, slot_voff(spare(left[i])));
	}
	ck_assert_uint_eq(rec.holders[5].hb_addr, lkm_slot_voff(lkm));
	ck_assert_int_eq(unlock(token), 0);
	for (unsigned i = 0; i < 8; i++)
		finish(spare(i), 11, false);
	ck_assert_int_eq(lock(LOCK_EXCLUSIVE), 0);
	rec = fake_lock(&disk, FAKE_LOCK);
	ck_assert_uint_eq(rec.num_holders, 0);
	for (size_t i = 0x40; i < LOCK_BYTES; i++)
		ck_assert_uint_eq(disk.mem[FAKE_LOCK + i], 0);
}
END_TEST

/* ---- unknown outcomes ---- */

START_TEST(acquire_that_landed_without_an_answer_is_ours)
{
	fake_plan(&host, 0, FAKE_LOST_STATUS, FAKE_CAS, FAKE_LOCK, 1, 0, 1);
	ck_assert_int_eq(lock(LOCK_EXCLUSIVE), 0);
	assert_ours(2);
}
END_TEST

START_TEST(acquire_that_did_not_land_is_made_impossible_and_repeated)
{
	static const enum fake_fault faults[] = { FAKE_DROPPED, FAKE_LATE, FAKE_ERROR };

	for (int i = 0; i < 3; i++) {
		teardown();
		setup();
		fake_plan(&host, 0, faults[i], FAKE_CAS, FAKE_LOCK, 1, 0, 1);
		ck_assert_int_eq(lock(LOCK_EXCLUSIVE), 0);
		assert_ours(4);                 /* +2 by the bump, +1 by the second try */
		ck_assert(!fake_land(&host));
		ck_assert_int_eq(unlock(token), 0);
		ck_assert(!fake_land(&host));
		assert_free(5);
	}
}
END_TEST

START_TEST(the_bump_may_lose_its_answer_too)
{
	fake_plan(&host, 0, FAKE_LATE, FAKE_CAS, FAKE_LOCK, 1, 0, 1);
	fake_plan(&host, 1, FAKE_LOST_STATUS, FAKE_CAS, FAKE_LOCK, 1, 0, 1);
	ck_assert_int_eq(lock(LOCK_EXCLUSIVE), 0);
	assert_ours(4);
	ck_assert(!fake_land(&host));
	teardown();
	setup();
	fake_plan(&host, 0, FAKE_LATE, FAKE_CAS, FAKE_LOCK, 1, 0, 1);
	fake_plan(&host, 1, FAKE_DROPPED, FAKE_CAS, FAKE_LOCK, 1, 0, 2);
	ck_assert_int_eq(lock(LOCK_EXCLUSIVE), 0);
	assert_ours(4);
	ck_assert(!fake_land(&host));
}
END_TEST

START_TEST(acquire_may_fail_twice)
{
	fake_plan(&host, 0, FAKE_DROPPED, FAKE_CAS, FAKE_LOCK, 1, 0, 1);
	fake_plan(&host, 1, FAKE_DROPPED, FAKE_CAS, FAKE_LOCK, 1, 1, 1);
	ck_assert_int_eq(lock(LOCK_EXCLUSIVE), 0);
	assert_ours(6);
}
END_TEST

static void fail_each_acquire(void *arg, enum fake_op op, uint64_t voff)
{
	unsigned *n = arg;

	/* commands come in pairs: the acquisition, which fails, and its bump */
	if (op == FAKE_CAS && voff == FAKE_LOCK && (*n)++ % 2 == 0)
		fake_plan(&host, 0, FAKE_DROPPED, FAKE_CAS, FAKE_LOCK, 1, 0, 1);
}

START_TEST(acquire_gives_up_after_three_failures)
{
	unsigned n = 0;

	fake_hook(&host, fail_each_acquire, &n);
	ck_assert_int_eq(lock(LOCK_EXCLUSIVE), -ETIMEDOUT);
	fake_hook(&host, NULL, NULL);
	ck_assert_uint_eq(n, 6);
	assert_free(7);
	ck_assert_int_eq(lock(LOCK_EXCLUSIVE), 0);      /* nothing is left behind */
	assert_ours(8);
}
END_TEST

static void land_before_the_second(void *arg, enum fake_op op, uint64_t voff)
{
	unsigned *n = arg;

	if (op == FAKE_CAS && voff == FAKE_LOCK && ++*n == 2)
		ck_assert(fake_land(&host));
}

START_TEST(acquire_that_lands_just_before_the_bump_is_ours)
{
	unsigned n = 0;

	fake_plan(&host, 0, FAKE_LATE, FAKE_CAS, FAKE_LOCK, 1, 0, 1);
	fake_hook(&host, land_before_the_second, &n);
	ck_assert_int_eq(lock(LOCK_EXCLUSIVE), 0);
	assert_ours(2);
}
END_TEST

START_TEST(acquire_that_can_not_be_settled_is_settled_by_the_next)
{
	static const bool landed[] = { false, true };

	for (int i = 0; i < 2; i++) {
		teardown();
		setup();
		fake_plan(&host, 0, FAKE_LATE, FAKE_CAS, FAKE_LOCK, 1, 0, 1);
		fake_plan(&host, 1, FAKE_ERROR, FAKE_READ, FAKE_LOCK, 1, 1, UINT32_MAX);
		ck_assert_int_eq(lock(LOCK_EXCLUSIVE), -ETIMEDOUT);
		ck_assert_int_eq(e.cause, ERR_UNKNOWN_OUTCOME);
		fake_plan(&host, 1, FAKE_NONE, FAKE_READ, 0, 0, 0, 0);
		if (landed[i])
			ck_assert(fake_land(&host));
		ck_assert_int_eq(lock(LOCK_EXCLUSIVE), 0);
		assert_ours(landed[i] ? 4 : 2);
		ck_assert_int_eq(lock(LOCK_EXCLUSIVE), -EBUSY); /* and only that once */
	}
}
END_TEST

START_TEST(a_claim_is_taken_and_upgraded_whatever_the_answer)
{
	static const enum fake_fault faults[] = { FAKE_LOST_STATUS, FAKE_DROPPED, FAKE_LATE, FAKE_ERROR };
	struct lock_rec rec;

	fake_plan(&host, 0, faults[_i % 4], FAKE_CAS, FAKE_LOCK, 1, 0, 1);
	ck_assert_int_eq(lock(LOCK_CLAIM), 0);
	ck_assert(!fake_land(&host));
	rec = fake_lock(&disk, FAKE_LOCK);
	ck_assert(rec.mode == LOCK_EXCLUSIVE && !lock_has_writer(&rec));
	fake_plan(&host, 0, faults[_i / 4], FAKE_CAS, FAKE_LOCK, 1, 0, 1);
	ck_assert_int_eq(lkm_upgrade(lkm, FAKE_LOCK, LOCK_TYPE_FD, token, &token, &e), 0);
	ck_assert(!fake_land(&host));
	assert_ours(rec.token + 1);
	rec = fake_lock(&disk, FAKE_LOCK);
	ck_assert(lock_has_writer(&rec));
}
END_TEST

START_TEST(a_claim_breaks_no_stale_lock)
{
	held_by(spare(0), 1, LOCK_EXCLUSIVE);
	finish(spare(0), 1, false);
	ck_assert_int_eq(lock(LOCK_CLAIM), -EBUSY);
	ck_assert_int_eq(lock(LOCK_EXCLUSIVE), 0);
}
END_TEST

static void mark_as_shared_disk(void)
{
	ck_assert_int_eq(lock(LOCK_EXCLUSIVE), 0);
	ck_assert_int_eq(lkm_downgrade(lkm, FAKE_LOCK, LOCK_TYPE_FD, token, LOCK_SHARED_DISK, &token, &e), 0);
}

START_TEST(a_shared_disk_is_never_upgraded)
{
	struct lock_rec rec;

	mark_as_shared_disk();
	ck_assert_int_eq(lkm_upgrade(lkm, FAKE_LOCK, LOCK_TYPE_FD, token, &token, &e), -EBUSY);
	ck_assert_int_eq(lkm_request_yield(lkm, FAKE_LOCK, LOCK_TYPE_FD, &e), 0);
	rec = fake_lock(&disk, FAKE_LOCK);
	ck_assert(lock_is_shared_disk(&rec));
	ck_assert_int_eq(unlock(token), 0);
	assert_free(token + 1);
}
END_TEST

START_TEST(only_a_shared_disk_is_joined_as_one)
{
	ck_assert_int_eq(lock(LOCK_SHARED_DISK), -EBUSY);
	held_by(spare(0), 1, LOCK_MULTI_WRITER);
	ck_assert_int_eq(lock(LOCK_SHARED_DISK), -EBUSY);
	finish(spare(0), 1, false);
	ck_assert_int_eq(lock(LOCK_SHARED_DISK), -EBUSY);
}
END_TEST

START_TEST(release_happens_once_whatever_the_answer)
{
	static const enum fake_fault faults[] = { FAKE_LOST_STATUS, FAKE_DROPPED, FAKE_LATE,
						  FAKE_ERROR };

	for (int i = 0; i < 4; i++) {
		ck_assert_int_eq(lock(LOCK_EXCLUSIVE), 0);
		fake_plan(&host, 0, faults[i], FAKE_CAS, FAKE_LOCK, 1, 0, 1);
		ck_assert_int_eq(unlock(token), 0);
		assert_free(token + 1);
		ck_assert(!fake_land(&host));
	}
}
END_TEST

START_TEST(release_that_lands_just_before_its_repetition_is_one_release)
{
	unsigned n = 0;

	ck_assert_int_eq(lock(LOCK_EXCLUSIVE), 0);
	fake_plan(&host, 0, FAKE_LATE, FAKE_CAS, FAKE_LOCK, 1, 0, 1);
	fake_hook(&host, land_before_the_second, &n);
	ck_assert_int_eq(unlock(token), 0);
	assert_free(token + 1);
}
END_TEST

START_TEST(release_that_can_not_be_settled_is_settled_by_the_next_lock)
{
	for (int i = 0; i < 2; i++) {
		uint64_t held;

		teardown();
		setup();
		ck_assert_int_eq(lock(LOCK_EXCLUSIVE), 0);
		held = token;
		fake_plan(&host, 0, FAKE_LATE, FAKE_CAS, FAKE_LOCK, 1, 0, UINT32_MAX);
		ck_assert_int_eq(unlock(held), -ETIMEDOUT);
		fake_plan(&host, 0, FAKE_NONE, FAKE_CAS, 0, 0, 0, 0);
		if (i)
			ck_assert(fake_land(&host));
		ck_assert_int_eq(lock(LOCK_EXCLUSIVE), 0);
		assert_ours(held + 2);
		ck_assert(!fake_land(&host));
	}
}
END_TEST

START_TEST(release_of_what_is_not_ours_is_refused)
{
	ck_assert_int_eq(unlock(1), -ESTALE);
	ck_assert_int_eq(e.cause, ERR_STALE);
	ck_assert_int_eq(lock(LOCK_EXCLUSIVE), 0);
	ck_assert_int_eq(unlock(token + 2), -ESTALE);
	ck_assert_int_eq(unlock(token - 1), -ESTALE);
	assert_ours(2);
	held_by(spare(0), 3, LOCK_EXCLUSIVE);
	ck_assert_int_eq(unlock(token), -ESTALE);
}
END_TEST

/* ---- races ---- */

static void other_locks_and_unlocks(void *arg, enum fake_op op, uint64_t voff)
{
	unsigned *n = arg;
	struct lock_rec rec;

	if (op != FAKE_CAS || voff != FAKE_LOCK || !*n)
		return;
	--*n;
	rec = fake_lock(&disk, FAKE_LOCK);
	rec.token += 2;
	fake_lock_put(&disk, &rec);
}

START_TEST(a_lost_race_is_run_again)
{
	unsigned n = 3;

	fake_hook(&host, other_locks_and_unlocks, &n);
	ck_assert_int_eq(lock(LOCK_EXCLUSIVE), 0);
	assert_ours(8);
	ck_assert_int_eq(unlock(token), 0);
	n = UINT32_MAX;
	ck_assert_int_eq(lock(LOCK_EXCLUSIVE), -EBUSY);
	fake_hook(&host, NULL, NULL);
	ck_assert_int_eq(fake_lock(&disk, FAKE_LOCK).mode, LOCK_FREE);
}
END_TEST

static void other_locks(void *arg, enum fake_op op, uint64_t voff)
{
	if (op != FAKE_CAS || voff != FAKE_LOCK || *(bool *)arg)
		return;
	*(bool *)arg = true;
	held_by(spare(0), 3, LOCK_EXCLUSIVE);
}

START_TEST(the_other_wins_the_race)
{
	bool done = false;

	fake_hook(&host, other_locks, &done);
	ck_assert_int_eq(lock(LOCK_EXCLUSIVE), -EBUSY);
	ck_assert_uint_eq(fake_lock(&disk, FAKE_LOCK).hb_addr, slot_voff(spare(0)));
}
END_TEST

static void mark_us(void *arg, enum fake_op op, uint64_t voff)
{
	struct hb hb;

	if (op != FAKE_READ || voff != FAKE_LOCK || *(bool *)arg)
		return;
	*(bool *)arg = true;
	hb = fake_slot(&disk, lkm_slot_index(lkm));
	vuuid_generate(1, &hb.replay_host);
	hb.replay_hb = slot_voff(spare(5));
	hb.replay_gen = 3;
	fake_slot_put(&disk, lkm_slot_index(lkm), &hb);
	ck_assert_int_eq(lkm_set_journal(lkm, 1, 2, NULL), -ESTALE);    /* beats, and sees it */
}

START_TEST(a_fenced_host_takes_nothing)
{
	bool done = false;
	unsigned cas;

	ck_assert_int_eq(lkm_lock(lkm, FAKE_LOCK, LOCK_TYPE_FD, LOCK_EXCLUSIVE, true, &token, &e), 0);
	ck_assert_int_eq(unlock(token), 0);
	fake_hook(&host, mark_us, &done);
	ck_assert_int_eq(lock(LOCK_EXCLUSIVE), -ESTALE);        /* fenced between gate and read */
	ck_assert_int_eq(e.cause, ERR_FENCED);
	ck_assert(!lkm_lease_ok(lkm));
	cas = host.cas;
	ck_assert_int_eq(lock(LOCK_EXCLUSIVE), -ESTALE);
	ck_assert_int_eq(unlock(token), -ESTALE);
	ck_assert_uint_eq(host.cas, cas);
	assert_free(3);
}
END_TEST

START_TEST(what_a_fenced_host_read_is_not_used)
{
	bool done = false;

	held_by(spare(0), 9, LOCK_EXCLUSIVE);
	fake_hook(&host, mark_us, &done);
	ck_assert_int_eq(lock(LOCK_EXCLUSIVE), -ESTALE);        /* not: held */
	ck_assert_int_eq(e.cause, ERR_FENCED);
}
END_TEST

START_TEST(new_objects_are_born_locked)
{
	uint8_t image[LOCK_BYTES];
	struct lock_rec rec;
	struct vuuid owner;

	memset(image, 0x55, sizeof(image));
	lkm_owner(lkm, &owner);
	lkm_lock_init_held(lkm, SECOND_LOCK, LOCK_TYPE_FD, 7, image, &token);
	ck_assert_uint_eq(token, 8);
	ck_assert_int_eq(lock_decode(image, sizeof(image), LOCK_TYPE_FD, SECOND_LOCK, &rec, &e), 0);
	ck_assert_int_eq(rec.mode, LOCK_EXCLUSIVE);
	ck_assert(vuuid_equal(&rec.owner, &owner));
	ck_assert_uint_eq(rec.token, 8);
	ck_assert_uint_eq(rec.serial, 100);
	for (size_t i = 0x40; i < sizeof(image); i++)
		ck_assert_uint_eq(image[i], 0);
	memcpy(disk.mem + SECOND_LOCK, image, sizeof(image));
	ck_assert_int_eq(lkm_unlock(lkm, SECOND_LOCK, LOCK_TYPE_FD, token, &e), 0);
	ck_assert_uint_eq(fake_lock(&disk, SECOND_LOCK).token, 9);
}
END_TEST

START_TEST(the_lock_of_a_removed_object_is_for_a_new_one_only)
{
	const uint8_t *raw = disk.mem + FAKE_LOCK;
	struct lock_rec rec;
	uint8_t seen[4096];
	unsigned reads;

	ck_assert_int_eq(lock(LOCK_EXCLUSIVE), 0);
	memcpy(seen, raw, disk.sector);
	ck_assert_int_eq(lkm_unlock_gone(lkm, FAKE_LOCK, LOCK_TYPE_FD, token, &e), 0);
	assert_free(3);
	rec = fake_lock(&disk, FAKE_LOCK);
	ck_assert(lock_is_gone(&rec));
	for (enum lock_mode m = LOCK_EXCLUSIVE; m <= LOCK_MULTI_WRITER; m++) {
		ck_assert_int_eq(lock(m), -ESTALE);
		ck_assert_int_eq(e.cause, ERR_STALE);
	}
	ck_assert(lkm_lease_ok(lkm));
	assert_free(3);
	/* seen when it was held: that doesn't count */
	ck_assert_int_eq(lkm_lock_anew(lkm, FAKE_LOCK, LOCK_TYPE_FD, seen, &token, &e), 0);
	assert_ours(4);
	ck_assert_int_eq(unlock(4), 0);                 /* the new one is there */
	ck_assert_int_eq(lock(LOCK_EXCLUSIVE), 0);
	ck_assert_int_eq(lkm_unlock_gone(lkm, FAKE_LOCK, LOCK_TYPE_FD, token, &e), 0);
	memcpy(seen, raw, disk.sector);
	reads = host.reads;
	ck_assert_int_eq(lkm_lock_anew(lkm, FAKE_LOCK, LOCK_TYPE_FD, seen, &token, &e), 0);
	ck_assert_uint_eq(host.reads, reads);
	assert_ours(8);
}
END_TEST

START_TEST(every_failing_allocation_leaves_the_lock_alone)
{
	int r;

	held_by(spare(0), 9, LOCK_EXCLUSIVE);
	finish(spare(0), 9, false);
	for (uint64_t n = 1; ; n++) {
		mem_fail_nth(n);
		r = lock(LOCK_EXCLUSIVE);
		mem_fail_nth(0);
		if (!r)
			break;
		ck_assert_int_eq(r, -ENOMEM);
		ck_assert_uint_eq(fake_lock(&disk, FAKE_LOCK).token, 2);
	}
	assert_ours(3);
}
END_TEST

enum { WORKERS = 4, ROUNDS = 200 };

static void *lock_worker(void *arg)
{
	uint64_t voff = SECOND_LOCK + *(unsigned *)arg * 512u, t;

	for (int i = 0; i < ROUNDS; i++)
		if (lkm_lock(lkm, voff, LOCK_TYPE_FD, LOCK_EXCLUSIVE, false, &t, NULL) ||
		    lkm_unlock(lkm, voff, LOCK_TYPE_FD, t, NULL))
			return arg;
	return NULL;
}

START_TEST(threads_lock_different_locks_at_once)
{
	unsigned id[WORKERS];
	pthread_t t[WORKERS];
	void *bad;

	for (unsigned i = 0; i < WORKERS; i++) {
		struct lock_rec rec = { .type = LOCK_TYPE_FD, .addr = SECOND_LOCK + i * 512,
					.token = 1 };

		fake_lock_put(&disk, &rec);
		id[i] = i;
		ck_assert_int_eq(pthread_create(&t[i], NULL, lock_worker, &id[i]), 0);
	}
	for (unsigned i = 0; i < WORKERS; i++) {
		pthread_join(t[i], &bad);
		ck_assert_ptr_null(bad);
		ck_assert_uint_eq(fake_lock(&disk, SECOND_LOCK + i * 512).token, 1 + 2 * ROUNDS);
	}
	ck_assert_uint_eq(lkm_next_serial(lkm), 100 + 2 * WORKERS * ROUNDS);
}
END_TEST

int main(void)
{
	Suite *s = suite_create("lockmgr locks");
	TCase *t = suite_case(s, "512"), *u = suite_case(s, "4096");

	tcase_add_checked_fixture(t, setup, teardown);
	tcase_add_test(t, exclusive_lock_writes_what_esx_writes);
	tcase_add_test(t, what_is_held_is_busy);
	tcase_add_test(t, lock_of_a_finished_host_is_broken);
	tcase_add_test(t, lock_of_a_dead_host_waits_for_its_recovery);
	tcase_add_test(t, a_holder_that_makes_no_sense_is_never_broken);
	tcase_add_test(t, corrupt_locks_are_never_taken);
	tcase_add_test(t, readers_share_and_leave_one_by_one);
	tcase_add_test(t, the_last_reader_frees_the_lock);
	tcase_add_test(t, dead_readers_are_removed);
	tcase_add_test(t, acquire_that_landed_without_an_answer_is_ours);
	tcase_add_test(t, acquire_that_did_not_land_is_made_impossible_and_repeated);
	tcase_add_test(t, the_bump_may_lose_its_answer_too);
	tcase_add_test(t, acquire_may_fail_twice);
	tcase_add_test(t, acquire_gives_up_after_three_failures);
	tcase_add_test(t, acquire_that_lands_just_before_the_bump_is_ours);
	tcase_add_test(t, acquire_that_can_not_be_settled_is_settled_by_the_next);
	tcase_add_loop_test(t, a_claim_is_taken_and_upgraded_whatever_the_answer, 0, 16);
	tcase_add_test(t, a_claim_breaks_no_stale_lock);
	tcase_add_test(t, a_shared_disk_is_never_upgraded);
	tcase_add_test(t, only_a_shared_disk_is_joined_as_one);
	tcase_add_test(t, release_happens_once_whatever_the_answer);
	tcase_add_test(t, release_that_lands_just_before_its_repetition_is_one_release);
	tcase_add_test(t, release_that_can_not_be_settled_is_settled_by_the_next_lock);
	tcase_add_test(t, release_of_what_is_not_ours_is_refused);
	tcase_add_test(t, a_lost_race_is_run_again);
	tcase_add_test(t, the_other_wins_the_race);
	tcase_add_test(t, a_fenced_host_takes_nothing);
	tcase_add_test(t, what_a_fenced_host_read_is_not_used);
	tcase_add_test(t, new_objects_are_born_locked);
	tcase_add_test(t, the_lock_of_a_removed_object_is_for_a_new_one_only);
	tcase_add_test(t, every_failing_allocation_leaves_the_lock_alone);
	tcase_add_test(t, threads_lock_different_locks_at_once);
	tcase_add_checked_fixture(u, setup_4k, teardown);
	tcase_add_test(u, exclusive_lock_writes_what_esx_writes);
	tcase_add_test(u, dead_readers_are_removed);
	tcase_add_test(u, corrupt_locks_are_never_taken);
	return suite_run(s);
}
