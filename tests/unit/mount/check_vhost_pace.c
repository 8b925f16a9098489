/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The pauses of a queue, against simulated guests. */
#include "mount/vhost/vhost_pace.h"
#include "tests/lib/suite.h"

struct guest {
	unsigned depth, bytes;
	uint64_t gap_us, paused_gap_us; /* between its requests */
};

static const struct guest short_of_cpu = { 32, 4096, 200, 140 }, waiting = { 8, 4096, 50, 120 },
			  fixed_rate = { 8, 4096, 100, 100 }, serial = { 1, 4096, 200, 1200 };
static uint64_t now = 1000000000;

/* Returns the microseconds that the queue paused during @ms. */
static uint64_t simulate(struct vhost_pace *p, const struct guest *g, uint64_t ms)
{
	const unsigned batch = g->depth < 4 ? g->depth : 4;
	uint64_t pause = 0, total = 0;

	for (const uint64_t end = now + ms * 1000000; now < end; total += pause) {
		const unsigned taken = pause ? batch : 1;

		now += taken * (pause ? g->paused_gap_us : g->gap_us) * 1000;
		pause = vhost_pace_round(p, now, taken, g->depth, (uint64_t)taken * g->bytes);
		ck_assert_uint_le(pause, 1000000);
	}
	return total / 1000;
}

START_TEST(shallow_fast_and_large_loads_never_pause)
{
	const struct guest guests[] = { serial, { 32, 4096, 10, 5 }, { 32, 262144, 200, 140 } };

	ck_assert_uint_eq(simulate(&(struct vhost_pace){ 0 }, &guests[_i], 300), 0);
}
END_TEST

START_TEST(pauses_last_only_while_they_help)
{
	struct vhost_pace p = { 0 };

	ck_assert_uint_gt(simulate(&p, &short_of_cpu, 2000), 1800000);
	simulate(&p, _i ? &waiting : &fixed_rate, 2000);
	ck_assert_uint_lt(simulate(&p, _i ? &waiting : &fixed_rate, 2000), 100000);
}
END_TEST

START_TEST(depth_one_ends_the_pauses_at_once)
{
	struct vhost_pace p = { 0 };

	simulate(&p, &short_of_cpu, 2000);
	ck_assert_uint_le(simulate(&p, &serial, 30), 16000);
	ck_assert_uint_eq(simulate(&p, &serial, 2000), 0);
}
END_TEST

int main(void)
{
	Suite *s = suite_create("vhost pace");
	TCase *t = suite_case(s, "pace");

	tcase_add_loop_test(t, shallow_fast_and_large_loads_never_pause, 0, 3);
	tcase_add_loop_test(t, pauses_last_only_while_they_help, 0, 2);
	tcase_add_test(t, depth_one_ends_the_pauses_at_once);
	return suite_run(s);
}
