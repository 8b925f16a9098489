/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Properties of a VM.  The table lists the parts of config and summary that need no further query. */
#include <fnmatch.h>
#include <stdlib.h>

#include "api/vim/vim.h"
#include "common/clock.h"

/* The settings that have properties of their own. */
#define NOT_EXTRA \
	"@(@(scsi|sata|ide|nvme|virtio|ethernet)[0-9]*|displayName|annotation|guestOS|memSize|numvcpus|firmware|.encoding|lunette.*)"

const char *power_state(const json_t *vm)
{
	return has_word("on paused unknown", js_string(vm, "state")) ? "poweredOn"
	       : js_is(vm, "state", "suspended")		     ? "suspended"
								     : "poweredOff";
}

json_t *vm_settings(struct vim_call *v, const json_t *vm)
{
	return json_object_get(query(v, "status", vm_args(vm, json_pack("{s:b}", "config", true))), "config");
}

const char *vm_setting(struct vim_call *v, const json_t *vm, const char *prefix, const char *key)
{
	json_t *settings = vm_settings(v, vm), *value;
	const size_t n = strlen(prefix);
	const char *name;

	json_object_foreach(settings, name, value)
		if (strncasecmp(name, prefix, n) == 0 && strcasecmp(name + n, key) == 0)
			return json_string_value(value);
	return NULL;
}

static GETTER(get_uuid)
{
	return vim_uuid(js_string(o->data, "uuid"))
		       ?: json_sprintf("00000000-0000-0000-0000-%012x", (unsigned)js_number(o->data, "id"));
}

static GETTER(get_instance_uuid)
{
	return vim_uuid(js_string(o->data, "instance_uuid")) ?: get_uuid(v, o);
}

static GETTER(get_template)
{
	return json_boolean(js_flag(o->data, "template"));
}

static GETTER(get_files)
{
	const char *vmx = js_string(o->data, "vmx"), *end = strrchr(vmx, '/') ?: strchrnul(vmx, ' ');

	return DATA("VirtualMachineFileInfo", STR("vmPathName", vmx),
		    VAL("snapshotDirectory suspendDirectory logDirectory", json_stringn(vmx, (size_t)(end - vmx))));
}

json_t *allocation_info(int64_t reservation, int64_t limit, const char *shares, uint64_t normal_shares)
{
	const int custom = atoi(shares);
	const char *level = custom ? "custom" : has_word("low high", shares) ? shares : "normal";
	const uint64_t standard = *level == 'l' ? normal_shares / 2 : *level == 'h' ? normal_shares * 2 : normal_shares;

	return DATA("ResourceAllocationInfo", LONG("reservation", reservation), BOOL("expandableReservation", false),
		    LONG("limit", limit),
		    VAL("shares", DATA("SharesInfo", INT("shares", custom ?: (int)standard),
				       ENUM("level", "SharesLevel", level))));
}

static json_t *allocation(struct vim_call *v, const json_t *vm, const char *prefix, uint64_t normal_shares)
{
	return allocation_info(atoll(vm_setting(v, vm, prefix, "min") ?: "0"),
			       atoll(vm_setting(v, vm, prefix, "max") ?: "0") ?: -1,
			       vm_setting(v, vm, prefix, "shares") ?: "normal", normal_shares);
}

static json_t *extra_config(struct vim_call *v, const json_t *vm)
{
	json_t *list = vim_array("OptionValue"), *settings = vm_settings(v, vm), *value;
	const char *key;

	json_object_foreach(settings, key, value)
		if (fnmatch(NOT_EXTRA, key, FNM_EXTMATCH | FNM_CASEFOLD))
			vim_add(list, DATA("OptionValue", STR("key", key), VAL("value", json_incref(value))));
	return list;
}

static bool is_tracked(struct vim_call *v, const json_t *vm)
{
	json_t *d;

	EACH(d, json_object_get(vm, "drives"))
		if (js_is(d, "kind", "disk") && js_flag(disk_info(v, js_string(d, "path")), "tracked"))
			return true;
	return false;
}

json_t *vm_config(struct vim_call *v, json_t *vm)
{
	const uint64_t cpus = js_number(vm, "cpus"), mb = js_number(vm, "memory_bytes") / MIB;
	const struct object *o = &(struct object){ .data = vm };
	json_t *hardware;

	if (!json_object_get(vm, "drives"))
		return NULL;
	hardware = DATA("VirtualHardware", INT("numCPU", cpus),
			INT("numCoresPerSocket", atoi(vm_setting(v, vm, "", "cpuid.coresPerSocket") ?: "1")),
			INT("memoryMB", mb), VAL("device", vm_devices(v, vm)));
	return DATA("VirtualMachineConfigInfo", STR("changeVersion", ""),
		    ENUM("modified", "xsd:dateTime", "1970-01-01T00:00:00Z"), VAL("name", get_name(v, o)),
		    STR("guestFullName", js_string(vm, "guest_os")),
		    VAL("version", json_sprintf("vmx-%02d", atoi(vm_setting(v, vm, "", "virtualHW.version") ?: "4"))),
		    VAL("uuid", get_uuid(v, o)), VAL("instanceUuid", get_instance_uuid(v, o)),
		    VAL("template", get_template(v, o)), VAL("guestId", guest_id_from_vmx(js_string(vm, "guest_os"))),
		    STR("alternateGuestName", ""), STR("annotation", js_string(vm, "annotation") ?: ""),
		    VAL("files", get_files(v, o)), VAL("tools", EMPTY("ToolsConfigInfo")),
		    VAL("flags", EMPTY("VirtualMachineFlagInfo")),
		    VAL("defaultPowerOps", EMPTY("VirtualMachineDefaultPowerOpInfo")), VAL("hardware", hardware),
		    VAL("cpuAllocation", allocation(v, vm, "sched.cpu.", 1000 * cpus)),
		    VAL("memoryAllocation", allocation(v, vm, "sched.mem.", 10 * mb)),
		    BOOL("memoryHotAddEnabled", dict_bool(vm_setting(v, vm, "", "mem.hotadd")) == 1),
		    BOOL("cpuHotAddEnabled", dict_bool(vm_setting(v, vm, "", "vcpu.hotadd")) == 1),
		    BOOL("cpuHotRemoveEnabled", false), VAL("extraConfig", extra_config(v, vm)),
		    VAL("bootOptions", DATA("VirtualMachineBootOptions",
					    BOOL("efiSecureBootEnabled",
						 dict_bool(vm_setting(v, vm, "", "uefi.secureBoot.enabled")) == 1))),
		    BOOL("changeTrackingEnabled", is_tracked(v, vm)), STR("firmware", js_string(vm, "firmware")));
}

static GETTER(get_config)
{
	return vm_config(v, o->data);
}

static GETTER(get_runtime)
{
	return DATA("VirtualMachineRuntimeInfo", VAL("host", host_of(v, o->data)),
		    ENUM("connectionState", "VirtualMachineConnectionState",
			 has_word("invalid inaccessible", js_string(o->data, "state")) ? js_string(o->data, "state")
			 : js_is(o->data, "state", "unknown")			       ? "disconnected"
										       : "connected"),
		    ENUM("powerState", "VirtualMachinePowerState", power_state(o->data)),
		    ENUM("faultToleranceState", "VirtualMachineFaultToleranceState", "notConfigured"),
		    BOOL("toolsInstallerMounted", false), TIME("bootTime", js_number(o->data, "started")),
		    INT("numMksConnections", 0), BOOL("paused", js_is(o->data, "state", "paused")));
}

/* The QEMU guest agent stands in for VMware Tools. */
static json_t *guest_state(const char *type, const json_t *vm)
{
	const bool agent = js_flag(vm, "agent");

	return DATA(type, ENUM("toolsStatus", "VirtualMachineToolsStatus", agent ? "toolsOk" : "toolsNotRunning"),
		    STR("toolsRunningStatus", agent ? "guestToolsRunning" : "guestToolsNotRunning"),
		    STR("ipAddress", arg_text(vm, "ip_addresses")));
}

static GETTER(get_guest)
{
	return vim_extend(guest_state("GuestInfo", o->data),
			  DATA(NULL, VAL("net", vim_array("GuestNicInfo")),
			       STR("guestState", js_flag(o->data, "agent") ? "running" : "notRunning")));
}

static GETTER(get_heartbeat)
{
	return vim_scalar("ManagedEntityStatus", js_flag(o->data, "agent") ? "green" : "gray");
}

static GETTER(get_stats)
{
	const json_t *usage = json_object_get(o->data, "usage");
	const uint64_t started = js_number(o->data, "started"),
		       mhz = usage ? js_number(query(v, "host.status", NULL), "cpu_mhz") : 0;

	return DATA("VirtualMachineQuickStats", INT("overallCpuUsage", js_number(usage, "cpu_percent") * mhz / 100),
		    INT("hostMemoryUsage", js_number(usage, "memory_bytes") / MIB),
		    VAL("guestHeartbeatStatus", get_heartbeat(v, o)),
		    INT("uptimeSeconds", started ? clock_wall_s() - started : 0));
}

/* Returns the file's key. */
static json_t *add_file(json_t *files, const char *path, const char *type, uint64_t bytes)
{
	const size_t key = json_array_size(items(files));

	vim_add(files, DATA("VirtualMachineFileLayoutExFileInfo", INT("key", key), STR("name", path), STR("type", type),
			    LONG("size", bytes)));
	return json_integer((json_int_t)key);
}

/* Adds the files of a disk and its parents.  Returns the chain, base disk first. */
static json_t *disk_chain(struct vim_call *v, const char *path, json_t *files)
{
	json_t *chain = vim_array("VirtualMachineFileLayoutExDiskUnit"), *extent;

	for (unsigned depth = 0; path && depth < SNAP_MAX_LINKS; depth++) {
		const json_t *info = disk_info(v, path);
		json_t *keys = vim_add(vim_array("int"), add_file(files, path, "diskDescriptor", 0));

		EACH(extent, json_object_get(info, "extents"))
			vim_add(keys, add_file(files, js_string(extent, "path"), "diskExtent",
					       extent_index ? 0 : js_number(info, "allocated_bytes")));
		json_array_insert_new(items(chain), 0,
				      DATA("VirtualMachineFileLayoutExDiskUnit", VAL("fileKey", keys)));
		path = js_string(info, "parent");
	}
	return chain;
}

static GETTER(get_layout)
{
	json_t *files = vim_array("VirtualMachineFileLayoutExFileInfo"),
	       *disks = vim_array("VirtualMachineFileLayoutExDiskLayout");
	json_t *devices = json_object_get(o->data, "drives") ? keep(v, vm_devices(v, o->data)) : NULL, *d;

	json_decref(add_file(files, js_string(o->data, "vmx"), "config", 0));
	EACH(d, items(devices))
		if (js_is(d, "#type", "VirtualDisk"))
			vim_add(disks, DATA("VirtualMachineFileLayoutExDiskLayout", INT("key", js_number(d, "key")),
					    VAL("chain", disk_chain(v, arg_text(d, "backing.fileName"), files))));
	return DATA("VirtualMachineFileLayoutEx", VAL("file", files), VAL("disk", disks),
		    TIME("timestamp", clock_wall_s() / 60 * 60));
}

static GETTER(get_storage_summary)
{
	uint64_t committed = 0, provisioned = 0;
	json_t *d;

	EACH(d, json_object_get(o->data, "drives")) {
		const char *path = js_is(d, "kind", "disk") ? js_string(d, "path") : NULL;

		provisioned += js_number(d, "bytes");
		for (unsigned depth = 0; path && depth < SNAP_MAX_LINKS;
		     depth++, path = js_string(disk_info(v, path), "parent"))
			committed += js_number(disk_info(v, path), "allocated_bytes");
	}
	return DATA("VirtualMachineStorageSummary", LONG("committed", committed),
		    LONG("uncommitted", provisioned - min_u64(committed, provisioned)), LONG("unshared", committed),
		    TIME("timestamp", clock_wall_s() / 60 * 60));
}

static GETTER(get_config_summary)
{
	const json_t *vm = o->data;
	unsigned disks = 0;
	json_t *d;

	EACH(d, json_object_get(vm, "drives"))
		disks += js_is(d, "kind", "disk");
	return DATA(
		"VirtualMachineConfigSummary", VAL("name", get_name(v, o)), VAL("template", get_template(v, o)),
		STR("vmPathName", js_string(vm, "vmx")), INT("memorySizeMB", js_number(vm, "memory_bytes") / MIB),
		INT("numCpu", js_number(vm, "cpus")),
		INT("numEthernetCards", json_array_size(json_object_get(vm, "nics"))), INT("numVirtualDisks", disks),
		VAL("uuid", get_uuid(v, o)), VAL("instanceUuid", get_instance_uuid(v, o)),
		VAL("guestId", guest_id_from_vmx(js_string(vm, "guest_os"))),
		STR("guestFullName", js_string(vm, "guest_os")), STR("annotation", js_string(vm, "annotation") ?: ""));
}

static GETTER(get_summary)
{
	return DATA("VirtualMachineSummary", REF("vm", "VirtualMachine", o->id), VAL("runtime", get_runtime(v, o)),
		    VAL("guest", guest_state("VirtualMachineGuestSummary", o->data)),
		    VAL("config", get_config_summary(v, o)), VAL("storage", get_storage_summary(v, o)),
		    VAL("quickStats", get_stats(v, o)), VAL("overallStatus", get_status(v, o)));
}

static GETTER(get_capability)
{
	return DATA(
		"VirtualMachineCapability",
		BOOL("snapshotOperationsSupported multipleSnapshotsSupported poweredOffSnapshotsSupported "
		     "memorySnapshotsSupported revertToSnapshotSupported quiescedSnapshotsSupported changeTrackingSupported",
		     true));
}

static void add_once(json_t *list, const char *kind, const json_t *object)
{
	json_t *ref;

	EACH(ref, items(list))
		if (js_is(object, "moid", text_of(ref)))
			return;
	vim_add(list, ref_to(kind, object));
}

static GETTER(get_vm_datastores)
{
	json_t *list = vim_array(MOREF), *d;

	add_once(list, "Datastore", datastore_of(v, js_string(o->data, "vmx")));
	EACH(d, json_object_get(o->data, "drives"))
		add_once(list, "Datastore", datastore_of(v, js_string(d, "path")));
	return list;
}

static GETTER(get_vm_networks)
{
	json_t *list = vim_array(MOREF), *nic;

	EACH(nic, json_object_get(o->data, "nics"))
		add_once(list, "Network", find_named(all_networks(v), js_string(nic, "network")));
	return list;
}

const struct property vm_properties[] = {
	{ "parent", .ref = { "Folder", ID_VM_FOLDER } },
	{ "resourcePool", .ref = { "ResourcePool", ID_POOL } },
	{ "config", .get = get_config },
	{ "config.name", .get = get_name },
	{ "config.uuid", .get = get_uuid },
	{ "config.instanceUuid", .get = get_instance_uuid },
	{ "config.template", .get = get_template },
	{ "config.files", .get = get_files },
	{ "runtime summary.runtime", .get = get_runtime },
	{ "summary", .get = get_summary },
	{ "summary.config", .get = get_config_summary },
	{ "summary.quickStats", .get = get_stats },
	{ "guest", .get = get_guest },
	{ "guestHeartbeatStatus", .get = get_heartbeat },
	{ "capability", .get = get_capability },
	{ "datastore", .get = get_vm_datastores },
	{ "network", .get = get_vm_networks },
	{ "layoutEx", .get = get_layout },
	{ "snapshot", .get = get_snapshot_info },
	{ "rootSnapshot", .get = get_root_snapshots },
	{ .names = "parentVApp layout storage resourceConfig environmentBrowser" },
	{ 0 },
};
