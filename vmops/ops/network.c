/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The networks of this host: what the networkName of a NIC is connected to. */
#include <string.h>
#include <strings.h>

#include "vmops/private.h"

#define VLAN_TRUNK 4095u /* as on ESXi */

static int normalize_trunk(json_t *network, struct err *err)
{
	const char *trunk = js_number(network, "vlan") == VLAN_TRUNK ? "all" : js_string(network, "trunk");
	struct vm_vlans vlans;
	int r;

	if (!trunk)
		return 0;
	json_object_del(network, "vlan");
	r = vm_vlans_parse(trunk, &vlans, err);
	if (!r && vm_vlans_are_all(&vlans))
		js_str(network, "trunk", "all");
	return r;
}

static int check_bridge(struct vm_call *c)
{
	const struct vm_network network = vm_network_of(c->result);
	VM_LINKS_AUTO struct vm_links links;
	const bool changes = str_ends_nocase(c->op->name, ".set");
	const struct vm_link *exposed;
	struct vm_connection connection;
	int r = vm_links_read(&links, c->err);

	if (!r)
		r = vm_network_check(&links, &network, c->err);
	if (!r)
		r = vm_network_check_mtu(&links, &network, c->err);
	if (r)
		return r;
	connection = vm_network_state(c->env, &links, &network);
	if (connection.reach <= (changes ? VM_REACH_INTERNAL : VM_REACH_DOWN) ||
	    connection.reach < vm_switch_state(c->env, &links, network.bridge).reach)
		vm_warn(c, "%s", connection.problem);
	exposed = vm_network_exposes(&links, &network);
	if (exposed)
		vm_warn(c,
			"its guests can use all VLANs, so they reach the host's network on %s; "
			"name the VLANs that they need",
			exposed->name);
	return 0;
}

static bool is_trunk(const char *text)
{
	return text && strcasecmp(text, "none") != 0;
}

static int check_arguments(struct vm_call *c, const json_t *settings)
{
	const bool was_nat = json_object_size(settings) && !js_string(settings, "bridge");
	const bool user = js_flag(c->args, "user"), bridge = js_string(c->args, "bridge");
	const bool bridged = bridge || (!user && js_string(settings, "bridge"));
	const uint64_t vlan = js_number(c->args, "vlan"), mtu = js_number(c->args, "mtu");

	if (!*js_string(c->args, "name"))
		return err_set(c->err, ERR_INVALID, "the name of a network cannot be empty");
	if ((bridge && user) || (!bridged && !user && !was_nat))
		return err_set(c->err, ERR_INVALID, "a network needs either --bridge or --user");
	if (js_flag(c->args, "host_access") && (bridged || js_flag(c->args, "no_host_access")))
		return err_set(c->err, ERR_INVALID, "--host-access needs --user, and excludes --no-host-access");
	if (vlan > VLAN_TRUNK || (vlan && !bridged))
		return err_set(c->err, ERR_INVALID, "a VLAN needs a bridge and an ID from 1 to 4094, or 4095 for all");
	if (is_trunk(js_string(c->args, "trunk")) && (vlan || !bridged))
		return err_set(c->err, ERR_INVALID, "a trunk needs a bridge, and cannot be combined with a VLAN");
	if (mtu && (!bridged || mtu < VM_MIN_MTU || mtu > VM_MAX_MTU))
		return err_set(c->err, ERR_INVALID, "an MTU needs a bridge and a size from %u to %u", VM_MIN_MTU,
			       VM_MAX_MTU);
	if (js_flag(c->args, "live") && (!bridged || was_nat))
		return err_set(c->err, ERR_INVALID, "running VMs cannot follow a change to or from NAT; omit --live");
	return 0;
}

/* A switch and NAT have no setting in common. */
static void change_connection(const json_t *args, json_t *settings)
{
	if (js_string(settings, "bridge") ? js_flag(args, "user") : js_string(args, "bridge") != NULL)
		json_object_clear(settings);
	json_object_set(settings, "bridge", json_object_get(args, "bridge"));
	if (!js_string(settings, "bridge"))
		js_bool(settings, "user", true);
	if (js_flag(args, "host_access"))
		js_bool(settings, "host_access", true);
	else if (js_flag(args, "no_host_access"))
		json_object_del(settings, "host_access");
}

/* Zero removes the setting. */
static void change_number(const json_t *args, json_t *settings, const char *name)
{
	if (js_number(args, name))
		js_u64(settings, name, js_number(args, name));
	else if (json_object_get(args, name))
		json_object_del(settings, name);
}

/* A VLAN replaces a trunk, and a trunk a VLAN. */
static int change_vlans(struct vm_call *c, json_t *settings)
{
	const char *trunk = js_string(c->args, "trunk");

	(void)normalize_trunk(settings, NULL);
	if (trunk || json_object_get(c->args, "vlan"))
		json_object_del(settings, "trunk");
	change_number(c->args, settings, "vlan");
	if (is_trunk(trunk))
		js_str(settings, "trunk", trunk);
	return normalize_trunk(settings, c->err);
}

static int change_macs(struct vm_call *c, json_t *settings)
{
	const char *text = js_string(c->args, "allow_macs");
	json_auto_t *macs = json_object();

	if (!text)
		return 0;
	if (!hv_macs_add(macs, text))
		return err_set(c->err, ERR_INVALID, "cannot allow \"%.200s\": expected " HV_MACS_SYNTAX, text);
	if (json_object_size(macs) && !js_string(settings, "bridge"))
		return err_set(c->err, ERR_INVALID, "MAC addresses do not leave a NAT network; omit --allow-macs");
	json_object_del(settings, "allow_macs");
	json_object_set_new(settings, "allow_macs", hv_macs_text(macs));
	return 0;
}

int vm_network_change(struct vm_call *c, json_t *settings)
{
	const char *name = js_string(c->args, "name");
	const bool is_new = !json_object_size(settings);
	int r = check_arguments(c, settings);

	if (r)
		return r;
	json_object_del(settings, "live");
	change_connection(c->args, settings);
	change_number(c->args, settings, "mtu");
	r = change_vlans(c, settings);
	if (!r)
		r = change_macs(c, settings);
	if (r)
		return r;
	json_object_update(c->result, settings);
	js_str(c->result, "name", name);
	json_object_set(c->result, "live", json_object_get(c->args, "live"));
	/* Not refused: a joining host and a site recovery add stored networks in the same way. */
	if (is_new && (*name == ' ' || str_ends_nocase(name, " ")))
		vm_warn(c, "the name \"%s\" begins or ends with a space; VMs must spell it the same way", name);
	return js_string(settings, "bridge") ? check_bridge(c) : 0;
}

static int edit_network(struct vm_call *c, void *record, void *unused)
{
	json_auto_t *settings = codec_encode(&vm_network_codec, record);
	const int r = vm_network_change(c, settings);

	(void)unused;
	if (js_flag(c->args, "live"))
		js_bool(settings, "live", true);
	codec_decode(&vm_network_codec, settings, record);
	return r;
}

static int op_network_store(struct vm_call *c)
{
	const struct vm_settings_change change = {
		.section = &vm_network_section,
		.name = js_string(c->args, "name"),
		.mode = c->op == vm_op_named("network.set") ? VM_SETTINGS_CHANGE : VM_SETTINGS_ADD,
		.edit = edit_network,
	};

	if (change.mode == VM_SETTINGS_CHANGE && json_object_size(c->args) == 1u + !!js_string(c->args, "host"))
		return err_set(c->err, ERR_INVALID, "no setting was given; see 'hv network set --help'");
	return vm_settings_change(c, &change);
}

int vm_network_check_unused(struct vm_call *c)
{
	const struct vm_thing thing = { .kind = VM_THING_NETWORK, .name = js_string(c->args, "name") };
	char what[PATH_MAX];

	if (js_flag(c->args, "force"))
		return 0;
	return vm_thing_check_unused(c, &thing, path_format(what, "cannot remove the network \"%s\"", thing.name));
}

static int op_network_remove(struct vm_call *c)
{
	const char *name = js_string(c->args, "name");
	int r = vm_settings_find(c, &vm_network_section, name, NULL);

	if (!r)
		r = vm_network_check_unused(c);
	if (!r)
		r = vm_settings_remove(c, &vm_network_section, name);
	return r;
}

static int op_network_list(struct vm_call *c)
{
	json_t *list = js_arr(c->result, "networks"), *entry;
	CODEC_AUTO struct vm_host_settings state = { 0 };
	int r = vm_host_settings_read(c->env, &state, c->err);
	VM_LINKS_AUTO struct vm_links links = { 0 };
	const char *name;

	json_object_foreach(state.networks, name, entry) {
		const struct vm_network network = vm_network_of(entry);
		json_t *row = js_add(list);

		if (!network.bridge || links.n || !vm_links_read(&links, NULL))
			vm_connection_put(row, vm_network_state(c->env, &links, &network));
		json_object_update(row, entry);
		js_str(row, "name", name);
		js_str(row, "type", network.bridge ? "bridge" : "user");
	}
	return r;
}

/* clang-format off */
#define NETWORK_ARGS \
	{ "name", VM_ARG_TEXT, VM_ARG_MAIN, "NAME", NULL }, VM_BRIDGE_ARGS, \
	{ "live", VM_ARG_FLAG, 0, NULL, "also apply the settings to running VMs" }, \
	{ "user", VM_ARG_FLAG, 0, NULL, "use QEMU's user network (NAT) instead of a bridge" }, \
	{ "host_access", VM_ARG_FLAG, VM_ARG_LOCAL, NULL, \
	  "with --user: let guests reach the host's loopback at 10.0.2.2" }
/* clang-format on */
#define REMOVAL_ARGS                                        \
	{ "name", VM_ARG_TEXT, VM_ARG_MAIN, "NAME", NULL }, \
		{ "force", VM_ARG_FLAG, 0, NULL, "remove it even if VMs use it" }

/* For the cluster's networks, which belong to no host. */
const struct vm_arg vm_network_args[] = { NETWORK_ARGS, { 0 } };
const struct vm_arg vm_network_removal_args[] = { REMOVAL_ARGS, { 0 } };

static const struct vm_op operations[] = {
	{ .name = "network.add",
	  .summary = "add a network (port group) to this host",
	  .args = VM_ARGS(NETWORK_ARGS, VM_HOST_OPTION),
	  .flags = VM_OP_CHANGES | VM_OP_STANDALONE | VM_OP_API,
	  .host = VM_HOST_NAMED,
	  .run = op_network_store },
	{ .name = "network.set",
	  .summary = "change the settings of a network; running VMs follow only with --live",
	  .args = VM_ARGS(NETWORK_ARGS, { "no_host_access", VM_ARG_FLAG, 0, NULL, "close the host's loopback again" },
			  VM_HOST_OPTION),
	  .flags = VM_OP_CHANGES | VM_OP_STANDALONE | VM_OP_API,
	  .host = VM_HOST_NAMED,
	  .run = op_network_store },
	{ .name = "network.list",
	  .summary = "list the networks",
	  .args = VM_ARGS(VM_HOST_OPTION),
	  .flags = VM_OP_STANDALONE | VM_OP_API,
	  .host = VM_HOST_NAMED,
	  .output = "networks: NAME=name TYPE=type BRIDGE=bridge VLAN=vlan HOST-ACCESS=host_access TRUNK=trunk "
		    "MTU=mtu MACS=allow_macs STATE=state PROBLEM=problem",
	  .run = op_network_list },
	{ .name = "network.remove",
	  .summary = "remove a network; running VMs stay connected",
	  .args = VM_ARGS(REMOVAL_ARGS, VM_HOST_OPTION),
	  .flags = VM_OP_CHANGES | VM_OP_STANDALONE | VM_OP_API,
	  .host = VM_HOST_NAMED,
	  .run = op_network_remove },
};
VM_REGISTER(operations)
