/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Deletes a VM.  Only files that are known to be its own are removed. */
#include <fnmatch.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "vmops/private.h"
#include "vmops/recover.h"
static void add_disk(json_t *disks, const char *path)
{
	char real[PATH_MAX];

	if (realpath(path, real))
		json_object_set_new_nocheck(disks, real, json_null());
}

void vm_add_parents(struct vm_call *c, json_t *disks)
{
	json_auto_t *tops = json_copy(disks);
	struct snap_link_info info;
	struct snap_disk *d;
	const char *path;
	json_t *node;

	json_object_clear(disks);
	json_object_foreach(tops, path, node) {
		add_disk(disks, path);
		if (snap_disk_open(c->store, path, 0, &d, NULL))
			continue;
		for (unsigned i = snap_disk_own_base(d); i < snap_disk_nlinks(d); i++)
			if (!snap_disk_link(d, i, &info, NULL))
				add_disk(disks, info.path);
		(void)snap_disk_close(d, NULL);
	}
}

/* Takes the files that have other users out of @paths. */
static int spare_used(struct vm_call *c, json_t *paths)
{
	const struct vm_thing thing = { .kind = VM_THING_FILES, .paths = paths };
	VM_USERS_AUTO struct vm_users users = { 0 };
	const int r = json_object_size(paths) ? vm_users_find(c, &thing, &users) : 0;

	for (const struct vm_user *user = users.user; user < users.user + users.n; user++)
		if (!json_object_del(paths, user->path))
			vm_warn(c, "%s is kept: %s %s uses it", user->path, user->noun, user->name);
	return r;
}

void vm_delete_disks(struct vm_call *c, json_t *disks)
{
	const char *path;
	struct err err;
	json_t *why;
	size_t before;
	void *next;

	if (spare_used(c, disks)) {
		vm_warn(c, "the disks are kept: %s", c->err->msg);
		return;
	}
	do {
		before = json_object_size(disks);
		json_object_foreach_safe(disks, next, path, why) {
			if (snap_disk_delete(c->store, path, &err))
				json_object_set_new_nocheck(disks, path, js_utf8(err.msg));
			else
				json_object_del(disks, path);
		}
	} while (json_object_size(disks) < before);
	json_object_foreach(disks, path, why)
		vm_warn(c, "%s is kept: %s", path, json_string_value(why));
}

void vm_delete_unfinished(struct vm_call *c, const char *dir)
{
	json_auto_t *names = list_directory(dir);
	char path[PATH_MAX];
	json_t *name;
	size_t i;

	/* A linked disk is also removed from its parent's list. */
	json_array_foreach(names, i, name)
		if (str_ends_nocase(path_format(path, "%s/%s", dir, json_string_value(name)), ".vmdk"))
			(void)snap_disk_delete(c->store, path, NULL);
	json_array_foreach(names, i, name)
		if (!str_ends_nocase(path_format(path, "%s/%s", dir, json_string_value(name)), ".vmx.lck") &&
		    strcmp(json_string_value(name), CLONE_MARKER) != 0)
			(void)unlink(path);
}

/* A directory that has only the lock file of a queued command is left to vm_unlock_changes(). */
static void remove_directory(struct vm_call *c, const char *dir)
{
	const int cause = rmdir(dir) ? errno : 0;
	json_auto_t *names = NULL;
	char lock[PATH_MAX];
	json_t *name;
	size_t i;

	if (cause == ENOTEMPTY)
		names = list_directory(dir);
	else if (cause && cause != ENOENT)
		vm_warn(c, "%s is kept: %s", dir, strerror(cause));
	path_format(lock, "%s" CHANGE_LOCK_SUFFIX, path_basename(c->vmx));
	json_array_foreach(names, i, name) {
		if (strcmp(json_string_value(name), lock) != 0) {
			vm_warn(c, "%s is kept: it still contains %s", dir, json_string_value(name));
			return;
		}
	}
}

/* Is @name that of a file of the VM which was being replaced? */
static bool is_temporary(const char *vmx, const char *name)
{
	char stem[PATH_MAX];
	const size_t n = strlen(path_basename(vmx));

	if (!str_ends_nocase(name, "~"))
		return false;
	path_format(stem, "%.*s", (int)(strlen(name) - (str_ends_nocase(name, ".new~") ? strlen(".new~") : 1)), name);
	return is_vm_file(vmx, stem) || (strncmp(name, path_basename(vmx), n) == 0 &&
					 !fnmatch("@(.new|.moved|" VM_INTENT_SUFFIX ")~", name + n, FNM_EXTMATCH));
}

void vm_delete_leftovers(struct vm_call *c)
{
	MEM_AUTO char *dir = path_dirname(c->vmx);
	json_auto_t *names = dir ? list_directory(dir) : NULL;
	char path[PATH_MAX];
	json_t *name;
	size_t i;

	json_array_foreach(names, i, name)
		if (is_vm_file(c->vmx, json_string_value(name)) || is_temporary(c->vmx, json_string_value(name)))
			(void)unlink(path_beside(path, c->vmx, json_string_value(name)));
	vm_intent_remove(c);
}

void vm_delete_files(struct vm_call *c)
{
	MEM_AUTO char *dir = path_dirname(c->vmx);

	vm_delete_leftovers(c);
	if (!dir)
		return;
	remove_directory(c, dir);
	(void)hv_sync_parent(access(dir, F_OK) ? dir : c->vmx, NULL);
}

/* A disk in another directory may be shared or attached on purpose, so it stays unless the caller asks. */
static int find_own_files(struct vm_call *c, json_t *own, json_t *disks, json_t *parents)
{
	MACHINE_AUTO struct hv_machine *m = NULL;
	VM_FILES_AUTO struct vm_files files = { 0 };
	json_auto_t *recorded = json_object();
	/* Without a valid configuration and snapshot list, the list of files could be incomplete. */
	int r = hv_machine_load(c->vmx, c->store, &m, c->err);

	if (!r)
		r = vm_snapshot_disks(c, 0, recorded);
	if (!r)
		r = vm_files_read(c, c->vmx, NULL, &files);
	for (size_t i = 0; i < files.n; i++) {
		const struct vm_file_entry *f = &files.entry[i];

		if (f->borrowed && f->kind == VM_FILE_DISK && !vm_datastore_check(c->env, f->path, NULL))
			json_object_set_nocheck(parents, f->path, json_null());
		if (f->borrowed || f->kind > VM_FILE_DATA)
			continue;
		if (vm_datastore_check(c->env, f->path, NULL) || !same_directory(f->path, c->vmx)) {
			if (f->kind == VM_FILE_DISK && js_flag(c->args, "all_disks") &&
			    !vm_datastore_check(c->env, f->path, NULL))
				json_object_set_nocheck(disks, f->path, json_null());
			else if (f->kind == VM_FILE_DISK)
				vm_warn(c, "%s is not deleted with this VM: it is in another directory", f->path);
		} else if (!access(f->path, F_OK)) {
			json_object_set_nocheck(own, f->path, json_null());
			if (f->kind == VM_FILE_DISK)
				json_object_set_nocheck(disks, f->path, json_null());
		}
	}
	return r;
}

static bool is_dependent(const struct vm_user *user, const void *unused)
{
	(void)unused;
	return user->borrowed;
}

/* A file that another VM has attached is no obstacle, because it stays.  It is taken out of @own. */
static int check_dependents(struct vm_call *c, json_t *own)
{
	const struct vm_thing thing = { .kind = VM_THING_FILES, .paths = own };
	VM_USERS_AUTO struct vm_users users = { 0 };
	int r = vm_users_find(c, &thing, &users);
	const char *path;
	json_t *unused;

	if (r)
		return r;
	for (size_t i = 0; i < users.n; i++)
		json_object_del(own, users.user[i].path);
	vm_users_filter(&users, is_dependent, NULL);
	if (users.n)
		return vm_users_refuse(c, &users, "cannot delete the VM with its disk %s",
				       path_basename(users.user[0].path));
	json_object_foreach(own, path, unused)
		if (!r)
			r = vm_file_check_closed(path, c->err);
	return r;
}

/* The .vmx can give it any name, which vm_delete_files() would not know. */
static void delete_nvram(json_t *own)
{
	const char *path;
	json_t *unused;

	json_object_foreach(own, path, unused)
		if (str_ends_nocase(path, ".nvram") || strcmp(path_basename(path), "nvram") == 0)
			(void)unlink(path);
}

/* The move of a VM leaves the disks that its linked clones read. */
static void report_unused_parents(struct vm_call *c, json_t *parents)
{
	const struct vm_thing thing = { .kind = VM_THING_FILES, .paths = parents };
	VM_USERS_AUTO struct vm_users users = { 0 };
	const char *path;
	json_t *unused;

	if (!json_object_size(parents) || vm_users_find(c, &thing, &users))
		return;
	for (size_t i = 0; i < users.n; i++)
		json_object_del(parents, users.user[i].path);
	json_object_foreach(parents, path, unused)
		vm_warn(c, "%s is kept, although this was its last linked clone; see 'hv waste'", path);
}

/* Returns the file names of the disks and snapshots among @own. */
static json_t *list_victims(json_t *own, const json_t *disks)
{
	json_t *names = json_array(), *unused;
	const char *path;

	json_object_foreach(own, path, unused)
		if (json_object_get(disks, path) || str_ends_nocase(path, ".vmsn"))
			json_array_append_new(names, js_utf8(path_basename(path)));
	return names;
}

/* The argument "only" has the "victims" of the plan that a user has confirmed. */
static int check_confirmed(struct vm_call *c, json_t *own, const json_t *disks)
{
	const json_t *only = json_object_get(c->args, "only");
	json_auto_t *victims = only ? list_victims(own, disks) : NULL;
	json_t *name;
	size_t i;

	if (only && js_flag(c->args, "all_disks"))
		return err_set(c->err, ERR_INVALID, "a plan has no disks in other directories; omit only or all_disks");
	json_array_foreach(victims, i, name)
		if (string_index(only, json_string_value(name)) < 0)
			return err_set(
				c->err, ERR_STALE,
				"the VM is not deleted, because the confirmation did not include %s; confirm again",
				json_string_value(name));
	return 0;
}

static int op_delete(struct vm_call *c)
{
	json_auto_t *own = json_object(), *disks = json_object(), *parents = json_object();
	GUARD_AUTO struct vm_guard guard = { 0 };
	int r = vm_guard_take(c, &guard);

	if (!r && guard.sv)
		r = err_set(c->err, ERR_BUSY, "cannot delete %s: the VM is running; stop it first", c->vmx);
	if (!r)
		r = find_own_files(c, own, disks, parents);
	if (!r)
		r = check_dependents(c, own);
	if (!r)
		r = check_confirmed(c, own, disks);
	if (!r && unlink(c->vmx))
		r = err_sys(c->err, errno, "cannot delete %s", c->vmx);
	if (r)
		return r;
	vm_delete_disks(c, disks);
	report_unused_parents(c, parents);
	delete_nvram(own);
	vm_guard_release(&guard);
	vm_unlock_changes(c);
	vm_delete_files(c);
	vm_run_dir_remove(c->env, c->vmx);
	js_str(c->result, "deleted", c->vmx);
	return inventory_update(c, NULL);
}

/* The VMs in the argument "vms" are deleted too, so they keep nothing. */
static bool stays(const struct vm_user *user, const void *call)
{
	const struct vm_call *c = call;

	return !user->uid || string_index(json_object_get(c->args, "vms"), user->uid) < 0;
}

static void plan_disk(struct vm_call *c, const struct hv_drive *drive, const json_t *disks,
		      const struct vm_users *users)
{
	json_t *row = js_add(json_object_get(c->result, "disks"));
	char real[PATH_MAX];
	uint64_t bytes = 0;

	if (!realpath(drive->path, real))
		path_format(real, "%s", drive->path);
	(void)snap_disk_read_bytes(c->store, real, &bytes, NULL);
	json_object_set_new(row, "path", js_utf8(drive->path));
	js_u64(row, "bytes", bytes);
	if (!json_object_get(disks, real) && !json_object_get(disks, drive->path))
		js_str(row, "kept", "it is outside the VM's directory");
	for (const struct vm_user *user = users->user; user < users->user + users->n; user++)
		if (str_equal(user->path, real) || str_equal(user->path, drive->path))
			js_str(row, "kept", "another VM uses it");
}

/* It names no other VM, because that may belong to another team. */
static int op_plan(struct vm_call *c)
{
	json_auto_t *own = json_object(), *disks = json_object(), *parents = json_object(), *listed = NULL;
	const struct vm_thing thing = { .kind = VM_THING_FILES, .paths = own };
	VM_USERS_AUTO struct vm_users users = { 0 };
	MACHINE_AUTO struct hv_machine *m = NULL;
	int r = find_own_files(c, own, disks, parents);

	json_object_del(c->result, "warnings");
	if (!r)
		r = vm_users_find(c, &thing, &users);
	if (!r)
		r = hv_machine_load(c->vmx, c->store, &m, c->err);
	if (!r)
		r = vm_run(c->env, "snapshot.list", json_pack("{s:s, s:b}", "vm", c->vmx, "partial", true), NULL,
			   &listed, c->err);
	if (r)
		return r;
	vm_users_filter(&users, stays, c);
	js_arr(c->result, "disks");
	for (const struct hv_drive *drive = m->drives; drive < m->drives + m->n_drives; drive++)
		if (drive->kind == HV_DRIVE_DISK && drive->path)
			plan_disk(c, drive, disks, &users);
	js_u64(c->result, "snapshots", json_array_size(json_object_get(listed, "snapshots")));
	for (size_t i = 0; i < users.n; i++)
		json_object_del(own, users.user[i].path);
	json_object_set_new(c->result, "victims", list_victims(own, disks));
	vm_users_filter(&users, is_dependent, NULL);
	js_bool(c->result, "has_clones", users.n > 0);
	return 0;
}

/* The .vmx is deleted first.  Without it, nothing shows which files were the VM's own, so they are only reported. */
static int recover(struct vm_call *c)
{
	MEM_AUTO char *vmx = NULL;
	char dir[PATH_MAX];
	int r = vm_resolve(c->env, js_string(c->args, "vm") ?: "", &vmx, c->err);

	if (!r)
		r = vm_datastore_require(c->env, vmx, c->err);
	if (r)
		return r == -ENOENT ? -EINTR : r;
	if (!access(vmx, F_OK) || errno != ENOENT)
		return -EINTR;
	r = vm_run_anywhere(c, "unregister", json_pack("{s:s}", "vm", vmx), NULL);
	if (r)
		return r;
	if (!access(path_beside(dir, vmx, ""), F_OK))
		return err_set(c->err, ERR_EXISTS,
			       "the VM is deleted, but %s is left; remove the files that no other VM needs", dir);
	js_str(c->result, "deleted", vmx);
	return 0;
}

static const struct vm_op operations[] = {
	{ .name = "delete",
	  .summary = "delete a VM with its disks and snapshots",
	  .args = VM_ARGS(VM_TARGET,
			  { "all_disks", VM_ARG_FLAG, 0, NULL,
			    "also its disks in other directories, unless another VM uses them" },
			  VM_ARG("only", VM_ARG_NAMES, 0)),
	  .flags = VM_OP_CHANGES | VM_OP_WRITES | VM_OP_STANDALONE | VM_OP_API | VM_OP_CONFINED | VM_OP_INVENTORY |
		   VM_OP_DESTROYS,
	  .lock = VM_LOCK_VM,
	  .run = op_delete,
	  .recover = recover },
	{ .name = "delete.plan",
	  .args = VM_ARGS(VM_TARGET, VM_ARG("vms", VM_ARG_NAMES, 0)),
	  .flags = VM_OP_API | VM_OP_CONFINED | VM_OP_ADMIN | VM_OP_UNHURRIED,
	  .run = op_plan },
};
VM_REGISTER(operations)
