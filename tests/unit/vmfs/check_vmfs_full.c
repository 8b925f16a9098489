/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* A volume without a free block, and a thin LUN without free space. */
#include <pthread.h>
#include <string.h>

#include "tests/lib/hosts.h"
#include "tests/lib/keep.h"
#include "tests/lib/shadow_cmp.h"
#include "vmfs/admin/clear_hosts.h"
#include "vmfs/admin/stats.h"
#include "vmfs/mkfs/format.h"
#include "vmfs/ondisk/fmt_journal.h"

#define MAX_HOSTS 16

static const struct vmfs_cred nobody;
static const struct vmfs_open_params shared = { .flags = VMFS_OPEN_RDWR | VMFS_OPEN_SHARED, .poll_ms = 1 };
static const struct vmfs_open_params exclusive = { .flags = VMFS_OPEN_RDWR | VMFS_OPEN_NO_COMMIT_THREAD };
static struct err err;

static void format(unsigned version, unsigned sector, uint64_t bytes)
{
	const struct vmfs_format_params params = { .version = version, .small = true };

	ok(bio_mem_open(LVM_DATA_OFF + bytes, sector, &hosts_mem, &err));
	ok(vmfs_format(hosts_mem, &params, NULL, &err));
}

static int try_join(const struct vmfs_open_params *params, struct vmfs_fs **fs)
{
	struct bio_dev *dev;
	int rc;

	ok(bio_mem_share(hosts_mem, &dev, &err));
	rc = vmfs_open(&dev, 1, params, fs, &err);
	if (rc)
		bio_close(dev);
	return rc;
}

static struct vmfs_fs *join(const struct vmfs_open_params *params)
{
	struct vmfs_fs *fs;

	ok(try_join(params, &fs));
	return fs;
}

static struct vmfs_inode *create(struct vmfs_fs *fs, const char *name)
{
	struct vmfs_inode *root, *file;

	ok(vmfs_iget(fs, VMFS_ROOT_ID, 0, &root, &err));
	ok(vmfs_create(root, name, 0644, &nobody, &file, &err));
	vmfs_iput(root, 1);
	return file;
}

static void remove_file(struct vmfs_fs *fs, const char *name)
{
	struct vmfs_inode *root;

	ok(vmfs_iget(fs, VMFS_ROOT_ID, 0, &root, &err));
	ok(vmfs_unlink(root, name, &err));
	vmfs_iput(root, 1);
}

static uint64_t free_blocks(struct vmfs_fs *fs)
{
	struct vmfs_statfs st;

	ok(vmfs_statfs(fs, &st, &err));
	return st.blocks_free;
}

static void fill(struct vmfs_fs *fs, const char *name)
{
	struct vmfs_inode *file = create(fs, name);

	ck_assert_int_eq(vmfs_fallocate(file, VMFS_FALLOC_KEEP_SIZE, 0, fs->g.volume_bytes, NULL, &err), -ENOSPC);
	vmfs_iput(file, 1);
	ok(vmfs_sync(fs, &err));
	ck_assert_uint_eq(free_blocks(fs), 0);
}

static bool on_spare(struct vmfs_fs *fs)
{
	struct vmfs_fs_info info;

	vmfs_get_info(fs, &info);
	return info.spare_journal;
}

/* Leaves an unlinked file in the journal's orphan table. */
static void crash_with_orphan(struct vmfs_fs *fs)
{
	struct vmfs_inode *file = create(fs, "open");

	remove_file(fs, "open");
	ok(vmfs_sync(fs, &err));
	md_abandon(fs->md);
	vmfs_iput(file, 1);
	vmfs_abandon(fs);
}

/* VMFS-6 volumes of this size have 4 journal blocks. */
START_TEST(hosts_join_until_the_spares_run_out)
{
	static const struct {
		unsigned version, sector;
		int hosts;
	} cases[] = { { 5, 512, 1 + 9 }, { 6, 512, 4 + 9 }, { 6, 4096, 4 + 3 } };
	struct vmfs_fs *fs[MAX_HOSTS], *one_more;
	const int n = cases[_i].hosts;

	format(cases[_i].version, cases[_i].sector, 128 * MIB);
	fs[0] = join(&shared);
	fill(fs[0], "fill");
	for (int i = 1; i < n; i++)
		fs[i] = join(&shared);
	ck_assert(!on_spare(fs[0]) && on_spare(fs[n - 1]));
	ck_assert_int_eq(try_join(&shared, &one_more), -ENOSPC);
	ck_assert_ptr_nonnull(strstr(err.msg, "no unused spare journal"));
	ck_assert_int_eq(hosts_slots_in_use(fs[0]), n);
	ok(vmfs_close(fs[n - 1], &err));
	fs[n - 1] = join(&shared);
	vmfs_iput(create(fs[n - 1], "empty"), 1);
	ok(vmfs_sync(fs[n - 1], &err));

	/* Every journal is now a dead host's. */
	for (int i = 0; i < n; i++)
		vmfs_abandon(fs[i]);
	fs[0] = join(&shared);
	ck_assert_int_eq(hosts_slots_in_use(fs[0]), 1);
	remove_file(fs[0], "fill");
	remove_file(fs[0], "empty");
	ok(vmfs_close(fs[0], &err));
	hosts_finish();
}
END_TEST

static uint64_t volume_lock_off;
static atomic_bool first_has_replayed, second_has_lock;

static void stall_first(void *ctx, const struct bio_trace_event *ev)
{
	(void)ctx;
	if (ev->off != volume_lock_off || ev->op != BIO_READ)
		return;
	first_has_replayed = true;
	while (!second_has_lock)
		usleep(1000);
}

static void watch_second(void *ctx, const struct bio_trace_event *ev)
{
	(void)ctx;
	if (ev->off == volume_lock_off && ev->op == BIO_COMPARE_WRITE)
		second_has_lock = true;
}

static void *join_traced(void *first)
{
	struct bio_dev *lower, *dev;
	struct vmfs_fs *fs;

	ok(bio_mem_share(hosts_mem, &lower, &err));
	ok(bio_trace_open(lower, first ? stall_first : watch_second, NULL, &dev, &err));
	ok(vmfs_open(&dev, 1, &shared, &fs, &err));
	return fs;
}

/* The first host recovers the dead ones, whose cluster lock the second needs while it has the volume lock. */
START_TEST(two_hosts_mount_at_once_after_a_power_loss)
{
	struct vmfs_fs *fs[2];
	struct vmfs_inode *file;
	pthread_t thread;

	format(5, 512, 128 * MIB);
	for (int i = 0; i < 2; i++)
		fs[i] = join(&shared);
	volume_lock_off = LVM_DATA_OFF + turn_lock_voff(fs[0]);
	file = create(fs[0], "busy");
	ck_assert_int_eq(vmfs_fallocate(file, 0, 0, _i ? GIB : MIB, NULL, &err), _i ? -ENOSPC : 0);
	vmfs_iput(file, 1);
	ok(vmfs_sync(fs[0], &err));
	for (int i = 0; i < 2; i++)
		vmfs_abandon(fs[i]);
	ck_assert(!pthread_create(&thread, NULL, join_traced, fs));
	while (!first_has_replayed)
		usleep(1000);
	fs[1] = join_traced(NULL);
	ck_assert(!pthread_join(thread, (void **)&fs[0]));
	ck_assert_int_eq(hosts_slots_in_use(fs[0]), 2);
	for (int i = 0; i < 2; i++)
		ok(vmfs_close(fs[i], &err));
	hosts_finish();
}
END_TEST

static void put_in_spares(uint8_t byte)
{
	alignas(4096) uint8_t sector[512];

	memset(sector, byte, sizeof(sector));
	for (unsigned i = 0; jnl_spare_voff(i, 512); i++)
		ok(bio_pwrite(hosts_mem, sector, 512, LVM_DATA_OFF + jnl_spare_voff(i, 512) + 65536, 0, &err));
}

START_TEST(unknown_bytes_in_a_spare_are_kept)
{
	struct vmfs_fs *fs, *second;

	format(5, 512, 128 * MIB);
	put_in_spares(0x55);
	fs = join(&shared);
	fill(fs, "fill");
	ck_assert_int_eq(try_join(&shared, &second), -ENOSPC);
	crash_with_orphan(fs);
	fs = join(&shared);
	ck_assert(!on_spare(fs));
	ok(vmfs_close(fs, &err));
	put_in_spares(0);
	hosts_finish();
}
END_TEST

enum dead { IN_BLOCK, WITH_ORPHAN, IN_SPARE, NOT_FULL };

static uint32_t last_uid;

static void prepare_dead_host(enum dead how)
{
	struct vmfs_fs *fs = join(how == IN_SPARE ? &shared : &exclusive), *first = fs;
	struct vmfs_attr attr = { 0 };
	struct vmfs_inode *file;

	if (how != NOT_FULL)
		fill(fs, "fill");
	if (how == IN_SPARE) {
		fs = join(&shared);
		ok(vmfs_close(first, &err));
		file = create(fs, "rest"); /* takes the block that was the first host's journal */
		ok(vmfs_fallocate(file, 0, 0, MIB, NULL, &err));
		vmfs_iput(file, 1);
	}
	/* The last two batches change the same sector, under a lock that recovery does not take.  The newer one is in
	 * the first half. */
	file = create(fs, "last");
	do {
		last_uid = ++attr.uid;
		ok(vmfs_setattr(file, VMFS_SET_UID, &attr, &err));
		ok(vmfs_sync(fs, &err));
	} while (last_uid < 3 || md_durable_seq(fs->md) % 2);
	vmfs_iput(file, 1);
	if (how == WITH_ORPHAN)
		crash_with_orphan(fs);
	else
		vmfs_abandon(fs);
}

static void check_recovered(struct bio_dev *dev)
{
	struct vmfs_inode *file;
	struct vmfs_attr attr;
	struct vmfs_fs *fs;
	char why[CMP_WHY];

	ok(keep_vmfs_open(dev, &exclusive, &fs, &err));
	ck_assert_int_eq(hosts_slots_in_use(fs), 1);
	ok(vmfs_path_lookup(fs, "/last", false, &file, &err));
	ok(vmfs_getattr(file, &attr, &err));
	ck_assert_uint_eq(attr.uid, last_uid);
	vmfs_iput(file, 1);
	ok(vmfs_close(fs, &err));
	ck_assert_msg(fsck_silent_keep(dev, why) == 0, "%s", why);
}

/* The power fails again at every write of the recovery and of the unmount after it. */
START_TEST(recovery_survives_power_cuts)
{
	bool cut = true;

	format(5, 512, 64 * MIB);
	prepare_dead_host((enum dead)_i);
	for (uint64_t n = 0; cut; n++) {
		struct bio_dev *lower, *dev;
		struct vmfs_fs *fs;

		ok(bio_mem_share(hosts_mem, &lower, &err));
		ok(bio_crash_open(lower, &dev, &err));
		bio_crash_cut_after(dev, n / 2);
		if (!keep_vmfs_open(dev, &exclusive, &fs, &err)) {
			ck_assert_int_eq(on_spare(fs), _i == WITH_ORPHAN || _i == IN_SPARE);
			(void)vmfs_close(fs, &err);
		}
		cut = bio_crash_is_off(dev);
		ok(bio_crash_cut(dev, n, n % 2, &err));
		bio_crash_cut_after(dev, UINT64_MAX);
		check_recovered(dev);
		bio_close(dev);
	}
	bio_close(hosts_mem);
}
END_TEST

START_TEST(a_destroyed_slot_is_rebuilt_from_its_spare)
{
	const struct vmfs_clear_params params = { .still_ms = 1 };
	alignas(4096) uint8_t sector[512] = { 0 };
	struct vmfs_cleared cleared;
	struct vmfs_volume *vol;
	struct bio_dev *dev;
	struct vmfs_fs *fs;

	format(5, 512, 64 * MIB);
	prepare_dead_host(IN_SPARE);
	fs = join(NULL);
	ck_assert_uint_eq(fs->onlook.n, 1);
	ok(bio_pwrite(hosts_mem, sector, 512, LVM_DATA_OFF + fs->onlook.host[0].h.hb.addr, 0, &err));
	ok(vmfs_close(fs, &err));
	ok(bio_mem_share(hosts_mem, &dev, &err));
	ok(vmfs_volume_open(&dev, 1, &vol, &err));
	ok(vmfs_clear_hosts(vol, &params, &cleared, &err));
	vmfs_volume_close(vol);
	hosts_finish();
}
END_TEST

/* At these sizes the blocks of .fbb.sf hold no further cluster header. */
START_TEST(a_full_volume_grows)
{
	const struct vmfs_format_params params = { .version = _i ? 6 : 5 };
	const uint64_t blocks = _i ? 57344 : 192000;
	struct vmfs_grow_result grown;
	struct bio_dev *dev, *part;
	struct vmfs_inode *file;
	struct vmfs_fs *fs;

	ok(bio_mem_open(LVM_DATA_OFF + (blocks + 1024) * MIB, 512, &hosts_mem, &err));
	ok(bio_mem_share(hosts_mem, &dev, &err));
	ok(bio_slice_open(dev, 0, LVM_DATA_OFF + blocks * MIB, &part, &err));
	ok(vmfs_format(part, &params, NULL, &err));
	bio_close(part);
	fs = join(&exclusive);
	fill(fs, "fill");
	ck_assert_uint_eq(fs->fbb.nblocks, 1);
	ok(vmfs_grow(fs, &(struct vmfs_grow_params){ 0 }, &grown, &err));
	ck_assert_uint_eq(fs->fbb.nblocks, 2);
	ck_assert_uint_eq(free_blocks(fs), 1023);
	file = create(fs, "more");
	ok(vmfs_fallocate(file, 0, 0, 1023 * MIB, NULL, &err));
	vmfs_iput(file, 1);
	ok(vmfs_close(fs, &err));
	hosts_finish();
}
END_TEST

/* ---- a full LUN ---- */

static void join_faulty(unsigned i)
{
	const struct vmfs_open_params params = { .flags = shared.flags | VMFS_OPEN_WAIT_FULL,
						 .poll_ms = 1,
						 .commit_interval_ms = 5,
						 .beat_ms = 200,
						 .lease_ms = 3000 };
	struct bio_dev *dev;

	ok(bio_mem_share(hosts_mem, &dev, &err));
	ok(bio_fault_open(dev, &hosts_dev[i], &err));
	ok(vmfs_open(&hosts_dev[i], 1, &params, &hosts_fs[i], &err));
}

static void *make_directory(void *arg)
{
	hosts_dir[0] = hosts_in_root(0, "d", true);
	hosts_create(0, "f", 70);
	ok(vmfs_sync(hosts_fs[0], &err));
	return arg;
}

static void *remove_old(void *arg)
{
	remove_file(hosts_fs[0], "old");
	ok(vmfs_sync(hosts_fs[0], &err));
	return arg;
}

static bool is_paused(struct vmfs_fs *fs)
{
	struct lkm_status st;

	vmfs_host_status(fs, &st);
	return st.state == LKM_SUSPENDED && strstr(st.trouble, "the LUN is full");
}

START_TEST(metadata_waits_for_a_full_lun)
{
	static const enum bio_op ops[] = { BIO_WRITE, BIO_FLUSH };
	const struct bio_fault_plan full = { .op = ops[_i], .count = UINT64_MAX, .error = -ENOSPC };
	pthread_t thread;

	format(_i ? 6 : 5, 512, 128 * MIB);
	join_faulty(0);
	vmfs_iput(create(hosts_fs[0], "old"), 1);
	bio_fault_set(hosts_dev[0], &full);
	ck_assert(!pthread_create(&thread, NULL, remove_old, NULL));
	while (!is_paused(hosts_fs[0]) || bio_fault_hits(hosts_dev[0]) < 2)
		usleep(10000);
	bio_fault_set(hosts_dev[0], NULL);
	ck_assert(!pthread_join(thread, NULL));
	ck_assert(!is_paused(hosts_fs[0]));
	hosts_leave(0);
	hosts_finish();
}
END_TEST

/* A copy-on-write array refuses heartbeats too.  The host that resumes first must not fence the other. */
START_TEST(hosts_resume_after_refused_heartbeats)
{
	const struct bio_fault_plan full = { .op = BIO_COMPARE_WRITE, .count = UINT64_MAX, .error = -ENOSPC };
	struct lkm_status st;
	struct lkm_stats stats;
	pthread_t thread;

	format(6, 512, 128 * MIB);
	for (unsigned i = 0; i < 2; i++)
		join_faulty(i);
	for (unsigned i = 0; i < 2; i++)
		bio_fault_set(hosts_dev[i], &full);
	ck_assert(!pthread_create(&thread, NULL, make_directory, NULL));
	do {
		usleep(10000);
		lkm_status(hosts_fs[1]->host, &st);
	} while (st.good_age_ms < st.lease_ms + 3 * st.beat_ms);
	ck_assert(is_paused(hosts_fs[1]));
	for (unsigned i = 0; i < 2; i++) {
		bio_fault_set(hosts_dev[i], NULL);
		ok(vmfs_lease_check(hosts_fs[i], &err));
	}
	ck_assert(!pthread_join(thread, NULL));
	for (unsigned i = 0; i < 2; i++) {
		lkm_get_stats(hosts_fs[i]->host, &stats);
		ck_assert_uint_eq(stats.takeovers + stats.takeovers_failed, 0);
		hosts_leave(i);
	}
	hosts_finish();
}
END_TEST

int main(void)
{
	Suite *s = suite_create("vmfs full");
	TCase *t = suite_case(s, "spares");

	tcase_add_loop_test(t, hosts_join_until_the_spares_run_out, 0, 3);
	tcase_add_loop_test(t, two_hosts_mount_at_once_after_a_power_loss, 0, 2);
	tcase_add_test(t, unknown_bytes_in_a_spare_are_kept);
	tcase_add_test(t, a_destroyed_slot_is_rebuilt_from_its_spare);
	tcase_add_loop_test(t, a_full_volume_grows, 0, 2);
	t = suite_case(s, "cuts");
	tcase_add_loop_test(t, recovery_survives_power_cuts, IN_BLOCK, NOT_FULL + 1);
	t = suite_case(s, "lun");
	tcase_add_loop_test(t, metadata_waits_for_a_full_lun, 0, 2);
	tcase_add_test(t, hosts_resume_after_refused_heartbeats);
	return suite_run_together(s);
}
