/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Which VMs start with the host, and how they stop with it. */
#include "vmops/private.h"

#define MAX_DELAY_S 3600u
#define DEFAULT_ORDER 100

static int set_autostart(struct vm_call *c)
{
	VM_REGISTRY_AUTO struct vm_registry *registry = vm_registry_get(c->env);
	const struct vm_registration *vm = vm_registry_at(registry, c->vmx);
	json_t *autostart;

	if (!vm)
		return inventory_refuse_unregistered(c);
	if (js_flag(c->args, "disable"))
		return vm_registry_set_autostart(c, vm->uid, NULL);
	autostart = js_obj(c->result, "autostart");
	js_u64(autostart, "order", DEFAULT_ORDER);
	js_u64(autostart, "delay", 0);
	js_bool(autostart, "default_order", true);
	js_bool(autostart, "default_delay", true);
	/* The vSphere API, which always sends this argument, gives a complete entry. */
	if (vm->autostart && !json_object_get(c->args, "default_wait")) {
		json_object_clear(autostart);
		json_object_update_new(autostart, json_deep_copy(vm->autostart));
	}
	json_object_update_new(autostart, json_deep_copy(c->args));
	if (json_object_get(c->args, "order"))
		js_bool(autostart, "default_order", false);
	if (json_object_get(c->args, "delay"))
		js_bool(autostart, "default_delay", false);
	if (!js_number(autostart, "stop_timeout"))
		json_object_del(autostart, "stop_timeout");
	json_object_del(autostart, "vm");
	json_object_del(autostart, "disable");
	return vm_registry_set_autostart(c, vm->uid, autostart);
}

static int set_defaults(struct vm_call *c, struct vm_host_settings *state)
{
	json_t *given = json_deep_copy(c->args);

	json_object_del(given, "host");
	return json_object_update_new(vm_host_settings_object(state, &state->autostart), given)
		       ? err_set(c->err, ERR_NOMEM, "autostart")
		       : 0;
}

static int op_set(struct vm_call *c)
{
	if (js_number(c->args, "delay") > MAX_DELAY_S)
		return err_set(c->err, ERR_RANGE, "the autostart delay is at most %u seconds", MAX_DELAY_S);
	if (js_number(c->args, "stop_timeout") > MAX_DELAY_S ||
	    (!c->vmx && json_object_get(c->args, "stop_timeout") && !js_number(c->args, "stop_timeout")))
		return err_set(c->err, ERR_RANGE, "the time for a shutdown must be from 1 to %u seconds", MAX_DELAY_S);
	return c->vmx ? set_autostart(c) : vm_host_settings_edit(c, set_defaults);
}

static int op_status(struct vm_call *c)
{
	CODEC_AUTO struct vm_host_settings state = vm_host_settings(c->env);

	js_bool(c->result, "enabled", true);
	js_u64(c->result, "delay", 0);
	js_str(c->result, "stop", "shutdown");
	json_object_update(c->result, state.autostart);
	return 0;
}

json_t *vm_autostart_of(const struct vm_host_settings *state, const struct vm_registration *vm)
{
	json_t *own = vm ? vm->autostart : NULL;
	json_t *merged = json_deep_copy(state->autostart) ?: json_object();

	if (!own || json_is_false(json_object_get(merged, "enabled"))) {
		json_decref(merged);
		return NULL;
	}
	if (!js_flag(own, "default_delay"))
		json_object_del(merged, "delay");
	json_object_set(merged, "stop", json_object_get(own, "stop"));
	json_object_set(merged, "stop_timeout", json_object_get(own, "stop_timeout"));
	json_object_update_missing(merged, own);
	return merged;
}

#define STOP_ARGS                                                        \
	{ "stop", VM_ARG_CHOICE, 0, "shutdown|poweroff",                 \
	  "what happens when the host shuts down (default: shutdown)" }, \
		{ "stop_timeout", VM_ARG_NUMBER, 0, "SECONDS",           \
		  "time for the guest to shut down then (default: that of all VMs)" }

static const struct vm_op operations[] = {
	{ .name = "autostart",
	  .summary = "start a registered VM when the host boots",
	  .args = VM_ARGS(
		  VM_TARGET, { "order", VM_ARG_NUMBER, 0, "N", "lower numbers start first (default: 100)" },
		  { "delay", VM_ARG_NUMBER, 0, "SECONDS", "wait this long before starting the next VM (default: 0)" },
		  STOP_ARGS, VM_ARG("default_wait", VM_ARG_FLAG, 0),
		  { "disable", VM_ARG_FLAG, 0, NULL, "do not start the VM at boot" }),
	  .flags = VM_OP_CHANGES | VM_OP_STANDALONE | VM_OP_API | VM_OP_CONFINED | VM_OP_OFFLINE,
	  .host = VM_HOST_CALLER,
	  .run = op_set },
	{ .name = "host.autostart.set",
	  .summary = "change the defaults of the VMs that start with this host",
	  .args = VM_ARGS(
		  { "enabled", VM_ARG_BOOLEAN, 0, "on|off", "whether any of them starts (default: on)" },
		  { "delay", VM_ARG_NUMBER, 0, "SECONDS", "wait this long before starting the next VM (default: 0)" },
		  STOP_ARGS, VM_HOST_OPTION),
	  .flags = VM_OP_CHANGES | VM_OP_STANDALONE | VM_OP_API,
	  .host = VM_HOST_NAMED,
	  .run = op_set },
	{ .name = "host.autostart.status",
	  .summary = "show the autostart defaults of this host",
	  .args = VM_ARGS(VM_HOST_OPTION),
	  .flags = VM_OP_STANDALONE | VM_OP_API,
	  .host = VM_HOST_NAMED,
	  .output = "Enabled=enabled Delay=delay Stop=stop Stop timeout=stop_timeout",
	  .run = op_status },
};
VM_REGISTER(operations)
