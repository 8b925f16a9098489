/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Restores a VM from the backup of a job. */
#include "backup/restore/restore.h"

static int restore_here(struct vm_call *c, const struct backup_point *source, const char *step, json_t *args)
{
	char home[PATH_MAX];
	const int r = backup_choose_home(c, source, js_string(args, "dir"), home);

	if (r)
		return r;
	js_str(args, "dir", home);
	return vm_run_step(c, step, json_incref(args));
}

static int restore_new(struct vm_call *c, const struct backup_point *source, json_t *args)
{
	return restore_here(c, source, "restore.new", vm_place_pass(c, args));
}

static int replace_registered(struct vm_call *c, const struct backup_point *source, const struct vm_registration *vm,
			      json_t *args)
{
	json_auto_t *reports = cluster_member_reports(), *result = NULL;
	const char *option = vm_place_given(c);
	int r;

	if (option)
		return err_set(c->err, ERR_INVALID, "%s is registered, and keeps its %s; omit --%s", vm->name, option,
			       option);
	js_str(c->result, "uid", vm->uid);
	if (vm->elsewhere && !json_object_get(reports, vm->host)) {
		js_str(args, "uid", vm->uid);
		return restore_here(c, source, "restore.over-absent", args);
	}
	js_str(args, "vm", vm->uid);
	r = vm_run_anywhere(c, "restore.replace", json_incref(args), &result);
	vm_merge_result(c, result);
	return r;
}

static void warn_if_unselected(struct vm_call *c, const char *uid)
{
	VM_REGISTRY_AUTO struct vm_registry *vms = vm_registry_get(c->env);
	const struct vm_registration *vm = vm_registry_by_uid(vms, uid);
	const char *backup = js_string(c->args, "backup");
	CODEC_AUTO struct backup_job job = { 0 };
	char name[PATH_MAX];

	path_format(name, "%.*s", (int)strcspn(backup, "/"), backup);
	if (vm && vm_settings_get(c->env, &backup_job_section, name, &job) && !backup_job_selects(vms, &job, vm))
		vm_warn(c, "the backup job \"%s\" no longer selects %s; check its folder and tags", name, vm->name);
}

static int restore_copy(struct vm_call *c, const struct backup_point *source, json_t *args)
{
	js_str(args, "name", js_string(c->args, "name"));
	js_bool(args, "new_identity", true);
	return restore_new(c, source, args);
}

static int restore_original(struct vm_call *c, const struct backup_point *source, json_t *args)
{
	const struct backup_set *set = &source->set;
	VM_REGISTRY_AUTO struct vm_registry *vms = vm_registry_get(c->env);
	const struct vm_registration *vm = vm_registry_by_uid(vms, set->owner);
	const char *name = vm ? vm->name : vm_registry_removed(vms, set->owner).name ?: set->description.name;
	int r;

	if (set->mixed)
		return err_set(c->err, ERR_REFUSED, "cannot replace a VM: " BACKUP_MIXED_TEXT, set->dir);
	js_str(args, "name", name ?: path_basename(set->dir));
	if (vm) {
		r = replace_registered(c, source, vm, args);
	} else if (vm_registry_by_name(vms, name)) {
		r = err_set(c->err, ERR_EXISTS,
			    "another VM is registered as \"%s\", and this backup is not of it; "
			    "rename that VM, or restore under a new name",
			    name);
	} else {
		if (*set->owner)
			js_str(args, "uid", set->owner);
		r = restore_new(c, source, args);
	}
	if (!r && !vm && vm_registry_removed(vms, set->owner).departed)
		vm_warn(c, "the original has left the cluster with its host; make sure that it does not run there");
	if (!r && !vm)
		warn_if_unselected(c, set->owner);
	if (!r && set->inferred && !backup_is_rehearsal(c->env))
		(void)backup_work_on_set(
			c, set->dir, "worker.backup-assign",
			json_pack("{s:s, s:s}", "set", set->dir, "uid", js_string(c->result, "uid") ?: set->owner));
	return r;
}

static int check_options(struct vm_call *c)
{
	const bool instant = js_flag(c->args, "instant");
	CODEC_AUTO struct vm_place place = { 0 };

	if (!js_string(c->args, "name") == !js_flag(c->args, "replace"))
		return err_set(c->err, ERR_INVALID, "give either --name for a new VM, or --replace");
	if (instant && js_flag(c->args, "salvage"))
		return err_set(c->err, ERR_INVALID, "a VM cannot run from a damaged backup; omit --instant");
	if (!instant && js_flag(c->args, "no_move"))
		return err_set(c->err, ERR_INVALID, "--no-move needs --instant");
	return vm_place_find(c, &place);
}

static int op_restore(struct vm_call *c)
{
	BACKUP_POINT_AUTO struct backup_point source = { .with_disks = json_object_get(c->args, "map_datastore") };
	const bool instant = js_flag(c->args, "instant");
	json_auto_t *args = NULL;
	int r = check_options(c);

	if (!r)
		r = backup_point_open(c, &source);
	if (r)
		return r;
	args = json_pack("{s:s, s:I, s:s*}", "from", source.set.dir, "id", (json_int_t)source.id, "dir",
			 js_string(c->args, "dir"));
	js_bool(args, "instant", instant);
	js_bool(args, "salvage", js_flag(c->args, "salvage"));
	js_bool(args, "thin", js_flag(c->args, "thin"));
	json_object_set(args, "incomplete", json_object_get(c->args, "incomplete"));
	r = backup_map_datastores(c, &source, args);
	if (r)
		return r;
	if (js_flag(c->args, "replace"))
		r = restore_original(c, &source, args);
	else
		r = restore_copy(c, &source, args);
	if (!r && backup_is_rehearsal(c->env) && backup_origin_note_contents(c, js_string(c->result, "vmx")))
		vm_warn(c, "the VM counts as changed in the rehearsal: %s", c->err->msg);
	if (!r && instant)
		r = backup_instant_start(c);
	return r;
}

static const struct vm_op operations[] = {
	{ .name = "backup.restore",
	  .summary = "restore a backup as a new VM, or in place of the original",
	  .args = VM_ARGS(
		  BACKUP_ARG,
		  { "name", VM_ARG_TEXT, 0, "NAME", "create a VM with this name, a new UUID and new MAC addresses" },
		  { "replace", VM_ARG_FLAG, 0, NULL, "keep the identity, and replace the original if it exists" },
		  BACKUP_DIR_ARG,
		  { "folder", VM_ARG_TEXT, 0, "FOLDER", "its VM folder (default: with --replace, its former one)" },
		  { "pool", VM_ARG_TEXT, 0, "POOL", "its resource pool (default: with --replace, its former one)" },
		  { "map_datastore", VM_ARG_NAMES, VM_ARG_MAPPING, "OLD=NEW,...",
		    "put the files that were on OLD on the datastore NEW" },
		  { "instant", VM_ARG_FLAG, 0, NULL, "start the VM from the backup, and move it while it runs" },
		  { "no_move", VM_ARG_FLAG, 0, NULL, "with --instant: leave the move to 'hv backup finish'" },
		  { "incomplete", VM_ARG_FLAG, 0, NULL, "accept a backup that lacks a disk or a state file" },
		  BACKUP_SALVAGE_ARG, BACKUP_THIN_ARG),
	  .flags = VM_OP_CHANGES | VM_OP_API | VM_OP_INVENTORY,
	  .output = "=vmx",
	  .run = op_restore,
	  .recover = vm_recover_creation },
};
VM_REGISTER(operations)
