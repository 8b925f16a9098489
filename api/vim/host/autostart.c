/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The HostAutoStartManager.  Lunette does not wait for heartbeats, and does not suspend VMs when the host stops. */
#include "api/vim/vim.h"

#define NO_TIMEOUT (-1)

static const char *stop_action(const json_t *settings)
{
	return js_is(settings, "stop", "poweroff") ? "powerOff"
	       : js_string(settings, "stop")	   ? "guestShutdown"
						   : "systemDefault";
}

static int64_t stop_delay(const json_t *settings)
{
	return js_number(settings, "stop_timeout") ? (int64_t)js_number(settings, "stop_timeout") : NO_TIMEOUT;
}

GETTER(vim_get_autostart)
{
	const json_t *defaults = vim_query(v, "host.autostart.status", NULL), *a;
	json_t *list = vim_array("AutoStartPowerInfo"), *vms = vim_all_vms(v), *vm;
	const char *id;

	json_object_foreach(vms, id, vm)
		if ((a = json_object_get(vm, "autostart")))
			vim_add(list,
				DATA("AutoStartPowerInfo", REF("key", "VirtualMachine", id),
				     INT("startOrder", js_flag(a, "default_order") ? -1 : (int)js_number(a, "order")),
				     INT("startDelay", js_flag(a, "default_delay") ? -1 : (int)js_number(a, "delay")),
				     STR("waitForHeartbeat", js_flag(a, "default_wait") ? "systemDefault" : "no"),
				     STR("startAction", "powerOn"), INT("stopDelay", stop_delay(a)),
				     STR("stopAction", stop_action(a))));
	return DATA("HostAutoStartManagerConfig",
		    VAL("defaults",
			DATA("AutoStartDefaults", BOOL("enabled", js_flag(defaults, "enabled")),
			     INT("startDelay", js_number(defaults, "delay")), INT("stopDelay", stop_delay(defaults)),
			     BOOL("waitForHeartbeat", false), STR("stopAction", stop_action(defaults)))),
		    VAL("powerInfo", list));
}

/* Converts the members that the defaults and a VM's entry share. */
static int read_common(struct vim_call *v, const json_t *info, json_t *args)
{
	const char *action = vim_arg_text(info, "stopAction") ?: "";

	if (vim_arg_flag(info, "waitForHeartbeat") || vim_arg_is(info, "waitForHeartbeat", "yes"))
		return vim_unsupported(v, "waitForHeartbeat; use startDelay");
	if (vim_arg_number(info, "startDelay", -1) >= 0)
		js_u64(args, "delay", (uint64_t)vim_arg_number(info, "startDelay", 0));
	if (vim_arg_number(info, "stopDelay", -1) > 0)
		js_u64(args, "stop_timeout", (uint64_t)vim_arg_number(info, "stopDelay", 0));
	/* Whatever the host does not stop loses its power with it. */
	if (strcasecmp(action, "guestShutdown") == 0 || strcasecmp(action, "powerOff") == 0 ||
	    strcasecmp(action, "none") == 0)
		js_str(args, "stop", strcasecmp(action, "guestShutdown") == 0 ? "shutdown" : "poweroff");
	else if (*action && strcasecmp(action, "systemDefault") != 0)
		return vim_unsupported(v, "this stopAction; use guestShutdown or powerOff");
	return 0;
}

static int read_vm_entry(struct vim_call *v, const json_t *info, json_t *changes)
{
	json_auto_t *args = json_object();
	struct object vm;
	int r = vim_object_need(v, vim_arg(info, "key"), "VirtualMachine", &vm);

	if (strcasecmp(vim_arg_text(info, "startAction") ?: "", "powerOn") != 0)
		js_bool(args, "disable", true);
	else if (!r)
		r = read_common(v, info, args);
	if (vim_arg_number(info, "startOrder", -1) >= 0)
		js_u64(args, "order", (uint64_t)vim_arg_number(info, "startOrder", 0));
	js_bool(args, "default_wait", vim_arg_is(info, "waitForHeartbeat", "systemDefault"));
	if (!r)
		json_array_append_new(changes, vim_vm_args(vm.data, json_incref(args)));
	return r;
}

int vim_do_autostart(struct vim_call *v)
{
	const json_t *given = vim_arg(v->args, "spec.defaults");
	json_auto_t *defaults = json_object(), *changes = json_array();
	int r = read_common(v, given, defaults);
	json_t *item;

	if (vim_arg(given, "enabled"))
		js_bool(defaults, "enabled", vim_arg_flag(given, "enabled"));
	EACH(item, vim_arg_list(v->args, "spec.powerInfo")) {
		if (!r)
			r = read_vm_entry(v, item, changes);
	}
	if (!r && json_object_size(defaults))
		r = vim_call(v, "host.autostart.set", json_incref(defaults));
	EACH(item, changes) {
		if (!r)
			r = vim_call(v, "autostart", json_incref(item));
	}
	return r;
}
