/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* virtio-blk: what a driver asks for, what it gets, and what a hostile one gets. */
#include <stdlib.h>
#include <string.h>

#include "common/checked.h"
#include "common/le.h"
#include "common/mem.h"
#include "hv-core/hv-core.h"
#include "tests/lib/suite.h"
#include "tests/lib/fake/vring.h"

#define GPA 0x40000000ull
#define MEM (1u << 20)
#define HALF (MEM / 2)
#define GPA2 (GPA + HALF)               /* the second region, mapped elsewhere */
#define DISK (1u << 20)
#define RING 16u

static struct err err;
static uint8_t *mem;                    /* both regions, one after the other */
static struct gmem gm;
static struct vdisk *disk;
static struct vblk blk;
static struct vblk_queue q;
static struct vring vr;
static uint64_t heap;                   /* guest addresses from here on are free */
static int woken;

static void wake(void *ctx)
{
	(void)ctx;
	woken++;
}

static void ring_start(struct virtq_keep *keep, bool event_idx)
{
	heap = (vring_init(&vr, mem, GPA, GPA + 0x100, RING, event_idx) + 63) & ~63ull;
	q.vq = (struct virtq){ .mem = &gm, .size = RING, .desc = vring_at(&vr, vr.desc),
			       .avail = vring_at(&vr, vr.avail), .used = vring_at(&vr, vr.used),
			       .used_gpa = vr.used, .event_idx = event_idx, .indirect = true,
			       .keep = keep };
	ck_assert_int_eq(virtq_start(&q.vq, 0), 0);
}

static void begin(bool read_only)
{
	mem = mem_aligned(4096, MEM);
	gm = (struct gmem){ 0 };
	ck_assert_int_eq(gmem_add(&gm, GPA, HALF, 0x7f0000000000, mem), 0);
	ck_assert_int_eq(gmem_add(&gm, GPA2, HALF, 0x7f8000000000, mem + HALF), 0);
	ck_assert_int_eq(vdisk_mem_open(DISK, 512, read_only, &disk, &err), 0);
	blk = (struct vblk){ .disk = disk, .nqueues = 1, .id = "a-disk" };
	blk.features = vblk_features(&blk);
	ck_assert_int_eq(vblk_queue_open(&blk, RING, wake, NULL, &q, &err), 0);
	ring_start(NULL, false);
	woken = 0;
}

static void setup(void)
{
	begin(false);
}

static void teardown(void)
{
	ck_assert_uint_eq(q.inflight, 0);
	ck_assert_uint_eq(q.taken, q.answered);
	vblk_queue_close(&q);
	vdisk_close(disk);
	mem_free(mem);
}

static uint64_t guest_alloc(uint64_t n)
{
	uint64_t at = heap;

	heap += (n + 63) & ~63ull;
	ck_assert_uint_lt(heap, GPA + MEM);
	return at;
}

static uint64_t guest_head(uint32_t type, uint64_t sector)
{
	uint64_t h = guest_alloc(16);

	le32_put(vring_at(&vr, h), type);
	le32_put(vring_at(&vr, h) + 4, 0);
	le64_put(vring_at(&vr, h) + 8, sector);
	return h;
}

/* Offer head, data and status as descriptors 0, 1, 2.  Returns where the status will be. */
static uint64_t offer(uint32_t type, uint64_t sector, uint64_t data, uint32_t len, bool to_guest)
{
	uint64_t h = guest_head(type, sector), s = guest_alloc(1);

	*vring_at(&vr, s) = 0xEE;
	vring_desc(&vr, vr.desc, 0, h, 16, VR_NEXT, len ? 1 : 2);
	vring_desc(&vr, vr.desc, 1, data, len, (uint16_t)(VR_NEXT | (to_guest ? VR_WRITE : 0)), 2);
	vring_desc(&vr, vr.desc, 2, s, 1, VR_WRITE, 0);
	vring_offer(&vr, 0);
	return s;
}

static uint8_t ask_for(uint32_t type, uint64_t sector, uint64_t data, uint32_t len, bool to_guest,
		       uint32_t *used)
{
	uint64_t s = offer(type, sector, data, len, to_guest);
	uint32_t id;

	ck_assert_int_eq(vblk_queue_run(&q), 1);
	vblk_queue_poll(&q);
	ck_assert(vring_take(&vr, &id, used));
	ck_assert_uint_eq(id, 0);
	return *vring_at(&vr, s);
}

static uint8_t ask(uint32_t type, uint64_t sector, uint64_t data, uint32_t len, bool to_guest)
{
	uint32_t used;

	return ask_for(type, sector, data, len, to_guest, &used);
}

/* ---- memory ---- */

START_TEST(memory_is_what_the_table_says)
{
	struct iovec iov[4];
	struct gmem_region r;
	uint64_t gpa;
	int n = 0;

	ck_assert_ptr_eq(gmem_at(&gm, GPA + 5, 10), mem + 5);
	ck_assert_ptr_null(gmem_at(&gm, GPA - 1, 1));
	ck_assert_ptr_null(gmem_at(&gm, GPA2 - 1, 2));
	ck_assert_ptr_null(gmem_at(&gm, GPA + MEM, 1));
	ck_assert_ptr_null(gmem_at(&gm, UINT64_MAX, 2));
	ck_assert_ptr_eq(gmem_at_user(&gm, 0x7f8000000010, 16, &gpa), mem + HALF + 16);
	ck_assert_uint_eq(gpa, GPA2 + 16);
	ck_assert_ptr_null(gmem_at_user(&gm, GPA, 1, &gpa));
	/* across two regions: two pieces */
	ck_assert_int_eq(gmem_iov(&gm, GPA2 - 100, 300, iov, &n, 4), 0);
	ck_assert_int_eq(n, 2);
	ck_assert_uint_eq(iov[0].iov_len, 100);
	ck_assert_uint_eq(iov[1].iov_len, 200);
	ck_assert_int_eq(gmem_iov(&gm, GPA2 - 100, 300, iov, &n, 3), -E2BIG);
	n = 0;
	ck_assert_int_eq(gmem_iov(&gm, GPA + MEM - 1, 2, iov, &n, 4), -EFAULT);
	ck_assert_int_eq(gmem_iov(&gm, UINT64_MAX - 1, 4, iov, &n, 4), -EFAULT);
	/* what can't be */
	ck_assert_int_eq(gmem_add(&gm, GPA2 + HALF - 1, 10, 0, mem), -EINVAL);
	ck_assert_int_eq(gmem_add(&gm, UINT64_MAX, 2, 0, mem), -EINVAL);
	ck_assert_int_eq(gmem_add(&gm, 0, 0, 0, mem), -EINVAL);
	ck_assert_int_eq(gmem_remove(&gm, GPA, HALF - 1, &r), -ENOENT);
	ck_assert_int_eq(gmem_remove(&gm, GPA, HALF, &r), 0);
	ck_assert_ptr_null(gmem_at(&gm, GPA, 1));
	ck_assert_ptr_nonnull(gmem_at(&gm, GPA2, 1));
}
END_TEST

/* ---- requests ---- */

START_TEST(what_is_written_is_read)
{
	uint64_t a = guest_alloc(4096), b = guest_alloc(4096);
	uint32_t used;

	memset(vring_at(&vr, a), 0x5A, 4096);
	ck_assert_int_eq(ask_for(VBLK_T_OUT, 8, a, 4096, false, &used), VBLK_S_OK);
	ck_assert_uint_eq(used, 1);
	ck_assert_int_eq(ask_for(VBLK_T_IN, 8, b, 4096, true, &used), VBLK_S_OK);
	ck_assert_uint_eq(used, 4097);
	ck_assert_int_eq(memcmp(vring_at(&vr, a), vring_at(&vr, b), 4096), 0);
	ck_assert_int_eq(ask(VBLK_T_IN, 16, b, 512, true), VBLK_S_OK);
	ck_assert_uint_eq(*vring_at(&vr, b), 0);
	ck_assert_int_eq(ask(VBLK_T_FLUSH, 0, 0, 0, false), VBLK_S_OK);
	ck_assert_int_eq(ask(77, 0, 0, 0, false), VBLK_S_UNSUPP);
}
END_TEST

START_TEST(the_id_fits_what_there_is)
{
	uint64_t a = guest_alloc(64);
	uint32_t used;

	memset(vring_at(&vr, a), 0xEE, 64);
	ck_assert_int_eq(ask_for(VBLK_T_GET_ID, 0, a, 20, true, &used), VBLK_S_OK);
	ck_assert_str_eq((char *)vring_at(&vr, a), "a-disk");
	ck_assert_uint_eq(used, 21);
	ck_assert_uint_eq(vring_at(&vr, a)[20], 0xEE);
	memset(vring_at(&vr, a), 0xEE, 64);
	ck_assert_int_eq(ask(VBLK_T_GET_ID, 0, a, 3, true), VBLK_S_OK);
	ck_assert_int_eq(memcmp(vring_at(&vr, a), "a-d\xEE", 4), 0);
}
END_TEST

START_TEST(beyond_the_end_is_an_error_and_touches_nothing)
{
	static const struct { uint64_t sector; uint32_t len; } bad[] = {
		{ DISK / 512, 512 }, { DISK / 512 - 1, 1024 }, { UINT64_MAX, 512 },
		{ UINT64_MAX / 512, 1024 }, { 0, 511 }, { 0, 513 }, { 0, 0 },
	};
	static const uint8_t zeroes[512];
	uint64_t a = guest_alloc(4096);

	for (size_t i = 0; i < ARRAY_LEN(bad); i++) {
		memset(vring_at(&vr, a), 0xEE, 4096);
		ck_assert_int_eq(ask(VBLK_T_OUT, bad[i].sector, a, bad[i].len, false), VBLK_S_IOERR);
		ck_assert_int_eq(ask(VBLK_T_IN, bad[i].sector, a, bad[i].len, true), VBLK_S_IOERR);
		ck_assert_uint_eq(*vring_at(&vr, a), 0xEE);
	}
	for (uint64_t s = 0; s < DISK / 512; s++) {
		ck_assert_int_eq(ask(VBLK_T_IN, s, a, 512, true), VBLK_S_OK);
		ck_assert_int_eq(memcmp(vring_at(&vr, a), zeroes, 512), 0);
		heap = a + 4096;
	}
}
END_TEST

static uint64_t ranges(uint64_t s0, uint32_t n0, uint32_t f0, uint64_t s1, uint32_t n1)
{
	uint64_t a = guest_alloc(32);
	uint8_t *p = vring_at(&vr, a);

	le64_put(p, s0);
	le32_put(p + 8, n0);
	le32_put(p + 12, f0);
	le64_put(p + 16, s1);
	le32_put(p + 24, n1);
	le32_put(p + 28, f0);
	return a;
}

START_TEST(zeroes_and_discards)
{
	uint64_t a = guest_alloc(16384), b = guest_alloc(16384);

	memset(vring_at(&vr, a), 0x77, 16384);
	ck_assert_int_eq(ask(VBLK_T_OUT, 0, a, 16384, false), VBLK_S_OK);
	ck_assert_int_eq(ask(VBLK_T_WRITE_ZEROES, 0, ranges(1, 2, 1, 24, 8), 32, false), VBLK_S_OK);
	ck_assert_int_eq(ask(VBLK_T_DISCARD, 0, ranges(8, 8, 0, 0, 0), 16, false), VBLK_S_OK);
	ck_assert_int_eq(ask(VBLK_T_IN, 0, b, 16384, true), VBLK_S_OK);
	for (unsigned i = 0; i < 32; i++) {
		bool zero = i == 1 || i == 2 || i >= 24 || (i >= 8 && i < 16);

		ck_assert_uint_eq(vring_at(&vr, b)[i * 512], zero ? 0 : 0x77);
	}
	/* one bad range, and none is done */
	ck_assert_int_eq(ask(VBLK_T_WRITE_ZEROES, 0, ranges(0, 1, 0, DISK / 512, 1), 32, false),
			 VBLK_S_IOERR);
	ck_assert_int_eq(ask(VBLK_T_WRITE_ZEROES, 0, ranges(0, 1, 2, 0, 0), 16, false),
			 VBLK_S_UNSUPP);
	ck_assert_int_eq(ask(VBLK_T_DISCARD, 0, ranges(0, 1, 1, 0, 0), 16, false), VBLK_S_UNSUPP);
	ck_assert_int_eq(ask(VBLK_T_DISCARD, 0, ranges(0, 0, 0, 0, 0), 16, false), VBLK_S_IOERR);
	ck_assert_int_eq(ask(VBLK_T_DISCARD, 0, ranges(0, 1, 0, 0, 0), 15, false), VBLK_S_IOERR);
	ck_assert_int_eq(ask(VBLK_T_DISCARD, 0, ranges(UINT64_MAX, 1, 0, 0, 0), 16, false),
			 VBLK_S_IOERR);
	ck_assert_int_eq(ask(VBLK_T_IN, 0, b, 512, true), VBLK_S_OK);
	ck_assert_uint_eq(*vring_at(&vr, b), 0x77);
}
END_TEST

START_TEST(a_read_only_disk_stays_as_it_is)
{
	uint64_t a;

	teardown();
	begin(true);
	a = guest_alloc(512);
	ck_assert(vblk_features(&blk) & VBLK_F_RO);
	ck_assert(!(vblk_features(&blk) & VBLK_F_DISCARD));
	ck_assert_int_eq(ask(VBLK_T_OUT, 0, a, 512, false), VBLK_S_IOERR);
	blk.features |= VBLK_F_WRITE_ZEROES;
	ck_assert_int_eq(ask(VBLK_T_WRITE_ZEROES, 0, ranges(0, 1, 0, 0, 0), 16, false),
			 VBLK_S_IOERR);
	ck_assert_int_eq(ask(VBLK_T_IN, 0, a, 512, true), VBLK_S_OK);
}
END_TEST

START_TEST(an_error_of_the_disk_is_told)
{
	uint64_t a = guest_alloc(512);
	uint32_t used;

	vdisk_mem_fail(disk, VDISK_READ, -EIO);
	ck_assert_int_eq(ask_for(VBLK_T_IN, 0, a, 512, true, &used), VBLK_S_IOERR);
	ck_assert_uint_eq(used, 0);
	vdisk_mem_fail(disk, VDISK_WRITE, -ENOSPC);
	ck_assert_int_eq(ask_for(VBLK_T_OUT, 0, a, 512, false, &used), VBLK_S_IOERR);
	ck_assert_uint_eq(used, 1);
	vdisk_mem_fail(disk, VDISK_DISCARD, -EOPNOTSUPP);
	ck_assert_int_eq(ask(VBLK_T_DISCARD, 0, ranges(0, 1, 0, 0, 0), 16, false), VBLK_S_UNSUPP);
	ck_assert_uint_eq(q.failed, 3);
}
END_TEST

static void on_done(struct vdisk_req *r, int result)
{
	ck_assert_ptr_null(r->user);
	ck_assert_int_eq(result, 0);
	r->user = r;
}

START_TEST(the_size_follows_the_disk)
{
	struct vdisk_req r = { .op = VDISK_RESIZE, .len = 2 * DISK, .done = on_done };
	uint64_t a = guest_alloc(512);
	uint8_t c[VBLK_CONFIG_BYTES];
	struct vdisk_queue other;

	vblk_config(&blk, c);
	ck_assert_uint_eq(le64_at(c), DISK / 512);
	vdisk_on_resize(disk, wake, NULL);
	ck_assert_int_eq(vdisk_queue_open(disk, 1, NULL, NULL, &other, &err), 0);
	ck_assert_int_eq(ask(VBLK_T_IN, DISK / 512, a, 512, true), VBLK_S_IOERR);
	ck_assert_int_eq(vdisk_submit(&other, &r), 0);
	vdisk_poll(&other);
	ck_assert_ptr_eq(r.user, &r);
	ck_assert_int_eq(woken, 1);
	vdisk_queue_close(&other);
	vblk_config(&blk, c);
	ck_assert_uint_eq(le64_at(c), 2 * DISK / 512);
	ck_assert_int_eq(ask(VBLK_T_IN, DISK / 512, a, 512, true), VBLK_S_OK);
}
END_TEST

static void on_frozen(void *ctx)
{
	++*(int *)ctx;
}

START_TEST(a_frozen_disk_stands_still)
{
	uint64_t a = guest_alloc(512), b, s;
	uint32_t id, used;
	int frozen = 0;

	memset(vring_at(&vr, a), 1, 512);
	vdisk_mem_delay(disk, 7);
	offer(VBLK_T_OUT, 0, a, 512, false);
	ck_assert_int_eq(vblk_queue_run(&q), 1);
	ck_assert_int_eq(vdisk_freeze(disk, on_frozen, &frozen), 0);
	ck_assert_int_eq(vdisk_freeze(disk, on_frozen, &frozen), -EBUSY);
	ck_assert_int_eq(woken, 1);
	vblk_queue_poll(&q);
	ck_assert_int_eq(frozen, 0);            /* one is under way */
	vdisk_mem_release(&q.dq, 1);
	ck_assert_int_eq(vblk_queue_poll(&q), 1);
	ck_assert_int_eq(frozen, 1);
	ck_assert(vring_take(&vr, &id, &used));
	vdisk_mem_delay(disk, 0);
	b = guest_alloc(512);
	s = offer(VBLK_T_IN, 0, b, 512, true);
	ck_assert_int_eq(vblk_queue_run(&q), 1);
	vblk_queue_poll(&q);
	ck_assert(!vring_take(&vr, &id, &used));
	vdisk_thaw(disk);
	ck_assert_int_eq(woken, 2);
	vblk_queue_poll(&q);
	ck_assert(vring_take(&vr, &id, &used));
	ck_assert_int_eq(*vring_at(&vr, s), VBLK_S_OK);
	ck_assert_uint_eq(*vring_at(&vr, b), 1);
	ck_assert_int_eq(frozen, 1);
}
END_TEST

START_TEST(what_is_where)
{
	struct vdisk_req r = { .op = VDISK_MAP, .len = DISK, .done = on_done };
	uint64_t a = guest_alloc(512);

	ck_assert_int_eq(ask(VBLK_T_OUT, 16, a, 512, false), VBLK_S_OK);
	ck_assert_int_eq(vdisk_submit(&q.dq, &r), 0);
	ck_assert_int_eq(r.kind, VDISK_HOLE);
	ck_assert_uint_eq(r.run, 8192);
	r = (struct vdisk_req){ .op = VDISK_MAP, .off = 8192, .len = DISK - 8192, .done = on_done };
	ck_assert_int_eq(vdisk_submit(&q.dq, &r), 0);
	ck_assert_int_eq(r.kind, VDISK_DATA);
	ck_assert_uint_eq(r.run, 4096);
}
END_TEST

START_TEST(what_it_writes_is_in_the_dirty_log)
{
	static uint8_t log[(GPA + MEM) / GMEM_LOG_PAGE / 8];    /* from address 0 on */
	uint64_t a = (guest_alloc(3 * 4096) + 4095) & ~4095ull, s, page;
	uint32_t id, used;

	memset(log, 0, sizeof(log));
	gm.log = log;
	gm.log_bytes = sizeof(log);
	q.vq.log_used = true;
	heap = (a + 4 * 4096) & ~4095ull;
	s = offer(VBLK_T_IN, 0, a + 512, 4096, true);
	ck_assert_int_eq(vblk_queue_run(&q), 1);
	ck_assert(vring_take(&vr, &id, &used));
	for (page = GPA / 4096; page < (GPA + MEM) / 4096; page++) {
		bool is = gm.log[page / 8] & 1u << page % 8;
		bool should = page == a / 4096 || page == a / 4096 + 1 || page == s / 4096 ||
			      page == vr.used / 4096;

		ck_assert_msg(is == should, "page %llu: %d", (unsigned long long)page, is);
	}
	gm.log = NULL;
}
END_TEST

/* ---- signals ---- */

START_TEST(the_driver_is_told_when_it_wants_to_be)
{
	uint64_t a = guest_alloc(512);

	ck_assert(!virtq_should_signal(&q.vq) || !q.vq.next_used);
	ask(VBLK_T_IN, 0, a, 512, true);
	ck_assert(vblk_queue_should_signal(&q));
	ck_assert(!vblk_queue_should_signal(&q));
	le16_put(vring_at(&vr, vr.avail), 1);   /* no interrupts */
	ask(VBLK_T_IN, 0, a, 512, true);
	ck_assert(!vblk_queue_should_signal(&q));
	ck_assert(!virtq_ask_kicks(&q.vq, false));
	ck_assert(!vring_should_kick(&vr, 1));
	ck_assert(!virtq_ask_kicks(&q.vq, true));
	ck_assert(vring_should_kick(&vr, 1));
}
END_TEST

START_TEST(event_index)
{
	uint64_t a;

	ring_start(NULL, true);
	a = guest_alloc(512);
	ask(VBLK_T_IN, 0, a, 512, true);
	ck_assert(vblk_queue_should_signal(&q));        /* the first time, always */
	vring_want(&vr, 3);
	for (int i = 0; i < 2; i++) {
		ask(VBLK_T_IN, 0, a, 512, true);
		ck_assert(!vblk_queue_should_signal(&q));
	}
	ask(VBLK_T_IN, 0, a, 512, true);
	ck_assert(vblk_queue_should_signal(&q));
	ask(VBLK_T_IN, 0, a, 512, true);
	ck_assert(!vblk_queue_should_signal(&q));
	ck_assert(!virtq_ask_kicks(&q.vq, true));
	offer(VBLK_T_IN, 0, a, 512, true);
	ck_assert(vring_should_kick(&vr, 1));
	ck_assert(virtq_ask_kicks(&q.vq, true));        /* there is one: it must be looked at */
	ck_assert_int_eq(vblk_queue_run(&q), 1);
}
END_TEST

START_TEST(the_index_wraps)
{
	uint64_t a = guest_alloc(512), low = heap;

	vr.next_avail = vr.next_used = 65500;
	le16_put(vring_at(&vr, vr.used + 2), 65500);
	ck_assert_int_eq(virtq_start(&q.vq, 65500), 0);
	for (int i = 0; i < 100; i++) {
		heap = low;
		ck_assert_int_eq(ask(VBLK_T_IN, 0, a, 512, true), VBLK_S_OK);
	}
}
END_TEST

/* ---- what is no request ---- */

static void broken_by(const char *why)
{
	ck_assert_int_eq(vblk_queue_run(&q), -EPROTO);
	ck_assert_str_eq(q.vq.why, why);
	ck_assert_int_eq(vblk_queue_run(&q), -EPROTO);
	ck_assert_uint_eq(q.inflight, 0);
}

START_TEST(chains_that_are_none)
{
	uint64_t h = guest_head(VBLK_T_IN, 0), d = guest_alloc(512), t = guest_alloc(16 * 40);
	uint16_t rw = VR_NEXT | VR_WRITE;
	const uint64_t out = GPA + MEM;

#define D(i, a, l, f, n) vring_desc(&vr, vr.desc, i, a, l, f, n)
#define BROKEN(why)                                                                             \
	do {                                                                                    \
		vring_offer(&vr, 0);                                                            \
		broken_by(why);                                                                 \
		ring_start(NULL, false);                                                        \
		heap = t + 640;                                                                 \
	} while (0)

	D(0, h, 16, VR_NEXT, 1);
	D(1, d, 512, rw, 0);
	BROKEN("a piece to read after one to write");
	D(0, d, 512, rw, 0);
	BROKEN("a chain that has no end");
	D(0, h, 0, VR_NEXT, 0);
	BROKEN("a chain that has no end");
	D(0, h, 16, VR_NEXT, RING);
	BROKEN("a descriptor beyond the table");
	D(0, h, 16, VR_NEXT, 1);
	D(1, out, 512, VR_WRITE, 0);
	BROKEN("an address that is no memory");
	D(0, out - 8, 16, 0, 0);
	BROKEN("an address that is no memory");
	D(0, UINT64_MAX - 7, 16, 0, 0);
	BROKEN("an address that is no memory");
	D(0, h, 16, 0, 0);
	BROKEN("a request that has no place for its answer");
	D(0, d, 512, VR_WRITE, 0);
	BROKEN("a request that has no head");
	D(0, h, 15, VR_NEXT, 1);
	D(1, d, 1, VR_WRITE, 0);
	BROKEN("a request that has no head");
	D(0, t, 8, VR_INDIRECT, 0);
	BROKEN("an indirect table of odd length");
	D(0, t, 0, VR_INDIRECT, 0);
	BROKEN("an indirect table of odd length");
	D(0, out - 16, 32, VR_INDIRECT, 0);
	BROKEN("an indirect table that is no memory");
	D(0, t, 32, VR_INDIRECT | VR_NEXT, 1);
	BROKEN("an indirect descriptor where none may be");
	D(0, t, 32, VR_INDIRECT, 0);
	vring_desc(&vr, t, 0, t, 32, VR_INDIRECT, 0);
	BROKEN("an indirect descriptor where none may be");
	D(0, t, 32, VR_INDIRECT, 0);
	vring_desc(&vr, t, 0, h, 16, VR_NEXT, 2);
	BROKEN("a descriptor beyond the table");
	D(0, t, 32, VR_INDIRECT, 0);
	vring_desc(&vr, t, 0, h, 16, VR_NEXT, 1);
	vring_desc(&vr, t, 1, h, 16, VR_NEXT, 0);
	BROKEN("a chain that has no end");
	D(0, t, 32, VR_INDIRECT, 0);
	q.vq.indirect = false;
	BROKEN("an indirect descriptor where none may be");
	vring_offer(&vr, RING);
	broken_by("a chain that begins beyond the table");
	ring_start(NULL, false);
	vr.next_avail = RING;
	vring_offer(&vr, 0);
	broken_by("more chains than the ring holds");
	ring_start(NULL, false);
}
END_TEST

START_TEST(a_chain_of_too_many_pieces)
{
	uint64_t t = guest_alloc(16 * (VIRTQ_SEGS_MAX + 2)), d = guest_alloc(512);

	for (unsigned i = 0; i <= VIRTQ_SEGS_MAX; i++)
		vring_desc(&vr, t, i, d, 1, VR_NEXT, (uint16_t)(i + 1));
	vring_desc(&vr, vr.desc, 0, t, 16 * (VIRTQ_SEGS_MAX + 2), VR_INDIRECT, 0);
	vring_offer(&vr, 0);
	broken_by("a chain of too many pieces");
}
END_TEST

START_TEST(a_chain_that_is_in_use)
{
	uint32_t id, used;

	vdisk_mem_delay(disk, 3);
	offer(VBLK_T_IN, 0, guest_alloc(512), 512, true);
	ck_assert_int_eq(vblk_queue_run(&q), 1);
	vring_offer(&vr, 0);
	ck_assert_int_eq(vblk_queue_run(&q), -EPROTO);
	ck_assert_str_eq(q.vq.why, "a chain that is in use already");
	/* the first is answered all the same, once */
	vdisk_mem_release(&q.dq, 1);
	vblk_queue_poll(&q);
	ck_assert(vring_take(&vr, &id, &used));
	ck_assert(!vring_take(&vr, &id, &used));
}
END_TEST

/* ---- another process goes on ---- */

static uint16_t pop_head(void)
{
	struct iovec iov[VIRTQ_SEGS_MAX];
	struct virtq_chain c = { .iov = iov };

	return virtq_pop(&q.vq, &c) == 1 ? c.head : RING;
}

/* Each bit of _i is a variant. */
START_TEST(unanswered_requests_move_with_the_memory)
{
	const bool same_region = _i & 1, daemon_dies = _i & 2;
	const unsigned answered = 0x5a3c;
	struct virtq_keep *keep = mem_aligned(64, virtq_keep_bytes(RING));
	static uint8_t log[(GPA + MEM) / GMEM_LOG_PAGE / 8];
	const uint64_t page = vr.avail / GMEM_LOG_PAGE;
	unsigned seen = answered;
	uint16_t base;

	ring_start(keep, false);
	for (uint16_t head = 0; head < RING; head++) {
		vring_desc(&vr, vr.desc, head, guest_alloc(16), 16, 0, 0);
		vring_offer(&vr, head);
	}
	for (uint16_t head = 0; head < RING - 1; head++) {
		ck_assert_uint_eq(pop_head(), head);
		if (answered >> head & 1)
			virtq_push(&q.vq, head, 0);
	}
	if (daemon_dies)
		ck_assert_int_eq(virtq_start(&q.vq, 0), 0);
	gm.log = memset(log, 0, sizeof(log));
	gm.log_bytes = sizeof(log);
	base = virtq_stop(&q.vq);
	ck_assert_uint_eq(base, q.vq.next_used);
	ck_assert(log[page / 8] >> page % 8 & 1);
	if (!same_region)
		memset(keep, 0, virtq_keep_bytes(RING));
	ck_assert_int_eq(virtq_start(&q.vq, base), 0);
	for (uint16_t head = pop_head(); head < RING; head = pop_head()) {
		ck_assert_msg(!(seen >> head & 1), "request %u runs twice", head);
		seen |= 1u << head;
	}
	ck_assert_uint_eq(seen, (1u << RING) - 1);
	mem_free(keep);
}
END_TEST

START_TEST(a_request_lost_by_an_old_release_repeats_no_other)
{
	struct virtq_keep *keep = mem_aligned(64, virtq_keep_bytes(RING));

	offer(VBLK_T_FLUSH, 0, 0, 0, false);
	q.vq.keep = keep;
	ck_assert_int_eq(virtq_start(&q.vq, 1), 0);
	ck_assert_int_eq(ask(VBLK_T_FLUSH, 0, 0, 0, false), VBLK_S_OK);
	ck_assert_int_eq(virtq_start(&q.vq, virtq_stop(&q.vq)), 0);
	ck_assert_int_eq(vblk_queue_run(&q), 0);
	mem_free(keep);
}
END_TEST

START_TEST(what_was_in_flight_is_taken_again_in_its_order)
{
	struct virtq_keep *keep = mem_aligned(64, virtq_keep_bytes(RING));
	uint64_t h[3], s[3], d[3];
	uint32_t id, used;

	ring_start(keep, false);
	vdisk_mem_delay(disk, 5);
	for (unsigned i = 0; i < 3; i++) {
		unsigned at = 8 - 4 * i;        /* the first taken has the highest number */

		h[i] = guest_head(VBLK_T_OUT, i);
		d[i] = guest_alloc(512);
		s[i] = guest_alloc(1);
		memset(vring_at(&vr, d[i]), (int)i + 1, 512);
		vring_desc(&vr, vr.desc, at, h[i], 16, VR_NEXT, (uint16_t)(at + 1));
		vring_desc(&vr, vr.desc, at + 1, d[i], 512, VR_NEXT, (uint16_t)(at + 2));
		vring_desc(&vr, vr.desc, at + 2, s[i], 1, VR_WRITE, 0);
		vring_offer(&vr, (uint16_t)at);
	}
	ck_assert_int_eq(vblk_queue_run(&q), 3);
	vdisk_mem_release(&q.dq, 1);
	ck_assert_int_eq(vblk_queue_poll(&q), 1);
	ck_assert(vring_take(&vr, &id, &used));
	/* killed between giving back and noting it */
	keep->used_idx--;
	keep->desc[id].inflight = 1;
	keep->last_batch_head = (uint16_t)id;
	vdisk_mem_release(&q.dq, 3);
	{
		/* the old process's requests come to nothing: their answers aren't seen */
		struct virtq old = q.vq;
		uint8_t *ring = mem_alloc(MEM), *k = mem_alloc(virtq_keep_bytes(RING));

		memcpy(ring, mem, MEM);
		memcpy(k, keep, virtq_keep_bytes(RING));
		vblk_queue_poll(&q);
		memcpy(mem, ring, MEM);
		memcpy(keep, k, virtq_keep_bytes(RING));
		mem_free(ring);
		mem_free(k);
		q.vq = old;
	}
	vdisk_mem_delay(disk, 0);
	ck_assert_int_eq(virtq_start(&q.vq, 77), 0);    /* the base is the keep's */
	ck_assert_uint_eq(q.vq.n_again, 2);
	for (unsigned i = 0; i < 2; i++) {
		ck_assert_uint_ne(q.vq.again[i], id);
		if (i)
			ck_assert_uint_lt(q.vq.again[i], q.vq.again[0]);
	}
	ck_assert_int_eq(vblk_queue_run(&q), 2);
	for (unsigned i = 0; i < 2; i++) {
		uint32_t was = id;

		ck_assert(vring_take(&vr, &id, &used));
		ck_assert_uint_ne(was, id);
	}
	ck_assert(!vring_take(&vr, &id, &used));
	for (unsigned i = 0; i < RING; i++)
		ck_assert_uint_eq(keep->desc[i].inflight, 0);
	ck_assert_int_eq(ask(VBLK_T_IN, 2, guest_alloc(512), 512, true), VBLK_S_OK);
	mem_free(keep);
}
END_TEST

int main(void)
{
	Suite *s = suite_create("virtio-blk");
	TCase *t = tcase_create("virtio-blk");
	SRunner *r = srunner_create(s);
	int failed;

	tcase_set_timeout(t, 0);
	tcase_add_checked_fixture(t, setup, teardown);
	tcase_add_test(t, memory_is_what_the_table_says);
	tcase_add_test(t, what_is_written_is_read);
	tcase_add_test(t, the_id_fits_what_there_is);
	tcase_add_test(t, beyond_the_end_is_an_error_and_touches_nothing);
	tcase_add_test(t, zeroes_and_discards);
	tcase_add_test(t, a_read_only_disk_stays_as_it_is);
	tcase_add_test(t, an_error_of_the_disk_is_told);
	tcase_add_test(t, the_size_follows_the_disk);
	tcase_add_test(t, a_frozen_disk_stands_still);
	tcase_add_test(t, what_is_where);
	tcase_add_test(t, what_it_writes_is_in_the_dirty_log);
	tcase_add_test(t, the_driver_is_told_when_it_wants_to_be);
	tcase_add_test(t, event_index);
	tcase_add_test(t, the_index_wraps);
	tcase_add_test(t, chains_that_are_none);
	tcase_add_test(t, a_chain_of_too_many_pieces);
	tcase_add_test(t, a_chain_that_is_in_use);
	tcase_add_test(t, what_was_in_flight_is_taken_again_in_its_order);
	tcase_add_loop_test(t, unanswered_requests_move_with_the_memory, 0, 4);
	tcase_add_test(t, a_request_lost_by_an_old_release_repeats_no_other);
	suite_add_tcase(s, t);
	srunner_run_all(r, CK_ENV);
	failed = srunner_ntests_failed(r);
	srunner_free(r);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
