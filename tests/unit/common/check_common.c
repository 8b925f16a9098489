/* SPDX-License-Identifier: LGPL-2.1-or-later */

#include "common/checked.h"
#include "common/crc.h"
#include "common/err.h"
#include "common/hist.h"
#include "common/le.h"
#include "common/mem.h"
#include "common/number.h"
#include "common/parallel.h"
#include "common/process.h"
#include "common/str.h"
#include "common/uuid.h"
#include "tests/lib/suite.h"

START_TEST(uuid_text_form_of_a_real_volume)
{
	/* format/lvm.md 2.6: bytes of a real VMFS-3 volume and their text */
	static const uint8_t bytes[16] = { 0x42, 0xf8, 0xed, 0x49, 0x37, 0x5d, 0xb3, 0xdc,
					   0x83, 0xb3, 0x00, 0x21, 0x28, 0x00, 0x83, 0xcf };
	char text[VUUID_TEXT_LEN + 1];
	struct vuuid u, v;

	memcpy(u.b, bytes, 16);
	vuuid_format(&u, text);
	ck_assert_str_eq(text, "49edf842-dcb35d37-b383-0021280083cf");
	ck_assert_int_eq(vuuid_parse(text, &v), 0);
	ck_assert(vuuid_equal(&u, &v));
	ck_assert_int_eq(vuuid_parse("49edf842-dcb35d37-b383-0021280083c", &v), -EINVAL);
	ck_assert_int_eq(vuuid_parse("49edf842-dcb35d37-b383-0021280083cg", &v), -EINVAL);
	ck_assert_int_eq(vuuid_parse("49edf842+dcb35d37-b383-0021280083cf", &v), -EINVAL);
}
END_TEST

START_TEST(generated_uuids_carry_the_time_and_differ)
{
	struct vuuid a, b;

	vuuid_generate(0x12345678, &a);
	vuuid_generate(0x12345678, &b);
	ck_assert_uint_eq(le32_at(a.b), 0x12345678);
	ck_assert(!vuuid_equal(&a, &b));
	ck_assert_mem_eq(a.b + 10, b.b + 10, 5);
}
END_TEST

START_TEST(crc32c_check_value)
{
	ck_assert_uint_eq(crc32c(0, "123456789", 9), 0xE3069283u);
	ck_assert_uint_eq(crc32c(crc32c(0, "1234", 4), "56789", 5), 0xE3069283u);
}
END_TEST

START_TEST(errors_keep_cause_and_chain)
{
	struct err e;

	ck_assert_int_eq(err_set(&e, ERR_BAD_MAGIC, "magic %#x", 5), -EUCLEAN);
	err_wrap(&e, "%s at %d", "heartbeat", 7);
	ck_assert_str_eq(e.msg, "heartbeat at 7: magic 0x5");
	ck_assert_int_eq(e.cause, ERR_BAD_MAGIC);
	ck_assert_int_eq(err_sys(&e, ENOSPC, "write"), -ENOSPC);
	ck_assert_str_eq(e.msg, "write: No space left on device");
	ck_assert_int_eq(err_set(NULL, ERR_IO, "x"), -EIO);
}
END_TEST

START_TEST(numbers_are_decimal_and_whole)
{
	static const char *const invalid[] = { NULL, "", "-", " 1", "1 ", "+1", "--1", "1x", "0x", "1e3", "1.", ".", "1,5",
					       "nan", "inf", "18446744073709551616" };
	const char *text = "12-34";
	uint64_t n = 7;
	int64_t i = 7;

	for (size_t k = 0; k < ARRAY_LEN(invalid); k++) {
		ck_assert(!number_parse(invalid[k], 0, UINT64_MAX, &n));
		ck_assert(!number_parse_signed(invalid[k], INT64_MIN, INT64_MAX, &i));
		ck_assert(!number_parse_address(invalid[k], &n));
		ck_assert(!number_parse_seconds(invalid[k], &n));
		ck_assert_int_eq(number_or(invalid[k], -3), -3);
	}
	ck_assert(!number_parse("0x10", 0, 99, &n) && !number_parse("-1", 0, UINT64_MAX, &n));
	ck_assert(!number_parse("4", 5, 9, &n) && !number_parse("10", 5, 9, &n) && !number_parse_octal("8", 0777, &n));
	ck_assert(!number_parse_signed("9223372036854775808", INT64_MIN, INT64_MAX, &i));
	ck_assert(n == 7 && i == 7);
	ck_assert(number_parse("0010", 0, 99, &n) && n == 10);
	ck_assert(number_parse("18446744073709551615", 0, UINT64_MAX, &n) && n == UINT64_MAX);
	ck_assert(number_parse_signed("-9223372036854775808", INT64_MIN, 0, &i) && i == INT64_MIN);
	ck_assert(number_parse_address("0x1F", &n) && n == 31);
	ck_assert(number_parse_address("010", &n) && n == 10);
	ck_assert(number_parse_octal("640", 0777, &n) && n == 0640);
	ck_assert(number_parse_seconds("1.025", &n) && n == 1025000000);
	ck_assert(number_scan(&text, 0, 99, &n) && n == 12 && *text == '-');
}
END_TEST

START_TEST(rounding_and_ranges)
{
	ck_assert_uint_eq(round_up(1, 512), 512);
	ck_assert_uint_eq(round_up(512, 512), 512);
	ck_assert_uint_eq(round_down(1023, 512), 512);
	ck_assert(range_ok(0, 0, 0));
	ck_assert(range_ok(5, 5, 10));
	ck_assert(!range_ok(5, 6, 10));
	ck_assert(!range_ok(UINT64_MAX, 2, 10));
	ck_assert(!range_ok(1, UINT64_MAX, 10));
}
END_TEST

START_TEST(nth_allocation_fails_once)
{
	mem_fail_nth(2);
	void *a = mem_alloc(1), *b = mem_alloc(1), *c = mem_alloc(1);
	ck_assert_ptr_nonnull(a);
	ck_assert_ptr_null(b);
	ck_assert_ptr_nonnull(c);
	ck_assert_uint_eq(mem_fail_nth(0), 3);
	mem_free(a);
	mem_free(c);
}
END_TEST

START_TEST(little_endian_at_odd_addresses)
{
	uint8_t b[16] = { 0 };

	le64_put(b + 1, 0x0102030405060708ull);
	ck_assert_uint_eq(b[1], 8);
	ck_assert_uint_eq(b[8], 1);
	ck_assert_uint_eq(le64_at(b + 1), 0x0102030405060708ull);
	ck_assert_uint_eq(le32_get(le32_of(0xdeadbeef)), 0xdeadbeef);
	ck_assert_uint_eq(le16_get(le16_of(0xbeef)), 0xbeef);
}
END_TEST

START_TEST(paths_fall_into_directory_and_name)
{
	static const struct { const char *path, *dir, *name; } t[] = {
		{ "a", ".", "a" }, { "/a", "/", "a" }, { "/", "/", "" }, { "a/b", "a", "b" },
		{ "/a/b/c", "/a/b", "c" }, { "a/", "a", "" },
	};

	for (size_t i = 0; i < sizeof(t) / sizeof(t[0]); i++) {
		MEM_AUTO char *dir = path_dirname(t[i].path), *again;

		ck_assert_str_eq(dir, t[i].dir);
		ck_assert_str_eq(path_basename(t[i].path), t[i].name);
		again = str_fmt("%s|%s", dir, path_basename(t[i].path));
		ck_assert_uint_eq(strlen(again), strlen(t[i].dir) + 1 + strlen(t[i].name));
	}
}
END_TEST

START_TEST(a_path_is_named_from_a_directory)
{
	static const struct { const char *dir, *path, *name; } t[] = {
		{ "/vm", "/vm/a", "a" }, { "/vm", "/vm/x/a", "x/a" }, { "/vm", "/other/a", "../other/a" },
		{ "/vm", "/vms/a", "../vms/a" }, { "/a/b/c", "/a/d", "../../d" }, { "/", "/a", "a" }, { "/a/b", "/c", "../../c" },
	};

	for (size_t i = 0; i < sizeof(t) / sizeof(t[0]); i++) {
		MEM_AUTO char *name = path_relative(t[i].dir, t[i].path);

		ck_assert_str_eq(name, t[i].name);
	}
}
END_TEST

START_TEST(a_path_lies_below_a_directory_of_any_length)
{
	ck_assert_str_eq(path_below("/vm/a", "/vm"), "/a");
	ck_assert_str_eq(path_below("a/b", "a"), "/b");
	ck_assert_ptr_null(path_below("ab/c", "a"));
	ck_assert_ptr_null(path_below("a", "a"));
	ck_assert_ptr_null(path_below("/a", ""));
	ck_assert_ptr_null(path_below("//a", "/"));
}
END_TEST

START_TEST(durations_fall_into_the_bucket_whose_bound_they_reach)
{
	static struct hist h;
	struct hist_sum s = { 0 };

	for (unsigned i = 0; i < HIST_BOUNDS; i++) {
		ck_assert_uint_eq(hist_bucket(hist_bound_ns(i)), i);
		ck_assert_uint_eq(hist_bucket(hist_bound_ns(i) + 1), i + 1);
	}
	ck_assert_uint_eq(hist_bucket(0), 0);
	ck_assert_uint_eq(hist_bucket(UINT64_MAX), HIST_BOUNDS);
	ck_assert_uint_eq(hist_quantile_ns(&s, 0.5), 0);
	for (unsigned i = 1; i <= 100; i++)
		hist_add(&h, i * 1000);
	hist_add(&h, 20000000000u);
	hist_sum(&h, &s);
	ck_assert_uint_eq(s.count, 101);
	ck_assert_uint_eq(s.sum_ns, 5050000 + 20000000000u);
	ck_assert_uint_eq(s.n[0], 1);
	ck_assert_uint_eq(s.n[6], 32);  /* 33 to 64 us */
	ck_assert_uint_eq(s.n[HIST_BOUNDS], 1);
	ck_assert_uint_ge(hist_quantile_ns(&s, 0.5), 48000);
	ck_assert_uint_le(hist_quantile_ns(&s, 0.5), 52000);
	ck_assert_uint_eq(hist_quantile_ns(&s, 1), UINT64_MAX);
	hist_sum(&h, &s);               /* adds up */
	ck_assert_uint_eq(s.count, 202);
}
END_TEST

static int count_call(void *calls, size_t i, struct err *err)
{
	((unsigned *)calls)[i]++;
	return i % 10 == 7 ? err_set(err, ERR_BUSY, "call %zu", i) : 0;
}

START_TEST(parallel_calls_all_run_and_the_first_error_counts)
{
	unsigned calls[1000] = { 0 };
	struct err err;

	ck_assert_int_eq(parallel_for(0, 8, count_call, calls, NULL), 0);
	ck_assert_int_eq(parallel_for(ARRAY_LEN(calls), 8, count_call, calls, &err), -EBUSY);
	ck_assert_str_eq(err.msg, "call 7");
	for (size_t i = 0; i < ARRAY_LEN(calls); i++)
		ck_assert_uint_eq(calls[i], 1);
}
END_TEST

START_TEST(a_program_is_killed_at_its_deadline)
{
	struct err e;

	ck_assert_int_lt(proc_run_within((const char *[]){ "sleep", "1000", NULL }, 1, NULL, 0, &e), 0);
	ck_assert_str_eq(e.msg, "sleep did not finish within 1 seconds");
	ck_assert_int_eq(proc_wait(-1), -1);
}
END_TEST

START_TEST(a_failure_names_the_program_once)
{
	struct err e;

	ck_assert_int_lt(proc_run((const char *[]){ "/bin/sh", "-c", "echo sh: no >&2; false", NULL }, NULL, 0, &e), 0);
	ck_assert_str_eq(e.msg, "sh failed: no");
	ck_assert_int_lt(proc_run((const char *[]){ "sh", "-c", "echo shut: no >&2; false", NULL }, NULL, 0, &e), 0);
	ck_assert_str_eq(e.msg, "sh failed: shut: no");
}
END_TEST

int main(void)
{
	Suite *s = suite_create("common");
	TCase *t = suite_case(s, "common");

	tcase_add_test(t, uuid_text_form_of_a_real_volume);
	tcase_add_test(t, generated_uuids_carry_the_time_and_differ);
	tcase_add_test(t, crc32c_check_value);
	tcase_add_test(t, errors_keep_cause_and_chain);
	tcase_add_test(t, numbers_are_decimal_and_whole);
	tcase_add_test(t, rounding_and_ranges);
	tcase_add_test(t, nth_allocation_fails_once);
	tcase_add_test(t, little_endian_at_odd_addresses);
	tcase_add_test(t, paths_fall_into_directory_and_name);
	tcase_add_test(t, a_path_is_named_from_a_directory);
	tcase_add_test(t, a_path_lies_below_a_directory_of_any_length);
	tcase_add_test(t, durations_fall_into_the_bucket_whose_bound_they_reach);
	tcase_add_test(t, parallel_calls_all_run_and_the_first_error_counts);
	tcase_add_test(t, a_program_is_killed_at_its_deadline);
	tcase_add_test(t, a_failure_names_the_program_once);
	return suite_run(s);
}
