/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Inside a session: its thread's loop (iscsi_sess.c) and the connection it works on (iscsi_conn.c). */
#ifndef LUNETTE_BLOCKIO_ISCSI_SESS_H
#define LUNETTE_BLOCKIO_ISCSI_SESS_H

#include "blockio/iscsi/iscsi.h"
#include "blockio/scsi/scsi_nexus.h"

enum isess_state {
	SESS_DOWN,                      /* no connection; the next try at retry_at */
	SESS_LOGIN,                     /* connecting, logging in; gives up at step_deadline */
	SESS_CHECK,                     /* logged in; is the unit there, and our registration? */
	SESS_UP,
};

enum isess_purpose { SESS_FOR_IO, SESS_FOR_RESET, SESS_FOR_REINSTATEMENT };
#define SESS_DRAIN_NS 120000000000ull   /* how long the last two wait for the target */

/* The two highest of an ISID's 48 bits (RFC 7143 11.12.5). */
enum { ISID_OUI, ISID_ENTERPRISE, ISID_RANDOM };

struct iscsi_context;

/* What is counted; see struct bio_path_stats. */
enum isess_count {
	COUNT_LOGINS, COUNT_LOSSES, COUNT_RESENT, COUNT_OVERDUE, COUNT_ABORTED, COUNT_UNIT_RESETS,
	COUNT_ATTENTIONS, COUNT_CONFLICTS, COUNTS
};

/* An ABORT TASK on its way. */
struct abort {
	struct isess *sess;
	struct icmd *c;                 /* NULL: it has been answered meanwhile */
	enum { ABORT_UNUSED, ABORT_SENT, ABORT_DONE } state;
	uint64_t deadline;
};
#define ABORTS 16

struct isess {
	struct iscsi_target t;          /* portals as numeric addresses */
	char initiator[ISCSI_NAME_MAX + 1];
	uint64_t isid;                  /* our part of the nexus' name; kept over reconnects */
	enum isess_purpose purpose;
	uint64_t lifetime;              /* ns, of a command */
	pthread_t thread;
	int wake_fd;
	pthread_mutex_t lock;           /* of what follows, as far as reject */
	pthread_cond_t changed;         /* state, for isess_open() */
	struct icmd *submitted, **submitted_tail;
	bool stop;
	char why[256];                  /* the last trouble with the connection */
	unsigned failures;              /* of logins in a row */
	int reject;                     /* the last login was refused for good: errno that it means */
	struct bio_gate *_Atomic gate;
	atomic_uint closed_by_target;   /* portals (bits) whose connection with such writes did not just fall silent */
	atomic_bool awaits_portal;      /* the wait for one of them has been logged */
	bool peer_closed;               /* this connection */
	atomic_uint undrained;          /* portals (bits) that may still have writes: see isess_drain() */
	atomic_bool reset_pending;      /* a LOGICAL UNIT RESET has had no answer */
	atomic_uint_least64_t key;
	atomic_bool fenced, patient, aptpl, known;
	atomic_uint caw_bytes;
	atomic_int address;             /* the LUN as it is sent */
	atomic_int state;               /* enum isess_state; the thread's */
	atomic_uint number;
	atomic_uint_least64_t count[COUNTS];

	/* the thread's own */
	struct iscsi_context *ctx;
	bool refused;                   /* the last login was, for good */
	uint64_t gone_ns;               /* since when the target says that there's no such unit, or target; 0: it doesn't */
	uint64_t down_ns;               /* since when the unit has been out of reach; 0: it is not */
	bool broken;                    /* the connection is: drop it when libiscsi has returned */
	bool dropping;
	bool nameless;                  /* the target won't have a login with a name that stands for none */
	atomic_uint portal;
	unsigned redirects;
	char redirect[272];
	char ghost_redirect[272];       /* the redirect address that has a bit in @ghosts */
	bool redirected;                /* the last login was answered with a redirect */
	uint32_t newest_sn;             /* CmdSN of the last command that libiscsi has taken */
	uint64_t retry_at, step_deadline;
	struct icmd *waiting, **waiting_tail;   /* not sent, oldest first */
	struct icmd *sent;
	struct abort aborts[ABORTS];
	struct icmd check;              /* SESS_CHECK's command */
	enum { CHECK_UNIT, CHECK_NEXUS } checking;
	uint64_t check_again_at;        /* 0: it's on its way */
	struct sc_nexus nexus;
	uint32_t pending;               /* see there */
	uint8_t *keys;                  /* its buffer */
	uint32_t ghosts;                /* portals (bits) whose sessions ended with changes on their way */
};

/* iscsi_open.c: as isess_open().  @address: the LUN as it is sent. */
int sess_start(const struct iscsi_target *t, unsigned lifetime_ms, int address, enum isess_purpose purpose,
	       struct isess **out, struct err *err);

/* iscsi_conn.c: begin to connect to the next portal. */
void conn_start(struct isess *s);
/* End the connection: what was sent goes back to wait, or fails. */
void conn_drop(struct isess *s);
void conn_say(struct isess *s, const char *fmt, ...) __attribute__((format(printf, 2, 3)));
int conn_fd(const struct isess *s);
int conn_events(const struct isess *s);
void conn_service(struct isess *s, int revents);
/* Log out, if that goes quickly. */
void conn_logout(struct isess *s);
/* Hand a command to libiscsi; -errno: it wouldn't take it. */
int conn_send(struct isess *s, struct icmd *c);
/* Which commands have left us as a whole, by their numbers. */
struct sent_mark {
	bool all_that_may;              /* nothing waits for the socket, only for the target's permission */
	uint32_t cmd_sn;                /* up to this one */
};
struct sent_mark conn_sent_mark(const struct isess *s);
bool conn_has_sent(const struct icmd *c, const struct sent_mark *mark);
/* Ask the target to abort a->c. */
void conn_abort(struct isess *s, struct abort *a);
/* LOGICAL UNIT RESET; the connection breaks if that is refused. */
void conn_reset_unit(struct isess *s);
/* Forget a command that was sent: no answer to it will be taken.  Not from a callback of libiscsi. */
void conn_cancel(struct isess *s, struct icmd *c);

static inline void isess_count(struct isess *s, enum isess_count what)
{
	atomic_fetch_add_explicit(&s->count[what], 1, memory_order_relaxed);
}

/* iscsi_abort.c */
uint64_t sess_send_until(const struct isess *s, const struct icmd *c);
uint64_t sess_extra_time(const struct isess *s, const struct icmd *c);
void sess_abort_overdue(struct isess *s, uint64_t now);
void sess_aborts_answered(struct isess *s, uint64_t now);
uint64_t sess_next_overdue(const struct isess *s);      /* when there is something to do for these */

/*
 * Units and targets are away for a moment while an array starts, and say so as if it were for good.  So what was
 * there once is gone when it was said for as long as a command lives, or for SC_STARTUP_NS after an outage that long.
 */
void sess_note_gone(struct isess *s);
bool sess_is_gone(const struct isess *s, uint64_t now);

/* iscsi_sess.c: the thread; it looks at what is submitted. */
void *sess_loop(void *arg);
void sess_wake(struct isess *s);
/* What became of a command. */
void sess_set_state(struct isess *s, enum isess_state state);
void sess_answered(struct isess *s, struct icmd *c);    /* status and sense are there */
void sess_lost(struct isess *s, struct icmd *c);        /* its connection is gone */
void sess_set_fenced(struct isess *s);
void sess_key_missing(struct isess *s);                 /* preempted, or forgotten by the target */

/* iscsi_check.c */
void sess_logged_in(struct isess *s);
void sess_check(struct isess *s);                       /* the target was reset */
void sess_check_answered(struct isess *s);
void sess_check_once_more(struct isess *s, uint64_t now);
void sess_unit_reset(struct isess *s);                  /* what conn_reset_unit() asked for is done */
void sess_note_ghosts(struct isess *s);                 /* the connection ends */

#endif
