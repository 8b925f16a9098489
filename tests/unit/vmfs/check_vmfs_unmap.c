/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Automatic unmapping of freed blocks. */
#include <limits.h>
#include <string.h>

#include "tests/lib/hosts.h"
#include "vmfs/mkfs/format.h"

#define NEVER_MS 600000u

static const struct vmfs_cred nobody;
static struct err err;
static uint8_t block[MIB];

static struct {
	_Atomic uint64_t bytes, largest, first_ns, last_ns;
	atomic_bool slow;
} unmaps;

static void on_request(void *ctx, const struct bio_trace_event *event)
{
	(void)ctx;
	if (event->op != BIO_DISCARD)
		return;
	unmaps.last_ns = clock_boot_ns();
	if (!unmaps.bytes)
		unmaps.first_ns = unmaps.last_ns;
	unmaps.largest = max_u64(unmaps.largest, event->len);
	unmaps.bytes += event->len;
	if (unmaps.slow)
		usleep(200000);
}

static void format(unsigned version)
{
	const struct vmfs_format_params params = { .version = version, .small = true };

	unmaps.bytes = unmaps.largest = 0;
	unmaps.slow = false;
	ok(bio_mem_open(LVM_DATA_OFF + 128 * MIB, 512, &hosts_mem, &err));
	ok(vmfs_format(hosts_mem, &params, NULL, &err));
}

/* Freed blocks wait in the queue for @delay_ms, or until the host leaves. */
static void join(unsigned host, unsigned rate, unsigned delay_ms)
{
	const struct vmfs_open_params params = { .flags = VMFS_OPEN_RDWR | VMFS_OPEN_SHARED | VMFS_OPEN_UNMAP,
						 .poll_ms = 1,
						 .commit_interval_ms = delay_ms,
						 .unmap_rate = rate };
	struct bio_dev *dev;

	ok(bio_mem_share(hosts_mem, &dev, &err));
	ok(bio_trace_open(dev, on_request, NULL, &hosts_dev[host], &err));
	ok(vmfs_open(&hosts_dev[host], 1, &params, &hosts_fs[host], &err));
	ok(vmfs_iget(hosts_fs[host], VMFS_ROOT_ID, 0, &hosts_dir[host], &err));
}

/* Returns how many of the @blocks fit. */
static unsigned write_file(unsigned host, const char *name, unsigned blocks)
{
	struct vmfs_inode *file;
	unsigned n = 0;

	memset(block, name[0], sizeof(block));
	ok(vmfs_create(hosts_dir[host], name, 0644, &nobody, &file, &err));
	while (n < blocks && vmfs_write(file, block, MIB, n * MIB, &err) == (ssize_t)MIB)
		n++;
	vmfs_iput(file, 1);
	ok(vmfs_sync(hosts_fs[host], &err));
	return n;
}

static void check_file(unsigned host, const char *name, unsigned blocks)
{
	struct vmfs_inode *file = hosts_in_root(host, name, false);

	for (unsigned n = 0; n < blocks; n++) {
		ck_assert_int_eq(vmfs_read(file, block, MIB, n * MIB, &err), MIB);
		ck_assert_msg(block[0] == (uint8_t)name[0] && block[MIB - 1] == block[0], "block %u of %s is lost", n,
			      name);
	}
	vmfs_iput(file, 1);
}

static void remove_file(unsigned host, const char *name)
{
	ok(vmfs_unlink(hosts_dir[host], name, &err));
	ok(vmfs_sync(hosts_fs[host], &err));
}

static void wait_for_unmaps(uint64_t bytes)
{
	while (unmaps.bytes < bytes)
		usleep(1000);
}

START_TEST(reallocated_blocks_are_not_unmapped)
{
	const unsigned user = _i & 1;
	unsigned freed;

	format(_i & 2 ? 5 : 6);
	join(0, 1000, NEVER_MS);
	join(1, 1000, NEVER_MS);
	freed = write_file(0, "old", UINT_MAX);
	remove_file(0, "old");
	ck_assert_uint_eq(write_file(user, "new", 10), 10);
	ck_assert_uint_eq(unmaps.bytes, 0);
	hosts_leave(0);
	ck_assert_uint_ge(unmaps.bytes, (freed - 10) * MIB);
	ck_assert_uint_lt(unmaps.bytes, freed * MIB);
	check_file(1, "new", 10);
	hosts_leave(1);
	hosts_finish();
}
END_TEST

START_TEST(allocation_waits_for_an_unmap_in_flight)
{
	const unsigned user = _i & 1;
	unsigned freed;

	format(6);
	join(0, 1000, 5);
	if (_i)
		join(1, 1000, 5);
	freed = write_file(0, "old", UINT_MAX);
	unmaps.slow = true;
	remove_file(0, "old");
	wait_for_unmaps(1);
	ck_assert_uint_eq(write_file(user, "new", freed), freed);
	check_file(0, "new", freed);
	if (_i)
		hosts_leave(1);
	hosts_leave(0);
	hosts_finish();
}
END_TEST

START_TEST(the_rate_is_limited)
{
	format(6);
	join(0, 20, 5);
	write_file(0, "old", 15);
	remove_file(0, "old");
	wait_for_unmaps(15 * MIB);
	ck_assert_uint_le(unmaps.largest, 5 * MIB);
	ck_assert_uint_ge(unmaps.last_ns - unmaps.first_ns, 490000000);
	hosts_leave(0);
	hosts_finish();
}
END_TEST

START_TEST(the_volume_setting_applies_to_all_hosts)
{
	const enum vmfs_unmap_priority priority = _i ? VMFS_UNMAP_HIGH : VMFS_UNMAP_NONE;

	format(6);
	join(0, 0, NEVER_MS);
	join(1, 0, NEVER_MS);
	ok(vmfs_set_unmap(hosts_fs[1], priority, &err));
	write_file(0, "old", 4);
	remove_file(0, "old");
	hosts_leave(0);
	ck_assert_uint_eq(unmaps.bytes, _i ? 4 * MIB : 0);
	hosts_leave(1);
	hosts_finish();
}
END_TEST

START_TEST(vmfs5_has_no_setting)
{
	format(5);
	join(0, 0, NEVER_MS);
	ck_assert_int_eq(vmfs_set_unmap(hosts_fs[0], VMFS_UNMAP_LOW, &err), -EOPNOTSUPP);
	write_file(0, "old", 4);
	remove_file(0, "old");
	hosts_leave(0);
	ck_assert_uint_eq(unmaps.bytes, 0);
	hosts_finish();
}
END_TEST

int main(void)
{
	Suite *s = suite_create("vmfs unmap");
	TCase *t = suite_case(s, "unmap");

	tcase_add_loop_test(t, reallocated_blocks_are_not_unmapped, 0, 4);
	tcase_add_loop_test(t, allocation_waits_for_an_unmap_in_flight, 0, 3);
	tcase_add_test(t, the_rate_is_limited);
	tcase_add_loop_test(t, the_volume_setting_applies_to_all_hosts, 0, 2);
	tcase_add_test(t, vmfs5_has_no_setting);
	return suite_run_together(s);
}
