/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Tier: check */
/*
 * A snapshot and a consolidation of a disk in use on VMFS, with a power cut at each write to the device.  They rely on
 * the order of the journal, which the models' store does not have.
 */
#include <stdio.h>
#include <string.h>

#include "common/mem.h"
#include "snapshot/chain/io/ctk.h"
#include "tests/lib/fake/snap_mem.h"
#include "tests/lib/keep.h"
#include "tests/lib/suite.h"
#include "vmfs/mkfs/format.h"

#define BLOCK 4096u
#define WRITES 6u
#define STRIDE ((uint64_t)5 << 20) /* more than the area of a CBT intent */
#define CONFIG_BYTES 5000u	   /* too large to be stored in a file descriptor */
#define MAX_INTENT_WRITES 9u

#define ok(call) ck_assert_msg((call) == 0, "cut at write %u: %s", cut, err.msg)

static struct err err;
static struct snap_store *store;
static struct snap_disk *disk;
static char since[SNAP_CHANGE_ID];
static unsigned cut, flushed;

static int write_config(void *unused, const char *top, struct err *e)
{
	char text[CONFIG_BYTES] = "";

	(void)unused;
	snprintf(text, sizeof(text), "%s", top);
	return ss_replace_file(store, "/config", text, sizeof(text), e);
}

static const struct snap_fold_moved moved = { write_config, NULL };

static int guest_write(void)
{
	uint8_t data[BLOCK];
	int r;

	memset(data, (int)flushed + 1, sizeof(data));
	r = snap_disk_write(disk, data, sizeof(data), flushed * STRIDE, &err);
	if (!r)
		r = snap_disk_flush(disk, &err);
	flushed += !r;
	return r;
}

static bool take_snapshot(void)
{
	MEM_AUTO char *child = NULL;

	if (snap_live_prepare(disk, &(struct snap_snapshot_params){ 0 }, &child, &err) || guest_write())
		return false;
	if (snap_live_push(disk, child, &moved, NULL, &err) || guest_write())
		return false;
	snap_live_finish(disk);
	return !guest_write();
}

static bool consolidate(void)
{
	struct snap_job *job;
	int r;

	if (snap_fold_begin(disk, 1, &job, &err))
		return false;
	r = guest_write() ? -EIO : 1;
	while (r > 0)
		r = snap_job_step(job, &err);
	if (r || guest_write()) {
		snap_job_abort(job);
		return false;
	}
	return !snap_job_end(job, &moved, NULL, &err) && !guest_write();
}

static void create_disk(const char *path, uint64_t bytes)
{
	ok(snap_disk_create(store, path, &(struct snap_create_params){ .bytes = bytes }, &err));
	ok(snap_track(store, path, true, &err));
	ok(snap_disk_open(store, path, SNAP_OPEN_WRITE, &disk, &err));
	ok(snap_change_id(disk, since, &err));
}

/* A rejected change ID causes a full backup. */
static bool is_in_next_backup(uint64_t off)
{
	uint64_t len = BLOCK;
	bool changed;
	const int r = snap_changed(disk, since, off, &len, &changed, &err);

	return r ? r == -ESTALE : changed;
}

static void check_disk(void)
{
	MEM_AUTO char *top = NULL;
	uint8_t data[BLOCK];
	size_t len;

	ok(ss_read_file(store, "/config", CONFIG_BYTES, &top, &len, &err));
	ck_assert_uint_eq(len, CONFIG_BYTES);
	ok(snap_disk_take(store, top, &err));
	ok(snap_disk_open(store, top, SNAP_OPEN_WRITE, &disk, &err));
	ok(snap_disk_verify(disk, NULL, &err));
	for (unsigned i = 0; i < WRITES; i++) {
		ok(snap_disk_read(disk, data, sizeof(data), i * STRIDE, &err));
		ck_assert_msg(i >= flushed || (data[0] == i + 1 && memcmp(data, data + 1, BLOCK - 1) == 0),
			      "cut at write %u: block %u is lost", cut, i);
		ck_assert_msg(!data[0] || is_in_next_backup(i * STRIDE), "cut at write %u: CBT misses block %u", cut,
			      i);
	}
	ok(snap_disk_close(disk, &err));
}

static struct vmfs_fs *open_volume(struct bio_dev *dev)
{
	const struct vmfs_open_params params = { .flags = VMFS_OPEN_RDWR | VMFS_OPEN_NO_COMMIT_THREAD };
	struct vmfs_fs *fs;

	ok(keep_vmfs_open(dev, &params, &fs, &err));
	ok(snap_store_vmfs(fs, NULL, &store, &err));
	return fs;
}

/* Returns whether the cut came before the end. */
static bool run_with_cut(unsigned version)
{
	struct bio_dev *memory, *dev;
	struct vmfs_fs *fs;
	bool done, reached;

	ok(bio_mem_open((uint64_t)2 << 30, 512, &memory, &err));
	ok(vmfs_format(memory, &(struct vmfs_format_params){ .version = version }, NULL, &err));
	ok(bio_crash_open(memory, &dev, &err));
	fs = open_volume(dev);
	create_disk("/d.vmdk", WRITES * STRIDE);
	ok(write_config(NULL, "/d.vmdk", &err));
	flushed = 0;
	bio_crash_cut_after(dev, cut);
	done = take_snapshot() && consolidate();
	(void)snap_disk_close(disk, NULL);
	reached = bio_crash_is_off(dev);
	ck_assert_msg(done || reached, "%s", err.msg);
	snap_store_close(store);
	vmfs_abandon(fs);

	ok(bio_crash_cut(dev, cut, false, &err));
	bio_crash_cut_after(dev, UINT64_MAX);
	fs = open_volume(dev);
	check_disk();
	snap_store_close(store);
	ok(vmfs_close(fs, &err));
	bio_close(dev);
	return reached;
}

START_TEST(flushed_writes_survive)
{
	for (cut = 0; run_with_cut((unsigned)_i); cut++)
		;
	ck_assert_uint_eq(flushed, WRITES);
}
END_TEST

START_TEST(few_writes_wait_for_an_intent)
{
	const unsigned count = 40;
	unsigned waited = 0;
	struct ctk *ctk;

	ok(snap_mem_store(&store, &err));
	create_disk("d.vmdk", count * STRIDE);
	ctk = disk_top(disk)->ctk;
	for (unsigned i = 0; i < count; i++) {
		const uint64_t before = snap_mem_changes(store);

		ok(ctk_mark(ctk, i * 77 % count * STRIDE / VMDK_SECTOR, 1, &err));
		waited += snap_mem_changes(store) != before;
	}
	ck_assert_uint_le(waited, MAX_INTENT_WRITES);
	ok(snap_disk_close(disk, &err));
	ok(snap_disk_open(store, "d.vmdk", 0, &disk, &err));
	for (unsigned i = 0; i < count; i++)
		ck_assert(is_in_next_backup(i * STRIDE) && !is_in_next_backup(i * STRIDE + STRIDE / 2));
	ok(snap_disk_close(disk, &err));
	snap_store_close(store);
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("live cut");

	tcase_add_loop_test(suite_case(suite, "cuts"), flushed_writes_survive, 5, 7);
	tcase_add_test(suite_case(suite, "intents"), few_writes_wait_for_an_intent);
	return suite_run(suite);
}
