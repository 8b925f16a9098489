/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Finding QEMU and its firmware on other distributions. */
#include <fcntl.h>
#include <string.h>
#include <sys/stat.h>

#include "common/process.h"
#include "common/str.h"
#include "hv-core/hv-core.h"
#include "tests/lib/suite.h"

#define SYSTEM "usr/share/qemu/firmware/"
#define LOCAL "etc/qemu/firmware/"
#define SECURE "\"secure-boot\", \"enrolled-keys\", \"requires-smm\""

static char root[] = "/tmp/check_installed.XXXXXX";

static void create(const char *path, off_t bytes)
{
	FD_AUTO int fd = creat(path, 0755);

	ck_assert_int_eq(ftruncate(fd, bytes), 0);
}

static void setup(void)
{
	const char *const argv[] = { "mkdir", "-p", SYSTEM, LOCAL, NULL };
	char output[8];

	ck_assert_ptr_nonnull(mkdtemp(root));
	ck_assert_int_eq(chdir(root), 0);
	ck_assert_int_eq(proc_run(argv, output, sizeof(output), NULL), 0);
	create("vars-2m", 131072);
	create("vars-4m", 540672);
}

static void teardown(void)
{
	const char *const argv[] = { "/bin/rm", "-r", root, NULL };
	char output[8];

	ck_assert_int_eq(proc_run(argv, output, sizeof(output), NULL), 0);
}

static void describe(const char *path, const char *code, const char *format, const char *vars, const char *features)
{
	FILE *out = fopen(path, "w");

	create(code, 4096);
	ck_assert_ptr_nonnull(out);
	fprintf(out,
		"{\"interface-types\": [\"uefi\"], \"targets\": [{\"architecture\": \"x86_64\"}], \"features\": [%s],"
		" \"mapping\": {\"executable\": {\"filename\": \"%s\", \"format\": \"%s\"},"
		" \"nvram-template\": {\"filename\": \"%s\", \"format\": \"%s\"}}}",
		features, code, format, vars, format);
	fclose(out);
}

static const char *found(bool secure_boot)
{
	static struct hv_efi_files files;

	return hv_efi_find_files(root, secure_boot, &files, NULL) ? "none" : path_basename(files.code);
}

START_TEST(firmware)
{
	ck_assert_str_eq(found(false), "none");
	describe(SYSTEM "10-qcow2.json", "qcow2", "qcow2", "vars-4m", "");
	describe(SYSTEM "20-small.json", "small", "raw", "vars-2m", "");
	describe(SYSTEM "30-secure.json", "secure", "raw", "vars-4m", SECURE);
	ck_assert_str_eq(found(false), "none");
	describe(SYSTEM "50-plain.json", "plain", "raw", "vars-4m", "");
	describe(LOCAL "60-late.json", "late", "raw", "vars-4m", "");
	ck_assert_str_eq(found(true), "secure");
	ck_assert_str_eq(found(false), "plain");
	create(LOCAL "50-plain.json", 0);
	ck_assert_str_eq(found(false), "late");
}
END_TEST

START_TEST(program)
{
	setenv("PATH", root, 1);
	create("qemu-kvm", 0);
	ck_assert_str_eq(hv_qemu_program(), "qemu-kvm");
	create("qemu-system-x86_64", 0);
	ck_assert_str_eq(hv_qemu_program(), "qemu-system-x86_64");
}
END_TEST

int main(void)
{
	Suite *s = suite_create("installed");
	TCase *t = suite_case(s, "all");

	tcase_add_checked_fixture(t, setup, teardown);
	tcase_add_test(t, firmware);
	tcase_add_test(t, program);
	return suite_run(s);
}
