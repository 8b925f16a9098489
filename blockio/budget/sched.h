/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Decides which ticket is granted when, by weighted fair queueing.  The waiting tickets of a queue form a lane. Virtual
 * time is what each lane would have got if all were served at once, and the ticket that would then finish first is
 * next.  No clock, thread or lock, so that tests can simulate it.
 */
#ifndef LUNETTE_BLOCKIO_BUDGET_SCHED_H
#define LUNETTE_BLOCKIO_BUDGET_SCHED_H

#include "blockio/budget.h"
#include "blockio/budget/path.h"
#include "blockio/budget/window.h"

TAILQ_HEAD(bio_tickets, bio_ticket);

struct bio_sched {
	struct bio_window window;
	struct bio_path *path;	  /* may be NULL */
	struct bio_tickets lanes; /* their first tickets, by finish */
	struct bio_tickets sent;  /* the oldest first */
	uint64_t sent_bytes;
	unsigned sent_small;			      /* tickets */
	uint64_t virtual_time;			      /* in bytes for a disk with normal shares; wraps */
	uint64_t granted_ns, delivered_ns, probed_ns; /* when each last happened */
	uint64_t due_ns;			      /* when to call bio_sched_run(); 0: no ticket waits */
};

void bio_sched_init(struct bio_sched *s);
/* These three are as in budget.h.  @now never decreases. */
bool bio_sched_ask(struct bio_sched *s, struct bio_ticket *t, uint64_t now);
void bio_sched_return(struct bio_sched *s, struct bio_ticket *t, int result, uint64_t now);
void bio_sched_cancel(struct bio_sched *s, const void *queue, uint64_t now);
/* Grants the tickets that are due. */
void bio_sched_run(struct bio_sched *s, uint64_t now);

#endif
