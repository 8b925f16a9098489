/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * This host's locks in the cluster's directory.  The holder of "coordinator" runs HA and DRS.  Each host holds
 * "host-NAME", which shows that it is alive when the network does not.  The threads that keep them may wait
 * for the datastore.  While no coordinator answers, the first host of the majority stands in, which is safe because
 * each VM's own lock decides where it runs.
 */
#include "cluster/private.h"

#define ELECTION_US 250000
#define UNSEEN_TICKS 12u
#define YIELD_S 5u
#define VACANCY_S 5u
#define REQUEST_FILE "coordinator.wanted"

static _Atomic bool stands_in;

/* The first live host that is the coordinator, or if @any, that is of this release. */
static const char *first_host(json_t *reports, bool any)
{
	const char *name, *first = NULL;
	json_t *report;

	json_object_foreach(reports, name, report)
		if ((any ? js_number(report, "level") >= CLUSTER_LEVEL : js_flag(report, "coordinator")) &&
		    (!first || strcmp(name, first) < 0))
			first = name;
	return first;
}

bool coordinator_is_local(void)
{
	json_auto_t *member = shared_get(&cluster_state.member), *reports = shared_get(&cluster_state.reports);

	return stands_in ||
	       (cluster_state.has_lock && js_flag(json_object_get(reports, js_string(member, "host")), "coordinator"));
}

json_t *coordinator_of_ledger(void)
{
	json_auto_t *member = shared_get(&cluster_state.member), *reports = reports_live();
	const char *name = first_host(reports, false);

	if (js_number(json_object_get(reports, name), "level") < CLUSTER_LEVEL)
		name = first_host(reports, true);
	return json_string(name ?: js_string(member, "host"));
}

/* Returns NULL once the cluster's directory is no longer @dir. */
static json_t *member_at(const char *dir)
{
	json_auto_t *member = shared_get(&cluster_state.member);

	return js_is(member, "dir", dir) ? json_incref(member) : NULL;
}

static bool has_live_holder(const json_t *member, const char *prefix, const char *name, struct vmfs_holder *holder)
{
	char path[PATH_MAX];

	return !mnt_file_holder(path_format(path, "%s/%s%s.lck", js_string(member, "dir"), prefix, name),
				cluster_state.env->control_dirs, holder, NULL) &&
	       holder->alive;
}

/* Takes or checks the lock.  Without a @member, releases it. */
static void keep_lock(const json_t *member, const char *name, struct hv_lock **lock)
{
	struct vmfs_holder holder;
	char path[PATH_MAX];

	if (member && !*lock && check_datastore(member, NULL))
		return;
	if (*lock && (!member || hv_lock_renew(*lock, NULL))) {
		hv_lock_abandon(*lock);
		*lock = NULL;
	}
	/* An attempt on a held lock polls the LUN for a while before it fails. */
	if (!*lock && member && (!has_live_holder(member, "", name, &holder) || holder.local))
		(void)hv_lock_take(shared_path(path, member, name), lock, NULL);
}

bool coordinator_is_seen(void)
{
	json_auto_t *reports = reports_live();

	return first_host(reports, false);
}

/* A coordinator without quorum reaches few hosts, so it yields when the majority asks for that through a file. */
static void *election_thread(void *arg)
{
	MEM_AUTO char *dir = arg;
	struct hv_lock *lock = NULL;
	char path[PATH_MAX];

	for (unsigned unseen = 0;; usleep(ELECTION_US)) {
		json_auto_t *member = member_at(dir), *still = NULL;
		const bool was = lock != NULL, has_majority = json_object_size(config_part(member, "hosts")) > 2;

		keep_lock(member, "coordinator", &lock);
		if (!member)
			return NULL;
		if (!(still = member_at(dir)))
			continue;
		cluster_state.has_lock = lock != NULL;
		if (lock && !was)
			hostd_event(cluster_state.hostd, "cluster.coordinator", js_string(member, "host"),
				    "this host is now the coordinator");
		unseen = has_majority && !lock && cluster_state.quorate && !coordinator_is_seen() ? unseen + 1 : 0;
		if (unseen && unseen % UNSEEN_TICKS == 0 && !check_datastore(member, NULL))
			(void)hv_write_new(shared_path(path, member, REQUEST_FILE), "", 0, 0600, NULL);
		if (lock && !access(shared_path(path, member, REQUEST_FILE), F_OK) && !unlink(path) && was &&
		    !cluster_state.quorate) {
			cluster_state.has_lock = false;
			keep_lock(NULL, NULL, &lock);
			sleep(YIELD_S);
		}
	}
}

static void find_beating_hosts(const json_t *member)
{
	json_t *beating = json_object(), *host;
	json_t *hosts = check_datastore(member, NULL) ? NULL : config_part(member, "hosts");
	struct vmfs_holder holder;
	const char *name;

	json_object_foreach(hosts, name, host)
		if (has_live_holder(member, "host-", name, &holder))
			js_str(beating, name, holder.host);
	shared_set(&cluster_state.beating, beating);
}

static void *presence_thread(void *arg)
{
	MEM_AUTO char *dir = arg;
	struct hv_lock *lock = NULL;
	char name[PATH_MAX];
	struct err err;

	for (unsigned failures = 0;; usleep(cluster_state.is_current ? 2000000 : ELECTION_US)) {
		json_auto_t *member = member_at(dir);

		keep_lock(member, path_format(name, "host-%s", js_string(member, "host") ?: ""), &lock);
		if (!member)
			return NULL;
		find_beating_hosts(member);
		failures = config_reload(&err) || inventory_publish(&err) ? failures + 1 : 0;
		if (failures == (cluster_state.is_current ? 10 : 100)) /* not while the datastore is being mounted */
			hostd_event(cluster_state.hostd, "cluster.error", NULL, "%s", err.msg);
	}
}

static void start_threads(const char *dir)
{
	const struct thread_entry threads[] = {
		THREAD_ENTRY(election_thread),
		THREAD_ENTRY(presence_thread),
	};

	for (size_t i = 0; i < ARRAY_LEN(threads); i++) {
		char *copy;

		while (!(copy = mem_strdup(dir)) || thread_start_entry(threads[i], copy, NULL)) {
			mem_free(copy);
			sleep(1);
		}
	}
}

/* Never touches the datastore.  Each directory gets new threads, because those of the old one may be blocked. */
void *coordinator_thread(void *unused)
{
	char dir[PATH_MAX] = "";

	for (uint64_t filled_ns = 0;; usleep(ELECTION_US)) {
		json_auto_t *member = shared_get(&cluster_state.member), *reports = reports_live();

		if (strcmp(js_string(member, "dir") ?: "", dir) != 0) {
			cluster_state.has_lock = false;
			shared_set(&cluster_state.beating, NULL);
			if (*path_format(dir, "%s", js_string(member, "dir") ?: ""))
				start_threads(dir);
		}
		if (!filled_ns || !member || first_host(reports, false))
			filled_ns = clock_boot_ns();
		stands_in = clock_boot_ns() - filled_ns > VACANCY_S * NS_PER_S &&
			    (cluster_state.quorate || json_object_size(config_part(member, "hosts")) == 1) &&
			    js_is(member, "host", first_host(reports, true) ?: "");
		config_catch_up();
		if (!member) {
			member_await();
			filled_ns = 0;
		}
	}
	return unused;
}

json_t *cluster_first_host(void)
{
	json_auto_t *member = shared_get(&cluster_state.member), *reports = reports_live();
	char own[HOST_NAME_MAX + 1];

	if (!member)
		return js_utf8(vm_host_name(own));
	return json_string(first_host(reports, true) ?: js_string(member, "host"));
}
