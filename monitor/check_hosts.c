/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Checks the hosts and the cluster, and turns events into incidents. */
#include "monitor/private.h"

#define DAY_S 86400
#define INCIDENT_S 3600u
#define COLLECT_S 30u /* for the notifier to see an incident, even if the clock jumps */
#define JOIN_GRACE_S 30u
#define MAINTENANCE_GRACE_S 1800u

/* By host: until when it may be away, because it is new to this daemon or was last seen in maintenance. */
static json_t *excused;

/* Most hosts use the storage, but do not answer this one. */
static bool is_cut_off(const json_t *hosts)
{
	size_t i, isolated = 0;
	json_t *host;

	json_array_foreach(hosts, i, host)
		isolated += js_is(host, "state", "isolated");
	return 2 * isolated > json_array_size(hosts);
}

static void check_host(json_t *found, const json_t *host, bool cut_off)
{
	const char *name = js_string(host, "name");
	const uint64_t now = clock_boot_ns();

	if (js_is(host, "state", "online"))
		js_u64(excused, name, js_is(host, "mode", "no") ? 1 : now + MAINTENANCE_GRACE_S * NS_PER_S);
	else if (!js_number(excused, name))
		js_u64(excused, name, now + JOIN_GRACE_S * NS_PER_S);
	if (js_is(host, "state", "online"))
		return;
	if (js_flag(host, "outdated"))
		monitor_report(found, "host-outdated", name,
			       "the host runs a release before %s, so the cluster refuses it; "
			       "stop its VMs, and upgrade it",
			       VM_OLDEST_RELEASE);
	else if (now < js_number(excused, name) || (cut_off && js_is(host, "state", "isolated")))
		monitor_report_unknown(found, "host-down", name);
	else
		monitor_report(found, "host-down", name, "%s",
			       js_is(host, "state", "isolated")
				       ? "the host uses the storage, but does not answer on the network; "
					 "check its network and its daemon"
				       : "the host does not answer; check its power and its network");
}

/* A member that was downgraded would ignore the settings of later features. */
static void check_release(json_t *found, const char *name, const json_t *report)
{
	json_auto_t *config = NULL, *capabilities = NULL;
	const struct vm_section *section;

	if (vm_capability_in(report, VM_CAPABILITIES - 1))
		return;
	config = cluster_configuration();
	capabilities = vm_capabilities_text(report);
	section = vm_settings_unsupported(config, json_string_value(capabilities));
	if (section)
		monitor_report(found, "host-outdated", name,
			       "the host runs an earlier release, which may ignore the cluster's %s; upgrade it",
			       section->name);
}

/* A report can be a second old, so it is compared with the newest generation of the check before. */
static void check_generations(json_t *found)
{
	static uint64_t newest;
	json_auto_t *reports = cluster_member_reports();
	const uint64_t expected = newest;
	const char *name;
	json_t *report;

	newest = 0;
	json_object_foreach(reports, name, report) {
		newest = max_u64(newest, js_number(report, "generation"));
		if (js_number(report, "generation") < expected)
			monitor_report(found, "host-outdated", name,
				       "the host lacks changes to the cluster's VMs, accounts or settings; "
				       "check its system disk and its events");
		else
			check_release(found, name, report);
	}
}

void monitor_check_system_disk(json_t *found)
{
	char host[HOST_NAME_MAX + 1];
	struct vm_state_disk disk;
	json_t *condition;

	if (!vm_state_disk_examine(monitor.env, (unsigned)monitor_threshold("system-disk"), &disk))
		return;
	js_obj(found, "system-disk");
	if (!disk.low && !disk.failing)
		return;
	vm_own_name(monitor.env, host);
	if (disk.low)
		condition =
			monitor_report(found, "system-disk", host, "the system disk is %u%% full%s", disk.used_percent,
				       disk.failing ? ", and settings cannot be saved; free space, or repair it"
						    : "; free space on it");
	else
		condition =
			monitor_report(found, "system-disk", host,
				       "the last settings are not saved on the system disk; if this lasts, check that "
				       "it is writable and has free inodes");
	js_bool(condition, "critical", disk.failing);
}

void monitor_check_hosts(json_t *found)
{
	json_auto_t *status = vm_is_clustered(monitor.env)
				      ? hostd_query(monitor.hostd, "cluster.status", json_pack("{s:b}", "cached", true))
				      : json_object();
	const bool cut_off = is_cut_off(json_object_get(status, "hosts"));
	json_t *host;
	size_t i;

	excused = excused ?: json_object();
	js_obj(found, "host-outdated");
	if (status)
		js_obj(found, "host-down");
	json_array_foreach(json_object_get(status, "hosts"), i, host) {
		if (!js_flag(host, "local"))
			check_host(found, host, cut_off);
		else if (cut_off)
			monitor_report(found, "host-down", js_string(host, "name"),
				       "the host uses the storage, but cannot reach the others; check its network");
	}
	check_generations(found);
}

/* It asks all hosts, so only the notifier does it. */
void monitor_check_capacity(json_t *found)
{
	json_auto_t *status = monitor_is_notifier() && vm_is_clustered(monitor.env)
				      ? hostd_query(monitor.hostd, "ha.status", NULL)
				      : NULL;

	js_obj(found, "failover-capacity");
	if (js_number(status, "at_risk"))
		monitor_report(found, "failover-capacity", "cluster",
			       "%u protected VMs are at risk; add a host, or stop VMs (%s)",
			       (unsigned)js_number(status, "at_risk"),
			       json_string_value(json_array_get(json_object_get(status, "warnings"), 0)));
	else if (!status && vm_is_clustered(monitor.env))
		json_object_set_new(found, "failover-capacity", json_null());
}

void monitor_check_certificate(json_t *found)
{
	json_auto_t *reply = hostd_query(monitor.hostd, "host.certificate", NULL);
	const long long left = (long long)js_number(reply, "expires") - clock_wall_s();
	char host[HOST_NAME_MAX + 1];

	js_obj(found, "certificate");
	if (!js_number(reply, "expires") || left > (long long)monitor_threshold("certificate") * DAY_S)
		return;
	js_bool(monitor_report(found, "certificate", vm_own_name(monitor.env, host),
			       "the HTTPS certificate %s %lld days%s; renew it, and reload the host daemon",
			       left < 0 ? "expired" : "expires in", (left < 0 ? -left : left) / DAY_S,
			       left < 0 ? " ago" : ""),
		"critical", left < 7 * DAY_S);
}

static void add_incident(json_t *incidents, const json_t *event, uint64_t until_ns)
{
	static const char *const types[][3] = { { "backup.damaged", "backup-damaged", "" },
						{ "backup.held", "backup-held", "" },
						{ "backup.mixed", "backup-mixed", "" },
						{ "ha.failed", "ha-failed", "HA cannot restart the VM: " },
						{ "ha.restart", "ha-restart", "HA began " },
						{ "schedule.failed", "schedule-failed", "" },
						{ "schedule.missed", "schedule-missed", "" },
						{ "vm.crashed", "vm-crashed", "the VM has ended unexpectedly: " },
						{ "vm.change-refused", "vm-change-refused", "" },
						{ "vm.alert", "thaw-failed", "" },
						{ "datastore.fenced", "host-fenced", "" } };
	const char *subject = js_string(event, "subject") ?: "";
	const char *uid = js_string(event, "uid") ?: js_string(event, "datastore");
	VM_REGISTRY_AUTO struct vm_registry *registry = vm_registry_get(monitor.env);
	const struct vm_registration *vm = uid ? vm_registry_by_uid(registry, uid) : vm_registry_at(registry, subject);

	if (js_is(event, "type", "vm.alert") && !js_is(event, "message", VM_THAW_SCRIPT_ALERT))
		return;
	uid = vm ? vm->uid : uid ?: "";
	if (*subject == '/')
		subject = vm ? vm->name : path_basename(subject);
	for (size_t i = 0; i < ARRAY_LEN(types); i++) {
		const json_t *namesake = json_object_get(json_object_get(incidents, types[i][1]), subject);
		char key[PATH_MAX];
		json_t *incident;

		if (!js_is(event, "type", types[i][0]))
			continue;
		path_format(key, "%s", subject);
		if (namesake && !js_is(namesake, "uid", uid))
			path_format(key, "%s (%s)", subject, uid);
		incident =
			monitor_report(incidents, types[i][1], key, "%s%s", types[i][2], js_string(event, "message"));
		js_str(incident, "uid", uid);
		json_object_set_new(incident, "name", js_utf8(subject));
		js_u64(incident, "occurred", js_number(event, "time"));
		js_u64(incident, "until_ns", until_ns);
	}
}

static bool is_over(const json_t *incident)
{
	const uint64_t occurred = js_number(incident, "occurred"), now = clock_wall_s();

	return clock_boot_ns() > js_number(incident, "until_ns") && (occurred + INCIDENT_S < now || occurred > now);
}

/* An incident is reported for a while, so that it survives a restart and a change of the notifier. */
void monitor_check_events(json_t *found)
{
	static json_t *incidents;
	static uint64_t seen;
	json_auto_t *reply =
		hostd_query(monitor.hostd, "events", json_pack("{s:b, s:I}", "local", true, "since", (json_int_t)seen));
	const uint64_t until_ns = seen ? clock_boot_ns() + COLLECT_S * NS_PER_S : 0;
	json_t *item, *subjects;
	const char *type, *subject;
	void *next;
	size_t i;

	incidents = incidents ?: json_object();
	seen = js_number(reply, "last") ?: seen;
	json_array_foreach(json_object_get(reply, "events"), i, item) {
		if (js_is(item, "type", "cluster.left")) /* they stay with that cluster */
			json_object_foreach(incidents, type, subjects)
				json_object_clear(subjects);
		add_incident(incidents, item, until_ns);
	}
	json_object_foreach(incidents, type, subjects)
		json_object_foreach_safe(subjects, next, subject, item)
			if (is_over(item))
				json_object_del(subjects, subject);
	json_object_update_new(found, json_deep_copy(incidents));
}
