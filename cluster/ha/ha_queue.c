/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "cluster/ha/ha_queue.h"

#include <string.h>

#include "common/mem.h"

#define OTHER_CHECKS "waiting for the checks of other VMs on its datastore"

static const struct {
	unsigned threads, per_tick;
	const char *reason;
} limits[HA_QUEUES] = {
	[HA_QUEUE_RESTART] = { 32, 32, "waiting for the restarts of other VMs on its datastore" },
	[HA_QUEUE_ENDED] = { 32, 32, OTHER_CHECKS },
	[HA_QUEUE_LOST] = { 32, 32, OTHER_CHECKS },
	[HA_QUEUE_LOCKED] = { 32, 2, OTHER_CHECKS },
	[HA_QUEUE_UNKNOWN] = { 4, 4, OTHER_CHECKS },
	[HA_QUEUE_OFF] = { 4, 1, NULL },
};

struct ha_budget *ha_budget_take(struct ha_budget **budgets, enum ha_queue queue, const char *datastore)
{
	const char *key = queue == HA_QUEUE_OFF ? "" : datastore;
	struct ha_budget *b = *budgets;

	while (b && (b->queue != queue || strcmp(b->datastore, key) != 0))
		b = b->next;
	if (!b) {
		b = mem_zalloc(sizeof(*b) + strlen(key) + 1);
		if (!b)
			return NULL;
		b->queue = queue;
		strcpy(b->datastore, key);
		b->next = *budgets;
		*budgets = b;
	}
	if (b->threads >= limits[queue].threads || b->started >= limits[queue].per_tick)
		return NULL;
	b->threads++;
	b->started++;
	return b;
}

void ha_budgets_renew(struct ha_budget **budgets)
{
	for (struct ha_budget *b; (b = *budgets) != NULL;) {
		b->started = 0;
		if (b->threads) {
			budgets = &b->next;
		} else {
			*budgets = b->next;
			mem_free(b);
		}
	}
}

const char *ha_queue_reason(enum ha_queue queue)
{
	return limits[queue].reason;
}
