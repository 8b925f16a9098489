/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The history file of one object, over more than a year. */
#include <math.h>

#include "monitor/daemon/daemon.h"
#include "tests/unit/vmops/fixture.h"

#define DAY_S 86400u
#define START (20000ull * DAY_S)

static void store(uint64_t time, double cpu)
{
	const double values[MONITOR_SERIES] = { [MONITOR_CPU] = cpu, [MONITOR_RX] = NAN };

	assert_ok(monitor_rrd_store("vm.rrd", time, values, &err));
}

/* The value of the step that ends @back steps before @end. */
static double fetch(size_t range, uint64_t end, size_t back, size_t series)
{
	const struct monitor_range *r = &monitor_ranges[range];
	MEM_AUTO double *values = mem_calloc((size_t)r->rows * MONITOR_SERIES, sizeof(*values));

	assert_ok(monitor_rrd_fetch("vm.rrd", r, end, values, &err));
	return values[(r->rows - 1 - back) * MONITOR_SERIES + series];
}

static off_t file_size(void)
{
	struct stat st;

	ck_assert(!stat("vm.rrd", &st));
	return st.st_size;
}

START_TEST(every_range_has_its_averages_in_a_fixed_size)
{
	const uint64_t end = START + 400ull * DAY_S;
	off_t size;

	store(START, 0);
	size = file_size();
	for (unsigned day = 1; day <= 400; day++) {
		store(START + day * DAY_S - 20, day - 1);
		store(START + day * DAY_S, day + 1);
	}
	ck_assert_int_eq(file_size(), size);
	ck_assert_double_eq_tol(fetch(0, end, 0, MONITOR_CPU), 401, 0.01);
	ck_assert_double_eq_tol(fetch(0, end, 1, MONITOR_CPU), 399, 0.01);
	for (size_t range = 1; range < MONITOR_RANGES; range++) {
		const size_t steps_per_day = DAY_S / monitor_ranges[range].step_s;
		const size_t days = (monitor_ranges[range].rows - 1) / steps_per_day;

		ck_assert_double_eq_tol(fetch(range, end, days * steps_per_day, MONITOR_CPU), 400.0 - (double)days,
					0.01);
		ck_assert(isnan(fetch(range, end, 0, MONITOR_RX)));
		ck_assert(steps_per_day == 1 || isnan(fetch(range, end, 1, MONITOR_CPU)));
	}
}
END_TEST

START_TEST(it_survives_a_wrong_clock_and_damage)
{
	store(START + 20, 1);
	store(START, 2);
	ck_assert_double_eq_tol(fetch(0, START + 20, 0, MONITOR_CPU), 1, 0.01);
	store(START + 3000ull * DAY_S, 3);
	store(START + 40, 4);
	ck_assert_double_eq_tol(fetch(0, START + 40, 0, MONITOR_CPU), 4, 0.01);
	ck_assert(!truncate("vm.rrd", 5000));
	store(START + 60, 5);
	ck_assert_double_eq_tol(fetch(0, START + 60, 0, MONITOR_CPU), 5, 0.01);
}
END_TEST

int main(void)
{
	Suite *s = suite_create("history");
	TCase *t = host_case(s, "history");

	tcase_add_test(t, every_range_has_its_averages_in_a_fixed_size);
	tcase_add_test(t, it_survives_a_wrong_clock_and_damage);
	return suite_run(s);
}
