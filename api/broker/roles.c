/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* What each role may do and see.  Whoever is limited to some VMs has the "role" operator. */
#include <fnmatch.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "api/broker/rights.h"

#define LISTING_OPERATIONS "@(status|list|watch|task.list)"
#define POWER_OPERATIONS "@(start|stop|reset|reboot|resume|batch?(.list)|schedule.*|task.cancel)"
#define POWER_METHODS "@(PowerOnVM_Task|PowerOffVM_Task|ResetVM_Task|ShutdownGuest|RebootGuest)"

static const char *role_of(const struct channel *c)
{
	if (js_flag(c->identity, "metrics_only"))
		return "metrics";
	if (js_flag(c->identity, "owner"))
		return "owner";
	return js_flag(c->identity, "power_only") ? "power" : js_string(c->identity, "role");
}

int require_admin(struct channel *c)
{
	if (js_is(c->identity, "role", "admin"))
		return 0;
	return err_set(&c->err, ERR_NOT_PERMITTED, "this needs the administrator role; your role is %s", role_of(c));
}

int roles_check_command(struct channel *c, const char *command)
{
	if (!js_flag(c->identity, "metrics_only") ||
	    (str_equal(command, "call") && js_is(c->args, "operation", "metrics")))
		return 0;
	return err_set(&c->err, ERR_NOT_PERMITTED, "this token reads only /metrics; use one with another role");
}

int roles_check_method(struct channel *c)
{
	const char *method = js_string(c->args, "method") ?: "";

	if (js_flag(c->identity, "power_only") && fnmatch(POWER_METHODS, method, FNM_EXTMATCH) == 0)
		return 0;
	if (js_flag(c->identity, "owner") && owner_has_method(method))
		return 0;
	return require_admin(c);
}

/* The user must have one of these, also on the operation's VM. */
static unsigned rights_needed(const struct vm_op *op)
{
	if (!(op->flags & VM_OP_OPERATOR))
		return 0;
	if (fnmatch(LISTING_OPERATIONS, op->name, FNM_EXTMATCH) == 0)
		return RIGHTS_ANY;
	if (fnmatch(POWER_OPERATIONS, op->name, FNM_EXTMATCH) == 0)
		return RIGHT_POWER;
	return op == vm_op_named("history") ? RIGHT_READ : RIGHT_OPERATE;
}

bool roles_allow_operator(const struct channel *c, const struct vm_op *op)
{
	if (js_flag(c->identity, "metrics_only"))
		return op == vm_op_named("metrics");
	if (!js_is(c->identity, "role", "operator") && !json_object_get(c->identity, "grants"))
		return op->flags & VM_OP_OPERATOR;
	return rights_needed(op) == RIGHTS_ANY || rights_needed(op) & rights_anywhere(c->identity);
}

/* An operator names a VM only by its registered name or its ID, and chooses no host. */
static int check_operator(struct channel *c, const struct vm_op *op, json_t *args)
{
	static const char *const refused[] = { "host", "datastore", "dirs" };
	VM_REGISTRY_AUTO struct vm_registry *registry = vm_registry_get(hostd_env(c->h));

	if (!roles_allow_operator(c, op) || js_flag(args, "config") ||
	    (op == vm_op_named("log") && !js_flag(args, "serial")))
		return require_admin(c);
	for (size_t i = 0; i < ARRAY_LEN(refused); i++)
		if (json_object_get(args, refused[i]))
			return require_admin(c);
	if (op == vm_op_named("task.cancel"))
		return owner_check(c, op, args);
	/* The VMs of the account can change between two calls. */
	if (vm_arg_named(op, "complete"))
		js_bool(args, "complete", true);
	if (!vm_arg_named(op, "vm"))
		return 0;
	return rights_admit_vm(c, registry, json_object_get(args, "vm"), rights_needed(op));
}

int roles_check(struct channel *c, const struct vm_op *op, json_t *args)
{
	const bool is_limited = js_is(c->identity, "role", "operator");

	if (!is_limited && !(op->flags & (VM_OP_CHANGES | VM_OP_ADMIN)))
		return 0;
	if (js_flag(c->identity, "owner") && owner_has_operation(op))
		return owner_check(c, op, args);
	if (is_limited || json_object_get(c->identity, "grants"))
		return check_operator(c, op, args);
	return require_admin(c);
}

/* A definition describes an OVF property, but its default is a value. */
static json_t *public_value(const char *key, json_t *value)
{
	json_auto_t *definition = NULL;
	json_t *shown;
	char *text;

	if (!json_string_length(value) || hv_key_is_public(key) || strcasecmp(key, SNAP_OVF_TRANSPORT) == 0)
		return json_incref(value);
	if (strncasecmp(key, SNAP_OVF_DEFINITION, strlen(SNAP_OVF_DEFINITION)) == 0)
		definition = json_loads(json_string_value(value), 0, NULL);
	json_object_del(definition, "default");
	text = json_dumps(definition, JSON_COMPACT);
	shown = json_string(text ?: SNAP_HIDDEN);
	free(text);
	return shown;
}

/* Replaces the .vmx settings in the member @name, which the inventory may share.  Whoever may clone the VM
 * could read in the copy what its guest reads. */
static void hide_settings(json_t *owner, const char *name, bool may_clone)
{
	json_t *settings = json_object_get(owner, name), *shown, *value;
	const char *key;

	if (!json_is_object(settings))
		return;
	shown = json_object();
	json_object_foreach(settings, key, value)
		json_object_set_new(shown, key,
				    may_clone && owner_may_set(key) ? json_incref(value) : public_value(key, value));
	json_object_set_new(owner, name, shown);
}

/* An object with the member "private" can quote a guest. */
static void hide_private(json_t *value, bool may_clone)
{
	static const char hidden[] = "the details need the administrator role";
	const char *key;
	json_t *member;
	size_t i;

	if (js_flag(value, "private")) {
		member = json_object_get(value, "error");
		json_string_set(json_object_get(member, "desc") ?: member, hidden);
		json_string_set(json_object_get(value, "note"), hidden);
		json_object_clear(json_object_get(value, "result"));
	}
	hide_settings(value, "config", may_clone);
	hide_settings(value, "guestinfo", may_clone);
	json_array_foreach(value, i, member)
		hide_private(member, may_clone);
	json_object_foreach(value, key, member)
		hide_private(member, may_clone);
}

void roles_filter(struct channel *c, const struct vm_op *op, const json_t *args)
{
	VM_REGISTRY_AUTO struct vm_registry *registry = NULL;

	if (js_is(c->identity, "role", "admin"))
		return;
	if (js_is(c->identity, "role", "operator"))
		visible_filter(c, op, args);
	if (js_flag(c->identity, "owner"))
		registry = vm_registry_get(hostd_env(c->h));
	hide_private(c->result, rights_on_vm(c->identity, registry, vm_registry_find(registry, js_string(args, "vm"))) &
					RIGHT_CLONE);
}
