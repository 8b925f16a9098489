/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Each time of a schedule gets one run or is reported as missed, whatever the clock and the hosts do. */
#include <check.h>
#include <stdlib.h>

#include "backup/scheduled/scheduled.h"

#define HOUR 3600ull
#define DAY (24 * HOUR)
#define FIRST (20000 * DAY + 2 * HOUR) /* its first time */

static struct schedule_entry entry;
static json_t *document;

static void begin(void)
{
	entry = (struct schedule_entry){ .version = SCHEDULE_VERSION,
					 .name = "s",
					 .schedule = "02:00",
					 .time_zone = "UTC",
					 .operation = "start",
					 .enabled = true,
					 .uid = "first",
					 .since_us = (FIRST - HOUR) * 1000000 };
	document = json_object();
}

static void end(void)
{
	json_decref(document);
}

/* The host fails before the end of the run. */
static struct schedule_plan begin_run(uint64_t now)
{
	const struct schedule_state state = schedule_state_of(document, &entry);
	const struct schedule_plan plan = schedule_plan(&entry, &state, now);

	if (plan.changes)
		schedule_plan_store(document, &entry, &plan, "host");
	return plan;
}

static void expect(uint64_t now, uint64_t due, uint64_t missed)
{
	const struct schedule_plan plan = begin_run(now);

	ck_assert_uint_eq(plan.due, due);
	ck_assert_uint_eq(plan.missed, missed);
	schedule_end_store(document, &entry, NULL);
	ck_assert(!begin_run(now).changes);
}

START_TEST(a_late_run_is_made_or_missed)
{
	expect(FIRST - 1, 0, 0);
	expect(FIRST + HOUR - 1, FIRST, 0);
	expect(FIRST + DAY + HOUR, 0, FIRST + DAY);
	expect(FIRST + 4 * DAY, FIRST + 4 * DAY, FIRST + 2 * DAY);
	entry.window = 10;
	expect(FIRST + 5 * DAY + 600, 0, FIRST + 5 * DAY);
}
END_TEST

START_TEST(a_clock_that_is_set_back_repeats_nothing)
{
	const uint64_t steps[] = { 60, 2 * HOUR, 20 * HOUR };

	expect(FIRST, FIRST, 0);
	expect(FIRST - steps[_i], 0, 0);
	expect(FIRST, 0, 0);
	expect(FIRST + DAY, FIRST + DAY, 0);
}
END_TEST

START_TEST(a_clock_that_was_ahead_stops_nothing)
{
	expect(FIRST + 365 * DAY, FIRST + 365 * DAY, FIRST);
	expect(FIRST + HOUR, 0, 0);
	expect(FIRST + DAY, FIRST + DAY, 0);
	entry.since_us = (FIRST + 700 * DAY) * 1000000;
	expect(FIRST + DAY + HOUR, 0, 0);
	expect(FIRST + 2 * DAY, FIRST + 2 * DAY, 0);
}
END_TEST

START_TEST(only_harmless_steps_are_continued)
{
	struct schedule_plan plan;

	ck_assert(!begin_run(FIRST).continues);
	plan = begin_run(FIRST + 60);
	ck_assert(plan.continues && plan.due == FIRST);
	plan = begin_run(FIRST + HOUR);
	ck_assert(plan.abandons && !plan.due);
	entry.operation = "reboot";
	ck_assert_uint_eq(begin_run(FIRST + DAY).due, FIRST + DAY);
	plan = begin_run(FIRST + DAY + 60);
	ck_assert(plan.abandons && !plan.due);
	ck_assert(!begin_run(FIRST + DAY + 60).changes);
}
END_TEST

START_TEST(a_disabled_schedule_misses_nothing)
{
	entry.enabled = false;
	expect(FIRST + 3 * DAY, 0, 0);
	entry.enabled = true;
	entry.since_us = (FIRST + 3 * DAY + 60) * 1000000;
	expect(FIRST + 3 * DAY + 120, 0, 0);
	expect(FIRST + 4 * DAY, FIRST + 4 * DAY, 0);
}
END_TEST

START_TEST(a_run_by_hand_replaces_no_scheduled_one)
{
	struct schedule_plan plan;

	begin_run(FIRST);
	schedule_manual_store(document, &entry, "host");
	schedule_end_store(document, &entry, NULL);
	ck_assert(begin_run(FIRST + 60).continues);
	schedule_end_store(document, &entry, NULL);
	schedule_manual_store(document, &entry, "host");
	plan = begin_run(FIRST + 120);
	ck_assert(plan.abandons_manual && !plan.abandons && !plan.due);
	ck_assert(!begin_run(FIRST + 120).changes);
}
END_TEST

START_TEST(a_namesake_has_its_own_runs)
{
	const struct schedule_entry former = entry;

	begin_run(FIRST);
	entry.uid = "second";
	expect(FIRST, FIRST, 0);
	schedule_end_store(document, &former, NULL);
	expect(FIRST + 60, 0, 0);
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("schedule plan");
	TCase *tc = tcase_create("all");
	SRunner *runner = srunner_create(suite);
	int failed;

	tcase_set_timeout(tc, 120);
	tcase_add_checked_fixture(tc, begin, end);
	tcase_add_test(tc, a_late_run_is_made_or_missed);
	tcase_add_loop_test(tc, a_clock_that_is_set_back_repeats_nothing, 0, 3);
	tcase_add_test(tc, a_clock_that_was_ahead_stops_nothing);
	tcase_add_test(tc, only_harmless_steps_are_continued);
	tcase_add_test(tc, a_disabled_schedule_misses_nothing);
	tcase_add_test(tc, a_run_by_hand_replaces_no_scheduled_one);
	tcase_add_test(tc, a_namesake_has_its_own_runs);
	suite_add_tcase(suite, tc);
	srunner_run_all(runner, CK_ENV);
	failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
