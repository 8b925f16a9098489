/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Contended ATS: each host increments its own counter in one sector.  Two commands that both match lose an increment.
 */
#include "qualify/private.h"

#define DURATION_MS 2000u
#define MIN_ATTEMPTS 50u

union counters {
	le64 of_host[QUALIFY_MAX_HOSTS];
	uint8_t bytes[BLOCK];
};

struct tally {
	uint64_t done, collisions;
	uint64_t unknown; /* failed commands, which may have taken effect */
};

static int increment(struct run *q, struct tally *t, uint64_t begun)
{
	union counters old, new;
	int r = qualify_read(q, &old, BLOCK, DATA_AT);

	if (r)
		return r;
	new = old;
	new.of_host[q->index] = le64_of(le64_get(old.of_host[q->index]) + 1);
	r = bio_compare_write(q->dev, DATA_AT, &old, &new, NULL, 0, q->err);
	if (r == -EILSEQ) {
		t->collisions++;
		return 0;
	}
	if (!r)
		t->done++;
	else if (qualify_retry(q, &r, begun))
		t->unknown++;
	return r;
}

static int contend(struct run *q, struct tally *t)
{
	const uint64_t begun = qualify_now_ms();
	int r = 0;

	for (; !r && (q->done < MIN_ATTEMPTS || qualify_now_ms() - begun < DURATION_MS); q->done++) {
		r = increment(q, t, begun);
		if (!r)
			r = qualify_sleep(q, 0);
	}
	if (r != -EOPNOTSUPP)
		return r;
	qualify_note(q, QUALIFY_ATS, QUALIFY_FAILED, "%s", q->err->msg);
	return 0;
}

static void judge(struct run *q, const struct tally *t, uint64_t stored)
{
	const struct bio_info *info = bio_info(q->dev);

	if (info->atomic != BIO_ATOMIC_CAW && info->atomic != BIO_ATOMIC_RESERVE6)
		qualify_note(q, QUALIFY_ATS, QUALIFY_FAILED,
			     "the device cannot lock between hosts; use a SCSI LUN with ATS");
	else if (stored < t->done && info->caw_fragile)
		qualify_note(q, QUALIFY_ATS, QUALIFY_LIMITED,
			     "%" PRIu64 " of %" PRIu64 " updates were lost, a defect of LIO that Lunette works around",
			     t->done - stored, t->done);
	else if (stored < t->done || stored > t->done + t->unknown)
		qualify_note(q, QUALIFY_ATS, QUALIFY_FAILED,
			     "not atomic: %" PRIu64 " updates succeeded, but %" PRIu64 " were stored", t->done, stored);
	else if (info->atomic == BIO_ATOMIC_RESERVE6)
		qualify_note(q, QUALIFY_ATS, QUALIFY_LIMITED, "no ATS; SCSI-2 reservations work, but are slower");
	else
		qualify_note(q, QUALIFY_ATS, QUALIFY_PASSED,
			     "no update was lost (%" PRIu64 " updates and %" PRIu64 " collisions on host %u)", t->done,
			     t->collisions, q->index + 1);
}

int qualify_test_ats(struct run *q)
{
	struct tally tally = { 0 };
	union counters stored;
	int r;

	qualify_begin_phase(q, "testing contended ATS", 0, "commands");
	r = contend(q, &tally);
	if (!r)
		r = qualify_barrier(q);
	if (!r)
		r = qualify_read(q, &stored, BLOCK, DATA_AT);
	if (r)
		return r;
	judge(q, &tally, le64_get(stored.of_host[q->index]));
	return qualify_barrier(q);
}
