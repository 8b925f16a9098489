/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Changes the configuration of a VM.  Each argument becomes .vmx settings, which are checked before they are saved. */
#include <fnmatch.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <sys/random.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/number.h"
#include "vmops/files/disk_check.h"
#include "vmops/files/multi_writer.h"
#include "vmops/private.h"

#define SMALL_MEMORY_MB 16u
#define MAX_CONFIG_BYTES (DICT_MAX_BYTES - 32768u) /* a start and a snapshot add keys */
#define KEY_VNC_PASSWORD "RemoteDisplay.vnc.password"

struct change {
	struct vm_call *c;
	struct vm_guard guard;
	bool saved; /* by an earlier step */
	struct dict *config;
	struct hv_machine *m;	 /* before this step */
	json_t *settings;	 /* of this step */
	char new_disk[PATH_MAX]; /* removed if the step fails */
};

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

static int step_settings(struct change *x)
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

static int step_disk(struct change *x)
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

static int step_nic(struct change *x)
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

static int step_cloud_init(struct change *x)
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

static void report_new_warnings(struct change *x, const struct hv_machine *changed)
{
	json_t *warning, *old;
	size_t i, k;

	json_array_foreach(changed->warnings, i, warning) {
		bool known = false;

		json_array_foreach(x->m->warnings, k, old)
			known |= json_equal(old, warning);
		if (!known)
			vm_warn(x->c, "%s", json_string_value(warning));
	}
}

static void report_unknown_networks(struct change *x, const struct hv_machine *changed)
{
	CODEC_AUTO struct vm_host_settings state = { 0 };
	char key[PATH_MAX];

	for (const struct hv_nic *n = changed->nics; n < changed->nics + changed->n_nics; n++)
		if (js_string(x->settings, path_format(key, "ethernet%u.networkName", n->index)) &&
		    !vm_host_settings_read(x->c->env, &state, NULL) && !json_object_get(state.networks, n->network))
			vm_warn(x->c,
				"this host has no network \"%s\", so the VM cannot start here; see 'hv network list'",
				n->network);
}

static int check_new_disks_visible(struct change *x, struct hv_machine *changed)
{
	vm_load_running_hardware(x->c->env, changed);
	for (const struct hv_drive *d = changed->drives; d < changed->drives + changed->n_drives; d++)
		if (!hv_machine_drive(x->m, d->node) && hv_drive_is_hidden(changed, d))
			return err_set(x->c->err, ERR_BUSY,
				       "cannot add %s: an earlier release has started the VM, so the guest sees only "
				       "%u units of pvscsi; power it off first, or use another adapter",
				       d->node, HV_PVSCSI_UNITS);
	return 0;
}

static int check_applied(struct change *x, const struct dict *former, const struct hv_machine *changed)
{
	const json_t *args = x->c->args;
	const struct hv_change change = { former, x->m, changed,
					  json_object_get(args, "add_disk") || js_string(args, "attach_disk") };
	const struct hv_config rejected = hv_config_of_json(changed->rejected);
	struct err cause;
	const char *key;
	json_t *value;

	json_object_foreach(x->settings, key, value) {
		const char *why = rejected.get(rejected.source, key);

		if (why)
			return err_set(x->c->err, ERR_INVALID, "cannot change the VM: %s", why);
		if (json_object_get(json_object_get(args, "settings"), key) &&
		    hv_change_check(&change, key, json_string_value(value), &cause))
			return err_set(x->c->err, ERR_INVALID, "cannot change the VM: %s", cause.msg);
	}
	return 0;
}

static int check_new_multi_writers(struct change *x, const struct dict *former, const struct hv_machine *changed)
{
	char key[PATH_MAX];
	int r = 0;

	for (const struct hv_drive *d = changed->drives; d < changed->drives + changed->n_drives && !r; d++) {
		const struct hv_drive *was = hv_machine_drive(x->m, d->node);

		if (d->multi_writer &&
		    (!was || !str_equal(was->path, d->path) ||
		     !str_equal(dict_get(former, path_format(key, "%s.sharing", d->node)), dict_get(x->config, key))))
			r = multi_writer_check_disk(x->c->env, changed, d, x->c->err);
	}
	return r;
}

static int check_size(struct change *x, const struct dict *former)
{
	const size_t bytes = dict_bytes(x->config);

	if (bytes <= MAX_CONFIG_BYTES || bytes <= dict_bytes(former))
		return 0;
	return err_set(x->c->err, ERR_RANGE,
		       "cannot change the VM: its settings would take %zu KiB, and the limit is %u; "
		       "shorten or remove some",
		       bytes >> 10, MAX_CONFIG_BYTES >> 10);
}

static int commit(struct change *x)
{
	MACHINE_AUTO struct hv_machine *changed = NULL;
	DICT_AUTO struct dict *former = NULL;
	struct vm_call *c = x->c;
	FD_AUTO int admission = -1;
	int r;

	hv_settings_replace_aliases(x->settings);
	r = hv_dict_read(c->vmx, &former, c->err);
	if (!r)
		r = settings_apply(x->settings, x->config, c->err);
	if (!r)
		r = check_size(x, former);
	if (!r)
		r = hv_machine_from_dict(x->config, c->vmx, c->store, &changed, c->err);
	if (!r)
		r = check_applied(x, former, changed);
	if (!r)
		r = check_new_multi_writers(x, former, changed);
	if (r || js_flag(c->args, "check"))
		return r;
	r = vm_quota_claim_config(c, x->config);
	if (r)
		return r;
	report_new_warnings(x, changed);
	if (!x->guard.sv) {
		report_unknown_networks(x, changed);
		hv_layout_follow_adapter(x->m, changed, x->settings);
		return settings_save(x->settings, c->store, c->vmx, c->err);
	}
	r = check_new_disks_visible(x, changed);
	if (!r)
		r = vm_admit_change(c->env, x->m, changed, &admission, c->err);
	if (!r)
		r = supervisor_call(c, x->guard.sv, "reconfigure", json_pack("{s:O}", "settings", x->settings));
	return r;
}

/* The given settings may correct a configuration that is not valid. */
static int load(struct change *x)
{
	struct vm_call *c = x->c;
	int r = hv_dict_read(c->vmx, &x->config, c->err);

	if (!r && hv_machine_from_dict(x->config, c->vmx, c->store, &x->m, c->err)) {
		r = settings_apply(json_object_get(c->args, "settings"), x->config, c->err);
		if (!r)
			r = hv_machine_from_dict(x->config, c->vmx, c->store, &x->m, c->err);
	}
	if (!r && x->m->suspended)
		r = err_set(c->err, ERR_REFUSED,
			    "cannot change a suspended VM; resume it, or discard its memory with 'hv stop --hard'");
	return r;
}

static int run_step(struct change *x, int (*step)(struct change *x))
{
	json_auto_t *settings = json_object();
	int r;

	*x = (struct change){ .c = x->c, .guard = x->guard, .saved = x->saved, .settings = settings };
	r = load(x);
	if (!r)
		r = step(x);
	if (!r && json_object_size(settings))
		x->saved |= (r = commit(x)) == 0;
	if (r && *x->new_disk)
		(void)snap_disk_delete(x->c->store, x->new_disk, NULL);
	hv_machine_free(x->m);
	dict_free(x->config);
	return r;
}

static int check_combination(struct vm_call *c)
{
	const bool adds = json_object_get(c->args, "add_disk"), attaches = js_string(c->args, "attach_disk");
	enum hv_nic_model model;

	if (json_object_size(c->args) == 1)
		return err_set(c->err, ERR_INVALID, "nothing to change; see 'hv set --help'");
	if (adds && attaches)
		return err_set(c->err, ERR_INVALID, "use --add-disk and --attach-disk in separate commands");
	if ((js_flag(c->args, "thick") && !adds) || (js_string(c->args, "bus") && !adds && !attaches))
		return err_set(c->err, ERR_INVALID, "--thick and --bus apply only to a disk that is added");
	if (js_flag(c->args, "multi_writer") && !adds && !attaches)
		return err_set(c->err, ERR_INVALID,
			       "--multi-writer applies only to a disk that is added; for another, set NODE.sharing");
	if (js_string(c->args, "device") && !js_string(c->args, "cdrom"))
		return err_set(c->err, ERR_INVALID, "--device applies only to --cdrom");
	if (js_flag(c->args, "no_vnc_password") && (!js_string(c->args, "vnc") || js_is(c->args, "vnc", "off")))
		return err_set(c->err, ERR_INVALID, "--no-vnc-password applies only to --vnc with a port");
	if (hv_nic_model_parse(js_string(c->args, "nic_model") ?: "vmxnet3", &model))
		return err_set(c->err, ERR_INVALID, "the NIC model must be vmxnet3, virtio, e1000, e1000e or vlance");
	return 0;
}

void vm_warn_about_memory(struct vm_call *c)
{
	const unsigned long long mb = js_number(c->args, "memory");

	if (mb && mb < SMALL_MEMORY_MB)
		vm_warn(c, "the VM has only %llu MB of memory; for %llu GB, write %lluG", mb, mb, mb);
}

static const char *new_name(const struct vm_call *c)
{
	const char *key;
	json_t *value;

	json_object_foreach(json_object_get(c->args, "settings"), key, value)
		if (strcasecmp(key, "displayName") == 0)
			return json_string_value(value);
	return NULL;
}

/* A client may write back a name that the VM already has. */
static int check_name_characters(struct vm_call *c, const char *name, const char *registered)
{
	DICT_AUTO struct dict *config = NULL;
	const int r = hv_dict_read(c->vmx, &config, c->err);

	if (r || str_equal(name, registered) || str_equal(name, dict_get(config, "displayName")))
		return r;
	return inventory_check_characters(name, c->err);
}

/* The inventory comes first, because it decides whether the name is free. */
static int change_name(struct vm_call *c, char old[PATH_MAX])
{
	const char *name = new_name(c);
	VM_REGISTRY_AUTO struct vm_registry *registry = vm_registry_get(c->env);
	int r;

	if (!name)
		return 0;
	r = check_name_characters(c, name, vm_registry_name_at(registry, c->vmx));
	if (r || !vm_registry_at(registry, c->vmx))
		return r;
	r = inventory_check_name(name, c->err);
	return r ? r : inventory_rename(c, name, old);
}

/* The daemon reads a changed VM only some seconds later, and may not be running. */
static void remember_uses(struct vm_call *c)
{
	VM_REGISTRY_AUTO struct vm_registry *registry = vm_registry_get(c->env);
	const struct vm_registration *vm = vm_registry_at(registry, c->vmx);
	VM_DATASTORES_AUTO struct vm_datastores *datastores = vm ? vm_datastores_survey(c->env, NULL) : NULL;

	if (vm)
		(void)vm_uses_update(c, datastores, vm->uid, c->vmx);
}

static int check_settings(struct vm_call *c)
{
	GUARD_AUTO struct vm_guard guard = { 0 };
	const char *name;
	json_t *unused;
	int r;

	json_object_foreach((json_t *)c->args, name, unused)
		if (fnmatch("@(vm|check|settings|expect)", name, FNM_EXTMATCH))
			return err_set(c->err, ERR_INVALID, "only settings can be checked, not %s", name);
	r = vm_guard_take(c, &guard);
	return r ? r : run_step(&(struct change){ .c = c, .guard = guard }, step_settings);
}

/* Several steps, because a supervisor adds one device at a time. */
static int change_vm(struct vm_call *c)
{
	const bool is_new = c->outer && c->outer->op == vm_op_named("create"); /* a failure deletes the VM */
	char old[PATH_MAX] = "", unused[PATH_MAX];
	struct change x = { .c = c };
	int r = check_combination(c);
	struct err cause;

	if (!r)
		r = vm_guard_take(c, &x.guard);
	if (!r)
		r = change_name(c, old);
	if (!r && (r = run_step(&x, step_settings)) != 0 && *old) {
		cause = *c->err;
		if (inventory_rename(c, old, unused))
			err_wrap(&cause, "only the registered name was changed");
		*c->err = cause;
	}
	if (!r)
		r = run_step(&x, step_disk);
	if (!r)
		r = run_step(&x, step_nic);
	if (r && x.saved && !is_new)
		err_wrap(c->err, "the other changes were made, but a device was not added");
	if (!r && (r = run_step(&x, step_cloud_init)) != 0 && x.saved && !is_new)
		err_wrap(c->err, "the other changes were made, but not the cloud-init settings");
	if (x.saved && !is_new)
		remember_uses(c);
	vm_quota_settle(c, c->vmx);
	vm_warn_about_memory(c);
	js_str(c->result, "vmx", c->vmx);
	vm_guard_release(&x.guard);
	return r;
}

static int op_set(struct vm_call *c)
{
	return js_flag(c->args, "check") ? check_settings(c) : change_vm(c);
}

static int op_rename(struct vm_call *c)
{
	const char *name = js_string(c->args, "name");
	int r;

	js_str(c->result, "name", name);
	r = inventory_check_name(name, c->err);
	if (r)
		return r;
	return vm_run_step(
		c, "set",
		json_pack("{s:o, s:{s:s}}", "vm", json_string_nocheck(c->vmx), "settings", "displayName", name));
}

static int op_template(struct vm_call *c)
{
	GUARD_AUTO struct vm_guard guard = { 0 };
	DICT_AUTO struct dict *config = NULL;
	const bool undo = js_flag(c->args, "undo");
	int r = vm_guard_take(c, &guard);

	if (!r)
		r = hv_dict_read(c->vmx, &config, c->err);
	if (r)
		return r;
	if (guard.sv || *(dict_get(config, KEY_CHECKPOINT) ?: "") || vm_is_wanted_on(config))
		return err_set(c->err, ERR_BUSY, "a template must be powered off; use 'hv stop'");
	if (undo && str_ends_nocase(c->vmx, ".vmtx"))
		return err_set(c->err, ERR_REFUSED,
			       "a .vmtx file is always a template; unregister it, and rename it to .vmx");
	js_str(c->result, "vmx", c->vmx);
	return config_set(c->store, c->vmx, KEY_TEMPLATE, undo ? NULL : "TRUE", c->err);
}

#define EDIT (VM_OP_CHANGES | VM_OP_WRITES | VM_OP_STANDALONE | VM_OP_API)

static const struct vm_op operations[] = {
	{ .name = "set",
	  .summary = "change the hardware or settings of a VM\n\n"
		     "KEY=VALUE sets a .vmx key, and KEY= removes it.  Options marked *, ethernetN.networkName\n"
		     "and the keys sched.*, guestinfo.* and isolation.* also work while the VM runs.",
	  .args = VM_ARGS(VM_TARGET, { "settings", VM_ARG_SETTINGS, VM_ARG_OPERAND, "KEY=VALUE...", NULL },
			  { "memory", VM_ARG_MIB, VM_ARG_SHORT, "MB",
			    "memory, in MB or as a size such as 4G (* with mem.hotadd)" },
			  { "cpus", VM_ARG_NUMBER, VM_ARG_SHORT, "N", "virtual CPUs (* with vcpu.hotadd)" },
			  { "cores", VM_ARG_NUMBER, 0, "N", "cores per socket" },
			  { "firmware", VM_ARG_CHOICE, 0, "bios|efi|uefi", "firmware" },
			  { "secure_boot", VM_ARG_BOOLEAN, 0, "on|off", "UEFI Secure Boot" },
			  { "tpm", VM_ARG_BOOLEAN, 0, "on|off", "TPM 2.0" },
			  { "vnc", VM_ARG_TEXT, VM_ARG_LOCAL, "[ADDRESS:]PORT",
			    "also serve VNC on TCP (default address: 127.0.0.1), or off" },
			  { "no_vnc_password", VM_ARG_FLAG, VM_ARG_LOCAL, NULL,
			    "  ask VNC clients for no password (default: generate one)" },
			  { "disk_bus", VM_ARG_TEXT, 0, "BUS", "move all disks to scsi, virtio, sata, ide or nvme" },
			  { "remove", VM_ARG_TEXT, 0, "NODE",
			    "* remove a device, such as scsi0:1 or ethernet1; its files stay" },
			  { "balloon", VM_ARG_MIB, 0, "MB", "* memory that the balloon leaves to the guest; 0: all" },
			  { "cdrom", VM_ARG_MEDIA, 0, "ISO", "* insert a CD image, or eject it with none" },
			  { "device", VM_ARG_TEXT, 0, "NODE",
			    "  the drive for --cdrom, or new to add one (default: the first)" },
			  { "add_disk", VM_ARG_BYTES, 0, "SIZE", "* create and attach a thin disk" },
			  { "thick", VM_ARG_FLAG, 0, NULL, "  allocate the new disk in full" },
			  { "attach_disk", VM_ARG_DISK, VM_ARG_WRITTEN, "FILE", "* attach an existing VMDK" },
			  { "multi_writer", VM_ARG_FLAG, 0, NULL, "  let other VMs write to the added disk too" },
			  { "bus", VM_ARG_TEXT, 0, "BUS", "  bus of the added disk (default: that of the first disk)" },
			  { "add_nic", VM_ARG_TEXT, 0, "NETWORK", "* add a NIC" },
			  { "nic_model", VM_ARG_TEXT, 0, "MODEL",
			    "  of the added NIC, else of all: vmxnet3, virtio, e1000, e1000e, vlance" },
			  VM_CLOUD_INIT_ARGS, VM_PROPERTY_ARGS, VM_ARG("customization", VM_ARG_OBJECT, VM_ARG_SECRET),
			  VM_EXPECT_ARG, VM_ARG("check", VM_ARG_FLAG, VM_ARG_CHECK)),
	  .flags = EDIT | VM_OP_PROMPT | VM_OP_LOCAL_SECRET,
	  .lock = VM_LOCK_VM,
	  .secret = "vnc_password",
	  .output = "Added disk=disk Added NIC=nic VNC password=vnc_password",
	  .run = op_set },
	{ .name = "template",
	  .summary = "make a VM a template, which can be cloned but not started",
	  .args = VM_ARGS(VM_TARGET, { "undo", VM_ARG_FLAG, 0, NULL, "make it a VM again" }),
	  .flags = EDIT | VM_OP_PROMPT,
	  .lock = VM_LOCK_VM,
	  .run = op_template },
	{ .name = "rename",
	  .summary = "give a VM another name; its files keep theirs",
	  .args = VM_ARGS(VM_TARGET, { "name", VM_ARG_TEXT, VM_ARG_MAIN, "NAME", NULL }),
	  .flags = EDIT | VM_OP_PROMPT,
	  .lock = VM_LOCK_VM,
	  .run = op_rename },
};
VM_REGISTER(operations)
