/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The networks of this host: what the networkName of a NIC is connected to. */
#include "vmops/private.h"

static int add_network(struct vm_call *c, json_t *state)
{
	json_t *networks = json_object_get(state, "networks"), *entry;
	const char *name = js_string(c->args, "name");

	if (json_object_get(networks, name))
		return err_set(c->err, ERR_EXISTS, "network \"%s\" already exists; remove it first", name);
	entry = json_deep_copy(c->args);
	json_object_del(entry, "name");
	json_object_update(c->result, (json_t *)c->args);
	return json_object_set_new(networks, name, entry)
		       ? err_set(c->err, ERR_INVALID, "the network name is not valid UTF-8")
		       : 0;
}

static int op_network_add(struct vm_call *c)
{
	const bool bridged = js_string(c->args, "bridge");
	const uint64_t vlan = js_number(c->args, "vlan");

	if (bridged == js_flag(c->args, "user"))
		return err_set(c->err, ERR_INVALID, "a network needs either --bridge or --user");
	if (bridged && js_flag(c->args, "host_access"))
		return err_set(c->err, ERR_INVALID, "--host-access needs --user");
	if (vlan > 4094 || (vlan && !bridged))
		return err_set(c->err, ERR_INVALID, "a VLAN needs a bridge and an ID from 1 to 4094");
	return network_check(c->args, c->err) ?: host_state_edit(c, add_network);
}

static int remove_network(struct vm_call *c, json_t *state)
{
	const char *name = js_string(c->args, "name");

	if (json_object_del(json_object_get(state, "networks"), name))
		return err_set(c->err, ERR_NOT_FOUND, "this host has no network \"%s\"; see 'hv network list'", name);
	return 0;
}

static int op_network_remove(struct vm_call *c)
{
	return host_state_edit(c, remove_network);
}

static int op_network_list(struct vm_call *c)
{
	json_t *list = js_arr(c->result, "networks"), *entry;
	json_auto_t *state = NULL;
	int r = host_state_read(c->env, &state, c->err);
	const char *name;

	json_object_foreach(json_object_get(state, "networks"), name, entry) {
		js_str(entry, "name", name);
		js_str(entry, "type", js_string(entry, "bridge") ? "bridge" : "user");
		json_array_append(list, entry);
	}
	return r;
}

const struct vm_arg vm_network_args[] = {
	{ "name", VM_ARG_TEXT, VM_ARG_MAIN, "NAME", NULL },
	{ "bridge", VM_ARG_TEXT, 0, "BRIDGE", "connect NICs to this Linux bridge" },
	{ "vlan", VM_ARG_NUMBER, 0, "N", "put them in this VLAN; the bridge must filter VLANs" },
	{ "user", VM_ARG_FLAG, 0, NULL, "use QEMU's user network (NAT) instead of a bridge" },
	{ "host_access", VM_ARG_FLAG, VM_ARG_LOCAL, NULL,
	  "with --user: let guests reach the host's loopback at 10.0.2.2" },
	{ 0 },
};

static const struct vm_op operations[] = {
	{ .name = "network.add",
	  .summary = "map a networkName of .vmx files to a bridge",
	  .args = vm_network_args,
	  .flags = VM_OP_CHANGES | VM_OP_STANDALONE | VM_OP_API,
	  .run = op_network_add },
	{ .name = "network.list",
	  .summary = "list the networks",
	  .flags = VM_OP_STANDALONE | VM_OP_API,
	  .output = "networks: NAME=name TYPE=type BRIDGE=bridge VLAN=vlan HOST-ACCESS=host_access",
	  .run = op_network_list },
	{ .name = "network.remove",
	  .summary = "remove a network; running VMs stay connected",
	  .args = VM_ARGS({ "name", VM_ARG_TEXT, VM_ARG_MAIN, "NAME", NULL }),
	  .flags = VM_OP_CHANGES | VM_OP_STANDALONE | VM_OP_API,
	  .run = op_network_remove },
};
VM_REGISTER(operations)
