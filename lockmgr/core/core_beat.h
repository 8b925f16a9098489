/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * The beat, as a pure state machine (locking.md 2.3): events in, actions out.  No clock, I/O,
 * allocation or lock inside, so that a simulator can drive it.
 *
 * One compare-and-write is outstanding at most.  Its image differs from the known one by the stamp,
 * which only grows, so that a stamp names an image that was sent.
 */
#ifndef LUNETTE_LOCKMGR_CORE_BEAT_H
#define LUNETTE_LOCKMGR_CORE_BEAT_H

#include "lockmgr/core/core.h"

#define BEAT_OPEN_MAX 8
/*
 * A host whose beats land, but whose lease lapses again and again before its workers get anything
 * done, would live for ever and keep its locks: it gives up (locking.md 2.6) after so many lapses
 * without a command done or a prompt heartbeat.  Lapses are forgotten after BEAT_MAX_LATE_NS.
 */
#define BEAT_MAX_LAPSES 5
#define BEAT_MAX_LATE_NS 60000000000ull

enum beat_state {
	BEAT_IDLE,              /* nothing outstanding */
	BEAT_SENT,              /* compare-and-write outstanding */
	BEAT_ASKING,            /* what became of it? a read is outstanding or due */
	BEAT_FENCED,            /* final */
};
enum beat_event {
	BEAT_EV_TIMER,          /* time has passed, or somebody wants a beat now */
	BEAT_EV_OK,             /* the compare-and-write succeeded */
	BEAT_EV_DOUBT,          /* it miscompared, failed or timed out */
	BEAT_EV_READ,           /* the read succeeded: `seen` */
	BEAT_EV_READ_FAILED,
};
enum beat_action {
	BEAT_DO_WAIT,           /* until at_ns, then BEAT_EV_TIMER */
	BEAT_DO_SEND,           /* known image -> the same with stamp_us */
	BEAT_DO_READ,
	BEAT_DO_STOP,           /* fenced */
};

struct beat_in {
	enum beat_event ev;
	uint64_t now_ns;
	const struct hb *seen;  /* BEAT_EV_READ: decoded; NULL: it did not decode */
};
struct beat_out {
	enum beat_action act;
	uint64_t at_ns;         /* BEAT_DO_WAIT */
	uint64_t stamp_us;      /* BEAT_DO_SEND */
	bool adopt;             /* what was read is the known image now */
};

struct beat_core {
	/* set by beat_init() */
	uint64_t period_ns, submit_ns, retry_ns;
	uint64_t addr, gen;
	struct vuuid owner;
	/* state */
	enum beat_state state;
	const char *why;                /* BEAT_FENCED: static text */
	uint64_t good_ns;               /* issue time of the newest image seen on disk */
	uint64_t due_ns;                /* of the next beat or read */
	bool kicked;                    /* a beat is wanted before it is due */
	uint64_t known_us;              /* stamp of the known image */
	uint64_t last_us;               /* stamp of the last image sent */
	struct { uint64_t stamp_us, issue_ns; } open[BEAT_OPEN_MAX];    /* sent, fate unknown */
	unsigned n_open;
	bool volatile_beats;            /* set by the owner, which then also advances durable_us */
	uint64_t durable_us;            /* the slot must never be older than this stamp */
	uint64_t overtaken_us[BEAT_OPEN_MAX];   /* unanswered when another one landed */
	/* When the first heartbeat landed after the lease had lapsed, and after a gap of two intervals; 0: never. */
	uint64_t resumed_ns, gap_ended_ns;
	unsigned lapses;                /* since a worker's last command was done in time */
	uint64_t lapse_ns;              /* the first of them */
};

/* @hb: the image with which the slot was taken, seen on disk, issued at @issue_ns. */
void beat_init(struct beat_core *c, const struct hb *hb, uint64_t issue_ns, uint64_t period_ns,
	       uint64_t submit_ns);
struct beat_out beat_step(struct beat_core *c, const struct beat_in *in);
/* A worker's command was done while the lease held. */
void beat_progress(struct beat_core *c);
/* The next beat is due now. */
void beat_kick(struct beat_core *c);
/* True if @hb is an unmarked image of this incarnation that we may have written. */
bool beat_is_ours(const struct beat_core *c, const struct hb *hb);
/* Why a host must stop that finds @seen (NULL: undecodable) in its slot, or NULL.  @durable_us: c->durable_us as it
 * was before the read was issued. */
const char *beat_check_slot(const struct beat_core *c, const struct hb *seen, uint64_t durable_us);
/* The slot has lost the heartbeat on which the lease rests: end the lease, and send another. */
void beat_lost(struct beat_core *c, uint64_t now_ns);
/* Writes may be submitted before this time; 0: never again. */
uint64_t beat_deadline_ns(const struct beat_core *c);

#endif
