/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Copies a disk or a file.  Its only state is the set of ranges that remain, so a copy can be continued from a saved
 * set, and what remains after a salvage is what could not be read.
 */
#ifndef LUNETTE_COPIER_H
#define LUNETTE_COPIER_H

#include "common/copy/ranges.h"
#include "common/progress.h"

#define COPIER_RETRY_BYTES 65536u
#define COPIER_BATCH_RUNS 512u

struct copier_span {
	uint8_t *data;
	size_t len;
	uint64_t off;
};

/* Offsets and lengths are in bytes, and the same in the source and the target. */
struct copier_ops {
	/* Shortens *@len to a range that is all data or all hole.  NULL: everything is data. */
	int (*map)(void *ctx, uint64_t off, uint64_t *len, bool *is_data, struct err *err);
	int (*read)(void *ctx, void *buf, size_t len, uint64_t off, struct err *err);
	int (*write)(void *ctx, const void *buf, size_t len, uint64_t off, struct err *err);

	/* The others may be NULL.  Without zero(), the target must read as zeroes. */
	int (*zero)(void *ctx, uint64_t off, uint64_t len, struct err *err);
	/* Replaces write().  Gets at most COPIER_BATCH_RUNS spans in ascending order, of at most one step in total. */
	int (*write_many)(void *ctx, const struct copier_span *spans, unsigned n, struct err *err);
	/* Copies the start of a range of data by other means, and shortens *@len to that, which may be 0. */
	int (*offload)(void *ctx, uint64_t off, uint64_t *len, struct err *err);
	/* Where the piece that begins at @off ends.  One thread copies a piece, in order.  Default: after up to 16 MiB.
	 */
	uint64_t (*piece_end)(void *ctx, uint64_t off);
	/* Starts sending what was written to the target's device. */
	void (*write_back)(void *ctx, uint64_t off, uint64_t len);
	/* Flushes the target, then saves @remaining.  Called after every 32 MiB of data, and after a failure. */
	int (*checkpoint)(void *ctx, const struct ranges *remaining, struct err *err);
};

/* Buffers that outlast a run, for runs with the same step and threads.  Clearing new ones can cost more than a short
 * copy.  Begins as zeroes; several runs can use it at a time. */
struct copier_spares {
	_Atomic(void *) buffer[4];
	_Atomic size_t bytes;
};
void copier_spares_free(struct copier_spares *spares);

struct copier_params {
	struct copier_ops ops;
	void *ctx;
	size_t step;	  /* the size of a request; at most 8 MiB */
	size_t zero_unit; /* aligned zeroes of this size count as a hole; 0: they are written */
	unsigned threads; /* 0: one; at most 4 with checkpoint() */
	/*
	 * If not 0, each thread collects short runs of data until they fill a step, however far apart they are.  It
	 * reads up to this many at a time, and writes them together.  A salvage does not.
	 */
	unsigned gather;
	/*
	 * If not 0, a read error does not end the copy.  From the first one on, a single thread skips ever further
	 * behind each. It then tries the rest in pieces of COPIER_RETRY_BYTES, and last in pieces of this size.
	 */
	size_t salvage_unit;
	const struct progress *progress; /* called by any of the threads, one at a time */
	const char *what;		 /* for the progress */
	uint64_t total_bytes;		 /* likewise; includes what an earlier run has copied */
	struct copier_spares *spares;	 /* may be NULL */
	uint64_t *sum; /* grows by the copier_sum() of what is done, unless that was offloaded; may be NULL */
};

struct copier_result {
	uint64_t read_bytes, zero_bytes;
};

/* Copies @remaining, and removes from it what is done.  Adds to *@result unless that is NULL.  Does not flush. */
int copier_run(const struct copier_params *p, struct ranges *remaining, struct copier_result *result, struct err *err);

/* A fast checksum of the data at @off, a multiple of 512.  The sums of parts add up, and that of zeroes is 0. */
uint64_t copier_sum(const void *data, size_t len, uint64_t off);
/* Adds the change time of an image file, or the number of sectors that this host has written to a block device. */
uint32_t copier_stamp_device(uint32_t stamp, const char *device);

/* Whether the error @r is about the stored data, and not about this process or its connection. */
bool copier_is_bad_data(int r);

#endif
