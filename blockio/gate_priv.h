/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Shared by gate.c, which verifies the LUN, and gate_io.c, which takes requests through the gate. */
#ifndef LUNETTE_BLOCKIO_GATE_PRIV_H
#define LUNETTE_BLOCKIO_GATE_PRIV_H

#include <pthread.h>

#include "blockio/gate.h"
#include "blockio/retain.h"

#define BIO_GATE_PAUSE_US 50000 /* before another attempt */

enum bio_gate_stage {
	BIO_GATE_MEMBER, /* the LUN, the key and the slot are verified: heartbeats pass */
	BIO_GATE_OPEN,	 /* the locks are verified and lost writes repeated: all requests pass */
	BIO_GATE_STAGES
};

struct bio_gate {
	struct bio_dev *dev;
	const struct bio_gate_ops *ops;
	void *ctx;
	uint64_t lifetime_ns;
	bool write_back;
	struct bio_gate_cache cache; /* under the mutex of BIO_GATE_MEMBER */
	_Atomic enum bio_cache mode;

	_Atomic uint64_t epoch; /* 1 + the number of discontinuities */
	const char *_Atomic why;
	struct {
		pthread_mutex_t mutex;	/* held during verification; a later stage's is taken first */
		_Atomic uint64_t epoch; /* in which the stage was last reached */
	} stage[BIO_GATE_STAGES];
	atomic_bool conflict;	/* see bio_gate_conflict() */
	atomic_bool unsure_ats; /* an ATS may be visible without being durable */
	atomic_int failure;	/* -EBADE or -ENODEV: the gate stays closed */
	bool key_unconfirmed;	/* registered again, but the slot has not been read since */
	atomic_bool limiting;	/* a flush for the limit of retained writes is in flight */
	uint64_t logged_ns;
	_Atomic uint64_t rewritten;

	struct bio_owner owner; /* changes only under all three mutexes */
	atomic_bool has_owner;
	_Atomic uint64_t heartbeat_off;

	atomic_uint failed_ops; /* a bit for each kind of request whose last attempt failed */
	_Atomic uint64_t first_failure_ns, last_failure_ns;

	pthread_mutex_t mutex; /* protects the rest; taken last */
	struct bio_retained retained;
	uint64_t flushed_epoch; /* of the last flush that counted */
	struct {
		pthread_cond_t changed;
		uint64_t started, ended; /* the numbers of the newest that has started, and that has ended */
		int result;		 /* of the latter */
		unsigned in_flight;
	} flushes; /* that the gate itself sends */
	struct {
		uint64_t epoch, number; /* numbered like a retained write */
		uint8_t image[512];
	} heartbeat; /* the last one that waits for a flush */
};

/* Returns the epoch if @stage has been reached in it, otherwise 0. */
uint64_t bio_gate_reached(const struct bio_gate *g, enum bio_gate_stage stage);
/* Verifies the LUN as far as @stage.  Returns 0, the gate's failure, -ENOSPC, or -ENOLINK after @deadline_ns. */
int bio_gate_pass(struct bio_gate *g, enum bio_gate_stage stage, uint64_t deadline_ns, uint64_t *epoch);
void bio_gate_poll(struct bio_gate *g, bool exact);
/* True also without an owner. */
bool bio_gate_has_lease(struct bio_gate *g);
/* Ends the failure -EBADE when the lost key has been replaced or given up. */
void bio_gate_start_over(struct bio_gate *g);

#endif
