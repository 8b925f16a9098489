/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Translates the HA settings of a cluster's spec.  What is given as it reads is left out. */
#include "api/vim/host/cluster.h"

#define LEVEL_POLICY "ClusterFailoverLevelAdmissionControlPolicy"

struct ha_plan {
	struct vim_call *v;
	json_t *args;	   /* of "cluster.reconfigure" */
	bool is_off;	   /* the spec says so */
	bool protects_new; /* as it will be */
};

static int plan_admission(struct ha_plan *p, const json_t *das)
{
	const int64_t present = (int64_t)js_number(vim_cluster(p->v), "host_failures");
	const json_t *policy = vim_arg(das, "admissionControlPolicy");
	const int64_t of_config = vim_arg_number(das, "failoverLevel", present);
	const int64_t of_policy = vim_arg_number(policy, "failoverLevel", present);
	int64_t failures = of_policy != present ? of_policy : of_config;
	int r;

	if (policy && !js_is(policy, "#type", LEVEL_POLICY))
		return vim_unsupported(p->v, "another admissionControlPolicy than " LEVEL_POLICY);
	r = vim_only(p->v, policy, "failoverLevel");
	if (r)
		return r;
	if (failures < 0)
		return vim_invalid(p->v, "failoverLevel");
	if (vim_arg(das, "admissionControlEnabled"))
		failures = vim_arg_flag(das, "admissionControlEnabled") ? failures ?: 1 : 0;
	if (failures != present)
		js_u64(p->args, "host_failures", (uint64_t)failures);
	return 0;
}

static int plan_default(struct ha_plan *p, const json_t *das)
{
	const char *priority = vim_arg_text(das, "defaultVmSettings.restartPriority") ?: "";
	const bool was_enabled = vim_ha_is_enabled(p->v), protected_new = js_flag(vim_cluster(p->v), "ha_default");
	const bool turns_on = vim_arg_flag(das, "enabled") && !was_enabled;

	if (*priority && !vim_has_word("medium disabled", priority))
		return vim_unsupported(p->v, "another default restartPriority than medium or disabled");
	p->is_off = vim_arg(das, "enabled") && !vim_arg_flag(das, "enabled");
	if (p->is_off)
		p->protects_new = false;
	else if (*priority)
		p->protects_new = str_equal(priority, "medium");
	else
		p->protects_new = protected_new || turns_on;
	if (p->protects_new != protected_new)
		js_bool(p->args, "ha_default", p->protects_new);
	if ((turns_on && p->protects_new) || (p->is_off && was_enabled))
		js_bool(p->args, "ha_all", turns_on);
	return 0;
}

static int plan_cluster(struct ha_plan *p, const json_t *das)
{
	json_t *present;
	int r;

	(void)vim_object_get(p->v, &p->v->self, "configuration.dasConfig", &present);
	r = vim_only_as_present(
		p->v, das, present,
		"enabled failoverLevel admissionControlPolicy admissionControlEnabled defaultVmSettings");
	if (!r)
		r = vim_only_as_present(p->v, vim_arg(das, "defaultVmSettings"), vim_arg(present, "defaultVmSettings"),
					"restartPriority");
	if (!r)
		r = plan_admission(p, das);
	if (!r)
		r = plan_default(p, das);
	return r;
}

/* ---- VMs.  A policy is the arguments of "ha.enable". ---- */

static int read_monitoring(struct vim_call *v, const json_t *given, const json_t *present, json_t *policy)
{
	const char *mode = vim_arg_text(given, "vmMonitoring") ?: "";
	const int64_t silence_s =
		vim_arg_number(given, "failureInterval", json_integer_value(vim_arg(present, "failureInterval")));
	const int64_t restarts = vim_arg_number(given, "maxFailures", 0);
	bool monitors = json_is_true(vim_arg(present, "enabled"));
	const int r = vim_only_as_present(v, given, present,
					  "enabled vmMonitoring clusterSettings failureInterval maxFailures");

	if (r)
		return r;
	if (*mode && !vim_has_word("vmMonitoringOnly vmMonitoringDisabled", mode))
		return vim_unsupported(v, "application monitoring; use the vmMonitoring vmMonitoringOnly");
	if (*mode)
		monitors = str_equal(mode, "vmMonitoringOnly");
	else if (vim_arg(given, "enabled"))
		monitors = vim_arg_flag(given, "enabled");
	if (vim_arg_flag(given, "clusterSettings"))
		monitors = false;
	if (monitors && (silence_s <= 0 || restarts < 0))
		return vim_invalid(v, silence_s <= 0 ? "failureInterval" : "maxFailures");
	js_u64(policy, "agent_timeout", monitors ? (uint64_t)silence_s : 0);
	if (monitors && restarts)
		js_u64(policy, "max_restarts", (uint64_t)restarts);
	return 0;
}

static const char *default_priority(const struct ha_plan *p)
{
	return p->protects_new ? "medium" : "disabled";
}

static int read_policy(struct ha_plan *p, const json_t *settings, const json_t *old, json_t *policy)
{
	json_auto_t *present = vim_ha_settings(old);
	const char *priority = vim_arg_text(settings, "restartPriority") ?: "";
	/* The cluster's own response is the same. */
	const int r = vim_only_as_present(p->v, settings, present,
					  vim_arg_is(settings, "isolationResponse", "none")
						  ? "restartPriority vmToolsMonitoringSettings isolationResponse"
						  : "restartPriority vmToolsMonitoringSettings");

	if (r)
		return r;
	if (!*priority)
		priority = js_string(old, "priority") ?: "disabled";
	else if (str_equal(priority, "clusterRestartPriority"))
		priority = default_priority(p);
	if (!vim_has_word("disabled low medium high", priority))
		return vim_unsupported(p->v, "this restartPriority; use disabled, low, medium or high");
	js_str(policy, "priority", priority);
	return read_monitoring(p->v, vim_arg(settings, "vmToolsMonitoringSettings"),
			       vim_arg(present, "vmToolsMonitoringSettings"), policy);
}

static bool is_present_policy(json_t *policy, const json_t *old)
{
	const char *key;
	json_t *value;

	if (!old)
		return js_is(policy, "priority", "disabled") && !js_number(policy, "agent_timeout");
	json_object_foreach(policy, key, value)
		if (json_is_string(value) ? !js_is(old, key, text_of(value))
					  : js_number(old, key) != js_number(policy, key))
			return false;
	return true;
}

static int plan_policy(struct ha_plan *p, const json_t *vm, json_t *policy)
{
	const json_t *old = json_object_get(vm, "ha");
	const bool protects = !js_is(policy, "priority", "disabled");
	const bool differs_from_all = !protects && js_flag(p->args, "ha_all");

	if (is_present_policy(policy, old) && !differs_from_all)
		return 0;
	if (!protects && js_number(policy, "agent_timeout") && !js_number(old, "agent_timeout"))
		return vim_unsupported(p->v, "vmMonitoring for a VM whose restartPriority is disabled");
	if (protects && p->is_off)
		return vim_unsupported(p->v, "a restartPriority for a VM while dasConfig.enabled is false");
	json_object_set(json_object_get(p->args, "ha") ?: js_obj(p->args, "ha"), js_string(vm, "uid"),
			protects ? policy : json_null());
	return 0;
}

static int plan_vm(struct ha_plan *p, const json_t *change)
{
	const bool removes = vim_arg_is(change, "operation", "remove");
	json_auto_t *policy = json_pack("{s:s, s:i}", "priority", default_priority(p), "agent_timeout", 0);
	struct object vm;
	int r = vim_object_need(p->v, vim_arg(change, removes ? "removeKey" : "info.key"), "VirtualMachine", &vm);

	if (!r && !vim_has_word("add edit remove", vim_arg_text(change, "operation") ?: ""))
		r = vim_invalid(p->v, "dasVmConfigSpec.operation");
	if (!r)
		r = vim_only(p->v, vim_arg(change, "info"), "key dasSettings");
	if (!r && !removes)
		r = read_policy(p, vim_arg(change, "info.dasSettings"), json_object_get(vm.data, "ha"), policy);
	if (r)
		return r;
	return plan_policy(p, vm.data, policy);
}

int vim_plan_ha(struct vim_call *v, const json_t *spec, json_t *args)
{
	struct ha_plan p = { .v = v, .args = args };
	int r = plan_cluster(&p, vim_arg(spec, "dasConfig"));
	json_t *change;

	EACH(change, vim_arg_list(spec, "dasVmConfigSpec"))
		if (!r)
			r = plan_vm(&p, change);
	return r;
}
