/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* What a SCSI command's status and sense data mean.  Pure.  Source: SAM-5, SPC-4. */
#ifndef LUNETTE_BLOCKIO_SENSE_H
#define LUNETTE_BLOCKIO_SENSE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum sc_status {
	SC_GOOD = 0x00, SC_CHECK_CONDITION = 0x02, SC_CONDITION_MET = 0x04, SC_BUSY = 0x08,
	SC_RESERVATION_CONFLICT = 0x18, SC_TASK_SET_FULL = 0x28, SC_ACA_ACTIVE = 0x30,
	SC_TASK_ABORTED = 0x40,
};

#define SC_KEY_ATTENTION 0x06            /* sense key of a unit attention */
#define SC_KEY_HARDWARE 0x04             /* includes INTERNAL TARGET FAILURE, which is often transient */
/* An array that returns from an outage may deny its LUNs for this long, while it imports its pools. */
#define SC_STARTUP_NS 600000000000ull
struct sc_sense {
	uint8_t key, asc, ascq;
	bool deferred;                  /* of an earlier command; this one was not carried out */
};
/* Fixed (70h, 71h) and descriptor (72h, 73h) format; -EINVAL: neither. */
int sc_sense_parse(const uint8_t *d, size_t n, struct sc_sense *s);

enum sc_verdict {
	SC_OK,
	/* not carried out; again, at once or after a pause */
	SC_AGAIN,                       /* a unit attention that changes nothing for us */
	SC_AGAIN_RESET,                 /* the target was reset: see whether we are still registered */
	SC_AGAIN_CAPACITY,              /* it has another size */
	SC_AGAIN_LATER,                 /* busy, becoming ready */
	SC_ABORTED,                     /* begun or not: nobody knows */
	/* final */
	SC_PATH,                        /* this path to it is of no use (now) */
	SC_GONE,                        /* there is no such unit any more */
	SC_RESERVED,                    /* reservation conflict */
	SC_PREEMPTED,                   /* our registration was taken away */
	SC_MISCOMPARE,
	SC_NO_SPACE,
	SC_WRITE_PROTECTED,
	SC_MEDIUM,                      /* these blocks can't be read or written */
	SC_UNSUPPORTED,                 /* no such command, field or page */
	SC_OUT_OF_RANGE,
	SC_TOO_MANY_KEYS,
	SC_FAILED,                      /* anything else */
};
enum sc_verdict sc_judge(uint8_t status, const struct sc_sense *s);
/* Some targets (istgt) reject unsupported requests with CHECK CONDITION and no sense data.  A
 * command that keeps ending that way is repeated this often, and then fails with EIO. */
#define SC_NO_SENSE_RETRIES 3
static inline bool sc_has_no_sense(uint8_t status, const struct sc_sense *s)
{
	return status == SC_CHECK_CONDITION && !s->key;
}
/* Does the answer report an event that has happened to the LUN since an earlier command? */
static inline bool sc_reports_event(uint8_t status, const struct sc_sense *s)
{
	return status == SC_CHECK_CONDITION && (s->key == SC_KEY_ATTENTION || s->deferred);
}
/* A verdict's negative errno as blockio reports it; SC_OK: 0. */
int sc_errno(enum sc_verdict v);
const char *sc_verdict_to_str(enum sc_verdict v);

#endif
