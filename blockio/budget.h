/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * The I/O budget of a device (doc/shared-datastore.md).  File data needs a ticket before it is sent; heartbeats,
 * locks and other metadata need none.  A wait has no time limit, so check the lease after it.  Filters and devices in
 * memory have no budget, and grant every ticket at once.
 */
#ifndef LUNETTE_BLOCKIO_BUDGET_H
#define LUNETTE_BLOCKIO_BUDGET_H

#include <stdint.h>
#include <sys/queue.h>

#include "common/err.h"
#include "common/io_flow.h"

struct bio_dev;

struct bio_ticket {
	const struct io_flow *flow; /* NULL: bulk work */
	const void *queue;	    /* a flow's queues divide its shares; NULL for blocking requests */
	uint64_t bytes;
	/* Ends a wait, on any thread and under the budget's mutex.  @result is 0 if the ticket is granted, -ECANCELED,
	 * or -ENOLINK if the device is unreachable. */
	void (*answer)(struct bio_ticket *ticket, int result);
	void *user;

	/* The rest belongs to the budget. */
	struct bio_budget *budget;
	TAILQ_ENTRY(bio_ticket) link;	/* among those in flight, or among the first ones of the lanes */
	struct bio_ticket *next, *last; /* in its lane; only the first one knows the last */
	uint64_t weight, start, finish; /* of the first in a lane; the latter two in virtual time */
	uint64_t granted_ns;
	bool counted; /* as in flight */
	bool probes;  /* its latency includes little of this device's own queue */
};

/* Returns true if @ticket is granted.  Otherwise it waits for its answer(), unless that is NULL. */
bool bio_budget_ask(struct bio_dev *dev, struct bio_ticket *ticket);
/* Returns a granted ticket with the result of its request, or with -ECANCELED if that was not sent. */
void bio_budget_return(struct bio_ticket *ticket, int result);
/* Ends the wait of all tickets of @queue. */
void bio_budget_cancel(struct bio_dev *dev, const void *queue);

struct bio_transfer {
	uint64_t off, len;
	uint8_t *into;	     /* of a read */
	const uint8_t *from; /* of a write; with neither, it writes zeroes */
};

typedef int bio_budget_fn(void *ctx, struct bio_transfer piece, struct err *err);
/*
 * Calls @send for each piece of @whole, under a ticket of the thread's flow.  Pieces begin at whole MiB of it.  Zeroing
 * that the device does by itself is one piece, and needs no ticket.
 */
int bio_budget_run(struct bio_dev *dev, struct bio_transfer whole, bio_budget_fn *send, void *ctx, struct err *err);

/* From now on, this process's LUNs take turns with the others on their paths, through files in @directory. */
void bio_budget_share_paths(const char *directory);

#endif
