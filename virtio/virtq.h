/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * The device's side of a split virtqueue (virtio 1.2, 2.7).  The rings lie in the guest's memory and may
 * change or lie at any time: what is read of them is copied once, then checked, then used.  A ring
 * that breaks the rules is broken (-EPROTO, for good) and isn't looked at again.
 *
 * One thread at a time.
 */
#ifndef LUNETTE_HV_VIRTQ_H
#define LUNETTE_HV_VIRTQ_H

#include "virtio/guest_mem.h"

#define VIRTQ_SIZE_MAX 1024u
#define VIRTQ_SEGS_MAX 256              /* pieces of memory in one chain */

/* What survives this process: which requests were taken and not yet given back (the in-flight region of
 * the vhost-user protocol, shared with the other side, which only keeps it). */
struct virtq_keep_desc {
	uint8_t inflight, pad[5];
	uint16_t next;
	uint64_t counter;               /* order of being taken */
};
struct virtq_keep {
	uint64_t dropped;               /* requests that release 0.2.0 lost before this region was created */
	uint16_t version, desc_num, last_batch_head, used_idx;
	struct virtq_keep_desc desc[];
};
static inline size_t virtq_keep_bytes(unsigned size)
{
	return (sizeof(struct virtq_keep) + size * sizeof(struct virtq_keep_desc) + 63) & ~(size_t)63;
}

struct virtq {
	/* filled by the caller before virtq_start(); pointers are into the guest's memory */
	const struct gmem *mem;
	unsigned size;                  /* power of two, <= VIRTQ_SIZE_MAX */
	uint8_t *desc, *avail, *used;
	uint64_t used_gpa;              /* of `used`, for the dirty log */
	bool log_used;
	bool event_idx, indirect;       /* negotiated */
	struct virtq_keep *keep;        /* or NULL */

	/* ours */
	uint16_t next_avail, next_used, signalled;
	bool signalled_valid, broken;
	const char *why;                /* broken: what was wrong */
	uint64_t counter;
	unsigned n_again, at_again;     /* taken before, to be taken again first */
	uint16_t again[VIRTQ_SIZE_MAX];
	uint8_t busy[VIRTQ_SIZE_MAX];   /* by head: taken and not given back */
};

/* Bytes that the rings take. */
size_t virtq_desc_bytes(unsigned size);
size_t virtq_avail_bytes(unsigned size, bool event_idx);
size_t virtq_used_bytes(unsigned size, bool event_idx);

/* Begin at @base (of the available ring).  With `keep`, what was in flight there is taken again first,
 * in its order, and @base is what it says.  -EINVAL: size or alignment. */
int virtq_start(struct virtq *vq, uint16_t base);
/* Returns the unanswered requests to the available ring, and the base at which the next virtq_start() finds them.  They
 * are then part of the guest's memory, which is migrated and saved, unlike `keep`.  None may still be executing. */
uint16_t virtq_stop(struct virtq *vq);

struct virtq_chain {
	uint16_t head;
	int nread, nwrite;              /* iov[0..nread) is for reading, then nwrite for writing */
	uint64_t read_bytes, write_bytes;
	struct iovec *iov;              /* the caller's, VIRTQ_SEGS_MAX of them */
};
/* Take the next chain.  1; 0: there is none; -EPROTO. */
int virtq_pop(struct virtq *vq, struct virtq_chain *c);
/* Give a chain back; @written: bytes at the beginning of its writable part. */
void virtq_push(struct virtq *vq, uint16_t head, uint32_t written);
/* Does the driver want to hear of what was given back since the last time that it was told?  It is then
 * regarded as told. */
bool virtq_should_signal(struct virtq *vq);
/* Ask the driver to tell of new chains, or not to.  True: there are some now. */
bool virtq_ask_kicks(struct virtq *vq, bool on);
/* Never to be used again. */
int virtq_break(struct virtq *vq, const char *why);

#endif
