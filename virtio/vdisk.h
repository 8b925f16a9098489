/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * A virtual disk: what stands behind a machine's device, whatever it is made of.
 *
 * Requests are asynchronous.  One that vdisk_submit() accepts completes exactly once, by its `done`, on
 * the thread of its queue (perhaps before vdisk_submit() returns); one that is rejected never does and
 * never reaches the implementation.  Requests in flight together have no order among each other; a
 * flush makes durable what had completed when it was submitted.
 *
 * Thread rule: a vdisk may be used by all threads, a vdisk_queue by one.
 */
#ifndef LUNETTE_HV_VDISK_H
#define LUNETTE_HV_VDISK_H

#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/uio.h>

#include "common/err.h"

struct vdisk;
struct vdisk_queue;

enum vdisk_op {
	VDISK_READ,
	VDISK_WRITE,
	VDISK_FLUSH,
	VDISK_DISCARD,          /* reads as anything afterwards */
	VDISK_WRITE_ZEROES,
	VDISK_MAP,              /* what [off, off+len) begins with: `kind`, and how much of it: `run` */
	VDISK_RESIZE,           /* len: the new size; contents beyond it are gone, new ones zeroes */
};
enum vdisk_flags {
	VDISK_FUA = 1u << 0,    /* write, write-zeroes: durable on completion */
	VDISK_UNMAP = 1u << 1,  /* write-zeroes: the space may be given back */
};
enum vdisk_kind { VDISK_DATA, VDISK_ZERO, VDISK_HOLE };

struct vdisk_req {
	/* the caller's, unchanged until done */
	enum vdisk_op op;
	unsigned flags;
	uint64_t off, len;              /* bytes, multiples of the disk's block */
	struct iovec *iov;              /* read and write: `len` bytes */
	int iovcnt;
	void (*done)(struct vdisk_req *r, int result);  /* 0 or a negative errno */
	void *user;
	void *priv;                     /* ops->req_bytes of zeroed memory, for the implementation */
	/* results */
	enum vdisk_kind kind;
	uint64_t run;
	/* vdisk's */
	struct vdisk_queue *q;
	struct vdisk_req *next;
};

struct vdisk_ops {
	size_t req_bytes;
	/* q->impl is theirs. */
	int (*queue_open)(struct vdisk *d, struct vdisk_queue *q, unsigned depth, struct err *err);
	void (*queue_close)(struct vdisk_queue *q);
	/* The request is valid.  Ends in vdisk_complete(), at once or later, on this thread. */
	void (*submit)(struct vdisk_queue *q, struct vdisk_req *r);
	/* Send what was submitted since; run completions.  NULL: none are ever left.  Returns how many, or
	 * -errno. */
	int (*poll)(struct vdisk_queue *q);
	/* Readable when poll() has something to run.  NULL, or -1: wake() tells. */
	int (*fd)(struct vdisk_queue *q);
	/* As vdisk_wait().  NULL: -EOPNOTSUPP. */
	int (*wait)(struct vdisk_queue *q, const int *fds, unsigned n);
	/* Requests that wait for what may never come (space, a lease) don't any longer, now or later: they
	 * complete with -ECANCELED; they may have had some effect, and may be done anew.  NULL: none ever
	 * wait. */
	void (*abandon)(struct vdisk_queue *q);
	void (*close)(struct vdisk *d);
};

struct vdisk {
	const struct vdisk_ops *ops;
	_Atomic uint64_t bytes;
	uint32_t block;                 /* smallest unit: 512 or 4096 */
	bool read_only;
	/* vdisk's */
	pthread_mutex_t mtx;            /* protects what follows */
	struct vdisk_queue *queues;
	_Atomic bool frozen;
	void (*frozen_done)(void *ctx);
	void *frozen_ctx;
	void (*resized)(void *ctx);
	void *resized_ctx;
	const void *user;
};

struct vdisk_queue {
	struct vdisk *d;
	void *impl;
	unsigned depth, inflight;       /* at the implementation */
	struct vdisk_req *waiting, **waiting_tail;      /* while frozen */
	void (*wake)(void *ctx);        /* any thread: have vdisk_poll() called; may be NULL */
	void *wake_ctx;
	/* protected by d->mtx */
	struct vdisk_queue *next;
	bool quiet;                     /* frozen: nothing in flight */
};

/* For implementations. */
void vdisk_init(struct vdisk *d, const struct vdisk_ops *ops, uint64_t bytes, uint32_t block,
		bool read_only);
void vdisk_fini(struct vdisk *d);
void vdisk_complete(struct vdisk_req *r, int result);
/* The disk has another size: whoever wants to know is told. */
void vdisk_set_bytes(struct vdisk *d, uint64_t bytes);

/* Ends the disk; all queues are closed. */
void vdisk_close(struct vdisk *d);
/* @depth: most requests in flight.  @q is the caller's memory. */
int vdisk_queue_open(struct vdisk *d, unsigned depth, void (*wake)(void *ctx), void *ctx,
		     struct vdisk_queue *q, struct err *err);
void vdisk_queue_close(struct vdisk_queue *q);  /* nothing in flight */
/* 0, or rejected: -EINVAL (what it says makes no sense), -ERANGE (beyond the end), -EROFS, -EAGAIN (the
 * queue is full). */
int vdisk_submit(struct vdisk_queue *q, struct vdisk_req *r);
/* The queue is to be closed: what can't be done soon completes with -ECANCELED. */
void vdisk_abandon(struct vdisk_queue *q);
/* Go on: completions, and what freezing and thawing brings.  Returns completions run, or -errno. */
int vdisk_poll(struct vdisk_queue *q);
#define VDISK_WAIT_FDS 2u
/* Nothing is left to do: send what was submitted and sleep until there is for vdisk_poll(), or one of the @n
 * descriptors (-1: none) is readable or in error.  Returns which, bit i for fds[i]; perhaps none; -EOPNOTSUPP: poll(2)
 * on the queue's descriptor and those; or another -errno.  The same descriptors for all of a queue's life. */
int vdisk_wait(struct vdisk_queue *q, const int *fds, unsigned n);

/* From now on requests wait; @done is called when none is in flight any more, on the thread that notices.
 * -EBUSY: it is frozen.  Resizing waits, too. */
int vdisk_freeze(struct vdisk *d, void (*done)(void *ctx), void *ctx);
void vdisk_thaw(struct vdisk *d);
/* A disk that several machines could reach is used by one at a time: by @who, until vdisk_unclaim().  False:
 * another one has it. */
bool vdisk_claim(struct vdisk *d, const void *who);
void vdisk_unclaim(struct vdisk *d, const void *who);
/* Who is told, on any thread, that the size has changed.  NULL: nobody. */
void vdisk_on_resize(struct vdisk *d, void (*resized)(void *ctx), void *ctx);

/* A disk in memory, for tests and ceilings.  Sparse: blocks of 4 KiB that were never written are
 * holes. */
int vdisk_mem_open(uint64_t bytes, uint32_t block, bool read_only, struct vdisk **d,
		   struct err *err);
/* Requests complete only when vdisk_mem_release() is called, in an order of @seed's; 0: at once. */
void vdisk_mem_delay(struct vdisk *d, uint64_t seed);
/* Have up to @n delayed requests of @q done by the next vdisk_poll(). */
void vdisk_mem_release(struct vdisk_queue *q, unsigned n);
/* Fail the next request of kind @op with @error. */
void vdisk_mem_fail(struct vdisk *d, enum vdisk_op op, int error);

#endif
