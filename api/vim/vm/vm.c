/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Properties of a VM.  The table lists the parts of config and summary that need no further query. */
#include "api/vim/trees.h"
#include "api/vim/vcenter/custom_fields.h"
#include "api/vim/vim.h"
#include "common/clock.h"

bool vim_is_running(const json_t *vm)
{
	return vm_state_of(vm) == VM_STATE_ON || vm_state_of(vm) == VM_STATE_PAUSED;
}

const char *vim_power_state(const json_t *vm)
{
	if (vim_is_running(vm) || vm_state_of(vm) == VM_STATE_UNKNOWN)
		return "poweredOn";
	return vm_state_of(vm) == VM_STATE_SUSPENDED ? "suspended" : "poweredOff";
}

static const char *connection_state(const json_t *vm)
{
	switch (vm_state_of(vm)) {
	case VM_STATE_INVALID:
		return "invalid";
	case VM_STATE_INACCESSIBLE:
		return "inaccessible";
	case VM_STATE_UNKNOWN:
		return "disconnected";
	default:
		return "connected";
	}
}

/* A .vmx without a UUID gets one from the VM's number.  One that cannot be read may have any. */
GETTER(vim_get_vm_uuid)
{
	if (!json_object_get(o->data, "drives"))
		return vim_uuid(js_string(o->data, "uuid"));
	return vim_uuid(js_string(o->data, "uuid"))
		       ?: json_sprintf("00000000-0000-0000-0000-%012x", (unsigned)js_number(o->data, "id"));
}

GETTER(vim_get_instance_uuid)
{
	return vim_uuid(js_string(o->data, "instance_uuid")) ?: vim_get_vm_uuid(v, o);
}

/* Fence agents take a VM with a UUID that is not "poweredOn" for stopped, but one that cannot be read may run. */
static GETTER(get_config_uuid)
{
	const enum vm_state state = vm_state_of(o->data);

	return state == VM_STATE_INACCESSIBLE || state == VM_STATE_INVALID ? NULL : vim_get_vm_uuid(v, o);
}

/* The inventory learns late of a start by a host that is cut off, so for fencing the VM's lock must confirm it. */
static GETTER(get_power_state)
{
	const char *state = vim_power_state(o->data);

	if (vim_is_power_only(v) && strcmp(state, "poweredOn") != 0) {
		const json_t *fresh = vim_try_query(v, "status", vim_vm_args(o->data, NULL));

		if (js_flag(fresh, "stale") || vm_state_of(fresh) != vm_state_of(o->data))
			state = "poweredOn";
	}
	return vim_scalar("VirtualMachinePowerState", state);
}

static GETTER(get_template)
{
	return json_boolean(js_flag(o->data, "template"));
}

GETTER(vim_get_vm_files)
{
	const char *vmx = js_string(o->data, "vmx"), *end = strrchr(vmx, '/') ?: strchrnul(vmx, ' ');

	return DATA("VirtualMachineFileInfo", STR("vmPathName", vmx),
		    VAL("snapshotDirectory suspendDirectory logDirectory", json_stringn(vmx, (size_t)(end - vmx))));
}

static GETTER(get_config)
{
	return vim_vm_config(v, o->data);
}

static GETTER(get_runtime)
{
	const uint64_t mhz = js_number(o->data, "cpus") * vim_vm_cpu_mhz(v, o->data);
	const uint64_t mb = js_number(o->data, "memory_bytes") / MIB;

	return DATA("VirtualMachineRuntimeInfo", VAL("host", vim_host_of(o->data)),
		    ENUM("connectionState", "VirtualMachineConnectionState", connection_state(o->data)),
		    VAL("powerState", get_power_state(v, o)),
		    ENUM("faultToleranceState", "VirtualMachineFaultToleranceState", "notConfigured"),
		    BOOL("toolsInstallerMounted", false), TIME("bootTime", js_number(o->data, "started")),
		    INT_IF(mhz, "maxCpuUsage", mhz), INT_IF(mb, "maxMemoryUsage", mb), INT("numMksConnections", 0),
		    BOOL("paused", vm_state_of(o->data) == VM_STATE_PAUSED));
}

static GETTER(get_heartbeat)
{
	if (!vm_guest_service(o->data))
		return vim_scalar("ManagedEntityStatus", "gray");
	return vim_scalar("ManagedEntityStatus", js_number(o->data, "agent_silent_s") ? "red" : "green");
}

/* The kernel merges no pages of guest memory, and compresses only what it swaps. */
static GETTER(get_stats)
{
	const json_t *vm = o->data, *usage = vim_is_running(vm) ? json_object_get(vm, "usage") : NULL;
	const bool at_rest = vm_state_of(vm) == VM_STATE_OFF || vm_state_of(vm) == VM_STATE_SUSPENDED;
	const bool known = usage || at_rest;
	const uint64_t started = js_number(vm, "started"), size = js_number(vm, "memory_bytes");
	const uint64_t resident = js_number(usage, "memory_bytes"), mhz = usage ? vim_vm_cpu_mhz(v, vm) : 0;
	const uint64_t ballooned = size - min_u64(js_number(vm, "balloon_bytes") ?: size, size);
	const int64_t swapped = usage ? vim_swapped_bytes(v, o) : 0;

	return DATA("VirtualMachineQuickStats",
		    INT_IF(known, "overallCpuUsage", js_number(usage, "cpu_percent") * mhz / 100),
		    INT_IF(at_rest, "guestMemoryUsage", 0), INT_IF(known, "hostMemoryUsage", resident / MIB),
		    VAL("guestHeartbeatStatus", get_heartbeat(v, o)),
		    INT_IF(known, "privateMemory", min_u64(resident, size) / MIB), INT_IF(known, "sharedMemory", 0),
		    INT_IF(known && swapped >= 0, "swappedMemory", (uint64_t)swapped / MIB),
		    INT_IF(known, "balloonedMemory", ballooned / MIB),
		    VAL("compressedMemory", known && !swapped ? vim_number("xsd:long", 0) : NULL),
		    INT_IF(started || at_rest, "uptimeSeconds", started ? clock_wall_s() - started : 0));
}

static GETTER(get_config_summary)
{
	const json_t *vm = o->data;
	const bool known = json_object_get(vm, "drives");
	unsigned disks = 0;
	json_t *d;

	EACH(d, json_object_get(vm, "drives"))
		disks += js_is(d, "kind", "disk");
	return DATA("VirtualMachineConfigSummary", STR("name", js_string(vm, "name")),
		    VAL("template", get_template(v, o)), STR("vmPathName", js_string(vm, "vmx")),
		    INT_IF(known, "memorySizeMB", js_number(vm, "memory_bytes") / MIB),
		    INT_IF(known, "numCpu", js_number(vm, "cpus")),
		    INT_IF(known, "numEthernetCards", json_array_size(json_object_get(vm, "nics"))),
		    INT_IF(known, "numVirtualDisks", disks), VAL("uuid", vim_get_vm_uuid(v, o)),
		    VAL("instanceUuid", vim_get_instance_uuid(v, o)),
		    VAL("guestId", vim_guest_id_from_vmx(js_string(vm, "guest_os"))),
		    VAL("guestFullName", vim_guest_full_name(js_string(vm, "guest_os"))),
		    STR("annotation", js_string(vm, "annotation") ?: ""));
}

static GETTER(get_summary)
{
	return DATA("VirtualMachineSummary", REF("vm", "VirtualMachine", o->id), VAL("runtime", get_runtime(v, o)),
		    VAL("guest", vim_get_guest_summary(v, o)), VAL("config", get_config_summary(v, o)),
		    VAL("storage", vim_get_storage_summary(v, o)), VAL("quickStats", get_stats(v, o)),
		    VAL("overallStatus", vim_get_status(v, o)), VAL("customValue", vim_get_custom_values(v, o)));
}

GETTER(vim_get_capability)
{
	return DATA("VirtualMachineCapability",
		    BOOL("snapshotOperationsSupported multipleSnapshotsSupported poweredOffSnapshotsSupported "
			 "memorySnapshotsSupported revertToSnapshotSupported quiescedSnapshotsSupported "
			 "toolsSyncTimeSupported "
			 "bootOptionsSupported bootRetryOptionsSupported changeTrackingSupported "
			 "multipleCoresPerSocketSupported "
			 "memoryReservationLockSupported nestedHVSupported secureBootSupported",
			 true));
}

static void add_once(json_t *list, const char *kind, const json_t *object)
{
	json_t *ref;

	EACH(ref, items(list))
		if (js_is(object, "moid", text_of(ref)))
			return;
	vim_add(list, vim_ref_to(kind, object));
}

static GETTER(get_vm_datastores)
{
	json_t *list = vim_array(MOREF), *d;

	add_once(list, "Datastore", vim_datastore_of(v, js_string(o->data, "vmx")));
	EACH(d, json_object_get(o->data, "drives"))
		add_once(list, "Datastore", vim_datastore_of(v, js_string(d, "path")));
	return list;
}

static GETTER(get_vm_networks)
{
	json_t *list = vim_array(MOREF), *nic;

	EACH(nic, json_object_get(o->data, "nics"))
		add_once(list, "Network", vim_find_named(vim_all_networks(v), js_string(nic, "network")));
	return list;
}

static GETTER(get_resource_config)
{
	const json_t *config = vim_keep(v, get_config(v, o));

	return config ? DATA("ResourceConfigSpec", REF("entity", "VirtualMachine", o->id),
			     VAL("cpuAllocation", json_incref(vim_arg(config, "cpuAllocation"))),
			     VAL("memoryAllocation", json_incref(vim_arg(config, "memoryAllocation"))))
		      : NULL;
}

const struct property vm_properties[] = {
	{ "parent", .get = vim_get_vm_parent },
	{ "resourcePool", .get = vim_get_vm_pool },
	{ "config", .get = get_config },
	{ "config.name", .get = vim_get_name },
	{ "config.uuid", .get = get_config_uuid },
	{ "config.instanceUuid", .get = vim_get_instance_uuid },
	{ "config.template", .get = get_template },
	{ "config.files", .get = vim_get_vm_files },
	{ "runtime summary.runtime", .get = get_runtime },
	{ "runtime.powerState summary.runtime.powerState", .get = get_power_state },
	{ "summary", .get = get_summary },
	{ "summary.config", .get = get_config_summary },
	{ "summary.quickStats", .get = get_stats },
	{ "value customValue summary.customValue", .get = vim_get_custom_values },
	{ "guest", .get = vim_get_guest },
	{ "guestHeartbeatStatus", .get = get_heartbeat },
	{ "capability", .get = vim_get_capability },
	{ "datastore", .get = get_vm_datastores },
	{ "network", .get = get_vm_networks },
	{ "layoutEx", .get = vim_get_layout },
	{ "snapshot", .get = vim_get_snapshot_info },
	{ "rootSnapshot", .get = vim_get_root_snapshots },
	{ "storage", .get = vim_get_storage },
	{ "resourceConfig", .get = get_resource_config },
	{ "environmentBrowser", .get = vim_get_browser },
	{ .names = "parentVApp layout" },
	{ 0 },
};
