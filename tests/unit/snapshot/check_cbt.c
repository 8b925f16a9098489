/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* CBT reports every change since an ID, or rejects that ID. */
#include <string.h>

#include "common/checked.h"
#include "common/mem.h"
#include "snapshot/snapshot.h"
#include "tests/lib/fake/snap_mem.h"
#include "tests/lib/rnd.h"
#include "tests/lib/suite.h"

#define BLOCK 65536u
#define BLOCKS 8u
#define STEPS 60u

#define OK(call) ck_assert_msg((call) == 0, "%s", err.msg)

struct state {
	char id[SNAP_CHANGE_ID];
	unsigned writes[BLOCKS];
};

static struct err err;
static struct snap_store *store;
static struct snap_disk *disk;
static char top[256];
static struct state now, earlier[STEPS];
static unsigned n_earlier;

static int on_moved(void *ctx, const char *path, struct err *e)
{
	(void)ctx, (void)e;
	snprintf(top, sizeof(top), "%s", path);
	return 0;
}

static const struct snap_fold_moved moved = { on_moved, NULL };

static void open_disk(void)
{
	OK(snap_disk_take(store, top, &err));
	OK(snap_disk_open(store, top, SNAP_OPEN_WRITE, &disk, &err));
}

static void begin(void)
{
	n_earlier = 0;
	strcpy(top, "a/d.vmdk");
	OK(snap_mem_store(&store, &err));
	OK(snap_disk_create(store, top, &(struct snap_create_params){ .bytes = BLOCKS * BLOCK }, &err));
	OK(snap_track(store, top, true, &err));
	open_disk();
}

static void end(void)
{
	OK(snap_disk_close(disk, &err));
	snap_store_close(store);
}

static void write_block(unsigned block)
{
	const unsigned sector[128] = { ++now.writes[block] };

	OK(snap_disk_write(disk, sector, sizeof(sector), block * BLOCK, &err));
	OK(snap_disk_flush(disk, &err));
}

static void take_id(void)
{
	if (!snap_change_id(disk, now.id, &err))
		earlier[n_earlier++] = now;
}

/* Returns the number of changed blocks, or -1 if the ID is rejected. */
static int check_since(const struct state *then)
{
	int count = 0;

	for (unsigned block = 0; block < BLOCKS; block++) {
		uint64_t len = BLOCK;
		bool changed;
		const int r = snap_changed(disk, then->id, block * BLOCK, &len, &changed, &err);

		if (r == -ESTALE || r == -ENOENT)
			return -1;
		OK(r);
		ck_assert_msg(changed || then->writes[block] == now.writes[block], "block %u is not reported", block);
		count += changed;
	}
	return count;
}

static void snapshot(void)
{
	const struct snap_snapshot_params p = { .format = snap_disk_bytes(disk) < GIB ? SNAP_F_COWD : SNAP_F_SESPARSE };

	OK(snap_live_snapshot(disk, &p, &moved, NULL, NULL, &err));
}

static void run_job(struct snap_job *job, bool finish)
{
	while (snap_job_step(job, &err) > 0)
		;
	write_block(0);
	if (finish)
		OK(snap_job_end(job, &moved, NULL, &err));
	else
		snap_job_abort(job);
}

static void merge_live(unsigned link, bool finish)
{
	struct snap_job *job;

	OK(snap_fold_begin(disk, link, &job, &err));
	run_job(job, finish);
}

static void merge_offline(void)
{
	MEM_AUTO char *base = NULL;

	OK(snap_disk_close(disk, &err));
	OK(snap_consolidate(store, top, &base, NULL, &err));
	on_moved(NULL, base, NULL);
	open_disk();
}

static void move(void)
{
	struct snap_job *job;

	OK(snap_move_begin(disk, store, *top == 'a' ? "b" : "a", NULL, &job, &err));
	run_job(job, true);
}

static void crash(uint64_t seed)
{
	snap_mem_kill(store, true);
	(void)snap_disk_close(disk, NULL);
	snap_mem_cut(store, seed);
	open_disk();
}

static void random_step(uint64_t *seed)
{
	const unsigned deltas = snap_disk_nlinks(disk) - 1;
	const uint64_t choice = rnd(seed) % 24;

	if (choice < 3)
		snapshot();
	else if (choice < 7 && deltas)
		merge_live(1 + (unsigned)(rnd(seed) % deltas), choice != 3);
	else if (choice < 8)
		merge_offline();
	else if (choice < 13)
		OK(snap_live_track(disk, choice != 8, &err));
	else if (choice == 13)
		move();
	else if (choice == 14)
		crash(rnd(seed));
	else if (choice < 19)
		take_id();
	else
		write_block((unsigned)(rnd(seed) % BLOCKS));
}

START_TEST(no_sequence_of_operations_hides_a_change)
{
	uint64_t seed = (uint64_t)_i;

	begin();
	for (unsigned step = 0; step < STEPS; step++) {
		random_step(&seed);
		for (unsigned i = 0; i < n_earlier; i++)
			check_since(&earlier[i]);
	}
	end();
}
END_TEST

START_TEST(only_a_reset_invalidates_ids)
{
	const bool reset = _i & 1, live = _i & 2;

	begin();
	for (unsigned block = 0; block < 4; block++) {
		write_block(block);
		take_id();
	}
	snapshot();
	OK(snap_live_track(disk, !reset, &err));
	write_block(5);
	OK(snap_live_track(disk, true, &err));
	write_block(0);
	ck_assert_int_eq(check_since(&earlier[3]), reset ? -1 : 2);
	if (live)
		merge_live(1, true);
	else
		merge_offline();
	ck_assert_int_eq(check_since(&earlier[3]), reset ? -1 : 2);
	take_id();
	write_block(6);
	ck_assert_int_eq(check_since(&earlier[4]), 1);
	end();
}
END_TEST

START_TEST(ids_survive_a_move)
{
	begin();
	if (_i & 1)
		OK(snap_live_extend(disk, 300 * GIB, &moved, NULL, &err));
	write_block(1);
	take_id();
	write_block(2);
	if (_i & 2)
		snapshot();
	write_block(4);
	move();
	if (_i & 4)
		crash(1);
	ck_assert_int_eq(check_since(&earlier[0]), _i & 1 ? 6 : 3);
	take_id();
	write_block(6);
	ck_assert_int_eq(check_since(&earlier[1]), 1);
	merge_offline();
	move();
	ck_assert_int_eq(check_since(&earlier[0]), _i & 1 ? 8 : 4);
	end();
}
END_TEST

START_TEST(a_crash_during_a_move_hides_no_change)
{
	int r = -EIO;

	for (unsigned moment = 1; r; moment++) {
		struct snap_job *job;

		begin();
		take_id();
		write_block(5);
		snapshot();
		OK(snap_move_begin(disk, store, "b", NULL, &job, &err));
		while (snap_job_step(job, &err) > 0)
			;
		write_block(2);
		snap_mem_cut_after(store, moment);
		r = snap_job_end(job, &moved, NULL, &err);
		crash(moment);
		ck_assert_int_ge(check_since(&earlier[0]), 2);
		end();
	}
}
END_TEST

static void ignore(void *ctx)
{
	(void)ctx;
}

static void ignore_range(void *ctx, uint64_t off, uint64_t len)
{
	(void)ctx, (void)off, (void)len;
}

/* With this, a disk is copied in windows of 1 MiB. */
static const struct snap_watch guest = { ignore, ignore, ignore_range, NULL };

/* Writes ahead of the copy must reach the new base disk, also where the copy has already looked at the chain. */
START_TEST(a_linked_clone_moves_with_its_data_and_ids)
{
	const struct snap_snapshot_params linked = { .path = "clone.vmdk", .clone_of = "a/d.vmdk" };
	const uint64_t ahead = MIB + 8 * BLOCK;
	unsigned sector[128] = { 0 };
	struct snap_job *job;

	begin();
	OK(snap_live_extend(disk, 4 * MIB, &moved, NULL, &err));
	for (uint64_t at = 0; at < 4 * MIB; at += 512)
		OK(snap_disk_write(disk, (unsigned[128]){ 7 }, 512, at, &err));
	OK(snap_disk_close(disk, &err));
	OK(snap_snapshot(store, top, &linked, NULL, &err));
	strcpy(top, linked.path);
	open_disk();
	write_block(1);
	take_id();
	write_block(2);
	if (_i)
		snapshot();
	snap_disk_watch(disk, &guest);
	OK(snap_move_begin(disk, store, "b", NULL, &job, &err));
	ck_assert_int_eq(snap_job_step(job, &err), 1);
	OK(snap_disk_write(disk, (unsigned[128]){ 9 }, 512, ahead, &err));
	run_job(job, true);
	snap_disk_watch(disk, NULL);
	ck_assert_uint_eq(snap_disk_nlinks(disk), 1 + (unsigned)_i);
	ck_assert_int_eq(check_since(&earlier[0]), 2);
	OK(snap_disk_read(disk, sector, 512, ahead, &err));
	ck_assert_uint_eq(sector[0], 9);
	OK(snap_disk_read(disk, sector, 512, 3 * MIB, &err));
	ck_assert_uint_eq(sector[0], 7);
	OK(snap_disk_delete(store, "a/d.vmdk", &err));
	end();
}
END_TEST

static bool has_changed(uint64_t off)
{
	uint64_t len = BLOCK;
	bool changed;

	OK(snap_changed(disk, earlier[0].id, off, &len, &changed, &err));
	return changed;
}

START_TEST(ids_survive_growth_to_any_size)
{
	static const uint64_t sizes[] = { 200 * GIB, 300 * GIB, 1025 * GIB, 62 * TIB };
	const bool live = _i & 1, below_snapshot = _i & 2;

	begin();
	OK(snap_live_extend(disk, GIB, &moved, NULL, &err));
	take_id();
	for (unsigned i = 0; i < (below_snapshot ? 2 : ARRAY_LEN(sizes)); i++) {
		write_block(2 * i + 1);
		if (below_snapshot)
			snapshot();
		if (live) {
			OK(snap_live_extend(disk, sizes[i], &moved, NULL, &err));
		} else {
			OK(snap_disk_close(disk, &err));
			OK(snap_disk_extend(store, top, sizes[i], false, NULL, &err));
			open_disk();
		}
		while (live && snap_disk_nlinks(disk) > 1)
			merge_live(1, true);
		merge_offline();
		ck_assert_int_gt(check_since(&earlier[0]), 0);
		ck_assert(!has_changed(GIB / 2));
		ck_assert(has_changed(sizes[i] - BLOCK));
	}
	end();
}
END_TEST

START_TEST(a_crash_during_growth_hides_no_change)
{
	int r = -EIO;

	for (unsigned moment = 1; r; moment++) {
		begin();
		take_id();
		write_block(5);
		snap_mem_cut_after(store, moment);
		r = snap_live_extend(disk, 257 * GIB, &moved, NULL, &err);
		crash(moment);
		ck_assert_int_ne(check_since(&earlier[0]), 0);
		end();
	}
}
END_TEST

START_TEST(tracking_that_began_under_a_snapshot_stays_on)
{
	begin();
	OK(snap_live_track(disk, false, &err));
	snapshot();
	OK(snap_live_track(disk, true, &err));
	if (_i == 0)
		merge_live(1, true);
	else if (_i == 1)
		merge_offline();
	else
		move();
	take_id();
	write_block(3);
	ck_assert_int_eq(check_since(&earlier[0]), 1);
	end();
}
END_TEST

START_TEST(damage_is_not_forgotten_in_a_crash)
{
	static const uint8_t zeroes[8192];
	struct snap_file *f;

	begin();
	OK(snap_live_extend(disk, GIB / 16, &moved, NULL, &err));
	take_id();
	write_block(5);
	OK(snap_disk_close(disk, &err));
	OK(store->ops->open(store, "a/d-ctk.vmdk", SNAP_WRITE, &f, &err));
	if (_i) /* the marks, or also their checksum */
		OK(f->ops->write(f, zeroes, (size_t)_i * 4096, 8192, &err));
	else
		OK(f->ops->truncate(f, 8192, &err));
	OK(f->ops->flush(f, &err));
	f->ops->close(f);
	open_disk();
	OK(snap_disk_write(disk, zeroes, 512, GIB / 32, &err));
	crash(1);
	ck_assert_int_eq(check_since(&earlier[0]), BLOCKS);
	end();
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("CBT");
	TCase *tc = suite_case(suite, "changes");

	tcase_add_loop_test(tc, no_sequence_of_operations_hides_a_change, 1, 40);
	tcase_add_loop_test(tc, only_a_reset_invalidates_ids, 0, 4);
	tcase_add_loop_test(tc, ids_survive_a_move, 0, 8);
	tcase_add_test(tc, a_crash_during_a_move_hides_no_change);
	tcase_add_loop_test(tc, a_linked_clone_moves_with_its_data_and_ids, 0, 2);
	tcase_add_loop_test(tc, ids_survive_growth_to_any_size, 0, 4);
	tcase_add_test(tc, a_crash_during_growth_hides_no_change);
	tcase_add_loop_test(tc, tracking_that_began_under_a_snapshot_stays_on, 0, 3);
	tcase_add_loop_test(tc, damage_is_not_forgotten_in_a_crash, 0, 3);
	return suite_run(suite);
}
