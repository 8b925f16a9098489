/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The planner of HA, DRS and maintenance mode.  It is a pure function of its input. */
#ifndef LUNETTE_CLUSTER_PLAN_H
#define LUNETTE_CLUSTER_PLAN_H

#include <stddef.h>
#include <stdint.h>

#define PLAN_MAX_HOSTS 64 /* sets of hosts are bit masks */
#define PLAN_NONE (-1)

enum plan_resource { PLAN_CPU, PLAN_MEMORY, PLAN_RESOURCES }; /* in MHz and MB */

struct plan_host {
	int64_t capacity[PLAN_RESOURCES];
	int64_t overcommit_mb; /* beyond the capacity; balancing does not use it */
	bool available;	       /* may receive VMs */
	bool evacuate;
};

struct plan_vm {
	int host; /* PLAN_NONE: it is to be started */
	int64_t demand[PLAN_RESOURCES];
	int64_t reserved_mhz;
	int64_t size_mb;     /* with its overhead; this decides what fits, and the demand only guides balancing */
	uint64_t compatible; /* the hosts that it can start on or migrate to */
	int priority;	     /* higher ones are placed first */
	bool is_protected;
};

enum plan_rule_type { PLAN_TOGETHER, PLAN_APART, PLAN_ON_HOSTS, PLAN_FEW_HOSTS };

struct plan_rule {
	enum plan_rule_type type;
	bool soft; /* may be broken if a VM has no other host */
	uint64_t hosts;
	int *vms;
	size_t n_vms;
	int max_hosts; /* PLAN_FEW_HOSTS */
};

struct plan_input {
	struct plan_host hosts[PLAN_MAX_HOSTS];
	struct plan_vm *vms;
	struct plan_rule *rules;
	size_t n_hosts, n_vms, n_rules;
	size_t max_moves; /* for rules and balance; 0: only start and evacuate */
	double threshold; /* the least difference in load between two hosts that is balanced; 1 is a full host */
};

/* Why a VM moves, or from PLAN_NO_HOST on, why it cannot. */
enum plan_reason {
	PLAN_START,
	PLAN_EVACUATE,
	PLAN_RULE,
	PLAN_BALANCE,
	PLAN_NO_HOST,
	PLAN_INCOMPATIBLE,
	PLAN_FORBIDDEN,
	PLAN_NO_CAPACITY
};

struct plan_move {
	int vm, from, to; /* to is PLAN_NONE if the VM needs a host and gets none */
	enum plan_reason reason;
	int rule; /* PLAN_RULE, PLAN_FORBIDDEN */
	/* PLAN_BALANCE: the loads of both hosts before the move, and its gain and cost in MHz */
	enum plan_resource resource;
	double from_load, to_load, gain, cost;
};

/* Fills @moves, which has room for one per VM, in the order of execution.  Returns their number, or -ENOMEM. */
int plan_compute(const struct plan_input *in, struct plan_move *moves);
/* Finds the protected VMs that could not restart with all their memory after @failures hosts fail.  Each host is tried
 * together with the largest others.  Fills @risks, which has room for one per VM.  Returns their number, or -ENOMEM. */
int plan_find_risks(const struct plan_input *in, unsigned failures, struct plan_move *risks);

#endif
