/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Names the hosts in a list of VMs. */
#include "cluster/private.h"

static bool can_start(const json_t *report, const char *vmx)
{
	return datastore_above(json_object_get(report, "datastores"), vmx) && !js_string(report, "maintenance");
}

/* A VM of the cluster that is off belongs to no host.  All show it on one that can start it: its home, or the first. */
static const char *resting_host(const json_t *member, const struct vm_registry *registry, const json_t *vm)
{
	const struct vm_registration *entry = vm_registry_by_name(registry, js_string(vm, "registered"));
	json_auto_t *reports = shared_get(&cluster_state.reports);
	json_t *hosts = config_part(member, "hosts"), *unused;
	const char *vmx = js_string(vm, "vmx") ?: "", *name;

	if (!entry || !entry->shared || strcmp(entry->vmx, vmx) != 0)
		return NULL;
	if (vm_state_of(vm) != VM_STATE_OFF && vm_state_of(vm) != VM_STATE_SUSPENDED)
		return NULL;
	if (json_object_get(hosts, js_string(vm, "home")) &&
	    can_start(json_object_get(reports, js_string(vm, "home")), vmx))
		return js_string(vm, "home");
	json_object_foreach(hosts, name, unused)
		if (can_start(json_object_get(reports, name), vmx))
			return name;
	return NULL;
}

/* For a VM on a host that is not online, only the address in its heartbeat is known. */
static const char *name_of_address(const json_t *member, const char *address)
{
	json_auto_t *beating = shared_get(&cluster_state.beating);
	const char *name;
	json_t *host;

	json_object_foreach(config_part(member, "hosts"), name, host)
		if (js_is(host, "address", address) || js_is(beating, name, address))
			return name;
	return address;
}

void list_name_host(const json_t *member, const struct vm_registry *registry, json_t *vm, const char *fallback)
{
	const char *name = resting_host(member, registry, vm);
	const json_t *host;

	if (!name)
		name = js_string(vm, "host") ? name_of_address(member, js_string(vm, "host")) : fallback;
	host = json_object_get(config_part(member, "hosts"), name);
	json_object_set_new(vm, "host", js_utf8(name));
	json_object_set(vm, "host_id", json_object_get(host, "id"));
}

void list_complete(struct vm_call *c)
{
	json_auto_t *member = shared_get(&cluster_state.member);
	VM_REGISTRY_AUTO struct vm_registry *registry = vm_registry_get(c->env);
	json_t *machines = json_object_get(c->result, "machines"), *entry;
	char own[HOST_NAME_MAX + 1];
	const char *here = vm_own_name(c->env, own);
	size_t i;

	js_bool(c->result, "clustered", member != NULL);
	json_array_foreach(machines, i, entry) {
		js_bool(entry, "remote", js_string(entry, "host") != NULL);
		list_name_host(member, registry, entry, here);
	}
}
