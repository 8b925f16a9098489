/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Describes the cluster's rules, HA and DRS. */
#include "api/vim/host/cluster.h"

/* vSphere's defaults, which clients send for what they do not set. */
#define FAILURE_INTERVAL_S 30
#define MIN_UPTIME_S 120
#define MAX_FAILURES 3
#define NOT_SET (-1)

static json_t *monitoring_settings(const json_t *policy)
{
	const uint64_t silence_s = js_number(policy, "agent_timeout");

	return DATA("ClusterVmToolsMonitoringSettings", BOOL("enabled", silence_s),
		    STR("vmMonitoring", silence_s ? "vmMonitoringOnly" : "vmMonitoringDisabled"),
		    BOOL("clusterSettings", !silence_s), INT("failureInterval", silence_s ?: FAILURE_INTERVAL_S),
		    INT("minUpTime", MIN_UPTIME_S),
		    INT("maxFailures", silence_s ? js_number(policy, "max_restarts") : MAX_FAILURES),
		    INT("maxFailureWindow", NOT_SET));
}

json_t *vim_ha_settings(const json_t *policy)
{
	return DATA("ClusterDasVmSettings", STR("restartPriority", js_string(policy, "priority") ?: "disabled"),
		    INT("restartPriorityTimeout", NOT_SET), STR("isolationResponse", "clusterIsolationResponse"),
		    VAL("vmToolsMonitoringSettings", monitoring_settings(policy)),
		    VAL("vmComponentProtectionSettings",
			DATA("ClusterVmComponentProtectionSettings", STR("vmStorageProtectionForAPD", "clusterDefault"),
			     BOOL("enableAPDTimeoutForHosts", true), INT("vmTerminateDelayForAPDSec", NOT_SET),
			     STR("vmReactionOnAPDCleared", "useClusterDefault"),
			     STR("vmStorageProtectionForPDL", "clusterDefault"))));
}

/* Each VM has its own settings, because the default applies only when it is added. */
static json_t *list_ha_settings(struct vim_call *v)
{
	json_t *list = vim_array("ClusterDasVmConfigInfo"), *vms = vim_all_vms(v), *vm;
	const char *id;

	json_object_foreach(vms, id, vm)
		vim_add(list, DATA("ClusterDasVmConfigInfo", REF("key", "VirtualMachine", id),
				   VAL("dasSettings", vim_ha_settings(json_object_get(vm, "ha")))));
	return list;
}

bool vim_ha_is_enabled(struct vim_call *v)
{
	json_t *vms = vim_all_vms(v), *vm;
	const char *id;

	json_object_foreach(vms, id, vm)
		if (json_object_get(vm, "ha"))
			return true;
	return js_flag(vim_cluster(v), "ha_default");
}

static json_t *describe_ha(struct vim_call *v)
{
	const json_t *cluster = vim_cluster(v);
	const uint64_t failures = js_number(cluster, "host_failures");

	return DATA("ClusterDasConfigInfo", BOOL("enabled", vim_ha_is_enabled(v)),
		    STR("vmMonitoring", "vmMonitoringDisabled"), STR("hostMonitoring", "enabled"),
		    STR("vmComponentProtecting", "disabled"), INT("failoverLevel", failures),
		    VAL("admissionControlPolicy",
			DATA("ClusterFailoverLevelAdmissionControlPolicy", INT("failoverLevel", failures))),
		    BOOL("admissionControlEnabled", failures),
		    VAL("defaultVmSettings",
			DATA("ClusterDasVmSettings",
			     STR("restartPriority", js_flag(cluster, "ha_default") ? "medium" : "disabled"),
			     STR("isolationResponse", "none"),
			     VAL("vmToolsMonitoringSettings", monitoring_settings(NULL)))));
}

static json_t *refs_to(json_t *objects, const char *kind, const json_t *uids)
{
	json_t *list = vim_array(MOREF), *object;
	const char *id;

	json_object_foreach(objects, id, object)
		if (string_index(uids, js_string(object, "uid")) >= 0)
			vim_add(list, vim_ref(kind, id));
	return list;
}

static json_t *members_of_rule(struct vim_call *v, const json_t *rule)
{
	if (js_string(rule, "vm_group"))
		return DATA("ClusterVmHostRuleInfo", STR("vmGroupName", js_string(rule, "vm_group")),
			    STR(js_is(rule, "type", "avoid") ? "antiAffineHostGroupName" : "affineHostGroupName",
				js_string(rule, "host_group")));
	return DATA(js_is(rule, "type", "affinity") ? "ClusterAffinityRuleSpec" : "ClusterAntiAffinityRuleSpec",
		    VAL("vm", refs_to(vim_all_vms(v), "VirtualMachine", json_object_get(rule, "vm_uids"))));
}

static json_t *describe_rules(struct vim_call *v)
{
	json_t *list = vim_array("ClusterRuleInfo"), *rule;

	EACH(rule, json_object_get(vim_query(v, "drs.rule.list", NULL), "rules"))
		vim_add(list, vim_extend(DATA("ClusterRuleInfo", INT("key", js_number(rule, "key")),
					      BOOL("enabled", true), STR("name", js_string(rule, "name")),
					      BOOL("mandatory", !js_flag(rule, "soft")), BOOL("userCreated", true)),
					 members_of_rule(v, rule)));
	return list;
}

static json_t *describe_groups(struct vim_call *v)
{
	json_t *list = vim_array("ClusterGroupInfo"), *group;

	EACH(group, json_object_get(vim_query(v, "drs.rule.list", NULL), "groups")) {
		const json_t *uids = json_object_get(group, "uids");

		if (js_is(group, "type", "vms"))
			vim_add(list, DATA("ClusterVmGroup", STR("name", js_string(group, "name")),
					   VAL("vm", refs_to(vim_all_vms(v), "VirtualMachine", uids))));
		else
			vim_add(list, DATA("ClusterHostGroup", STR("name", js_string(group, "name")),
					   VAL("host", refs_to(vim_all_hosts(v), "HostSystem", uids))));
	}
	return list;
}

GETTER(vim_get_cluster_config)
{
	if (!vim_is_clustered(v))
		return NULL;
	return DATA("ClusterConfigInfo", VAL("dasConfig", describe_ha(v)), VAL("dasVmConfig", list_ha_settings(v)),
		    VAL("drsConfig",
			DATA("ClusterDrsConfigInfo", BOOL("enabled", true), BOOL("enableVmBehaviorOverrides", false),
			     ENUM("defaultVmBehavior", "DrsBehavior",
				  js_is(vim_cluster(v), "drs", "automatic") ? "fullyAutomated" : "manual"))),
		    VAL("rule", describe_rules(v)));
}

GETTER(vim_get_compute_config)
{
	json_t *config = DATA("ComputeResourceConfigInfo", STR("vmSwapPlacement", "hostLocal"));

	if (!vim_is_clustered(v))
		return config;
	vim_extend(config, vim_get_cluster_config(v, o));
	return vim_extend(
		config,
		DATA("ClusterConfigInfoEx", VAL("dpmConfigInfo", DATA("ClusterDpmConfigInfo", BOOL("enabled", false))),
		     VAL("vsanConfigInfo", DATA("VsanClusterConfigInfo", BOOL("enabled", false),
						VAL("defaultConfig", DATA("VsanClusterConfigInfoHostDefaultInfo",
									  BOOL("autoClaimStorage", false))))),
		     VAL("group", describe_groups(v))));
}
