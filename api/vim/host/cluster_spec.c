/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Translates a ClusterConfigSpec or ClusterConfigSpecEx into one "cluster.reconfigure". */
#include "api/vim/host/cluster.h"

#define RULE_MEMBERS "key status enabled name mandatory userCreated inCompliance ruleUuid "

static int plan_drs(struct vim_call *v, const json_t *drs, json_t *args)
{
	const char *behavior = vim_arg_text(drs, "defaultVmBehavior") ?: "";
	json_t *present;
	int r;

	if (vim_arg(drs, "enabled") && !vim_arg_flag(drs, "enabled"))
		return vim_unsupported(v, "disabling DRS; use the defaultVmBehavior manual");
	if (*behavior && !vim_has_word("manual fullyAutomated", behavior))
		return vim_unsupported(v, "this defaultVmBehavior; use manual or fullyAutomated");
	(void)vim_object_get(v, &v->self, "configuration.drsConfig", &present);
	r = vim_only_as_present(v, drs, present, "defaultVmBehavior");
	if (!r && *behavior && !str_equal(behavior, text_of(vim_arg(present, "defaultVmBehavior"))))
		js_str(args, "drs", str_equal(behavior, "manual") ? "manual" : "automatic");
	return r;
}

static int read_members(struct vim_call *v, const json_t *refs, const char *type, json_t *uids)
{
	json_t *ref;

	EACH(ref, refs) {
		struct object member;
		const int r = vim_object_need(v, ref, type, &member);

		if (r)
			return r;
		json_array_append_new(uids, json_string(js_string(member.data, "uid") ?: ""));
	}
	return 0;
}

static int read_host_rule(struct vim_call *v, const json_t *info, json_t *rule)
{
	const char *on = vim_arg_text(info, "affineHostGroupName") ?: "";
	const char *off = vim_arg_text(info, "antiAffineHostGroupName") ?: "";

	if (*on && *off)
		return vim_unsupported(v, "a rule with both affineHostGroupName and antiAffineHostGroupName; add two");
	js_str(rule, "type", *off ? "avoid" : "run-on");
	js_str(rule, "vm_group", vim_arg_text(info, "vmGroupName") ?: "");
	js_str(rule, "host_group", *off ? off : on);
	return vim_only(v, info, RULE_MEMBERS "vmGroupName affineHostGroupName antiAffineHostGroupName");
}

static int read_rule(struct vim_call *v, const json_t *change, json_t *rule)
{
	const bool removes = js_is(rule, "operation", "remove");
	const json_t *info = vim_arg(change, "info");
	const char *type = js_string(info, "#type") ?: "ClusterRuleInfo";
	int r;

	json_object_set_new(rule, "key", json_integer(vim_arg_number(change, removes ? "removeKey" : "info.key", 0)));
	if (removes)
		return 0;
	/* An edit keeps what it leaves out. */
	if (!vim_arg_flag(info, "enabled") && (vim_arg(info, "enabled") || js_is(rule, "operation", "add")))
		return vim_unsupported(v, "disabled rules; set enabled, or remove the rule");
	js_str(rule, "name", vim_arg_text(info, "name") ?: "");
	if (vim_arg(info, "mandatory") || js_is(rule, "operation", "add"))
		js_bool(rule, "soft", !vim_arg_flag(info, "mandatory"));
	if (str_equal(type, "ClusterVmHostRuleInfo"))
		return read_host_rule(v, info, rule);
	if (!vim_has_word("ClusterAffinityRuleSpec ClusterAntiAffinityRuleSpec", type))
		return vim_unsupported(v, type);
	js_str(rule, "type", str_equal(type, "ClusterAffinityRuleSpec") ? "affinity" : "anti-affinity");
	r = vim_only(v, info, RULE_MEMBERS "vm");
	if (r)
		return r;
	return read_members(v, vim_arg_list(info, "vm"), "VirtualMachine", js_arr(rule, "vms"));
}

static int read_group(struct vim_call *v, const json_t *change, json_t *group)
{
	const bool removes = js_is(group, "operation", "remove");
	const json_t *info = vim_arg(change, "info");
	const bool of_vms = js_is(info, "#type", "ClusterVmGroup");
	int r;

	js_str(group, "name", vim_arg_text(change, removes ? "removeKey" : "info.name") ?: "");
	if (removes)
		return 0;
	if (!of_vms && !js_is(info, "#type", "ClusterHostGroup"))
		return vim_invalid(v, "groupSpec.info");
	js_str(group, "type", of_vms ? "vms" : "hosts");
	r = vim_only(v, info, of_vms ? "name userCreated vm" : "name userCreated host");
	if (r)
		return r;
	return read_members(v, vim_arg_list(info, of_vms ? "vm" : "host"), of_vms ? "VirtualMachine" : "HostSystem",
			    js_arr(group, "uids"));
}

static int read_changes(struct vim_call *v, const json_t *changes, json_t *list,
			int (*read_one)(struct vim_call *v, const json_t *change, json_t *out))
{
	json_t *change;

	EACH(change, changes) {
		json_t *out = js_add(list);
		int r;

		js_str(out, "operation", vim_arg_text(change, "operation") ?: "");
		r = read_one(v, change, out);
		if (r)
			return r;
	}
	return 0;
}

static int check_spec(struct vim_call *v, const json_t *spec)
{
	const char *swap = vim_arg_text(spec, "vmSwapPlacement") ?: "";

	if (!vim_is_clustered(v))
		return vim_unsupported(v, "rules, HA and DRS on a single host; create a cluster");
	if (!vim_arg_flag(v->args, "modify"))
		return vim_unsupported(v, "replacing the whole configuration; set modify");
	if (*swap && !str_equal(swap, "hostLocal"))
		return vim_unsupported(v, "another vmSwapPlacement than hostLocal");
	return vim_only(v, spec, "vmSwapPlacement dasConfig dasVmConfigSpec drsConfig rulesSpec groupSpec");
}

int vim_do_reconfigure_cluster(struct vim_call *v)
{
	const json_t *spec = vim_arg(v->args, "spec");
	json_auto_t *args = json_object();
	int r = check_spec(v, spec);

	if (!r)
		r = plan_drs(v, vim_arg(spec, "drsConfig"), args);
	if (!r)
		r = vim_plan_ha(v, spec, args);
	if (!r)
		r = read_changes(v, vim_arg_list(spec, "groupSpec"), js_arr(args, "groups"), read_group);
	if (!r)
		r = read_changes(v, vim_arg_list(spec, "rulesSpec"), js_arr(args, "rules"), read_rule);
	if (!r)
		r = -v->failed.errnum;
	if (r)
		return r;
	return vim_call(v, "cluster.reconfigure", json_incref(args));
}
