/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Checks the VMs, their snapshots and their backups. */
#include "monitor/private.h"

#define DAY_S 86400u
#define SWEEP_INTERVAL_S 1800u

/* The alarm of a datastore stands for all VMs that wait for it. */
void monitor_check_paused(json_t *found)
{
	static const char *const faults[] = { VM_REASON_FULL, VM_REASON_SILENT, VM_REASON_QEMU_STOPPED };
	json_auto_t *running = hostd_running();
	char name[PATH_MAX];
	const char *vmx;
	json_t *status;

	if (running)
		js_obj(found, "vm-paused");
	json_object_foreach(running, vmx, status) {
		for (size_t i = 0; i < ARRAY_LEN(faults); i++)
			if (js_is(status, "reason", faults[i]))
				monitor_report(found, "vm-paused", monitor_vm_name(vmx, name),
					       "the VM does not run: %s", faults[i]);
		if (js_flag(status, "panicked"))
			monitor_report(found, "vm-paused", monitor_vm_name(vmx, name),
				       "the guest has panicked; reset the VM");
	}
}

static void check_snapshots_of(json_t *found, const char *name, const char *vmx)
{
	json_auto_t *args = json_pack("{s:s, s:b}", "vm", vmx, "partial", true), *reply = NULL;
	const json_t *oldest = NULL;
	json_t *snapshot;
	uint64_t days;
	size_t i;

	if (hostd_call_here(monitor.hostd, "host", "snapshot.list", args, NULL, &reply, NULL))
		monitor_report_unknown(found, "snapshot-old", name);
	json_array_foreach(json_object_get(reply, "snapshots"), i, snapshot)
		if (js_number(snapshot, "created_us") &&
		    (!oldest || js_number(snapshot, "created_us") < js_number(oldest, "created_us")))
			oldest = snapshot;
	days = (clock_wall_us() - min_u64(js_number(oldest, "created_us"), clock_wall_us())) / 1000000 / DAY_S;
	if (oldest && days >= monitor_threshold("snapshot-old"))
		monitor_report(found, "snapshot-old", name,
			       "the snapshot \"%s\" is %u days old, and its delta disks keep growing; delete it",
			       js_string(oldest, "name"), (unsigned)days);
}

/* Between two sweeps, only the VMs that were reported are read again. */
void monitor_check_snapshots(json_t *found)
{
	static uint64_t swept_ns, rules;
	const bool sweep = !swept_ns || clock_boot_ns() - swept_ns > SWEEP_INTERVAL_S * NS_PER_S ||
			   rules != monitor_rules_version();
	json_auto_t *vms = host_state_member(monitor.env, "vms");
	const char *name;
	json_t *entry;

	if (sweep) {
		swept_ns = clock_boot_ns();
		rules = monitor_rules_version();
	}
	js_obj(found, "snapshot-old");
	json_object_foreach(monitor_is_enabled("snapshot-old") ? vms : NULL, name, entry)
		if (sweep || monitor_was_reported("snapshot-old", name))
			check_snapshots_of(found, name, js_string(entry, "vmx"));
}

void monitor_check_backups(json_t *found)
{
	json_auto_t *reply = hostd_query(monitor.hostd, "backup.job.list", NULL);
	json_t *job;
	size_t i;

	if (!reply || js_flag(reply, "incomplete"))
		return;
	js_obj(found, "backup-failed");
	js_obj(found, "backup-overdue");
	json_array_foreach(json_object_get(reply, "jobs"), i, job) {
		const uint64_t due = js_number(job, "due_time"), now = clock_wall_s();
		const char *name = js_string(job, "name");

		if (!js_flag(job, "enabled"))
			continue;
		if (js_is(job, "state", "failed"))
			monitor_report(found, "backup-failed", name, "%s", js_string(job, "error"));
		else if (js_is(job, "state", "running"))
			monitor_report_unknown(found, "backup-failed", name);
		if (due && now > due + monitor_threshold("backup-overdue") * 3600)
			monitor_report(found, "backup-overdue", name,
				       "a backup that was due %u hours ago is not complete; check the job's tasks",
				       (unsigned)((now - due) / 3600));
	}
}
