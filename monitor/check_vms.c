/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Checks the VMs and their snapshots. */
#include "monitor/private.h"

#define DAY_S 86400u
#define DROP_ALARM_S 3600u /* after the last dropped frame */

/* The alarm of a datastore stands for all VMs that wait for it. */
void monitor_judge_pause(json_t *found, const struct vm_record *vm)
{
	const enum vm_reason reason = vm->local.reason;
	json_t *condition = NULL;

	if (vm->local.panicked)
		condition =
			monitor_report(found, "vm-paused", vm_record_name(vm), "the guest has panicked; reset the VM");
	else if (vm_reason_is_fault(reason) && reason != VM_REASON_DATASTORE)
		condition = monitor_report(found, "vm-paused", vm_record_name(vm), "the VM does not run: %s",
					   vm_reason_text(reason));
	if (condition && !vm->name)
		js_str(condition, "uid", ""); /* a registered VM may have the same name */
}

static void judge_ports(json_t *found, const struct vm_record *vm)
{
	json_t *port, *condition;
	size_t i;

	json_array_foreach(json_object_get(vm->local.details, "ports"), i, port) {
		if (!js_string(port, "dropped_mac") ||
		    clock_boot_ns() / NS_PER_S > js_number(port, "dropped_s") + DROP_ALARM_S)
			continue;
		condition = monitor_report(found, "vm-frames-dropped", vm_record_name(vm),
					   "%s sends from %s, which is not its address, so those frames are dropped; "
					   "if the guest needs it, allow it on the NIC or on the network \"%s\"",
					   js_string(port, "node"), js_string(port, "dropped_mac"),
					   js_string(port, "network"));
		if (!vm->name)
			js_str(condition, "uid", "");
	}
}

void monitor_check_paused(json_t *found)
{
	VM_RECORDS_AUTO struct vm_records list = vm_table_list_local(monitor.env->vms);

	js_obj(found, "vm-paused");
	js_obj(found, "vm-frames-dropped");
	for (size_t i = 0; i < list.n; i++) {
		monitor_judge_pause(found, &list.vm[i]);
		judge_ports(found, &list.vm[i]);
	}
}

static bool is_being_moved(const struct vm_record *vm)
{
	json_auto_t *list =
		hostd_query(monitor.hostd, "task.list", json_pack("{s:b, s:b}", "running", true, "local", true));
	json_t *task;
	size_t i;

	json_array_foreach(json_object_get(list, "tasks"), i, task)
		if ((js_is(task, "operation", "backup.finish") || js_is(task, "operation", "move")) &&
		    (js_is(task, "target", vm->name) || js_is(task, "target", vm->vmx)))
			return true;
	return false;
}

/* The move is a task of one host, and ends with that. */
void monitor_check_restores(json_t *found)
{
	VM_RECORDS_AUTO struct vm_records list = vm_table_list_local(monitor.env->vms);
	char home[PATH_MAX];

	js_obj(found, "restore-unfinished");
	for (size_t i = 0; i < list.n; i++) {
		const struct vm_record *vm = &list.vm[i];

		if (vm->name && vm_restore_home(monitor.env, vm->vmx, home) && !is_being_moved(vm))
			monitor_report(
				found, "restore-unfinished", vm->name,
				"the VM runs from its backup, and needs that target; move it with 'hv backup finish'");
	}
}

static bool is_running(const struct vm_registration *vm)
{
	char key[PATH_MAX];
	const char *path = vm->elsewhere ? vm_table_foreign_key(key, vm->host, vm->vmx) : vm->vmx;
	VM_RECORD_AUTO struct vm_record record = vm_table_get(monitor.env->vms, path);

	return record.vmx && vm_record_state(&record) == VM_STATE_ON;
}

void monitor_check_conflicts(json_t *found)
{
	VM_REGISTRY_AUTO struct vm_registry *registry = vm_registry_get(monitor.env);
	struct err why;

	if (registry)
		js_obj(found, "vm-conflict");
	VM_REGISTRY_FOREACH(registry, vm)
		if (vm_registration_check_conflict(registry, vm, &why))
			monitor_report(found, "vm-conflict", vm->name, "%s%s", why.msg,
				       is_running(vm) ? "; it is running, so power it off first" : "");
}

static bool is_unread(const struct vm_record *vm)
{
	const struct vm_summary *files = &vm->files;

	return !files->read_ns || files->outdated || (files->has_error && !vm->foreign);
}

/* HA has its own alarms. */
static bool may_be_lost(const struct vm_record *vm)
{
	if (!vm->name || json_object_get(vm->registration, "ha") || vm_record_status(vm)->state)
		return false;
	return js_flag(vm->files.details, "wanted_on") || is_unread(vm);
}

/* Nothing reports that the lock of a dead host has expired. */
static bool has_stranded(const struct vm_records *list)
{
	for (const struct vm_record *vm = list->vm; vm < list->vm + list->n; vm++)
		if (vm->files.state == VM_STATE_UNKNOWN || (vm->shared && vm->files.state == VM_STATE_ON))
			return true;
	return false;
}

void monitor_check_losses(json_t *found)
{
	VM_RECORDS_AUTO struct vm_records list = vm_table_select(monitor.env->vms, may_be_lost);

	js_obj(found, "vm-lost");
	for (const struct vm_record *vm = list.vm; vm < list.vm + list.n; vm++) {
		if (vm_record_is_lost(vm))
			monitor_report(found, "vm-lost", vm->name,
				       "the VM is off, because its host has failed or has lost the datastore; "
				       "start it, or stop it to leave it off");
		else if (is_unread(vm))
			monitor_report_unknown(found, "vm-lost", vm->name);
	}
	if (has_stranded(&list))
		vm_table_refresh(monitor.env->vms, monitor.env, VM_REFRESH_UNSURE | VM_REFRESH_ROUTINE);
}

static bool may_have_snapshots(const struct vm_record *vm)
{
	return vm->files.oldest_snapshot_us || is_unread(vm);
}

void monitor_judge_snapshots(json_t *found, const struct vm_record *vm, uint64_t max_days, uint64_t now_us)
{
	const struct vm_summary *files = &vm->files;
	const uint64_t days = (now_us - min_u64(files->oldest_snapshot_us, now_us)) / 1000000 / DAY_S;

	if (!vm->name)
		return;
	if (files->oldest_snapshot_us && days >= max_days)
		monitor_report(found, "snapshot-old", vm->name,
			       "the snapshot \"%s\" is %u days old, and its delta disks keep growing; delete it",
			       files->oldest_snapshot, (unsigned)days);
	else if (is_unread(vm))
		monitor_report_unknown(found, "snapshot-old", vm->name);
}

void monitor_check_snapshots(json_t *found)
{
	const uint64_t max_days = monitor_threshold("snapshot-old");
	VM_RECORDS_AUTO struct vm_records list = { 0 };

	js_obj(found, "snapshot-old");
	if (!monitor_is_enabled("snapshot-old"))
		return;
	vm_table_refresh(monitor.env->vms, monitor.env, VM_REFRESH_ROUTINE);
	list = vm_table_select(monitor.env->vms, may_have_snapshots);
	for (size_t i = 0; i < list.n; i++)
		monitor_judge_snapshots(found, &list.vm[i], max_days, clock_wall_us());
}
