/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * A reserve of free file blocks that are durably zeroed.  A pointer to such a block can be committed together with the
 * block's first data: a crash that loses either leaves zeroes, as the hole had.
 *
 * The reserve is only knowledge in memory.  It holds no lock and withholds no space.  A run of it ends when this host
 * reserves one of its blocks for anything else, or when another host has had the lock of its cluster.
 */
#ifndef LUNETTE_VMFS_SPACE_ZEROED_H
#define LUNETTE_VMFS_SPACE_ZEROED_H

#include <pthread.h>
#include <stdatomic.h>
#include <stdint.h>

#include "common/err.h"

#define ZEROED_RUNS 16u

struct fresh;
struct res;
struct vmfs_fd;
struct vmfs_fs;

struct zeroed_run {
	uint64_t cluster;
	uint64_t epoch; /* of the cluster's lock, in which it was zeroed */
	uint32_t first, count;
};

/* Protected by the mtx of the file blocks. */
struct zeroed {
	struct zeroed_run run[ZEROED_RUNS]; /* the oldest first */
	unsigned nruns;
	uint32_t demand;     /* scattered first writes so far, up to the largest reserve */
	uint64_t next_block; /* after the last one that was zeroed */
	uint64_t paused_until_ns;
	pthread_t thread;
	bool is_joinable, is_filling;
	atomic_bool cancel;
};

/* Reserves one zeroed block for @owner, as region_reserve() does.  1: @f has it; 0: there is none; -errno. */
int zeroed_take(struct vmfs_fs *fs, const struct vmfs_fd *owner, struct fresh *f, struct err *err);
/* Whether the reserve would make first writes faster on this volume now. */
bool zeroed_would_help(struct vmfs_fs *fs);
/* Counts @n first writes that a zeroed block serves or would serve, and fills the reserve in the background. */
void zeroed_raise_demand(struct vmfs_fs *fs, uint32_t n);
/* Waits for the end of the filling, or cancels it for good.  No other thread may raise the demand meanwhile. */
void zeroed_wait(struct vmfs_fs *fs);
void zeroed_stop(struct vmfs_fs *fs);

/* ---- for the allocator; mtx held ---- */

/* Clears the reserve's blocks in the @bitmap of @cluster, so that other allocations avoid them. */
void zeroed_hide(const struct res *r, uint64_t cluster, uint8_t *bitmap);
/* Ends the runs that overlap these resources, which are about to be changed. */
void zeroed_forget(struct res *r, uint64_t cluster, uint32_t first, uint32_t n);
/* Ends all runs, because there is no other free space.  False: there were none. */
bool zeroed_yield(struct res *r);

#endif
