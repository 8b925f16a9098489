/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* A confined process cannot use other files, even those that every user may read and write. */
#include <check.h>
#include <fcntl.h>
#include <linux/landlock.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include "common/checked.h"
#include "common/process.h"
#include "hv-core/engine/engine.h"

static char dir[] = "/tmp/check_landlock.XXXXXX";
static const char *const accesses[] = { "cat disk", "echo data >>disk", "echo data >new", "rm -f disk" };

static void setup(void)
{
	umask(0);
	ck_assert_ptr_nonnull(mkdtemp(dir));
	ck_assert_int_eq(chmod(dir, 0777), 0);
	ck_assert_int_eq(chdir(dir), 0);
	ck_assert_int_eq(close(creat("disk", 0666)), 0);
}

static void teardown(void)
{
	(void)unlink("disk");
	(void)unlink("new");
	ck_assert_int_eq(rmdir(dir), 0);
}

/* Returns the exit status of @command.  @granted is a directory that it may use, or -1. */
static int run_confined(const char *command, int granted)
{
	const struct proc_params params = { .argv = (const char *[]){ "/bin/sh", "-c", command, NULL } };
	const struct hv_managed managed = { .uid = 65534 };
	struct err err = { 0 };
	pid_t pid;
	int status;

	ck_assert_msg(!confined_spawn(&params, &managed, granted, &pid, &err), "%s", err.msg);
	status = proc_wait(pid);
	ck_assert(WIFEXITED(status));
	return WEXITSTATUS(status);
}

START_TEST(only_a_granted_directory_is_accessible)
{
	FD_AUTO int granted = open(dir, O_PATH | O_CLOEXEC);

	ck_assert_int_ne(run_confined(accesses[_i], -1), 0);
	ck_assert_int_eq(run_confined(accesses[_i], granted), 0);
}
END_TEST

int main(void)
{
	Suite *suite;
	TCase *tc;
	SRunner *runner;
	int failed;

	if (geteuid() != 0 || syscall(SYS_landlock_create_ruleset, NULL, 0, LANDLOCK_CREATE_RULESET_VERSION) < 1) {
		puts("SKIP: not root, or no Landlock in this kernel");
		return 77;
	}
	tc = tcase_create("files");
	tcase_set_timeout(tc, 0);
	tcase_add_checked_fixture(tc, setup, teardown);
	tcase_add_loop_test(tc, only_a_granted_directory_is_accessible, 0, ARRAY_LEN(accesses));
	suite = suite_create("landlock");
	suite_add_tcase(suite, tc);
	runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed != 0;
}
