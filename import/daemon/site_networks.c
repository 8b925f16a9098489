/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Standard and distributed port groups, as the networks of a site file. */
#include "common/number.h"
#include "import/daemon/site.h"

#define ALL_VLANS 4095
#define HIGHEST_VLAN 4094

static void put_vlan(json_t *entry, const char *text)
{
	const int64_t vlan = number_or(text, 0);

	if (vlan == ALL_VLANS)
		js_str(entry, "trunk", "all");
	else if (vlan > 0)
		js_u64(entry, "vlan", (uint64_t)vlan);
}

/* Lunette's trunks have no untagged VLAN 0, unless they have all. */
static void put_trunk(json_t *entry, xmlNode *vlan)
{
	char list[PATH_MAX] = "", before[PATH_MAX];

	ESXI_FOREACH(vlan, "vlanId", range) {
		const int start = (int)number_or(esxi_text(range, "start"), 0);
		const int end = (int)number_or(esxi_text(range, "end"), 0);

		if (!start && end >= HIGHEST_VLAN) {
			js_str(entry, "trunk", "all");
			return;
		}
		path_format(before, "%s%s", list, *list ? "," : "");
		if (end > (start ?: 1))
			path_format(list, "%s%d-%d", before, start ?: 1, end);
		else if (end)
			path_format(list, "%s%d", before, end);
	}
	if (*list)
		js_str(entry, "trunk", list);
}

struct policy {
	bool forged_transmits, promiscuous, shaping;
};

/* Hosts have the same port group many times.  Another one with that name gets a number.  Steals @entry. */
static void add_network(struct site_export *x, const char *id, const char *wanted, json_t *entry, struct policy policy)
{
	json_t *networks = site_section(x, "networks");
	json_auto_t *owned = entry;
	char name[PATH_MAX];

	if (policy.forged_transmits)
		js_str(entry, "allow_macs", "any");
	path_format(name, "%s", wanted);
	for (unsigned n = 2; json_object_get(networks, name) && !json_equal(json_object_get(networks, name), entry);
	     n++)
		path_format(name, "%s-%u", wanted, n);
	js_str(x->names, id, name);
	if (json_object_get(networks, name))
		return;
	json_object_set(networks, name, owned);
	if (strcmp(name, wanted) != 0)
		site_differs(x, "networks", wanted, "exists with different settings; that of %s is called %s here",
			     js_string(entry, "switch"), name);
	if (policy.promiscuous)
		site_differs(x, "networks", name, "promiscuous mode has no counterpart");
	if (policy.shaping)
		site_differs(x, "networks", name, "traffic shaping has no counterpart");
}

static char *standard_id(xmlNode *host, const char *name, char id[PATH_MAX])
{
	return path_format(id, "%s %s", esxi_text(host, "obj"), name);
}

/* A port group of the VMkernel is no network of the inventory. */
static void add_standard(struct site_export *x, xmlNode *host, const json_t *for_vms)
{
	char id[PATH_MAX], name[PATH_MAX];

	ESXI_FOREACH(host, "config.network.portgroup/HostPortGroup", group) {
		const struct policy policy = { esxi_flag(group, "computedPolicy/security/forgedTransmits"),
					       esxi_flag(group, "computedPolicy/security/allowPromiscuous"),
					       esxi_flag(group, "computedPolicy/shapingPolicy/enabled") };
		json_t *entry;

		if (!json_object_get(for_vms, esxi_name(esxi_find(group, "spec"), name)))
			continue;
		entry = json_pack("{s:s}", "switch", esxi_text(group, "spec/vswitchName"));
		put_vlan(entry, esxi_text(group, "spec/vlanId"));
		add_network(x, standard_id(host, name, id), name, entry, policy);
	}
}

static bool is_uplink(xmlNode *group)
{
	ESXI_FOREACH(group, "tag/Tag", tag)
		if (str_equal(esxi_text(tag, "key"), "SYSTEM/DVS.UPLINKPG"))
			return true;
	return esxi_flag(group, "config/uplink");
}

/* vSphere 6.7 has added macManagementPolicy, which replaces securityPolicy. */
static bool allows(xmlNode *ports, const char *what)
{
	char path[PATH_MAX];

	if (esxi_find(ports, path_format(path, "macManagementPolicy/%s", what)))
		return esxi_flag(ports, path);
	return esxi_flag(ports, path_format(path, "securityPolicy/%s/value", what));
}

static void add_distributed(struct site_export *x, xmlNode *group)
{
	xmlNode *ports = esxi_find(group, "config/defaultPortConfig"), *vlan = esxi_find(ports, "vlan");
	const struct policy policy = { allows(ports, "forgedTransmits"), allows(ports, "allowPromiscuous"),
				       esxi_flag(ports, "inShapingPolicy/enabled/value") ||
					       esxi_flag(ports, "outShapingPolicy/enabled/value") };
	char name[PATH_MAX], dvs[PATH_MAX];
	json_t *entry;

	esxi_name(group, name);
	if (esxi_find(vlan, "pvlanId") || str_equal(esxi_text(group, "config/backingType"), "nsx")) {
		site_differs(x, "networks", name, "private VLANs and NSX segments have no counterpart");
		return;
	}
	esxi_name(esxi_follow(&x->all, group, "config/distributedVirtualSwitch"), dvs);
	entry = json_pack("{s:s, s:s}", "switch", dvs, "key", esxi_text(group, "config/key"));
	if (esxi_find(vlan, "vlanId/end"))
		put_trunk(entry, vlan);
	else
		put_vlan(entry, esxi_text(vlan, "vlanId"));
	add_network(x, esxi_text(group, "config/key"), name, entry, policy);
}

void site_add_networks(struct site_export *x)
{
	xmlNode *root = esxi_objects_root(&x->all);
	json_auto_t *for_vms = json_object();
	char name[PATH_MAX];

	ESXI_FOREACH(root, "Network", network)
		js_bool(for_vms, esxi_name(network, name), true);
	ESXI_FOREACH(root, "HostSystem", host)
		add_standard(x, host, for_vms);
	ESXI_FOREACH(root, "DistributedVirtualPortgroup", group)
		if (!is_uplink(group))
			add_distributed(x, group);
	ESXI_FOREACH(root, "OpaqueNetwork", network)
		site_differs(x, "networks", esxi_name(network, name), "NSX segments have no counterpart");
}

const char *site_network_of(const struct site_export *x, xmlNode *vm, xmlNode *device)
{
	xmlNode *host = esxi_follow(&x->all, vm, "runtime.host");
	char id[PATH_MAX];

	if (esxi_find(device, "backing/port"))
		return site_name_of(x, device, "backing/port/portgroupKey");
	return js_string(x->names, standard_id(host, esxi_text(device, "backing/deviceName"), id));
}
