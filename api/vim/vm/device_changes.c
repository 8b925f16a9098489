/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Plans the device changes of a config spec.  In each function, @old is NULL for a new device. */
#include <stdlib.h>

#include "api/vim/soap/present.h"

#define COMMON "key deviceInfo controllerKey unitNumber "

static void add_step(struct plan *p, const char *operation, json_t *args)
{
	json_array_append_new(p->steps, json_pack("[s, o]", operation, args));
}

static bool is_taken(const struct plan *p, const char *node)
{
	json_t *d;

	EACH(d, items(p->devices))
		if (js_is(d, "#node", node))
			return true;
	return false;
}

void vim_plan_forget_device(struct plan *p, json_t *device)
{
	json_t *settings = vim_vm_settings(p->v, p->vm), *value;
	char prefix[PATH_MAX];
	const char *key;

	path_format(prefix, "%s.", js_string(device, "#node"));
	json_object_foreach(settings, key, value)
		if (strncasecmp(key, prefix, strlen(prefix)) == 0)
			settings_set(p->settings, "", key, NULL);
	json_object_clear(device);
}

/* A .vmx has one flag for both states of the connection. */
static const char *connected(const struct plan *p, const json_t *device, const json_t *old)
{
	const json_t *now = vim_arg(device, "connectable"), *before = vim_arg(old, "connectable");
	const bool toggled = vim_arg_flag(now, "connected") != js_flag(before, "connected");
	const bool is_nic = vim_arg(old, "macAddress");
	const bool live = old && vim_is_running(p->vm) && (toggled || is_nic);
	const bool wanted = vim_arg_flag(now, live ? "connected" : "startConnected");

	return !now || (old && wanted == js_flag(before, "startConnected")) ? NULL : wanted ? "TRUE" : "FALSE";
}

static int plan_connection(struct plan *p, const char *node, const json_t *device, const json_t *old)
{
	vim_plan_set(p, node, ".startConnected", connected(p, device, old));
	return vim_plan_table(p, node, connection_setting_table, device);
}

static int plan_bus(struct plan *p, const char *node, const json_t *device, const json_t *old)
{
	if (vim_arg(device, "sharedBus") && !vim_arg_is(device, "sharedBus", "noSharing"))
		return vim_unsupported(p->v, "SCSI bus sharing; connect the guests to a LUN by iSCSI");
	if (!old)
		vim_plan_set(p, node, ".virtualDev", vim_model_of_type(js_string(device, "#type"))->model);
	return vim_only(p->v, device, COMMON "busNumber device hotAddRemove sharedBus scsiCtlrUnitNumber");
}

static int plan_address(struct plan *p, const char *node, const json_t *device, const json_t *old)
{
	const char *mac = vim_arg_text(device, "macAddress") ?: "", *given = vim_arg_text(device, "addressType") ?: "";
	const bool same = old && (!*mac || strcasecmp(mac, js_string(old, "macAddress")) == 0);
	const char *type = *given ? given : same ? js_string(old, "addressType") : *mac ? "manual" : "generated";
	const bool manual = strcasecmp(type, "manual") == 0;
	char uuid[48], generated[18];
	int r = hv_new_identity(uuid, generated, &p->v->client->err);

	if (!manual && strcasecmp(type, "generated") != 0 && strcasecmp(type, "assigned") != 0)
		return vim_invalid(p->v, "addressType");
	/* Clients ask ESXi for "generated" and vCenter for "assigned".  Both mean an automatic address. */
	if (same && manual == (strcasecmp(js_string(old, "addressType"), "manual") == 0))
		return 0;
	if (manual && !*mac)
		return vim_invalid(p->v, "macAddress");
	vim_plan_set(p, node, ".addressType",
		     manual				 ? "static"
		     : strcasecmp(type, "assigned") == 0 ? "vpx"
							 : "generated");
	vim_plan_set(p, node, manual ? ".address" : ".generatedAddress", *mac ? mac : generated);
	return r;
}

const char *vim_network_of(struct vim_call *v, const json_t *device, char name[PATH_MAX])
{
	if (*vim_unescape(vim_arg_text(device, "backing.deviceName") ?: "", name))
		return name;
	return js_string(json_object_get(vim_all_networks(v), vim_arg_text(device, "backing.network")), "name");
}

static int plan_nic(struct plan *p, const char *node, const json_t *device, const json_t *old)
{
	char name[PATH_MAX];
	int r;

	if (!js_is(vim_arg(device, "backing"), "#type", "VirtualEthernetCardNetworkBackingInfo"))
		return vim_unsupported(p->v, "this network backing");
	if (!old)
		vim_plan_set(p, node, ".virtualDev", vim_model_of_type(js_string(device, "#type"))->model);
	vim_plan_set(p, node, ".networkName", vim_network_of(p->v, device, name));
	r = plan_connection(p, node, device, old);
	if (!r)
		r = plan_address(p, node, device, old);
	if (!r)
		r = vim_plan_table(p, node, nic_setting_table, device);
	if (!r)
		r = vim_only(p->v, device,
			     COMMON "backing connectable addressType macAddress wakeOnLanEnabled "
				    "resourceAllocation uptCompatibilityEnabled");
	return r;
}

/* Inserting an image connects the drive.  Any other backing is an empty drive. */
static int plan_removable(struct plan *p, const char *node, const json_t *device, const json_t *old)
{
	const char *image = vim_arg_text(device, "backing.fileName");
	const bool is_cdrom = js_is(device, "#type", "VirtualCdrom"),
		   same = image && js_is(vim_arg(old, "backing"), "fileName", image);
	const int r = plan_connection(p, node, device, old);

	if (old && image && !same)
		settings_set(p->settings, node, ".startConnected", "TRUE");
	if (image && !old)
		json_object_set_new(p->files, vim_arg_text(device, "key"), json_string(image));
	if (!old || (image ? !same : vim_arg(old, "backing.fileName") != NULL)) {
		settings_set(p->settings, node, is_cdrom ? ".deviceType" : ".fileType",
			     is_cdrom ? "cdrom-image"
			     : image  ? "file"
				      : "device");
		settings_set(p->settings, node, ".clientDevice", NULL);
		settings_set(p->settings, node, ".fileName", is_cdrom && !image ? "emptyBackingString" : image);
	}
	if (r)
		return r;
	return vim_only(p->v, device, COMMON "backing connectable");
}

static void plan_flag(struct plan *p, const char *node, const char *key, const json_t *device, const char *member)
{
	if (vim_arg(device, member) && vim_arg_flag(device, member) != vim_vm_flag(p->v, p->vm, node, key))
		settings_set(p->settings, node, key, vim_arg_flag(device, member) ? "TRUE" : "FALSE");
}

/* govc disconnects a port with the address localhost:0. */
static int plan_serial(struct plan *p, const char *node, const json_t *device, const json_t *old)
{
	const char *file = vim_arg_text(device, "backing.fileName"), *uri = vim_arg_text(device, "backing.serviceURI");
	const char *vmx = js_string(p->vm, "vmx");
	const size_t n = (size_t)(path_basename(vmx) - vmx);
	int r;

	if (file && (!n || strncmp(file, vmx, n) != 0 || strchr(file + n, '/') || str_ends_nocase(file, ".vmx") ||
		     str_ends_nocase(file, ".vmdk")))
		return vim_unsupported(p->v, "a serial port file outside the VM's directory");
	if (!file &&
	    (!uri || *(vim_arg_text(device, "backing.proxyURI") ?: "") ||
	     (strncmp(uri, "telnet://", 9) != 0 && strncmp(uri, "tcp://", 6) != 0 && strcmp(uri, "localhost:0") != 0)))
		return vim_unsupported(p->v, "this serial port backing; use a file, telnet:// or tcp://");
	vim_plan_set(p, node, ".fileType", file ? "file" : "network");
	if (!file || !js_is(vim_arg(old, "backing"), "fileName", file))
		vim_plan_set(p, node, ".fileName", file ?: uri);
	if (!file && !js_is(vim_arg(old, "backing"), "direction", vim_arg_text(device, "backing.direction") ?: ""))
		vim_plan_set(p, node, ".network.endPoint",
			     vim_arg_is(device, "backing.direction", "client") ? "client" : "server");
	plan_flag(p, node, ".yieldOnMsrRead", device, "yieldOnPoll");
	r = plan_connection(p, node, device, old);
	if (r)
		return r;
	return vim_only(p->v, device, COMMON "backing connectable yieldOnPoll");
}

static int plan_usb(struct plan *p, const char *node, const json_t *device, const json_t *old)
{
	(void)old;
	plan_flag(p, node, ".autoConnect", device, "autoConnectDevices");
	plan_flag(p, "ehci", ".present", device, "ehciEnabled");
	return vim_only(p->v, device, COMMON "busNumber device autoConnectDevices ehciEnabled");
}

static int plan_video(struct plan *p, const char *node, const json_t *device, const json_t *old)
{
	const int64_t kb = vim_arg_number(device, "videoRamSizeInKB", 0);
	char text[PATH_MAX];

	if (kb < 0 || kb > MAX_VIDEO_KB || vim_arg_number(device, "numDisplays", 1) > 1)
		return vim_unsupported(p->v, "more than 128 MiB of video memory, or several displays");
	if (kb && kb != vim_arg_number(old, "videoRamSizeInKB", 0))
		vim_plan_set(p, node, ".vramSize", path_format(text, "%lld", (long long)kb * 1024));
	return vim_only(p->v, device, COMMON "videoRamSizeInKB numDisplays");
}

static int plan_tpm(struct plan *p, const char *node, const json_t *device, const json_t *old)
{
	(void)node, (void)old;
	return vim_only(p->v, device, COMMON);
}

static bool has_name(const json_t *backing, const char *name)
{
	return strcasecmp(path_basename(vim_arg_text(backing, "fileName") ?: ""), name) == 0;
}

/* In any directory, so that a move can put all disks into one. */
static bool is_name_in_use(struct plan *p, const char *path)
{
	const char *name = path_basename(path), *planned;
	json_t *item;

	json_object_foreach(p->new_disks, planned, item)
		if (strcasecmp(path_basename(planned), name) == 0)
			return true;
	EACH(item, p->changes)
		if (has_name(vim_arg(item, "device.backing"), name))
			return true;
	EACH(item, items(p->devices))
		for (const json_t *b = vim_arg(item, "backing"); b; b = vim_arg(b, "parent"))
			if (has_name(b, name))
				return true;
	return vim_disk_info(p->v, path) != NULL;
}

/* Without a file name, a disk is named after the VM.  On another datastore it gets a directory like the VM's. */
static const char *new_disk_path(struct plan *p, const json_t *backing, char path[PATH_MAX])
{
	const char *vmx = js_string(p->vm, "vmx"), *given = vim_arg_text(backing, "fileName") ?: "";
	const json_t *datastore;
	const char *below = *given ? strchrnul(given, ']') : "";
	char suffix[PATH_MAX] = ".vmdk", base[PATH_MAX];

	if (str_ends_nocase(given, ".vmdk"))
		return given;
	if (*given)
		datastore = vim_datastore_of(p->v, given);
	else
		datastore = vim_find_datastore(p->v, vim_arg_text(backing, "datastore"));
	if (!*given && !datastore)
		datastore = vim_datastore_of(p->v, vmx);
	if (!datastore || !strchr(vmx, ']'))
		return NULL;
	below += strspn(below, "] ");
	if (*below)
		path_format(base, "[%s] %s%s%s", js_string(datastore, "name"), below,
			    str_ends_nocase(below, "/") ? "" : "/", path_basename(vmx));
	else
		path_format(base, "[%s%s", js_string(datastore, "name"), strchr(vmx, ']'));
	for (unsigned n = 1; is_name_in_use(p, vm_file(path, base, 0, suffix)); n++)
		path_format(suffix, "_%u.vmdk", n);
	return path;
}

/* Clients change either of the two capacities. */
static int64_t capacity(const json_t *device, int64_t old)
{
	const int64_t bytes = vim_arg_number(device, "capacityInBytes", 0),
		      kb = vim_arg_number(device, "capacityInKB", 0);

	if (bytes && bytes != old)
		return bytes;
	return kb && kb != old / 1024 ? vim_kb_to_bytes(kb) : old;
}

static int plan_new_disk(struct plan *p, const char *node, const json_t *change, size_t index)
{
	const json_t *device = vim_arg(change, "device"), *backing = vim_arg(device, "backing");
	const char *path = vim_arg_text(backing, "fileName") ?: "", *parent = vim_arg_text(backing, "parent.fileName");
	const char *format = vim_arg_flag(backing, "thinProvisioned") ? "thin"
			     : vim_arg_flag(backing, "eagerlyScrub")  ? "eagerzeroedthick"
								      : "zeroedthick";
	char text[PATH_MAX];

	if (!vim_arg_is(change, "fileOperation", "create")) {
		if (!vim_disk_info(p->v, path))
			return p->v->client->err.errnum != ENOENT
				       ? -p->v->client->err.errnum
				       : vim_fail(p->v, DATA("FileNotFound", STR("file", path)),
						  "File %s was not found", path);
	} else if (!(path = new_disk_path(p, backing, text))) {
		return vim_invalid(p->v, "backing.fileName");
	} else if (json_object_get(p->new_disks, path)) {
		return vim_fail(p->v, DATA("FileAlreadyExists", STR("file", path)),
				"the spec creates %s twice; give each disk its own file name", path);
	} else if (parent && !vim_disk_info(p->v, parent)) {
		return vim_fail(p->v,
				DATA("InvalidDeviceSpec", STR("property", "backing.parent"), INT("deviceIndex", index)),
				"Invalid configuration for device '%zu'.", index);
	} else {
		json_object_set_new(p->new_disks, path,
				    parent ? DATA(NULL, STR("path", parent), STR("to", path))
					   : DATA(NULL, STR("path", path),
						  VAL("bytes", json_integer(capacity(device, 0))),
						  STR("format", format)));
	}
	json_object_set_new(p->files, vim_arg_text(device, "key"), json_string(path));
	vim_plan_set(p, node, ".fileName", path);
	return 0;
}

static int plan_disk_edit(struct plan *p, const char *node, const json_t *device, const json_t *old)
{
	const int64_t had = vim_arg_number(old, "capacityInBytes", 0), bytes = capacity(device, had);

	if (bytes < had || !js_is(vim_arg(old, "backing"), "fileName", vim_arg_text(device, "backing.fileName") ?: ""))
		return vim_unsupported(p->v, "shrinking a disk or changing its file");
	if (vim_arg(device, "backing.thinProvisioned") &&
	    vim_arg_flag(device, "backing.thinProvisioned") != js_flag(vim_arg(old, "backing"), "thinProvisioned"))
		return vim_unsupported(p->v, "changing the provisioning of a disk in a spec");
	if (bytes > had)
		add_step(p, "extend",
			 vim_vm_args(p->vm, DATA(NULL, STR("disk", node), VAL("size", json_integer(bytes)))));
	return 0;
}

/* They have no effect here, and are kept for ESXi.  Clients change either of the two members. */
static void plan_shares(struct plan *p, const char *node, const json_t *device, const json_t *old)
{
	static const char *const members[] = { "shares", "storageIOAllocation.shares" };
	char prefix[PATH_MAX];

	for (size_t i = 0; i < ARRAY_LEN(members); i++) {
		const json_t *shares = vim_arg(device, members[i]);
		const char *level = vim_arg_text(shares, "level") ?: "";
		const bool custom = strcmp(level, "custom") == 0;
		const bool other_count =
			vim_arg_number(shares, "shares", 0) != (int64_t)js_number(vim_arg(old, "shares"), "shares");

		if (*level &&
		    (strcmp(level, vim_arg_text(old, "shares.level") ?: "normal") != 0 || (custom && other_count)))
			vim_plan_set(p, path_format(prefix, "sched.%s", node), ".shares",
				     custom ? vim_arg_text(shares, "shares") : level);
	}
}

static int plan_sharing(struct plan *p, const char *node, const json_t *device, const json_t *old)
{
	const char *sharing = vim_arg_text(device, "backing.sharing") ?: "";

	if (!*sharing || strcmp(sharing, vim_arg_text(old, "backing.sharing") ?: "sharingNone") == 0)
		return 0;
	if (strcmp(sharing, "sharingNone") != 0 && strcmp(sharing, "sharingMultiWriter") != 0)
		return vim_invalid(p->v, "backing.sharing");
	vim_plan_set(p, node, ".sharing", strcmp(sharing, "sharingNone") == 0 ? "none" : "multi-writer");
	return 0;
}

static int plan_disk(struct plan *p, const char *node, const json_t *device, const json_t *old)
{
	static const struct setting fixed[] = { { "storageIOAllocation.reservation", 'i', NULL, "0" }, { 0 } };
	const char *mode = vim_arg_text(device, "backing.diskMode") ?: "";
	const int64_t had = vim_arg_number(old, "storageIOAllocation.limit", -1),
		      limit = vim_arg_number(device, "storageIOAllocation.limit", had);
	char text[PATH_MAX];
	int r;

	if (!js_is(vim_arg(device, "backing"), "#type", "VirtualDiskFlatVer2BackingInfo"))
		return vim_unsupported(p->v, "this disk backing");
	if (strchr(path_format(text, "%s", mode), '_'))
		*strchr(text, '_') = '-';
	if (*mode && strcmp(mode, vim_arg_text(old, "backing.diskMode") ?: "persistent") != 0)
		vim_plan_set(p, node, ".mode", text);
	if (limit != had && (limit > 0 || had > 0))
		vim_plan_set(p, path_format(text, "sched.%s", node), ".throughputCap",
			     limit > 0 ? vim_arg_text(device, "storageIOAllocation.limit") : "off");
	plan_shares(p, node, device, old);
	r = vim_plan_table(p, node, fixed, device);
	if (!r)
		r = plan_sharing(p, node, device, old);
	if (!r && old)
		r = plan_disk_edit(p, node, device, old);
	if (!r)
		r = vim_only(p->v, vim_arg(device, "backing"),
			     "fileName datastore diskMode thinProvisioned eagerlyScrub uuid changeId parent sharing");
	if (!r)
		r = vim_only(p->v, device,
			     COMMON "backing connectable capacityInKB capacityInBytes shares storageIOAllocation");
	return r;
}

/* A kind without a prefix is a drive on a controller.  One with a count of 0 has no number in its node. */
static const struct kind {
	const char *type, *prefix;
	unsigned count;
	int (*plan)(struct plan *p, const char *node, const json_t *device, const json_t *old);
} kinds[] = {
	{ "VirtualDisk", NULL, 64, plan_disk },
	{ "VirtualCdrom", NULL, 64, plan_removable },
	{ "VirtualFloppy", "floppy", HV_MAX_FLOPPIES, plan_removable },
	{ "VirtualSerialPort", "serial", HV_MAX_SERIALS, plan_serial },
	{ "VirtualUSBController", "usb", 0, plan_usb },
	{ "VirtualUSBXHCIController", "usb_xhci", 0, plan_usb },
	{ "VirtualTPM", "vtpm", 0, plan_tpm },
	{ "VirtualMachineVideoCard", "svga", 0, plan_video },
};

static struct kind kind_of(const char *type)
{
	const struct device_model *m = vim_model_of_type(type);

	for (size_t i = 0; i < ARRAY_LEN(kinds); i++)
		if (strcmp(kinds[i].type, type) == 0)
			return kinds[i];
	if (m && strcmp(m->prefix, "ethernet") == 0)
		return (struct kind){ type, m->prefix, HV_MAX_NICS, plan_nic };
	return (struct kind){ type, m ? m->prefix : NULL, HV_MAX_CONTROLLERS, m ? plan_bus : NULL };
}

static int choose_node(struct plan *p, const json_t *device, const struct kind *k, char node[PATH_MAX])
{
	const json_t *controller = vim_find_device(p->devices, vim_arg_number(device, "controllerKey", 0));
	const int64_t unit = vim_arg_number(device, "unitNumber", -1);
	const int64_t wanted = k->plan == plan_bus ? vim_arg_number(device, "busNumber", -1)
			       : !k->prefix	   ? unit
			       : k->plan == plan_nic && unit >= 7 && unit < 7 + HV_MAX_NICS ? unit - 7
											    : -1;

	if (!k->prefix &&
	    (!vim_arg(controller, "busNumber") || !vim_model_of_type(js_string(controller, "#type") ?: "")))
		return vim_invalid(p->v, "controllerKey");
	if (!k->count && (!is_taken(p, path_format(node, "%s", k->prefix)) || k->plan == plan_video))
		return 0;
	for (unsigned n = 0; n < k->count; n++) {
		path_format(node, "%s%s%u", k->prefix ?: js_string(controller, "#node"), k->prefix ? "" : ":", n);
		if ((wanted != -1 && wanted != n) || (n == 7 && strncmp(node, "scsi", 4) == 0))
			continue;
		if (!is_taken(p, node) || vim_has_word("ide0 ide1", node))
			return 0;
	}
	if (wanted == -1)
		return vim_fail(p->v, DATA("TooManyDevices", STR("property", k->type)),
				"the VM cannot have another %s; remove one first", k->type);
	return vim_invalid(p->v, k->plan == plan_bus ? "busNumber" : "unitNumber");
}

static int plan_removal(struct plan *p, const json_t *change, json_t *old)
{
	if (vim_has_word("VirtualIDEController VirtualPCIController VirtualSIOController VirtualMachineVideoCard",
			 js_string(old, "#type")))
		return vim_unsupported(p->v, "removing this device");
	if (js_is(old, "#type", "VirtualUSBController"))
		settings_set(p->settings, "ehci", ".present", NULL);
	if (js_is(old, "#type", "VirtualDisk")) {
		if (vim_keep(p->v, vim_get_snapshot_info(p->v, &p->v->self)))
			return vim_unsupported(p->v, "removing a disk from a VM that has snapshots");
		if (vim_arg_is(change, "fileOperation", "destroy"))
			add_step(p, "disk.delete", DATA(NULL, STR("path", vim_arg_text(old, "backing.fileName"))));
	}
	vim_plan_forget_device(p, old);
	return 0;
}

int vim_plan_check_controllers(struct plan *p)
{
	char bus[PATH_MAX];
	json_t *d;

	EACH(d, items(p->devices))
		if (strchr(js_string(d, "#node") ?: "", ':') && !is_taken(p, vim_bus_of(d, bus)))
			return vim_unsupported(p->v, "removing a controller that has drives");
	return 0;
}

static int move_drive(struct plan *p, const json_t *device, const struct kind *k, json_t *old)
{
	char node[PATH_MAX];
	int r = vim_plan_vacate(p, old);

	if (!r)
		r = choose_node(p, device, k, node);
	if (!r)
		vim_plan_move_drive(p, old, node);
	return r;
}

int vim_plan_device(struct plan *p, const json_t *change, size_t index)
{
	const json_t *device = vim_arg(change, "device");
	const char *type = js_string(device, "#type") ?: "VirtualDevice";
	const struct kind k = kind_of(type);
	const int64_t key = vim_arg_number(device, "key", 0);
	const bool adds = vim_arg_is(change, "operation", "add");
	json_t *old = adds ? NULL : vim_find_device(p->devices, key);
	char node[PATH_MAX];
	int r = vim_only(p->v, change, "operation fileOperation device");

	if (r)
		return r;
	if (!adds && !vim_arg(old, "deviceInfo"))
		return vim_invalid(p->v, "device.key");
	if (vim_arg_is(change, "operation", "remove"))
		return plan_removal(p, change, old);
	if (!k.plan && js_is(old, "#type", type))
		return vim_only_as_present(p->v, device, old, "device");
	if (!k.plan)
		return vim_unsupported(p->v, type);
	if (old && !js_is(old, "#type", type))
		return vim_unsupported(p->v, "changing the type of a device");
	if (old && !k.prefix && vim_plan_changes_address(p, device, old))
		r = move_drive(p, device, &k, old);
	if (r)
		return r;
	if (old)
		return k.plan(p, path_format(node, "%s", js_string(old, "#node")), device, old);
	r = choose_node(p, device, &k, node);
	if (r)
		return r;
	vim_plan_forget_device(p, vim_keep(p->v, DATA(NULL, STR("#node", node))));
	vim_add(p->devices, DATA(type, STR("#node", node), INT("key", key),
				 VAL("busNumber", json_incref(vim_arg(device, "busNumber")))));
	settings_set(p->settings, node, ".present", "TRUE");
	r = k.plan(p, node, device, NULL);
	return r || k.plan != plan_disk ? r : plan_new_disk(p, node, change, index);
}
