/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Tier: check */
/*
 * A guest's rings: memory with sound requests in it, which the input overwrites step by step while the device works.
 * The memory lies between pages that trap; each request is answered once; a disk that is read-only stays empty.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>

#include "common/le.h"
#include "hv-core/hv-core.h"
#include "tests/fuzz/fuzz.h"
#include "tests/lib/fake/vring.h"

#define GPA 0x100000000ull
#define MEM 16384u                      /* two regions; a step names a byte of it by 14 bits */
#define GUARD 4096u
#define DISK 65536u
#define RING 16u
#define TABLES 2048u                    /* where indirect ones lie, heads, data, and what is in flight */
#define HEADS 4096u
#define DATA 8192u
#define KEEP (MEM - 1024u)

const uint64_t fuzz_default_runs = 20000;

enum { EVENT_IDX = 1, INDIRECT = 2, READ_ONLY = 4, IN_FLIGHT = 8 };     /* the first byte */

static uint8_t *mem;
static struct gmem gm;
static struct vring vr;
static struct vblk blk;
static struct vblk_queue q;

static void setup(void)
{
	uint8_t *p = mmap(NULL, MEM + 2 * GUARD, PROT_NONE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);

	if (p == MAP_FAILED || mprotect(p + GUARD, MEM, PROT_READ | PROT_WRITE))
		abort();
	mem = p + GUARD;
	if (gmem_add(&gm, GPA, MEM / 2 + 512, 0, mem) ||
	    gmem_add(&gm, GPA + MEM / 2 + 512, MEM / 2 - 512, MEM, mem + MEM / 2 + 512))
		abort();
}

/* Four chains of one request each, the odd ones in tables of their own. */
static void requests(bool indirect)
{
	static const uint32_t types[] = { VBLK_T_OUT, VBLK_T_IN, VBLK_T_WRITE_ZEROES, VBLK_T_GET_ID };

	for (unsigned i = 0; i < 4; i++) {
		uint64_t head = GPA + HEADS + 64 * i, table = vr.desc;
		uint32_t len = types[i] == VBLK_T_WRITE_ZEROES ? 16 : types[i] == VBLK_T_GET_ID ? 20 : 1024;
		unsigned at = 4 * i;

		le32_put(vring_at(&vr, head), types[i]);
		le64_put(vring_at(&vr, head) + 8, i);
		le32_put(vring_at(&vr, GPA + DATA + 1024 * i) + 8, 8);
		if (indirect && i % 2) {
			table = GPA + TABLES + 64 * i;
			vring_desc(&vr, vr.desc, at, table, 48, VR_INDIRECT, 0);
			at = 0;
		}
		vring_desc(&vr, table, at, head, 16, VR_NEXT, (uint16_t)(at + 1));
		vring_desc(&vr, table, at + 1, GPA + DATA + 1024 * i, len,
			   (uint16_t)(VR_NEXT | (i % 2 ? VR_WRITE : 0)), (uint16_t)(at + 2));
		vring_desc(&vr, table, at + 2, head + 32, 1, VR_WRITE, 0);
	}
}

static void begin(uint8_t how)
{
	struct err err;

	memset(mem, 0, MEM);
	if (vring_init(&vr, mem, GPA, GPA, RING, how & EVENT_IDX) > GPA + TABLES)
		abort();
	requests(how & INDIRECT);
	blk = (struct vblk){ .nqueues = 1, .id = "fuzz" };
	if (vdisk_mem_open(DISK, 512, how & READ_ONLY, &blk.disk, &err))
		abort();
	vdisk_mem_delay(blk.disk, 1);
	blk.features = vblk_features(&blk);
	if (vblk_queue_open(&blk, RING, NULL, NULL, &q, &err))
		abort();
	q.vq = (struct virtq){ .mem = &gm, .size = RING, .desc = mem + (vr.desc - GPA),
			       .avail = mem + (vr.avail - GPA), .used = mem + (vr.used - GPA), .used_gpa = vr.used,
			       .event_idx = how & EVENT_IDX, .indirect = how & INDIRECT,
			       .keep = how & IN_FLIGHT ? (void *)(mem + KEEP) : NULL };
}

static void drain(void)
{
	while (q.inflight) {
		vdisk_mem_release(&q.dq, RING);
		vblk_queue_poll(&q);
	}
}

/* Take requests, do some, say so, as the bits of @what have it. */
static void device(uint8_t what)
{
	if (what & 1 && vblk_queue_run(&q) < 0) {       /* the driver starts it again */
		drain();
		if (virtq_start(&q.vq, vr.next_avail))
			abort();
	}
	vdisk_mem_release(&q.dq, what >> 1 & 3);
	vblk_queue_poll(&q);
	if (what & 8)
		vblk_queue_should_signal(&q);
	if (what & 16)
		virtq_ask_kicks(&q.vq, what & 32);
}

static void step(const uint8_t *d)
{
	unsigned at = le16_at(d);

	switch (at >> 14) {
	case 0:
	case 1:
		mem[at % MEM] = d[2];
		break;
	case 2:
		vring_offer(&vr, at & 0x1000 ? d[2] : d[2] % 4 * 4);
		break;
	default:
		device(d[2]);
	}
}

static void on_map(struct vdisk_req *r, int result)
{
	*(int *)r->user = result;
}

/* Nobody wrote to it. */
static bool is_empty(void)
{
	int result = -1;
	struct vdisk_req r = { .op = VDISK_MAP, .len = DISK, .done = on_map, .user = &result };

	vdisk_mem_delay(blk.disk, 0);
	return !vdisk_submit(&q.dq, &r) && !result && r.kind == VDISK_HOLE && r.run == DISK;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	int r = 0;

	if (!size)
		return 0;
	if (!mem)
		setup();
	begin(data[0]);
	if (virtq_start(&q.vq, 0))
		abort();
	for (size_t i = 1; i + 3 <= size; i += 3)
		step(data + i);
	device(1);
	drain();
	if (q.taken != q.answered) {
		printf("%llu requests, %llu answers\n", (unsigned long long)q.taken, (unsigned long long)q.answered);
		r = 1;
	}
	if (data[0] & READ_ONLY && !is_empty()) {
		printf("a read-only disk was written to\n");
		r = 1;
	}
	vblk_queue_close(&q);
	vdisk_close(blk.disk);
	return r;
}
