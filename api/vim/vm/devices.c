/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The virtual devices of a VM, with the keys that ESXi gives them. */
#include <stdlib.h>

#include "api/vim/vim.h"

static const struct bus {
	const char *name, *label;
	unsigned controllers, controller_key, drive_key, units, pci_unit;
} buses[] = {
	{ "ide", "IDE", 2, 200, 3000, 2, 0 },
	{ "scsi", "SCSI controller", 4, 1000, 2000, 16, 3 },
	{ "sata", "SATA controller", 4, 15000, 16000, 30, 24 },
	{ "nvme", "NVME controller", 4, 31000, 32000, 15, 30 },
	{ "virtio", "Virtio bus", 4, 41000, 42000, 32, 34 },
};

/* The first of a prefix stands for models that have no type of their own. */
static const struct device_model models[] = {
	{ "VirtualIDEController", "ide", NULL },
	{ "VirtualLsiLogicController", "scsi", "lsilogic" },
	{ "VirtualLsiLogicSASController", "scsi", "lsisas1068" },
	{ "VirtualBusLogicController", "scsi", "buslogic" },
	{ "ParaVirtualSCSIController", "scsi", "pvscsi" },
	{ "VirtualAHCIController", "sata", NULL },
	{ "VirtualNVMEController", "nvme", NULL },
	{ "VirtualController", "virtio", NULL },
	{ "VirtualEthernetCard", "ethernet", "virtio" },
	{ "VirtualE1000", "ethernet", "e1000" },
	{ "VirtualE1000e", "ethernet", "e1000e" },
	{ "VirtualVmxnet3", "ethernet", "vmxnet3" },
	{ "VirtualPCNet32", "ethernet", "vlance" },
};

const struct device_model *vim_model_of_type(const char *type)
{
	for (size_t i = 0; i < ARRAY_LEN(models); i++)
		if (strcmp(models[i].type, type) == 0)
			return &models[i];
	return NULL;
}

const char *vim_type_of_model(const char *prefix, const char *model)
{
	const char *type = NULL;

	for (const struct device_model *m = models; m < models + ARRAY_LEN(models); m++)
		if (strcmp(m->prefix, prefix) == 0 && (!type || (model && strcasecmp(m->model, model) == 0)))
			type = m->type;
	return type;
}

json_t *vim_disk_info(struct vim_call *v, const char *path)
{
	return vim_try_query(v, "disk.info", json_pack("{s:s}", "path", path));
}

/* @number -1: the label has none. */
static json_t *new_device(const char *node, unsigned key, const char *label, int number, const char *summary)
{
	json_t *info = DATA("Description",
			    VAL("label", number < 0 ? json_string(label) : json_sprintf("%s %d", label, number)),
			    STR("summary", summary ?: label));

	return DATA(NULL, STR("#node", node), INT("key", key), VAL("deviceInfo", info));
}

static json_t *connection(struct vim_call *v, const json_t *vm, const char *node)
{
	const bool connected = dict_bool(vim_vm_setting(v, vm, node, ".startConnected")) != 0;

	return DATA("VirtualDeviceConnectInfo", BOOL("startConnected", connected),
		    VAL("allowGuestControl",
			vim_setting_value(v, vm, node, connection_setting_table, "connectable.allowGuestControl")),
		    BOOL("connected", connected && vim_is_running(vm)));
}

static json_t *disk_shares(struct vim_call *v, const json_t *vm, const json_t *drive)
{
	char key[PATH_MAX];

	path_format(key, "sched.%s.shares", js_string(drive, "node"));
	return vim_shares_info(hv_setting_value(vim_vm_source(v, vm), key), 1000);
}

static json_t *file_backing(struct vim_call *v, const char *type, const char *path)
{
	return DATA(type, STR("fileName", path), VAL("datastore", vim_ref_to("Datastore", vim_datastore_of(v, path))));
}

static json_t *disk_backing(struct vim_call *v, const char *path, const char *mode, bool with_change_id, unsigned depth)
{
	const json_t *info = vim_disk_info(v, path);
	const json_t *changes = with_change_id && js_flag(info, "tracked")
					? vim_try_query(v, "disk.changes", json_pack("{s:s}", "path", path))
					: NULL;
	json_t *parent = js_string(info, "parent") && depth < SNAP_MAX_LINKS
				 ? disk_backing(v, js_string(info, "parent"), mode, false, depth + 1)
				 : NULL;
	const json_t *format =
		info && !parent && !js_flag(info, "thin")
			? vim_try_query(v, "disk.info", json_pack("{s:s, s:b}", "path", path, "format", true))
			: NULL;
	json_t *uuid = vim_uuid(js_string(info, "uuid") ?: js_string(parent, "uuid"));

	return vim_extend(file_backing(v, "VirtualDiskFlatVer2BackingInfo", path),
			  DATA(NULL, STR("diskMode", mode), BOOL("split writeThrough", false),
			       BOOL("thinProvisioned", js_flag(info, "thin") || js_flag(parent, "thinProvisioned")),
			       BOOL("eagerlyScrub",
				    js_is(format, "format", "eagerzeroedthick") || js_flag(parent, "eagerlyScrub")),
			       VAL("uuid", uuid), STR("changeId", js_string(changes, "change_id")),
			       VAL("parent", parent), STR("sharing", "sharingNone")));
}

static json_t *describe_cdrom(struct vim_call *v, const json_t *vm, const char *node, unsigned key, int number)
{
	const char *image = vim_vm_flag(v, vm, node, ".clientDevice") ||
					    !strcasestr(vim_vm_setting(v, vm, node, ".deviceType") ?: "", "image")
				    ? NULL
				    : vim_vm_device_file(v, vm, node);
	json_t *backing = image ? file_backing(v, "VirtualCdromIsoBackingInfo", image)
				: DATA("VirtualCdromRemoteAtapiBackingInfo", STR("deviceName", ""));
	char summary[PATH_MAX];

	return vim_extend(new_device(node, key, "CD/DVD drive", number,
				     image ? path_format(summary, "ISO %s", image) : "Remote ATAPI"),
			  DATA("VirtualCdrom", VAL("backing", backing), VAL("connectable", connection(v, vm, node))));
}

static json_t *describe_disk(struct vim_call *v, const json_t *d, unsigned key, int number)
{
	char mode[PATH_MAX], size[PATH_MAX];
	json_t *backing;

	if (strchr(path_format(mode, "%s", js_string(d, "mode")), '-'))
		*strchr(mode, '-') = '_';
	backing = disk_backing(v, js_string(d, "path"), mode, js_flag(d, "frozen"), 0);
	if (js_flag(d, "multi_writer"))
		js_str(backing, "sharing", "sharingMultiWriter");
	return vim_extend(new_device(js_string(d, "node"), key, "Hard disk", number,
				     path_format(size, "%llu KB", (unsigned long long)js_number(d, "bytes") / 1024)),
			  DATA("VirtualDisk", VAL("backing", backing)));
}

static json_t *disk_capacity(struct vim_call *v, const json_t *vm, const json_t *d)
{
	char key[PATH_MAX];
	const int64_t limit = hv_setting_value(vim_vm_source(v, vm),
					       path_format(key, "sched.%s.throughputCap", js_string(d, "node")));

	return DATA(NULL, LONG("capacityInKB", js_number(d, "bytes") / 1024),
		    LONG("capacityInBytes", js_number(d, "bytes")), VAL("shares", disk_shares(v, vm, d)),
		    VAL("storageIOAllocation", DATA("StorageIOAllocationInfo", LONG("limit", limit ?: -1),
						    VAL("shares", disk_shares(v, vm, d)), INT("reservation", 0))));
}

static int count_type(const json_t *devices, const char *type)
{
	int n = 0;
	json_t *d;

	EACH(d, items(devices))
		n += js_is(d, "#type", type);
	return n;
}

/* Returns the keys of the drives. */
static json_t *add_drives(struct vim_call *v, const json_t *vm, const struct bus *b, unsigned n, json_t *devices)
{
	json_t *keys = vim_array("int"), *d;
	char bus[8];
	unsigned controller, unit, key;

	EACH(d, json_object_get(vm, "drives")) {
		const char *node = js_string(d, "node");
		json_t *device;

		if (sscanf(node, "%7[a-z]%u:%u", bus, &controller, &unit) != 3 || strcmp(bus, b->name) != 0 ||
		    controller != n)
			continue;
		key = unit < b->units ? b->drive_key + n * b->units + unit : b->drive_key * 100 + n * 256 + unit;
		device = js_is(d, "kind", "disk")
				 ? describe_disk(v, d, key, count_type(devices, "VirtualDisk") + 1)
				 : describe_cdrom(v, vm, node, key, count_type(devices, "VirtualCdrom") + 1);
		vim_extend(device, DATA(NULL, INT("controllerKey", b->controller_key + n), INT("unitNumber", unit)));
		vim_add(devices, vim_extend(device, js_is(d, "kind", "disk") ? disk_capacity(v, vm, d) : NULL));
		vim_add(keys, json_integer(key));
	}
	return keys;
}

static void add_controller(struct vim_call *v, const json_t *vm, const struct bus *b, unsigned n, json_t *devices)
{
	const size_t position = json_array_size(items(devices));
	json_auto_t *keys = add_drives(v, vm, b, n, devices);
	char node[PATH_MAX];
	const char *model;
	json_t *device;

	path_format(node, "%s%u", b->name, n);
	if (strcmp(b->name, "ide") != 0 && !json_array_size(items(keys)) &&
	    dict_bool(vim_vm_setting(v, vm, node, ".present")) != 1)
		return;
	model = vim_vm_setting(v, vm, node, ".virtualDev");
	device = new_device(node, b->controller_key + n, b->label, (int)n, model ?: b->label);
	if (strcmp(b->name, "ide") != 0)
		vim_extend(device, DATA(NULL, INT("controllerKey", PCI_KEY), INT("unitNumber", b->pci_unit + n)));
	vim_extend(device,
		   DATA(vim_type_of_model(b->name, model), INT("busNumber", n), VAL("device", json_incref(keys))));
	if (strcmp(b->name, "scsi") == 0)
		vim_extend(device,
			   DATA(NULL, BOOL("hotAddRemove", true), ENUM("sharedBus", "VirtualSCSISharing", "noSharing"),
				INT("scsiCtlrUnitNumber", 7)));
	json_array_insert_new(items(devices), position, device);
}

static json_t *describe_nic(struct vim_call *v, const json_t *vm, const json_t *nic)
{
	const char *node = js_string(nic, "node"), *network = js_string(nic, "network"),
		   *type = vim_vm_setting(v, vm, node, ".addressType") ?: "";
	const unsigned n = (unsigned)number_or(node + strlen("ethernet"), 0);
	json_t *backing = DATA("VirtualEthernetCardNetworkBackingInfo", STR("deviceName", network),
			       VAL("network", vim_ref_to("Network", vim_find_named(vim_all_networks(v), network))));

	return vim_extend(
		new_device(node, FIRST_NIC_KEY + n, "Network adapter", (int)n + 1, network),
		DATA(vim_type_of_model("ethernet", js_string(nic, "model")), VAL("backing", backing),
		     VAL("connectable", connection(v, vm, node)), INT("controllerKey", PCI_KEY),
		     INT("unitNumber", 7 + n),
		     STR("addressType", strcasecmp(type, "static") == 0 ? "manual"
					: strcasecmp(type, "vpx") == 0	? "assigned"
									: "generated"),
		     STR("macAddress", js_string(nic, "mac")),
		     VAL("wakeOnLanEnabled", vim_setting_value(v, vm, node, nic_setting_table, "wakeOnLanEnabled")),
		     VAL("resourceAllocation",
			 DATA("VirtualEthernetCardResourceAllocation", LONG("reservation", 0),
			      VAL("share", vim_shares_info(HV_SHARES_NORMAL, 50)), LONG("limit", -1))),
		     VAL("uptCompatibilityEnabled",
			 vim_setting_value(v, vm, node, nic_setting_table, "uptCompatibilityEnabled"))));
}

static json_t *describe_floppy(struct vim_call *v, const json_t *vm, const char *node, unsigned n)
{
	const char *image = strcasecmp(vim_vm_setting(v, vm, node, ".fileType") ?: "", "file") == 0
				    ? vim_vm_device_file(v, vm, node)
				    : NULL;
	json_t *backing = image ? file_backing(v, "VirtualFloppyImageBackingInfo", image)
				: DATA("VirtualFloppyRemoteDeviceBackingInfo", STR("deviceName", ""));
	char summary[PATH_MAX];

	return vim_extend(new_device(node, 8000 + n, "Floppy drive", (int)n + 1,
				     image ? path_format(summary, "Image %s", image) : "Remote"),
			  DATA("VirtualFloppy", VAL("backing", backing), VAL("connectable", connection(v, vm, node)),
			       INT("controllerKey", SIO_KEY), INT("unitNumber", n)));
}

static json_t *describe_serial(struct vim_call *v, const json_t *vm, const char *node, unsigned n)
{
	const char *file = strcasecmp(vim_vm_setting(v, vm, node, ".fileType") ?: "", "file") == 0
				   ? vim_vm_device_file(v, vm, node)
				   : NULL;
	const char *uri = vim_vm_setting(v, vm, node, ".fileName") ?: "";
	json_t *backing = file ? file_backing(v, "VirtualSerialPortFileBackingInfo", file)
			       : DATA("VirtualSerialPortURIBackingInfo", STR("serviceURI", uri),
				      STR("direction", vim_vm_setting(v, vm, node, ".network.endPoint") ?: "server"));
	char summary[PATH_MAX];

	return vim_extend(new_device(node, 9000 + n, "Serial port", (int)n + 1,
				     path_format(summary, "%s %s", file ? "File" : "Remote", file ?: uri)),
			  DATA("VirtualSerialPort", VAL("backing", backing),
			       VAL("connectable", connection(v, vm, node)), INT("controllerKey", SIO_KEY),
			       INT("unitNumber", HV_MAX_FLOPPIES + n),
			       BOOL("yieldOnPoll", vim_vm_flag(v, vm, node, ".yieldOnMsrRead"))));
}

static void add_other_devices(struct vim_call *v, const json_t *vm, json_t *devices)
{
	const int64_t video_kb = number_or(vim_vm_setting(v, vm, "", "svga.vramSize"), 0) / 1024;
	char node[PATH_MAX];

	for (unsigned n = 0; n < HV_MAX_FLOPPIES; n++)
		if (vim_vm_flag(v, vm, path_format(node, "floppy%u", n), ".present"))
			vim_add(devices, describe_floppy(v, vm, node, n));
	for (unsigned n = 0; n < HV_MAX_SERIALS; n++)
		if (vim_vm_flag(v, vm, path_format(node, "serial%u", n), ".present"))
			vim_add(devices, describe_serial(v, vm, node, n));
	if (vim_vm_flag(v, vm, "usb", ".present"))
		vim_add(devices, vim_extend(new_device("usb", 7000, "USB controller", -1, NULL),
					    DATA("VirtualUSBController", INT("controllerKey", PCI_KEY),
						 INT("unitNumber", 22), INT("busNumber", 0),
						 BOOL("autoConnectDevices", vim_vm_flag(v, vm, "usb", ".autoConnect")),
						 BOOL("ehciEnabled", vim_vm_flag(v, vm, "ehci", ".present")))));
	if (vim_vm_flag(v, vm, "usb_xhci", ".present"))
		vim_add(devices,
			vim_extend(new_device("usb_xhci", 14000, "USB xHCI controller", -1, NULL),
				   DATA("VirtualUSBXHCIController", INT("controllerKey", PCI_KEY),
					INT("unitNumber", 23), INT("busNumber", 0),
					BOOL("autoConnectDevices", vim_vm_flag(v, vm, "usb_xhci", ".autoConnect")))));
	if (vim_vm_flag(v, vm, "vtpm", ".present"))
		vim_add(devices, vim_extend(new_device("vtpm", 11000, "Virtual TPM", -1, NULL), EMPTY("VirtualTPM")));
	vim_add(devices, vim_extend(new_device("svga", 500, "Video card", -1, NULL),
				    DATA("VirtualMachineVideoCard", INT("controllerKey", PCI_KEY), INT("unitNumber", 0),
					 LONG("videoRamSizeInKB", video_kb > 0 ? video_kb : VIDEO_KB),
					 INT("numDisplays", 1), BOOL("useAutoDetect enable3DSupport", false))));
}

/* A bus that is always there. */
static void add_fixed_controller(json_t *devices, const char *type, unsigned key, const char *label)
{
	json_t *keys = vim_array("int"), *d;

	EACH(d, items(devices))
		if (js_number(d, "controllerKey") == key)
			vim_add(keys, json_incref(vim_arg(d, "key")));
	vim_add(devices,
		vim_extend(new_device("", key, label, 0, NULL), DATA(type, INT("busNumber", 0), VAL("device", keys))));
}

json_t *vim_vm_devices(struct vim_call *v, const json_t *vm)
{
	json_t *devices = vim_array("VirtualDevice"), *nic;

	for (const struct bus *b = buses; b < buses + ARRAY_LEN(buses); b++)
		for (unsigned n = 0; n < b->controllers; n++)
			add_controller(v, vm, b, n, devices);
	EACH(nic, json_object_get(vm, "nics"))
		vim_add(devices, describe_nic(v, vm, nic));
	add_other_devices(v, vm, devices);
	add_fixed_controller(devices, "VirtualPCIController", PCI_KEY, "PCI controller");
	add_fixed_controller(devices, "VirtualSIOController", SIO_KEY, "SIO controller");
	return devices;
}

json_t *vim_find_device(const json_t *devices, int64_t key)
{
	json_t *d;

	EACH(d, items(devices))
		if (json_integer_value(json_object_get(d, "key")) == key)
			return d;
	return NULL;
}
