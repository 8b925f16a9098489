/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include <string.h>

#include "common/clock.h"
#include "vmops/private.h"

static const char *const states[] = {
	[VM_STATE_OFF] = "off",		[VM_STATE_SUSPENDED] = "suspended", [VM_STATE_ON] = "on",
	[VM_STATE_PAUSED] = "paused",	[VM_STATE_UNKNOWN] = "unknown",	    [VM_STATE_INACCESSIBLE] = "inaccessible",
	[VM_STATE_INVALID] = "invalid",
};

/* Clients and hosts of other releases compare these texts. */
static const char *const reasons[] = {
	[VM_REASON_OTHER] = "other",
	[VM_REASON_STARTING] = "starting",
	[VM_REASON_DATASTORE] = "datastore unavailable",
	[VM_REASON_FULL] = "datastore full",
	[VM_REASON_DAMAGED] = "disk damaged",
	[VM_REASON_OPERATION] = "operation in progress",
	[VM_REASON_REQUEST] = "by request",
	[VM_REASON_MIGRATION] = "migration",
	[VM_REASON_ASLEEP] = "asleep",
	[VM_REASON_QEMU_STOPPED] = "QEMU was stopped by a signal",
	[VM_REASON_SILENT] = "the supervisor does not answer",
	[VM_REASON_STOPPED] = "stopped",
	[VM_REASON_SHUTDOWN] = "guest shutdown",
	[VM_REASON_SUSPENDED] = "suspended",
	[VM_REASON_MIGRATED] = "migrated",
	[VM_REASON_MIGRATION_FAILED] = "migration failed",
	[VM_REASON_FENCED] = "fenced",
	[VM_REASON_LOCK_LOST] = "lock lost",
	[VM_REASON_WRITES_IN_DOUBT] = "writes in doubt",
	[VM_REASON_CRASHED] = "crashed",
	[VM_REASON_PANIC] = "guest panic",
	[VM_REASON_AGENT_SILENT] = "the guest agent was silent",
	[VM_REASON_KILLED] = "the supervisor was killed",
};

const char *vm_reason_text(enum vm_reason reason)
{
	return reasons[reason];
}

static size_t parse(const char *text, const char *const *names, size_t n, size_t other)
{
	if (!text)
		return 0;
	for (size_t i = 1; i < n; i++)
		if (strcmp(text, names[i]) == 0)
			return i;
	return other;
}

enum vm_state vm_state_of(const json_t *reply)
{
	return (enum vm_state)parse(js_string(reply, "state"), states, ARRAY_LEN(states), VM_STATE_UNKNOWN);
}

enum vm_reason vm_reason_of(const json_t *reply)
{
	return (enum vm_reason)parse(js_string(reply, "reason"), reasons, ARRAY_LEN(reasons), VM_REASON_OTHER);
}

void vm_state_put(json_t *reply, enum vm_state state, enum vm_reason reason)
{
	js_str(reply, "state", states[state]);
	if (reason == VM_REASON_NONE)
		json_object_del(reply, "reason");
	else if (reason != VM_REASON_OTHER)
		js_str(reply, "reason", reasons[reason]);
}

bool vm_reason_is_crash(enum vm_reason reason)
{
	return reason == VM_REASON_CRASHED || reason == VM_REASON_PANIC || reason == VM_REASON_AGENT_SILENT ||
	       reason == VM_REASON_KILLED;
}

bool vm_reason_is_fault(enum vm_reason reason)
{
	return reason == VM_REASON_DATASTORE || reason == VM_REASON_FULL || reason == VM_REASON_SILENT ||
	       reason == VM_REASON_QEMU_STOPPED || reason == VM_REASON_DAMAGED;
}

/* ---- the status ---- */

const char *vm_guest_service(const json_t *status)
{
	return js_string(status, "guest_service");
}

void vm_status_update_usage(struct vm_status *s, const json_t *message)
{
	json_t *usage = json_object_get(message, "usage");

	s->usage.cpu_ns = js_number(usage, "cpu_ns");
	s->usage.cpu_percent = js_number(usage, "cpu_percent");
	s->usage.memory_bytes = js_number(usage, "memory_bytes");
	s->agent_silent_s = js_number(message, "agent_silent_s");
	s->does_io = js_flag(message, "does_io");
	s->heard_ns = clock_boot_ns();
	json_decref(s->usage_details);
	s->usage_details = json_incref(usage);
}

struct vm_status vm_status_decode(const json_t *reply)
{
	const json_t *alert = json_object_get(reply, "alert");
	struct vm_status s = {
		.reason = vm_reason_of(reply),
		.pid = (pid_t)js_number(reply, "pid"),
		.supervisor_pid = (pid_t)js_number(reply, "supervisor_pid"),
		.incoming = js_flag(reply, "incoming"),
		.panicked = js_flag(reply, "panicked"),
		.cpus = js_number(reply, "cpus"),
		.started_s = js_number(reply, "started"),
		.alert = js_string(alert, "message"),
		.alert_s = js_number(alert, "time"),
		.details = json_copy((json_t *)reply),
	};

	if (!reply)
		return s;
	if (s.reason == VM_REASON_SILENT)
		s.state = VM_STATE_UNKNOWN;
	else
		s.state = s.reason ? VM_STATE_PAUSED : VM_STATE_ON;
	vm_status_update_usage(&s, reply);
	json_object_del(s.details, "usage");
	json_object_del(s.details, "agent_silent_s");
	json_object_del(s.details, "does_io");
	return s;
}

json_t *vm_status_encode(const struct vm_status *s)
{
	json_t *out;

	if (!s->state)
		return NULL;
	out = json_object();
	json_object_update_new(out, json_deep_copy(s->details));
	vm_state_put(out, s->state, s->reason);
	json_object_set_new(out, "usage", json_copy(s->usage_details));
	if (s->agent_silent_s)
		js_u64(out, "agent_silent_s", s->agent_silent_s);
	if (s->does_io)
		js_bool(out, "does_io", true);
	return out;
}

bool vm_status_equal(const struct vm_status *a, const struct vm_status *b)
{
	return a->state == b->state && a->reason == b->reason && a->pid == b->pid && a->panicked == b->panicked &&
	       (a->details == b->details || json_equal(a->details, b->details));
}

bool vm_status_is_active(const struct vm_status *s)
{
	return s->state && !s->incoming && s->reason != VM_REASON_DATASTORE;
}

struct vm_status vm_status_copy(const struct vm_status *s)
{
	json_incref(s->details);
	json_incref(s->usage_details);
	return *s;
}

void vm_status_free(struct vm_status *s)
{
	json_decref(s->details);
	json_decref(s->usage_details);
	*s = (struct vm_status){ 0 };
}

struct vm_monitoring vm_monitoring_decode(const json_t *settings)
{
	return (struct vm_monitoring){ js_flag(settings, "restart_on_panic"), js_number(settings, "agent_timeout") };
}

enum vm_reason vm_guest_failure(const struct vm_status *s, const struct vm_monitoring *monitoring)
{
	if (s->state != VM_STATE_ON)
		return VM_REASON_NONE;
	if (monitoring->restart_on_panic && s->panicked)
		return VM_REASON_PANIC;
	if (monitoring->agent_timeout_s && s->agent_silent_s >= monitoring->agent_timeout_s && !s->does_io)
		return VM_REASON_AGENT_SILENT;
	return VM_REASON_NONE;
}

/* ---- the record ---- */

const struct vm_status *vm_record_status(const struct vm_record *vm)
{
	const struct vm_status *local = &vm->local;

	if (!vm->remote.state)
		return local;
	if (!local->pid || local->incoming)
		return &vm->remote;
	/* The other host's report can be a second older than the end of a migration to this one. */
	if (local->state != VM_STATE_UNKNOWN && vm_status_is_active(local) && local->reason != VM_REASON_MIGRATION)
		return local;
	return vm_status_is_active(&vm->remote) ? &vm->remote : local;
}

static bool is_foreign(const struct vm_record *vm)
{
	return vm->foreign && !vm->local.state && (!vm->name || vm->files.state == VM_STATE_INVALID);
}

static bool is_elsewhere(const struct vm_record *vm)
{
	return vm->registration && !vm->name;
}

enum vm_state vm_record_state(const struct vm_record *vm)
{
	const enum vm_state running = vm_record_status(vm)->state;

	if (running)
		return running;
	if (is_foreign(vm))
		return vm_state_of(vm->foreign);
	if (is_elsewhere(vm))
		return VM_STATE_INACCESSIBLE;
	return vm->files.state ?: VM_STATE_UNKNOWN;
}

bool vm_record_is_lost(const struct vm_record *vm)
{
	return vm_record_state(vm) == VM_STATE_OFF && js_flag(vm->files.details, "lost");
}

const char *vm_record_name(const struct vm_record *vm)
{
	return vm->name ?: path_basename(vm->vmx);
}

/* The registry can be newer than what the other host has sent. */
static json_t *encode_foreign(const struct vm_record *vm)
{
	json_t *out = json_deep_copy(vm->foreign);

	if (vm->registration)
		vm_registration_copy_description(vm->registration, out);
	return out;
}

static json_t *encode_unreachable(const struct vm_record *vm)
{
	json_t *out = json_deep_copy(vm->registration);

	json_object_set_new(out, "error", json_sprintf(VM_HOST_DOWN_TEXT, js_string(out, "host")));
	vm_state_put(out, VM_STATE_INACCESSIBLE, VM_REASON_NONE);
	return out;
}

json_t *vm_record_encode(const struct vm_record *vm)
{
	const struct vm_status *status = vm_record_status(vm);
	json_t *out;

	if (is_foreign(vm))
		return encode_foreign(vm);
	if (is_elsewhere(vm))
		return encode_unreachable(vm);
	out = json_pack("{s:o}", "vmx", js_utf8(vm->vmx));
	json_object_update_new(out, json_deep_copy(vm->registration));
	json_object_update_missing_new(out, vm_status_encode(status));
	json_object_update_new(out, json_deep_copy(vm->files.details));
	json_object_del(out, "failure");
	if (!vm_record_is_lost(vm))
		json_object_del(out, "lost");
	vm_state_put(out, vm_record_state(vm), status->reason);
	if (vm->name)
		js_str(out, "name", vm->name);
	if (vm->files.outdated)
		js_bool(out, "stale", true);
	if (status == &vm->remote) {
		js_str(out, "host", vm->remote_host);
		json_object_del(out, "error");
	} else if (status->state) {
		json_object_del(out, "host");
	}
	return out;
}

struct vm_record vm_record_copy(const struct vm_record *vm)
{
	struct vm_record copy = *vm;

	copy.local = vm_status_copy(&vm->local);
	copy.remote = vm_status_copy(&vm->remote);
	json_incref(vm->files.details);
	json_incref(vm->key);
	json_incref(vm->registration);
	json_incref(vm->foreign);
	return copy;
}

void vm_record_free(struct vm_record *vm)
{
	vm_status_free(&vm->local);
	vm_status_free(&vm->remote);
	json_decref(vm->files.details);
	json_decref(vm->key);
	json_decref(vm->registration);
	json_decref(vm->foreign);
	*vm = (struct vm_record){ 0 };
}

void vm_records_free(struct vm_records *list)
{
	for (size_t i = 0; i < list->n; i++)
		vm_record_free(&list->vm[i]);
	mem_free(list->vm);
	*list = (struct vm_records){ 0 };
}
