/* SPDX-License-Identifier: LGPL-2.1-or-later */
#ifndef LUNETTE_QUALIFY_PRIVATE_H
#define LUNETTE_QUALIFY_PRIVATE_H

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "common/checked.h"
#include "common/clock.h"
#include "common/le.h"
#include "common/mem.h"
#include "qualify/qualify.h"

/* Only the board and the test data after it are written.  Each host has one block of the board for its record. */
#define BLOCK ((size_t)4096)
#define BOARD_SLOTS 256u
#define BOARD_BYTES (BOARD_SLOTS * BLOCK)
#define BOARD_AT (DATA_AT - BOARD_BYTES)
#define DATA_AT QUALIFY_SCRATCH_AT
#define DATA_BYTES (8 * MIB)
#define PROBE_AT (DATA_AT + DATA_BYTES - BLOCK)

#define RECORD_MAGIC "LUNQUAL"
#define KEY_PREFIX 0x4c756e51ull /* the upper half of each host's key */
#define MAX_KEYS 512
#define STEP_RUNNING 2u /* a host at this step has met all others */
#define POLL_MS 50u
#define LEASE_MS 12000u /* of a mount with default options */

/* What a host publishes in its record. */
struct member {
	unsigned slot;
	uint64_t key;  /* also identifies the host */
	uint64_t run;  /* the sum of all members' keys */
	uint64_t tick; /* changes with each write */
	uint32_t step; /* barriers reached */
	bool registered;
	bool left; /* it writes no more */
	struct qualify_host host;
	struct qualify_result check[QUALIFY_CHECKS];
};

struct run {
	const struct qualify_params *params;
	struct err *err;
	struct bio_dev *dev; /* NULL after qualify_reopen() has failed */
	struct bio_identity identity;
	uint64_t size_bytes;
	enum bio_cache write_cache;
	bool volatile_keys; /* the array rejects APTPL */
	bool was_gone;	    /* the LUN has been removed or replaced */
	bool fenced;	    /* on purpose, so this host must not register yet */
	bool leaving;	    /* waits are short and cannot be cancelled */
	uint64_t errors;    /* commands that were repeated */
	const char *phase, *unit;
	uint64_t done, total;
	struct member self;
	struct member member[QUALIFY_MAX_HOSTS]; /* by slot, as last read; the first cleans up */
	unsigned members, index;
};

static inline uint64_t qualify_now_ms(void)
{
	return clock_boot_ns() / 1000000;
}

/* spare.c */
bool qualify_is_own_key(uint64_t key);
/* Only reads.  0: the LUN is spare; 1: also, but it has records or keys of a qualification; -EPERM: it is not. */
int qualify_inspect(struct bio_dev *dev, struct err *err);
/* Makes a range read as zeroes, durably, and unmaps it if possible. */
int qualify_erase(struct bio_dev *dev, uint64_t off, size_t len, struct err *err);
void qualify_fill(void *buf, size_t len, uint64_t seed);

/* report.c: each check keeps its first result of the worst grade. */
void qualify_note(struct run *q, enum qualify_check check, enum qualify_grade grade, const char *fmt, ...)
	__attribute__((format(printf, 4, 5)));
void qualify_summarize(struct run *q, bool complete, struct qualify_report *report);
void qualify_begin_phase(struct run *q, const char *phase, uint64_t total, const char *unit);
/* Reports progress and sleeps.  -EINTR: cancelled. */
int qualify_sleep(struct run *q, unsigned ms);

/* lun.c */
int qualify_open(struct run *q);
/* The new device is not registered.  -ESTALE: it is another LUN. */
int qualify_reopen(struct run *q);
/* An array without usable reservations is a result, not an error. */
int qualify_register(struct run *q);
/* 1, 0, -errno */
int qualify_has_key(struct run *q, uint64_t key);
/* Preempts the keys of qualifications, except this host's and those of the first @keep members. */
int qualify_remove_keys(struct run *q, unsigned keep);
bool qualify_timed_out(const struct run *q, uint64_t since_ms);
/* Should a command that was first sent at @since_ms and gave *r be repeated?  Reconnects and registers if needed. */
bool qualify_retry(struct run *q, int *r, uint64_t since_ms);
/* These retry.  A write is durable: by BIO_FUA if @flags has it, otherwise by a flush. */
int qualify_read(struct run *q, void *buf, size_t len, uint64_t off);
int qualify_write(struct run *q, const void *buf, size_t len, uint64_t off, unsigned flags);

/* board.c */
/* -EBUSY: a host is active and has reached @step. */
int qualify_check_idle(struct run *q, uint32_t step);
int qualify_join(struct run *q);
int qualify_publish(struct run *q);
/* Updates q->member[i].  1: done; 0: its slot has no valid record of it; -errno. */
int qualify_read_member(struct run *q, unsigned i);
int qualify_await(struct run *q, unsigned i, uint32_t step);
int qualify_barrier(struct run *q);

/* The phases.  All hosts run them together, and each ends with a barrier. */
int qualify_test_ats(struct run *q);
int qualify_test_fencing(struct run *q);
int qualify_test_workload(struct run *q);

#endif
