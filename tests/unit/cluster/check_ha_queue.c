/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The budgets of HA's checks and restarts. */
#include "cluster/ha/ha_queue.h"
#include "tests/lib/suite.h"

#define TICKS 100

static struct ha_budget *budgets;

/* No thread ever ends. */
static void exhaust(enum ha_queue queue, const char *datastore)
{
	for (int tick = 0; tick < TICKS; tick++) {
		ha_budgets_renew(&budgets);
		while (ha_budget_take(&budgets, queue, datastore))
			;
	}
	ha_budgets_renew(&budgets);
	ck_assert_ptr_null(ha_budget_take(&budgets, queue, datastore));
}

START_TEST(no_queue_waits_for_another)
{
	const enum ha_queue spared = (enum ha_queue)_i;

	for (enum ha_queue queue = 0; queue < HA_QUEUES; queue++)
		if (queue != spared)
			exhaust(queue, "/a");
	ck_assert_ptr_nonnull(ha_budget_take(&budgets, spared, "/a"));
}
END_TEST

START_TEST(no_datastore_waits_for_another)
{
	exhaust((enum ha_queue)_i, "/a");
	ck_assert_ptr_nonnull(ha_budget_take(&budgets, (enum ha_queue)_i, "/b"));
	ck_assert_ptr_nonnull(ha_queue_reason((enum ha_queue)_i));
}
END_TEST

START_TEST(vms_that_are_off_are_checked_one_in_a_tick)
{
	ha_budget_take(&budgets, HA_QUEUE_OFF, "/a")->threads--;
	ck_assert_ptr_null(ha_budget_take(&budgets, HA_QUEUE_OFF, "/b"));
	ha_budgets_renew(&budgets);
	ck_assert_ptr_null(budgets);
}
END_TEST

int main(void)
{
	Suite *s = suite_create("ha_queue");
	TCase *t = suite_case(s, "ha_queue");

	tcase_add_loop_test(t, no_queue_waits_for_another, 0, HA_QUEUES);
	tcase_add_loop_test(t, no_datastore_waits_for_another, 0, HA_QUEUE_OFF);
	tcase_add_test(t, vms_that_are_off_are_checked_one_in_a_tick);
	return suite_run(s);
}
