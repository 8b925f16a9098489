/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* A host without datastores in a temporary directory, which is also the working directory. */
#ifndef LUNETTE_TESTS_VMOPS_FIXTURE_H
#define LUNETTE_TESTS_VMOPS_FIXTURE_H

#include <ftw.h>
#include <string.h>

#include "tests/lib/suite.h"
#include "vmops/vmops.h"

static char root[] = "/tmp/lunette-unit.XXXXXX";
static const char *control_dirs[] = { root, NULL };
static struct vm_env env = { .control_dirs = control_dirs, .state_dir = root };
static struct err err;

static inline void enter_host(void)
{
	ck_assert(mkdtemp(root) && !chdir(root));
}

static inline int remove_entry(const char *path, const struct stat *st, int type, struct FTW *at)
{
	(void)st, (void)type, (void)at;
	return remove(path);
}

static inline void leave_host(void)
{
	ck_assert(!nftw(root, remove_entry, 8, FTW_DEPTH | FTW_PHYS));
}

static inline TCase *host_case(Suite *s, const char *name)
{
	TCase *t = suite_case(s, name);

	tcase_add_checked_fixture(t, enter_host, leave_host);
	return t;
}

/* JSON with single quotes. */
static inline json_t *parse(const char *text)
{
	char copy[PATH_MAX];
	json_t *value;

	for (char *p = path_format(copy, "%s", text); (p = strchr(p, '\'')) != NULL;)
		*p = '"';
	value = json_loads(copy, 0, NULL);
	ck_assert_msg(value, "not JSON: %s", text);
	return value;
}

static inline int run(const char *operation, const char *args, json_t **result)
{
	return vm_run(&env, operation, parse(args), NULL, result, &err);
}

#define assert_ok(call) ck_assert_msg((call) == 0, "%s", err.msg)
#define assert_error(call, text) ck_assert_msg((call) < 0 && strstr(err.msg, text), "got: %s", err.msg)

#endif
