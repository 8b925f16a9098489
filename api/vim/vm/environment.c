/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The EnvironmentBrowser: what a new VM has, and what it can use. */
#include <stdlib.h>

#include "api/vim/trees.h"

#define OLDEST_HARDWARE 4
#define OF_VM "-envmgr" /* follows the ID of a VM */

/* The data of a VM's browser has the VM in "#vm". */
json_t *vim_find_browser(struct vim_call *v, const char *id)
{
	char vm_id[16];
	json_t *vm = NULL;

	if (sscanf(id, "%15[0-9]", vm_id) == 1 && strcmp(id + strlen(vm_id), OF_VM) == 0)
		vm = vim_find_vm(v, vm_id);
	if (!vm && strcmp(id, ID_BROWSER) != 0)
		return NULL;
	return vim_keep(v, json_pack("{s:O*}", "#vm", vm));
}

GETTER(vim_get_browser)
{
	char id[PATH_MAX];

	return vim_ref("EnvironmentBrowser", path_format(id, "%s" OF_VM, o->id));
}

static int default_version(struct vim_call *v)
{
	const json_t *vm = json_object_get(v->self.data, "#vm");

	return vm ? vim_vm_hardware_version(v, vm) : DEFAULT_HARDWARE;
}

static json_t *describe_guest(struct vim_call *v, const char *id)
{
	const char *guest_os = text_of(vim_keep(v, vim_guest_id_to_vmx(id)));

	return guest_os ? DATA("GuestOsDescriptor", STR("id", id), STR("family", vim_guest_family(guest_os)),
			       VAL("fullName", vim_guest_full_name(guest_os)),
			       VAL("vRAMSizeInKB", DATA("IntOption", INT("min", 1), INT("max", MAX_VIDEO_KB),
							INT("defaultValue", VIDEO_KB))))
			: NULL;
}

/* Any guest can have any hardware. */
int vim_do_config_option(struct vim_call *v)
{
	const char *key = vim_arg_text(v->args, "key") ?: vim_arg_text(v->args, "spec.key") ?: "";
	const int64_t version = !*key ? default_version(v) : strncmp(key, "vmx-", 4) == 0 ? number_or(key + 4, 0) : 0;
	const json_t *ids = vim_arg_list(v->args, "spec.guestId") ?: vim_keep(v, vim_guest_ids());
	json_t *guests, *id;

	if (*key && (version < OLDEST_HARDWARE || version > NEWEST_HARDWARE))
		return vim_invalid(v, "key");
	guests = vim_array("GuestOsDescriptor");
	EACH(id, ids)
		vim_add(guests, describe_guest(v, text_of(id) ?: ""));
	v->result =
		DATA("VirtualMachineConfigOption", VAL("version description", json_sprintf("vmx-%02d", (int)version)),
		     VAL("guestOSDescriptor", guests), INT("guestOSDefaultIndex", 0),
		     VAL("hardwareOptions", DATA("VirtualHardwareOption", INT("hwVersion", version))),
		     VAL("capabilities", vim_get_capability(v, NULL)), VAL("datastore", EMPTY("DatastoreOption")),
		     VAL("defaultDevice", vim_vm_devices(v, NULL)));
	return 0;
}

int vim_do_config_descriptors(struct vim_call *v)
{
	v->result = vim_array("VirtualMachineConfigOptionDescriptor");
	for (int version = OLDEST_HARDWARE; version <= NEWEST_HARDWARE; version++)
		vim_add(v->result, DATA("VirtualMachineConfigOptionDescriptor",
					VAL("key description", json_sprintf("vmx-%02d", (int)version)),
					VAL("host", vim_get_hosts(v, NULL)), BOOL("createSupported", true),
					BOOL("defaultConfigOption", version == default_version(v)),
					BOOL("runSupported upgradeSupported", true)));
	return 0;
}

/* Returns a new reference. */
static json_t *property_of(struct vim_call *v, const json_t *ref, const char *path)
{
	json_t *value = NULL;
	struct object o;

	if (vim_object_find(v, ref, &o))
		vim_object_get(v, &o, path, &value);
	return json_incref(value);
}

int vim_do_config_target(struct vim_call *v)
{
	json_t *datastores = vim_array("VirtualMachineDatastoreInfo"),
	       *networks = vim_array("VirtualMachineNetworkInfo"), *ref;
	const json_t *host = vim_find_host(v, vim_arg_text(v->args, "host") ?: ID_HOST);
	json_auto_t *datastore_refs = vim_get_datastores(v, NULL), *network_refs = vim_get_networks(v, NULL);

	EACH(ref, items(datastore_refs))
		vim_add(datastores,
			DATA("VirtualMachineDatastoreInfo", VAL("name", property_of(v, ref, "name")),
			     VAL("datastore", property_of(v, ref, "summary")),
			     VAL("capability", property_of(v, ref, "capability")),
			     VAL("maxFileSize", property_of(v, ref, "info.maxFileSize")),
			     STR("mode", js_flag(json_object_get(vim_all_datastores(v), text_of(ref)), "read_only")
						 ? "readOnly"
						 : "readWrite")));
	EACH(ref, items(network_refs))
		vim_add(networks, DATA("VirtualMachineNetworkInfo", VAL("name", property_of(v, ref, "name")),
				       VAL("network", property_of(v, ref, "summary"))));
	v->result = DATA("ConfigTarget", INT("numCpus", js_number(host, "cpus")),
			 INT("numCpuCores", js_number(vim_host_system(v, host), "cores")),
			 INT("numNumaNodes", js_number(vim_host_system(v, host), "numa_nodes")),
			 BOOL("smcPresent", false), VAL("datastore", datastores), VAL("network", networks),
			 INT("maxMemMBOptimalPerf", js_number(host, "memory_bytes") / MIB),
			 VAL("resourcePool", vim_get_root_pool_runtime(v, &v->self)));
	return host ? 0 : vim_invalid(v, "host");
}
