/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The threads of the cluster layer, and the state that they share. */
#include "cluster/private.h"

struct cluster_state cluster_state;

static pthread_mutex_t shared_mutex = PTHREAD_MUTEX_INITIALIZER;

json_t *shared_get(json_t *const *slot)
{
	json_t *value;

	pthread_mutex_lock(&shared_mutex);
	value = json_incref(*slot);
	pthread_mutex_unlock(&shared_mutex);
	return value;
}

void shared_set(json_t **slot, json_t *value)
{
	pthread_mutex_lock(&shared_mutex);
	json_decref(*slot);
	*slot = value;
	pthread_mutex_unlock(&shared_mutex);
}

static bool is_current(void)
{
	json_auto_t *member = shared_get(&cluster_state.member);

	return !member || cluster_state.is_current;
}

static bool leads(void)
{
	json_auto_t *member = shared_get(&cluster_state.member);

	return !member || coordinator_is_local();
}

static json_t *current_member(void)
{
	return shared_get(&cluster_state.member);
}

static void record_event(const char *type, const char *subject, const char *message)
{
	hostd_event(cluster_state.hostd, type, subject, "%s", message);
}

int cluster_start(struct hostd *h, struct err *err)
{
	static const struct vm_cluster hooks = { .route = route_operation,
						 .receive = route_receive,
						 .event = record_event,
						 .fetch_vms = remote_vms_fetch,
						 .complete_list = list_complete,
						 .call = peer_call,
						 .ask_all = peer_ask_all,
						 .fetch_activity = cluster_activity_fetch,
						 .identify = cluster_identify,
						 .member = current_member,
						 .reports = cluster_member_reports,
						 .edit_config = config_edit_settings,
						 .leads = leads,
						 .is_current = is_current,
						 .catch_up = config_reload_if_stale };
	const struct thread_entry threads[] = {
		THREAD_ENTRY(corosync_thread), THREAD_ENTRY(report_thread), THREAD_ENTRY(coordinator_thread),
		THREAD_ENTRY(ha_thread),       THREAD_ENTRY(drs_thread),    THREAD_ENTRY(remote_vms_thread),
		THREAD_ENTRY(pools_thread),
	};
	int r;

	cluster_state.hostd = h;
	cluster_state.env = hostd_env(h);
	hostd_set_cluster(h, &hooks);
	hostd_add_reconciler(&cluster_resource_reconciler);
	hostd_add_reconciler(&cluster_conflict_reconciler);
	hostd_add_reconciler(&cluster_key_reconciler);
	cluster_key_load();
	maintenance_recover();
	r = peer_start(err);
	if (!r)
		r = member_resume(err);
	for (size_t i = 0; i < ARRAY_LEN(threads) && !r; i++)
		r = thread_start_entry(threads[i], NULL, err);
	return r;
}
