/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* What HA does next with a protected VM.  No threads, clocks or I/O. */
#ifndef LUNETTE_CLUSTER_HA_POLICY_H
#define LUNETTE_CLUSTER_HA_POLICY_H

#include "hostd/hostd.h"

#define HA_FRESH_REPORT_S 4u

struct ha_policy {
	struct vm_monitoring monitoring;
	uint64_t max_restarts;
};

struct ha_history {
	uint64_t restarts;
	uint64_t restarted_ns;
	uint64_t check_at_ns; /* nothing is tried before */
};

enum ha_action {
	HA_ACTION_NONE,	     /* a host has the VM */
	HA_ACTION_WAIT,	     /* for check_at_ns */
	HA_ACTION_CHECK,     /* read its lock and its wanted state */
	HA_ACTION_END_GUEST, /* the restart then follows as after a crash */
	HA_ACTION_GIVE_UP,   /* the guest has failed at the restart limit, and is left for inspection */
};

bool ha_is_known_to_run(const struct vm_record *vm, uint64_t now_ns);
enum ha_action ha_decide(const struct vm_record *vm, const struct ha_policy *policy, const struct ha_history *history,
			 uint64_t now_ns);
/* Has the VM run long enough to start with a new count? */
bool ha_is_stable(const struct vm_record *vm, const struct ha_history *history, uint64_t now_ns);
void ha_count_restart(struct ha_history *history, uint64_t now_ns);

#endif
