/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "cluster/ha/ha_policy.h"

#define FIRST_BACKOFF_S 5ull
#define MAX_BACKOFF_S 300u
#define STABLE_S 600u

/* A VM that is only starting may still fail to. */
bool ha_is_known_to_run(const struct vm_record *vm, uint64_t now_ns)
{
	const struct vm_status *status = vm_record_status(vm);

	if (!vm_status_is_active(status) || !status->pid)
		return false;
	return status == &vm->local || now_ns < status->heard_ns + HA_FRESH_REPORT_S * NS_PER_S;
}

enum ha_action ha_decide(const struct vm_record *vm, const struct ha_policy *policy, const struct ha_history *history,
			 uint64_t now_ns)
{
	const bool due = now_ns >= history->check_at_ns;

	if (!ha_is_known_to_run(vm, now_ns))
		return due ? HA_ACTION_CHECK : HA_ACTION_WAIT;
	if (!vm_guest_failure(vm_record_status(vm), &policy->monitoring))
		return HA_ACTION_NONE;
	if (history->restarts >= policy->max_restarts)
		return HA_ACTION_GIVE_UP;
	return due ? HA_ACTION_END_GUEST : HA_ACTION_WAIT;
}

bool ha_is_stable(const struct vm_record *vm, const struct ha_history *history, uint64_t now_ns)
{
	return ha_is_known_to_run(vm, now_ns) && now_ns > history->restarted_ns + STABLE_S * NS_PER_S;
}

void ha_count_restart(struct ha_history *history, uint64_t now_ns)
{
	const uint64_t backoff_s = min_u64(FIRST_BACKOFF_S << min_u64(history->restarts, 16), MAX_BACKOFF_S);

	history->restarts++;
	history->restarted_ns = now_ns;
	history->check_at_ns = now_ns + backoff_s * NS_PER_S;
}
