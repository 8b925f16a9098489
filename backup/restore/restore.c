/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Restores a VM from the backup of a job. */
#include "backup/private.h"

/* A VM that is not on a datastore is registered only on its own host. */
static bool is_registered(struct vm_call *c, const json_t *vms, const char *uid)
{
	if (vm_name_of_uid(vms, uid))
		return true;
	return *uid && !vm_run_anywhere(c, "peer.resolve", json_pack("{s:s}", "vm", uid), NULL);
}

static int restore_new(struct vm_call *c, const struct backup_set *set, json_t *args)
{
	MEM_AUTO char *folder = path_dirname(js_string(set->description, "vmx") ?: "/");
	char home[PATH_MAX];

	if (!js_string(args, "dir"))
		js_str(args, "dir", path_beside(home, folder ?: "", "."));
	return vm_run_step(c, "restore.new", json_incref(args));
}

static int restore_original(struct vm_call *c, const json_t *vms, const struct backup_set *set, json_t *args)
{
	const char *name = vm_name_of_uid(vms, set->owner) ?: js_string(set->description, "name");
	json_auto_t *result = NULL;
	int r;

	if (set->mixed)
		return err_set(c->err, ERR_REFUSED, "cannot replace a VM: " BACKUP_MIXED_TEXT, set->dir);
	js_str(args, "name", name ?: path_basename(set->dir));
	if (is_registered(c, vms, set->owner)) {
		js_str(args, "vm", set->owner);
		r = vm_run_anywhere(c, "restore.replace", json_incref(args), &result);
		vm_merge_result(c, result);
	} else if (json_object_get(vms, name)) {
		r = err_set(c->err, ERR_EXISTS,
			    "another VM is registered as \"%s\", and this backup is not of it; "
			    "rename that VM, or restore under a new name",
			    name);
	} else {
		if (*set->owner)
			js_str(args, "uid", set->owner);
		r = restore_new(c, set, args);
	}
	if (!r && set->inferred)
		backup_set_assign(c, set->dir, js_string(c->result, "uid") ?: set->owner);
	return r;
}

static int op_restore(struct vm_call *c)
{
	json_auto_t *vms = host_state_member(c->env, "vms"), *args = NULL;
	BACKUP_SET_AUTO struct backup_set set = { 0 };
	const char *name = js_string(c->args, "name");
	char dir[PATH_MAX];
	uint32_t id = 0;
	int r;

	if (!name == !js_flag(c->args, "replace"))
		return err_set(c->err, ERR_INVALID, "give either --name for a new VM, or --replace");
	r = backup_locate(c, dir, &id);
	if (r)
		return r;
	backup_set_read(c, vms, dir, &set);
	args = json_pack("{s:s, s:I, s:s*}", "from", dir, "id", (json_int_t)id, "dir", js_string(c->args, "dir"));
	if (!name)
		return restore_original(c, vms, &set, args);
	js_str(args, "name", name);
	js_bool(args, "new_identity", true);
	return restore_new(c, &set, args);
}

static const struct vm_op operations[] = {
	{ .name = "backup.restore",
	  .summary = "restore a backup as a new VM, or in place of the original",
	  .args = VM_ARGS(
		  BACKUP_ARG,
		  { "name", VM_ARG_TEXT, 0, "NAME", "create a VM with this name, a new UUID and new MAC addresses" },
		  { "replace", VM_ARG_FLAG, 0, NULL, "keep the identity, and replace the original if it exists" },
		  { "dir", VM_ARG_DIRECTORY, VM_ARG_SHORT | VM_ARG_WRITTEN, "DATASTORE",
		    "datastore or directory (default: that of the original)" }),
	  .flags = VM_OP_CHANGES | VM_OP_API | VM_OP_INVENTORY,
	  .output = "=vmx",
	  .run = op_restore,
	  .recover = vm_recover_creation },
};
VM_REGISTER(operations)
