/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Recognizes a guest's sequential first writes, and says how far to allocate ahead of them.  Thread-safe. */
#ifndef LUNETTE_MOUNT_STREAMS_H
#define LUNETTE_MOUNT_STREAMS_H

#include <pthread.h>
#include <stdint.h>

#define STREAMS_MAX 8u
#define STREAMS_MAX_AHEAD_BYTES (32u << 20)

/* Offsets and sizes are in bytes of the disk. */
struct write_stream {
	uint64_t start, end, bytes, writes; /* of the requests so far */
	uint64_t keep_until;		    /* in writes to the disk */
	bool allocates;			    /* its writes are first writes */
	uint64_t ready;			    /* the disk is allocated up to here */
	uint64_t window;		    /* how far that should be ahead */
	uint64_t ready_ns;
};

struct streams {
	pthread_mutex_t mutex;
	uint64_t writes;
	unsigned turn;
	struct write_stream stream[STREAMS_MAX];
};

struct streams_step {
	uint64_t off, len;
	unsigned index;
	uint64_t start;
};

/* The guest has submitted a write.  True: streams_next_step() has work. */
bool streams_note_write(struct streams *s, uint64_t off, uint64_t len);
/* That write needed an allocation. */
void streams_note_first_write(struct streams *s, uint64_t off);
/* The range to allocate next.  False: there is none. */
bool streams_next_step(struct streams *s, uint64_t now_ns, struct streams_step *step);
/* @ready: the bytes from step->off that are allocated.  After 0, the stream waits for its next first write. */
void streams_end_step(struct streams *s, uint64_t now_ns, const struct streams_step *step, uint64_t ready);

#endif
