/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "blockio/scsi/sense.h"

#include <errno.h>

#include "common/checked.h"

#define ANY 0xff

/* The first line that fits counts. */
static const struct rule {
	uint8_t key, asc, ascq;
	enum sc_verdict verdict;
} rules[] = {
	{ 0x01, ANY, ANY, SC_OK },                      /* recovered error */
	{ 0x02, 0x04, 0x00, SC_AGAIN_LATER },           /* not ready, cause not reportable */
	{ 0x02, 0x04, 0x01, SC_AGAIN_LATER },           /* becoming ready */
	{ 0x02, 0x04, 0x07, SC_AGAIN_LATER },           /* operation in progress */
	{ 0x02, 0x04, 0x09, SC_AGAIN_LATER },           /* self-test in progress */
	{ 0x02, 0x04, 0x0a, SC_AGAIN_LATER },           /* ALUA: in transition */
	{ 0x02, 0x04, 0x0b, SC_PATH },                  /* ALUA: standby */
	{ 0x02, 0x04, 0x0c, SC_PATH },                  /* ALUA: unavailable */
	{ 0x02, 0x04, 0x14, SC_AGAIN_LATER },           /* space allocation in progress */
	{ 0x02, 0x04, ANY, SC_PATH },                   /* offline, needs a command to start ... */
	{ 0x02, 0x3a, ANY, SC_GONE },                   /* no medium */
	{ 0x02, 0x3e, 0x01, SC_GONE },                  /* unit has failed */
	{ 0x02, ANY, ANY, SC_PATH },
	{ 0x03, 0x11, ANY, SC_MEDIUM },                 /* unrecovered read error */
	{ 0x03, ANY, ANY, SC_MEDIUM },
	{ 0x04, 0x3e, 0x01, SC_GONE },                  /* unit has failed */
	{ 0x04, 0x4c, 0x00, SC_GONE },                  /* failed self-configuration */
	{ 0x05, 0x20, ANY, SC_UNSUPPORTED },            /* operation code */
	{ 0x05, 0x21, ANY, SC_OUT_OF_RANGE },           /* block address */
	{ 0x05, 0x24, ANY, SC_UNSUPPORTED },            /* field in the CDB */
	{ 0x05, 0x25, ANY, SC_GONE },                   /* logical unit not supported */
	{ 0x05, 0x26, 0x04, SC_PREEMPTED },             /* release of a reservation not held */
	{ 0x05, 0x26, ANY, SC_UNSUPPORTED },            /* field in the parameters */
	{ 0x05, 0x55, 0x04, SC_TOO_MANY_KEYS },         /* insufficient registration resources */
	{ 0x05, 0x68, 0x00, SC_GONE },                  /* logical unit not configured */
	{ 0x06, 0x28, ANY, SC_AGAIN_RESET },            /* medium may have changed */
	{ 0x06, 0x29, ANY, SC_AGAIN_RESET },            /* power on, reset */
	{ 0x06, 0x2a, 0x03, SC_PREEMPTED },             /* reservations preempted */
	{ 0x06, 0x2a, 0x04, SC_AGAIN_RESET },           /* reservations released */
	{ 0x06, 0x2a, 0x05, SC_PREEMPTED },             /* registrations preempted */
	{ 0x06, 0x2a, 0x09, SC_AGAIN_CAPACITY },
	{ 0x06, 0x2f, ANY, SC_AGAIN_RESET },            /* commands cleared by somebody else */
	{ 0x06, ANY, ANY, SC_AGAIN },
	{ 0x07, 0x27, 0x07, SC_NO_SPACE },              /* space allocation failed */
	{ 0x07, ANY, ANY, SC_WRITE_PROTECTED },
	{ 0x0b, 0x10, ANY, SC_MEDIUM },                 /* protection information, CRC */
	{ 0x0b, ANY, ANY, SC_ABORTED },
	{ 0x0d, ANY, ANY, SC_NO_SPACE },                /* volume overflow */
	{ 0x0e, ANY, ANY, SC_MISCOMPARE },
};

/* Of a deferred error all that counts for the command that met it: it was not carried out, and an
 * earlier write that had been acknowledged is lost.  That is never made good by sending it again. */
static enum sc_verdict judge_sense(const struct sc_sense *s)
{
	if (s->deferred)
		return s->key == 0x01 ? SC_AGAIN : SC_FAILED;
	if (s->key == 0x00)             /* NO SENSE, or an unknown sense format: the outcome is unknown */
		return SC_ABORTED;
	for (size_t i = 0; i < ARRAY_LEN(rules); i++) {
		const struct rule *r = &rules[i];

		if (r->key == s->key && (r->asc == ANY || r->asc == s->asc) &&
		    (r->ascq == ANY || r->ascq == s->ascq))
			return r->verdict;
	}
	return SC_FAILED;
}

enum sc_verdict sc_judge(uint8_t status, const struct sc_sense *s)
{
	switch (status) {
	case SC_GOOD:
	case SC_CONDITION_MET: return SC_OK;
	case SC_CHECK_CONDITION: return judge_sense(s);
	case SC_BUSY:
	case SC_TASK_SET_FULL: return SC_AGAIN_LATER;
	case SC_RESERVATION_CONFLICT: return SC_RESERVED;
	case SC_TASK_ABORTED: return SC_ABORTED;
	default: return SC_FAILED;
	}
}

static const struct {
	int errnum;
	const char *text;
} verdicts[] = {
	[SC_OK] = { 0, "done" },
	[SC_AGAIN] = { EAGAIN, "unit attention" },
	[SC_AGAIN_RESET] = { EAGAIN, "the target was reset" },
	[SC_AGAIN_CAPACITY] = { EAGAIN, "capacity has changed" },
	[SC_AGAIN_LATER] = { EAGAIN, "busy" },
	[SC_ABORTED] = { ETIMEDOUT, "aborted" },
	[SC_PATH] = { ENOLINK, "not available on this path" },
	[SC_GONE] = { ENODEV, "no such logical unit any more" },
	[SC_RESERVED] = { EBADE, "reservation conflict" },
	[SC_PREEMPTED] = { EBADE, "registration preempted" },
	[SC_MISCOMPARE] = { EILSEQ, "miscompare" },
	[SC_NO_SPACE] = { ENOSPC, "no space" },
	[SC_WRITE_PROTECTED] = { EROFS, "write protected" },
	[SC_MEDIUM] = { EIO, "medium error" },
	[SC_UNSUPPORTED] = { EOPNOTSUPP, "not supported" },
	[SC_OUT_OF_RANGE] = { ERANGE, "block address out of range" },
	[SC_TOO_MANY_KEYS] = { EUSERS, "no room for another reservation key" },
	[SC_FAILED] = { EIO, "failed" },
};

int sc_errno(enum sc_verdict v)
{
	return (size_t)v < ARRAY_LEN(verdicts) ? -verdicts[v].errnum : -EIO;
}

const char *sc_verdict_to_str(enum sc_verdict v)
{
	return (size_t)v < ARRAY_LEN(verdicts) ? verdicts[v].text : "unknown";
}

int sc_sense_parse(const uint8_t *d, size_t n, struct sc_sense *s)
{
	uint8_t code = n ? d[0] & 0x7f : 0;

	*s = (struct sc_sense){ 0 };
	if ((code == 0x70 || code == 0x71) && n >= 3) {
		s->key = d[2] & 0x0f;
		if (n >= 14 && d[7] >= 6) {
			s->asc = d[12];
			s->ascq = d[13];
		}
	} else if ((code == 0x72 || code == 0x73) && n >= 4) {
		s->key = d[1] & 0x0f;
		s->asc = d[2];
		s->ascq = d[3];
	} else {
		return -EINVAL;
	}
	s->deferred = code & 1;
	return 0;
}
