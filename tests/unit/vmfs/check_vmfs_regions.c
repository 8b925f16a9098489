/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Files that grow by turns get long runs of blocks, however they grow and whatever free space is left. */
#include <stdio.h>
#include <stdlib.h>

#include "tests/lib/hosts.h"

#define BLOCKS 48u /* of each file */
#define MAX_FILES 200u
#define GAP_BLOCKS 14u

enum growth { THIN, SCATTERED, APPENDED, BATCHED, PREALLOCATED, GROWTHS };
enum free_space { EMPTY, NEARLY_FULL, FRAGMENTED, FREE_SPACES };

static const struct vmfs_cred nobody;
static struct err err;

static struct vmfs_inode *create(unsigned host, unsigned number)
{
	struct vmfs_inode *file;
	char name[16];

	snprintf(name, sizeof(name), "f%u", number);
	ok(vmfs_create(hosts_dir[host], name, 0644, &nobody, &file, &err));
	return file;
}

/* Leaves @blocks free, in gaps of @gap blocks. */
static void fill_volume(uint64_t blocks, uint64_t gap)
{
	const unsigned punch = VMFS_FALLOC_PUNCH_HOLE | VMFS_FALLOC_KEEP_SIZE;
	struct vmfs_inode *filler = create(0, MAX_FILES);

	ok(vmfs_setattr(filler, VMFS_SET_SIZE, &(struct vmfs_attr){ .size = 20 * GIB }, &err));
	ck_assert_int_eq(vmfs_fallocate(filler, 0, 0, 20 * GIB, NULL, &err), -ENOSPC);
	for (uint64_t i = 0; i < div_up(blocks, gap); i++)
		ok(vmfs_fallocate(filler, punch, i * (gap + 3) * MIB, gap * MIB, NULL, &err));
	ok(vmfs_sync(hosts_fs[0], &err));
	vmfs_iput(filler, 1);
}

static void grow(struct vmfs_inode *file, enum growth how, uint64_t n)
{
	static const uint8_t data[4096] = { 1 };
	const uint64_t block = how == SCATTERED ? 3 * n : n;
	struct vmfs_piece piece = { .buf = data, .len = sizeof(data), .off = (block + 1) * MIB - sizeof(data) };

	if (!n && (how == THIN || how == SCATTERED))
		ok(vmfs_setattr(file, VMFS_SET_SIZE, &(struct vmfs_attr){ .size = GIB }, &err));
	if (how == PREALLOCATED)
		ok(vmfs_fallocate(file, 0, n * MIB, MIB, NULL, &err));
	else if (how == BATCHED)
		ok(vmfs_write_many(file, &piece, 1, &err));
	else
		ck_assert_msg(vmfs_write(file, data, piece.len, piece.off, &err) == sizeof(data), "%s", err.msg);
}

static unsigned count_runs(struct vmfs_inode *file)
{
	struct vmfs_extent extent[2 * BLOCKS + 1];
	const int n = vmfs_map(file, 0, GIB, extent, ARRAY_LEN(extent), &err);
	uint64_t end = 0, bytes = 0;
	unsigned runs = 0;

	for (int i = 0; i < n; i++) {
		if (extent[i].kind == VMFS_EXT_HOLE)
			continue;
		runs += extent[i].volume_off != end;
		end = extent[i].volume_off + extent[i].len;
		bytes += extent[i].len;
	}
	ck_assert_uint_eq(bytes, BLOCKS * MIB);
	return runs;
}

static void check_growth(unsigned version, enum free_space space, unsigned hosts, unsigned files)
{
	const uint64_t left = files * BLOCKS * 11 / 10;
	struct vmfs_inode *file[MAX_FILES];
	unsigned runs[GROWTHS] = { 0 };

	hosts_format(version);
	for (unsigned i = 0; i < hosts; i++) {
		hosts_join(i, 1);
		hosts_dir[i] = hosts_in_root(i, "d", !i);
		if (!i && space != EMPTY)
			fill_volume(left, space == FRAGMENTED ? GAP_BLOCKS : left);
	}
	for (unsigned i = 0; i < files; i++)
		file[i] = create(i * hosts / files, i);
	for (unsigned n = 0; n < BLOCKS; n++) {
		for (unsigned i = 0; i < files; i++) {
			grow(file[i], i % GROWTHS, n);
			/* As if they grew slowly: no lock keeps the hosts apart. */
			if (hosts > 1 && (i + 1) % (files / hosts) == 0)
				ok(md_release_locks(file[i]->fs->md, 0, &err));
		}
	}
	for (unsigned i = 0; i < files; i++) {
		runs[i % GROWTHS] += count_runs(file[i]);
		vmfs_iput(file[i], 1);
	}
	for (unsigned how = 0; how < GROWTHS; how++) {
		const double average = (double)files * BLOCKS / GROWTHS / runs[how];

		printf("VMFS-%u, free space %u, %u hosts, growth %u: %.1f MiB\n", version, space, hosts, how, average);
		ck_assert_double_ge(average, 8);
	}
	for (unsigned i = 0; i < hosts; i++)
		hosts_leave(i);
	hosts_finish();
}

START_TEST(files_that_grow_together_stay_apart)
{
	const unsigned i = (unsigned)_i;

	check_growth(5 + i % 2, i / 4, i & 2 ? 2 : 1, getenv("LUNETTE_SLOW") ? MAX_FILES : 20);
}
END_TEST

int main(void)
{
	Suite *s = suite_create("vmfs regions");

	tcase_add_loop_test(suite_case(s, "growth"), files_that_grow_together_stay_apart, 0, 4 * FREE_SPACES);
	return suite_run_together(s);
}
