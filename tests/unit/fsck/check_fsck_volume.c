/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Volumes as a whole: on several devices, in use by a host of this machine, of 64 TiB. */
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "common/checked.h"
#include "fsck/ahead.h"
#include "fsck/fsck.h"
#include "tests/lib/image/fsck_image.h"
#include "tests/lib/suite.h"

#define DEVO(field) (LVM_DEV_OFF + offsetof(struct lvm_dev_disk, field))

static const unsigned versions[] = { 5, 6 };
static struct image im;

static struct bio_dev *open_path(const char *path, unsigned flags)
{
	struct bio_open_params p = {
		.flags = BIO_OPEN_BUFFERED | flags, .engine = BIO_ENGINE_SYNC,
	};
	struct err err = { 0 };
	struct bio_dev *dev;

	ck_assert_msg(!bio_open(path, &p, &dev, &err), "%s", err.msg);
	return dev;
}

static void expect_only(const struct fsck_report *rep, enum fsck_code code, bool any)
{
	for (unsigned i = 0; i < FSCK_CODES; i++)
		ck_assert_msg(!rep->by_code[i] == !(any && i == code), "%s",
			      fsck_code_name((enum fsck_code)i));
}

static void setup(unsigned version)
{
	image_make(&im, version, IMAGE_BYTES(version), "volume");
	image_populate(&im);
}

/* ---- several devices ---- */

static int check_two(const char *one, const char *two, struct fsck_report *rep, struct err *err)
{
	struct bio_dev *devs[2] = { open_path(one, 0), open_path(two, 0) };

	return fsck_check_devices(devs, 2, NULL, rep, err);
}

START_TEST(a_volume_on_two_devices)
{
	struct fsck_report rep;
	struct err err = { 0 };
	struct image *tail;
	struct bio_dev *dev;

	setup(versions[_i]);
	image_split(&im);
	tail = im.tail;
	ck_assert_msg(!check_two(im.path, tail->path, &rep, &err), "%s", err.msg);
	expect_only(&rep, FSCK_CODES, false);
	ck_assert_int_eq(rep.devices, 2);
	ck_assert_uint_eq(rep.fb.total, im.g.blocks);
	fsck_report_fini(&rep);
	ck_assert_msg(!check_two(tail->path, im.path, &rep, &err), "%s", err.msg);
	expect_only(&rep, FSCK_CODES, false);
	fsck_report_fini(&rep);
	dev = open_path(im.path, 0);
	ck_assert_int_eq(fsck_check_devices(&dev, 1, NULL, &rep, &err), -ENOENT);
	fsck_report_fini(&rep);
	image_dev_put64(tail, image_lvm(tail).vol_table_off + offsetof(struct lvm_vol_disk, generation),
			99);
	ck_assert_int_eq(check_two(im.path, tail->path, &rep, &err), 0);
	expect_only(&rep, FSCK_LVM_VOLUME, true);
	ck_assert(!rep.complete);
	fsck_report_fini(&rep);
	image_close(&im);
}
END_TEST

/* ---- in use ---- */

START_TEST(a_volume_that_is_mounted_here_is_refused)
{
	struct fsck_params force = { .force_live = true };
	struct lkm_params p = { 0 };
	struct vmfs_volume *vol;
	struct fsck_report rep;
	struct err err = { 0 };
	struct bio_dev *dev;
	struct lkm *host;

	setup(versions[_i]);
	dev = open_path(im.path, BIO_OPEN_RDWR);
	ck_assert_int_eq(vmfs_volume_open(&dev, 1, &vol, &err), 0);
	vmfs_volume_lkm_region(vol, &im.g, &p.region);
	vmfs_volume_lkm_io(vol, &p.io);
	ck_assert_msg(!lkm_join(&p, &host, &err), "%s", err.msg);
	dev = open_path(im.path, 0);
	ck_assert_int_eq(fsck_check_devices(&dev, 1, NULL, &rep, &err), -EBUSY);
	ck_assert_ptr_nonnull(strstr(err.msg, "mounted"));
	ck_assert(!rep.complete);
	fsck_report_fini(&rep);
	dev = open_path(im.path, 0);
	ck_assert_int_eq(fsck_check_devices(&dev, 1, &force, &rep, &err), 0);
	expect_only(&rep, FSCK_HB_IN_USE, true);
	ck_assert_uint_eq(rep.hosts, 1);
	fsck_report_fini(&rep);
	ck_assert_int_eq(lkm_leave(host, &err), 0);
	ck_assert_int_eq(fsck_check(vol, NULL, &rep, &err), 0);
	expect_only(&rep, FSCK_CODES, false);
	fsck_report_fini(&rep);
	vmfs_volume_close(vol);
	image_close(&im);
}
END_TEST

/* ---- large ---- */

START_TEST(sixty_four_tebibytes)
{
	struct vmfs_format_params p = { .version = versions[_i], .label = "large" };
	struct bio_dev *dev;
	struct fsck_report rep;
	struct err err = { 0 };

	ck_assert_int_eq(bio_mem_open(64 * TIB, 512, &dev, &err), 0);
	ck_assert_msg(!vmfs_format(dev, &p, NULL, &err), "%s", err.msg);
	ck_assert_msg(!fsck_check_devices(&dev, 1, NULL, &rep, &err), "%s", err.msg);
	expect_only(&rep, FSCK_CODES, false);
	ck_assert(rep.complete);
	ck_assert_uint_eq(rep.fb.used, p.version == 6 ? 2527 : 899);    /* format/vmfs.md 11.2 */
	fsck_report_fini(&rep);
}
END_TEST

START_TEST(sectors_of_4096_bytes)
{
	struct vmfs_format_params p = { .version = 6, .label = "4Kn" };
	struct fsck_report rep;
	struct err err = { 0 };
	struct bio_dev *dev;

	ck_assert_int_eq(bio_mem_open(4 * GIB, 4096, &dev, &err), 0);
	ck_assert_msg(!vmfs_format(dev, &p, NULL, &err), "%s", err.msg);
	ck_assert_msg(!fsck_check_devices(&dev, 1, NULL, &rep, &err), "%s", err.msg);
	for (size_t i = 0; i < rep.num_problems; i++)
		printf("%s\n", rep.problems[i].text);
	expect_only(&rep, FSCK_CODES, false);
	ck_assert(rep.complete);
	fsck_report_fini(&rep);
}
END_TEST

/* Some ranges are skipped, one cannot be read, and the last ones are never asked for. */
START_TEST(read_ahead_gives_the_right_bytes_or_none)
{
	static uint8_t block[4096];
	struct fsck_ranges list = { 0 };
	struct vmfs_volume *vol;
	struct fsck_ahead *ahead;
	struct bio_dev *dev;

	setup(5);
	dev = open_path(im.path, BIO_OPEN_RDWR);
	ck_assert_int_eq(vmfs_volume_open(&dev, 1, &vol, NULL), 0);
	for (uint64_t i = 1; i < 80; i++) {
		memset(block, (int)i, sizeof(block));
		ck_assert_int_eq(vmfs_volume_write(vol, block, sizeof(block), i << 18, 0, NULL), 0);
		ck_assert_int_eq(fsck_ranges_add(&list, i == 20 ? vmfs_volume_bytes(vol) : i << 18, sizeof(block)), 0);
	}
	ck_assert_int_eq(fsck_ahead_start(vol, &list, &ahead), 0);
	for (uint64_t i = 1; i < 60; i += i < 30 ? 1 : 7) {
		const uint8_t *got = fsck_ahead_get(ahead, i == 20 ? vmfs_volume_bytes(vol) : (i << 18) + 96, 4000);

		memset(block, (int)i, sizeof(block));
		ck_assert(i == 20 ? !got : got && memcmp(got, block, 4000) == 0);
		ck_assert_ptr_null(fsck_ahead_get(ahead, (i << 18) + 96, 4001));
		ck_assert_ptr_null(fsck_ahead_get(ahead, (i - 1) << 18, 512));
	}
	fsck_ahead_stop(&ahead);
	vmfs_volume_close(vol);
	image_close(&im);
}
END_TEST

int main(void)
{
	Suite *s = suite_create("fsck");
	TCase *t = suite_case(s, "volume"), *large = suite_case(s, "large");
	const int n = (int)ARRAY_LEN(versions);

	tcase_add_loop_test(t, a_volume_on_two_devices, 0, n);
	tcase_add_loop_test(t, a_volume_that_is_mounted_here_is_refused, 0, n);
	tcase_add_test(t, read_ahead_gives_the_right_bytes_or_none);
	tcase_add_test(t, sectors_of_4096_bytes);
	tcase_add_loop_test(large, sixty_four_tebibytes, 0, n);
	return suite_run(s);
}
