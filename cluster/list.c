/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Adds the VMs of the other hosts to a list. */
#include "cluster/private.h"

/* For a VM on a host that is not online, only the address in its heartbeat is known. */
void list_name_host(const json_t *member, json_t *vm, const char *fallback)
{
	json_auto_t *beating = shared_get(&cluster_state.beating);
	const char *address = js_string(vm, "host"), *name;
	json_t *host;

	json_object_foreach(config_part(member, "hosts"), name, host) {
		if (address && (js_is(host, "address", address) || js_is(beating, name, address))) {
			js_str(vm, "host", name);
			return;
		}
	}
	if (!address)
		js_str(vm, "host", fallback);
}

/* Returns "running", the VMs of the cluster's inventory that run here, and "others", which only this host lists. */
static int op_own_vms(struct vm_call *c)
{
	json_auto_t *state = NULL, *rest = vm_running(c->env);
	json_t *running = js_obj(c->result, "running"), *others = js_arr(c->result, "others"), *entry;
	const int r = host_state_read(c->env, &state, c->err);
	const char *name, *vmx;

	json_object_foreach(json_object_get(state, "vms"), name, entry) {
		vmx = js_string(entry, "vmx") ?: "";
		if (!json_object_get(json_object_get(state, "cluster_vms"), name)) {
			json_object_set(rest, vmx, entry);
			continue;
		}
		if (!js_flag(json_object_get(rest, vmx), "incoming"))
			json_object_set(running, vmx, json_object_get(rest, vmx));
		json_object_del(rest, vmx);
	}
	json_object_foreach(rest, vmx, entry) {
		json_auto_t *status = NULL;

		if (!js_flag(entry, "incoming") &&
		    !vm_run(c->env, "status", json_pack("{s:s}", "vm", vmx), NULL, &status, NULL)) {
			json_object_del(status, "id"); /* unique only on this host */
			json_array_append(others, status);
		}
	}
	return r;
}

static void merge_host(json_t *machines, const char *host, const json_t *reply, bool add_others)
{
	json_auto_t *place = json_pack("{s:s, s:b}", "host", host, "remote", true);
	json_t *vm;
	size_t i;

	json_array_foreach(machines, i, vm) {
		json_t *status = json_object_get(json_object_get(reply, "running"), js_string(vm, "vmx"));

		if (!status || (js_number(vm, "pid") && !js_flag(vm, "incoming") && !vm_is_active(status)))
			continue;
		json_object_del(vm, "reason");
		json_object_del(vm, "incoming");
		json_object_del(vm, "error");
		json_object_update(vm, status);
		json_object_update(vm, place);
	}
	json_array_foreach(add_others ? json_object_get(reply, "others") : NULL, i, vm) {
		json_object_update(vm, place);
		json_array_append(machines, vm);
	}
}

/* A VM that is off is shown on this host. */
void list_complete(struct vm_call *c)
{
	json_auto_t *member = shared_get(&cluster_state.member), *self = vm_host_capacity();
	json_auto_t *calls = member ? peer_ask_all("peer.vms", NULL) : NULL;
	json_t *machines = json_object_get(c->result, "machines"), *entry;
	size_t i;

	js_bool(c->result, "clustered", member != NULL);
	json_array_foreach(machines, i, entry) {
		js_bool(entry, "remote", js_string(entry, "host") != NULL);
		list_name_host(member, entry, js_string(member, "host") ?: js_string(self, "name"));
	}
	json_array_foreach(calls, i, entry)
		if (!is_local_host(js_string(entry, "host")))
			merge_host(machines, js_string(entry, "host"), json_object_get(entry, "result"),
				   !json_object_get(c->args, "dirs"));
}

static const struct vm_op operations[] = {
	{ .name = "peer.vms", .run = op_own_vms },
};
VM_REGISTER(operations)
