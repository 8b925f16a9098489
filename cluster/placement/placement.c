/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Starting a VM on the right host, and migrating it to another. */
#include "cluster/private.h"

static int op_start_here(struct vm_call *c)
{
	(void)config_reload_if_stale();
	return vm_run_step(c, "start", json_deep_copy(json_object_get(c->args, "arguments")));
}

static int refuse_start(const json_t *args, struct err *err)
{
	char name[PATH_MAX];

	err_wrap(err, "cannot start %s", vm_shown_name(cluster_state.env, js_string(args, "vm"), name));
	return -err->errnum;
}

/* Other hosts can find a VM only by its path until they have its entry. */
static void refer_to_vm(json_t *args, const char *vmx)
{
	VM_REGISTRY_AUTO struct vm_registry *registry = vm_registry_get(cluster_state.env);
	const struct vm_registration *vm = vm_registry_by_uid(registry, js_string(args, "vm"));

	if (!vm || !vm->shared || registry->n_queued)
		js_str(args, "vm", vmx);
}

static int start_placed(json_t *args, const char *host, json_t *requirements, const struct progress *progress,
			json_t **result, struct err *err)
{
	const struct ledger_request request = { LEDGER_START, js_string(requirements, "vmx"), requirements, host,
						NULL };
	RESERVATION_AUTO json_t *reservation = NULL;
	int r = ledger_reserve(&request, &reservation, err);

	if (r)
		return refuse_start(args, err);
	refer_to_vm(args, request.vmx);
	r = peer_call(js_string(reservation, "host"), "peer.start", json_pack("{s:O}", "arguments", args), progress,
		      result, err);
	if (!r)
		json_object_set(*result, "host", json_object_get(reservation, "host"));
	return r;
}

static void put_home(const json_t *member, const char *vmx, json_t *requirements)
{
	VM_REGISTRY_AUTO struct vm_registry *registry = vm_registry_get(cluster_state.env);
	const struct vm_registration *vm = vm_registry_at(registry, vmx);

	/* Released hosts call the host that was asked "home", so the VM's home host needs another key. */
	js_str(requirements, "home", js_string(member, "host"));
	if (vm && vm->place.home)
		js_str(requirements, "chosen_host", vm->place.home);
}

/* A VM that is not on a shared datastore, or that runs, needs no place. */
int placement_start(const struct vm_env *env, const struct vm_op *op, const json_t *given,
		    const struct progress *progress, json_t **result, struct err *err)
{
	json_auto_t *member = shared_get(&cluster_state.member), *datastores = member ? usable_datastores() : NULL;
	json_auto_t *args = json_deep_copy(given) ?: json_object(), *requirements = NULL;
	const char *host = js_string(given, "host"), *vm = js_string(given, "vm");
	const bool only_resumes = !vm_arg_named(op, "host");
	MEM_AUTO char *vmx = NULL;
	const char *default_net;
	int r = vm_args_check(op, args, err);

	if (!r)
		r = vm_resolve(env, vm, &vmx, err);
	if (r)
		return r;
	json_object_del(args, "host");
	if (vm_is_supervised(env, vmx))
		return vm_op_run(env, op, args, progress, result, err);
	if (!datastore_above(datastores, vmx) || js_string(args, "overlay")) {
		if (host && !is_local_host(host)) {
			r = vm_datastore_check(env, vmx, err);
			if (r)
				return r;
			return err_set(err, ERR_REFUSED,
				       "cannot start the VM on host %s: it is not on a datastore "
				       "of a cluster",
				       host);
		}
		return vm_op_run(env, op, args, progress, result, err);
	}
	default_net = only_resumes ? NULL : "vmx";
	r = vm_run(env, "peer.requirements",
		   json_pack("{s:O, s:s*}", "vm", json_object_get(args, "vm"), "net",
			     js_string(args, "net") ?: default_net),
		   NULL, &requirements, err);
	if (r)
		return refuse_start(args, err);
	if (js_flag(requirements, "running") || (only_resumes && !js_flag(requirements, "suspended")))
		return vm_op_run(env, op, args, progress, result, err);
	put_home(member, vmx, requirements);
	return start_placed(args, host, requirements, progress, result, err);
}

static int prepare_destination(struct vm_call *c, json_t *args)
{
	const char *host = js_string(c->args, "host");
	json_auto_t *report = NULL;
	const int r = peer_call(host, "peer.report", NULL, NULL, &report, c->err);
	json_t *path;
	size_t i;

	json_array_foreach(json_object_get(json_object_get(json_object_get(args, "description"), "needs"), "paths"), i,
			   path)
		if (!r && !datastore_above(json_object_get(report, "datastores"), json_string_value(path)))
			return err_set(c->err, ERR_NOT_FOUND,
				       "the destination does not have the datastore of %s; "
				       "add it there with the same mount point",
				       json_string_value(path));
	if (r)
		return r;
	return peer_call(host, "peer.prepare", json_incref(args), NULL, NULL, c->err);
}

/* The VM's entry in its host's report has the memory that it really uses. */
int placement_reserve(enum ledger_purpose purpose, const char *vmx, const char *from, const char *to,
		      json_t **reservation, struct err *err)
{
	json_auto_t *reports = NULL, *vm = NULL;

	reports_refresh(from);
	reports = shared_get(&cluster_state.reports);
	vm = json_deep_copy(json_object_get(json_object_get(json_object_get(reports, from), "vms"), vmx));
	if (!vm)
		return err_set(err, ERR_BUSY, "the VM no longer runs on host %s; try again", from);
	return ledger_reserve(&(struct ledger_request){ purpose, vmx, vm, to, NULL }, reservation, err);
}

static int check_migration(struct vm_call *c, const json_t *member, const char *host, json_t **reservation)
{
	if (!vm_is_supervised(c->env, c->vmx))
		return 0; /* vm_migrate() says why */
	if (is_local_host(host))
		return err_set(c->err, ERR_INVALID, "the VM already runs there");
	if (json_object_get(c->args, "max_downtime") && js_number(c->args, "max_downtime") - 1 >= 10000)
		return err_set(c->err, ERR_RANGE, "the downtime limit must be 1 to 10000 ms");
	if (json_object_get(c->args, "channels") && js_number(c->args, "channels") - 1 >= 16)
		return err_set(c->err, ERR_RANGE, "the number of channels must be 1 to 16");
	if (js_number(c->args, "channels") > 1 && js_number(c->args, "bandwidth"))
		return err_set(c->err, ERR_INVALID, "a bandwidth limit works with one channel only; omit --channels");
	return placement_reserve(js_flag(c->args, "force") ? LEDGER_FORCED : LEDGER_MIGRATE, c->vmx,
				 js_string(member, "host"), host, reservation, c->err);
}

static int op_migrate(struct vm_call *c)
{
	const char *host = js_string(c->args, "host");
	RESERVATION_AUTO json_t *reservation = NULL;
	json_auto_t *member = NULL;
	int r = member_require(false, &member, c->err);

	if (!r)
		r = check_migration(c, member, host, &reservation);
	if (!r)
		r = vm_migrate(c, prepare_destination);
	if (r) {
		VM_REGISTRY_AUTO struct vm_registry *registry = vm_registry_get(c->env);

		err_wrap(c->err, "cannot migrate %s to %s", vm_registry_name_at(registry, c->vmx) ?: c->vmx, host);
		return r;
	}
	js_str(c->result, "vmx", c->vmx);
	js_str(c->result, "from", js_string(member, "host"));
	js_str(c->result, "host", host);
	if (!js_flag(c->args, "check"))
		hostd_event(cluster_state.hostd, "vm.migrated", c->vmx, "migrated to %s with %llu ms of downtime", host,
			    (unsigned long long)js_number(c->result, "downtime_ms"));
	return 0;
}

static const struct vm_op operations[] = {
	{ .name = "migrate",
	  .summary = "move a running VM to another host (VMotion)",
	  .args = VM_ARGS(VM_TARGET, { "host", VM_ARG_TEXT, VM_ARG_MAIN, "HOST", NULL },
			  { "check", VM_ARG_FLAG, VM_ARG_CHECK, NULL, "only check that the VM can migrate" },
			  { "max_downtime", VM_ARG_NUMBER, VM_ARG_LOCAL, "N",
			    "pause the guest when its remaining memory takes N ms to send (default: 100)" },
			  { "bandwidth", VM_ARG_BYTES, VM_ARG_LOCAL, "SIZE", "bytes per second (default: unlimited)" },
			  { "channels", VM_ARG_NUMBER, VM_ARG_LOCAL, "N",
			    "connections for the memory (default: one per host CPU, at most 4)" },
			  { "timeout", VM_ARG_NUMBER, 0, "SECONDS",
			    "give up after this time (default: 300, and 60 for each GiB of memory)" },
			  { "force", VM_ARG_FLAG, VM_ARG_LOCAL, NULL,
			    "migrate even if that breaks a DRS rule, or a network is down or differs there" }),
	  .flags = VM_OP_CHANGES | VM_OP_API | VM_OP_CONFINED | VM_OP_PROMPT,
	  .lock = VM_LOCK_VM,
	  .run = op_migrate },
	{ .name = "peer.requirements",
	  .args = VM_ARGS(VM_TARGET, VM_ARG("net", VM_ARG_TEXT, 0)),
	  .host = VM_HOST_CALLER,
	  .run = vm_requirements },
	{ .name = "peer.start",
	  .args = VM_ARGS(VM_ARG("arguments", VM_ARG_OBJECT, VM_ARG_REQUIRED)),
	  .flags = PEER_CHANGE,
	  .run = op_start_here },
	{ .name = "peer.prepare",
	  .args = VM_ARGS(VM_TARGET, VM_ARG("description", VM_ARG_OBJECT, VM_ARG_REQUIRED),
			  VM_ARG("check", VM_ARG_FLAG, 0)),
	  .flags = PEER_CHANGE | VM_OP_WRITES,
	  .host = VM_HOST_CALLER,
	  .run = vm_migrate_prepare },
};
VM_REGISTER(operations)
