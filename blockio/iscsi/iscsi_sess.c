/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* A session's thread: commands come in, are sent, sent again, and end in time. */
#include "blockio/iscsi/iscsi_sess.h"

#include <poll.h>
#include <string.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include "common/checked.h"
#include "common/clock.h"
#include "common/log.h"

#define MS 1000000ull
#define RETRY_MS 200                    /* between rounds over the portals */
#define MAX_TRIES 64                    /* of a command that is refused again and again */

/* ---- lists ---- */

static void append(struct icmd ***tail, struct icmd *c)
{
	c->next = NULL;
	**tail = c;
	*tail = &c->next;
}

static void wait_again(struct isess *s, struct icmd *c, uint64_t pause_ns)
{
	c->not_before = pause_ns ? clock_boot_ns() + pause_ns : 0;
	append(&s->waiting_tail, c);
}

static void sent_add(struct isess *s, struct icmd *c)
{
	c->next = s->sent;
	c->prev = &s->sent;
	if (c->next)
		c->next->prev = &c->next;
	s->sent = c;
}

static void sent_remove(struct icmd *c)
{
	if (!c->prev)
		return;
	if (c->abort)
		c->abort->c = NULL;
	c->abort = NULL;
	*c->prev = c->next;
	if (c->next)
		c->next->prev = c->prev;
	c->prev = NULL;
	c->next = NULL;
}

static void finish(struct icmd *c, int result)
{
	c->result = result;
	c->done(c);
}

/* How a command ends that could not be carried out in its time. */
static int given_up(const struct isess *s, const struct icmd *c)
{
	if ((c->was_sent || c->was_lost) && c->changes)
		return -ETIMEDOUT;
	return c->conflict ? -EBADE : sess_is_gone(s, clock_boot_ns()) ? -ENODEV : -ENOLINK;
}

/* ---- states ---- */

void sess_set_state(struct isess *s, enum isess_state state)
{
	pthread_mutex_lock(&s->lock);
	atomic_store(&s->state, (int)state);
	pthread_cond_broadcast(&s->changed);
	pthread_mutex_unlock(&s->lock);
}

void sess_set_fenced(struct isess *s)
{
	if (atomic_exchange(&s->fenced, true))
		return;
	log_error("blockio", "%s: our registration with the target is gone: another host has fenced "
		  "this one", s->t.name);
}

void sess_key_missing(struct isess *s)
{
	if (bio_gate_has_owner(s->gate))
		bio_gate_conflict(s->gate);
	else
		sess_set_fenced(s);
}

/* "Registrations preempted" proves a fence.  "Reservations preempted" also follows a CLEAR of all keys. */
static void note_preempted(struct isess *s, const struct sc_sense *sense)
{
	if (sense->key == SC_KEY_ATTENTION && sense->ascq == 0x05)
		sess_set_fenced(s);
	else
		sess_key_missing(s);
}

void sess_note_gone(struct isess *s)
{
	if (s->gone_ns)
		return;
	s->gone_ns = clock_boot_ns();
	log_warn("blockio", "%s: the target reports no such unit", s->t.name);
}

bool sess_is_gone(const struct isess *s, uint64_t now)
{
	const bool starting = s->down_ns && s->gone_ns >= s->down_ns + s->lifetime;

	return s->gone_ns && now - s->gone_ns >= (starting ? SC_STARTUP_NS : s->lifetime);
}

static void session_down(struct isess *s)
{
	uint64_t now = clock_boot_ns();
	bool was_up = atomic_load(&s->state) == SESS_UP;

	if (was_up)
		s->down_ns = now;
	if (!s->refused)
		s->gone_ns = 0;         /* no answer says nothing */
	else if (atomic_load(&s->known))
		sess_note_gone(s);
	s->refused = false;

	sess_note_ghosts(s);
	conn_drop(s);
	memset(s->aborts, 0, sizeof(s->aborts));
	if (was_up)
		isess_count(s, COUNT_LOSSES);
	if (was_up)
		log_warn("blockio", "%s: %s; logging in again", s->t.name, s->why);
	pthread_mutex_lock(&s->lock);
	s->failures = was_up ? 0 : s->failures + !s->redirected;
	pthread_mutex_unlock(&s->lock);
	if (s->redirected) {
		s->redirected = false;
		s->retry_at = now;              /* where the target has sent us */
	} else {
		s->redirect[0] = 0;
		s->redirects = 0;
		s->portal = (s->portal + 1) % (unsigned)s->t.portals;
		s->retry_at = was_up || s->portal ? now : now + RETRY_MS * MS;
	}
	sess_set_state(s, SESS_DOWN);
}

/* ---- what became of a command ---- */

void sess_lost(struct isess *s, struct icmd *c)
{
	sent_remove(c);
	c->was_lost = true;
	if (c->resend && clock_boot_ns() < sess_send_until(s, c))
		wait_again(s, c, 0);
	else
		finish(c, given_up(s, c));
}

static void conflict(struct isess *s, struct icmd *c)
{
	if (atomic_load(&s->key))
		sess_key_missing(s);
	else if (atomic_load(&s->patient)) {
		c->conflict = true;
		wait_again(s, c, (2 + c->sent_at % 8) * MS);
		return;
	}
	finish(c, -EBADE);
}

void sess_answered(struct isess *s, struct icmd *c)
{
	enum sc_verdict v = sc_judge(c->sc.status, &c->sc.sense);

	if (sc_reports_event(c->sc.status, &c->sc.sense))
		bio_gate_close(s->gate, "a unit attention or deferred error");
	else if (v == SC_GONE)
		bio_gate_close(s->gate, "an absence of the LUN");
	/* A reset may have dropped the other commands without a status, so they get no extra time. */
	for (struct icmd *other = s->sent; other && v == SC_AGAIN_RESET; other = other->next)
		other->extra = 0;
	if (c == &s->check) {
		sess_check_answered(s);
		return;
	}
	if (c->sc.status == SC_CHECK_CONDITION && c->sc.sense.key == SC_KEY_ATTENTION)
		isess_count(s, COUNT_ATTENTIONS);
	else if (v == SC_RESERVED)
		isess_count(s, COUNT_CONFLICTS);
	sent_remove(c);
	c->was_sent = v == SC_ABORTED;
	if (v == SC_GONE && atomic_load(&s->known)) {
		wait_again(s, c, 0);
		if (atomic_load(&s->state) == SESS_UP)
			sess_check(s);
		return;
	}
	if (c->raw && v != SC_AGAIN_LATER && v != SC_PATH) {
		if (v == SC_PREEMPTED && atomic_load(&s->key))
			note_preempted(s, &c->sc.sense);
		finish(c, 0);
		return;
	}
	if (v >= SC_AGAIN && v <= SC_AGAIN_LATER && c->tries++ >= MAX_TRIES &&
	    v != SC_AGAIN_LATER)
		v = SC_FAILED;
	switch (v) {
	case SC_AGAIN:
	case SC_AGAIN_CAPACITY:
		wait_again(s, c, 0);
		return;
	case SC_AGAIN_RESET:
		wait_again(s, c, 0);
		if (atomic_load(&s->key) && atomic_load(&s->state) == SESS_UP)
			sess_check(s);
		return;
	case SC_AGAIN_LATER:
		wait_again(s, c, min_u64(c->tries, 50) * 2 * MS);
		return;
	case SC_ABORTED:
		if (c->resend && sc_has_no_sense(c->sc.status, &c->sc.sense) &&
		    c->tries++ >= SC_NO_SENSE_RETRIES)
			finish(c, -EIO);
		else if (c->resend)
			wait_again(s, c, MS);
		else
			finish(c, given_up(s, c));
		return;
	case SC_PATH:
		wait_again(s, c, RETRY_MS * MS / 2);
		if (s->t.portals > 1) {
			conn_say(s, "%s: the unit is not available there",
				 s->t.portal[s->portal]);
			s->broken = true;
		}
		return;
	case SC_PREEMPTED:
		if (atomic_load(&s->key))
			note_preempted(s, &c->sc.sense);
		if (c->sc.sense.key == SC_KEY_ATTENTION) {
			wait_again(s, c, 0);
			return;
		}
		finish(c, -EBADE);
		return;
	case SC_RESERVED:
		conflict(s, c);
		return;
	default:
		finish(c, 0);
	}
}

/* ---- the loop ---- */

static void take_submitted(struct isess *s, bool *stop)
{
	pthread_mutex_lock(&s->lock);
	if (s->submitted) {
		*s->waiting_tail = s->submitted;
		s->waiting_tail = s->submitted_tail;
		s->submitted = NULL;
		s->submitted_tail = &s->submitted;
	}
	*stop = s->stop;
	pthread_mutex_unlock(&s->lock);
}

/* Send what may be sent, end what is too late.  The list is rebuilt: what ends may submit. */
static void run_waiting(struct isess *s, uint64_t now)
{
	struct icmd *list = s->waiting, *c;

	s->waiting = NULL;
	s->waiting_tail = &s->waiting;
	while ((c = list)) {
		list = c->next;
		if (atomic_load(&s->fenced) && !c->raw) {
			finish(c, -EBADE);
		} else if (now >= sess_send_until(s, c) || sess_is_gone(s, now) ||
			   (c->session && c->session != isess_number(s))) {
			finish(c, given_up(s, c));
		} else if (atomic_load(&s->state) != SESS_UP || s->broken || now < c->not_before) {
			append(&s->waiting_tail, c);
		} else if (sc_changes_medium(&c->sc) && !bio_gate_allows_changes(s->gate)) {
			finish(c, -BIO_EHELD);
		} else if (conn_send(s, c)) {
			append(&s->waiting_tail, c);
		} else {
			if (c->sent_at)
				isess_count(s, COUNT_RESENT);
			c->was_sent = true;
			c->conflict = false;
			c->sent_at = now;
			c->extra = sess_extra_time(s, c);
			sent_add(s, c);
		}
	}
}

static uint64_t next_event(const struct isess *s)
{
	uint64_t at = UINT64_MAX;
	const int state = atomic_load(&s->state);

	if (state == SESS_DOWN)
		at = s->retry_at;
	else if (state != SESS_UP)
		at = s->step_deadline;
	if (state == SESS_CHECK && s->check_again_at)
		at = min_u64(at, s->check_again_at);
	for (const struct icmd *c = s->waiting; c; c = c->next) {
		at = min_u64(at, sess_send_until(s, c));
		if (state == SESS_UP && c->not_before)
			at = min_u64(at, c->not_before);
	}
	return min_u64(at, sess_next_overdue(s));
}

static void wait_for_events(struct isess *s)
{
	struct pollfd p[2] = { { .fd = s->wake_fd, .events = POLLIN },
			       { .fd = conn_fd(s), .events = (short)conn_events(s) } };
	const uint64_t at = next_event(s), now = clock_boot_ns();
	struct timespec ts = { .tv_sec = 3600 };

	if (at <= now)
		ts.tv_sec = 0;
	else if (at - now < 3600ull * 1000 * MS)
		ts = (struct timespec){ .tv_sec = (time_t)((at - now) / (1000 * MS)),
					.tv_nsec = (long)((at - now) % (1000 * MS)) };
	if (ppoll(p, 2, &ts, NULL) <= 0)
		return;
	if (p[0].revents)
		(void)!eventfd_read(s->wake_fd, &(eventfd_t){ 0 });
	if (p[1].fd >= 0 && p[1].revents)
		conn_service(s, p[1].revents);
}

static void step(struct isess *s)
{
	uint64_t now = clock_boot_ns();

	if (!s->broken) {
		sess_aborts_answered(s, now);
		sess_abort_overdue(s, now);
	}
	if (now >= s->step_deadline && (atomic_load(&s->state) == SESS_LOGIN ||
					atomic_load(&s->state) == SESS_CHECK) && !s->broken) {
		conn_say(s, "%s: no answer to the %s", s->t.portal[s->portal],
			 s->reset_pending ? "LOGICAL UNIT RESET" : "login");
		s->broken = true;
	}
	if (s->broken)
		session_down(s);
	if (atomic_load(&s->state) == SESS_CHECK)
		sess_check_once_more(s, now);
	run_waiting(s, now);
	if (atomic_load(&s->state) == SESS_DOWN && now >= s->retry_at)
		conn_start(s);
}

void *sess_loop(void *arg)
{
	struct isess *s = arg;
	bool stop;

	for (;;) {
		take_submitted(s, &stop);
		if (stop && !s->waiting && !s->sent)
			break;
		step(s);
		if (!s->broken)
			wait_for_events(s);
	}
	conn_logout(s);
	conn_drop(s);
	return NULL;
}

/* ---- from other threads ---- */

void sess_wake(struct isess *s)
{
	(void)!eventfd_write(s->wake_fd, 1);    /* fails only when it is set already */
}

void isess_submit(struct isess *s, struct icmd *c)
{
	bool first;

	c->sess = s;
	c->prev = NULL;
	c->task = NULL;
	c->deadline = clock_boot_ns() + s->lifetime;
	c->not_before = 0;
	c->tries = 0;
	c->sent_at = 0;
	c->aborted_in = 0;
	c->abort = NULL;
	c->cancelled = c->conflict = false;
	c->was_sent = c->was_lost = false;
	pthread_mutex_lock(&s->lock);
	first = !s->submitted;
	append(&s->submitted_tail, c);
	pthread_mutex_unlock(&s->lock);
	if (first)
		sess_wake(s);
}

static void run_done(struct icmd *c)
{
	sem_post(&c->waiter);
}

int isess_run(struct isess *s, struct icmd *c)
{
	c->done = run_done;
	sem_init(&c->waiter, 0, 0);
	isess_submit(s, c);
	while (sem_wait(&c->waiter))
		;                               /* a signal */
	sem_destroy(&c->waiter);
	return c->result;
}

unsigned isess_number(const struct isess *s)
{
	return atomic_load(&s->number);
}

void isess_target(const struct isess *s, struct iscsi_target *t)
{
	*t = s->t;
}

void isess_set_address(struct isess *s, int address)
{
	atomic_store(&s->address, address);
}

void isess_set_key(struct isess *s, uint64_t key, bool aptpl)
{
	atomic_store(&s->aptpl, aptpl);
	atomic_store(&s->key, key);
	atomic_store(&s->fenced, false);
}

void isess_set_gate(struct isess *s, struct bio_gate *gate)
{
	s->gate = gate;
}

void isess_set_patient(struct isess *s, bool patient)
{
	atomic_store(&s->patient, patient);
}

void isess_set_known(struct isess *s)
{
	atomic_store(&s->known, true);
}

void isess_set_caw(struct isess *s, uint32_t block_bytes)
{
	atomic_store(&s->caw_bytes, block_bytes);
}
