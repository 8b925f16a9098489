/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Describes a VM from its files. */
#include <fnmatch.h>
#include <linux/magic.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/vfs.h>
#include <unistd.h>

#include "vmops/inventory/private.h"
#include "vmops/private.h"

#define READ_ATTEMPTS 4u
/* Only the datastore's daemon knows whether another host runs a VM that was not shut down. */
static bool is_owner_unknown(const struct vm_env *env, const struct hv_machine *m)
{
	struct vmfs_holder holder;
	char path[PATH_MAX];
	struct statfs fs;

	return !m->clean_shutdown && !statfs(path_format(path, "%s.lck", m->vmx_path), &fs) &&
	       fs.f_type == FUSE_SUPER_MAGIC && mnt_file_holder(path, env->control_dirs, &holder, NULL) == 1;
}

static void put_devices(json_t *out, const struct hv_machine *m)
{
	json_t *drives = js_arr(out, "drives"), *nics = js_arr(out, "nics");

	for (size_t i = 0; i < m->n_drives; i++) {
		const struct hv_drive *d = &m->drives[i];

		json_array_append_new(drives,
				      json_pack("{s:s, s:s, s:o, s:s, s:I}", "node", d->node, "kind",
						d->kind == HV_DRIVE_DISK ? "disk" : "cdrom", "file",
						d->file ? js_utf8(d->file) : json_null(), "mode",
						hv_disk_mode_to_str(d->mode), "bytes", (json_int_t)d->capacity_bytes));
		if (d->path)
			js_str(json_array_get(drives, i), "path", d->path);
		if (d->multi_writer)
			js_bool(json_array_get(drives, i), "multi_writer", true);
	}
	for (const struct hv_nic *n = m->nics; n < m->nics + m->n_nics; n++) {
		json_t *mac = json_sprintf("%02x:%02x:%02x:%02x:%02x:%02x", n->mac[0], n->mac[1], n->mac[2], n->mac[3],
					   n->mac[4], n->mac[5]);

		json_array_append_new(nics, json_pack("{s:o, s:s, s:o, s:o, s:b}", "node",
						      json_sprintf("ethernet%u", n->index), "model",
						      hv_nic_model_to_str(n->model), "network", js_utf8(n->network),
						      "mac", mac, "connected", n->connected));
	}
}

static void put_machine(json_t *out, const struct hv_machine *m)
{
	char uuid[48];

	json_object_set_new(out, "name", js_utf8(m->name));
	js_u64(out, "cpus", m->cpus);
	js_u64(out, "memory_bytes", m->memory_mb * MIB);
	js_bool(out, "clean_shutdown", m->clean_shutdown);
	js_bool(out, "template", m->is_template);
	json_object_set_new(out, "guest_os", js_utf8(m->guest_os));
	js_str(out, "firmware", m->firmware == HV_FIRMWARE_EFI ? "efi" : "bios");
	hv_format_bios_uuid(m->uuid, uuid);
	if (m->has_uuid)
		js_str(out, "uuid", uuid);
	put_devices(out, m);
}

/* Clients find a VM by these, also if the rest of its configuration is not valid. */
static void put_uuids(json_t *out, const struct dict *config)
{
	json_object_set_new(out, "uuid", json_string(dict_get(config, "uuid.bios")));
	json_object_set_new(out, "instance_uuid", json_string(dict_get(config, "vc.uuid")));
}

static void put_config(json_t *out, const struct dict *config)
{
	const char *key;

	for (size_t i = 0; (key = dict_name(config, i)) != NULL; i++) {
		const char *value = dict_get(config, key) ?: "";

		if (*key && !snap_setting_is_secret(config, key))
			json_object_set_new(out, key, js_utf8(value));
		else if (!fnmatch("guestinfo.*", key, FNM_CASEFOLD))
			js_str(out, key, *value ? SNAP_HIDDEN : "");
	}
}

/* By node: the files that settings name, whether or not they are connected. */
static void put_other_files(json_t *out, struct snap_store *store, const char *vmx, const struct dict *config)
{
	char node[PATH_MAX];
	const char *key;

	for (size_t i = 0; (key = dict_name(config, i)) != NULL; i++) {
		const bool names_file = !fnmatch("*.fileName", key, FNM_CASEFOLD) && *(dict_get(config, key) ?: "");
		MEM_AUTO char *path = names_file ? snap_resolve(store, vmx, dict_get(config, key)) : NULL;

		if (path && !strcasestr(path, "emptyBackingString"))
			json_object_set_new(out, path_format(node, "%.*s", (int)strcspn(key, "."), key),
					    json_pack("{s:o}", "path", js_utf8(path)));
	}
}

/* An operation on a VM that is off holds its lock too.  A run says so in the lock, and first marks the .vmx. */
static int read_state(const struct vm_env *env, const struct hv_machine *m, struct vm_summary *out, bool *locked,
		      struct err *err)
{
	enum hv_power power = HV_POWER_ON;
	char host[256];
	const bool remote = vm_lock_is_remote(env, m->vmx_path, host, sizeof(host));
	const int r = remote ? 0 : hv_power_state(m, &power, err);

	*locked = power == HV_POWER_ON;
	if (*locked && !m->clean_shutdown && hv_lock_is_for_run(m->vmx_path))
		out->state = VM_STATE_ON;
	else if (m->suspended)
		out->state = VM_STATE_SUSPENDED;
	else
		out->state = !*locked && is_owner_unknown(env, m) ? VM_STATE_UNKNOWN : VM_STATE_OFF;
	if (remote && out->state == VM_STATE_ON)
		json_object_set_new(out->details, "host", js_utf8(host));
	return r;
}

/* A disk that cannot be read is an error only with VM_TABLE_VERIFY. */
static int read_disks(const struct vm_reading *from, struct hv_machine *m, bool running, bool locked,
		      struct vm_summary *out, struct err *err)
{
	const bool verify = from->flags & VM_TABLE_VERIFY && !running;
	int r = 0;

	for (size_t i = 0; i < m->n_drives && !r; i++)
		if (m->drives[i].kind == HV_DRIVE_DISK)
			r = vm_datastores_error(from->datastores, m->drives[i].path, err);
	if (r && out->state == VM_STATE_OFF)
		out->state = VM_STATE_INACCESSIBLE;
	if (!r) {
		r = verify && !locked ? hv_machine_open_disks(m, err) : -EBUSY;
		if (r == -EBUSY) /* in use by the VM or a backup */
			r = hv_machine_measure_disks(m, err);
		if (r && verify)
			return r;
	}
	if (r) {
		out->has_error = true;
		json_object_set_new(out->details, "error", js_utf8(err->msg));
	}
	return 0;
}

static void read_snapshots(struct snap_store *store, const char *vmx, struct vm_summary *out)
{
	struct snap_vm *vm = NULL;
	struct snap_vm_info info;
	char path[PATH_MAX];

	if (access(vm_file(path, vmx, 0, ".vmsd"), F_OK) && errno == ENOENT)
		return;
	if (snap_vm_open(store, vmx, 0, &vm, NULL)) {
		out->has_error = true;
		return;
	}
	out->snapshots = snap_vm_count(vm);
	for (size_t i = 0; i < out->snapshots; i++) {
		snap_vm_info(vm, i, &info);
		if (!info.created_us || (out->oldest_snapshot_us && out->oldest_snapshot_us <= info.created_us))
			continue;
		out->oldest_snapshot_us = info.created_us;
		snprintf(out->oldest_snapshot, sizeof(out->oldest_snapshot), "%s", info.name);
	}
	snap_vm_close(vm);
}

static int read_vm(const struct vm_reading *from, const char *vmx, bool running, struct vm_summary *out,
		   struct err *err)
{
	MACHINE_AUTO struct hv_machine *m = NULL;
	DICT_AUTO struct dict *config = NULL;
	json_t *details = out->details;
	char moved[PATH_MAX];
	bool locked = false;
	struct stat st;
	int r = hv_dict_read(vmx, &config, err);

	if (r == -ENOENT && vm_moved_to(from->store, vmx, moved)) {
		vmx = moved;
		js_str(details, "vmx", vmx);
		r = vm_datastores_error(from->datastores, vmx, err);
		if (!r)
			r = hv_dict_read(vmx, &config, err);
	}
	if (!r) {
		put_uuids(details, config);
		json_object_set_new(details, "name", json_string(dict_get(config, "displayName")));
		r = hv_machine_from_dict(config, vmx, from->store, &m, err);
	}
	if (r && running) {
		out->has_error = true;
		return 0;
	}
	if (!r && !running)
		r = read_state(from->env, m, out, &locked, err);
	if (!r)
		r = read_disks(from, m, running, locked, out, err);
	if (r)
		return r;
	put_machine(details, m);
	json_object_set_new(details, "annotation", json_string(dict_get(config, "annotation")));
	js_bool(details, "wanted_on", vm_is_wanted_on(config));
	if (out->state == VM_STATE_OFF && vm_run_is_open(config))
		js_bool(details, "lost", true);
	if (from->flags & VM_TABLE_SNAPSHOTS)
		read_snapshots(from->store, vmx, out);
	if (from->flags & VM_TABLE_CONFIG) {
		put_config(js_obj(details, "config"), config);
		js_u64(details, "modified", stat(vmx, &st) ? 0 : (uint64_t)st.st_mtime);
		put_other_files(js_obj(details, "device_files"), from->store, vmx, config);
	}
	return 0;
}

struct vm_summary vm_summary_of_error(int r, const struct err *err)
{
	return (struct vm_summary){
		.state = r == -ENODEV ? VM_STATE_INACCESSIBLE : VM_STATE_INVALID,
		.has_error = true,
		.read_ns = clock_boot_ns(),
		.details = json_pack("{s:o, s:o}", "error", js_utf8(err->msg), "failure", ctl_error_reply(err)),
	};
}

/* A change of the snapshots replaces the .vmx, and then removes disks that the former one names. */
static int read_settled(const struct vm_reading *from, const char *vmx, bool running, struct vm_summary *out,
			struct err *err)
{
	for (unsigned attempt = 1;; attempt++) {
		const int r = read_vm(from, vmx, running, out, err);
		char lock[PATH_MAX];
		uint64_t stamp;

		if (!r || attempt == READ_ATTEMPTS || (r != -ENOENT && r != -ESTALE && r != -EBUSY && r != -EUCLEAN))
			return r;
		stamp = vm_file_stamp(vmx);
		if (stamp == out->stamp && access(path_format(lock, "%s" CHANGE_LOCK_SUFFIX, vmx), F_OK))
			return r;
		json_decref(out->details);
		*out = (struct vm_summary){ .stamp = stamp, .read_ns = clock_boot_ns(), .details = json_object() };
	}
}

struct vm_summary vm_summary_read(const struct vm_reading *from, const char *vmx, bool running)
{
	struct vm_summary out = { .stamp = vm_file_stamp(vmx), .read_ns = clock_boot_ns(), .details = json_object() };
	struct vm_summary failed;
	struct err err;
	const int r = read_settled(from, vmx, running, &out, &err);

	if (!r)
		return out;
	failed = vm_summary_of_error(r, &err);
	json_object_set(failed.details, "name", json_object_get(out.details, "name"));
	json_object_set(failed.details, "uuid", json_object_get(out.details, "uuid"));
	json_object_set(failed.details, "instance_uuid", json_object_get(out.details, "instance_uuid"));
	json_decref(out.details);
	return failed;
}
