/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* vmfs get --salvage on a device with unreadable sectors. */
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include "common/checked.h"
#include "common/mem.h"
#include "mount/mount.h"
#include "tests/lib/suite.h"
#include "vmfs/mkfs/format.h"

#define FILE_BYTES (3 * MIB + 100)
#define BAD_OFF (MIB + 7 * 512ull)
#define BAD_BYTES 1536
#define MUST(call) ck_assert_msg((call) == 0, "%s", err.msg)

static struct err err;

/* Returns the device offset of the file's byte BAD_OFF. */
static uint64_t create_file(struct bio_dev *mem, const uint8_t *data)
{
	const struct vmfs_open_params params = { .flags = VMFS_OPEN_RDWR };
	struct vmfs_inode *root, *file;
	struct vmfs_extent extent;
	struct bio_dev *dev;
	struct vmfs_fs *fs;

	MUST(bio_mem_share(mem, &dev, &err));
	MUST(vmfs_open(&dev, 1, &params, &fs, &err));
	MUST(vmfs_iget(fs, VMFS_ROOT_ID, 0, &root, &err));
	MUST(vmfs_create(root, "file", 0600, &(struct vmfs_cred){ 0 }, &file, &err));
	ck_assert_int_eq(vmfs_write(file, data, FILE_BYTES, 0, &err), FILE_BYTES);
	ck_assert_int_eq(vmfs_map(file, BAD_OFF, BAD_BYTES, &extent, 1, &err), 1);
	vmfs_iput(file, 1);
	vmfs_iput(root, 1);
	MUST(vmfs_close(fs, &err));
	return LVM_DATA_OFF + extent.volume_off;
}

START_TEST(only_the_unreadable_sectors_are_lost)
{
	const struct vmfs_format_params format = { .version = _i, .small = true };
	struct bio_fault_plan plan = { .op = BIO_READ, .len = BAD_BYTES, .count = UINT64_MAX, .error = -EIO };
	MEM_AUTO uint8_t *data = mem_alloc(FILE_BYTES), *copy = mem_alloc(FILE_BYTES);
	json_auto_t *args = json_pack("{ss}", "path", "/file"), *refused = NULL, *result = NULL;
	json_int_t offset, length;
	struct verb_env env = { 0 };
	struct bio_dev *mem, *dev;
	const int fd = memfd_create("copy", MFD_CLOEXEC);

	memset(data, 'x', FILE_BYTES);
	MUST(bio_mem_open(200 * MIB, 512, &mem, &err));
	MUST(vmfs_format(mem, &format, NULL, &err));
	plan.off = create_file(mem, data);
	MUST(bio_fault_open(mem, &dev, &err));
	bio_fault_set(dev, &plan);
	MUST(vmfs_open(&dev, 1, NULL, &env.fs, &err));

	ck_assert_int_eq(verb_run(&env, "get", args, fd, &refused, &err), -EIO);
	ck_assert_ptr_nonnull(strstr(err.msg, "/file"));
	MUST(ftruncate(fd, 0));
	MUST(verb_run(&env, "salvage", args, fd, &result, &err));
	MUST(json_unpack(result, "{s[{sI sI}!]}", "losses", "offset", &offset, "length", &length));
	ck_assert_int_eq(offset, BAD_OFF);
	ck_assert_int_eq(length, BAD_BYTES);
	memset(data + BAD_OFF, 0, BAD_BYTES);
	ck_assert_int_eq(pread(fd, copy, FILE_BYTES, 0), FILE_BYTES);
	ck_assert(memcmp(copy, data, FILE_BYTES) == 0);
	close(fd);
	MUST(vmfs_close(env.fs, &err));
}
END_TEST

int main(void)
{
	Suite *s = suite_create("salvage");

	tcase_add_loop_test(suite_case(s, "read errors"), only_the_unreadable_sectors_are_lost, 5, 7);
	return suite_run(s);
}
