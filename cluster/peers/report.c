/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Reports: what each host says about its capacity, datastores, networks and running VMs. */
#include <stdio.h>

#include "cluster/private.h"
#include "config.h"

#define LIVE_S 4u /* in addition to the time that Corosync may need to recover */
#define CHANGE_PAUSE_US 250000
#define EXPIRY_S 15u
#define MEASURED_S 600u /* until then, a VM counts with all its memory */
#define SMOOTHING 4u	/* CPU demand is averaged over the DRS interval divided by this */

static pthread_mutex_t store_mutex = PTHREAD_MUTEX_INITIALIZER;
static json_t *outdated; /* by name: when a host before VM_OLDEST_RELEASE last reported */
static json_t *demand;	 /* by .vmx: the last sample, and the average in "cores" */

json_t *usable_datastores(void)
{
	VM_DATASTORES_AUTO struct vm_datastores *survey = vm_datastores_survey(cluster_state.env, NULL);
	json_t *mountpoints = json_array();

	VM_DATASTORES_FOREACH(survey, d)
		if (vm_datastore_is_usable(d, VM_DATASTORE_WRITE))
			json_array_append_new(mountpoints, json_string(d->mountpoint));
	return mountpoints;
}

const char *datastore_above(const json_t *mountpoints, const char *path)
{
	for (size_t i = 0; path && i < json_array_size(mountpoints); i++) {
		const char *mountpoint = json_string_value(json_array_get(mountpoints, i));

		if (mountpoint && path_below(path, mountpoint))
			return mountpoint;
	}
	return NULL;
}

static void sample_demand(json_t *vms, uint64_t window)
{
	json_t *samples = json_object(), *vm;
	const char *vmx;

	json_object_foreach(vms, vmx, vm) {
		const json_t *last = json_object_get(demand, vmx);
		const uint64_t now = clock_boot_ns(),
			       ns = vm_runnable_ns((int)js_number(vm, "pid")) ?: js_number(vm, "cpu_ns");
		const uint64_t count = last ? min_u64(js_number(last, "count") + 1, window) : 0;
		const double average = json_real_value(json_object_get(last, "cores"));
		const uint64_t elapsed = now - js_number(last, "at") + 1;
		const uint64_t used = min_u64(ns - min_u64(ns, js_number(last, "ns")), elapsed * js_number(vm, "cpus"));

		json_object_set_new(
			samples, vmx,
			json_pack("{s:I, s:I, s:I, s:f}", "at", (json_int_t)now, "ns", (json_int_t)ns, "count",
				  (json_int_t)count, "cores",
				  count ? average + ((double)used / (double)elapsed - average) / (double)count : 0.0));
	}
	shared_set(&demand, samples);
}

static void add_vm(json_t *out, const struct vm_status *status, uint64_t demand_mhz)
{
	static const char *const copied[] = { "name",
					      "pid",
					      "cpus",
					      "memory_bytes",
					      "cpu_reservation_mhz",
					      "memory_reservation_mb",
					      "needs",
					      "panicked",
					      VM_MEMBER_ADMITTED };

	for (size_t i = 0; i < ARRAY_LEN(copied); i++)
		json_object_set(out, copied[i], json_object_get(status->details, copied[i]));
	vm_state_put(out, status->state, status->reason);
	if (status->state == VM_STATE_ON && !vm_guest_service(status->details))
		js_bool(out, "unmonitored", true);
	if (status->agent_silent_s)
		js_u64(out, "agent_silent_s", status->agent_silent_s);
	if (status->does_io)
		js_bool(out, "does_io", true);
	js_u64(out, "cpu_percent", status->usage.cpu_percent);
	js_bool(out, "young", clock_wall_s() - status->started_s < MEASURED_S);
	js_u64(out, "cpu_ns", status->usage.cpu_ns);
	js_u64(out, "cpu_demand_mhz", demand_mhz);
	js_u64(out, "memory_demand_bytes", status->usage.memory_bytes);
}

static bool runs_here(const struct vm_record *vm)
{
	return !vm->local.incoming && (vm->local.cpus || vm->local.state == VM_STATE_UNKNOWN);
}

static void add_vms(json_t *report, const struct vm_registry *registry)
{
	VM_RECORDS_AUTO struct vm_records list = vm_table_select(cluster_state.env->vms, runs_here);
	json_auto_t *samples = shared_get(&demand);
	json_t *vms = js_obj(report, "vms");

	for (const struct vm_record *vm = list.vm; vm < list.vm + list.n; vm++) {
		const double cores = json_real_value(json_object_get(json_object_get(samples, vm->vmx), "cores"));
		json_t *row = js_obj(vms, vm->vmx);

		add_vm(row, &vm->local, (uint64_t)(cores * (double)js_number(report, "cpu_mhz")));
		vm_pools_report(registry, vm->vmx, &vm->local, row);
	}
}

static bool is_arriving(const struct vm_record *vm)
{
	return vm->local.incoming && vm->local.cpus;
}

/* Call it before add_vms(), so that a VM that arrives in between is in one of them. */
static void add_arriving(json_t *report, const struct vm_registry *registry)
{
	VM_RECORDS_AUTO struct vm_records list = vm_table_select(cluster_state.env->vms, is_arriving);
	json_t *vms = list.n ? js_obj(report, VM_MEMBER_ARRIVING) : NULL;

	for (const struct vm_record *vm = list.vm; vm < list.vm + list.n; vm++) {
		json_t *row = js_obj(vms, vm->vmx);

		add_vm(row, &vm->local, 0);
		vm_pools_report(registry, vm->vmx, &vm->local, row);
	}
}

json_t *report_create(void)
{
	json_t *report = vm_host_capacity();
	CODEC_AUTO struct vm_host_settings state = { 0 };
	VM_REGISTRY_AUTO struct vm_registry *registry = NULL;
	json_auto_t *member = shared_get(&cluster_state.member);
	const struct vm_host self = vm_host_by_name(json_object_get(member, "config"), js_string(member, "host"));

	js_u64(report, "protocol", CLUSTER_VERSION);
	if (self.name)
		js_str(report, "uid", self.uid);
	vm_capabilities_announce(report);
	json_object_set_new(report, "key", cluster_key_digest());
	json_object_set(report, "generation", config_part(member, "generation"));
	js_str(report, "version", PACKAGE_VERSION);
	js_u64(report, "sequence", clock_boot_ns());
	/* Before the VMs: a start whose reservation has ended is then among them. */
	json_object_set_new(report, "reservations", ledger_held());
	state = vm_host_settings(cluster_state.env);
	json_object_set_new(report, "maintenance", json_string(state.maintenance));
	if (vm_host_is_shutting_down(cluster_state.env) && !js_string(report, "maintenance"))
		js_str(report, "maintenance", "shutdown");
	cluster_networks_report(report, state.networks);
	json_object_set_new(report, "superseded", vm_registry_superseded(cluster_state.env));
	json_object_set_new(report, "datastores", usable_datastores());
	js_bool(report, "coordinator",
		cluster_state.has_lock &&
			datastore_above(json_object_get(report, "datastores"), js_string(member, "dir")));
	vm_inventory_sync(cluster_state.env, false);
	json_object_set_new(report, "changes", vm_table_own_changes(cluster_state.env->vms));
	json_object_set_new(report, "activity", hostd_activity_stamp(cluster_state.hostd));
	registry = vm_registry_get(cluster_state.env);
	if (vm_pools_exist(registry))
		add_arriving(report, registry);
	add_vms(report, registry);
	json_object_set_new(report, "stops", vm_deferred_stops(cluster_state.env));
	return report;
}

static int op_report(struct vm_call *c)
{
	json_object_update_new(c->result, report_create());
	return 0;
}

/* What was followed outlasts a disconnection. */
static void follow_changes(const char *host, json_t *changes)
{
	static json_t *followed;

	followed = followed ?: json_object();
	vm_table_follow_changes(cluster_state.env->vms, json_object_get(followed, host), changes);
	json_object_set(followed, host, changes);
}

/* Needs store_mutex. */
static void note_outdated(const char *host, bool is_outdated)
{
	json_t *hosts;

	if (!is_outdated && !json_object_get(outdated, host))
		return;
	hosts = json_copy(outdated) ?: json_object();
	if (is_outdated)
		js_u64(hosts, host, clock_boot_ns());
	else
		json_object_del(hosts, host);
	shared_set(&outdated, hosts);
}

bool report_is_outdated(const char *host)
{
	json_auto_t *hosts = shared_get(&outdated);
	const uint64_t heard_ns = js_number(hosts, host);

	return heard_ns && clock_boot_ns() - heard_ns < EXPIRY_S * NS_PER_S;
}

/* A fetched report can overtake a broadcast one.  That of an outdated host is dropped, so nothing is placed on it. */
void report_store(const char *asked, json_t *report)
{
	json_auto_t *before = NULL, *config = NULL;
	const json_t *old;
	const char *host;
	json_t *after;

	pthread_mutex_lock(&store_mutex);
	config = config_current();
	host = vm_host_by_uid(config, js_string(report, "uid")).name ?: asked; /* it may just have been renamed */
	if (report)
		note_outdated(host, !vm_report_is_supported(report));
	if (!vm_report_is_supported(report))
		report = NULL;
	before = shared_get(&cluster_state.reports);
	old = json_object_get(before, host);
	after = json_copy(before) ?: json_object();
	if (!report) {
		json_object_del(after, host);
	} else if (js_number(report, "sequence") > js_number(old, "sequence")) {
		if (!is_local_host(host))
			follow_changes(host, json_object_get(report, "changes"));
		js_u64(report, "received", clock_boot_ns());
		json_object_set(after, host, report);
	}
	shared_set(&cluster_state.reports, after);
	pthread_mutex_unlock(&store_mutex);
	remote_vms_update();
	if (!is_local_host(host))
		cluster_activity_follow(host, report);
	if (!old != !report && !is_local_host(host))
		hostd_event(cluster_state.hostd, report ? "host.connected" : "host.disconnected", host, "%s",
			    report ? "online" : "not reachable over the network");
}

void reports_rename(const json_t *renames)
{
	json_auto_t *reports = NULL, *beating = shared_get(&cluster_state.beating), *config = config_current();
	json_t *renamed = json_object(), *report;
	const char *name;

	pthread_mutex_lock(&store_mutex);
	reports = shared_get(&cluster_state.reports);
	json_object_foreach(reports, name, report)
		json_object_set(renamed, vm_host_by_uid(config, js_string(report, "uid")).name ?: name, report);
	shared_set(&cluster_state.reports, renamed);
	pthread_mutex_unlock(&store_mutex);
	shared_set(&cluster_state.beating, cluster_rename_keys(beating, renames));
}

void report_doubt(const char *host)
{
	json_auto_t *before = NULL;
	json_t *after, *report;

	pthread_mutex_lock(&store_mutex);
	before = shared_get(&cluster_state.reports);
	after = json_copy(before);
	report = json_copy(json_object_get(before, host));
	js_bool(report, "doubted", true);
	json_object_set_new(after, host, report);
	shared_set(&cluster_state.reports, after);
	pthread_mutex_unlock(&store_mutex);
}

static bool is_older(const json_t *report, unsigned seconds)
{
	json_auto_t *member = shared_get(&cluster_state.member);

	return clock_boot_ns() - js_number(report, "received") >
	       seconds * NS_PER_S + corosync_recovery_ms(json_object_size(config_part(member, "hosts"))) * 1000000ull;
}

bool report_is_live(const json_t *report)
{
	return report && !js_flag(report, "doubted") && !is_older(report, LIVE_S);
}

json_t *reports_live(void)
{
	json_auto_t *reports = shared_get(&cluster_state.reports);
	json_t *live = json_object(), *report;
	const char *name;

	json_object_foreach(reports, name, report)
		if (report_is_live(report))
			json_object_set(live, name, report);
	return live;
}

void reports_refresh(const char *host)
{
	json_auto_t *calls = host ? NULL : peer_ask_all("peer.report", NULL), *report = NULL;
	json_t *call;
	size_t i;

	json_array_foreach(calls, i, call)
		if (json_object_get(call, "result"))
			report_store(js_string(call, "host"), json_object_get(call, "result"));
	if (host && !peer_ask(host, "peer.report", NULL, &report, NULL))
		report_store(host, report);
}

bool vm_is_active(const json_t *vm)
{
	return vm && vm_reason_of(vm) != VM_REASON_DATASTORE;
}

/* A host that lost its storage keeps a paused copy until it learns that it was fenced. */
const char *report_owner(json_t *reports, const char *vmx)
{
	const char *name, *owner = NULL;
	json_t *report;

	json_object_foreach(reports, name, report) {
		const json_t *vm = json_object_get(json_object_get(report, "vms"), vmx);

		if (vm_is_active(vm) && vm_reason_of(vm) != VM_REASON_MIGRATION)
			return name;
		if (vm)
			owner = name;
	}
	return owner;
}

const char *report_reader(json_t *reports, const char *vmx)
{
	const char *name, *reader = NULL;
	json_t *report;

	json_object_foreach(reports, name, report)
		if (datastore_above(json_object_get(report, "datastores"), vmx) && (!reader || is_local_host(name)))
			reader = name;
	return reader;
}

static uint64_t count_own_changes(void)
{
	json_auto_t *changes = vm_table_own_changes(cluster_state.env->vms);

	return js_number(changes, "count");
}

/* Waits for a second.  A change on this host gets a report of its own meanwhile, so that other hosts show it soon. */
static void report_changes(const json_t *member, uint64_t reported)
{
	const uint64_t deadline_ns = clock_boot_ns() + NS_PER_S;
	uint64_t generation = 0;

	while (clock_boot_ns() < deadline_ns) {
		generation = vm_table_wait(cluster_state.env->vms, generation, deadline_ns);
		if (member && count_own_changes() != reported) {
			json_auto_t *own = report_create();

			reported = js_number(json_object_get(own, "changes"), "count");
			report_store(js_string(member, "host"), own);
			usleep(CHANGE_PAUSE_US);
		}
	}
}

void *report_thread(void *unused)
{
	for (;;) {
		json_auto_t *member = shared_get(&cluster_state.member), *own = member ? report_create() : NULL;
		json_auto_t *reports = shared_get(&cluster_state.reports);
		const char *name;
		json_t *report;

		json_object_foreach(reports, name, report)
			if (check_host(member, name, NULL) || is_older(report, EXPIRY_S))
				report_store(name, NULL);
		if (member) {
			report_store(js_string(member, "host"), own);
			sample_demand(json_object_get(own, "vms"),
				      js_number(config_part(member, "settings"), "drs_interval") / SMOOTHING + 1);
		}
		report_changes(member, js_number(json_object_get(own, "changes"), "count"));
	}
	return unused;
}

static void describe_host(json_t *out, const char *name, const json_t *entry, const json_t *report)
{
	static const char *const copied[] = {
		"version",    "cpus",	  "cpu_mhz",	    "memory_bytes", "memory_available_bytes",
		"datastores", "networks", "network_states", "swap_bytes"
	};
	json_auto_t *beating = shared_get(&cluster_state.beating);
	uint64_t mhz = 0, bytes = 0;
	const char *vmx;
	json_t *vm;

	js_str(out, "name", name);
	js_u64(out, "id", js_number(entry, "id") ?: 1);
	js_str(out, "address", js_string(entry, "address") ?: "");
	js_str(out, "state", report ? "online" : json_object_get(beating, name) ? "isolated" : "offline");
	if (report_is_outdated(name))
		js_bool(out, "outdated", true);
	js_bool(out, "local", is_local_host(name));
	js_bool(out, "coordinator", js_flag(report, "coordinator"));
	js_bool(out, "maintenance", js_is(report, "maintenance", "on"));
	js_bool(out, "entering_maintenance", js_is(report, "maintenance", "entering"));
	if (js_is(report, "maintenance", "on"))
		js_str(out, "mode", "yes");
	else
		js_str(out, "mode", js_string(report, "maintenance") ?: "no");
	json_object_set(out, "migration_address", json_object_get(entry, "migration_address"));
	json_object_set(out, "second_address", json_object_get(entry, "second_address"));
	for (size_t i = 0; i < ARRAY_LEN(copied); i++)
		json_object_set(out, copied[i], json_object_get(report ?: entry, copied[i]));
	if (!report)
		return;
	json_object_foreach(json_object_get(report, "vms"), vmx, vm) {
		mhz += js_number(vm, "cpu_demand_mhz");
		bytes += js_number(vm, "memory_demand_bytes");
	}
	js_u64(out, "vms", json_object_size(json_object_get(report, "vms")));
	js_u64(out, "reservations", json_object_size(json_object_get(report, "reservations")));
	js_u64(out, "cpu_demand_mhz", mhz);
	js_u64(out, "memory_demand_bytes", bytes);
}

static void put_names(json_t *out, const json_t *member, const char *section)
{
	json_t *names = js_arr(out, section), *entry;
	const char *name;

	json_object_foreach(config_part(member, section), name, entry)
		json_array_append_new(names, json_string(name));
}

static int op_status(struct vm_call *c)
{
	json_auto_t *member = shared_get(&cluster_state.member), *reports = NULL,
		    *own = member ? NULL : report_create();
	json_t *hosts = js_arr(c->result, "hosts"), *entry;
	const char *name;

	js_bool(c->result, "clustered", member != NULL);
	if (!member) {
		describe_host(js_add(hosts), js_string(own, "name"), NULL, own);
		return 0;
	}
	if (!js_flag(c->args, "cached"))
		reports_refresh(NULL);
	reports = reports_live();
	put_names(c->result, member, "datastores");
	put_names(c->result, member, "networks");
	json_object_update_new(c->result, cluster_default_settings());
	json_object_update(c->result, config_part(member, "settings"));
	json_object_set(c->result, "name", config_part(member, "name"));
	js_str(c->result, "directory", js_string(member, "dir"));
	json_object_foreach(config_part(member, "hosts"), name, entry) {
		const struct vm_host host = vm_host_by_name(json_object_get(member, "config"), name);
		json_t *row = js_add(hosts);

		describe_host(row, name, entry, json_object_get(reports, name));
		js_str(row, "uid", host.uid);
	}
	js_bool(c->result, "quorum", cluster_state.quorate || json_array_size(hosts) == 1);
	return 0;
}

static const struct vm_op operations[] = {
	{ .name = "cluster.status",
	  .summary = "show the cluster's settings and hosts",
	  .args = VM_ARGS(VM_ARG("cached", VM_ARG_FLAG, 0)),
	  .flags = VM_OP_API,
	  .run = op_status },
	{ .name = "peer.report", .run = op_report },
};
VM_REGISTER(operations)

json_t *cluster_member_reports(void)
{
	json_auto_t *member = shared_get(&cluster_state.member);

	return member ? reports_live() : NULL;
}

json_t *cluster_reports(void)
{
	return cluster_member_reports() ?: json_pack("{s:o}", "", report_create());
}
