/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Hosts that cannot reach each other learn of changes only from the configuration on the datastore.  An operation must
 * not depend on that datastore, so it asks the presence thread to read the file, and waits for a limited time.
 */
#include "cluster/private.h"
#include "common/deadline.h"

#define SILENT_NS (2 * NS_PER_S) /* less than a sender takes to give up on a host */
#define WAIT_NS NS_PER_S

static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
static pthread_cond_t changed = PTHREAD_COND_INITIALIZER;
static uint64_t last_request, last_answered, last_succeeded;
static uint64_t deadline_ns; /* shared, so that a blocked thread delays operations only once */

bool config_may_be_stale(void)
{
	json_auto_t *config = config_current(), *reports = reports_live();
	json_auto_t *beating = shared_get(&cluster_state.beating);
	const char *name;
	json_t *address;

	json_object_foreach(beating, name, address) {
		const json_t *report = json_object_get(reports, name);

		if (is_local_host(name))
			continue;
		if (!report || clock_boot_ns() - js_number(report, "received") > SILENT_NS)
			return true;
		if (js_number(report, "generation") > js_number(config, "generation"))
			return true;
	}
	return false;
}

/* Returns whether the configuration was read in time. */
static bool request_reload(void)
{
	uint64_t request;
	bool succeeded;

	pthread_mutex_lock(&mutex);
	if (last_answered == last_request)
		deadline_ns = clock_boot_ns() + WAIT_NS;
	request = ++last_request;
	pthread_cond_broadcast(&changed);
	while (last_answered < request && clock_boot_ns() < deadline_ns)
		clock_cond_wait(&changed, &mutex, deadline_ns);
	succeeded = last_succeeded >= request;
	pthread_mutex_unlock(&mutex);
	return succeeded;
}

bool config_reload_if_stale(void)
{
	json_auto_t *config = config_current(), *reports = reports_live(), *beating = NULL;

	if (config_may_be_stale() && !request_reload())
		return false;
	/* Without the datastore, no host is seen beating, so any that does not report may be isolated. */
	beating = shared_get(&cluster_state.beating);
	if (json_object_size(beating))
		return true;
	return json_object_size(reports) >= json_object_size(json_object_get(config, "hosts"));
}

uint64_t config_reload_next_request(uint64_t timeout_ns)
{
	uint64_t request;

	pthread_mutex_lock(&mutex);
	if (last_answered == last_request)
		clock_cond_wait(&changed, &mutex, clock_boot_ns() + timeout_ns);
	request = last_answered < last_request ? last_request : 0;
	pthread_mutex_unlock(&mutex);
	return request;
}

void config_reload_answer(uint64_t request, bool succeeded)
{
	pthread_mutex_lock(&mutex);
	if (request > last_answered) {
		last_answered = request;
		if (succeeded)
			last_succeeded = request;
		deadline_ns = clock_boot_ns() + WAIT_NS;
		pthread_cond_broadcast(&changed);
	}
	pthread_mutex_unlock(&mutex);
}
