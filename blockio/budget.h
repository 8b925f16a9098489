/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * The I/O budget of a device (doc/io-budget.md).  File data needs a ticket before it is sent; heartbeats, locks and
 * other metadata need none.  A wait has no time limit, so check the lease after it.  Filters and devices in memory
 * have no budget, and grant every ticket at once.
 */
#ifndef LUNETTE_BLOCKIO_BUDGET_H
#define LUNETTE_BLOCKIO_BUDGET_H

#include <stdbool.h>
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

/* Transfers @len bytes, beginning @skip bytes into the whole request. */
typedef int bio_budget_fn(void *ctx, uint64_t skip, uint64_t len, struct err *err);
/* Calls @transfer for each piece of a request, under a ticket of the thread's flow.  Pieces begin at whole MiB. */
int bio_budget_run(struct bio_dev *dev, uint64_t len, bio_budget_fn *transfer, void *ctx, struct err *err);
/* True if zeroing sends the zeroes, so that it needs a ticket. */
bool bio_sends_zeroes(const struct bio_dev *dev);

/* From now on, this process's LUNs take turns with the others on their paths, through files in @directory. */
void bio_budget_share_paths(const char *directory);

#endif
