/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Damaged sparse extents are reported and can be salvaged; a crash or a failed write is not damage. */
#include <stdlib.h>
#include <string.h>

#include "common/checked.h"
#include "common/le.h"
#include "common/mem.h"
#include "snapshot/snapshot.h"
#include "tests/lib/fake/snap_mem.h"
#include "tests/lib/suite.h"

#define SECTOR ((size_t)512)
#define DISK ((size_t)20 << 20)
#define SPOT ((size_t)512 << 10) /* only this much is used at each end of the disk */
#define ok(call) ck_assert_msg((call) == 0, "%s", err.msg)

static const struct kind {
	enum snap_format format;
	const char *disk, *file;
} kinds[] = {
	{ SNAP_F_COWD, "d/m-000001.vmdk", "d/m-000001-delta.vmdk" },
	{ SNAP_F_SESPARSE, "d/m-000001.vmdk", "d/m-000001-sesparse.vmdk" },
	{ SNAP_F_MONO_SPARSE, "d/c.vmdk", "d/c.vmdk" },
	{ SNAP_F_STREAM, "d/c.vmdk", "d/c.vmdk" },
};

static struct err err;
static struct snap_store *s;
static uint8_t expected[2 * SPOT], got[2 * SPOT];
static unsigned seed;

static size_t pick(size_t n)
{
	return (size_t)rand_r(&seed) % n;
}

static uint64_t disk_offset(size_t at)
{
	return at < SPOT ? at : DISK - 2 * SPOT + at;
}

static int write_some(const char *path, unsigned n)
{
	struct snap_disk *d;
	int r = snap_disk_open(s, path, SNAP_OPEN_WRITE, &d, &err);

	if (r)
		return r;
	for (unsigned i = 0; i < n; i++) {
		const size_t len = (1 + pick(24)) * SECTOR, at = pick(2) * SPOT + pick((SPOT - len) / SECTOR) * SECTOR;

		memset(expected + at, 1 + (int)pick(255), len);
		r = snap_disk_write(d, expected + at, len, disk_offset(at), &err) ?: r;
		if (i % 3 == 2)
			r = snap_disk_flush(d, &err) ?: r;
	}
	return snap_disk_close(d, &err) ?: r;
}

static void begin(const struct kind *k, unsigned writes)
{
	const struct snap_create_params base = { .bytes = DISK, .format = SNAP_F_THIN };
	const struct snap_snapshot_params delta = { .format = k->format };
	const struct snap_clone_params copy = { .format = k->format };
	struct snap_disk *d;

	memset(expected, 0, sizeof(expected));
	ok(snap_mem_store(&s, &err));
	ok(snap_disk_create(s, "d/m.vmdk", &base, &err));
	ok(write_some("d/m.vmdk", 12));
	if (k->format == SNAP_F_COWD || k->format == SNAP_F_SESPARSE) {
		ok(snap_snapshot(s, "d/m.vmdk", &delta, NULL, &err));
		ok(write_some(k->disk, writes));
		return;
	}
	ok(snap_disk_open(s, "d/m.vmdk", 0, &d, &err));
	ok(snap_disk_clone(d, s, k->disk, &copy, NULL, &err));
	ok(snap_disk_close(d, &err));
}

static int read_all(struct snap_disk *d)
{
	int r = snap_disk_read(d, got, SPOT, 0, &err);

	if (r)
		return r;
	return snap_disk_read(d, got + SPOT, SPOT, DISK - SPOT, &err);
}

static int verify(const char *path)
{
	struct snap_disk *d = NULL;
	int r = snap_disk_open(s, path, 0, &d, &err);

	if (!r)
		r = snap_disk_verify(d, NULL, &err);
	if (!r)
		r = read_all(d);
	(void)snap_disk_close(d, NULL);
	return r;
}

static void excuse(void *ctx, const struct snap_lost_range *range)
{
	ck_assert_str_eq(range->file, ((const struct kind *)ctx)->file);
	for (size_t at = 0; at < sizeof(got); at += SECTOR)
		if (disk_offset(at) >= range->off && disk_offset(at) < range->off + range->len)
			memcpy(got + at, expected + at, SECTOR);
}

/* The right bytes or an error that names the file; a salvage is right outside the ranges that it lists. */
static bool is_detected(const struct kind *k, const char *how, uint64_t off)
{
	const int r = verify(k->disk);
	struct snap_disk *d;

	if (r)
		ck_assert_msg(strstr(err.msg, k->file), "%s at %lu: %s", how, (unsigned long)off, err.msg);
	else
		ck_assert_msg(!memcmp(got, expected, sizeof(got)), "%s at %lu: wrong data", how, (unsigned long)off);
	if (snap_disk_open(s, k->disk, SNAP_OPEN_SALVAGE, &d, &err)) {
		/* The descriptor is inside the file. */
		ck_assert_msg(k->disk == k->file && off < 21 * SECTOR, "%s at %lu: %s", how, (unsigned long)off,
			      err.msg);
		return true;
	}
	ok(read_all(d));
	ok(snap_disk_losses(d, excuse, (void *)(uintptr_t)k, &err));
	ok(snap_disk_close(d, &err));
	ck_assert_msg(!memcmp(got, expected, sizeof(got)), "%s at %lu: unlisted loss", how, (unsigned long)off);
	return r != 0;
}

static void put(const char *path, const void *buf, size_t len, uint64_t off, uint64_t size)
{
	struct snap_file *f;

	ok(s->ops->open(s, path, SNAP_WRITE, &f, &err));
	ok(f->ops->truncate(f, size, &err));
	if (len)
		ok(f->ops->write(f, buf, len, off, &err));
	f->ops->close(f);
}

static uint8_t *load(const char *path, uint64_t *size)
{
	struct snap_file *f;
	uint8_t *data;

	ok(s->ops->open(s, path, 0, &f, &err));
	ok(f->ops->size(f, size, &err));
	data = mem_alloc((size_t)*size);
	ck_assert_ptr_nonnull(data);
	ok(f->ops->read(f, data, (size_t)*size, 0, &err));
	f->ops->close(f);
	return data;
}

/* The guest's sectors, which no uncompressed format protects, are filled with one value. */
static bool is_metadata(const uint8_t *sector)
{
	return memcmp(sector, sector + 1, SECTOR - 1) != 0;
}

START_TEST(every_metadata_sector)
{
	const struct kind *k = &kinds[_i];
	unsigned detected = 0;
	uint8_t sector[SECTOR];
	uint64_t size;
	uint8_t *file;

	seed = 1;
	begin(k, 30);
	ck_assert(!is_detected(k, "intact", 0));
	file = load(k->file, &size);
	for (uint64_t off = 0; off < size; off += SECTOR) {
		if (!is_metadata(file + off))
			continue;
		memset(sector, 0, SECTOR);
		put(k->file, sector, SECTOR, off, size);
		detected += is_detected(k, "zeroed", off);
		for (size_t i = 0; i < SECTOR; i++)
			sector[i] = (uint8_t)pick(256);
		put(k->file, sector, SECTOR, off, size);
		detected += is_detected(k, "random", off);
		put(k->file, file + off, SECTOR, off, size);
	}
	for (uint64_t off = size - SECTOR; off; off = round_down(off * 7 / 8, SECTOR)) {
		put(k->file, NULL, 0, 0, off);
		detected += is_detected(k, "cut", off);
	}
	ck_assert_uint_gt(detected, 40);
	mem_free(file);
	snap_store_close(s);
}
END_TEST

/* The first 4 KiB, as after a read error; then everything between the header and the first grain. */
START_TEST(several_sectors_at_once)
{
	const struct kind *k = &kinds[_i / 2];
	const bool se = k->format == SNAP_F_SESPARSE;
	uint64_t size, from = 0, end = 4096;
	MEM_AUTO uint8_t *file = NULL;

	seed = 4;
	begin(k, 30);
	file = load(k->file, &size);
	if (_i % 2) {
		from = 4 * SECTOR;
		end = se ? le64_at(file + 192) * SECTOR : 37 * SECTOR;
	}
	memset(file, 0, (size_t)end);
	put(k->file, file, (size_t)(end - from), from, size);
	ck_assert(is_detected(k, "erased", from));
	snap_store_close(s);
}
END_TEST

static void erase_first_table_sector(const struct kind *k)
{
	static const uint8_t zero[SECTOR];
	uint64_t size, off;
	MEM_AUTO uint8_t *file = load(k->file, &size);

	off = (k->format == SNAP_F_COWD ? le32_at(file + 4 * SECTOR) : le64_at(file + 144)) * SECTOR;
	while (!is_metadata(file + off))
		off += SECTOR;
	put(k->file, zero, SECTOR, off, size);
}

START_TEST(a_damaged_disk_is_not_copied_or_merged)
{
	const struct kind *k = &kinds[_i];
	const struct snap_clone_params copy = { .format = SNAP_F_THIN };
	struct snap_disk *d;
	struct snap_job *job;
	size_t files;

	seed = 2;
	begin(k, 30);
	erase_first_table_sector(k);
	files = snap_mem_files(s);
	ck_assert_int_eq(snap_consolidate(s, k->disk, NULL, NULL, &err), -EUCLEAN);
	ck_assert_int_eq(snap_fold(s, k->disk, NULL, NULL, NULL, &err), -EUCLEAN);
	ck_assert_int_eq(snap_disk_extend(s, k->disk, 2 * DISK, false, NULL, &err), -EUCLEAN);
	ok(snap_disk_open(s, k->disk, SNAP_OPEN_WRITE, &d, &err));
	ck_assert_int_eq(snap_disk_clone(d, s, "d/copy.vmdk", &copy, NULL, &err), -EUCLEAN);
	ck_assert_int_eq(snap_fold_begin(d, 1, &job, &err), -EUCLEAN);
	ck_assert_int_eq(snap_move_begin(d, s, "e", NULL, &job, &err), -EUCLEAN);
	ok(snap_disk_close(d, &err));
	ck_assert_uint_eq(snap_mem_files(s), files);
	ok(verify("d/m.vmdk"));
	snap_store_close(s);
}
END_TEST

START_TEST(a_crash_or_failed_write_is_not_damage)
{
	const struct kind *k = &kinds[_i / 3];
	bool failed = true;

	for (uint64_t n = 1; failed; n++) {
		uint64_t before;

		seed = 3;
		begin(k, 0);
		before = snap_mem_changes(s);
		if (_i % 3)
			snap_mem_cut_after(s, n);
		else
			snap_mem_fail(s, n);
		failed = write_some(k->disk, 7) || snap_mem_changes(s) >= before + n;
		if (_i % 3 == 1)
			snap_mem_cut(s, n);
		snap_mem_mend(s);
		ok(verify(k->disk));
		ok(write_some(k->disk, 10));
		ok(verify(k->disk));
		if (k->disk != k->file) {
			erase_first_table_sector(k);
			ck_assert_int_eq(verify(k->disk), -EUCLEAN);
		}
		snap_store_close(s);
	}
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("damage");

	tcase_add_loop_test(suite_case(suite, "sectors"), every_metadata_sector, 0, 4);
	tcase_add_loop_test(suite_case(suite, "ranges"), several_sectors_at_once, 0, 4);
	tcase_add_loop_test(suite_case(suite, "refused"), a_damaged_disk_is_not_copied_or_merged, 0, 2);
	tcase_add_loop_test(suite_case(suite, "crash"), a_crash_or_failed_write_is_not_damage, 0, 9);
	return suite_run(suite);
}
