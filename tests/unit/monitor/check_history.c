/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The history file of one object, over more than a year. */
#include <math.h>

#include "monitor/daemon/daemon.h"
#include "monitor/waste.h"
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

/* Returns the kinds of waste of a VM with 8 CPUs and 16 GiB, after @n idle samples and one peak. */
static const char *judge(size_t n, double cpu_percent, json_int_t used_bytes)
{
	static char kinds[64];
	json_auto_t *vm = json_pack("{s:s, s:i, s:I}", "registered", "db", "cpus", 8, "memory_bytes", 16LL << 30);
	json_auto_t *samples = json_pack("[{s:f, s:I}]", "cpu_percent", cpu_percent, "used_bytes", used_bytes);
	json_auto_t *result = json_pack("{s:[]}", "items");
	const json_t *items = json_object_get(result, "items");

	while (n--)
		json_array_append_new(samples, json_pack("{s:f, s:i}", "cpu_percent", 1.0, "used_bytes", 1 << 20));
	waste_judge_size(&(struct vm_call){ .result = result }, vm, samples);
	snprintf(kinds, sizeof(kinds), "%s,%s", js_string(json_array_get(items, 0), "kind") ?: "",
		 js_string(json_array_get(items, 1), "kind") ?: "");
	return kinds;
}

START_TEST(the_peak_of_at_least_a_day_decides_about_a_size)
{
	ck_assert_str_eq(judge(47, 24, 4LL << 30), "cpus,memory");
	ck_assert_str_eq(judge(46, 24, 4LL << 30), ",");
	ck_assert_str_eq(judge(300, 26, 4LL << 30), "memory,");
	ck_assert_str_eq(judge(300, 24, 5LL << 30), "cpus,");
}
END_TEST

int main(void)
{
	Suite *s = suite_create("history");
	TCase *t = host_case(s, "history");

	tcase_add_test(t, every_range_has_its_averages_in_a_fixed_size);
	tcase_add_test(t, it_survives_a_wrong_clock_and_damage);
	tcase_add_test(t, the_peak_of_at_least_a_day_decides_about_a_size);
	return suite_run(s);
}
