/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The commands of High Availability, and the restart of a VM on the host that was chosen for it. */
#include "cluster/changes.h"

#define LOCK_ATTEMPTS 4u
#define MIN_AGENT_TIMEOUT_S 30u /* the agent is asked every 15 seconds */

/* A mapped LUN or memory that is lacking may still appear.  Fails with -ENOLINK, for which HA waits. */
static int check_resources(struct vm_call *c)
{
	MACHINE_AUTO struct hv_machine *m = NULL;
	FD_AUTO int claim = -1;
	struct err why;

	if (hv_machine_load(c->vmx, c->store, &m, NULL))
		return 0;
	if (vm_fencing_check(c->env->control_dirs, m, &why) == -ENOENT || vm_admit(c->env, m, &claim, &why) == -EPERM)
		return err_set(c->err, ERR_PATH_LOST, "%s", why.msg);
	return 0;
}

/* An administrator may have powered the VM off since.  The supervisor checks that last, under the VM's lock. */
static int op_restart(struct vm_call *c)
{
	struct err why;
	int r = vm_requirements(c);

	if (r || !js_flag(c->result, "failed"))
		return r;
	r = check_resources(c);
	if (r)
		return r;
	/* A command that only looks at the VM holds its lock for a moment, and must not use up a restart. */
	for (unsigned attempt = 1;; attempt++) {
		r = vm_run(c->env, "start",
			   json_pack("{s:s, s:s, s:b, s:b}", "vm", c->vmx, "net", js_string(c->result, "net"),
				     "lenient", true, "restart", true),
			   c->progress, NULL, &why);
		/* The VM may have been powered off, or be locked by a backup or another start.  HA checks it again. */
		if (!r || ((r == -EPERM || r == -EBUSY) && !vm_requirements(c) && !js_flag(c->result, "failed")))
			return 0;
		if (r != -EBUSY || attempt == LOCK_ATTEMPTS)
			break;
	}
	*c->err = why;
	return r;
}

static int not_in_inventory(struct vm_call *c)
{
	return err_set(c->err, ERR_NOT_FOUND,
		       "%s is not in the cluster's inventory; put it on a datastore and use 'hv register'", c->vmx);
}

static int store_protection(struct vm_call *c, struct vm_registry *registry, void *ha)
{
	const struct vm_registration *found = vm_registry_at(registry, c->vmx);
	json_auto_t *copy = json_deep_copy(ha);
	struct vm_registration vm;

	if (!found)
		return not_in_inventory(c);
	vm = *found;
	vm.ha = copy;
	vm_registry_store(registry, &vm);
	js_str(c->result, "vmx", c->vmx);
	return 0;
}

static int admit(struct model *m, int running, struct err *err)
{
	json_auto_t *before = admission_risks(m);

	m->in.vms[running].is_protected = true;
	return admission_check(m, before, err);
}

/* A copy of a running VM, or one that crashed long ago, is still marked as on.  Protecting it must not start it. */
static int keep_off(struct vm_call *c)
{
	json_auto_t *reports = reports_live();
	const char *reader = report_reader(reports, c->vmx);
	int r;

	if (!reader)
		return err_set(c->err, ERR_GONE, "no host can reach the datastore of %s; see 'hv datastore list'",
			       c->vmx);
	r = peer_call(reader, "stop.record", json_pack("{s:s}", "vm", c->vmx), NULL, NULL, c->err);
	return r == -EBUSY ? 0 : r; /* it is being started */
}

static int op_fencing(struct vm_call *c)
{
	struct hv_machine *m;
	struct err why;
	int r = hv_machine_load(c->vmx, c->store, &m, c->err);

	if (r)
		return r;
	for (size_t i = 0; i < m->n_drives && !r; i++)
		if (m->drives[i].kind == HV_DRIVE_DISK)
			r = vm_datastore_require(c->env, m->drives[i].path, c->err);
	if (!r && vm_fencing_check(c->env->control_dirs, m, &why) == -EPERM)
		json_object_set_new(c->result, "problem", js_utf8(why.msg));
	hv_machine_free(m);
	return r;
}

/* Only some hosts may have the LUN or share.  One that gives no answer checks again before it restarts the VM. */
static int check_fencing(struct vm_call *c)
{
	json_auto_t *calls = peer_ask_all("peer.fencing", json_pack("{s:s}", "vm", c->vmx));
	json_t *call;
	size_t i;

	json_array_foreach(calls, i, call) {
		const char *problem = js_string(json_object_get(call, "result"), "problem");

		if (problem)
			return err_set(c->err, ERR_REFUSED, "cannot enable HA: %s; copy that disk to a datastore",
				       problem);
	}
	return 0;
}

static const json_t *reported_vm(json_t *reports, const char *vmx)
{
	return json_object_get(json_object_get(json_object_get(reports, report_owner(reports, vmx)), "vms"), vmx);
}

static bool is_unmonitored(const json_t *ha, const json_t *running)
{
	return js_number(ha, "agent_timeout") && js_flag(running, "unmonitored");
}

int ha_check_protection(struct vm_call *c, struct model *m)
{
	const struct vm_registration *entry = vm_registry_at(m->registry, c->vmx);
	json_t *ha = js_obj(c->result, "ha");
	const int running = model_find(m, c->vmx);
	int r;

	if (!entry)
		return not_in_inventory(c);
	if (!entry->shared)
		return err_set(c->err, ERR_NOT_FOUND,
			       "cannot enable HA: only one host has %s; put it on a datastore with 'hv move'",
			       entry->name);
	json_object_update_new(ha, vm_ha_default_policy());
	json_object_update_existing(ha, entry->ha);
	json_object_update_existing(ha, (json_t *)c->args);
	if (!js_number(ha, "max_restarts"))
		return err_set(c->err, ERR_RANGE, "the restart limit must be at least 1; use 'hv ha disable' for none");
	if (js_number(ha, "agent_timeout") && js_number(ha, "agent_timeout") < MIN_AGENT_TIMEOUT_S)
		return err_set(c->err, ERR_RANGE, "the agent timeout must be 0, or at least %u seconds",
			       MIN_AGENT_TIMEOUT_S);
	r = check_fencing(c);
	if (!r && !entry->ha && running >= 0)
		r = admit(m, running, c->err);
	return r;
}

int ha_prepare_protection(struct vm_call *c, const struct model *m)
{
	return vm_registry_at(m->registry, c->vmx)->ha || model_find(m, c->vmx) >= 0 ? 0 : keep_off(c);
}

static int op_enable(struct vm_call *c)
{
	MODEL_AUTO struct model m = { 0 };
	int r = model_load_fresh(&m, NULL, c->err);
	json_auto_t *reports = reports_live();
	json_t *ha;

	if (!r)
		r = ha_check_protection(c, &m);
	if (!r)
		r = ha_prepare_protection(c, &m);
	if (r)
		return r;
	ha = json_object_get(c->result, "ha");
	if (is_unmonitored(ha, reported_vm(reports, c->vmx)))
		vm_warn(c, "the guest is not monitored until it runs VMware Tools or qemu-guest-agent");
	return vm_registry_edit(c, store_protection, ha);
}

static int op_disable(struct vm_call *c)
{
	json_auto_t *member = NULL;
	const int r = member_require(true, &member, c->err);

	return r ? r : vm_registry_edit(c, store_protection, NULL);
}

static int op_history(struct vm_call *c)
{
	json_object_update_new(c->result, ha_history());
	return 0;
}

/* HA leaves a VM alone that a host still has, so it says here why that one does not run. */
static json_t *problem_of(const json_t *ha, const json_t *record, const json_t *running, bool has_history)
{
	const enum vm_reason reason = vm_reason_of(running);

	if (vm_reason_is_fault(reason))
		return json_string(vm_reason_text(reason));
	if (has_history && !js_string(record, "problem") && is_unmonitored(ha, running))
		return json_string("not monitored: no VMware Tools or guest agent");
	return json_string(has_history ? js_string(record, "problem") : "no coordinator is watching it");
}

static void describe(json_t *row, const struct vm_registration *vm, json_t *reports, const json_t *records)
{
	const json_t *record = vm->shared ? json_object_get(records, vm->vmx) : NULL;
	const bool has_history = json_object_size(records) || coordinator_is_seen();

	js_str(row, "vm", vm->name);
	js_str(row, "vmx", vm->vmx);
	js_str(row, "uid", vm->uid);
	json_object_set_new(row, "host", json_string(vm->host ?: report_owner(reports, vm->vmx)));
	js_u64(row, "restarts", js_number(record, "restarts"));
	if (vm->shared)
		json_object_set_new(row, "problem",
				    problem_of(vm->ha, record, reported_vm(reports, vm->vmx), has_history));
	else
		js_str(row, "problem", "suspended: the VM is not on a datastore");
	json_object_update(row, vm->ha);
}

static int op_status(struct vm_call *c)
{
	VM_REGISTRY_AUTO struct vm_registry *registry = vm_registry_get(c->env);
	json_auto_t *calls = peer_ask_all("peer.ha-state", NULL), *records = json_object(), *member = NULL,
		    *reports = NULL;
	json_t *list = js_arr(c->result, "vms"), *entry;
	const int r = member_require(false, &member, c->err);
	size_t i;

	if (r)
		return r;
	admission_warn(c);
	reports = reports_live();
	json_array_foreach(calls, i, entry)
		json_object_update(records, json_object_get(entry, "result"));
	VM_REGISTRY_FOREACH(registry, vm)
		if (vm->ha)
			describe(js_add(list), vm, reports, records);
	return 0;
}

#define MONITORING                                                                                              \
	{ "restart_on_panic", VM_ARG_BOOLEAN, 0, "on|off", "also restart a guest that panics (default: off)" }, \
		{ "agent_timeout", VM_ARG_NUMBER, 0, "SECONDS",                                                 \
		  "also restart a guest without I/O whose Tools or agent are silent this long (default: never)" }

static const struct vm_op operations[] = {
	{ .name = "ha.enable",
	  .summary = "restart a VM when it or its host fails",
	  .args = VM_ARGS(VM_TARGET,
			  { "priority", VM_ARG_CHOICE, 0, "low|medium|high", "order of restarts (default: medium)" },
			  { "max_restarts", VM_ARG_NUMBER, 0, "N",
			    "give up after N restarts that did not last 10 minutes (default: 5)" },
			  MONITORING),
	  .flags = VM_OP_CHANGES | VM_OP_API | VM_OP_CONFINED | VM_OP_OFFLINE,
	  .host = VM_HOST_CALLER,
	  .run = op_enable },
	{ .name = "ha.disable",
	  .summary = "turn off HA restarts for a VM",
	  .args = VM_ARGS(VM_TARGET),
	  .flags = VM_OP_CHANGES | VM_OP_API | VM_OP_OFFLINE,
	  .host = VM_HOST_CALLER,
	  .run = op_disable },
	{ .name = "ha.status",
	  .summary = "list the protected VMs",
	  .flags = VM_OP_API,
	  .output = "vms: VM=vm HOST=host PRIORITY=priority RESTARTS=restarts LIMIT=max_restarts "
		    "ON-PANIC=restart_on_panic AGENT-TIMEOUT=agent_timeout PROBLEM=problem",
	  .run = op_status },
	{ .name = "peer.ha-state", .run = op_history },
	{ .name = "peer.fencing", .args = VM_ARGS(VM_TARGET), .host = VM_HOST_CALLER, .run = op_fencing },
	{ .name = "peer.end-failed",
	  .args = VM_ARGS(VM_TARGET, MONITORING),
	  .flags = PEER_CHANGE | VM_OP_RUNTIME,
	  .host = VM_HOST_CALLER,
	  .run = vm_end_failed_guest },
	{ .name = "peer.restart",
	  .args = VM_ARGS(VM_TARGET),
	  .flags = PEER_CHANGE,
	  .host = VM_HOST_CALLER,
	  .run = op_restart },
};
VM_REGISTER(operations)
