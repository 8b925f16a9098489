/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Fetches the tasks, events and audit records of each host whose report says that it has new ones. */
#include "cluster/private.h"

static_assert(PLAN_MAX_HOSTS <= VM_HOST_SLOTS, "each host needs a slot");

static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
static pthread_cond_t ended = PTHREAD_COND_INITIALIZER;
/* By host: the "cursor", the number of "fetches", and whether one is "busy" or a thread is "queued". */
static json_t *sources;

/* A host's slot follows from its ID.  If an earlier host has that one, it is the next that is free. */
bool cluster_identify(char name[HOST_NAME_MAX + 1], unsigned *slot)
{
	json_auto_t *member = shared_get(&cluster_state.member);
	uint64_t taken = 0;
	const char *host;
	json_t *entry;

	json_object_foreach(config_part(member, "hosts"), host, entry) {
		*slot = js_number(entry, "id") % VM_HOST_SLOTS;
		while (taken >> *slot & 1 && taken != UINT64_MAX)
			*slot = (*slot + 1) % VM_HOST_SLOTS;
		taken |= 1ull << *slot;
		if (js_is(member, "host", host)) {
			snprintf(name, HOST_NAME_MAX + 1, "%s", host);
			return true;
		}
	}
	return false;
}

static json_t *lock_source(const char *host)
{
	pthread_mutex_lock(&mutex);
	sources = sources ?: json_object();
	return json_object_get(sources, host) ?: js_obj(sources, host);
}

static bool can_ask(const char *host)
{
	json_auto_t *reports = reports_live();

	return !is_local_host(host) && json_object_get(reports, host);
}

/* A fetch that is under way may have begun before the caller's last command ended, so the caller needs the next one. */
static void fetch(json_t *name, void *unused)
{
	const char *host = json_string_value(name);
	json_t *source = lock_source(host);
	const uint64_t wanted = js_number(source, "fetches") + 1 + js_flag(source, "busy");
	json_auto_t *args = NULL, *reply = NULL;

	(void)unused;
	while (js_flag(source, "busy") && js_number(source, "fetches") < wanted)
		pthread_cond_wait(&ended, &mutex);
	if (js_number(source, "fetches") < wanted) {
		js_bool(source, "busy", true);
		js_bool(source, "queued", false);
		args = json_pack("{s:O*}", "cursor", json_object_get(source, "cursor"));
		pthread_mutex_unlock(&mutex);
		if (can_ask(host) && !peer_ask(host, "peer.activity", json_incref(args), &reply, NULL) && can_ask(host))
			hostd_activity_import(cluster_state.hostd, host, reply);
		pthread_mutex_lock(&mutex);
		json_object_set(source, "cursor", json_object_get(reply, "cursor"));
		js_u64(source, "fetches", js_number(source, "fetches") + 1);
		js_bool(source, "busy", false);
		pthread_cond_broadcast(&ended);
	}
	pthread_mutex_unlock(&mutex);
}

void cluster_activity_fetch(const char *host)
{
	json_auto_t *reports = reports_live(), *names = json_array();
	const char *name;
	json_t *report;

	json_object_foreach(reports, name, report)
		if ((!host || strcmp(host, name) == 0) && can_ask(name))
			json_array_append_new(names, json_string(name));
	vm_for_each_parallel(names, PLAN_MAX_HOSTS, fetch, NULL);
}

/* The pause gathers the records of a busy host into one fetch. */
static void *fetch_activity(void *name)
{
	sleep(1);
	fetch(name, NULL);
	json_decref(name);
	return NULL;
}

void cluster_activity_follow(const char *host, const json_t *report)
{
	const char *stamp = js_string(report, "activity");
	json_t *source = lock_source(host);

	if (stamp && !js_is(json_object_get(source, "cursor"), "stamp", stamp) && !js_flag(source, "queued") &&
	    !js_flag(source, "busy")) {
		json_t *name = json_string(host);

		if (thread_start(fetch_activity, name, NULL))
			json_decref(name);
		else
			js_bool(source, "queued", true);
	}
	pthread_mutex_unlock(&mutex);
}

void cluster_activity_hand_over(const char *own_name)
{
	json_decref(peer_ask_all("task.list", json_pack("{s:s, s:b}", "host", own_name, "running", true)));
}

static void forget_cursors(void)
{
	const char *host;
	json_t *source;

	pthread_mutex_lock(&mutex);
	json_object_foreach(sources, host, source)
		json_object_del(source, "cursor");
	pthread_mutex_unlock(&mutex);
}

void cluster_activity_rename(json_t *renames)
{
	hostd_activity_rename(cluster_state.hostd, renames);
	forget_cursors();
}

/* A host that keeps the site's settings also keeps its records. */
void cluster_activity_leave(enum vm_departure departure)
{
	forget_cursors();
	if (departure == VM_DEPARTURE_PLAIN)
		hostd_activity_forget(cluster_state.hostd);
}
