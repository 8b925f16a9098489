/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * After a login, and after a reset of the target: what a session that was lost may have left behind is
 * ended, the unit's attentions are taken, and our registration is looked for.  Until then commands wait.
 *
 * A login in the place of a lost session ends that one and its commands (RFC 7143 6.3.5).  But there are targets
 * (tgt) whose threads go on writing what they had begun: what is written by the new session would be
 * overwritten by that.  A LOGICAL UNIT RESET waits for them.  It ends other hosts' commands, too, so it's
 * left out where COMPARE AND WRITE has been found to work: such arrays are made for hosts that share them.
 */
#include <string.h>

#include "blockio/iscsi/iscsi_sess.h"
#include "common/clock.h"
#include "common/log.h"

#define MS 1000000ull
#define MAX_TRIES 64
#define PAUSE_MS 20                     /* of what is answered by "busy" */
#define GONE_MS 100                     /* ... by "no such unit" */

/* The bit of the portal that we are at, or were sent to by one. */
static uint32_t portal_bit(const struct isess *s)
{
	return 1u << (s->redirect[0] ? ISCSI_MAX_PORTALS : s->portal);
}

static void send_check(struct isess *s)
{
	s->check.sess = s;
	s->check_again_at = 0;
	if (s->checking == CHECK_UNIT)
		sc_test_unit_ready(&s->check.sc);
	else
		s->check.sc = s->nexus.c;
	conn_send(s, &s->check);                /* what can't be sent has broken the connection */
}

static void begin_check(struct isess *s)
{
	s->checking = CHECK_UNIT;
	s->check.tries = 0;
	s->step_deadline = clock_boot_ns() + s->lifetime / 2;
	sess_set_state(s, SESS_CHECK);
}

void sess_logged_in(struct isess *s)
{
	atomic_fetch_add(&s->number, 1);
	isess_count(s, COUNT_LOGINS);
	s->undrained &= ~portal_bit(s);
	s->closed_by_target &= ~portal_bit(s);
	bio_gate_close(s->gate, "a new session");
	if (s->purpose == SESS_FOR_REINSTATEMENT) {
		sess_set_state(s, SESS_UP);
		return;
	}
	begin_check(s);
	if (s->purpose == SESS_FOR_RESET)
		s->step_deadline = clock_boot_ns() + SESS_DRAIN_NS;
	/* what was sent through other portals may be another session's, of whose end the target knows nothing */
	if (atomic_load(&s->caw_bytes) && (!s->redirect[0] || !strcmp(s->redirect, s->ghost_redirect)))
		s->ghosts &= ~portal_bit(s);
	if (s->ghosts || s->purpose == SESS_FOR_RESET)
		conn_reset_unit(s);
	else
		send_check(s);
}

void sess_check(struct isess *s)
{
	begin_check(s);
	send_check(s);
}

void sess_unit_reset(struct isess *s)
{
	if (s->purpose == SESS_FOR_RESET) {
		sess_set_state(s, SESS_UP);
		return;
	}
	log_warn("blockio", "%s: LOGICAL UNIT RESET through %s: the target may still have had commands "
		 "of the session before", s->t.name, s->t.portal[s->portal]);
	isess_count(s, COUNT_UNIT_RESETS);
	s->ghosts = 0;
	send_check(s);
}

void sess_note_ghosts(struct isess *s)
{
	if (s->redirect[0] && !(s->ghosts & portal_bit(s)))
		memcpy(s->ghost_redirect, s->redirect, sizeof(s->redirect));
	for (const struct icmd *c = s->sent; c; c = c->next) {
		if (c->changes)
			s->ghosts |= portal_bit(s);
		if (c->changes && c->resend)
			s->undrained |= portal_bit(s);
		if (c->changes && c->resend && s->peer_closed)
			s->closed_by_target |= portal_bit(s);
	}
	s->peer_closed = false;
}

static void checked(struct isess *s)
{
	s->gone_ns = s->down_ns = 0;
	pthread_mutex_lock(&s->lock);
	s->failures = 0;
	s->reject = 0;
	pthread_mutex_unlock(&s->lock);
	sess_set_state(s, SESS_UP);
}

static void check_nexus(struct isess *s)
{
	const uint64_t key = atomic_load(&s->key);

	if (key != s->nexus.key)
		s->pending = 0;
	s->nexus.key = key;
	s->nexus.aptpl = atomic_load(&s->aptpl);
	s->nexus.caw_bytes = atomic_load(&s->caw_bytes);
	s->nexus.buf = s->keys;
	s->nexus.pending = &s->pending;
	s->nexus.here = portal_bit(s);
	sc_nexus_begin(&s->nexus);
	s->checking = CHECK_NEXUS;
	s->check.tries = 0;
	send_check(s);
}

static void nexus_answered(struct isess *s)
{
	s->nexus.c = s->check.sc;
	switch (sc_nexus_next(&s->nexus)) {
	case NEXUS_MORE:
		s->check.tries = 0;
		send_check(s);
		return;
	case NEXUS_OK:
		if (s->nexus.added)
			log_info("blockio", "%s: registered through %s, too", s->t.name,
				 s->t.portal[s->portal]);
		break;
	case NEXUS_FENCED:
		sess_key_missing(s);
		break;
	}
	checked(s);
}

void sess_check_answered(struct isess *s)
{
	const enum sc_verdict v = sc_judge(s->check.sc.status, &s->check.sc.sense);
	const bool unit = s->checking == CHECK_UNIT;

	if (v == SC_GONE && atomic_load(&s->known)) {
		sess_note_gone(s);
		s->checking = CHECK_UNIT;
		s->check_again_at = clock_boot_ns() + GONE_MS * MS;
		s->step_deadline = s->check_again_at + s->lifetime / 2;
		return;
	}
	if (v >= SC_AGAIN && v < SC_AGAIN_LATER && s->check.tries++ < MAX_TRIES) {
		send_check(s);
	} else if ((v == SC_AGAIN_LATER || v == SC_FAILED) && !unit) {
		s->check_again_at = clock_boot_ns() + PAUSE_MS * MS;
	} else if (!unit && (v == SC_ABORTED || v == SC_PATH)) {
		conn_say(s, "%s: registrations can't be looked at: %s", s->t.portal[s->portal],
			 sc_verdict_to_str(v));
		s->broken = true;
	} else if (!unit) {
		nexus_answered(s);
	} else if (atomic_load(&s->key) && !atomic_load(&s->fenced)) {
		check_nexus(s);                 /* what else is wrong with the unit commands will meet */
	} else {
		checked(s);
	}
}

void sess_check_once_more(struct isess *s, uint64_t now)
{
	if (s->check_again_at && now >= s->check_again_at)
		send_check(s);
}
