/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Commands of a session that aren't answered in time: ABORT TASK, and if that is no help, the session's
 * end.  (A LOGICAL UNIT RESET would end other hosts' commands, too.)
 * "No such task" is taken for the end of a command.  That holds only if the target has had all of it:
 * libiscsi sends an ABORT TASK before what it has in its queue; and while tgt still fetches the data of a long
 * write it knows of no such task, and writes them all the same when they have come.
 */
#include "blockio/iscsi/iscsi_sess.h"
#include "common/checked.h"

#define MS 1000000ull
#define DATA_MS 30000u
#define FLUSH_MS 60000u
#define SHORT_WRITE 8192                /* goes with its command: MaxRecvDataSegmentLength, if nothing is said */

/* A command is not sent in the last part of its life, which is there to end it. */
uint64_t sess_send_until(const struct isess *s, const struct icmd *c)
{
	return c->deadline - s->lifetime / 8;
}

/*
 * A busy array gets as long as Linux gives it.  Two kinds of commands keep the short limit: those
 * of locks and heartbeats, which detect a dead path, and changes by a host without a reservation
 * key, because fencing by time relies on their lifetime.
 */
uint64_t sess_extra_time(const struct isess *s, const struct icmd *c)
{
	const bool flush = c->sc.cdb[0] == 0x35 || c->sc.cdb[0] == 0x91;
	const uint64_t limit = (flush ? FLUSH_MS : DATA_MS) * MS;

	if (s->t.strict_lifetime || c->urgent || (!flush && !c->resend) || (c->changes && !atomic_load(&s->key)))
		return 0;
	/* Heartbeats wait for the gate's commands, which another host's reset can drop without a status. */
	if (!bio_gate_allows_changes(s->gate))
		return 0;
	return limit - min_u64(limit, s->lifetime / 2);
}

/* Half of its life without an answer, and there is still the other half for another try. */
static uint64_t overdue_at(const struct isess *s, const struct icmd *c)
{
	return min_u64(c->sent_at + s->lifetime / 2, sess_send_until(s, c)) + c->extra;
}

/* What is still with us gets a little longer: an abort would overtake it. */
static uint64_t abort_at(const struct isess *s, const struct icmd *c, const struct sent_mark *mark)
{
	return overdue_at(s, c) + (conn_has_sent(c, mark) ? 0 : s->lifetime / 8);
}

static bool can_abort(const struct isess *s, const struct icmd *c, const struct sent_mark *mark)
{
	return c->aborted_in != isess_number(s) &&      /* that was no help */
	       conn_has_sent(c, mark) &&
	       !(c->changes && c->sc.dir == SC_OUT && c->sc.len > SHORT_WRITE);
}

static struct abort *unused_abort(struct isess *s)
{
	for (int i = 0; i < ABORTS; i++)
		if (s->aborts[i].state == ABORT_UNUSED)
			return &s->aborts[i];
	return NULL;
}

static void no_answer(struct isess *s)
{
	conn_say(s, "no answer within %u ms (for a slow array, append ?timeout=SECONDS to the URL)",
		 (unsigned)(s->lifetime / 2 / MS));
	s->broken = true;
}

void sess_abort_overdue(struct isess *s, uint64_t now)
{
	const struct sent_mark mark = conn_sent_mark(s);        /* before there are aborts in the queue */

	for (struct icmd *c = s->sent; c && !s->broken; c = c->next) {
		struct abort *a;

		if (now >= c->deadline + c->extra) {
			no_answer(s);
			return;
		}
		if (c->abort || now < abort_at(s, c, &mark))
			continue;
		a = unused_abort(s);
		if (!a)
			continue;
		isess_count(s, COUNT_OVERDUE);
		if (!can_abort(s, c, &mark)) {
			no_answer(s);
			return;
		}
		*a = (struct abort){ .sess = s, .c = c, .state = ABORT_SENT,
				     .deadline = min_u64(now + s->lifetime / 8, c->deadline + c->extra) };
		c->abort = a;
		conn_abort(s, a);
	}
}

static void aborted(struct isess *s, struct icmd *c)
{
	isess_count(s, COUNT_ABORTED);
	conn_cancel(s, c);
	c->aborted_in = isess_number(s);
	sess_lost(s, c);
}

void sess_aborts_answered(struct isess *s, uint64_t now)
{
	for (int i = 0; i < ABORTS && !s->broken; i++) {
		struct abort *a = &s->aborts[i];

		if (a->state == ABORT_DONE) {
			struct icmd *c = a->c;

			a->state = ABORT_UNUSED;
			if (c)
				aborted(s, c);
		} else if (a->state == ABORT_SENT && now >= a->deadline) {
			no_answer(s);
		}
	}
}

uint64_t sess_next_overdue(const struct isess *s)
{
	const struct sent_mark mark = conn_sent_mark(s);
	uint64_t at = UINT64_MAX;
	bool room = false;

	for (int i = 0; i < ABORTS; i++) {
		room = room || s->aborts[i].state == ABORT_UNUSED;
		if (s->aborts[i].state == ABORT_SENT)
			at = min_u64(at, s->aborts[i].deadline);
	}
	for (const struct icmd *c = s->sent; c; c = c->next)
		at = min_u64(at, room && !c->abort ? abort_at(s, c, &mark) : c->deadline + c->extra);
	return at;
}
