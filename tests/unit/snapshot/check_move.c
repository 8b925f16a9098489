/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Moving a disk while another operation reuses its name. */
#include <string.h>

#include "snapshot/snapshot.h"
#include "snapshot/store/store.h"
#include "tests/lib/fake/snap_mem.h"
#include "tests/lib/suite.h"

#define ok(call) ck_assert_msg((call) == 0, "%s", err.msg)

static const struct snap_create_params thin = { .bytes = 1 << 20, .format = SNAP_F_THIN };
static const struct snap_store_ops *real_ops;
static struct err err;
static bool reused;

/* Creates another disk as soon as the old one's name is free. */
static int unlink_and_reuse(struct snap_store *s, const char *path, struct err *e)
{
	const int r = real_ops->unlink(s, path, e);

	if (!r && !reused && strcmp(path, "d/m.vmdk.deleted~") == 0) {
		reused = true;
		ok(snap_disk_create(s, "d/m.vmdk", &thin, &err));
	}
	return r;
}

START_TEST(a_new_disk_with_the_old_name_is_kept)
{
	static struct snap_store_ops ops;
	struct snap_store *s;
	struct snap_disk *d;
	struct snap_job *job;
	int r;

	ok(snap_mem_store(&s, &err));
	real_ops = s->ops;
	ops = *real_ops;
	ops.unlink = unlink_and_reuse;
	s->ops = &ops;
	ok(snap_disk_create(s, "d/m.vmdk", &thin, &err));
	ok(snap_disk_open(s, "d/m.vmdk", SNAP_OPEN_WRITE, &d, &err));
	ok(snap_move_begin(d, s, "e", NULL, &job, &err));
	do
		r = snap_job_step(job, &err);
	while (r > 0);
	ok(r);
	ok(snap_job_end(job, NULL, NULL, &err));
	ok(snap_disk_close(d, &err));

	ck_assert(reused);
	ck_assert(ss_exists(s, "e/m.vmdk"));
	ok(snap_disk_open(s, "d/m.vmdk", 0, &d, &err));
	ok(snap_disk_close(d, &err));
	snap_store_close(s);
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("move");

	tcase_add_test(suite_case(suite, "names"), a_new_disk_with_the_old_name_is_kept);
	return suite_run(suite);
}
