/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The disk contract of doc/design.md at the back end, for each VMFS version, LUN sector size and kind of disk. */
#include <semaphore.h>
#include <string.h>

#include "common/checked.h"
#include "common/le.h"
#include "common/mem.h"
#include "mount/vdisk/streams.h"
#include "mount/vdisk/vdisk_chain.h"
#include "tests/lib/keep.h"
#include "tests/lib/rnd.h"
#include "tests/lib/suite.h"
#include "vmfs/mkfs/format.h"

#define KB ((uint64_t)1 << 10)
#define MB (KB << 10)
#define DISK (32 * MB)
#define OLD_DATA (3 * MB) /* at the start of the base disk */
#define DEPTH 8u
#define BASE "/d.vmdk"
#define ok(call) ck_assert_msg((call) == 0, "%s", err.msg)

static const struct kind {
	unsigned version, lun_sector;
	enum snap_format top;
} kinds[] = {
	{ 5, 512, SNAP_F_THIN },     { 5, 512, SNAP_F_ZEROEDTHICK }, { 5, 512, SNAP_F_COWD },
	{ 6, 512, SNAP_F_SESPARSE }, { 6, 4096, SNAP_F_THIN },	     { 6, 4096, SNAP_F_ZEROEDTHICK },
	{ 6, 4096, SNAP_F_COWD },    { 6, 4096, SNAP_F_SESPARSE },
};

static struct err err;
static struct bio_dev *dev;
static struct vmfs_fs *fs;
static struct snap_store *store;
static struct snap_disk *chain;
static struct vdisk *disk;
static struct vdisk_queue queue;
static struct vdisk_req requests[DEPTH];
static struct iovec iov[DEPTH];
static sem_t woken;
static const char *top;
static alignas(4096) uint8_t expected[DISK], found[DISK];
static uint64_t rng = 1;

static void on_wake(void *ctx)
{
	sem_post(ctx);
}

static void on_done(struct vdisk_req *r, int result)
{
	(void)r;
	ck_assert_int_eq(result, 0);
}

static void mount_volume(void)
{
	ok(keep_vmfs_open(dev, &(struct vmfs_open_params){ .flags = VMFS_OPEN_RDWR }, &fs, &err));
	ok(snap_store_vmfs(fs, NULL, &store, &err));
}

static void create(const struct kind *k)
{
	const bool delta = k->top == SNAP_F_COWD || k->top == SNAP_F_SESPARSE;
	const struct snap_create_params p = { .bytes = DISK, .format = delta ? SNAP_F_THIN : k->top };
	MEM_AUTO char *child = NULL;
	struct bio_dev *medium;

	ok(bio_mem_open(4096 * MB, k->lun_sector, &medium, &err));
	ok(vmfs_format(medium, &(struct vmfs_format_params){ .version = k->version }, NULL, &err));
	ok(bio_crash_open(medium, &dev, &err));
	mount_volume();
	ok(snap_disk_create(store, BASE, &p, &err));
	ok(snap_track(store, BASE, true, &err));
	ok(snap_disk_open(store, BASE, SNAP_OPEN_WRITE, &chain, &err));
	memset(expected, 0, DISK);
	rnd_fill(1, expected, OLD_DATA);
	ok(snap_disk_write(chain, expected, OLD_DATA, 0, &err));
	ok(snap_disk_close(chain, &err));
	top = delta ? "/d-000001.vmdk" : BASE;
	if (delta)
		ok(snap_snapshot(store, BASE, &(struct snap_snapshot_params){ .format = k->top }, &child, &err));
}

static void serve(void)
{
	ok(snap_disk_open(store, top, SNAP_OPEN_WRITE, &chain, &err));
	ok(vdisk_chain_open(chain, NULL, &(struct vdisk_chain_params){ .fs = fs }, &disk, &err));
	sem_init(&woken, 0, 0);
	ok(vdisk_queue_open(disk, DEPTH, on_wake, &woken, &queue, &err));
	for (unsigned i = 0; i < DEPTH; i++)
		requests[i] = (struct vdisk_req){ .done = on_done, .priv = mem_zalloc(disk->ops->req_bytes) };
}

static void drain(void)
{
	while (queue.inflight)
		if (!vdisk_poll(&queue))
			sem_wait(&woken);
}

static void submit(enum vdisk_op op, uint64_t off, uint64_t len)
{
	struct vdisk_req *r;

	if (queue.inflight == DEPTH)
		drain();
	r = &requests[queue.inflight];
	r->op = op;
	r->flags = VDISK_UNMAP;
	r->off = off;
	r->len = len;
	r->iov = &iov[queue.inflight];
	r->iovcnt = 1;
	*r->iov = (struct iovec){ expected + off, len };
	if (op == VDISK_WRITE)
		rnd_fill(rnd(&rng), expected + off, len);
	if (op == VDISK_WRITE_ZEROES)
		memset(expected + off, 0, len);
	ck_assert_int_eq(vdisk_submit(&queue, r), 0);
}

static void write_stream(uint64_t off, uint64_t len, unsigned count)
{
	for (unsigned i = 0; i < count; i++)
		submit(VDISK_WRITE, off + i * len, len);
	drain();
}

/* Cuts the power, and compares the disk afterwards. */
static void crash_and_compare(void)
{
	drain();
	bio_crash_cut_after(dev, 0);
	(void)bio_write_zeroes(dev, 4095 * MB, 4096, 0, NULL);
	vdisk_queue_close(&queue);
	vdisk_close(disk);
	for (unsigned i = 0; i < DEPTH; i++)
		mem_free(requests[i].priv);
	snap_store_close(store);
	(void)vmfs_close(fs, NULL);
	ok(bio_crash_cut(dev, rnd(&rng), false, &err));
	mount_volume();
	ok(snap_disk_open(store, top, 0, &chain, &err));
	ok(snap_disk_read(chain, found, DISK, 0, &err));
	ok(snap_disk_verify(chain, NULL, &err));
	ok(snap_disk_close(chain, &err));
	for (uint64_t off = 0; off < DISK; off += 512)
		if (memcmp(found + off, expected + off, 512) != 0)
			ck_abort_msg("the sector at %llu is wrong", (unsigned long long)off);
}

static void finish(void)
{
	snap_store_close(store);
	ok(vmfs_close(fs, &err));
	bio_close(dev);
}

static uint64_t allocated(void)
{
	struct snap_link_info link;
	struct vmfs_inode *inode;
	struct vmfs_attr a;

	drain();
	ok(snap_disk_link(chain, snap_disk_nlinks(chain) - 1, &link, &err));
	ok(vmfs_path_lookup(fs, link.extent_file, true, &inode, &err));
	ok(vmfs_getattr(inode, &a, &err));
	vmfs_iput(inode, 1);
	return a.allocated_bytes;
}

static bool has_changed(const char *id, uint64_t from)
{
	uint64_t len = DISK - from;
	bool changed;

	ok(snap_changed(chain, id, from, &len, &changed, &err));
	return changed || len != DISK - from;
}

START_TEST(unflushed_writes_survive_a_power_cut)
{
	create(&kinds[_i]);
	serve();
	write_stream(512, 32 * KB, 64);
	write_stream(20 * MB - KB, 512, 40);
	crash_and_compare();
	serve();
	write_stream(5 * MB, 64 * KB, 64);
	for (uint64_t i = 0; i < 16; i++)
		submit(i % 3 ? VDISK_WRITE : VDISK_WRITE_ZEROES, i * MB + rnd(&rng) % 1024 * 512, (1 + i) * 1536);
	crash_and_compare();
	finish();
}
END_TEST

START_TEST(allocating_ahead_is_no_change)
{
	char id[SNAP_CHANGE_ID];

	create(&kinds[_i]);
	serve();
	write_stream(2 * MB + 512, 512, 1);
	ok(snap_change_id(chain, id, &err));
	ck_assert(snap_disk_is_first_write(chain, MB, 8 * MB));
	ck_assert_uint_eq(snap_disk_allocate_ahead(chain, MB, 8 * MB), 8 * MB);
	ck_assert(!snap_disk_is_first_write(chain, MB, 8 * MB));
	ck_assert(!has_changed(id, 0));
	write_stream(6 * MB, 512, 1);
	ck_assert(has_changed(id, 6 * MB));
	crash_and_compare();
	finish();
}
END_TEST

/* No request waits for this allocation, and a direct write makes only its own data durable. */
START_TEST(direct_writes_to_space_allocated_ahead_survive)
{
	create(&kinds[_i]);
	for (uint64_t off = 2 * MB; off < 8 * MB; off += 2 * MB) {
		serve();
		for (int i = 0; i < 4; i++) /* the first overwrites set up the direct path */
			write_stream(off, 4 * KB, 1);
		submit(VDISK_WRITE_ZEROES, off + MB, MB); /* sets the CBT marks */
		drain();
		ck_assert_uint_eq(snap_disk_allocate_ahead(chain, off + MB, MB), MB);
		ck_assert_int_eq(snap_disk_place(chain, off + MB, 64 * KB, true, &(struct snap_place){ 0 }), 0);
		write_stream(off + MB, 64 * KB, 1);
		crash_and_compare();
	}
	finish();
}
END_TEST

START_TEST(discards_and_zeroes_keep_the_provisioning)
{
	const enum snap_format format = kinds[_i].top;
	char id[SNAP_CHANGE_ID];
	uint64_t before;

	create(&kinds[_i]);
	serve();
	write_stream(0, 4 * KB, 1);
	ok(snap_change_id(chain, id, &err));
	before = allocated();
	submit(VDISK_DISCARD, 512, DISK - KB);
	ck_assert_uint_eq(allocated(), format == SNAP_F_THIN ? MB : before);
	ck_assert(!has_changed(id, OLD_DATA));
	submit(VDISK_WRITE_ZEROES, 0, DISK);
	if (format == SNAP_F_THIN)
		ck_assert_uint_eq(allocated(), 0);
	else if (format == SNAP_F_ZEROEDTHICK)
		ck_assert_uint_eq(allocated(), DISK);
	else
		ck_assert_uint_le(allocated(), before + OLD_DATA);
	crash_and_compare();
	finish();
}
END_TEST

static const struct table {
	uint32_t gpt_at, mbr_start, data_at, sector;
} tables[] = {
	{ 4096, 1, 0, 4096 }, { 512, 1, 0, 512 }, { 0, 256, MB, 4096 }, { 0, 256, 128 * KB, 512 }, { 0, 2048, MB, 512 },
};

START_TEST(a_partition_table_keeps_its_sector_size)
{
	const struct table *t = &tables[_i];
	uint32_t sector;

	create(&kinds[ARRAY_LEN(kinds) - 1]);
	memset(expected, 0, OLD_DATA);
	strcpy((char *)expected + t->gpt_at, "EFI PART");
	le32_put(expected + 454, t->mbr_start);
	le16_put(expected + 510, 0xAA55);
	expected[t->data_at + KB] = 1;
	ok(snap_disk_open(store, top, SNAP_OPEN_WRITE, &chain, &err));
	ok(snap_disk_write(chain, expected, OLD_DATA, 0, &err));
	ok(snap_disk_detect_sector_size(chain, &sector, &err));
	ck_assert_uint_eq(sector, t->sector);
	ok(snap_disk_close(chain, &err));
	ok(snap_disk_open(store, BASE, 0, &chain, &err));
	ok(snap_disk_sector_size(chain, &sector, &err));
	ck_assert_uint_eq(sector, t->sector);
	ok(snap_disk_close(chain, &err));
	finish();
}
END_TEST

/* Writes 64 KiB every @stride bytes and @pause_ns, among scattered writes.  Returns how far allocations got ahead. */
static uint64_t greatest_lead(uint64_t stride, uint64_t pause_ns)
{
	struct streams s = { .mutex = PTHREAD_MUTEX_INITIALIZER };
	struct streams_step step;
	uint64_t lead = 0;

	for (uint64_t i = 0; i < 4096; i++) {
		const uint64_t end = i * stride + 64 * KB;

		streams_note_write(&s, i * stride, 64 * KB);
		streams_note_first_write(&s, i * stride);
		for (int k = 0; k < 4; k++)
			streams_note_write(&s, (4096 + rnd(&rng) % 4096) * MB, 4 * KB);
		while (streams_next_step(&s, i * pause_ns, &step)) {
			lead = max_u64(lead, step.off + step.len - end);
			ck_assert_uint_le(lead, end / 2);
			streams_end_step(&s, i * pause_ns, &step, step.len);
		}
	}
	return lead;
}

START_TEST(only_a_fast_dense_stream_gets_far_ahead)
{
	ck_assert_uint_eq(greatest_lead(64 * KB, 100000), STREAMS_MAX_AHEAD_BYTES);
	ck_assert_uint_eq(greatest_lead(64 * KB, 100000000), 2 * MB);
	ck_assert_uint_eq(greatest_lead(128 * KB, 100000), 0);
}
END_TEST

int main(void)
{
	Suite *s = suite_create("contract");
	TCase *c = suite_case(s, "contract");

	tcase_add_loop_test(c, unflushed_writes_survive_a_power_cut, 0, ARRAY_LEN(kinds));
	tcase_add_loop_test(c, allocating_ahead_is_no_change, 0, ARRAY_LEN(kinds));
	tcase_add_loop_test(c, direct_writes_to_space_allocated_ahead_survive, 0, ARRAY_LEN(kinds));
	tcase_add_loop_test(c, discards_and_zeroes_keep_the_provisioning, 0, ARRAY_LEN(kinds));
	tcase_add_loop_test(c, a_partition_table_keeps_its_sector_size, 0, ARRAY_LEN(tables));
	tcase_add_test(c, only_a_fast_dense_stream_gets_far_ahead);
	return suite_run_together(s);
}
