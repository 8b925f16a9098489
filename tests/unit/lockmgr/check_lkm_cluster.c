/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Several hosts on one disk at once: who may join whom, shared locks, hints, deaths. */
#include <sched.h>

#include "lockmgr/core/core_join.h"
#include "lockmgr/core/core_observe.h"
#include "lockmgr/driver/private.h"
#include "tests/lib/suite.h"
#include "tests/unit/lockmgr/lkm_fixture.h"

static struct lkm *a, *b;

static void join_two(void)
{
	struct lkm_params p = params;

	p.exclusive_host = false;
	ck_assert_int_eq(lkm_join(&p, &a, &e), 0);
	p.io = fake_io(&other);
	ck_assert_int_eq(lkm_join(&p, &b, &e), 0);
}

static void leave_two(void)
{
	ck_assert_int_eq(lkm_leave(a, &e), 0);
	ck_assert_int_eq(lkm_leave(b, &e), 0);
	ck_assert_uint_eq(slots_in_use(), 0);
}

static int lock(struct lkm *lkm, enum lock_mode mode, uint64_t *token)
{
	return lkm_lock(lkm, FAKE_LOCK, LOCK_TYPE_FD, mode, false, token, &e);
}

static int unlock(struct lkm *lkm, uint64_t token)
{
	return lkm_unlock(lkm, FAKE_LOCK, LOCK_TYPE_FD, token, &e);
}

START_TEST(live_hosts_join_each_other)
{
	struct lkm_params p = params;
	struct lkm *c;

	join_two();
	ck_assert_uint_ne(lkm_slot_index(a), lkm_slot_index(b));
	ck_assert_int_eq(lkm_join(&params, &c, &e), -EBUSY);     /* wants to be alone */
	p.exclusive_host = false;
	p.mode = LKM_FENCE_PR;
	ck_assert_int_eq(lkm_join(&p, &c, &e), -EBUSY);         /* they don't fence so */
	leave_two();
	ck_assert_int_eq(lkm_join(&p, &c, &e), -EOPNOTSUPP);    /* no reservations here */
	ck_assert_int_eq(lkm_join(&params, &a, &e), 0);
	p.mode = 0;
	ck_assert_int_eq(lkm_join(&p, &c, &e), -EBUSY);         /* that one is alone */
	ck_assert_int_eq(lkm_leave(a, &e), 0);
}
END_TEST

START_TEST(hosts_that_fence_otherwise_are_refused)
{
	struct lkm_params p = params;
	struct hb hb;
	struct lkm *c;

	fake_slot_use(&disk, 7, 3, true, (uint32_t)getpid());
	hb = fake_slot(&disk, 7);
	hb.ext.mode = LKM_FENCE_PR;
	fake_slot_put(&disk, 7, &hb);
	p.exclusive_host = false;
	ck_assert_int_eq(lkm_join(&p, &c, &e), -EBUSY);
	ck_assert_ptr_nonnull(strstr(e.msg, "mode pr"));
}
END_TEST

START_TEST(an_uncontended_lock_is_one_compare_and_write)
{
	unsigned cas, reads;
	uint64_t token;

	join_two();
	cas = host.cas;
	reads = host.reads;
	ck_assert_int_eq(lock(a, LOCK_EXCLUSIVE, &token), 0);
	ck_assert_uint_eq(host.cas, cas + 1);
	ck_assert_uint_eq(host.reads, reads + 1);
	ck_assert_int_eq(unlock(a, token), 0);
	ck_assert_uint_eq(host.cas, cas + 2);
	leave_two();
}
END_TEST

START_TEST(shared_modes_go_up_and_down)
{
	static const enum lock_mode shared[] = { LOCK_READ_ONLY, LOCK_MULTI_WRITER };
	const enum lock_mode m = shared[_i];
	uint64_t ta, tb, t;

	join_two();
	ck_assert_int_eq(lock(a, m, &ta), 0);
	ck_assert_int_eq(lock(b, m, &tb), 0);
	ck_assert_int_eq(lock(b, shared[!_i], &t), -EBUSY);
	ck_assert_uint_eq(fake_lock(&disk, FAKE_LOCK).num_holders, 2);
	ck_assert_int_eq(lkm_upgrade(a, FAKE_LOCK, LOCK_TYPE_FD, ta, &t, &e), -EBUSY);
	ck_assert_int_eq(unlock(b, tb), 0);
	ck_assert_int_eq(lkm_upgrade(a, FAKE_LOCK, LOCK_TYPE_FD, ta, &t, &e), 0);
	ck_assert_uint_gt(t, tb + 1);
	ck_assert_int_eq(fake_lock(&disk, FAKE_LOCK).mode, LOCK_EXCLUSIVE);
	ck_assert_int_eq(lock(b, m, &tb), -EBUSY);
	ck_assert_int_eq(lkm_upgrade(a, FAKE_LOCK, LOCK_TYPE_FD, t, &ta, &e), -ESTALE);
	ck_assert_int_eq(lkm_downgrade(a, FAKE_LOCK, LOCK_TYPE_FD, t, LOCK_EXCLUSIVE, &ta, &e), -EINVAL);
	ck_assert_int_eq(lkm_downgrade(a, FAKE_LOCK, LOCK_TYPE_FD, t, m, &ta, &e), 0);
	ck_assert_int_eq(lock(b, m, &tb), 0);
	ck_assert_int_eq(unlock(a, ta), 0);
	ck_assert_int_eq(unlock(b, tb), 0);
	ck_assert_int_eq(fake_lock(&disk, FAKE_LOCK).mode, LOCK_FREE);
	leave_two();
}
END_TEST

START_TEST(changes_survive_lost_answers)
{
	static const enum fake_fault faults[] = { FAKE_LOST_STATUS, FAKE_DROPPED, FAKE_LATE };
	uint64_t ta, t;

	join_two();
	ck_assert_int_eq(lock(a, LOCK_READ_ONLY, &ta), 0);
	fake_plan(&host, 0, faults[_i], FAKE_CAS, FAKE_LOCK, 1, 0, 1);
	ck_assert_int_eq(lkm_upgrade(a, FAKE_LOCK, LOCK_TYPE_FD, ta, &t, &e), 0);
	fake_land(&host);
	ck_assert_uint_eq(fake_lock(&disk, FAKE_LOCK).token, t);
	fake_plan(&host, 0, faults[_i], FAKE_CAS, FAKE_LOCK, 1, 0, 1);
	ck_assert_int_eq(lkm_downgrade(a, FAKE_LOCK, LOCK_TYPE_FD, t, LOCK_READ_ONLY, &ta, &e), 0);
	fake_land(&host);
	ck_assert_uint_eq(fake_lock(&disk, FAKE_LOCK).token, ta);
	ck_assert_int_eq(unlock(a, ta), 0);
	leave_two();
}
END_TEST

START_TEST(a_waiter_leaves_a_hint)
{
	uint8_t *tail = disk.mem + FAKE_LOCK + 0x1F0;
	uint64_t token;

	join_two();
	ck_assert_int_eq(lkm_want(b, FAKE_LOCK, LOCK_TYPE_FD, &e), 0);
	ck_assert_uint_eq(tail[0], 0);                          /* free: nobody to tell */
	ck_assert_int_eq(lock(a, LOCK_EXCLUSIVE, &token), 0);
	ck_assert_int_eq(lkm_wanted(a, FAKE_LOCK, LOCK_TYPE_FD, &e), 0);
	ck_assert_int_eq(lkm_want(b, FAKE_LOCK, LOCK_TYPE_FD, &e), 0);
	ck_assert_int_eq(lkm_wanted(a, FAKE_LOCK, LOCK_TYPE_FD, &e), 1);
	ck_assert_uint_eq(fake_lock(&disk, FAKE_LOCK).token, token);
	ck_assert_int_eq(unlock(a, token), 0);
	for (int i = 0; i < 16; i++)
		ck_assert_uint_eq(tail[i], 0);
	/* bytes that are somebody else's stay */
	tail[5] = 7;
	ck_assert_int_eq(lock(b, LOCK_EXCLUSIVE, &token), 0);
	ck_assert_int_eq(lkm_want(a, FAKE_LOCK, LOCK_TYPE_FD, &e), 0);
	ck_assert_uint_eq(tail[0], 0);
	ck_assert_int_eq(unlock(b, token), 0);
	ck_assert_uint_eq(tail[5], 7);
	leave_two();
}
END_TEST

/* A hint comes between the command, whose answer is lost, and the look at what became of it. */
static void hint_by_b(void *arg, enum fake_op op, uint64_t voff)
{
	if (op == FAKE_READ && voff == FAKE_LOCK && fake_lock(&disk, FAKE_LOCK).mode != LOCK_FREE) {
		fake_hook(arg, NULL, NULL);
		ck_assert_int_eq(lkm_want(b, FAKE_LOCK, LOCK_TYPE_FD, NULL), 0);
	}
}

START_TEST(a_lock_is_known_as_ours_with_a_hint_in_it)
{
	uint64_t token;

	join_two();
	fake_plan(&host, 0, FAKE_LOST_STATUS, FAKE_CAS, FAKE_LOCK, 1, 0, 1);
	fake_hook(&host, hint_by_b, &host);
	ck_assert_int_eq(lock(a, LOCK_EXCLUSIVE, &token), 0);
	ck_assert_uint_eq(fake_lock(&disk, FAKE_LOCK).token, token);
	ck_assert_int_eq(unlock(a, token), 0);
	leave_two();
}
END_TEST

static void count_reads(void *arg, enum fake_op op, uint64_t voff)
{
	if (op == FAKE_READ && voff == FAKE_LOCK)
		++*(unsigned *)arg;
}

START_TEST(a_remembered_lock_is_not_read)
{
	unsigned reads = 0;
	uint64_t token;

	join_two();
	lkm_remember_locks(a);
	fake_hook(&host, count_reads, &reads);
	for (int i = 0; i < 3; i++) {
		ck_assert_int_eq(lock(a, LOCK_EXCLUSIVE, &token), 0);
		ck_assert_int_eq(lkm_downgrade(a, FAKE_LOCK, LOCK_TYPE_FD, token, LOCK_MULTI_WRITER, &token, &e), 0);
		ck_assert_int_eq(lkm_upgrade(a, FAKE_LOCK, LOCK_TYPE_FD, token, &token, &e), 0);
		ck_assert_int_eq(unlock(a, token), 0);
	}
	ck_assert_uint_eq(reads, 1);
	leave_two();
}
END_TEST

START_TEST(outdated_contents_decide_nothing)
{
	uint8_t unlocked[4096];
	uint64_t token, second;

	join_two();
	lkm_remember_locks(a);
	memcpy(unlocked, disk.mem + FAKE_LOCK, disk.sector);
	for (int i = 0; i < 2; i++) {
		struct lkm *holder = i ? b : a;

		ck_assert_int_eq(lock(holder, LOCK_EXCLUSIVE, &token), 0);
		lkm_lock_seen(a, FAKE_LOCK, unlocked);
		ck_assert_int_eq(lock(a, LOCK_EXCLUSIVE, &second), -EBUSY);
		lkm_lock_seen(a, FAKE_LOCK, disk.mem + FAKE_LOCK);
		ck_assert_int_eq(unlock(holder, token), 0);
	}
	ck_assert_int_eq(lock(a, LOCK_EXCLUSIVE, &token), 0);
	ck_assert_int_eq(lkm_want(b, FAKE_LOCK, LOCK_TYPE_FD, &e), 0);
	ck_assert_int_eq(unlock(a, token), 0);
	ck_assert_int_eq(fake_lock(&disk, FAKE_LOCK).mode, LOCK_FREE);
	/* A release still notices that the LUN has lost the lock. */
	ck_assert_int_eq(lock(a, LOCK_EXCLUSIVE, &token), 0);
	memcpy(disk.mem + FAKE_LOCK, unlocked, disk.sector);
	ck_assert_int_eq(unlock(a, token), -ESTALE);
	leave_two();
}
END_TEST

/* Returns how many slots the round has read. */
static size_t observe_round(struct observe_core *c, const uint64_t *keys, size_t n)
{
	const struct core_in in = { .now_ns = c->due_ns, .issued_ns = c->due_ns };
	struct core_out out;
	size_t bytes = 0;

	if (observe_wants_keys(c, in.now_ns))
		observe_keys(c, keys, n);
	while ((out = observe_step(c, &in)).act == CORE_READ) {
		memcpy(out.buf, disk.mem + out.voff, out.len);
		bytes += out.len;
	}
	return bytes / disk.region.stride;
}

START_TEST(the_keys_choose_the_slots_to_read)
{
	static struct obs_slot slots[FAKE_SLOTS];
	static uint8_t buf[8 * 4096];
	const uint64_t keys[] = { lkm_pr_key(0, 1), lkm_pr_key(60, 1), 0x1234 };
	struct observe_core c = { .rg = &disk.region, .self = { .hb_addr = FAKE_REGION, .hb_gen = 1 }, .period_ns = 1000,
				  .slots = slots, .buf = buf, .chunk = 8, .window = FAKE_SLOTS / 16 };

	observe_init(&c, 1);
	ck_assert_uint_eq(observe_round(&c, keys, 1), FAKE_SLOTS);
	ck_assert_uint_eq(observe_round(&c, keys, 1), c.window);
	fake_slot_use(&disk, 60, 1, true, 1);
	ck_assert_uint_eq(observe_round(&c, keys, 2), c.window + 2);
	ck_assert_int_eq(slots[60].view, LKM_VIEW_LIVE);
	ck_assert_uint_eq(observe_round(&c, keys, 1), c.window + 2);    /* it has lost its key */
	ck_assert_uint_eq(observe_round(&c, keys, 3), FAKE_SLOTS);      /* a foreign key */
	ck_assert_uint_eq(observe_round(&c, keys + 1, 1), FAKE_SLOTS);  /* not its own */
	fake_slot_use(&disk, 17, 1, false, 0);
	for (int i = 0; i < 16; i++)
		observe_round(&c, keys, 2);
	ck_assert_int_eq(slots[17].view, LKM_VIEW_FOREIGN);
}
END_TEST

/* ---- deaths ---- */

static struct {
	pthread_mutex_t mtx;
	pthread_cond_t cond;
	int dead, fenced;
	struct lkm_host host;
} seen = { .mtx = PTHREAD_MUTEX_INITIALIZER, .cond = PTHREAD_COND_INITIALIZER };

static void on_dead(void *ctx, const struct lkm_host *h)
{
	(void)ctx;
	pthread_mutex_lock(&seen.mtx);
	seen.dead++;
	seen.host = *h;
	pthread_cond_broadcast(&seen.cond);
	pthread_mutex_unlock(&seen.mtx);
}

static void on_over(void *ctx, const struct err *why)
{
	(void)ctx;
	ck_assert_int_eq(why->cause, ERR_FENCED);
	pthread_mutex_lock(&seen.mtx);
	seen.fenced++;
	pthread_cond_broadcast(&seen.cond);
	pthread_mutex_unlock(&seen.mtx);
}

static void wait_for(const int *count, int n)
{
	pthread_mutex_lock(&seen.mtx);
	while (*count < n)
		pthread_cond_wait(&seen.cond, &seen.mtx);
	pthread_mutex_unlock(&seen.mtx);
}

static struct lkm_params quick(struct fake_host *h)
{
	struct lkm_params p = params;

	p.io = fake_io(h);
	p.exclusive_host = false;
	p.beat_ms = 5;
	p.lease_ms = 40;
	p.on_dead = on_dead;
	p.on_over = on_over;
	return p;
}

START_TEST(a_host_that_dies_is_recovered_while_others_run)
{
	struct lkm_params p = quick(&host), q = quick(&other);
	uint64_t ta, t;
	unsigned slot;

	q.on_dead = NULL;
	q.on_over = NULL;
	p.lease_ms = 60000;             /* on a busy machine it goes on, too */
	q.lease_ms = 1000;
	seen.dead = 0;
	ck_assert_int_eq(lkm_join(&p, &a, &e), 0);
	ck_assert_int_eq(lkm_join(&q, &b, &e), 0);
	ck_assert_int_eq(lock(b, LOCK_EXCLUSIVE, &t), 0);
	slot = lkm_slot_index(b);
	ck_assert_int_eq(lock(a, LOCK_EXCLUSIVE, &ta), -EBUSY);
	lkm_abandon(b);
	fake_host_close(&other);
	wait_for(&seen.dead, 1);
	ck_assert_uint_eq(seen.host.slot, slot);
	ck_assert_int_eq(seen.host.kind, LKM_HOST_DEAD);
	ck_assert_uint_eq(fake_slot(&disk, slot).replay_gen, lkm_gen(a));
	ck_assert_int_eq(lock(a, LOCK_EXCLUSIVE, &ta), -EBUSY);  /* not replayed yet */
	lkm_recover_failed(a, &seen.host);
	wait_for(&seen.dead, 2);
	ck_assert_int_eq(lkm_recover_replayed(a, &seen.host, &e), 0);
	ck_assert_int_eq(lock(a, LOCK_EXCLUSIVE, &ta), 0);
	ck_assert_uint_eq(ta, t + 1);
	ck_assert_int_eq(lkm_recover_end(a, &seen.host, &e), 0);
	ck_assert(!fake_slot(&disk, slot).in_use);
	ck_assert_int_eq(unlock(a, ta), 0);
	ck_assert_int_eq(lkm_leave(a, &e), 0);
}
END_TEST

/* Host a recovers slot 40.  Returns the dead hosts of slots 40 and 41. */
static struct lkm_host *begin_one_of_two(void)
{
	struct lkm_host *dead;

	fake_slot_use(&disk, 40, 9, true, dead_pid());
	fake_slot_use(&disk, 41, 9, true, dead_pid());
	params.beat_ms = 20;
	params.lease_ms = 60000;
	join_two();
	ck_assert_int_eq(lkm_dead_hosts(a, &dead, &e), 2);
	ck_assert_int_eq(lkm_recover_begin(a, &dead[0], &e), 0);
	return dead;
}

START_TEST(a_second_dead_host_goes_to_the_same_recoverer)
{
	MEM_AUTO struct lkm_host *dead = begin_one_of_two();

	ck_assert_int_eq(lkm_recover_begin(b, &dead[1], &e), -EBUSY);
	ck_assert_uint_eq(fake_slot(&disk, 41).replay_hb, lkm_slot_voff(a));
	ck_assert_int_eq(lkm_recover_replayed(b, &dead[1], &e), -EILSEQ);
	ck_assert_int_eq(lkm_recover_begin(a, &dead[1], &e), 0);
	for (int i = 0; i < 2; i++)
		ck_assert_int_eq(lkm_recover_end(a, &dead[i], &e), 0);
	leave_two();
}
END_TEST

START_TEST(a_late_command_does_not_pass_on_a_recovery_that_has_begun)
{
	MEM_AUTO struct lkm_host *dead = begin_one_of_two();

	fake_plan(&other, 0, FAKE_LATE, FAKE_CAS, slot_voff(41), 1, 1, 5);
	ck_assert_int_eq(lkm_recover_begin(b, &dead[1], &e), -ETIMEDOUT);
	ck_assert_int_eq(lkm_recover_end(a, &dead[0], &e), 0);
	ck_assert_int_eq(lkm_recover_begin(b, &dead[1], &e), 0);
	ck_assert(!fake_land(&other));
	ck_assert_int_eq(lkm_recover_end(b, &dead[1], &e), 0);
	leave_two();
}
END_TEST

static pthread_t mounting_thread;

/* Holds the mounting thread after its mark, until the observer has seen that mark several times. */
static void stall_after_mark(void *arg, enum fake_op op, uint64_t voff)
{
	uint64_t first = 0, rounds = 0;

	(void)arg;
	(void)op;
	(void)voff;
	if (!pthread_equal(pthread_self(), mounting_thread) || !fake_slot(&disk, 40).replay_hb)
		return;
	while (rounds < first + 5) {
		usleep(1000);
		pthread_mutex_lock(&a->watch_mtx);
		rounds = a->observe.rounds;
		pthread_mutex_unlock(&a->watch_mtx);
		if (!first)
			first = rounds;
	}
}

START_TEST(the_observer_leaves_a_slot_to_the_mount_that_recovers_it)
{
	struct lkm_params p = quick(&host);
	MEM_AUTO struct lkm_host *dead = NULL;

	p.lease_ms = 60000;
	seen.dead = 0;
	mounting_thread = pthread_self();
	fake_slot_use(&disk, 40, 9, true, dead_pid());
	ck_assert_int_eq(lkm_join(&p, &a, &e), 0);
	ck_assert_int_eq(lkm_dead_hosts(a, &dead, &e), 1);
	fake_hook(&host, stall_after_mark, NULL);
	ck_assert_int_eq(lkm_recover_begin(a, &dead[0], &e), 0);
	fake_hook(&host, NULL, NULL);
	ck_assert_int_eq(lkm_recover_end(a, &dead[0], &e), 0);
	ck_assert_int_eq(lkm_leave(a, &e), 0);
	ck_assert_int_eq(seen.dead, 0);
}
END_TEST

START_TEST(a_lock_of_unknown_outcome_is_given_back_unasked)
{
	struct lkm_params p = quick(&host), q = quick(&other);
	uint64_t t;

	p.lease_ms = q.lease_ms = 60000;
	ck_assert_int_eq(lkm_join(&p, &a, &e), 0);
	ck_assert_int_eq(lkm_join(&q, &b, &e), 0);
	/* executed, but neither its answer nor what became of it is heard of */
	fake_plan(&host, 0, FAKE_LOST_STATUS, FAKE_CAS, FAKE_LOCK, 1, 0, 1);
	fake_plan(&host, 1, FAKE_ERROR, FAKE_READ, FAKE_LOCK, 1, 1, 4);
	ck_assert_int_eq(lock(a, LOCK_EXCLUSIVE, &t), -ETIMEDOUT);
	while (lock(b, LOCK_EXCLUSIVE, &t))
		sched_yield();
	ck_assert_int_eq(unlock(b, t), 0);
	leave_two();
}
END_TEST

START_TEST(who_is_marked_learns_that_it_is_over)
{
	struct lkm_params p = quick(&host);
	struct lkm_status st;
	struct hb hb;

	seen.fenced = 0;
	ck_assert_int_eq(lkm_join(&p, &a, &e), 0);
	hb = fake_slot(&disk, lkm_slot_index(a));
	vuuid_generate(77, &hb.replay_host);
	hb.replay_hb = slot_voff(3);
	hb.replay_gen = 5;
	fake_slot_put(&disk, lkm_slot_index(a), &hb);
	wait_for(&seen.fenced, 1);
	lkm_status(a, &st);
	ck_assert_int_eq(st.state, LKM_FENCED);
	lkm_abandon(a);
}
END_TEST

START_TEST(a_lock_of_unknown_mode_stays_held)
{
	uint64_t ta, t;

	join_two();
	ck_assert_int_eq(lock(a, LOCK_MULTI_WRITER, &ta), 0);
	fake_plan(&host, 0, _i ? FAKE_DROPPED : FAKE_LOST_STATUS, FAKE_CAS, FAKE_LOCK, 1, 0, 1);
	fake_plan(&host, 1, FAKE_ERROR, FAKE_READ, FAKE_LOCK, 1, 1, 4);
	ck_assert_int_eq(lkm_upgrade(a, FAKE_LOCK, LOCK_TYPE_FD, ta, &t, &e), -ETIMEDOUT);
	lkm_settle_orphans(a);
	ck_assert_int_eq(lock(b, LOCK_EXCLUSIVE, &t), -EBUSY);
	ck_assert_int_eq(lkm_upgrade(a, FAKE_LOCK, LOCK_TYPE_FD, ta, &t, &e), 0);
	ck_assert_uint_eq(t, ta + 1);
	ck_assert_int_eq(unlock(a, t), 0);
	leave_two();
}
END_TEST

int main(void)
{
	Suite *s = suite_create("lockmgr, many hosts");
	TCase *t = tcase_create("cluster");

	tcase_add_checked_fixture(t, setup, teardown);
	tcase_add_test(t, live_hosts_join_each_other);
	tcase_add_test(t, hosts_that_fence_otherwise_are_refused);
	tcase_add_test(t, an_uncontended_lock_is_one_compare_and_write);
	tcase_add_loop_test(t, a_lock_of_unknown_mode_stays_held, 0, 2);
	tcase_add_loop_test(t, shared_modes_go_up_and_down, 0, 2);
	tcase_add_loop_test(t, changes_survive_lost_answers, 0, 3);
	tcase_add_test(t, a_waiter_leaves_a_hint);
	tcase_add_test(t, the_keys_choose_the_slots_to_read);
	tcase_add_test(t, a_remembered_lock_is_not_read);
	tcase_add_test(t, outdated_contents_decide_nothing);
	tcase_add_test(t, a_lock_is_known_as_ours_with_a_hint_in_it);
	tcase_add_test(t, a_host_that_dies_is_recovered_while_others_run);
	tcase_add_test(t, a_second_dead_host_goes_to_the_same_recoverer);
	tcase_add_test(t, a_late_command_does_not_pass_on_a_recovery_that_has_begun);
	tcase_add_test(t, the_observer_leaves_a_slot_to_the_mount_that_recovers_it);
	tcase_add_test(t, a_lock_of_unknown_outcome_is_given_back_unasked);
	tcase_add_test(t, who_is_marked_learns_that_it_is_over);
	suite_add_tcase(s, t);
	return suite_run(s);
}
