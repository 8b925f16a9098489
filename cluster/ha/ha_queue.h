/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * The budgets of HA's work.  Each queue has its own on each datastore, so that no work waits for a less urgent kind or
 * for another datastore.  No threads, clocks or I/O.
 */
#ifndef LUNETTE_CLUSTER_HA_QUEUE_H
#define LUNETTE_CLUSTER_HA_QUEUE_H

enum ha_queue {
	HA_QUEUE_RESTART,
	/* The others check a VM that... */
	HA_QUEUE_ENDED,	  /* has just ended on a host that answers */
	HA_QUEUE_LOST,	  /* has just lost its host, or whose neighbor's lock has just become free */
	HA_QUEUE_LOCKED,  /* was still locked or unreadable at its last check */
	HA_QUEUE_UNKNOWN, /* has not been checked since its files changed */
	HA_QUEUE_OFF,	  /* was off.  All datastores share this budget. */
	HA_QUEUES
};

struct ha_budget {
	struct ha_budget *next;
	enum ha_queue queue;
	unsigned threads; /* the caller lowers this when one ends */
	unsigned started; /* in this tick */
	char datastore[];
};

/* Counts one more thread.  Returns NULL if it must wait for a later tick. */
struct ha_budget *ha_budget_take(struct ha_budget **budgets, enum ha_queue queue, const char *datastore);
/* Begins a tick, and frees the budgets without threads. */
void ha_budgets_renew(struct ha_budget **budgets);
/* What "hv ha status" shows for a VM that waits in @queue, or NULL. */
const char *ha_queue_reason(enum ha_queue queue);

#endif
