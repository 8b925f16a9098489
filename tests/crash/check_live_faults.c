/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Tier: ci */
/*
 * A disk in use changes, and its store fails: once, or from some moment on until the change has given up.  At each of the moments
 * that there are, the disk goes on afterwards, and the name that its machine was told last has all that was written.
 */
#include <string.h>

#include "common/checked.h"
#include "snapshot/snapshot.h"
#include "tests/lib/fake/snap_mem.h"
#include "tests/lib/suite.h"

#define DISK MIB
#define BLOCK 4096u
#define BLOCKS 16u                      /* that are used, at its beginning */
#define LATE (DISK / 2)                 /* written only after the failure */

enum change { SNAPSHOT, FOLD_TOP, FOLD_BELOW, EXTEND, MOVE, CHANGES };

static struct err err;
static struct snap_store *s;
static struct snap_disk *d;
static char named[64];
static uint8_t shadow[BLOCKS * BLOCK];
static unsigned moment, writes;

#define ok(call) ck_assert_msg((call) == 0, "failure at change %u: %s", moment, err.msg)

static int on_moved(void *ctx, const char *path, struct err *e)
{
	int r = s->ops->sync(s, "here", e);     /* telling may fail, too */

	(void)ctx;
	if (!r)
		snprintf(named, sizeof(named), "%s", path);
	return r;
}

static const struct snap_fold_moved moved = { on_moved, NULL };

/* Over half of what the last one wrote. */
static void guest_write(void)
{
	const size_t at = writes++ % (BLOCKS - 1) * BLOCK;

	memset(shadow + at, (int)writes, 2 * BLOCK);
	ok(snap_disk_write(d, shadow + at, 2 * BLOCK, at, &err));
	ok(snap_disk_commit(d, &err));
}

static void guest_check(void)
{
	static uint8_t seen[sizeof(shadow)];

	ok(snap_disk_read(d, seen, sizeof(seen), 0, &err));
	ck_assert_msg(memcmp(seen, shadow, sizeof(seen)) == 0, "failure at change %u: %s shows something else", moment, named);
}

static int change(enum change what)
{
	struct snap_job *j;
	int r;

	switch (what) {
	case SNAPSHOT: return snap_live_snapshot(d, &(struct snap_snapshot_params){ 0 }, &moved, NULL, NULL, &err);
	case EXTEND: return snap_live_extend(d, 2 * DISK, &moved, NULL, &err);
	case MOVE: r = snap_move_begin(d, s, "there", NULL, &j, &err); break;
	default: r = snap_fold_begin(d, what == FOLD_TOP ? snap_disk_nlinks(d) - 1 : 1, &j, &err);
	}
	if (r)
		return r;
	while ((r = snap_job_step(j, &err)) > 0)
		;
	if (!r)
		return snap_job_end(j, &moved, NULL, &err);
	snap_job_abort(j);
	return r;
}

static void begin(unsigned deltas, bool tracked)
{
	strcpy(named, "here/d.vmdk");
	memset(shadow, 0, sizeof(shadow));
	writes = 0;
	ok(snap_mem_store(&s, &err));
	ok(snap_disk_create(s, named, &(struct snap_create_params){ .bytes = DISK, .format = SNAP_F_THIN }, &err));
	if (tracked)
		ok(snap_track(s, named, true, &err));
	ok(snap_disk_open(s, named, SNAP_OPEN_WRITE, &d, &err));
	guest_write();
	for (unsigned i = 0; i < deltas; i++) {
		ok(change(SNAPSHOT));
		guest_write();
	}
}

/* As who serves the disk does after an error. */
static void go_on(void)
{
	uint8_t sector[512];

	if (snap_disk_read(d, sector, sizeof(sector), 0, NULL))
		ok(snap_disk_again(d, &err));
	guest_check();
	guest_write();
	ok(snap_disk_write(d, shadow, BLOCK, LATE, &err));
}

/* Tracking may begin anew, but doesn't say too little. */
static void check_changes(const char *since)
{
	uint64_t len = BLOCK;
	bool changed;
	int r = snap_changed(d, since, LATE, &len, &changed, &err);

	ck_assert_msg(r ? r == -ESTALE : changed, "failure at change %u: %s", moment, r ? err.msg : "a change is lost");
}

START_TEST(the_disk_goes_on)
{
	const enum change what = (enum change)(_i / 8 % CHANGES), next = (enum change)(_i / 8 / CHANGES);     /* CHANGES: none */
	const bool lasts = _i & 1, tracked = _i & 2;
	const unsigned deltas = (what == FOLD_BELOW ? 2u : what == FOLD_TOP) + !!(_i & 4);
	void (*const trouble)(struct snap_store *, uint64_t) = lasts ? snap_mem_cut_after : snap_mem_fail;
	bool reached = true;

	for (moment = 1; reached; moment++) {
		char since[SNAP_CHANGE_ID];
		uint64_t before;
		int r;

		begin(deltas, tracked);
		if (tracked)
			ok(snap_change_id(d, since, &err));
		before = snap_mem_changes(s);
		trouble(s, moment);
		r = change(what);
		reached = snap_mem_changes(s) - before + 1 >= moment;
		snap_mem_mend(s);
		ck_assert_msg(reached || !r, "%s", err.msg);
		go_on();
		if (next != CHANGES) {          /* it may be refused, or there is nothing to do */
			(void)change(next);
			guest_write();
		}
		ok(snap_disk_close(d, &err));
		ok(snap_disk_take(s, named, &err));
		ok(snap_disk_open(s, named, SNAP_OPEN_WRITE, &d, &err));
		guest_check();
		if (tracked)
			check_changes(since);
		ok(snap_disk_close(d, &err));
		snap_store_close(s);
	}
	ck_assert_uint_gt(moment, 5);
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("live faults");

	tcase_add_loop_test(suite_case(suite, "faults"), the_disk_goes_on, 0, 8 * CHANGES * (CHANGES + 1));
	return suite_run(suite);
}
