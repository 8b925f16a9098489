/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* HA, DRS, rules, the start order and permissions, as a site file has them. */
#include <strings.h>

#include "common/number.h"
#include "import/daemon/site.h"

#define ROLE_ADMIN "-1"
#define ROLE_READ_ONLY "-2"

/* ---- HA and DRS ---- */

static void set_priority(json_t *vm, const char *priority)
{
	if (str_equal(priority, "disabled"))
		json_object_del(vm, "ha");
	else if (strncmp(priority, "high", 4) == 0)
		js_str(vm, "ha", "high");
	else if (strncmp(priority, "low", 3) == 0)
		js_str(vm, "ha", "low");
	else
		js_str(vm, "ha", "medium");
}

static void add_protection(struct site_export *x, xmlNode *cluster)
{
	xmlNode *config = esxi_find(cluster, "configurationEx");
	const char *monitoring = esxi_text(config, "dasConfig/vmMonitoring");
	char name[PATH_MAX];

	ESXI_FOREACH(esxi_objects_root(&x->all), "VirtualMachine", vm) {
		xmlNode *host = esxi_follow(&x->all, vm, "runtime.host");

		if (esxi_follow(&x->all, host, "parent") == cluster && !esxi_flag(vm, "summary.config/template"))
			set_priority(site_vm_of(x, vm, "obj"),
				     esxi_text(config, "dasConfig/defaultVmSettings/restartPriority"));
	}
	ESXI_FOREACH(config, "dasVmConfig", own) {
		const char *priority = esxi_text(own, "dasSettings/restartPriority");

		if (*priority && !str_equal(priority, "clusterRestartPriority"))
			set_priority(site_vm_of(x, own, "key"), priority);
	}
	if (*monitoring && !str_equal(monitoring, "vmMonitoringDisabled"))
		site_differs(x, "cluster", esxi_name(cluster, name),
			     "VM monitoring is not carried over; see 'hv ha enable --agent-timeout'");
}

static void add_settings(struct site_export *x, xmlNode *config)
{
	const bool automatic = esxi_flag(config, "drsConfig/enabled") &&
			       str_equal(esxi_text(config, "drsConfig/defaultVmBehavior"), "fullyAutomated");
	const char *level = esxi_text(config, "dasConfig/admissionControlPolicy/failoverLevel");
	json_t *settings = site_section(x, "cluster");

	js_str(settings, "drs", automatic ? "automatic" : "manual");
	if (!esxi_flag(config, "dasConfig/enabled"))
		return;
	js_bool(settings, "ha_default",
		!str_equal(esxi_text(config, "dasConfig/defaultVmSettings/restartPriority"), "disabled"));
	js_u64(settings, "host_failures",
	       esxi_flag(config, "dasConfig/admissionControlEnabled") ? (uint64_t)number_or(level, 1) : 0);
}

/* ---- rules ---- */

static xmlNode *find_group(xmlNode *config, const char *name)
{
	ESXI_FOREACH(config, "group", group)
		if (str_equal(esxi_text(group, "name"), name))
			return group;
	return NULL;
}

static json_t *translate_rule(const struct site_export *x, xmlNode *config, xmlNode *rule)
{
	const char *wanted = esxi_text(rule, "affineHostGroupName"), *type = NULL;
	json_t *entry = json_object(), *vms = json_array();
	xmlNode *members = rule, *hosts = NULL;
	char name[PATH_MAX];

	if (esxi_is(rule, "ClusterVmHostRuleInfo")) {
		type = *wanted ? "run-on" : "avoid";
		members = find_group(config, esxi_text(rule, "vmGroupName"));
		hosts = find_group(config, *wanted ? wanted : esxi_text(rule, "antiAffineHostGroupName"));
	} else if (esxi_is(rule, "ClusterAffinityRuleSpec")) {
		type = "affinity";
	} else if (esxi_is(rule, "ClusterAntiAffinityRuleSpec")) {
		type = "anti-affinity";
	}
	json_object_set_new(entry, "type", json_string(type));
	if (!esxi_flag(rule, "mandatory"))
		js_bool(entry, "soft", true);
	ESXI_FOREACH(members, "vm", vm)
		if (site_vm_of(x, vm, ""))
			json_array_append_new(vms, json_string(site_name_of(x, vm, "")));
	json_object_set_new(entry, "vms", vms);
	ESXI_FOREACH(hosts, "host", host)
		json_array_append_new(json_object_get(entry, "hosts") ?: js_arr(entry, "hosts"),
				      json_string(esxi_name(esxi_follow(&x->all, host, ""), name)));
	return entry;
}

static void add_rule(struct site_export *x, xmlNode *config, xmlNode *rule)
{
	json_auto_t *entry = translate_rule(x, config, rule);
	const size_t vms = json_array_size(json_object_get(entry, "vms"));
	const char *name = esxi_text(rule, "name");
	json_t *rules = site_section(x, "rules");
	char free_name[PATH_MAX];

	if (!js_string(entry, "type"))
		site_differs(x, "rules", name, "a rule of this type has no counterpart");
	else if (!esxi_flag(rule, "enabled"))
		site_differs(x, "rules", name, "is disabled, and is left out");
	else if (esxi_is(rule, "ClusterVmHostRuleInfo") ? !vms || !json_object_get(entry, "hosts") : vms < 2)
		site_differs(x, "rules", name, "has too few VMs or hosts, and is left out");
	else
		json_object_set(rules, site_free_name(rules, name, free_name), entry);
}

static void add_cluster(struct site_export *x, xmlNode *cluster, bool is_largest)
{
	xmlNode *config = esxi_find(cluster, "configurationEx");
	char name[PATH_MAX];

	if (is_largest)
		add_settings(x, config);
	else
		site_differs(x, "cluster", esxi_name(cluster, name),
			     "a site is one cluster, which gets the settings of the largest");
	if (esxi_flag(config, "dasConfig/enabled"))
		add_protection(x, cluster);
	ESXI_FOREACH(config, "rule", rule)
		add_rule(x, config, rule);
	ESXI_FOREACH(config, "drsVmConfig", own)
		if (site_vm_of(x, own, "key"))
			site_differs(x, "vms", site_name_of(x, own, "key"),
				     "its own level of DRS automation has no counterpart; use a run-on rule");
}

/* ---- the start order ---- */

static void add_autostart(struct site_export *x, xmlNode *host)
{
	xmlNode *config = esxi_find(host, "config.autoStart");
	char name[PATH_MAX];

	ESXI_FOREACH(esxi_flag(config, "defaults/enabled") ? config : NULL, "powerInfo", info) {
		const int64_t order = number_or(esxi_text(info, "startOrder"), -1);
		int64_t delay = number_or(esxi_text(info, "startDelay"), -1);
		json_t *vm = site_vm_of(x, info, "key"), *entry;

		if (!vm || strcasecmp(esxi_text(info, "startAction"), "powerOn") != 0)
			continue;
		if (delay < 0)
			delay = number_or(esxi_text(config, "defaults/startDelay"), 0);
		entry = js_obj(vm, "autostart");
		js_str(entry, "host", esxi_name(host, name));
		if (order > 0)
			js_u64(entry, "order", (uint64_t)order);
		if (delay > 0)
			js_u64(entry, "delay", (uint64_t)delay);
	}
}

void site_add_policies(struct site_export *x)
{
	xmlNode *root = esxi_objects_root(&x->all), *largest = NULL;

	ESXI_FOREACH(root, "ClusterComputeResource", cluster)
		if (!largest ||
		    xmlChildElementCount(esxi_find(cluster, "host")) > xmlChildElementCount(esxi_find(largest, "host")))
			largest = cluster;
	ESXI_FOREACH(root, "ClusterComputeResource", cluster)
		add_cluster(x, cluster, cluster == largest);
	ESXI_FOREACH(root, "HostSystem", host)
		add_autostart(x, host);
}

/* ---- permissions.  A grant must not give more than its permission did. ---- */

/* In ascending order. */
static const char *const roles[] = { NULL, "read-only", "power", "operator", "owner" };
enum { RANK_NONE, RANK_READ_ONLY, RANK_POWER, RANK_OPERATOR, RANK_OWNER };

static bool may(xmlNode *role, const char *interaction)
{
	char wanted[PATH_MAX];

	path_format(wanted, "VirtualMachine.Interact.%s", interaction);
	ESXI_FOREACH(role, "privilege", privilege)
		if (str_equal(esxi_text(privilege, ""), wanted))
			return true;
	return false;
}

static unsigned rank_of(xmlNode *role)
{
	if (str_equal(esxi_text(role, "roleId"), ROLE_ADMIN))
		return RANK_OWNER;
	if (may(role, "PowerOn") && may(role, "PowerOff") && may(role, "Reset"))
		return may(role, "ConsoleInteract") ? RANK_OPERATOR : RANK_POWER;
	return str_equal(esxi_text(role, "roleId"), ROLE_READ_ONLY) ? RANK_READ_ONLY : RANK_NONE;
}

static uint64_t rank_in(const json_t *known, xmlNode *permission)
{
	return js_number(json_object_get(known, esxi_text(permission, "roleId")), "rank");
}

static bool is_root(const struct site_export *x, xmlNode *permission)
{
	return js_is(x->e->content, "rootFolder", esxi_text(permission, "entity"));
}

static bool is_within(const struct site_export *x, xmlNode *object, const xmlNode *top, unsigned depth)
{
	if (!object || !depth)
		return false;
	return object == top || is_within(x, esxi_follow(&x->all, object, "parent"), top, depth - 1) ||
	       is_within(x, esxi_follow(&x->all, object, "resourcePool"), top, depth - 1);
}

/* In vSphere, a permission further down replaces an inherited one.  Here grants only add. */
static bool is_narrowed(const struct site_export *x, const json_t *known, xmlNode *all, xmlNode *permission)
{
	const xmlNode *top = esxi_follow(&x->all, permission, "entity");

	ESXI_FOREACH(all, "returnval", other)
		if (str_equal(esxi_text(other, "principal"), esxi_text(permission, "principal")) &&
		    rank_in(known, other) < rank_in(known, permission) &&
		    (is_root(x, permission) || is_within(x, esxi_follow(&x->all, other, "entity"), top, 16)))
			return true;
	return false;
}

/* Returns why @permission has no counterpart, or NULL. */
static const char *obstacle(const struct site_export *x, const json_t *known, xmlNode *all, xmlNode *permission)
{
	const char *principal = esxi_text(permission, "principal");
	const uint64_t rank = rank_in(known, permission);
	xmlNode *entity = esxi_follow(&x->all, permission, "entity");
	const bool is_node = site_name_of(x, entity, "obj") &&
			     (esxi_is(entity, "Folder") || esxi_find(entity, "config/cpuAllocation"));

	if (!strpbrk(principal, "\\@") || strcasestr(principal, "vsphere.local"))
		return "it exists only in vSphere";
	if (!esxi_flag(permission, "group"))
		return "only groups of a directory get grants";
	if (rank == RANK_NONE || (is_root(x, permission) && rank != RANK_OWNER && rank != RANK_READ_ONLY))
		return "no role matches";
	if (!esxi_flag(permission, "propagate") || (!is_node && !is_root(x, permission)))
		return "a grant covers the site, a folder or a pool";
	return is_narrowed(x, known, all, permission) ? "the group has fewer rights further down" : NULL;
}

static void add_grant(struct site_export *x, const json_t *known, xmlNode *all, xmlNode *permission)
{
	const char *why = obstacle(x, known, all, permission), *principal = esxi_text(permission, "principal");
	const char *original = js_string(json_object_get(known, esxi_text(permission, "roleId")), "name") ?: "";
	xmlNode *entity = esxi_follow(&x->all, permission, "entity");
	const uint64_t rank = rank_in(known, permission);
	char name[PATH_MAX];
	json_t *grant;

	if (entity)
		esxi_name(entity, name);
	else
		path_format(name, "%s", is_root(x, permission) ? "the root" : esxi_text(permission, "entity"));
	if (why) {
		site_differs(x, "permissions", principal, "%s on %s is left out: %s", original, name, why);
		return;
	}
	grant = js_add(site_section(x, "grants"));
	js_str(grant, "group", principal);
	js_str(grant, "role", is_root(x, permission) && rank == RANK_OWNER ? "admin" : roles[rank]);
	if (!is_root(x, permission))
		js_str(grant, esxi_is(entity, "Folder") ? "folder" : "pool", site_name_of(x, entity, "obj"));
	if (rank == RANK_POWER || rank == RANK_OPERATOR)
		site_differs(x, "permissions", principal, "%s on %s becomes the role %s", original, name, roles[rank]);
}

int site_add_grants(struct site_export *x)
{
	const char *manager = js_string(x->e->content, "authorizationManager");
	json_auto_t *known = json_object();
	xmlNode *reply = NULL;
	int r = esxi_property(x->e, "AuthorizationManager", manager, "roleList", &reply);

	ESXI_FOREACH(reply, "AuthorizationRole", role)
		json_object_set_new(known, esxi_text(role, "roleId"),
				    json_pack("{s:s, s:i}", "name", esxi_text(role, "name"), "rank", rank_of(role)));
	if (!r)
		r = esxi_call(x->e, &reply, "RetrieveAllPermissions", "AuthorizationManager", manager, "");
	if (r == -EOPNOTSUPP) {
		site_differs(x, "permissions", "*", "were not read: %s", x->e->source.c->err->msg);
		return 0;
	}
	ESXI_FOREACH(r ? NULL : reply, "returnval", permission)
		add_grant(x, known, reply, permission);
	return r;
}
