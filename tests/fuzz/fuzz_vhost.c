/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Tier: check */
/*
 * A client of the vhost-user server: messages, sound ones with bytes overwritten by the input, and a guest that
 * scribbles in its rings meanwhile.  Afterwards the next client must be served, by the disk that there was.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "common/checked.h"
#include "common/le.h"
#include "tests/fuzz/fuzz.h"
#include "tests/lib/fake/vu_client.h"

#define DISK (1 * MIB)

const uint64_t fuzz_default_runs = 400;

enum { HELLO = 1, QUEUES = 2, LOG = 4 };        /* the first byte: what goes before */

static struct vhost *v;
static struct vdisk *disk;
static struct vuc c;
static char path[64];

static void finish(void)
{
	vhost_stop(v);
	vdisk_close(disk);
}

static void setup(void)
{
	struct err err;

	snprintf(path, sizeof(path), "/tmp/fuzz-vhost-%d", (int)getpid());
	if (vdisk_mem_open(DISK, 512, false, &disk, &err) ||
	    vhost_start(&(struct vhost_params){ .path = path, .disk = disk, .nqueues = 2, .id = "fuzz" }, &v, &err))
		abort();
	atexit(finish);
}

/* A message that makes sense; returns its size. */
static uint32_t sound(uint32_t request, uint8_t *p)
{
	const struct vring *r = &c.ring[0];

	switch (request) {
	case VHOST_SET_MEM_TABLE:
	case VHOST_ADD_MEM_REG:
	case VHOST_REM_MEM_REG:
		p[0] = 1;
		le64_put(p + 8, request == VHOST_ADD_MEM_REG ? VUC_GPA + VUC_MEM : VUC_GPA);
		le64_put(p + 16, VUC_MEM / 2);
		le64_put(p + 24, request == VHOST_ADD_MEM_REG ? VUC_USER + VUC_MEM : VUC_USER);
		return 40;
	case VHOST_SET_VRING_ADDR:
		le64_put(p + 8, r->desc - VUC_GPA + VUC_USER);
		le64_put(p + 16, r->used - VUC_GPA + VUC_USER);
		le64_put(p + 24, r->avail - VUC_GPA + VUC_USER);
		return 40;
	case VHOST_SET_VRING_NUM:
		le32_put(p + 4, VUC_RING);
		return 8;
	case VHOST_SET_LOG_BASE:
		le64_put(p, 4096);
		return 16;
	case VHOST_GET_INFLIGHT_FD:
	case VHOST_SET_INFLIGHT_FD:
		le64_put(p, 2 * virtq_keep_bytes(VUC_RING));
		le16_put(p + 16, 2);
		le16_put(p + 18, VUC_RING);
		return 20;
	case VHOST_GET_CONFIG:
	case VHOST_SET_CONFIG:
		le32_put(p + 4, VBLK_CONFIG_BYTES);
		return 12 + VBLK_CONFIG_BYTES;
	}
	return 8;
}

/* One message: which, its descriptor, places and values.  Returns how much of the input it took; 0: cut off. */
static size_t message(const uint8_t *d, size_t n)
{
	const int fds[] = { -1, c.memfd, c.kick[0], c.inflight };
	uint8_t p[VHOST_PAYLOAD_MAX] = { 0 };
	uint32_t request = d[0] % 40u, size = sound(request, p);
	size_t patches = d[1] >> 4, at = 2;

	for (; patches && at + 2 <= n; patches--, at += 2)
		p[d[at] % 128] = d[at + 1];
	if (d[1] & 8)
		size = p[0] % 128;
	return vuc_send(&c, request, p, size, fds[d[1] % 4]) ? 0 : at;
}

/* The guest writes a byte to the first queue's rings, or offers a chain. */
static void scribble(const uint8_t *d)
{
	unsigned at = (d[0] & 0x7Fu) << 8 | d[1];

	if (at < VUC_RING * 16 + 1024)
		c.mem[at] = d[2];
	else
		vring_offer(&c.ring[0], d[2]);
	if (at & 1)
		vuc_kick(&c, 0);
}

static void client(const uint8_t *d, size_t n)
{
	const uint64_t without = d[0] & LOG ? VRING_F_EVENT_IDX : VRING_F_EVENT_IDX | VHOST_F_LOG_ALL;
	size_t at = 1, took;

	if (d[0] & HELLO && vuc_hello(&c, ~without))
		return;
	for (unsigned q = 0; q < 2 && d[0] & HELLO && d[0] & QUEUES; q++) {
		vuc_offer(&c, q, 0, VBLK_T_OUT, 8, 4096);
		vuc_offer(&c, q, 1, VBLK_T_IN, 8, 4096);
		if (vuc_queue_start(&c, q, 0))
			return;
	}
	for (; at + 3 <= n; at += took) {
		took = 3;
		if (d[at] & 0x80)
			scribble(d + at);
		else
			took = message(d + at, n - at);
		if (!took)
			return;
	}
}

static bool is_served(void)
{
	uint8_t config[12 + VBLK_CONFIG_BYTES] = { 0 };

	le32_put(config + 4, VBLK_CONFIG_BYTES);
	return !vuc_connect(&c, path) && !vuc_ask(&c, VHOST_GET_CONFIG, config, sizeof(config), -1) &&
	       le64_at(c.msg.payload + 12) == DISK / 512;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	bool ok;

	if (!size)
		return 0;
	if (!v)
		setup();
	if (vuc_init(&c, 2) || vuc_connect(&c, path))
		abort();
	client(data, size);
	vuc_hang_up(&c);
	ok = is_served();
	vuc_fini(&c);
	if (!ok)
		printf("the next client isn't served\n");
	return !ok;
}
