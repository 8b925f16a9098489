/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Turns a backup into a registered VM: a new one, or one that takes the place of its original. */
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "vmops/private.h"

#define MAX_FOLDERS 1000u

static void warn(void *c, const char *what)
{
	vm_warn(c, "%s", what);
}

/* The backup has the settings of a VM that was running, and HA must not take the copy for one that has crashed. */
static int adjust_settings(struct vm_call *c, const char *vmx)
{
	json_auto_t *settings = json_pack("{s:n, s:n}", KEY_POWER, KEY_RUN);
	MACHINE_AUTO struct hv_machine *m = NULL;
	DICT_AUTO struct dict *config = NULL;
	const char *name = js_string(c->args, "name");
	int r = hv_dict_read(vmx, &config, c->err) ?: hv_machine_from_dict(config, vmx, c->store, &m, c->err);
	char mac[18];

	settings_set(settings, "", "displayName", name);
	if (!r && js_flag(c->args, "new_identity"))
		r = vm_new_identity(c, m, config, name, settings, mac);
	else if (!r)
		settings_new_genid(settings, config);
	return r ?: settings_save(settings, c->store, vmx, c->err);
}

/* @file receives the name of the .vmx. */
static int fill(struct vm_call *c, const char *staged, void *file)
{
	const struct snap_backup_restore_params p = { .to = c->store,
						      .to_dir = staged,
						      .format = SNAP_F_THIN,
						      .progress = c->progress,
						      .found = warn,
						      .ctx = c };
	MEM_AUTO char *vmx = NULL;
	uint64_t problems = 0;
	const int r = snap_backup_restore(c->store, js_string(c->args, "from"), (uint32_t)js_number(c->args, "id"), &p,
					  &vmx, &problems, c->err);

	if (r || problems)
		return r ?: err_set(c->err, ERR_CORRUPT, "the backup is damaged; restore an earlier one");
	path_format(file, "%s", path_basename(vmx));
	return adjust_settings(c, vmx);
}

static int restore_into(struct vm_call *c, const char *parent, const char *folder, char vmx[PATH_MAX])
{
	char file[PATH_MAX] = "";
	const int r = vm_create_directory(c, parent, folder, fill, file);

	js_str(c->result, "name", js_string(c->args, "name"));
	js_str(c->result, "vmx", path_format(vmx, "%s/%s/%s", parent, folder, file));
	return r;
}

/* @wanted, or that with a number if it exists. */
static char *free_folder(char folder[PATH_MAX], const char *parent, const char *wanted)
{
	char path[PATH_MAX];

	path_format(folder, "%s", wanted);
	for (unsigned n = 1; n < MAX_FOLDERS && !access(path_format(path, "%s/%s", parent, folder), F_OK); n++)
		path_format(folder, "%s_%u", wanted, n);
	return folder;
}

static int op_new(struct vm_call *c)
{
	const char *name = js_string(c->args, "name");
	char parent[PATH_MAX], folder[PATH_MAX], vmx[PATH_MAX];
	int r = vm_check_new_name(c, name);

	if (!r)
		r = vm_resolve_dir(c, js_string(c->args, "dir"), parent);
	if (!r)
		r = restore_into(c, parent, js_flag(c->args, "new_identity") ? name : free_folder(folder, parent, name),
				 vmx);
	if (r)
		return r;
	r = vm_run_step(c, "register",
			json_pack("{s:s, s:s, s:s*}", "vm", vmx, "name", name, "uid", js_string(c->args, "uid")));
	if (r)
		err_wrap(c->err, "%s was created, but not registered", vmx);
	return r;
}

/* The restored VM gets a directory of its own, and takes over the inventory entry as after a move.  The original's
 * files stay, because they can hold data that is in no backup, and linked clones may need them. */
static int op_replace(struct vm_call *c)
{
	GUARD_AUTO struct vm_guard guard = { 0 };
	char parent[PATH_MAX], folder[PATH_MAX], vmx[PATH_MAX], kept[PATH_MAX];
	int r = vm_guard_take(c, &guard);

	if (!r && guard.sv)
		r = err_set(c->err, ERR_BUSY, "cannot replace %s: the VM is running; power it off first", c->vmx);
	r = r ?: vm_resolve_dir(c, js_string(c->args, "dir") ?: path_beside(folder, c->vmx, ".."), parent);
	r = r ?: restore_into(c, parent, free_folder(folder, parent, vm_file(kept, path_basename(c->vmx), 0, "")), vmx);
	if (r)
		return r;
	r = vm_announce_move(c, vmx);
	if (!r && rename(c->vmx, path_format(kept, "%s" REPLACED_SUFFIX, c->vmx)))
		r = err_sys(c->err, errno, "cannot rename %s", c->vmx);
	r = r ?: hv_sync_parent(kept, c->err) ?: vm_complete_move(c, vmx);
	if (r) {
		err_wrap(c->err, "%s was restored, but has not replaced the VM", vmx);
		return r;
	}
	*strrchr(kept, '/') = '\0';
	vm_warn(c, "the former disks are kept in %s; delete them when you no longer need them", kept);
	return 0;
}

#define SOURCE                                                                                      \
	VM_ARG("from", VM_ARG_PATH, VM_ARG_REQUIRED), VM_ARG("id", VM_ARG_NUMBER, VM_ARG_REQUIRED), \
		VM_ARG("name", VM_ARG_TEXT, VM_ARG_REQUIRED)

static const struct vm_op operations[] = {
	{ .name = "restore.new",
	  .args = VM_ARGS(SOURCE, VM_ARG("dir", VM_ARG_DIRECTORY, VM_ARG_REQUIRED | VM_ARG_WRITTEN),
			  VM_ARG("new_identity", VM_ARG_FLAG, 0), VM_ARG("uid", VM_ARG_TEXT, 0)),
	  .flags = VM_OP_CHANGES,
	  .run = op_new },
	{ .name = "restore.replace",
	  .args = VM_ARGS(VM_TARGET, SOURCE, VM_ARG("dir", VM_ARG_DIRECTORY, VM_ARG_WRITTEN)),
	  .flags = VM_OP_CHANGES | VM_OP_WRITES,
	  .lock = VM_LOCK_VM,
	  .run = op_replace },
};
VM_REGISTER(operations)
