/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Applies a VirtualMachineConfigSpec.  The whole spec is checked and turned into a plan before anything changes. */
#include "api/vim/vim.h"

#define COMMON "key deviceInfo controllerKey unitNumber "

struct plan {
	struct vim_call *v;
	const json_t *vm;
	json_t *devices;   /* including those that the spec has added so far */
	json_t *settings;  /* saved in one step */
	json_t *new_disks; /* created before that: arguments by path */
	json_t *steps;	   /* run after it: [operation, arguments] */
};

static void set(struct plan *p, const char *prefix, const char *key, const char *value)
{
	const char *old = vm_setting(p->v, p->vm, prefix, key);
	char name[PATH_MAX];

	if (value &&
	    (!old || strcmp(old, value) != 0 || json_object_get(p->settings, path_format(name, "%s%s", prefix, key))))
		settings_set(p->settings, prefix, key, value);
}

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

static void forget_device(struct plan *p, json_t *device)
{
	json_t *settings = vm_settings(p->v, p->vm), *value;
	char prefix[PATH_MAX];
	const char *key;

	path_format(prefix, "%s.", js_string(device, "#node"));
	json_object_foreach(settings, key, value)
		if (strncasecmp(key, prefix, strlen(prefix)) == 0)
			settings_set(p->settings, "", key, NULL);
	json_object_clear(device);
}

/* ---- devices.  @old is NULL for a new one. ---- */

/* A .vmx has one flag for both states of the connection. */
static const char *connected(const struct plan *p, const json_t *device, const json_t *old)
{
	const json_t *now = arg(device, "connectable"), *before = arg(old, "connectable");
	const bool toggled = old && has_word("on paused", js_string(p->vm, "state")) &&
			     arg_flag(now, "connected") != js_flag(before, "connected");

	return !now ? NULL : arg_flag(now, toggled ? "connected" : "startConnected") ? "TRUE" : "FALSE";
}

static int plan_controller(struct plan *p, const char *node, const json_t *device)
{
	if (arg(device, "sharedBus") && !arg_is(device, "sharedBus", "noSharing"))
		return vim_unsupported(p->v, "SCSI bus sharing");
	set(p, node, ".virtualDev", model_of_type(js_string(device, "#type"))->model);
	return vim_only(p->v, device, COMMON "busNumber device hotAddRemove sharedBus scsiCtlrUnitNumber");
}

static int plan_nic(struct plan *p, const char *node, const json_t *device, const json_t *old)
{
	const char *mac = arg_text(device, "macAddress") ?: "";
	const json_t *network = json_object_get(all_networks(p->v), arg_text(device, "backing.network"));
	char uuid[48], generated[18], name[PATH_MAX];

	if (!js_is(arg(device, "backing"), "#type", "VirtualEthernetCardNetworkBackingInfo"))
		return vim_unsupported(p->v, "this network backing");
	set(p, node, ".virtualDev", model_of_type(js_string(device, "#type"))->model);
	set(p, node, ".networkName",
	    *vim_unescape(arg_text(device, "backing.deviceName") ?: "", name) ? name : js_string(network, "name"));
	set(p, node, ".startConnected", connected(p, device, old));
	if (*mac && strcasecmp(arg_text(device, "addressType") ?: "manual", "manual") == 0) {
		set(p, node, ".addressType", "static");
		set(p, node, ".address", mac);
	} else if (!js_is(old, "addressType", "generated") && !hv_new_identity(uuid, generated, NULL)) {
		set(p, node, ".addressType", "generated");
		set(p, node, ".generatedAddress", generated);
	}
	return vim_only(p->v, device, COMMON "backing connectable addressType macAddress wakeOnLanEnabled");
}

/* Inserting an image connects the drive.  Any other backing is an empty drive. */
static int plan_cdrom(struct plan *p, const char *node, const json_t *device, const json_t *old)
{
	const char *image = arg_text(device, "backing.fileName");
	const bool inserted = old && image && !js_is(arg(old, "backing"), "fileName", image);

	set(p, node, ".deviceType", "cdrom-image");
	set(p, node, ".startConnected", inserted ? "TRUE" : connected(p, device, old));
	settings_set(p->settings, node, ".clientDevice", NULL);
	if (image || arg(old, "backing.fileName") || !old)
		settings_set(p->settings, node, ".fileName", image ?: "emptyBackingString");
	return vim_only(p->v, device, COMMON "backing connectable");
}

/* Without a file name, a disk is named after the VM.  It then has to be on the VM's datastore. */
static const char *new_disk_path(struct plan *p, const char *given, char path[PATH_MAX])
{
	const char *vmx = js_string(p->vm, "vmx");
	char suffix[PATH_MAX] = ".vmdk";

	if (str_ends_nocase(given, ".vmdk"))
		return given;
	if (strncmp(vmx, given, strlen(given)) != 0)
		return NULL;
	for (unsigned n = 1; json_object_get(p->new_disks, vm_file(path, vmx, 0, suffix)) || disk_info(p->v, path); n++)
		path_format(suffix, "_%u.vmdk", n);
	return path;
}

/* Clients change either of the two capacities. */
static int64_t capacity(const json_t *device, int64_t old)
{
	const int64_t bytes = arg_number(device, "capacityInBytes", 0), kb = arg_number(device, "capacityInKB", 0);

	if (bytes && bytes != old)
		return bytes;
	return kb && kb != old / 1024 ? kb_to_bytes(kb) : old;
}

static int plan_disk(struct plan *p, const char *node, const json_t *change, const json_t *old)
{
	const json_t *device = arg(change, "device"), *backing = arg(device, "backing");
	const int64_t had = arg_number(old, "capacityInBytes", 0), bytes = capacity(device, had);
	const char *path = arg_text(backing, "fileName") ?: "", *mode = arg_text(backing, "diskMode") ?: "";
	const char *format = arg_flag(backing, "thinProvisioned") ? "thin"
			     : arg_flag(backing, "eagerlyScrub")  ? "eagerzeroedthick"
								  : "zeroedthick";
	char text[PATH_MAX];

	if (!js_is(backing, "#type", "VirtualDiskFlatVer2BackingInfo") ||
	    arg_is(backing, "sharing", "sharingMultiWriter"))
		return vim_unsupported(p->v, "this disk backing");
	if (!old && arg(backing, "parent"))
		return vim_unsupported(p->v, "adding a child disk; attach the disk itself, or create a linked clone");
	if (strchr(path_format(text, "%s", mode), '_'))
		*strchr(text, '_') = '-';
	if (*mode && strcmp(mode, arg_text(old, "backing.diskMode") ?: "persistent") != 0)
		set(p, node, ".mode", text);
	if (old && (bytes < had || !js_is(arg(old, "backing"), "fileName", path)))
		return vim_unsupported(p->v, "shrinking a disk or changing its file");
	if (old && bytes > had)
		add_step(p, "extend", vm_args(p->vm, DATA(NULL, STR("disk", node), VAL("size", json_integer(bytes)))));
	if (!old && arg_is(change, "fileOperation", "create")) {
		if (!(path = new_disk_path(p, path, text)))
			return vim_invalid(p->v, "backing.fileName");
		json_object_set_new(
			p->new_disks, path,
			DATA(NULL, STR("path", path), VAL("bytes", json_integer(bytes)), STR("format", format)));
	} else if (!old && !query(p->v, "disk.info", DATA(NULL, STR("path", path)))) {
		return -ENOENT;
	}
	if (!old)
		set(p, node, ".fileName", path);
	return vim_only(p->v, device, COMMON "backing connectable capacityInKB capacityInBytes");
}

static int choose_node(struct plan *p, const json_t *device, const struct device_model *m, char node[PATH_MAX])
{
	const json_t *controller = find_device(p->devices, arg_number(device, "controllerKey", 0));
	const int64_t wanted = arg_number(device, m ? "busNumber" : "unitNumber", -1);
	const bool nic = m && strcmp(m->prefix, "ethernet") == 0;
	const int limit = nic ? (int)HV_MAX_NICS : m ? (int)HV_MAX_CONTROLLERS : 64;

	if (!m && !arg(controller, "busNumber"))
		return vim_invalid(p->v, "controllerKey");
	for (int n = 0; n < limit; n++) {
		path_format(node, "%s%s%d", m ? m->prefix : js_string(controller, "#node"), m ? "" : ":", n);
		if ((wanted != -1 && wanted != n) || (n == 7 && strncmp(node, "scsi", 4) == 0))
			continue;
		if (!is_taken(p, node) || has_word("ide0 ide1", node))
			return 0;
	}
	return vim_invalid(p->v, m ? "busNumber" : "unitNumber");
}

static int plan_removal(struct plan *p, const json_t *change, json_t *old)
{
	json_t *key;

	EACH(key, items(arg(old, "device")))
		if (find_device(p->devices, json_integer_value(key)))
			return vim_unsupported(p->v, "removing a controller that has drives");
	if (js_is(old, "#type", "VirtualIDEController"))
		return vim_unsupported(p->v, "removing an IDE controller");
	if (js_is(old, "#type", "VirtualDisk")) {
		if (keep(p->v, get_snapshot_info(p->v, &p->v->self)))
			return vim_unsupported(p->v, "removing a disk from a VM that has snapshots");
		if (arg_is(change, "fileOperation", "destroy"))
			add_step(p, "disk.delete", DATA(NULL, STR("path", arg_text(old, "backing.fileName"))));
	}
	forget_device(p, old);
	return 0;
}

static bool changes(const json_t *device, const json_t *old, const char *member)
{
	return arg(device, member) && arg(old, member) &&
	       arg_number(device, member, 0) != json_integer_value(arg(old, member));
}

static int plan_device(struct plan *p, const json_t *change)
{
	const json_t *device = arg(change, "device");
	const char *type = js_string(device, "#type") ?: "VirtualDevice";
	const struct device_model *m = model_of_type(type);
	const int64_t key = arg_number(device, "key", 0);
	const bool adds = arg_is(change, "operation", "add");
	json_t *old = adds ? NULL : find_device(p->devices, key), *added;
	char node[PATH_MAX];
	int r = vim_only(p->v, change, "operation fileOperation device");

	if (r || (!adds && !js_string(old, "#type")))
		return r ?: vim_invalid(p->v, "device.key");
	if (arg_is(change, "operation", "remove"))
		return plan_removal(p, change, old);
	if (!m && !has_word("VirtualDisk VirtualCdrom", type))
		return vim_unsupported(p->v, type);
	if (old &&
	    (!js_is(old, "#type", type) || changes(device, old, "controllerKey") || changes(device, old, "unitNumber")))
		return vim_unsupported(p->v, "changing the type or the address of a device");
	if (old) {
		path_format(node, "%s", js_string(old, "#node"));
	} else {
		if ((r = choose_node(p, device, m, node)))
			return r;
		forget_device(p, keep(p->v, DATA(NULL, STR("#node", node))));
		added = DATA(NULL, STR("#node", node), INT("key", key),
			     VAL("busNumber", json_incref(arg(device, "busNumber"))));
		vim_add(p->devices, added);
		set(p, node, ".present", "TRUE");
	}
	if (m)
		return strcmp(m->prefix, "ethernet") == 0 ? plan_nic(p, node, device, old)
							  : plan_controller(p, node, device);
	return strcmp(type, "VirtualDisk") == 0 ? plan_disk(p, node, change, old) : plan_cdrom(p, node, device, old);
}

/* ---- the rest of the spec ---- */

static void plan_allocation(struct plan *p, const char *prefix, const json_t *a)
{
	const char *shares = arg_text(a, arg_is(a, "shares.level", "custom") ? "shares.shares" : "shares.level");

	set(p, prefix, "min", arg_text(a, "reservation"));
	set(p, prefix, "max", arg_is(a, "limit", "-1") ? "unlimited" : arg_text(a, "limit"));
	set(p, prefix, "shares", shares && *shares ? shares : NULL);
}

static int plan_boot_order(struct plan *p, const json_t *order)
{
	static const char *const kinds[][2] = { { "CdromDevice", ",cdrom" },
						{ "DiskDevice", ",hdd" },
						{ "EthernetDevice", ",ethernet" } };
	char text[32] = "";
	json_t *entry;

	EACH(entry, order) {
		size_t i = 0;

		while (!str_ends_nocase(js_string(entry, "#type") ?: "", kinds[i][0]))
			if (++i == ARRAY_LEN(kinds))
				return vim_unsupported(p->v, "this boot device");
		if (strstr(text, kinds[i][1]))
			continue;
		strcat(text, kinds[i][1]);
		if (i == 1)
			set(p, "", "bios.hddOrder",
			    js_string(find_device(p->devices, arg_number(entry, "deviceKey", 0)), "#node"));
	}
	set(p, "", "bios.bootOrder", *text ? text + 1 : NULL);
	return 0;
}

static int plan_options(struct plan *p, const json_t *spec)
{
	static const char *const plain[][2] = {
		{ "annotation", "annotation" },
		{ "numCPUs", "numvcpus" },
		{ "numCoresPerSocket", "cpuid.coresPerSocket" },
		{ "memoryMB", "memSize" },
		{ "cpuHotAddEnabled", "vcpu.hotadd" },
		{ "memoryHotAddEnabled", "mem.hotadd" },
		{ "firmware", "firmware" },
		{ "memoryReservationLockedToMax", "sched.mem.pin" },
		{ "flags.diskUuidEnabled", "disk.EnableUUID" },
		{ "bootOptions.efiSecureBootEnabled", "uefi.secureBoot.enabled" },
	};
	const char *guest = arg_text(spec, "guestId"), *version = arg_text(spec, "version");
	char text[PATH_MAX];
	json_t *option;

	for (size_t i = 0; i < ARRAY_LEN(plain); i++)
		set(p, "", plain[i][1], arg_text(spec, plain[i][0]));
	if (guest && !(guest = text_of(keep(p->v, guest_id_to_vmx(guest)))))
		return vim_invalid(p->v, "guestId");
	if (version && strncmp(version, "vmx-", 4) != 0)
		return vim_invalid(p->v, "version");
	set(p, "", "guestOS", guest);
	set(p, "", "virtualHW.version", version ? version + 4 + (version[4] == '0') : NULL);
	set(p, "", "displayName", vim_unescape(arg_text(spec, "name"), text));
	plan_allocation(p, "sched.cpu.", arg(spec, "cpuAllocation"));
	plan_allocation(p, "sched.mem.", arg(spec, "memoryAllocation"));
	EACH(option, arg_list(spec, "extraConfig")) {
		const char *key = arg_text(option, "key") ?: "", *value = arg_text(option, "value") ?: "";

		if (*value)
			set(p, "", key, value);
		else
			settings_set(p->settings, "", key, NULL);
	}
	return plan_boot_order(p, arg_list(spec, "bootOptions.bootOrder"));
}

static int set_tracking(struct plan *p, bool on)
{
	json_auto_t *vm = NULL;
	int r = vm_operation(p->v, "status", NULL, &vm);
	json_t *d;

	EACH(d, json_object_get(vm, "drives")) {
		const char *path = js_string(d, "path");

		if (!r && js_is(d, "kind", "disk") && js_flag(disk_info(p->v, path), "tracked") != on)
			r = client_call(p->v->client, "disk.track", DATA(NULL, STR("path", path), BOOL("on", on)),
					NULL);
	}
	return r;
}

/* The plan holds only for the values from which it was made. */
static json_t *expected_settings(struct plan *p)
{
	json_t *expected = json_object(), *value;
	const char *key;

	json_object_foreach(p->settings, key, value)
		if (str_ends_nocase(key, ".present") || str_ends_nocase(key, ".fileName"))
			settings_set(expected, "", key, vm_setting(p->v, p->vm, "", key));
	return expected;
}

static int execute(struct plan *p)
{
	json_auto_t *created = json_array();
	struct client *c = p->v->client;
	int r = -p->v->failed.errnum;
	const char *path;
	struct err cause;
	json_t *item;

	json_object_foreach(p->new_disks, path, item)
		if (!r && !(r = client_call(c, "disk.create", json_incref(item), NULL)))
			json_array_append_new(created, DATA(NULL, STR("path", path)));
	if (!r && json_object_size(p->settings))
		r = vm_operation(
			p->v, "set",
			DATA(NULL, VAL("settings", json_incref(p->settings)), VAL("expect", expected_settings(p))),
			NULL);
	cause = c->err;
	EACH(item, r ? created : NULL)
		(void)client_call(c, "disk.delete", json_incref(item), NULL);
	c->err = cause;
	EACH(item, p->steps)
		r = r ?: client_call(c, text_of(json_array_get(item, 0)), json_incref(json_array_get(item, 1)), NULL);
	return r;
}

int reconfigure(struct vim_call *v, const json_t *spec, bool is_new)
{
	json_auto_t *devices = vm_devices(v, v->self.data), *settings = json_object(), *disks = json_object(),
		    *steps = json_array();
	struct plan p = { v, v->self.data, devices, settings, disks, steps };
	json_t *change;
	int r = vim_only(v, spec,
			 "name version guestId annotation flags numCPUs numCoresPerSocket memoryMB deviceChange "
			 "cpuAllocation memoryAllocation extraConfig bootOptions changeTrackingEnabled firmware "
			 "memoryReservationLockedToMax cpuHotAddEnabled memoryHotAddEnabled");

	r = r ?: vim_only(v, arg(spec, "flags"), "diskUuidEnabled") ?: vim_only(v, arg(spec, "bootOptions"), "efiSecureBootEnabled bootOrder");
	/* The operation "create" adds a controller that the spec did not ask for. */
	EACH(change, items(devices))
		if (is_new && js_is(change, "#node", "scsi0"))
			forget_device(&p, change);
	EACH(change, arg_list(spec, "deviceChange"))
		r = r ?: plan_device(&p, change);
	r = r ?: plan_options(&p, spec) ?: execute(&p);
	return r || !arg(spec, "changeTrackingEnabled") ? r : set_tracking(&p, arg_flag(spec, "changeTrackingEnabled"));
}
