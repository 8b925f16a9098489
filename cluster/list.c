/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Names the hosts in a list of VMs. */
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

/* A VM that is off is shown on this host. */
void list_complete(struct vm_call *c)
{
	json_auto_t *member = shared_get(&cluster_state.member);
	json_t *machines = json_object_get(c->result, "machines"), *entry;
	char own[HOST_NAME_MAX + 1];
	const char *here = js_string(member, "host") ?: vm_host_name(own);
	size_t i;

	js_bool(c->result, "clustered", member != NULL);
	json_array_foreach(machines, i, entry) {
		js_bool(entry, "remote", js_string(entry, "host") != NULL);
		list_name_host(member, entry, here);
	}
}
