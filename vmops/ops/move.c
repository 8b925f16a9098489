/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Storage VMotion: moves a VM's disks, snapshots and configuration to another datastore.
 *
 * The disks move first, one by one, and the old .vmx follows each of them.  The VM is therefore complete after an
 * interruption, and the same command continues the move.  The .vmx moves last, and NAME.vmx.moved stands for it
 * until the inventory has the new path.
 *
 * A move can also take only some disks, with or without the configuration.
 *
 * After an interruption, vm_move_recover() leaves each disk with all its snapshots in one place.
 */
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "vmops/files/move_selection.h"
#include "vmops/files/move_target.h"
#include "vmops/files/multi_writer.h"
#include "vmops/hv_live.h"
#include "vmops/files/saved_memory.h"
#include "vmops/private.h"
#include "vmops/recover.h"
#define RELOCATE_ATTEMPTS 100u
#define RELOCATE_PAUSE_US 200000u

struct move {
	struct vm_call *c;
	struct vm_guard guard;
	struct hv_machine *m;
	struct vm_move_target to;
	json_t *branches;      /* snapshot disks that the current disks do not depend on */
	struct vm_files files; /* once the disks have moved */
	const char *node;      /* of the disk that is moving */
	struct snap_space *space;
};

static char *destination(const struct move *v, const char *source, char path[PATH_MAX])
{
	return path_beside(path, v->to.vmx, path_basename(source));
}

static bool has_to_move(const struct move *v, const struct hv_drive *drive)
{
	return drive->kind == HV_DRIVE_DISK && !vm_move_target_has(&v->to, drive->path);
}

static int check_disks(struct move *v)
{
	struct vm_call *c = v->c;
	struct hv_live live = { 0 };
	int r = v->guard.sv ? hv_live_open(&live, c->env->control_dirs, c->vmx, c->err) : 0;

	if (r == -ENOENT)
		r = err_set(c->err, ERR_REFUSED, "it runs outside a datastore; power it off first");
	for (size_t i = 0; i < v->m->n_drives && !r; i++) {
		const struct hv_drive *drive = &v->m->drives[i];

		if (!has_to_move(v, drive))
			continue;
		r = snap_move_check(c->store, drive->path, v->guard.sv != NULL, c->err);
		if (!r && v->guard.sv)
			r = hv_live_check_disk(&live, drive->path, c->err);
	}
	hv_live_close(&live);
	if (r)
		err_wrap(c->err, "cannot move the VM");
	return r;
}

static int check_unshared(struct move *v)
{
	json_auto_t *paths = json_object();

	for (const struct vm_file_entry *f = v->to.files.entry; f < v->to.files.entry + v->to.files.n; f++)
		if (f->kind > VM_FILE_CONFIG && f->kind <= VM_FILE_DATA && !f->borrowed &&
		    !vm_move_target_has(&v->to, f->path) && !(f->kind == VM_FILE_STATE && v->to.keeps_config))
			json_object_set_nocheck(paths, f->path, json_null());
	return vm_files_check_unshared(v->c, paths, "cannot move the VM with");
}

static int claim_space(struct move *v)
{
	json_auto_t *placed = json_object();
	char prefix[PATH_MAX];
	uint64_t bytes = v->to.keeps_config ? 0 : vm_move_state_bytes(&v->to.files);
	int r;

	for (const struct vm_file_entry *f = v->to.files.entry; f < v->to.files.entry + v->to.files.n; f++)
		if (vm_move_target_has(&v->to, f->path))
			json_object_set_nocheck(placed, f->path, json_true());
	bytes += vm_move_disk_bytes(v->c, &v->to.files, placed);
	r = snap_space_claim(v->c->store, path_format(prefix, "%s/", v->to.dir), bytes, &v->space, v->c->err);
	if (r)
		err_wrap(v->c->err, "cannot move the VM");
	return r;
}

/* The reader would keep the old files from being removed. */
static int check_unread(struct move *v)
{
	struct snap_vm *vm = NULL;
	int r = snap_vm_open(v->c->store, v->c->vmx, 0, &vm, v->c->err);

	for (size_t i = 0; !r && i < snap_vm_count(vm); i++)
		if (snap_vm_is_read(vm, i, NULL) == -EBUSY)
			r = err_set(
				v->c->err, ERR_BUSY,
				"cannot move the VM: a backup or a clone is reading it; try again when that has ended");
	snap_vm_close(vm);
	return r;
}

static void warn_about_disks(const struct move *v)
{
	VM_DATASTORES_AUTO struct vm_datastores *all = vm_datastores_survey(v->c->env, NULL);
	const struct vm_datastore_state *home = vm_datastores_at(all, v->c->vmx),
					*to = vm_datastores_at(all, v->to.dir);
	const struct vm_file_entry *own = NULL;

	for (const struct vm_file_entry *f = v->to.files.entry; f < v->to.files.entry + v->to.files.n; f++) {
		const struct vm_datastore_state *at = vm_datastores_at(all, f->path);

		if (f->kind != VM_FILE_DISK || !*f->node)
			continue;
		if (f->borrowed && own)
			vm_warn(v->c, "%s is no longer a linked clone: it has a copy of its parent's data", own->node);
		if (f->borrowed || vm_move_target_has(&v->to, f->path)) {
			own = NULL;
			continue;
		}
		if (!v->to.staying && at && at != home && at != to && !(own && str_equal(own->node, f->node)))
			vm_warn(v->c, "%s was on the separate datastore %s, and has moved too", f->node, at->name);
		own = f;
	}
}

/* A move that has begun must be able to end. */
static int claim_datastore(struct move *v)
{
	VM_CHARGE_AUTO struct vm_charge more = { 0 };

	if (js_flag(v->c->args, "resume"))
		return 0;
	vm_charge_add_place(v->c->env, &more, v->to.dir);
	return vm_quota_claim(v->c, &more);
}

static void explain_failure(const struct move *v, int r)
{
	const struct err cause = *v->c->err;

	if (r == -ENOSPC || r == -EDQUOT)
		err_set(v->c->err, cause.cause,
			"cannot move the VM to %s: a datastore is full (%s); "
			"free some space, or choose another datastore",
			v->to.dir, cause.msg);
	else
		err_wrap(v->c->err, "cannot move the VM");
}

static int prepare_destination(struct move *v)
{
	struct vm_call *c = v->c;
	int r;

	if (v->guard.sv && !c->store->ops->on_volume(c->store, v->to.dir))
		return err_set(c->err, ERR_REFUSED, "%s is not a VMFS datastore; power the VM off to move it there",
			       js_string(c->args, "dir"));
	r = check_disks(v);
	if (!r && v->to.staying)
		r = check_unread(v);
	if (!r)
		r = check_unshared(v);
	if (!r)
		r = claim_space(v);
	if (!r)
		r = claim_datastore(v);
	if (r)
		return r;
	r = vm_move_target_create(&v->to);
	if (r) {
		(void)rmdir(v->to.dir);
		explain_failure(v, r);
		return r;
	}
	vm_intent_write(c, vm_move_target_intent(&v->to));
	return 0;
}

/* ---- disks ---- */

static int on_moved(void *ctx, const char *path, struct err *err)
{
	struct move *v = ctx;
	MEM_AUTO char *name = config_file_name(v->c->store, v->c->vmx, path);
	char key[PATH_MAX];

	return name ? config_set(v->c->store, v->c->vmx, path_format(key, "%s.fileName", v->node), name, err)
		    : err_set(err, ERR_NOMEM, "move");
}

static int run_job(struct move *v, struct snap_job *job)
{
	const struct snap_fold_moved moved = { on_moved, v };
	const int r = snap_job_run(job, "move", v->c->progress, v->c->err);

	if (r) {
		snap_job_abort(job);
		return r;
	}
	return snap_job_end(job, &moved, NULL, v->c->err);
}

static int move_disk(struct move *v, const struct hv_drive *drive)
{
	struct vm_call *c = v->c;
	struct snap_disk *d = NULL;
	struct snap_job *job;
	struct hv_live live;
	char path[PATH_MAX];
	MEM_AUTO char *dir = path_dirname(vm_move_target_of(&v->to, drive->path, path));
	int r, e;

	if (!dir)
		return err_set(c->err, ERR_NOMEM, "move");
	if (v->guard.sv) {
		r = hv_live_open(&live, c->env->control_dirs, c->vmx, c->err);
		live.runs = true;
		live.progress = c->progress;
		if (!r)
			r = hv_live_move(&live, drive->path, dir, c->err);
		hv_live_close(&live);
		return r;
	}
	v->node = drive->node;
	r = snap_disk_open(c->store, drive->path, SNAP_OPEN_WRITE, &d, c->err);
	if (r)
		return r;
	snap_disk_keep_id(d);
	r = snap_move_begin(d, c->store, dir, c->progress, &job, c->err);
	if (!r)
		r = run_job(v, job);
	e = snap_disk_close(d, r ? NULL : c->err);
	if (!r)
		r = e;
	if (!r)
		r = snap_vm_has_moved(c->store, c->vmx, c->err);
	return r;
}

static bool collect_file(void *files, unsigned link, const char *path, bool fixed)
{
	(void)link;
	(void)fixed;
	return !json_array_append_new(files, json_string_nocheck(path));
}

/* A plain copy of its extent would not keep the blocks of a thick disk as they are, but keeps data behind its end. */
static int copy_disk_file(struct move *v, struct snap_disk *d, const char *file)
{
	struct vm_call *c = v->c;
	struct snap_clone_params p = { .raw = true, .progress = c->progress };
	struct snap_link_info info;
	char path[PATH_MAX];
	const int r = snap_disk_link(d, 0, &info, c->err);

	if (r)
		return r;
	vm_move_target_of(&v->to, file, path);
	if (info.nextents == 1 && info.file_bytes <= snap_disk_bytes(d) && str_ends_nocase(file, "-flat.vmdk"))
		p.format = snap_disk_provisioning(d);
	if (p.format == SNAP_F_THIN)
		return copy_file(file, path, c->progress, c->err);
	(void)unlink(path);
	c->store->accepts_earlier = true;
	return snap_disk_clone(d, c->store, path, &p, NULL, c->err);
}

/* Copies the files of one delta disk, its descriptor last. */
static int copy_branch_disk(struct move *v, const char *source)
{
	json_auto_t *files = json_array();
	struct vm_call *c = v->c;
	struct snap_disk *d = NULL;
	char path[PATH_MAX];
	int r = snap_disk_open(c->store, source, SNAP_OPEN_ALONE, &d, c->err);

	if (!r)
		r = snap_disk_files(d, collect_file, files, c->err);
	for (size_t i = 0; !r && i < json_array_size(files); i++) {
		const char *file = json_string_value(json_array_get(files, i));

		if (strcmp(file, source) != 0)
			r = copy_disk_file(v, d, file);
	}
	(void)snap_disk_close(d, NULL);
	if (r)
		return r;
	return copy_file(source, vm_move_target_of(&v->to, source, path), NULL, c->err);
}

static int find_branches(struct move *v)
{
	const char *source;
	json_t *unused;
	void *next;
	const int r = vm_snapshot_disks(v->c, 0, v->branches);

	vm_add_parents(v->c, v->branches);
	json_object_foreach_safe(v->branches, next, source, unused)
		if (vm_move_target_has(&v->to, source))
			json_object_del(v->branches, source);
	return r;
}

static int copy_branches(struct move *v)
{
	struct vm_call *c = v->c;
	char path[PATH_MAX];
	const char *source;
	json_t *unused;
	int r = 0;

	json_object_foreach(v->branches, source, unused)
		if (!r && access(vm_move_target_of(&v->to, source, path), F_OK))
			r = copy_branch_disk(v, source);
	json_object_foreach(v->branches, source, unused)
		if (!r)
			r = snap_disk_follow_parent(c->store, vm_move_target_of(&v->to, source, path), c->err);
	return r;
}

/* Edits the .vmsd or a snapshot's configuration at the source. */
static int name_moved_disks(const void *move, struct dict *d, struct err *err)
{
	json_auto_t *settings = json_object();
	const struct move *v = move;
	char real[PATH_MAX], moved[PATH_MAX];

	for (size_t i = 0; dict_name(d, i); i++) {
		const char *key = dict_name(d, i), *value = dict_get(d, key) ?: "";
		MEM_AUTO char *disk =
			str_ends_nocase(value, ".vmdk") ? snap_resolve(v->c->store, v->c->vmx, value) : NULL;
		MEM_AUTO char *name = NULL;

		if (!disk || !path_resolve_existing(disk, real))
			continue;
		vm_move_target_of(&v->to, real, moved);
		if (json_object_get(v->branches, real) || (access(real, F_OK) && vm_files_find(&v->files, moved)))
			name = config_file_name(v->c->store, v->c->vmx, moved);
		if (name)
			settings_set(settings, "", key, name);
	}
	return settings_apply(settings, d, err);
}

/* The snapshots take the copies of v->branches, and follow the disks that have moved. */
static int switch_snapshots(struct move *v)
{
	struct vm_call *c = v->c;
	char vmsd[PATH_MAX];
	int r = 0;

	for (const struct vm_file_entry *f = v->files.entry; !r && f < v->files.entry + v->files.n; f++)
		if (f->kind == VM_FILE_STATE && str_ends_nocase(f->given, ".vmsn"))
			r = snap_vmsn_edit(c->store, f->given, name_moved_disks, v, c->err);
	if (r || access(vm_file(vmsd, c->vmx, 0, ".vmsd"), F_OK))
		return r;
	return snap_vmx_edit(c->store, vmsd, name_moved_disks, v, c->err);
}

/* On a full datastore, the old branches stay until the configuration has moved. */
static int move_branches(struct move *v)
{
	int r = find_branches(v);

	if (!r)
		r = copy_branches(v);
	if (!r)
		r = vm_files_read(v->c, v->c->vmx, NULL, &v->files);
	if (r || (!json_object_size(v->branches) && !v->to.keeps_config))
		return r;
	r = switch_snapshots(v);
	if (r)
		return r == -ENOSPC && !v->to.keeps_config ? 0 : r;
	vm_delete_disks(v->c, v->branches);
	json_object_clear(v->branches);
	return 0;
}

/* ---- other files ---- */

/* QEMU keeps writing to the serial files that it has open, so those stay. */
static bool is_carried(const struct move *v, const struct vm_file_entry *f)
{
	struct stat st;

	if (f->kind == VM_FILE_OUTPUT)
		return !v->guard.sv && same_directory(f->given, v->c->vmx) && !lstat(f->given, &st) &&
		       S_ISREG(st.st_mode);
	return f->kind == VM_FILE_STATE;
}

/* Returns NULL unless the setting names a file that has moved. */
static char *new_name(const struct move *v, const char *key, const char *value)
{
	const bool is_disk = str_ends_nocase(value, ".vmdk");
	MEM_AUTO char *disk = is_disk ? snap_resolve(v->c->store, v->c->vmx, value) : NULL;
	char path[PATH_MAX];

	if (disk)
		vm_move_target_of(&v->to, disk, path);
	else if (is_disk || strcasecmp(key, "nvram") == 0)
		destination(v, value, path);
	else
		return NULL;
	return access(path, F_OK) ? NULL : config_file_name(v->c->store, v->to.vmx, path);
}

/* Edits a .vmx, a .vmsd or a snapshot's configuration. */
static int rename_files(const void *move, struct dict *d, struct err *err)
{
	json_auto_t *settings = json_object();
	const struct move *v = move;
	struct snap_vmx_file f;

	vm_files_relocate(v->c, d, settings);
	for (size_t i = 0; dict_name(d, i); i++) {
		const char *key = dict_name(d, i), *value = dict_get(d, key) ?: "";
		MEM_AUTO char *name = new_name(v, key, value);

		if (name)
			settings_set(settings, "", key, name);
		else if (snap_vmx_file(d, key, &f) && f.kind == SNAP_VMX_DISK)
			vm_files_pin(v->c, &f, settings);
	}
	return settings_apply(settings, d, err);
}

static int copy_vm_files(struct move *v)
{
	struct vm_call *c = v->c;
	char to[PATH_MAX], vmsd[PATH_MAX];
	int r = 0;

	vm_file(vmsd, c->vmx, 0, ".vmsd"); /* copy_dictionary() takes it */
	for (size_t i = 0; !r && i < v->files.n; i++) {
		const struct vm_file_entry *f = &v->files.entry[i];

		if (!is_carried(v, f) || strcmp(f->given, vmsd) == 0)
			continue;
		r = copy_file(f->given, destination(v, f->given, to), c->progress, c->err);
		if (!r && str_ends_nocase(to, ".vmsn"))
			r = snap_vmsn_edit(c->store, to, rename_files, v, c->err);
	}
	return r;
}

/* Images stay, because clones and other VMs may name them.  vm_complete_move() removes the files with usual names. */
static void leave_old_files(struct move *v)
{
	VM_DATASTORES_AUTO struct vm_datastores *all = vm_datastores_survey(v->c->env, v->c->vmx);
	const struct vm_datastore_state *source = vm_datastores_at(all, v->c->vmx);
	MEM_AUTO char *home = path_dirname(v->c->vmx);

	for (size_t i = 0; home && i < v->files.n; i++) {
		const struct vm_file_entry *f = &v->files.entry[i];

		if (f->kind == VM_FILE_MEDIA && path_below(f->path, source ? source->mountpoint : home))
			vm_warn(v->c, "%s still uses the image %s", f->node, f->path);
		else if (is_carried(v, f) && (f->kind == VM_FILE_OUTPUT || str_ends_nocase(f->given, "nvram")))
			(void)unlink(f->given);
	}
}

/* Copies a .vmx or .vmsd. */
static int copy_dictionary(struct move *v, const char *source)
{
	DICT_AUTO struct dict *d = NULL;
	struct vm_call *c = v->c;
	char path[PATH_MAX];
	int r = hv_dict_read(source, &d, c->err);

	if (!r)
		r = rename_files(v, d, c->err);
	if (!r)
		r = snap_vmx_write(c->store, destination(v, source, path), d, c->err);
	if (!r)
		(void)mnt_same_mode(source, path, NULL);
	return r;
}

/* A VM that has paused on a full datastore refuses commands until its writes have been repeated at the destination. */
static int relocate(struct move *v)
{
	for (unsigned attempt = 1;; attempt++) {
		const int r = supervisor_call(v->c, v->guard.sv, "relocate", json_pack("{s:s}", "vmx", v->to.vmx));

		if (r != -EBUSY || attempt == RELOCATE_ATTEMPTS)
			return r;
		usleep(RELOCATE_PAUSE_US);
	}
}

static int move_configuration(struct move *v)
{
	struct vm_call *c = v->c;
	char vmsd[PATH_MAX];
	int r = copy_vm_files(v);

	if (!r && !access(vm_file(vmsd, c->vmx, 0, ".vmsd"), F_OK))
		r = copy_dictionary(v, vmsd);
	if (!r)
		r = copy_dictionary(v, c->vmx);
	if (!r)
		saved_memory_seal(c->store, v->to.vmx);
	if (!r)
		r = vm_announce_move(c, v->to.vmx);
	if (!r && v->guard.sv)
		r = relocate(v);
	else if (!r && unlink(c->vmx))
		r = err_sys(c->err, errno, "cannot remove %s", c->vmx);
	if (r && !access(c->vmx, F_OK)) {
		(void)vm_announce_move(c, NULL);
		(void)unlink(v->to.vmx);
	}
	return r;
}

/* The supervisor must watch the datastore of the disks that did move. */
static void tell_supervisor(const struct vm_call *c)
{
	json_auto_t *args = json_pack("{s:s}", "vmx", c->vmx), *reply = NULL;
	CTL_AUTO struct ctl_client *sv = supervisor_find(c->env, c->vmx);

	if (sv)
		(void)ctl_call(sv, "relocate", args, -1, NULL, &reply, NULL);
}

static void give_up(struct move *v, int r)
{
	if (vm_move_target_withdraw(&v->to)) {
		vm_intent_remove(v->c);
		explain_failure(v, r);
		return;
	}
	if (r == -ENOSPC || r == -EDQUOT)
		explain_failure(v, r);
	tell_supervisor(v->c);
	snap_report_partial(v->c->err, "the move is incomplete but the VM is intact; repeat the command to continue");
}

static int move_vm(struct move *v)
{
	int r = 0;

	saved_memory_unseal(v->c->store, v->c->vmx);
	for (size_t i = 0; i < v->m->n_drives && !r; i++)
		if (has_to_move(v, &v->m->drives[i]))
			r = move_disk(v, &v->m->drives[i]);
	if (!r)
		r = move_branches(v);
	if (!r && !v->to.keeps_config)
		r = move_configuration(v);
	if (r || v->to.keeps_config)
		saved_memory_seal(v->c->store, v->c->vmx);
	if (r) {
		give_up(v, r);
		return r;
	}
	warn_about_disks(v);
	if (v->to.keeps_config) {
		tell_supervisor(v->c);
		vm_move_target_remove_sources(&v->to);
		vm_move_target_close(&v->to);
		vm_intent_remove(v->c);
		return 0;
	}
	(void)hv_sync_parent(v->c->vmx, NULL); /* or a power cut could leave two VMs with the same disks */
	js_str(v->c->result, "vmx", v->to.vmx);
	vm_delete_disks(v->c, v->branches);
	vm_move_target_remove_sources(&v->to);
	leave_old_files(v);
	vm_guard_release(&v->guard);
	vm_unlock_changes(v->c);
	return vm_complete_move(v->c, v->to.vmx);
}

/* To empty a datastore, a command must be able to name every VM, again and again. */
static int refuse_idle_move(const struct move *v)
{
	struct vm_call *c = v->c;

	if (js_string(c->args, "from"))
		return 0;
	(void)err_set(c->err, ERR_EXISTS, "%s already in %s",
		      json_object_get(c->args, "disks") ? "the disks are" : "the VM is", v->to.dir);
	c->err->errnum = EALREADY; /* by which a batch tells it from a name that is taken */
	return -EALREADY;
}

static int move_selection(struct move *v)
{
	int r;

	js_str(v->c->result, "vmx", v->c->vmx);
	if (vm_move_target_is_reached(&v->to))
		return refuse_idle_move(v);
	r = multi_writer_refuse(v->m, "move", "remove that disk from the VM first", v->c->err);
	/* Any host may have to recover the VM. */
	if (!r && (js_string(v->c->args, "from") || json_object_get(v->c->args, "disks")))
		r = vm_capability_require(v->c->env, VM_CAP_MOVE_DISKS, "a move of single disks", v->c->err);
	if (!r)
		r = prepare_destination(v);
	if (!r)
		r = move_vm(v);
	return r;
}

static int op_move(struct vm_call *c)
{
	json_auto_t *branches = json_object();
	struct move v = { .c = c, .branches = branches };
	int r = vm_guard_take(c, &v.guard);

	if (!r)
		r = hv_machine_load(c->vmx, c->store, &v.m, c->err);
	if (!r)
		r = vm_move_target_choose(c, v.m, &v.to);
	if (!r)
		r = move_selection(&v);
	snap_space_release(&v.space);
	vm_files_free(&v.files);
	vm_move_target_free(&v.to);
	hv_machine_free(v.m);
	vm_guard_release(&v.guard);
	vm_quota_settle(c, r || v.to.keeps_config ? c->vmx : v.to.vmx);
	return r;
}

/* ---- after an interruption ---- */

struct ancestry {
	char parent[PATH_MAX], uuid[PATH_MAX];
};

static void note_ancestry(void *ancestry, const struct snap_extent_info *x)
{
	struct ancestry *a = ancestry;

	path_format(a->parent, "%s", x->parent ?: "");
	path_format(a->uuid, "%s", x->uuid ?: "");
}

/* Finds the lowest disk of the chain of @path within its directory.  Sets @uuid to that of this disk, or to "". */
static char *find_root(const struct vm_call *c, const char *path, char root[PATH_MAX], char uuid[PATH_MAX])
{
	struct ancestry a = { 0 };

	path_format(root, "%s", path);
	for (unsigned depth = 0; depth < SNAP_MAX_LINKS; depth++) {
		a = (struct ancestry){ 0 };
		(void)snap_disk_read_extents(c->store, root, note_ancestry, &a, NULL);
		if (!*a.parent || !same_directory(a.parent, root))
			break;
		path_format(root, "%s", a.parent);
	}
	path_format(uuid, "%s", a.uuid);
	return root;
}

/* The snapshots of a disk that has moved follow it. */
static int complete_moved_disks(struct move *v)
{
	char root[PATH_MAX], uuid[PATH_MAX], moved[PATH_MAX];
	const char *source;
	json_t *unused;
	void *next;
	int r = find_branches(v);

	json_object_foreach_safe(v->branches, next, source, unused)
		if (!vm_files_find(&v->to.files, vm_move_target_of(&v->to, find_root(v->c, source, root, uuid), moved)))
			json_object_del(v->branches, source);
	if (!r)
		r = copy_branches(v);
	if (!r)
		r = vm_files_read(v->c, v->c->vmx, NULL, &v->files);
	if (!r)
		r = switch_snapshots(v);
	vm_files_free(&v->to.files);
	return r ?: vm_files_read(v->c, v->c->vmx, NULL, &v->to.files);
}

/* Another disk may have taken the name since.  A move gives a UUID to a disk that has none. */
static bool is_copy(const struct vm_call *c, const char *spare, const char *used)
{
	char root[PATH_MAX], its[PATH_MAX], ours[PATH_MAX];

	find_root(c, spare, root, its);
	find_root(c, used, root, ours);
	return !*its || !*ours || strcmp(its, ours) == 0;
}

/* Of each of the @sources and its copy, the VM has one.  Adds the other to @spare. */
static void find_spare(const struct move *v, const json_t *sources, json_t *spare)
{
	char source[PATH_MAX], copy[PATH_MAX];
	json_t *name;
	size_t i;

	json_array_foreach(sources, i, name) {
		const char *unused;
		bool has_source;

		if (!vm_intent_path(v->c, json_string_value(name), source))
			continue;
		has_source = vm_files_find(&v->to.files, source);
		if (has_source == !!vm_files_find(&v->to.files, vm_move_target_of(&v->to, source, copy)))
			continue;
		unused = has_source ? copy : source;
		if (is_copy(v->c, unused, has_source ? source : copy))
			json_object_set_new_nocheck(spare, unused, json_null());
	}
}

/* Without a descriptor, a disk may still have other files.  -EBUSY: a daemon has not ended the move yet. */
static int remove_spare(struct move *v, const json_t *sources)
{
	json_auto_t *spare = json_object();
	const char *path;
	json_t *unused;
	void *next;

	find_spare(v, sources, spare);
	json_object_foreach_safe(spare, next, path, unused) {
		char marker[PATH_MAX];

		if (!access(path, F_OK) && access(path_format(marker, "%s.move", path), F_OK))
			continue;
		if (snap_disk_delete(v->c->store, path, v->c->err) == -EBUSY)
			return -EBUSY;
	}
	json_object_foreach_safe(spare, next, path, unused)
		if (access(path, F_OK))
			json_object_del(spare, path);
	vm_delete_disks(v->c, spare);
	return 0;
}

static bool has_same_run(const char *vmx, const char *copy)
{
	DICT_AUTO struct dict *ours = NULL, *its = NULL;

	return !hv_dict_read(vmx, &ours, NULL) && !hv_dict_read(copy, &its, NULL) &&
	       str_equal(dict_get(ours, KEY_RUN) ?: "", dict_get(its, KEY_RUN) ?: "");
}

/* A copy of the configuration that nobody has taken for the VM would be a second VM with its disks. */
static void remove_copied_files(struct move *v)
{
	json_auto_t *names = list_directory(v->to.dir);
	LOCK_AUTO struct hv_lock *lock = NULL;
	char path[PATH_MAX];
	json_t *name;
	size_t i;

	if (vm_directory_is_registered(v->c, v->to.dir))
		return;
	if (!access(v->to.vmx, F_OK) && (hv_lock_take(v->to.vmx, &lock, NULL) || !has_same_run(v->c->vmx, v->to.vmx)))
		return;
	(void)vm_announce_move(v->c, NULL);
	(void)unlink(v->to.vmx);
	json_array_foreach(names, i, name)
		if (is_vm_file(v->to.vmx, json_string_value(name)))
			(void)unlink(path_beside(path, v->to.vmx, json_string_value(name)));
}

static int settle(struct vm_call *c, const char *to, const json_t *intent)
{
	json_auto_t *branches = json_object();
	struct move v = { .c = c, .branches = branches };
	int r = vm_move_target_find(c, to, intent, &v.to);

	if (r) {
		vm_move_target_free(&v.to);
		return r == -ENOENT ? 0 : r;
	}
	r = complete_moved_disks(&v);
	if (!r)
		r = remove_spare(&v, json_object_get(intent, "disks"));
	if (!r && !v.to.keeps_config)
		remove_copied_files(&v);
	if (!r && v.to.staying && !js_flag(c->args, "resume"))
		vm_move_target_close(&v.to);
	if (!r && (v.to.staying || js_flag(c->args, "resume") || !vm_move_target_withdraw(&v.to)))
		tell_supervisor(c);
	vm_files_free(&v.files);
	vm_move_target_free(&v.to);
	return r;
}

/* The rest of the move is left to the user, because the caller knows the VM by the path of its .vmx. */
int vm_move_recover(struct vm_call *c, const json_t *intent)
{
	char to[PATH_MAX];
	int r;

	if (!vm_move_intent_vmx(c, intent, to))
		return 0;
	for (unsigned attempt = 1; (r = settle(c, to, intent)) == -EBUSY && attempt < RELOCATE_ATTEMPTS; attempt++)
		usleep(RELOCATE_PAUSE_US);
	if (!r)
		vm_intent_remove(c);
	return r;
}

static int recover(struct vm_call *c)
{
	json_auto_t *result = NULL;
	json_t *args = json_deep_copy(c->args);
	int r;

	js_bool(args, "resume", true);
	r = vm_run_anywhere(c, "move", args, &result);
	json_object_update(c->result, result);
	return r == -EEXIST ? -EINTR : r;
}

static const struct vm_op operations[] = {
	{ .name = "move",
	  .summary = "move a VM or some of its disks to another datastore (Storage VMotion)",
	  .args = VM_ARGS(VM_TARGET, { "dir", VM_ARG_DIRECTORY, VM_ARG_MAIN | VM_ARG_WRITTEN, "DATASTORE", NULL },
			  { "disks", VM_ARG_NAMES, 0, "NODE,...", "move only these disks, such as scsi0:1" },
			  { "with_config", VM_ARG_FLAG, 0, NULL, "with --disks: also move the configuration" },
			  { "from", VM_ARG_DIRECTORY, 0, "DATASTORE", "move only what needs this datastore" },
			  /* Only continues a move that has begun. */
			  { "resume", VM_ARG_FLAG, VM_ARG_LOCAL, NULL, NULL }),
	  .flags = VM_OP_CHANGES | VM_OP_WRITES | VM_OP_STANDALONE | VM_OP_API | VM_OP_CONFINED,
	  .lock = VM_LOCK_VM,
	  .output = "=vmx",
	  .run = op_move,
	  .recover = recover },
};
VM_REGISTER(operations)
