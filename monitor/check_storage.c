/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Checks the datastores: their paths, their space, and what their disks can grow to. */
#include <stdlib.h>

#include "monitor/private.h"

#define BOOT_GRACE_S 60u
#define FAILOVER_SHOWN_S 600u
#define HYSTERESIS_PERCENT 2u
#define MAX_STACK 3u /* a partition on a multipath map on a path */

/* By device: the "most" paths that it has had, and its "losses" of sessions with the time of the last. */
static json_t *history;

struct paths {
	unsigned all, usable;
	char *map_states; /* from multipathd */
};

static void count_paths(const char *disk, unsigned depth, struct paths *p)
{
	char path[PATH_MAX], state[32];
	json_auto_t *lower = list_directory(path_format(path, "/sys/class/block/%s/slaves", disk));
	json_t *name;
	size_t i;

	json_array_foreach(depth < MAX_STACK ? lower : NULL, i, name)
		count_paths(json_string_value(name), depth + 1, p);
	if (!depth || !*read_text(path_format(path, "/sys/class/block/%s/device/state", disk), state, sizeof(state)))
		return;
	p->all++;
	p->usable += strncmp(state, "running", 7) == 0 &&
		     !strstr(p->map_states ?: "", path_format(path, "<%s failed>", disk));
}

static void check_map(json_t *found, const char *name, const char *device, json_t *seen)
{
	static const char *const argv[] = { "multipathd", "show", "paths", "raw", "format", "<%d %t>", NULL };
	struct paths p = { 0 };
	char real[PATH_MAX];

	if (!path_below(device, "/dev") || !realpath(device, real) || strncmp(path_basename(real), "dm-", 3) != 0)
		return;
	(void)proc_capture(argv, &(struct proc_limits){ .timeout_s = 3, .max_output = 1u << 20 }, &p.map_states, NULL);
	count_paths(path_basename(real), 0, &p);
	mem_free(p.map_states);
	js_u64(seen, "most", max_u64(js_number(seen, "most"), p.all));
	if (p.usable < js_number(seen, "most"))
		monitor_report(found, "path-lost", name,
			       "only %u of %u paths to %s work; check the cables, switches and the array's ports",
			       p.usable, (unsigned)js_number(seen, "most"), device);
}

/* The built-in initiator has one session, and tries the next portal of the URL when that fails. */
static void check_session(json_t *found, const char *name, const json_t *device, json_t *seen)
{
	const uint64_t losses = js_number(device, "session_losses");

	if (json_object_get(seen, "losses") && losses > js_number(seen, "losses"))
		js_u64(seen, "lost_ns", clock_boot_ns());
	js_u64(seen, "losses", losses);
	if (strchr(js_string(device, "name"), ',') && js_number(seen, "lost_ns") &&
	    clock_boot_ns() - js_number(seen, "lost_ns") < FAILOVER_SHOWN_S * NS_PER_S)
		monitor_report(found, "path-lost", name,
			       "the iSCSI session has failed, and another portal was tried; check the storage network");
}

static const char *outage_of(const struct vm_datastore_state *d)
{
	json_t *device;
	size_t i;

	if (d->condition == VM_DATASTORE_OFFLINE || d->condition == VM_DATASTORE_UNWATCHED)
		return "it is not mounted";
	json_array_foreach(json_object_get(d->details, "device_states"), i, device)
		if (js_flag(device, "session_lost"))
			return d->kind->lost_session;
	return vm_datastore_outage(d);
}

static void report_unmounted(json_t *found, const char *name)
{
	json_auto_t *rows = hostd_resources("datastore");
	const char *cause = NULL;
	json_t *row;
	size_t i;

	json_array_foreach(rows, i, row)
		if (js_is(row, "name", name))
			cause = hostd_resource_of(row).problem;
	monitor_report(found, "datastore-lost", name, "the datastore is not mounted, so its VMs cannot run: %s",
		       cause ?: "the storage does not answer; check it and its network");
}

static void check_datastore(json_t *found, const struct vm_datastore_state *d)
{
	const char *name = d->name, *outage = outage_of(d);
	const bool mounted = d->condition != VM_DATASTORE_OFFLINE;
	const json_t *daemon = d->details;
	json_t *device;
	size_t i;

	if (outage) {
		monitor_report_unknown(found, "path-lost", name);
		monitor_report_unknown(found, "recovery-failed", name);
	} else if (json_object_get(daemon, "unrecovered_slot")) {
		monitor_report(found, "recovery-failed", name,
			       "the dead host in heartbeat slot %u cannot be recovered, so its VMs stay locked; "
			       "the datastore's log has the cause",
			       (unsigned)js_number(daemon, "unrecovered_slot"));
	}
	if (outage && !mounted && clock_boot_ns() - monitor.started_ns < BOOT_GRACE_S * NS_PER_S)
		monitor_report_unknown(found, "datastore-lost", name);
	else if (!mounted)
		report_unmounted(found, name);
	else if (outage)
		monitor_report(
			found, "datastore-lost", name,
			"the datastore is unavailable, and its VMs are paused: %s; check the storage and its network",
			outage);
	json_array_foreach(outage ? NULL : json_object_get(daemon, "device_states"), i, device) {
		const char *path = js_string(device, "name");
		json_t *seen = json_object_get(history, path) ?: js_obj(history, path);

		check_map(found, name, path, seen);
		check_session(found, name, device, seen);
	}
}

void monitor_check_datastores(json_t *found)
{
	VM_DATASTORES_AUTO struct vm_datastores *survey = vm_datastores_survey(monitor.env, NULL);

	history = history ?: json_object();
	js_obj(found, "datastore-lost");
	js_obj(found, "path-lost");
	js_obj(found, "recovery-failed");
	VM_DATASTORES_FOREACH(survey, d)
		if (d->managed ? !d->setting.adding : d->pid != 0)
			check_datastore(found, d);
}

static unsigned percent_of(uint64_t part, uint64_t whole)
{
	return (unsigned)((double)part * 100 / (double)whole);
}

/* Space is critical from two thirds of the way between the threshold and full. */
void monitor_check_space(json_t *found)
{
	json_auto_t *reply = hostd_query(monitor.hostd, "datastore.list", NULL);
	const uint64_t threshold = monitor_threshold("datastore-space");
	json_t *d;
	size_t i;

	if (reply)
		js_obj(found, "datastore-space");
	json_array_foreach(json_object_get(reply, "datastores"), i, d) {
		const char *name = js_string(d, "name");
		const uint64_t capacity = js_number(d, "capacity_bytes"), free = js_number(d, "free_bytes");
		const unsigned used = capacity ? percent_of(capacity - free, capacity) : 0;

		if (js_flag(d, "lun_full"))
			js_bool(monitor_report(found, "datastore-space", name, "%s", js_string(d, "error")), "critical",
				true);
		else if (capacity && used >= threshold)
			js_bool(monitor_report(found, "datastore-space", name,
					       "the datastore is %u%% full, with %.1f GiB free; "
					       "grow it, or move VMs or delete snapshots",
					       used, (double)free / (1 << 30)),
				"critical", used >= threshold + (100 - threshold) * 2 / 3);
		else if (!capacity || used + HYSTERESIS_PERCENT >= threshold)
			monitor_report_unknown(found, "datastore-space", name);
	}
}

static uint64_t provisioned_on(const char *mountpoint, const struct vm_records *list)
{
	uint64_t bytes = 0;

	for (const struct vm_record *vm = list->vm; vm < list->vm + list->n; vm++) {
		const json_t *drives =
			json_object_get(vm->files.details, "drives") ?: json_object_get(vm->foreign, "drives");
		json_t *drive;
		size_t i;

		json_array_foreach(drives, i, drive)
			if (js_is(drive, "kind", "disk") && path_below(js_string(drive, "path") ?: "", mountpoint))
				bytes += js_number(drive, "bytes");
	}
	return bytes;
}

void monitor_check_commitment(json_t *found)
{
	json_auto_t *reply = hostd_query(monitor.hostd, "datastore.list", NULL);
	VM_RECORDS_AUTO struct vm_records list = { 0 };
	json_t *d;
	size_t i;

	if (!reply)
		return;
	vm_table_refresh(monitor.env->vms, monitor.env, VM_REFRESH_ROUTINE);
	list = vm_table_list(monitor.env->vms);
	js_obj(found, "datastore-overcommitted");
	json_array_foreach(json_object_get(reply, "datastores"), i, d) {
		const uint64_t capacity = js_number(d, "capacity_bytes");
		const unsigned percent =
			capacity ? percent_of(provisioned_on(js_string(d, "mountpoint"), &list), capacity) : 0;

		if (!capacity)
			monitor_report_unknown(found, "datastore-overcommitted", js_string(d, "name"));
		else if (percent >= monitor_threshold("datastore-overcommitted"))
			monitor_report(
				found, "datastore-overcommitted", js_string(d, "name"),
				"the disks on the datastore can grow to %u%% of its capacity; grow it, or move VMs",
				percent);
	}
}
