/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Takes allocation off a guest's path.  During a burst of first writes, they are acknowledged once they are in the
 * disk's write log.  A thread stores and commits one half of the log while the guest fills the other.
 *
 * No request passes a logged write that it overlaps, and no flush passes any.  The writes in the log therefore never
 * overlap, and each is the newest for its range, so that they can be stored in any order and any number of times.
 */
#ifndef LUNETTE_MOUNT_WRITE_BEHIND_H
#define LUNETTE_MOUNT_WRITE_BEHIND_H

#include "hv-core/hv-core.h"
#include "mount/client/write_log.h"

/* Writes and commits up to WLOG_HALF_WRITES ranges. */
typedef int behind_store_fn(void *ctx, struct vmfs_piece *pieces, unsigned n, struct err *err);

/* What the members point to must last until behind_disable() has succeeded, or until behind_fini(). */
struct behind_params {
	struct vmfs_fs *fs;
	struct vmfs_inode *extent; /* held for writing */
	const char *dir, *socket, *disk;
	const _Atomic pid_t *client;
};

struct behind {
	behind_store_fn *store;
	void *ctx;
	_Atomic bool active;   /* there is a log */
	pthread_mutex_t mutex; /* protects what follows */
	pthread_cond_t work, progress;
	struct behind_params p;
	struct wlog *log;
	bool enabled, closing;
	bool running;  /* the thread */
	bool starting; /* it is creating the log */
	bool warned;
	unsigned room;	/* ranges of a batch for which there was space when the thread last looked */
	unsigned limit; /* ranges of a batch that can be stored in good time */
	/* Batches have numbers from 1, and batch n is in half n % 2. */
	uint64_t filling, stored;
	uint64_t wanted;	/* somebody waits for this batch */
	uint64_t small_until;	/* batches up to this one do not grow */
	uint64_t due_ns;	/* of the batch that is being filled */
	uint64_t allocation_ns; /* the last one without the log */
	uint64_t failures;
	bool failed; /* the last attempt, for this reason: */
	struct err error;
};

void behind_init(struct behind *b, behind_store_fn *store, void *ctx);
/* Stores what is left, or else leaves the log behind. */
void behind_fini(struct behind *b);
void behind_enable(struct behind *b, const struct behind_params *params);
/* Stores all writes and removes the log.  Changes nothing if that fails. */
int behind_disable(struct behind *b, struct err *err);
/* Stores the writes that have been acknowledged so far.  Later batches of this burst stay small. */
int behind_settle(struct behind *b, struct err *err);

/* A write had to be committed by itself.  Several of them start a log. */
void behind_note_allocation(struct behind *b);
/* Whether @r must go through behind_wait(). */
bool behind_blocks(struct behind *b, const struct vdisk_req *r);
/* Waits until the writes that must precede @r are stored.  -EINTR: *@cancel was set. */
int behind_wait(struct behind *b, const struct vdisk_req *r, const _Atomic bool *cancel, struct err *err);
/* True: @r is in the log, and may be acknowledged.  Waits for the log and for room unless @cancel is NULL. */
bool behind_add(struct behind *b, const struct vdisk_req *r, const _Atomic bool *cancel);

#endif
