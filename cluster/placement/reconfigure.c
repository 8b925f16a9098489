/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Changes the cluster's options, its rules and the HA of its VMs in one write, as vSphere clients expect. */
#include "cluster/changes.h"

struct reconfiguration {
	json_t *protection; /* by a VM's ID: the arguments of "ha.enable", or null for none */
	json_t *policies;   /* the same after the checks: what is stored */
	const char *host;   /* this one */
};

static int change_options(struct vm_call *c, json_t *config)
{
	static const char *const names[] = { "host_failures", "ha_default", "drs" };
	json_auto_t *args = json_object(), *result = json_object();
	struct vm_call step = { .env = c->env, .args = args, .result = result, .err = c->err };

	for (size_t i = 0; i < ARRAY_LEN(names); i++)
		json_object_set(args, names[i], json_object_get(c->args, names[i]));
	return cluster_change_settings(&step, config);
}

static int store_policies(struct vm_call *c, json_t *config, const struct reconfiguration *x)
{
	VM_REGISTRY_AUTO struct vm_registry *registry = vm_registry_decode(config, x->host);
	const char *uid;
	json_t *policy;

	json_object_foreach(x->policies, uid, policy) {
		const struct vm_registration *found;
		const int r = vm_registry_require(registry, uid, &found, c->err);
		struct vm_registration vm;

		if (r)
			return r;
		vm = *found;
		vm.ha = json_is_null(policy) ? NULL : policy;
		vm_registry_store(registry, &vm);
	}
	return 0;
}

static int apply(struct vm_call *c, json_t *config, void *reconfiguration)
{
	int r = change_options(c, config);

	if (!r)
		r = rules_reconfigure(c, config);
	if (!r)
		r = store_policies(c, config, reconfiguration);
	return r;
}

/* What is said about one VM overrides "ha_all". */
static int list_protection(struct vm_call *c, json_t *protection)
{
	VM_REGISTRY_AUTO struct vm_registry *registry = vm_registry_get(c->env);
	const json_t *all = json_object_get(c->args, "ha_all");
	const char *given;
	json_t *args;

	VM_REGISTRY_FOREACH(registry, vm) {
		if (json_is_true(all) && vm->shared && !vm->ha)
			js_obj(protection, vm->uid);
		else if (json_is_false(all) && vm->ha)
			json_object_set_new(protection, vm->uid, json_null());
	}
	json_object_foreach(json_object_get(c->args, "ha"), given, args) {
		const struct vm_registration *vm;
		const int r = vm_registry_require(registry, given, &vm, c->err);

		if (r)
			return r;
		if (!json_is_object(args) && !json_is_null(args))
			return err_set(c->err, ERR_INVALID, "the HA settings of %s must be an object or null",
				       vm->name);
		json_object_set_new(protection, vm->uid, json_deep_copy(args));
	}
	return 0;
}

static int check_vm(struct vm_call *c, struct model *m, const char *uid, json_t *args, json_t *policies)
{
	json_auto_t *result = json_object();
	struct vm_call step = { .env = c->env, .args = args, .result = result, .err = c->err, .store = c->store };
	const struct vm_registration *vm;
	int r = vm_registry_require(m->registry, uid, &vm, c->err);

	if (r)
		return r;
	step.vmx = vm->vmx;
	js_str(args, "vm", uid);
	r = vm_args_check(vm_op_named("ha.enable"), args, c->err);
	if (!r && vm->elsewhere)
		r = err_set(c->err, ERR_REFUSED, "cannot enable HA: only host %s has it; move it to a datastore",
			    vm->host);
	if (!r)
		r = ha_check_protection(&step, m);
	if (r)
		err_wrap(c->err, "%s", vm->name);
	json_object_set(policies, uid, json_object_get(result, "ha"));
	return r;
}

/* Admission control counts with the options that are to be, and without the VMs that lose their protection. */
static void suppose(struct model *m, json_t *config, json_t *protection)
{
	json_t *member = json_copy(m->member), *args;
	const char *uid;

	json_object_set(member, "former", json_object_get(member, "config")); /* owns the model's strings */
	json_object_set(member, "config", config);
	json_decref(m->member);
	m->member = member;
	json_object_foreach(protection, uid, args) {
		const struct vm_registration *vm = vm_registry_by_uid(m->registry, uid);
		const int running = vm && vm->shared && json_is_null(args) ? model_find(m, vm->vmx) : -1;

		if (running >= 0)
			m->in.vms[running].is_protected = false;
	}
}

static int check_protection(struct vm_call *c, json_t *config, struct reconfiguration *x)
{
	MODEL_AUTO struct model m = { 0 };
	int r = model_load_fresh(&m, NULL, c->err);
	const char *uid;
	json_t *args;

	if (r)
		return r;
	suppose(&m, config, x->protection);
	json_object_foreach(x->protection, uid, args) {
		if (json_is_null(args))
			json_object_set(x->policies, uid, args);
		else if (!r)
			r = check_vm(c, &m, uid, args, x->policies);
	}
	json_object_foreach(x->protection, uid, args) {
		struct vm_call step = { .env = c->env, .err = c->err };

		if (r || json_is_null(args))
			continue;
		step.vmx = vm_registry_by_uid(m.registry, uid)->vmx;
		r = ha_prepare_protection(&step, &m);
	}
	return r;
}

static int op_reconfigure(struct vm_call *c)
{
	json_auto_t *member = NULL, *trial = NULL, *protection = json_object(), *policies = json_object();
	struct reconfiguration x = { protection, policies, NULL };
	int r = member_require(true, &member, c->err);

	if (r)
		return r;
	x.host = js_string(member, "host");
	trial = json_deep_copy(json_object_get(member, "config"));
	r = apply(c, trial, &x);
	if (!r)
		r = list_protection(c, protection);
	if (r)
		return r;
	if (json_object_size(protection))
		r = check_protection(c, trial, &x);
	else if (json_equal(trial, json_object_get(member, "config")))
		return 0;
	if (r)
		return r;
	return config_edit_settings(c, VM_QUORUM_REQUIRED, apply, &x);
}

static const struct vm_op operations[] = {
	{ .name = "cluster.reconfigure",
	  .args = VM_ARGS(VM_ARG("host_failures", VM_ARG_NUMBER, 0), VM_ARG("ha_default", VM_ARG_BOOLEAN, 0),
			  { "drs", VM_ARG_CHOICE, 0, "manual|automatic", NULL }, VM_ARG("rules", VM_ARG_ARRAY, 0),
			  VM_ARG("groups", VM_ARG_ARRAY, 0), VM_ARG("ha_all", VM_ARG_BOOLEAN, 0),
			  VM_ARG("ha", VM_ARG_OBJECT, 0)),
	  .flags = VM_OP_CHANGES | VM_OP_API,
	  .run = op_reconfigure },
};
VM_REGISTER(operations)
