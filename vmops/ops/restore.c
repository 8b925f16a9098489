/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Turns a backup into a registered VM: a new one, or one that takes the place of its original. */
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "vmops/private.h"

/* Deletes a restored VM that a quota has refused.  Returns whether it is gone. */
static bool discard(struct vm_call *c, const char *vmx)
{
	VM_REGISTRY_AUTO struct vm_registry *registry = vm_registry_get(c->env);

	return !vm_registry_at(registry, vmx) &&
	       !vm_run(c->env, "delete", json_pack("{s:s, s:b}", "vm", vmx, "all_disks", true), NULL, NULL, NULL);
}

static int op_new(struct vm_call *c)
{
	const char *name = js_string(c->args, "name");
	const enum vm_restore_kind kind = js_flag(c->args, "new_identity") ? VM_RESTORE_COPY : VM_RESTORE_ORIGINAL;
	char vmx[PATH_MAX], stem[PATH_MAX];
	const char *folder = hv_check_name(name, NULL) ? vm_file_stem(name, stem) : name;
	int r = vm_check_new_name(c, name);
	json_t *args;

	if (!r && kind == VM_RESTORE_COPY)
		r = vm_quota_check_new(c, &(struct vm_charge){ .amount[VM_AMOUNT_CPUS] = 1 });
	if (!r)
		r = vm_restore_files(c, kind, folder, vmx);
	if (r)
		return r;
	args = json_pack("{s:s, s:s, s:s*}", "vm", vmx, "name", name, "uid", js_string(c->args, "uid"));
	r = vm_run_step(c, "register", vm_place_pass(c, args));
	if (r && (r != -EPERM || !discard(c, vmx)))
		err_wrap(c->err, "%s was created, but not registered", vmx);
	return r;
}

static int op_isolated(struct vm_call *c)
{
	char vmx[PATH_MAX];

	return vm_restore_files(c, VM_RESTORE_ISOLATED, js_string(c->args, "name"), vmx);
}

static int refuse_running(struct vm_call *c)
{
	return err_set(c->err, ERR_BUSY, "cannot replace %s: the VM is running; power it off first", c->vmx);
}

/* @vm is the entry of the VM at @original, or NULL. */
static int restore_successor(struct vm_call *c, const char *original, const struct vm_registration *vm,
			     char vmx[PATH_MAX])
{
	char stem[PATH_MAX];
	int r = vm_restore_files(c, VM_RESTORE_ORIGINAL, vm_file(stem, path_basename(original), 0, ""), vmx);

	if (r || !vm)
		return r;
	r = vm_quota_claim_files(c, vm->uid, vm->place.pool, vmx);
	if (r && !discard(c, vmx))
		err_wrap(c->err, "%s was restored, but has not replaced the VM", vmx);
	return r;
}

/* The restored VM has a copy of each disk, so it no longer shares one. */
static void warn_of_shared_disks(struct vm_call *c)
{
	json_auto_t *paths = json_object();
	const struct vm_thing thing = { .kind = VM_THING_FILES, .paths = paths };
	VM_FILES_AUTO struct vm_files files = { 0 };
	VM_USERS_AUTO struct vm_users users = { 0 };
	char names[ERR_MSG_MAX];

	(void)vm_files_read(c, c->vmx, NULL, &files);
	for (const struct vm_file_entry *f = files.entry; f < files.entry + files.n; f++)
		if (f->kind == VM_FILE_DISK && !f->borrowed)
			json_object_set_nocheck(paths, f->path, json_null());
	if (!vm_users_find(c, &thing, &users) && users.n)
		vm_warn(c, "the former disks remain in use by %s; the restored VM does not share its own",
			vm_users_text(&users, names, sizeof(names)));
}

static void drop_warning(struct vm_call *c, const char *prefix)
{
	json_t *warnings = json_object_get(c->result, "warnings");

	for (size_t i = json_array_size(warnings); i-- > 0;)
		if (strncmp(json_string_value(json_array_get(warnings, i)), prefix, strlen(prefix)) == 0)
			json_array_remove(warnings, i);
}

/* The path of a disk of the original that still exists, or NULL; mem_free() it. */
static char *surviving_disk(struct vm_call *c, const struct snap_vmx_drive *drive)
{
	char *path = drive->present && drive->disk ? snap_resolve(c->store, c->vmx, drive->file) : NULL;

	if (path && !access(path, F_OK))
		return path;
	mem_free(path);
	return NULL;
}

static json_t *surviving_nodes(struct vm_call *c)
{
	DICT_AUTO struct dict *original = NULL;
	json_t *nodes = json_array();
	struct snap_vmx_drive drive;

	if (hv_dict_read(c->vmx, &original, NULL))
		return nodes;
	for (size_t pos = 0; snap_vmx_next_drive(original, &pos, &drive);) {
		MEM_AUTO char *path = surviving_disk(c, &drive);

		if (path)
			json_array_append_new(nodes, json_string(drive.node));
	}
	return nodes;
}

/* A disk that the backup lacks is disconnected in the restored @vmx.  If the original still has it, it stays attached.
 */
static int keep_unsaved_disks(struct vm_call *c, const char *vmx, bool *any)
{
	DICT_AUTO struct dict *original = NULL, *restored = NULL;
	json_auto_t *settings = json_object();
	struct snap_vmx_drive drive;
	char key[PATH_MAX];
	int r;

	*any = false;
	if (hv_dict_read(c->vmx, &original, NULL))
		return 0;
	r = hv_dict_read(vmx, &restored, c->err);
	for (size_t pos = 0; !r && snap_vmx_next_drive(original, &pos, &drive);) {
		MEM_AUTO char *path = surviving_disk(c, &drive), *name = NULL;

		if (!path || !dict_get(restored, path_format(key, "%s.fileName", drive.node)) ||
		    dict_bool(dict_get(restored, path_format(key, "%s.present", drive.node))) != 0)
			continue;
		name = config_file_name(c->store, vmx, path);
		if (!name)
			return err_set(c->err, ERR_NOMEM, "restore");
		settings_set(settings, drive.node, ".present", "TRUE");
		settings_set(settings, drive.node, ".fileName", name);
		drop_warning(c, path_format(key, "%s (", drive.node));
		vm_warn(c, "%s is not in the backup, and keeps its current disk %s", drive.node, path);
		*any = true;
	}
	return r || !*any ? r : settings_save(settings, c->store, vmx, c->err);
}

/* The restored VM gets a directory of its own, and takes over the inventory entry as after a move.  The original's
 * files stay, because they can hold data that is in no backup, and linked clones may need them. */
static int op_over_files(struct vm_call *c)
{
	VM_REGISTRY_AUTO struct vm_registry *registry = vm_registry_get(c->env);
	GUARD_AUTO struct vm_guard guard = { 0 };
	char vmx[PATH_MAX], kept[PATH_MAX];
	bool still_used;
	int r = vm_guard_take(c, &guard);

	if (!r && guard.sv)
		r = refuse_running(c);
	if (!r)
		r = restore_successor(c, c->vmx, vm_registry_at(registry, c->vmx), vmx);
	if (r)
		return r;
	warn_of_shared_disks(c);
	r = keep_unsaved_disks(c, vmx, &still_used);
	if (!r)
		r = vm_announce_move(c, vmx);
	if (!r && rename(c->vmx, path_format(kept, "%s" REPLACED_SUFFIX, c->vmx)))
		r = err_sys(c->err, errno, "cannot rename %s", c->vmx);
	if (!r)
		r = hv_sync_parent(kept, c->err);
	if (!r)
		r = vm_complete_move(c, vmx);
	if (r) {
		err_wrap(c->err, "%s was restored, but has not replaced the VM", vmx);
		return r;
	}
	vm_quota_settle(c, vmx);
	*strrchr(kept, '/') = '\0';
	if (still_used)
		vm_warn(c, "the former disks are kept in %s; delete only those that the VM no longer uses", kept);
	else
		vm_warn(c, "the former disks are kept in %s; delete them when you no longer need them", kept);
	return 0;
}

/* Without the VM's datastore there is no lock to ask. */
static int check_no_host_is_isolated(struct vm_call *c)
{
	json_auto_t *status = NULL;
	json_t *host;
	size_t i;
	const int r = vm_run(c->env, "cluster.status", NULL, NULL, &status, c->err);

	json_array_foreach(json_object_get(status, "hosts"), i, host) {
		if (js_is(host, "state", "isolated"))
			return err_set(
				c->err, ERR_REFUSED,
				"cannot replace the VM: host %s may still run it; reconnect that host, or power it off",
				js_string(host, "name"));
		if (js_is(host, "state", "offline"))
			vm_warn(c, "make sure that host %s does not run the original", js_string(host, "name"));
	}
	return r;
}

/* Only the entry is left of the original. */
static int replace_entry(struct vm_call *c, const struct vm_registration *original)
{
	VM_REGISTRY_AUTO struct vm_registry *after = NULL;
	const struct vm_registration *now;
	char vmx[PATH_MAX];
	int r = restore_successor(c, original->vmx, original, vmx);

	if (r)
		return r;
	r = vm_registry_relocate(c, original, vmx);
	vm_quota_settle(c, vmx);
	after = vm_registry_get(c->env);
	now = vm_registry_at(after, vmx);
	if (!r && (!now || strcmp(now->uid, original->uid) != 0))
		r = err_set(c->err, ERR_STALE, "another command has replaced or unregistered it; delete this copy");
	if (r)
		err_wrap(c->err, "%s was restored, but has not replaced the VM", vmx);
	else if (!original->elsewhere && strcmp(vmx, original->vmx) != 0)
		vm_warn(c, "what is left of %s is no longer registered; do not start it", original->vmx);
	return r;
}

static int op_over_entry(struct vm_call *c)
{
	VM_REGISTRY_AUTO struct vm_registry *registry = vm_registry_get(c->env);
	const struct vm_registration *vm = vm_registry_at(registry, c->vmx);
	GUARD_AUTO struct vm_guard guard = { 0 };
	char folder[PATH_MAX];
	int r;

	if (!vm)
		return inventory_refuse_unregistered(c);
	if (js_flag(c->args, "unavailable") || access(path_beside(folder, c->vmx, "."), F_OK))
		r = check_no_host_is_isolated(c);
	else
		r = vm_guard_take(c, &guard);
	return r ? r : replace_entry(c, vm);
}

/* The only host that has the original is down. */
static int op_over_absent(struct vm_call *c)
{
	VM_REGISTRY_AUTO struct vm_registry *registry = vm_registry_get(c->env);
	const struct vm_registration *vm = vm_registry_by_uid(registry, js_string(c->args, "uid"));
	int r;

	if (!vm || !vm->elsewhere)
		return err_set(c->err, ERR_STALE, "another command has replaced or unregistered the VM; see 'hv list'");
	r = check_no_host_is_isolated(c);
	return r ? r : replace_entry(c, vm);
}

static int op_replace(struct vm_call *c)
{
	json_auto_t *args = json_deep_copy(c->args);
	const bool unavailable = vm_datastore_check(c->env, c->vmx, NULL);
	char parent[PATH_MAX];

	if (vm_is_supervised(c->env, c->vmx))
		return refuse_running(c);
	if (!js_string(args, "dir")) {
		vm_restore_home(c->env, c->vmx, parent);
		js_str(args, "dir", parent);
		if (unavailable || access(parent, F_OK))
			return err_set(
				c->err, ERR_GONE,
				"cannot restore the VM: its datastore is unavailable; choose another with --dir");
	}
	if (!unavailable && !access(c->vmx, F_OK)) {
		json_object_set_new(args, "surviving", surviving_nodes(c));
		return vm_run_step(c, "restore.over-files", json_incref(args));
	}
	js_bool(args, "unavailable", unavailable);
	return vm_run_step(c, "restore.over-entry", json_incref(args));
}

#define DESTINATION VM_ARG("dir", VM_ARG_DIRECTORY, VM_ARG_REQUIRED | VM_ARG_WRITTEN)
#define SOURCE                                                                                      \
	VM_ARG("from", VM_ARG_PATH, VM_ARG_REQUIRED), VM_ARG("id", VM_ARG_NUMBER, VM_ARG_REQUIRED), \
		VM_ARG("name", VM_ARG_TEXT, VM_ARG_REQUIRED), VM_ARG("salvage", VM_ARG_FLAG, 0),    \
		VM_ARG("thin", VM_ARG_FLAG, 0), VM_ARG("instant", VM_ARG_FLAG, 0),                  \
		VM_ARG("disk_dirs", VM_ARG_OBJECT, 0), VM_ARG("incomplete", VM_ARG_FLAG, 0)

static const struct vm_op operations[] = {
	{ .name = "restore.new",
	  .args = VM_ARGS(SOURCE, DESTINATION, VM_ARG("new_identity", VM_ARG_FLAG, 0), VM_ARG("uid", VM_ARG_TEXT, 0),
			  VM_PLACE_ARGS),
	  .flags = VM_OP_CHANGES,
	  .run = op_new },
	{ .name = "restore.isolated",
	  .args = VM_ARGS(SOURCE, DESTINATION),
	  .flags = VM_OP_CHANGES,
	  .run = op_isolated },
	{ .name = "restore.replace",
	  .args = VM_ARGS(VM_TARGET, SOURCE, VM_ARG("dir", VM_ARG_DIRECTORY, VM_ARG_WRITTEN)),
	  .flags = VM_OP_CHANGES | VM_OP_OFFLINE,
	  .run = op_replace,
	  .recover = vm_recover_creation },
	{ .name = "restore.over-files",
	  .args = VM_ARGS(VM_TARGET, SOURCE, DESTINATION, VM_ARG("surviving", VM_ARG_NAMES, 0)),
	  .flags = VM_OP_CHANGES | VM_OP_WRITES | VM_OP_PROMPT,
	  .lock = VM_LOCK_VM,
	  .run = op_over_files },
	{ .name = "restore.over-entry",
	  .args = VM_ARGS(VM_TARGET, SOURCE, DESTINATION, VM_ARG("unavailable", VM_ARG_FLAG, 0)),
	  .flags = VM_OP_CHANGES | VM_OP_OFFLINE,
	  .run = op_over_entry },
	{ .name = "restore.over-absent",
	  .args = VM_ARGS(SOURCE, DESTINATION, VM_ARG("uid", VM_ARG_TEXT, VM_ARG_REQUIRED)),
	  .flags = VM_OP_CHANGES,
	  .run = op_over_absent },
};
VM_REGISTER(operations)
