/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Turns the arguments of "set" into .vmx settings. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <sys/random.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/number.h"
#include "vmops/files/disk_check.h"
#include "vmops/ops/set/change.h"

#define KEY_VNC_PASSWORD "RemoteDisplay.vnc.password"

static void clear_node(struct change *x, const char *node)
{
	json_auto_t *current = settings_of(x->config);

	settings_copy_drive(x->settings, current, node, NULL);
}

/* A bios.hddOrder that the same command sets is taken as it is. */
static void follow_boot_order(struct change *x, const json_t *moves)
{
	const char *key;
	json_t *value;

	json_object_foreach(x->settings, key, value)
		if (strcasecmp(key, "bios.hddOrder") == 0)
			return;
	settings_follow_boot_order(x->settings, x->m->hdd_order, moves);
}

/* Finds a free unit on the first controller of @bus, and adds the controller if need be. */
static int take_node(struct change *x, const char *bus, char node[HV_NODE_MAX])
{
	static const struct {
		const char *name;
		unsigned units;
	} buses[] = { { "scsi", 64 }, { "sata", 30 }, { "nvme", 15 }, { "virtio", 24 }, { "ide", 4 } };
	const bool ide = strcmp(bus, "ide") == 0, scsi = strcmp(bus, "scsi") == 0;
	char key[PATH_MAX];
	size_t b = 0;

	while (strcmp(buses[b].name, bus) != 0)
		if (++b == ARRAY_LEN(buses))
			return err_set(x->c->err, ERR_INVALID,
				       "bus \"%s\" is not valid: expected scsi, sata, ide, nvme or virtio", bus);
	if (!ide && strcmp(bus, "virtio") != 0 &&
	    dict_bool(dict_get(x->config, path_format(key, "%s0.present", bus))) != 1) {
		settings_set(x->settings, "", key, "TRUE");
		if (scsi)
			settings_set(x->settings, "", "scsi0.virtualDev", "pvscsi");
	}
	for (unsigned u = 0; u < buses[b].units; u++) {
		snprintf(node, HV_NODE_MAX, "%s%u:%u", buses[b].name, ide ? u / 2 : 0, ide ? u % 2 : u);
		path_format(key, "%s.present", node);
		if ((scsi && u == 7) || dict_bool(dict_get(x->config, key)) == 1 || json_object_get(x->settings, key))
			continue;
		settings_remove(x->settings, x->config, path_format(key, "%s.", node));
		settings_set(x->settings, node, ".present", "TRUE");
		return 0;
	}
	return err_set(x->c->err, ERR_RANGE, "the %s bus has no free unit; choose another with --bus", bus);
}

static int set_file(struct change *x, const char *node, const char *path)
{
	MEM_AUTO char *name = config_file_name(x->c->store, x->c->vmx, path);

	settings_set(x->settings, node, ".fileName", name);
	return name ? 0 : err_set(x->c->err, ERR_NOMEM, "%s", path);
}

static int set_cdrom(struct change *x, const char *image)
{
	const char *device = js_string(x->c->args, "device");
	const bool eject = strcmp(image, "none") == 0;
	char node[HV_NODE_MAX] = "", real[PATH_MAX];
	struct stat st;
	int r;

	for (size_t i = 0; i < x->m->n_drives && !*node; i++)
		if (x->m->drives[i].kind == HV_DRIVE_CDROM &&
		    (!device || strcasecmp(device, x->m->drives[i].node) == 0))
			strcpy(node, x->m->drives[i].node);
	if (!*node && ((device && strcmp(device, "new") != 0) || x->guard.sv))
		return err_set(
			x->c->err, ERR_NOT_FOUND,
			"the VM has no such CD drive; add one with --cdrom and --device new while the VM is off");
	if (!eject && (!realpath(image, real) || stat(real, &st) || !S_ISREG(st.st_mode)))
		return err_set(x->c->err, ERR_NOT_FOUND,
			       "the CD image %s does not exist or is not a file; check the path", image);
	r = *node ? 0
		  : take_node(x,
			      x->m->firmware == HV_FIRMWARE_EFI || js_is(x->settings, "firmware", "efi") ? "sata"
													 : "ide",
			      node);
	settings_set(x->settings, node, ".deviceType", "cdrom-image");
	settings_set(x->settings, node, ".clientDevice", NULL);
	settings_set(x->settings, node, ".startConnected", eject ? "FALSE" : "TRUE");
	settings_set(x->settings, node, ".fileName", "emptyBackingString");
	return r || eject ? r : set_file(x, node, real);
}

static bool has_vnc_password(const struct change *x)
{
	const char *key;
	json_t *value;

	json_object_foreach(x->settings, key, value)
		if (strcasecmp(key, KEY_VNC_PASSWORD) == 0)
			return json_string_length(value) > 0;
	return *(dict_get(x->config, KEY_VNC_PASSWORD) ?: "");
}

static int set_vnc_password(struct change *x)
{
	static const char alphabet[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789.+";
	const bool open = js_flag(x->c->args, "no_vnc_password");
	char password[9] = ""; /* the protocol takes no more */

	settings_set(x->settings, "", HV_KEY_VNC_OPEN, open ? "TRUE" : NULL);
	if (open)
		settings_set(x->settings, "", KEY_VNC_PASSWORD, NULL);
	if (open || has_vnc_password(x))
		return 0;
	if (getentropy(password, sizeof(password) - 1))
		return err_sys(x->c->err, errno, "cannot generate a password for VNC");
	for (size_t i = 0; i < sizeof(password) - 1; i++)
		password[i] = alphabet[(uint8_t)password[i] % (sizeof(alphabet) - 1)];
	settings_set(x->settings, "", KEY_VNC_PASSWORD, password);
	js_str(x->c->result, "vnc_password", password);
	return 0;
}

/* "off", "PORT" or "ADDRESS:PORT" */
static int set_vnc(struct change *x, const char *value)
{
	const char *colon = strrchr(value, ':');
	const int bracket = *value == '[';
	char address[PATH_MAX] = "127.0.0.1";
	uint64_t port;

	settings_set(x->settings, "", "RemoteDisplay.vnc.enabled", strcmp(value, "off") ? "TRUE" : "FALSE");
	if (strcmp(value, "off") == 0)
		return 0;
	if (!number_parse(colon ? colon + 1 : value, 5900, 65535, &port))
		return err_set(x->c->err, ERR_INVALID,
			       "vnc \"%s\" is not valid: expected off or [ADDRESS:]PORT, with a port from 5900", value);
	if (colon)
		path_format(address, "%.*s", (int)(colon - value) - 2 * bracket, value + bracket);
	settings_set(x->settings, "", "RemoteDisplay.vnc.ip", address);
	settings_number(x->settings, "RemoteDisplay.vnc.port", port);
	return set_vnc_password(x);
}

/* Snapshots name their disks by node, so a disk that they use must keep its own. */
static int check_no_snapshots(struct change *x, const char *what)
{
	json_auto_t *disks = json_object();
	int r = vm_snapshot_disks(x->c, 0, disks);

	return r || !json_object_size(disks)
		       ? r
		       : err_set(x->c->err, ERR_REFUSED, "cannot %s: the VM has snapshots; delete them first", what);
}

static int remove_device(struct change *x, const char *node)
{
	const struct hv_drive *d = hv_machine_drive(x->m, node);
	json_auto_t *moves = json_object();
	char key[PATH_MAX];

	if (!dict_get(x->config, path_format(key, "%s.present", node)))
		return err_set(x->c->err, ERR_NOT_FOUND, "the VM has no device %s; see 'hv status'", node);
	clear_node(x, node);
	if (!d || d->kind != HV_DRIVE_DISK)
		return 0;
	js_str(moves, d->node, "");
	follow_boot_order(x, moves);
	vm_warn(x->c, "%s is kept; delete it with 'vdisk delete'", d->path);
	return check_no_snapshots(x, "remove a disk");
}

static int move_disks_to_bus(struct change *x, const char *bus)
{
	json_auto_t *current = settings_of(x->config), *moves = json_object();
	char node[HV_NODE_MAX];
	int r = 0;

	for (size_t i = 0; i < x->m->n_drives && !r; i++) {
		const struct hv_drive *d = &x->m->drives[i];

		if (d->kind != HV_DRIVE_DISK || strcmp(hv_bus_to_str(d->bus), bus) == 0 ||
		    (r = take_node(x, bus, node)) != 0)
			continue;
		clear_node(x, node);
		clear_node(x, d->node);
		settings_copy_drive(x->settings, current, d->node, node);
		settings_set(x->settings, node, ".deviceType", NULL); /* it names the bus */
		js_str(moves, d->node, node);
	}
	follow_boot_order(x, moves);
	return r;
}

/* The user's own choice of cores replaces this. */
static void keep_one_socket(struct change *x)
{
	const uint64_t cpus = js_number(x->c->args, "cpus");
	const struct hv_machine *m = x->m;

	if (!cpus || x->guard.sv || (m->assigned_cores ?: m->cores_per_socket) != m->cpus)
		return;
	if (hv_is_windows_desktop(m->guest_os) || dict_get(x->config, "cpuid.coresPerSocket.cookie"))
		settings_number(x->settings, "cpuid.coresPerSocket", cpus);
}

static void set_plain_values(struct change *x)
{
	static const char *const keys[][2] = { { "memory", "memSize" },
					       { "cpus", "numvcpus" },
					       { "cores", "cpuid.coresPerSocket" },
					       { "balloon", KEY_BALLOON },
					       { "firmware", "firmware" },
					       { "tpm", "vtpm.present" },
					       { "secure_boot", "uefi.secureBoot.enabled" } };
	const char *model = js_string(x->c->args, "add_nic") ? NULL : js_string(x->c->args, "nic_model");
	char nic[PATH_MAX];

	keep_one_socket(x);
	for (size_t i = 0; i < ARRAY_LEN(keys); i++) {
		const json_t *value = json_object_get(x->c->args, keys[i][0]);

		if (json_is_integer(value))
			settings_number(x->settings, keys[i][1], (uint64_t)json_integer_value(value));
		else if (json_is_string(value))
			settings_set(x->settings, "", keys[i][1], json_string_value(value));
		else if (value)
			settings_set(x->settings, "", keys[i][1], json_is_true(value) ? "TRUE" : "FALSE");
	}
	if (js_is(x->c->args, "firmware", "uefi"))
		settings_set(x->settings, "", "firmware", "efi");
	for (size_t i = 0; model && i < x->m->n_nics; i++)
		settings_set(x->settings, path_format(nic, "ethernet%u", x->m->nics[i].index), ".virtualDev", model);
	json_object_update(x->settings, json_object_get(x->c->args, "settings"));
}

int vm_check_expected(struct vm_call *c, const struct dict *config)
{
	const char *key;
	json_t *value;

	json_object_foreach(json_object_get(c->args, "expect"), key, value)
		if (strcasecmp(dict_get(config, key) ?: "", json_string_value(value) ?: "") != 0)
			return err_set(c->err, ERR_STALE, "another operation has changed %s; try again", key);
	return 0;
}

/* The name of a network replaces the port of a distributed switch or of NSX. */
static void drop_former_ports(struct change *x)
{
	static const char *const parts[] = { "dvs.", "opaqueNetwork.", "externalId" };
	json_auto_t *dropped = json_object();
	char prefix[PATH_MAX];
	const char *key;
	json_t *value;

	json_object_foreach(x->settings, key, value) {
		if (!json_string_length(value) || !str_ends_nocase(key, ".networkName"))
			continue;
		for (size_t i = 0; i < ARRAY_LEN(parts); i++)
			settings_remove(dropped, x->config,
					path_format(prefix, "%.*s.%s", (int)strcspn(key, "."), key, parts[i]));
	}
	json_object_update_missing(x->settings, dropped);
}

int change_step_settings(struct change *x)
{
	static const struct {
		const char *name;
		int (*apply)(struct change *x, const char *value);
	} handlers[] = { { "remove", remove_device },
			 { "disk_bus", move_disks_to_bus },
			 { "cdrom", set_cdrom },
			 { "vnc", set_vnc } };
	int r = vm_check_expected(x->c, x->config);

	set_plain_values(x);
	if (!x->guard.sv)
		drop_former_ports(x);
	if (!r)
		r = vm_properties_change(x->c, x->config, x->settings);
	for (size_t i = 0; i < ARRAY_LEN(handlers) && !r; i++)
		if (js_string(x->c->args, handlers[i].name))
			r = handlers[i].apply(x, js_string(x->c->args, handlers[i].name));
	return r;
}

static enum snap_format new_disk_format(const json_t *args)
{
	if (js_flag(args, "multi_writer"))
		return SNAP_F_EAGERZEROEDTHICK;
	return js_flag(args, "thick") ? SNAP_F_ZEROEDTHICK : SNAP_F_THIN;
}

static int create_disk(struct change *x, char path[PATH_MAX])
{
	const struct snap_create_params p = { .bytes = js_number(x->c->args, "add_disk"),
					      .progress = x->c->progress,
					      .format = new_disk_format(x->c->args) };
	char suffix[PATH_MAX] = ".vmdk";
	int r;

	for (unsigned n = 1; !access(vm_file(path, x->c->vmx, 0, suffix), F_OK); n++)
		path_format(suffix, "_%u.vmdk", n);
	r = vm_quota_claim_disk(x->c, path, p.bytes);
	if (!r)
		r = snap_disk_create(x->c->store, path, &p, x->c->err);
	if (!r)
		strcpy(x->new_disk, path);
	return r;
}

static int check_existing_disk(struct change *x, const char *given, char path[PATH_MAX])
{
	char other[PATH_MAX];
	uint64_t bytes;

	if (!realpath(given, path))
		return err_sys(x->c->err, errno, "cannot attach %s", given);
	for (size_t i = 0; i < x->m->n_drives; i++)
		if (x->m->drives[i].path && realpath(x->m->drives[i].path, other) && strcmp(other, path) == 0)
			return err_set(x->c->err, ERR_EXISTS, "%s is already attached as %s", given,
				       x->m->drives[i].node);
	if (disk_check_is_top(x->c->store, path, x->c->err)) {
		err_wrap(x->c->err, "cannot attach the disk");
		return -x->c->err->errnum;
	}
	return snap_disk_read_bytes(x->c->store, path, &bytes, x->c->err);
}

int change_step_disk(struct change *x)
{
	const char *existing = js_string(x->c->args, "attach_disk"), *bus = js_string(x->c->args, "bus");
	char node[HV_NODE_MAX], path[PATH_MAX];
	int r;

	if (!existing && !json_object_get(x->c->args, "add_disk"))
		return 0;
	for (size_t i = 0; i < x->m->n_drives && !bus; i++)
		if (x->m->drives[i].kind == HV_DRIVE_DISK)
			bus = hv_bus_to_str(x->m->drives[i].bus);
	r = take_node(x, bus ?: "scsi", node);
	if (!r)
		r = existing ? check_existing_disk(x, existing, path) : create_disk(x, path);
	if (r)
		return r;
	js_str(x->c->result, "disk", node);
	if (js_flag(x->c->args, "multi_writer")) {
		settings_set(x->settings, node, ".sharing", "multi-writer");
		settings_set(x->settings, node, ".mode", hv_disk_mode_to_str(HV_MODE_INDEP_PERSISTENT));
	}
	return set_file(x, node, path);
}

int change_step_nic(struct change *x)
{
	const char *network = js_string(x->c->args, "add_nic");
	char prefix[PATH_MAX], uuid[48], mac[18];
	unsigned index = 0;
	int r = hv_new_identity(uuid, mac, x->c->err);

	if (r || !network)
		return r;
	while (index < x->m->n_nics && x->m->nics[index].index == index)
		index++;
	if (index == HV_MAX_NICS)
		return err_set(x->c->err, ERR_RANGE, "cannot add a NIC: a VM has at most %u", HV_MAX_NICS);
	js_str(x->c->result, "nic", path_format(prefix, "ethernet%u", index));
	settings_remove(x->settings, x->config, strcat(prefix, "."));
	settings_set(x->settings, prefix, "present", "TRUE");
	settings_set(x->settings, prefix, "virtualDev", js_string(x->c->args, "nic_model") ?: "vmxnet3");
	settings_set(x->settings, prefix, "networkName", network);
	settings_set(x->settings, prefix, "addressType", "generated");
	settings_set(x->settings, prefix, "generatedAddress", mac);
	return 0;
}

int change_step_cloud_init(struct change *x)
{
	int r = 0;

	if (!vm_wants_cloud_init(x->c->args))
		return 0;
	if (x->guard.sv)
		vm_warn(x->c, "the guest gets the cloud-init settings after the VM is powered off and on");
	else
		r = vm_generate_macs(x->m, x->settings, x->c->err);
	return r ? r : vm_customize(x->c, x->m, x->config, NULL, x->settings);
}
