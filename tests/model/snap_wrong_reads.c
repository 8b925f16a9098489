/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Tier: ci */
/*
 * Each read that an operation makes of the backups returns a wrong bit in turn.  The operation must fail or be right,
 * and every backup that stays must still restore.  If the bit is in a disk's data, the operation must also succeed.
 */
#include <inttypes.h>
#include <stdatomic.h>
#include <string.h>
#include <unistd.h>

#include "common/process.h"
#include "common/str.h"
#include "tests/lib/env.h"
#include "tests/model/nightly.h"

#define DISK_BYTES (2 * MIB + 512)
#define BACKUPS 4u
#define MARK 0xdau /* begins and ends each sector of data */

static uint8_t model[BACKUPS + 2][DISK_BYTES], buffer[DISK_BYTES];
static uint64_t rng;
static uint32_t snapshot;

/* ---- the target ---- */

static const struct snap_store_ops *host_ops;
static const struct snap_file_ops *host_file_ops;
static struct snap_file_ops file_ops;
static atomic_long countdown;
static bool hit_data;

/* Tables are mostly zeroes, so the bit is in a byte that is not, if there is one. */
static int read_wrongly(struct snap_file *f, void *buf, size_t len, uint64_t off, struct err *e)
{
	const int r = host_file_ops->read(f, buf, len, off, e);
	uint8_t *bytes = buf;
	size_t at;

	if (r || !len || --countdown)
		return r;
	hit_data = bytes[0] == MARK && bytes[len - 1] == MARK;
	at = rnd(&rng) % len;
	for (size_t tries = 0; tries < 4 * len && !bytes[at]; tries++)
		at = rnd(&rng) % len;
	bytes[at] ^= 1u << rnd(&rng) % 8;
	return 0;
}

static int open_file(struct snap_store *s, const char *path, unsigned flags, struct snap_file **f, struct err *e)
{
	const int r = host_ops->open(s, path, flags, f, e);

	if (r || strncmp(path, "set/", 4) != 0)
		return r;
	host_file_ops = (*f)->ops;
	file_ops = *host_file_ops;
	file_ops.read = read_wrongly;
	(*f)->ops = &file_ops;
	return 0;
}

/* ---- operations ---- */

static int restore(uint32_t id)
{
	const struct snap_backup_restore_params params = { .to = store, .to_dir = "restored", .format = SNAP_F_THIN };
	struct snap_disk *d;
	uint64_t problems;
	int r;

	(void)tree_remove("restored");
	r = snap_backup_restore(store, "set", id, &params, NULL, &problems, &err);
	if (r)
		return r;
	MUST(snap_disk_open(store, "restored/disk.vmdk", 0, &d, &err));
	MUST(snap_disk_read(d, buffer, DISK_BYTES, 0, &err));
	MUST(snap_disk_close(d, &err));
	MUST(memcmp(buffer, model[id], DISK_BYTES));
	return 0;
}

static int read_parts(uint32_t id)
{
	MEM_AUTO char *path = str_fmt("set/B%04u-scsi0-0.vmdk", id);
	struct snap_backup_reader *reader = NULL;
	uint64_t bytes;
	int r = snap_backup_reader_open(store, path, &reader, &bytes, &err);

	for (uint64_t at = 512; at < MIB && !r; at += MIB / 4) {
		r = snap_backup_reader_read(reader, buffer, MIB / 2, at, &err);
		CHECK(r || memcmp(buffer, model[id] + at, MIB / 2) == 0);
	}
	snap_backup_reader_close(reader);
	return r;
}

static int remove_one(uint32_t id)
{
	uint64_t damaged;

	return snap_backup_remove(store, "set", &(struct snap_backup_remove_params){ .id = &id, .n = 1 }, &damaged,
				  &err);
}

static int prune(uint32_t keep)
{
	uint64_t damaged;

	return snap_backup_remove(store, "set", &(struct snap_backup_remove_params){ .keep.last = keep }, &damaged,
				  &err);
}

static int back_up(uint32_t compare_period_us)
{
	const struct snap_backup_params params = { .from = store,
						   .vmx = "vm/vm.vmx",
						   .uid = snapshot,
						   .to = store,
						   .dir = "set",
						   .compare_period_us = compare_period_us };
	struct snap_backup_result result;
	const int r = snap_backup(&params, &result, &err);

	CHECK(!hit_data || !result.full);
	return r;
}

/* ---- the test ---- */

static void copy_tree(const char *from, const char *to)
{
	(void)tree_remove(to);
	MUST(proc_run((const char *const[]){ "cp", "-r", from, to, NULL }, NULL, 0, &err));
}

static bool check_backup(void *newest, const struct snap_backup_info *info)
{
	CHECK(!hit_data || (!info->damaged && !info->held));
	MUST(restore(info->id));
	*(uint32_t *)newest = info->id;
	return true;
}

static void check_set(bool failed)
{
	uint64_t problems;
	uint32_t newest = 0;

	if (failed)
		MUST(snap_backup_clean(store, "set", NULL, NULL, NULL, &problems, &err));
	MUST(snap_backup_list(store, "set", check_backup, NULL, &newest, &err));
	CHECK(newest >= BACKUPS);
	MUST(snap_backup_verify(store, "set", 0, NULL, NULL, NULL, &problems, &err));
	MUST(problems);
}

static void try_each_read(const char *name, int (*operation)(uint32_t), uint32_t argument)
{
	const uint64_t stride = by_tier(4, 1);
	bool was_hit = true;

	for (long read = 1; was_hit; read += 1 + (long)(rnd(&rng) % stride)) {
		int r;

		printf("%s, read %ld\n", name, read);
		copy_tree("intact", "set");
		hit_data = false;
		countdown = read;
		r = operation(argument);
		was_hit = atomic_exchange(&countdown, 0) <= 0;
		CHECK(!r || (was_hit && !hit_data));
		check_set(r != 0);
	}
}

static void change(uint32_t id, uint64_t off, size_t len)
{
	struct snap_disk *d;

	memcpy(model[id], model[id - 1], DISK_BYTES);
	rnd_fill(rnd(&rng), model[id] + off, len);
	for (uint64_t at = off; at < off + len; at += 512)
		model[id][at] = model[id][at + 511] = MARK;
	MUST(snap_disk_open(store, NIGHTLY_DISK, SNAP_OPEN_WRITE, &d, &err));
	MUST(snap_disk_write(d, model[id] + off, len, off, &err));
	MUST(snap_disk_close(d, &err));
}

/* The changes overlap in part.  Backup 3 has more than 2 and 4, which decides the direction of a merge. */
static void create_set(void)
{
	static const struct snap_span kib[BACKUPS + 1] = {
		{ 0, 320 }, { 64, 160 }, { 128, 400 }, { 250, 260 }, { 90, 200 }
	};
	struct snap_vm *vm;

	nightly_create(DISK_BYTES);
	for (uint32_t id = 1; id <= BACKUPS + 1; id++) {
		change(id, kib[id - 1].off << 10, (kib[id - 1].end - kib[id - 1].off) << 10);
		if (id <= BACKUPS)
			nightly_back_up((struct snap_backup_params){ 0 }, NULL);
	}
	MUST(snap_vm_open(store, "vm/vm.vmx", SNAP_OPEN_WRITE, &vm, &err));
	MUST(snap_vm_snapshot(vm, &(struct snap_vm_params){ .name = "backup" }, &snapshot, &err));
	snap_vm_close(vm);
	copy_tree("set", "intact");
}

int main(void)
{
	char dir[] = "/dev/shm/snap-wrong-reads.XXXXXX";
	static struct snap_store_ops ops;

	rng = env_number("LUNETTE_SEED", 1);
	printf("LUNETTE_SEED=%" PRIu64 "\n", rng);
	CHECK(mkdtemp(dir) && !chdir(dir));
	create_set();
	host_ops = store->ops;
	ops = *host_ops;
	ops.open = open_file;
	store->ops = &ops;
	try_each_read("restore", restore, BACKUPS);
	try_each_read("reader", read_parts, BACKUPS);
	try_each_read("backup", back_up, 1);
	try_each_read("merge into the full backup", prune, 2);
	try_each_read("merge up", remove_one, 2);
	try_each_read("merge down", remove_one, 3);
	snap_store_close(store);
	return tree_remove(dir) != 0;
}
