/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Full clones, linked clones and overlays.  The .vmx is written last, so an unfinished copy is not a VM. */
#include <fnmatch.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "vmops/files/clone_dir.h"
#include "vmops/files/multi_writer.h"
#include "vmops/private.h"
#include "vmops/recover.h"
#define KEY_OVERLAY "lunette.overlayOf"
#define MAX_DATASTORES 8u
#define BASE_SNAPSHOT "Base of clone "
enum copy_kind { FULL, LINKED, OVERLAY };

struct copy {
	struct vm_call *c;
	enum copy_kind kind;
	uint32_t snapshot; /* 0: the current disks */
	char vmx[PATH_MAX];
	json_t *settings, *created;
	json_t *elsewhere; /* the directory of each disk that is not stored with the .vmx, by node */
	struct vm_clone_dir dirs[MAX_DATASTORES]; /* the first has the .vmx */
	size_t n_dirs;
	struct snap_space *space[MAX_DATASTORES];
	struct snap_copy measured[HV_MAX_DRIVES]; /* stay open, so that their copies find the locks taken */
	size_t n_measured;
	int (*locate)(struct vm_call *c, const char *parent, struct vm_clone_dir *dir);
};

/* An overlay is not recorded at its parent, whose datastore must not be written. */
static int link_disk(struct copy *k, const char *source, const char *target)
{
	MEM_AUTO char *parent = snap_full_name(k->c->store, source), *child = snap_full_name(k->c->store, target);
	const struct snap_snapshot_params p = { .path = target,
						.clone_of = parent,
						.clone_as = k->kind == LINKED ? child : NULL,
						.unclean = k->kind == OVERLAY };

	return parent && child ? snap_snapshot(k->c->store, source, &p, NULL, k->c->err)
			       : err_set(k->c->err, ERR_NOMEM, "%s", target);
}

static enum snap_format format_of(const struct vm_call *c, const char *node, const struct snap_disk *d)
{
	const char *name = js_string(json_object_get(json_object_get(c->args, "disks"), node), "format");
	enum snap_format format = js_flag(c->args, "thin") ? SNAP_F_THIN : snap_disk_provisioning(d);

	if (name)
		(void)snap_format_parse(name, &format);
	return format;
}

static int clone_disk(struct vm_call *c, const char *node, const char *source, const char *target)
{
	struct snap_clone_params p = { .progress = c->progress };
	struct snap_disk *d = NULL;
	int r = snap_disk_open(c->store, source, 0, &d, c->err);

	if (r)
		return r;
	p.format = format_of(c, node, d);
	vm_collect_warnings(c);
	r = snap_disk_clone(d, c->store, target, &p, NULL, c->err);
	vm_collect_warnings(NULL);
	(void)snap_disk_close(d, NULL);
	return r;
}

/* @frozen: the disks of the snapshot.  An independent disk is in none, and is always copied. */
static const char *frozen_disk(json_t *frozen, const struct hv_drive *d)
{
	const char *source = NULL, *path;
	json_t *node;

	json_object_foreach(frozen, path, node)
		if (strcasecmp(json_string_value(node), d->node) == 0)
			source = path;
	return source;
}

/* Claims the space for all disks that are copied to @dir.  One that cannot be opened fails later. */
static int claim_space(struct copy *k, const struct hv_machine *m, json_t *frozen, const char *dir,
		       struct snap_space **space)
{
	struct snap_copy *copies = k->measured + k->n_measured;
	struct vm_call *c = k->c;
	char prefix[PATH_MAX];
	size_t n = 0;

	for (const struct hv_drive *d = m->drives; d < m->drives + m->n_drives && k->n_measured < HV_MAX_DRIVES; d++) {
		const char *source = frozen_disk(frozen, d);

		if (d->kind != HV_DRIVE_DISK || (k->kind == LINKED && source) ||
		    !str_equal(js_string(k->elsewhere, d->node) ?: k->dirs[0].path, dir) ||
		    snap_disk_open(c->store, source ?: d->path, 0, &copies[n].from, NULL))
			continue;
		copies[n].format = format_of(c, d->node, copies[n].from);
		n++;
		k->n_measured++;
	}
	path_format(prefix, "%s/", dir);
	return snap_space_claim_copies(c->store, prefix, copies, n, c->progress, space, c->err);
}

static int copy_disk(struct copy *k, const struct hv_drive *d, json_t *frozen)
{
	const size_t n = json_object_size(k->created);
	const char *dir = js_string(k->elsewhere, d->node), *source = frozen_disk(frozen, d);
	char target[PATH_MAX], suffix[PATH_MAX], moved[PATH_MAX];
	MEM_AUTO char *name = NULL;
	int r;

	if (k->snapshot && !source && d->mode == HV_MODE_PERSISTENT)
		return err_set(k->c->err, ERR_NOT_FOUND, "snapshot %u lacks the disk %s; see 'hv snapshot list'",
			       k->snapshot, d->node);
	vm_file(target, k->vmx, 0, n ? path_format(suffix, "_%zu.vmdk", n) : ".vmdk");
	if (dir)
		strcpy(target, path_format(moved, "%s/%s", dir, path_basename(target)));
	if (k->kind == OVERLAY || (k->kind == LINKED && source))
		r = link_disk(k, source ?: d->path, target);
	else
		r = clone_disk(k->c, d->node, source ?: d->path, target);
	if (!r)
		json_object_set_new_nocheck(k->created, target, json_null());
	name = dir ? snap_full_name(k->c->store, target) : mem_strdup(path_basename(target));
	settings_set(k->settings, d->node, ".fileName", name);
	if (k->kind == OVERLAY)
		settings_set(k->settings, d->node, ".mode", NULL);
	return r;
}

static void keep_cdrom(struct copy *k, const struct hv_drive *d)
{
	MEM_AUTO char *name = snap_full_name(k->c->store, d->path);

	settings_set(k->settings, d->node, ".fileName", name);
	if (!access(d->path, R_OK))
		return;
	vm_warn(k->c, "%s is disconnected: cannot read %s", d->node, d->path);
	settings_set(k->settings, d->node, ".startConnected", "FALSE");
}

/* Without metadata, the new UUID is enough to make the clone a new instance for cloud-init. */
static bool has_instance(const struct dict *config)
{
	json_auto_t *metadata = NULL;

	return !cloud_init_metadata(config, &metadata, NULL) && json_object_size(metadata);
}

int vm_new_identity(struct vm_call *c, const struct hv_machine *m, const struct dict *config, const char *name,
		    json_t *settings)
{
	char uuid[48], mac[18], prefix[PATH_MAX];
	int r = settings_identify(settings, name, c->err);

	if (r)
		return r;
	settings_remove(settings, config, "uuid.location");
	settings_remove(settings, config, "RemoteDisplay.vnc.enabled");
	settings_set(settings, "", KEY_OVERLAY, NULL);
	settings_new_genid(settings, config);
	for (size_t i = 0; i < m->n_nics && !(r = hv_new_identity(uuid, mac, c->err)); i++) {
		path_format(prefix, "ethernet%u.", m->nics[i].index);
		settings_set(settings, prefix, "address", NULL);
		settings_set(settings, prefix, "addressType", "generated");
		settings_set(settings, prefix, "generatedAddress", mac);
	}
	return r;
}

static int new_identity(struct copy *k, const struct hv_machine *m, const struct dict *config)
{
	int r = vm_new_identity(k->c, m, config, js_string(k->c->args, "name"), k->settings);

	if (!r)
		r = vm_properties_change(k->c, config, k->settings);
	if (!r && (vm_wants_cloud_init(k->c->args) || has_instance(config)))
		r = vm_customize(k->c, m, config, js_string(k->c->args, "name"), k->settings);
	return r;
}

/* Once the .vmx exists, no later clone may take these directories for leftovers. */
static int unmark_other_directories(struct copy *k)
{
	char path[PATH_MAX];
	const char *node;
	json_t *dir;
	int r = 0;

	json_object_foreach(k->elsewhere, node, dir) {
		if (unlink(path_format(path, "%s/" CLONE_MARKER, json_string_value(dir))) && errno != ENOENT)
			return err_sys(k->c->err, errno, "cannot remove %s", path);
		if (!r)
			r = hv_sync_parent(path, k->c->err);
	}
	return r;
}

static int check_disks_distinct(struct vm_call *c, const struct hv_machine *m)
{
	for (size_t i = 0; i < m->n_drives; i++) {
		const int r = hv_drive_check_distinct(m, &m->drives[i], c->err);

		if (r) {
			err_wrap(c->err, "%s", m->drives[i].node);
			return r;
		}
	}
	return 0;
}

static int copy_vm(struct copy *k)
{
	static const char *const dropped[] = { "checkpoint.",	     "workingDir", "sched.swap.", "migrate.",
					       "extendedConfigFile", "nvram",	   KEY_POWER,	  KEY_RUN,
					       KEY_TEMPLATE,	     "templateVM" };
	json_auto_t *frozen = json_object(), *created = json_object();
	MACHINE_AUTO struct hv_machine *m = NULL;
	DICT_AUTO struct dict *config = NULL;
	struct vm_call *c = k->c;
	int r = hv_dict_read(c->vmx, &config, c->err);

	if (!r)
		r = hv_machine_from_dict(config, c->vmx, c->store, &m, c->err);
	k->created = created;
	if (!r)
		r = check_disks_distinct(c, m);
	if (!r && k->kind != OVERLAY)
		r = new_identity(k, m, config);
	if (!r && k->kind == OVERLAY)
		settings_new_genid(k->settings, config);
	if (!r && k->snapshot)
		r = vm_snapshot_disks(c, k->snapshot, frozen);
	for (size_t i = 0; !r && i < k->n_dirs; i++)
		r = claim_space(k, m, frozen, k->dirs[i].path, &k->space[i]);
	if (!r)
		vm_files_relocate(c, config, k->settings);
	if (!r && k->kind == OVERLAY)
		vm_files_isolate(m, config, k->settings);
	for (size_t i = 0; !r && i < m->n_drives; i++) {
		if (m->drives[i].kind == HV_DRIVE_DISK)
			r = copy_disk(k, &m->drives[i], frozen);
		else if (m->drives[i].path)
			keep_cdrom(k, &m->drives[i]);
	}
	while (k->n_measured)
		(void)snap_disk_close(k->measured[--k->n_measured].from, NULL);
	if (!r && k->snapshot && json_object_size(frozen) > json_object_size(created))
		vm_warn(c, "disks that were removed after the snapshot are not in the clone");
	for (size_t i = 0; !r && i < ARRAY_LEN(dropped); i++)
		settings_remove(k->settings, config, dropped[i]);
	if (!r)
		r = copy_firmware_state(c->vmx, k->snapshot, k->vmx, 0, c->err);
	if (!r)
		r = settings_apply(k->settings, config, c->err);
	if (!r)
		r = unmark_other_directories(k);
	if (!r)
		r = snap_vmx_write(c->store, k->vmx, config, c->err);
	if (r)
		vm_delete_disks(c, created);
	for (size_t i = 0; i < k->n_dirs; i++)
		snap_space_release(&k->space[i]);
	return r;
}

static void delete_snapshot(struct vm_call *c, uint64_t id)
{
	struct err err;

	if (vm_run(c->env, "snapshot.delete",
		   json_pack("{s:o, s:I, s:b}", "vm", json_string_nocheck(c->vmx), "id", (json_int_t)id, "if_there",
			     true),
		   NULL, NULL, &err))
		vm_warn(c, "the temporary snapshot %u remains: %s", (unsigned)id, err.msg);
}

/* Holding the snapshot open prevents its deletion, and shows the host daemon that it is not a leftover. */
static int copy_snapshot(struct copy *k)
{
	struct vm_call *c = k->c;
	struct snap_file *keep = NULL;
	struct snap_vm *vm = NULL;
	int r = snap_vm_open(c->store, c->vmx, 0, &vm, c->err);

	if (!r)
		r = snap_vm_keep(vm, k->snapshot, &keep, c->err);
	if (r == -ENOENT && vm)
		r = err_set(c->err, ERR_NOT_FOUND, "snapshot %u does not exist; see 'hv snapshot list'", k->snapshot);
	snap_vm_close(vm);
	c->store->accepts_earlier = true;
	if (!r)
		r = copy_vm(k);
	if (keep)
		keep->ops->close(keep);
	return r;
}

/* A running guest writes to a disk that snapshots exclude, so no copy of it would be of one moment. */
static int check_frozen_whole(struct vm_call *c)
{
	struct snap_vmx_drive drive;
	struct snap_vm *vm = NULL;
	size_t pos = 0;
	int r = snap_vm_open(c->store, c->vmx, 0, &vm, c->err);

	if (!r && snap_vm_next_excluded(vm, NULL, &pos, &drive))
		r = err_set(c->err, ERR_REFUSED,
			    "cannot clone the running VM: snapshots exclude the disk %s; power the VM off first",
			    drive.node);
	snap_vm_close(vm);
	return r;
}

/* A linked clone, and a clone of a running VM, need a snapshot.  That of a linked clone stays. */
static int copy_from_snapshot(struct copy *k)
{
	GUARD_AUTO struct vm_guard guard = { 0 };
	json_auto_t *taken = NULL;
	struct vm_call *c = k->c;
	int r;

	if (!k->snapshot && k->kind == FULL && !vm_is_supervised(c->env, c->vmx)) {
		r = vm_guard_take(c, &guard);
		if (!guard.sv)
			return r && r != -EROFS ? r : copy_vm(k); /* nothing changes on a read-only datastore */
	}
	if (k->snapshot)
		return copy_snapshot(k);
	r = vm_is_supervised(c->env, c->vmx) ? check_frozen_whole(c) : 0;
	if (r)
		return r;
	r = vm_run(c->env, "snapshot.create",
		   json_pack("{s:s, s:s+, s:s*}", "vm", c->vmx, "name", BASE_SNAPSHOT, js_string(c->args, "name"),
			     "description", k->kind == FULL ? CLONE_SNAPSHOT : NULL),
		   c->progress, &taken, c->err);
	if (r)
		return r;
	k->snapshot = (uint32_t)js_number(taken, "id");
	r = vm_clone_dir_mark(c, k->dirs, k->snapshot);
	if (!r)
		r = copy_snapshot(k);
	if (r || k->kind == FULL)
		delete_snapshot(c, k->snapshot);
	return r;
}

/* ---- the clone's directories ---- */

static struct vm_clone_dir *find_directory(struct copy *k, const char *path)
{
	for (size_t i = 0; i < k->n_dirs; i++)
		if (strcmp(k->dirs[i].path, path) == 0)
			return &k->dirs[i];
	return NULL;
}

static int add_disk_directory(struct copy *k, const char *node, const char *datastore, const char *format)
{
	struct vm_call *c = k->c;
	json_auto_t *args = json_pack("{s:s}", "dir", datastore);
	struct vm_call check = { .env = c->env, .op = c->op, .args = args, .store = c->store, .err = c->err };
	struct vm_clone_dir wanted = { 0 };
	int r = k->locate(c, datastore, &wanted);

	if (!r)
		r = vm_datastore_check_format(c->env, wanted.path, format, c->err);
	if (!r && c->env->check)
		r = c->env->check(&check, c->op);
	if (r || find_directory(k, wanted.path) == k->dirs)
		return r;
	js_str(k->elsewhere, node, wanted.path);
	if (find_directory(k, wanted.path))
		return 0;
	if (k->n_dirs == MAX_DATASTORES)
		return err_set(c->err, ERR_RANGE, "a clone can be stored on at most %u datastores", MAX_DATASTORES);
	k->dirs[k->n_dirs++] = wanted;
	return 0;
}

/* The argument "disks" has the "datastore" and the "format" of single disks, by node. */
static int read_disk_option(struct copy *k, const struct hv_machine *m, const char *node, json_t *option)
{
	const struct hv_drive *d = hv_machine_drive(m, node);
	const char *datastore = NULL, *format = "thin";

	if (!d || d->kind != HV_DRIVE_DISK || strcmp(d->node, node) != 0)
		return err_set(k->c->err, ERR_NOT_FOUND, "the VM has no disk %s", node);
	if (json_unpack(option, "{s?s, s?s!}", "datastore", &datastore, "format", &format) ||
	    strchr(datastore ?: "", '/') || fnmatch("@(thin|?(eager)zeroedthick)", format, FNM_EXTMATCH))
		return err_set(k->c->err, ERR_INVALID,
			       "%s takes the name of a \"datastore\", "
			       "and the \"format\" thin, zeroedthick or eagerzeroedthick",
			       node);
	if (k->kind == LINKED && strcmp(format, "thin") != 0)
		return err_set(k->c->err, ERR_INVALID, "the disks of a linked clone cannot be thick");
	if (datastore)
		return add_disk_directory(k, node, datastore, format);
	return vm_datastore_check_format(k->c->env, k->dirs[0].path, format, k->c->err);
}

static int locate_directories(struct copy *k)
{
	struct vm_call *c = k->c;
	json_t *disks = json_object_get(c->args, "disks"), *option;
	MACHINE_AUTO struct hv_machine *m = NULL;
	char parent[PATH_MAX];
	const char *node;
	int r = k->locate(c, js_string(c->args, "dir") ?: path_beside(parent, c->vmx, ".."), k->dirs);

	k->n_dirs = 1;
	vm_clone_dir_vmx(k->dirs, k->vmx);
	if (!r && disks)
		r = hv_machine_load(c->vmx, c->store, &m, c->err);
	json_object_foreach(disks, node, option)
		if (!r)
			r = read_disk_option(k, m, node, option);
	return r;
}

static int take_directory(struct vm_call *c, struct vm_clone_dir *dir, bool create)
{
	uint64_t leftover_snapshot = 0;
	const int r = vm_clone_dir_take(c, dir, create, &leftover_snapshot);

	if (!r && leftover_snapshot)
		delete_snapshot(c, leftover_snapshot);
	return r;
}

static bool delete_copy(struct copy *k)
{
	struct vm_call *c = k->c;

	if (vm_directory_is_registered(c, k->dirs[0].path) ||
	    vm_run(c->env, "delete", json_pack("{s:s, s:b}", "vm", k->vmx, "all_disks", true), NULL, NULL, NULL))
		return false;
	for (size_t i = 1; i < k->n_dirs; i++)
		(void)rmdir(k->dirs[i].path);
	if (k->kind == LINKED && !js_number(c->args, "snapshot"))
		delete_snapshot(c, k->snapshot);
	return true;
}

/* This precedes the registration, so that a quota judges the copy as it is wanted. */
static int change_copy(struct copy *k)
{
	struct vm_call *c = k->c;
	json_auto_t *set = json_deep_copy(json_object_get(c->args, "set"));
	int r;

	if (!json_object_size(set))
		return 0;
	json_object_set_new(set, "vm", json_string_nocheck(k->vmx));
	r = vm_run_step(c, "set", json_incref(set));
	if (r && !delete_copy(k))
		err_wrap(c->err, "%s was created, but not changed", k->vmx);
	return r;
}

/* Another VM may have taken the name during the copy. */
static int register_copy(struct copy *k)
{
	struct vm_call *c = k->c;
	const int r = vm_run_step(c, "register", vm_registration_args(c, k->vmx));
	const bool deleted = (r == -EEXIST || r == -EPERM) && delete_copy(k);

	if (r && !deleted)
		err_wrap(c->err, "%s was created, but not registered", k->vmx);
	return r;
}

/* The newest snapshot, of those with @name unless that is NULL; 0 if there is none.  Sets *@temporary. */
static uint32_t find_newest(struct vm_call *c, const char *name, bool *temporary)
{
	struct snap_vm_info info;
	struct snap_vm *vm = NULL;
	uint32_t id = 0;

	if (snap_vm_open(c->store, c->vmx, 0, &vm, NULL))
		return 0;
	for (size_t i = 0; i < snap_vm_count(vm); i++) {
		snap_vm_info(vm, i, &info);
		if (info.uid < id || (name && !str_equal(info.name, name)))
			continue;
		id = info.uid;
		*temporary = str_equal(info.description, CLONE_SNAPSHOT);
	}
	snap_vm_close(vm);
	return id;
}

static void record_intent(const struct copy *k)
{
	struct vm_call *c = k->c;
	json_t *intent = json_object();
	json_t *places = js_arr(intent, "places");
	char vmx[PATH_MAX];
	bool temporary;

	js_str(intent, "name", js_string(c->args, "name"));
	js_u64(intent, "last_snapshot", find_newest(c, NULL, &temporary));
	for (size_t i = 0; i < k->n_dirs; i++)
		vm_intent_add_path(c, places, vm_clone_dir_vmx(&k->dirs[i], vmx));
	vm_intent_write(c, intent);
}

/* @place is the .vmx that the directory would have. */
static int discard_directory(struct vm_call *c, const char *place)
{
	MEM_AUTO char *path = path_dirname(place);
	struct vm_clone_dir dir = { 0 };
	uint64_t snapshot;
	int r;

	path_format(dir.path, "%s", path ?: "");
	r = vm_clone_dir_take(c, &dir, false, &snapshot);
	vm_clone_dir_release(c, &dir, false);
	return r == -EEXIST ? 0 : r;
}

/* A clone that has its .vmx is complete.  Any other is undone. */
int vm_clone_recover(struct vm_call *c, const json_t *intent)
{
	const json_t *places = json_object_get(intent, "places");
	char vmx[PATH_MAX], place[PATH_MAX], name[PATH_MAX];
	bool complete, temporary = false;
	uint32_t snapshot;
	int r = 0;

	if (!vm_intent_path(c, json_string_value(json_array_get(places, 0)), vmx))
		return 0;
	complete = !access(vmx, F_OK);
	if (complete)
		(void)unlink(path_beside(place, vmx, CLONE_MARKER));
	for (size_t i = json_array_size(places); !r && !complete && i-- > 0;)
		if (vm_intent_path(c, json_string_value(json_array_get(places, i)), place))
			r = discard_directory(c, place);
	if (r)
		return r;
	snapshot = find_newest(c, path_format(name, BASE_SNAPSHOT "%s", js_string(intent, "name") ?: ""), &temporary);
	if (snapshot > js_number(intent, "last_snapshot") && (temporary || !complete))
		delete_snapshot(c, snapshot);
	vm_intent_remove(c);
	return 0;
}

/* The registration decides.  This only saves a copy that cannot stay. */
static int check_quota(const struct copy *k)
{
	VM_CHARGE_AUTO struct vm_charge copy = { 0 };
	MACHINE_AUTO struct hv_machine *m = NULL;
	struct vm_call *c = k->c;
	const json_t *set = json_object_get(c->args, "set");
	int r;

	if (!js_string(c->args, "pool"))
		return 0;
	r = hv_machine_load(c->vmx, c->store, &m, c->err);
	if (r)
		return r;
	if (!json_object_size(set)) {
		copy.amount[VM_AMOUNT_CPUS] = m->cpus;
		copy.amount[VM_AMOUNT_MEMORY] = m->memory_mb * MIB;
	}
	copy.amount[VM_AMOUNT_DISK] = min_u64(js_number(set, "add_disk"), SNAP_MAX_BYTES);
	for (const struct hv_drive *d = m->drives; d < m->drives + m->n_drives; d++) {
		uint64_t bytes;

		if (d->kind == HV_DRIVE_DISK && !k->snapshot && !snap_disk_read_bytes(c->store, d->path, &bytes, NULL))
			copy.amount[VM_AMOUNT_DISK] += bytes;
	}
	for (size_t i = 0; i < k->n_dirs; i++)
		vm_charge_add_place(c->env, &copy, k->dirs[i].path);
	return vm_quota_check_new(c, &copy);
}

/* The clone would be a node of the same guest cluster, with a private copy of its data. */
static int check_no_shared_disk(struct vm_call *c)
{
	MACHINE_AUTO struct hv_machine *m = NULL;

	if (hv_machine_load(c->vmx, c->store, &m, NULL))
		return 0;
	return multi_writer_refuse(m, "clone", "remove that disk from the VM, and attach it to both afterwards",
				   c->err);
}

static int op_clone(struct vm_call *c)
{
	json_auto_t *settings = json_object(), *elsewhere = json_object();
	struct copy k = { .c = c,
			  .kind = js_flag(c->args, "linked") ? LINKED : FULL,
			  .settings = settings,
			  .locate = vm_clone_dir_locate,
			  .elsewhere = elsewhere,
			  .snapshot = (uint32_t)min_u64(js_number(c->args, "snapshot"), UINT32_MAX) };
	int r = vm_check_registration(c);

	if (!r)
		r = inventory_check_characters(js_string(c->args, "name") ?: "", c->err);
	if (!r && js_flag(c->args, "register"))
		r = vm_check_new_name(c, js_string(c->args, "name"));
	if (!r)
		r = check_no_shared_disk(c);
	if (!r)
		r = locate_directories(&k);
	if (!r)
		r = check_quota(&k);
	if (r)
		return r;
	record_intent(&k);
	for (size_t i = 0; !r && i < k.n_dirs; i++)
		r = take_directory(c, &k.dirs[i], true);
	if (!r)
		r = copy_from_snapshot(&k);
	for (size_t i = 0; i < k.n_dirs; i++)
		vm_clone_dir_release(c, &k.dirs[i], r == 0);
	vm_intent_remove(c);
	if (!r)
		r = change_copy(&k);
	if (r)
		return r;
	js_str(c->result, "name", js_string(c->args, "name"));
	js_str(c->result, "vmx", k.vmx);
	if (k.kind == LINKED)
		js_u64(c->result, "snapshot", k.snapshot);
	return js_flag(c->args, "register") ? register_copy(&k) : 0;
}

/* The first directory comes last: its snapshot can be deleted only after the linked disks. */
static int op_discard(struct vm_call *c)
{
	json_auto_t *elsewhere = json_object();
	struct copy k = { .c = c, .elsewhere = elsewhere, .locate = vm_clone_dir_find };
	int r = locate_directories(&k);

	for (size_t i = k.n_dirs; !r && i-- > 0;) {
		r = take_directory(c, &k.dirs[i], false);
		vm_clone_dir_release(c, &k.dirs[i], false);
		if (r == -EEXIST)
			r = 0;
	}
	return r;
}

static int recover(struct vm_call *c)
{
	json_t *args =
		json_pack("{s:s, s:s, s:s*, s:O*}", "vm", js_string(c->args, "vm"), "name", js_string(c->args, "name"),
			  "dir", js_string(c->args, "dir"), "disks", json_object_get(c->args, "disks"));

	return vm_run_anywhere(c, "clone.discard", args, NULL) ?: -EINTR;
}

/* Creating @dir there would already write to the datastore. */
static bool is_on_source_datastore(struct vm_call *c, const char *dir)
{
	CTL_AUTO struct ctl_client *daemon = NULL;
	char path[PATH_MAX];
	struct stat a, b;

	path_format(path, "%s", dir);
	while (stat(path, &a)) {
		if (!strrchr(path, '/'))
			return false;
		*strrchr(path, '/') = '\0';
	}
	return !stat(c->vmx, &b) && a.st_dev == b.st_dev && !mnt_find(c->vmx, c->env->control_dirs, &daemon);
}

int vm_overlay(struct vm_call *c, const char *dir, char vmx[PATH_MAX])
{
	MEM_AUTO char *source = snap_full_name(c->store, c->vmx);
	json_auto_t *settings = json_pack("{s:s}", KEY_OVERLAY, source);
	struct copy k = { .c = c, .kind = OVERLAY, .settings = settings };
	DICT_AUTO struct dict *existing = NULL;
	char real[PATH_MAX], name[PATH_MAX];
	int r;

	if (is_on_source_datastore(c, dir))
		return err_set(c->err, ERR_REFUSED,
			       "the overlay %s is on the VM's own datastore; choose a directory elsewhere", dir);
	r = vm_make_private_dir(dir, c->err);
	if (!r)
		r = vm_resolve_dir(c, dir, real);
	if (r)
		return r;
	strcpy(vmx, path_format(k.vmx, "%s/%s", real, vm_file(name, path_basename(c->vmx), 0, ".vmx")));
	r = hv_dict_read(vmx, &existing, c->err);
	if (!r && !js_is(settings, KEY_OVERLAY, dict_get(existing, KEY_OVERLAY) ?: ""))
		return err_set(c->err, ERR_EXISTS, "%s is not an overlay of this VM; choose another directory", vmx);
	return r == -ENOENT ? copy_vm(&k) : r;
}

static const struct vm_op operations[] = {
	{ .name = "clone",
	  .summary = "copy a VM, with a new UUID and new MAC addresses",
	  .args = VM_ARGS(VM_TARGET, { "name", VM_ARG_TEXT, VM_ARG_MAIN, "NAME", NULL },
			  { "dir", VM_ARG_DIRECTORY, VM_ARG_SHORT | VM_ARG_WRITTEN, "DATASTORE",
			    "datastore or directory for the clone (default: that of the source)" },
			  { "linked", VM_ARG_FLAG, 0, NULL, "share the disks of a snapshot instead of copying them" },
			  { "snapshot", VM_ARG_SNAPSHOT, 0, "SNAPSHOT",
			    "clone this snapshot, by ID or name (default: the current state)" },
			  { "thin", VM_ARG_FLAG, 0, NULL, "copy thick disks as thin ones" },
			  { "wait", VM_ARG_FLAG, 0, NULL, "wait for other clones and changes without a time limit" },
			  { "register", VM_ARG_FLAG, 0, NULL, "register the clone under its name" }, VM_PLACE_OPTIONS,
			  VM_ARG("disks", VM_ARG_OBJECT, 0), VM_ARG("set", VM_ARG_SET, 0), VM_CLOUD_INIT_ARGS,
			  VM_PROPERTY_ARGS),
	  .flags = VM_OP_CHANGES | VM_OP_WRITES | VM_OP_STANDALONE | VM_OP_API | VM_OP_CONFINED | VM_OP_INVENTORY,
	  .lock = VM_LOCK_VM,
	  .output = "=vmx",
	  .run = op_clone,
	  .recover = recover },
	{ .name = "clone.discard",
	  .args = VM_ARGS(VM_TARGET, { "name", VM_ARG_TEXT, VM_ARG_REQUIRED, NULL, NULL },
			  { "dir", VM_ARG_DIRECTORY, VM_ARG_WRITTEN, NULL, NULL }, VM_ARG("disks", VM_ARG_OBJECT, 0)),
	  .flags = VM_OP_CHANGES | VM_OP_UNRECORDED,
	  .lock = VM_LOCK_VM,
	  .run = op_discard },
};
VM_REGISTER(operations)
