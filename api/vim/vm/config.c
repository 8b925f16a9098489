/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The property "config" of a VM.  What a spec can set is read back through the same tables. */
#include <fnmatch.h>
#include <stdlib.h>

#include "api/vim/vim.h"

/* The settings that have properties of their own. */
#define NOT_EXTRA                                                                                           \
	"@(@(scsi|sata|ide|nvme|virtio|ethernet|serial|floppy)[0-9]*|"                                      \
	"displayName|annotation|guestOS|memSize|numvcpus|firmware|.encoding|lunette.*|" SNAP_OVF_DEFINITION \
	"*|" SNAP_OVF_SECRET_DEFAULT "*|" SNAP_OVF_TRANSPORT ")"
/* The settings that a start or a stop changes. */
#define NOT_CONFIG "@(lunette.*|cleanShutdown|checkpoint.*|vm.genid*|" HV_KEY_CLOCK_OFFSET ")"

/* Members of one object are in the order of the WSDL. */
const struct setting vm_setting_table[] = {
	{ "annotation", 's', "annotation", "" },
	{ "alternateGuestName", 's', "guestOSAltName", "" },
	{ "numCPUs", 'i', "numvcpus", NULL },
	{ "numCoresPerSocket", 'i', "cpuid.coresPerSocket", NULL },
	{ "memoryMB", 'i', "memSize", NULL },
	{ "memoryHotAddEnabled", 'b', "mem.hotadd", NULL },
	{ "cpuHotAddEnabled", 'b', "vcpu.hotadd", NULL },
	{ "cpuHotRemoveEnabled", 'b', "vcpu.hotremove", "FALSE" },
	{ "swapPlacement", 's', NULL, "inherit" },
	{ "firmware", 's', "firmware", NULL },
	{ "memoryReservationLockedToMax", 'b', "sched.mem.pin", NULL },
	{ "nestedHVEnabled", 'b', "vhv.enable", NULL },
	{ "vPMCEnabled", 'b', NULL, "FALSE" },
	{ "latencySensitivity.level", 's', "sched.cpu.latencySensitivity", "normal" },
	{ "tools.afterPowerOn", 'b', "toolScripts.afterPowerOn", "TRUE" },
	{ "tools.afterResume", 'b', "toolScripts.afterResume", "TRUE" },
	{ "tools.beforeGuestStandby", 'b', "toolScripts.beforeSuspend", "TRUE" },
	{ "tools.beforeGuestShutdown", 'b', "toolScripts.beforePowerOff", "TRUE" },
	{ "tools.beforeGuestReboot", 'b', "toolScripts.beforeReset", "FALSE" },
	{ "tools.toolsUpgradePolicy", 's', "tools.upgrade.policy", "manual" },
	{ "tools.syncTimeWithHost", 'b', "tools.syncTime", NULL },
	{ "flags.enableLogging", 'b', "logging", "TRUE" },
	{ "flags.diskUuidEnabled", 'b', "disk.EnableUUID", NULL },
	{ "flags.virtualMmuUsage", 's', NULL, "automatic" },
	{ "flags.virtualExecUsage", 's', NULL, "hvAuto" },
	{ "bootOptions.bootDelay", 'l', "bios.bootDelay", NULL },
	{ "bootOptions.enterBIOSSetup", 'b', NULL, "FALSE" },
	{ "bootOptions.efiSecureBootEnabled", 'b', "uefi.secureBoot.enabled", NULL },
	{ "bootOptions.bootRetryEnabled", 'b', "bios.bootRetry.enabled", NULL },
	{ "bootOptions.bootRetryDelay", 'l', "bios.bootRetry.delay", NULL },
	{ "bootOptions.networkBootProtocol", 's', NULL, "ipv4" },
	{ 0 },
};

const struct setting nic_setting_table[] = {
	{ "wakeOnLanEnabled", 'b', ".wakeOnPcktRcv", "FALSE" },
	{ "resourceAllocation.reservation", 'l', NULL, "0" },
	{ "resourceAllocation.share.level", 's', NULL, "normal" },
	{ "resourceAllocation.limit", 'l', NULL, "-1" },
	{ "uptCompatibilityEnabled", 'b', ".uptCompatibility", "FALSE" },
	{ 0 },
};

const struct setting connection_setting_table[] = {
	{ "connectable.allowGuestControl", 'b', ".allowGuestConnectionControl", "TRUE" },
	{ 0 },
};

static json_t *details(struct vim_call *v, const json_t *vm)
{
	return vm ? vim_query(v, "status", vim_vm_args(vm, json_pack("{s:b}", "config", true))) : NULL;
}

json_t *vim_vm_settings(struct vim_call *v, const json_t *vm)
{
	return json_object_get(details(v, vm), "config");
}

const char *vim_vm_setting(struct vim_call *v, const json_t *vm, const char *prefix, const char *key)
{
	json_t *settings = vim_vm_settings(v, vm), *value;
	const size_t n = strlen(prefix);
	const char *name;

	json_object_foreach(settings, name, value)
		if (strncasecmp(name, prefix, n) == 0 && strcasecmp(name + n, key) == 0)
			return json_string_value(value);
	return NULL;
}

struct hv_config vim_vm_source(struct vim_call *v, const json_t *vm)
{
	return hv_config_of_json(vim_vm_settings(v, vm));
}

int vim_vm_hardware_version(struct vim_call *v, const json_t *vm)
{
	return (int)hv_setting_value(vim_vm_source(v, vm), "virtualHW.version");
}

bool vim_vm_flag(struct vim_call *v, const json_t *vm, const char *prefix, const char *key)
{
	return dict_bool(vim_vm_setting(v, vm, prefix, key)) == 1;
}

const char *vim_vm_device_file(struct vim_call *v, const json_t *vm, const char *node)
{
	return js_string(json_object_get(json_object_get(details(v, vm), "device_files"), node), "path");
}

json_t *vim_setting_value(struct vim_call *v, const json_t *vm, const char *node, const struct setting *table,
			  const char *path)
{
	const struct setting *s = table;
	char applied[HV_SETTING_TEXT_MAX];
	const char *text = NULL;

	while (strcmp(s->path, path) != 0)
		s++;
	if (!s->otherwise)
		text = hv_setting_text(vim_vm_source(v, vm), s->key, applied);
	else if (s->key)
		text = vim_vm_setting(v, vm, node, s->key);
	if (!text)
		text = s->otherwise;
	switch (s->type) {
	case 'b':
		return json_boolean(dict_bool(text) == 1);
	case 'i':
		return json_integer(number_or(text, 0));
	case 'l':
		return vim_number("xsd:long", number_or(text, 0));
	default:
		return json_string(text);
	}
}

#define SETTING(path) VAL(path, vim_setting_value(v, vm, "", vm_setting_table, path))

static json_t *setting_group(struct vim_call *v, const json_t *vm, const char *type, const char *prefix)
{
	json_t *group = EMPTY(type);

	for (const struct setting *s = vm_setting_table; s->path; s++)
		if (strncmp(s->path, prefix, strlen(prefix)) == 0)
			json_object_set_new(group, s->path + strlen(prefix),
					    vim_setting_value(v, vm, "", vm_setting_table, s->path));
	return group;
}

json_t *vim_shares_info(int64_t shares, uint64_t normal_shares)
{
	static const char *const levels[] = { [-HV_SHARES_LOW] = "low",
					      [-HV_SHARES_NORMAL] = "normal",
					      [-HV_SHARES_HIGH] = "high" };

	return DATA("SharesInfo", INT("shares", (int)hv_shares_count(shares, normal_shares)),
		    ENUM("level", "SharesLevel", shares > 0 ? "custom" : levels[-shares]));
}

json_t *vim_allocation_info(int64_t reservation, int64_t limit, int64_t shares, uint64_t normal_shares)
{
	return DATA("ResourceAllocationInfo", LONG("reservation", reservation), BOOL("expandableReservation", false),
		    LONG("limit", limit), VAL("shares", vim_shares_info(shares, normal_shares)));
}

static json_t *allocation(struct vim_call *v, const json_t *vm, const char *prefix, uint64_t normal_shares)
{
	const struct hv_config config = vim_vm_source(v, vm);
	char key[PATH_MAX];
	const int64_t reservation = hv_setting_value(config, path_format(key, "%smin", prefix));
	const int64_t limit = hv_setting_value(config, path_format(key, "%smax", prefix));
	const int64_t shares = hv_setting_value(config, path_format(key, "%sshares", prefix));

	return vim_allocation_info(reservation, limit ?: -1, shares, normal_shares);
}

static json_t *extra_config(struct vim_call *v, const json_t *vm)
{
	json_t *list = vim_array("OptionValue"), *value;
	json_auto_t *settings = json_copy(vim_vm_settings(v, vm));
	const char *key;

	json_object_update(settings, json_object_get(details(v, vm), "guestinfo"));
	json_object_foreach(settings, key, value)
		if (fnmatch(NOT_EXTRA, key, FNM_EXTMATCH | FNM_CASEFOLD) || str_ends_nocase(key, ".ctkEnabled"))
			vim_add(list, DATA("OptionValue", STR("key", key), VAL("value", json_incref(value))));
	return list;
}

bool vim_vm_is_tracked(struct vim_call *v, const json_t *vm)
{
	bool has_disk = false;
	json_t *d;

	EACH(d, json_object_get(vm, "drives")) {
		has_disk |= js_is(d, "kind", "disk");
		if (js_is(d, "kind", "disk") && js_flag(vim_disk_info(v, js_string(d, "path")), "tracked"))
			return true;
	}
	return !has_disk && vim_vm_flag(v, vm, "", "ctkEnabled");
}

json_t *vim_change_version(struct vim_call *v, const json_t *vm)
{
	json_t *settings = vim_vm_settings(v, vm), *value;
	unsigned long long sum = 0;
	const char *key;

	json_object_foreach(settings, key, value)
		if (fnmatch(NOT_CONFIG, key, FNM_EXTMATCH | FNM_CASEFOLD))
			sum += vm_path_hash(key) * (vm_path_hash(text_of(value) ?: "") | 1);
	EACH(value, json_object_get(details(v, vm), "drives"))
		sum += js_number(value, "bytes") * (2 * value_index + 1);
	return json_sprintf("%016llx", sum);
}

static void add_bootable(json_t *order, const json_t *devices, const char *type, const char *node)
{
	json_t *d;

	EACH(d, items(devices))
		if (strcasecmp(js_string(d, "#node"), node) == 0)
			vim_add(order, DATA(type, VAL("deviceKey", json_incref(vim_arg(d, "key")))));
}

static json_t *boot_options(struct vim_call *v, const json_t *vm, const json_t *devices)
{
	json_t *options = setting_group(v, vm, "VirtualMachineBootOptions", "bootOptions."),
	       *order = vim_array("VirtualMachineBootOptionsBootableDevice"), *d;
	json_auto_t *last = json_incref(vim_arg(options, "networkBootProtocol"));
	char kinds[PATH_MAX], disks[PATH_MAX], *state, *inner;

	path_format(kinds, "%s", vim_vm_setting(v, vm, "", "bios.bootOrder") ?: "");
	path_format(disks, "%s", vim_vm_setting(v, vm, "", "bios.hddOrder") ?: "");
	EACH(d, json_object_get(vm, "drives"))
		if (!*disks && js_is(d, "kind", "disk"))
			path_format(disks, "%s", js_string(d, "node"));
	for (char *kind = strtok_r(kinds, ", ", &state); kind; kind = strtok_r(NULL, ", ", &state)) {
		if (strcasecmp(kind, "cdrom") == 0)
			vim_add(order, EMPTY("VirtualMachineBootOptionsBootableCdromDevice"));
		else if (strcasecmp(kind, "floppy") == 0)
			vim_add(order, EMPTY("VirtualMachineBootOptionsBootableFloppyDevice"));
		else if (strcasecmp(kind, "hdd") != 0)
			add_bootable(order, devices, "VirtualMachineBootOptionsBootableEthernetDevice",
				     strcasecmp(kind, "ethernet") ? kind : "ethernet0");
		else
			for (char *node = strtok_r(disks, ", ", &inner); node; node = strtok_r(NULL, ", ", &inner))
				add_bootable(order, devices, "VirtualMachineBootOptionsBootableDiskDevice", node);
	}
	json_object_del(options, "networkBootProtocol");
	return vim_extend(options, DATA(NULL, VAL("bootOrder", order), VAL("networkBootProtocol", json_incref(last))));
}

json_t *vim_vm_config(struct vim_call *v, json_t *vm)
{
	const uint64_t cpus = js_number(vm, "cpus"), mb = js_number(vm, "memory_bytes") / MIB;
	const struct object *o = &(struct object){ .data = vm };
	json_t *devices, *tools;

	if (!json_object_get(vm, "drives"))
		return NULL;
	devices = vim_keep(v, vim_vm_devices(v, vm));
	tools = vim_extend(
		setting_group(v, vm, "ToolsConfigInfo", "tools."),
		DATA(NULL, VAL("lastInstallInfo", DATA("ToolsConfigInfoToolsLastInstallInfo", INT("counter", 0)))));
	return DATA("VirtualMachineConfigInfo", VAL("changeVersion", vim_change_version(v, vm)),
		    TIME("modified", js_number(details(v, vm), "modified") ?: 1), VAL("name", vim_get_name(v, o)),
		    VAL("guestFullName", vim_guest_full_name(js_string(vm, "guest_os"))),
		    VAL("version", json_sprintf("vmx-%02d", vim_vm_hardware_version(v, vm))),
		    VAL("uuid", vim_get_vm_uuid(v, o)), VAL("instanceUuid", vim_get_instance_uuid(v, o)),
		    BOOL("template", js_flag(vm, "template")),
		    VAL("guestId", vim_guest_id_from_vmx(js_string(vm, "guest_os"))), SETTING("alternateGuestName"),
		    SETTING("annotation"), VAL("files", vim_get_vm_files(v, o)), VAL("tools", tools),
		    VAL("flags", setting_group(v, vm, "VirtualMachineFlagInfo", "flags.")),
		    VAL("defaultPowerOps", EMPTY("VirtualMachineDefaultPowerOpInfo")),
		    VAL("hardware", DATA("VirtualHardware", INT("numCPU", cpus), SETTING("numCoresPerSocket"),
					 INT("memoryMB", mb), VAL("device", json_incref(devices)))),
		    VAL("cpuAllocation", allocation(v, vm, "sched.cpu.", 1000 * cpus)),
		    VAL("memoryAllocation", allocation(v, vm, "sched.mem.", 10 * mb)),
		    VAL("latencySensitivity", setting_group(v, vm, "LatencySensitivity", "latencySensitivity.")),
		    SETTING("memoryHotAddEnabled"), SETTING("cpuHotAddEnabled"), SETTING("cpuHotRemoveEnabled"),
		    VAL("extraConfig", extra_config(v, vm)), SETTING("swapPlacement"),
		    VAL("bootOptions", boot_options(v, vm, devices)), VAL("vAppConfig", vim_vapp_config(v, vm)),
		    BOOL("changeTrackingEnabled", vim_vm_is_tracked(v, vm)), STR("firmware", js_string(vm, "firmware")),
		    SETTING("memoryReservationLockedToMax"), SETTING("nestedHVEnabled"), SETTING("vPMCEnabled"));
}
