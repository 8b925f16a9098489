/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Files on datastores: list, create directories, delete, move and copy. */
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/partial_file.h"
#include "hostd/private.h"

/* Refuses a datastore's root, and files that are in use.  Fills @paths with what is at and below @path. */
static int check_change(struct vm_call *c, const char *path, enum vm_file_change change, json_t *paths)
{
	char real[PATH_MAX], dir[PATH_MAX];
	MEM_AUTO char *parent = path_dirname(path);
	int r;

	if (mnt_point_name(path, real))
		return err_set(c->err, ERR_REFUSED, "%s is the root of a datastore; name a file or directory on it",
			       path);
	if (!parent || !realpath(parent, dir))
		return err_sys(c->err, errno, "%s", path);
	r = vm_paths_collect(paths, path_format(real, "%s/%s", dir, path_basename(path)), c->err);
	if (r)
		return r;
	return vm_files_check_unused(c, paths, change);
}

static int check_replaceable(struct vm_call *c, const char *path)
{
	json_auto_t *paths = json_object();

	return access(path, F_OK) ? 0 : check_change(c, path, VM_FILES_REPLACE, paths);
}

static int op_check_replaceable(struct vm_call *c)
{
	return check_replaceable(c, js_string(c->args, "path"));
}

/* Returns in "path" where it leads. */
static int op_resolve(struct vm_call *c)
{
	char real[PATH_MAX];

	if (path_resolve_existing(js_string(c->args, "path"), real))
		json_object_set_new(c->result, "path", js_utf8(real));
	return 0;
}

static int op_list_files(struct vm_call *c)
{
	const char *dir = js_string(c->args, "path");
	json_t *list = js_arr(c->result, "files"), *name, *file;
	json_auto_t *names = list_directory(dir);
	char path[PATH_MAX];
	struct stat st;
	size_t i;

	if (!names)
		return err_sys(c->err, errno, "cannot list %s", dir);
	json_array_foreach(names, i, name) {
		if (lstat(path_format(path, "%s/%s", dir, json_string_value(name)), &st))
			continue;
		file = js_add(list);
		js_str(file, "name", json_string_value(name));
		js_str(file, "type", S_ISDIR(st.st_mode) ? "directory" : S_ISLNK(st.st_mode) ? "symlink" : "file");
		js_u64(file, "bytes", (uint64_t)st.st_size);
		js_u64(file, "allocated_bytes", (uint64_t)st.st_blocks * 512);
		js_u64(file, "modified", (uint64_t)st.st_mtime);
	}
	return 0;
}

static int op_mkdir(struct vm_call *c)
{
	const char *path = js_string(c->args, "path");
	char parent[PATH_MAX];

	for (const char *p = path; js_flag(c->args, "parents") && *p; p++)
		if (*p == '/')
			(void)mkdir(path_format(parent, "%.*s", (int)(p - path), path), 0755);
	return mkdir(path, 0755) ? err_sys(c->err, errno, "cannot create %s", path) : hv_sync_parent(path, c->err);
}

/* Keeps the VMs among some files from starting and from being changed. */
struct held_vms {
	struct {
		struct snap_vm_lock *changes;
		struct hv_lock *power;
	} *vm;
	size_t n;
};

static void release_vms(struct held_vms *held)
{
	while (held->n--) {
		hv_lock_release(held->vm[held->n].power);
		snap_vm_unlock(held->vm[held->n].changes);
	}
	mem_free(held->vm);
	*held = (struct held_vms){ 0 };
}

static int hold_vms(struct vm_call *c, json_t *paths, struct held_vms *held)
{
	const char *path;
	json_t *unused;
	struct stat st;
	int r = 0;

	held->vm = mem_calloc(json_object_size(paths) + 1, sizeof(*held->vm));
	if (!held->vm)
		return err_set(c->err, ERR_NOMEM, "locks");
	json_object_foreach(paths, path, unused) {
		if (r || !vm_is_config(path) || lstat(path, &st) || !S_ISREG(st.st_mode))
			continue;
		held->n++;
		r = snap_vm_lock(c->store, path, c->op->name, NULL, &held->vm[held->n - 1].changes, c->err);
		if (!r)
			r = hv_lock_take(path, &held->vm[held->n - 1].power, c->err);
		/* The lock directory of VMware Workstation goes with the rest, and a full datastore needs deletions. */
		r = r == -EBUSY ? r : 0;
	}
	return r;
}

static int remove_paths(struct vm_call *c, json_t *paths, bool configs, size_t *removed)
{
	const char *path;
	json_t *unused;

	json_object_foreach(paths, path, unused) {
		if (configs && !vm_is_config(path))
			continue;
		if (!(configs ? unlink : remove)(path))
			++*removed;
		else if (errno != ENOENT && errno != EISDIR)
			return *removed ? err_sys(c->err, errno, "%zu files were deleted, but not %s", *removed, path)
					: err_sys(c->err, errno, "cannot delete %s", path);
	}
	return 0;
}

/* Without its .vmx, no VM can start on what remains. */
static int op_delete_file(struct vm_call *c)
{
	const char *path = js_string(c->args, "path");
	json_auto_t *paths = json_object();
	struct held_vms held = { 0 };
	size_t removed = 0;
	int r = check_change(c, path, VM_FILES_REMOVE, paths);

	if (!r)
		r = hold_vms(c, paths, &held);
	if (!r)
		r = remove_paths(c, paths, true, &removed);
	release_vms(&held);
	if (!r)
		r = remove_paths(c, paths, false, &removed);
	if (!r)
		r = hv_sync_parent(path, c->err);
	return r;
}

static int check_destination(struct vm_call *c, const char *to)
{
	if (!js_flag(c->args, "replace") && !access(to, F_OK))
		return err_set(c->err, ERR_EXISTS, "%s exists; choose another name", to);
	return check_replaceable(c, to);
}

static int copy_tree(struct vm_call *c, const char *from, const char *to)
{
	json_auto_t *names = list_directory(from);
	char source[PATH_MAX], target[PATH_MAX];
	int r = names ? 0 : err_sys(c->err, errno, "cannot read %s", from);
	struct stat st;
	json_t *name;
	size_t i;

	json_array_foreach(names, i, name) {
		if (r || str_ends_nocase(json_string_value(name), ".lck"))
			continue;
		path_format(target, "%s/%s", to, json_string_value(name));
		if (lstat(path_format(source, "%s/%s", from, json_string_value(name)), &st) || !S_ISDIR(st.st_mode))
			r = copy_file(source, target, c->progress, c->err);
		else if (mkdir(target, st.st_mode & 0777))
			r = err_sys(c->err, errno, "cannot create %s", target);
		else {
			r = hv_sync_parent(target, c->err);
			if (!r)
				r = copy_tree(c, source, target);
		}
	}
	return r;
}

/* The copy gets its name when it is complete.  The VMs in the directory must be off, and stay off meanwhile. */
static int copy_directory(struct vm_call *c, const char *path, const char *to)
{
	json_auto_t *paths = json_object(), *copied = json_object();
	char partial[PATH_MAX], real[PATH_MAX], below[PATH_MAX];
	struct held_vms held = { 0 };
	struct vm_call quiet = *c;
	size_t removed = 0;
	int r;

	if (!access(to, F_OK))
		return err_set(c->err, ERR_EXISTS, "%s exists, and a directory is not replaced; choose another name",
			       to);
	if (realpath(path, real) && path_resolve_existing(to, below) && path_below(below, real))
		return err_set(c->err, ERR_INVALID, "cannot copy %s into itself", path);
	if (!access(path_format(partial, "%s.partial", to), F_OK))
		return err_set(c->err, ERR_EXISTS, "another copy runs or was interrupted; wait for it, or delete %s",
			       partial);
	if (mkdir(partial, 0755))
		return err_sys(c->err, errno, "cannot create %s", partial);
	r = vm_paths_collect(paths, path, c->err);
	if (!r)
		r = hold_vms(c, paths, &held);
	if (!r)
		r = copy_tree(c, path, partial);
	release_vms(&held);
	if (!r && partial_file_publish(partial, to))
		r = err_sys(c->err, errno, "cannot rename %s", partial);
	quiet.err = NULL;
	if (r && !vm_paths_collect(copied, partial, NULL))
		(void)remove_paths(&quiet, copied, false, &removed);
	if (r)
		return r;
	return hv_sync_parent(to, c->err);
}

static int op_copy_file(struct vm_call *c)
{
	const char *path = js_string(c->args, "path"), *to = js_string(c->args, "to");
	struct stat st;
	int r;

	if (stat(path, &st) || S_ISREG(st.st_mode)) {
		r = check_destination(c, to);
		if (r)
			return r;
		return copy_file(path, to, c->progress, c->err);
	}
	return S_ISDIR(st.st_mode) ? copy_directory(c, path, to)
				   : err_set(c->err, ERR_INVALID, "cannot copy %s: it is a special file", path);
}

static int op_move_file(struct vm_call *c)
{
	const char *path = js_string(c->args, "path"), *to = js_string(c->args, "to");
	json_auto_t *paths = json_object();
	int r = check_change(c, path, VM_FILES_MOVE, paths);

	if (!r)
		r = check_destination(c, to);
	if (r)
		return r;
	r = js_flag(c->args, "replace") ? rename(path, to) : partial_file_publish(path, to);
	if (!r)
		return hv_sync_parent(to, c->err);
	if (errno != EXDEV)
		return err_sys(c->err, errno, "cannot move %s to %s", path, to);
	r = op_copy_file(c);
	if (r)
		return r;
	return op_delete_file(c);
}

#define CHANGE (VM_OP_CHANGES | VM_OP_API)
#define READ(name) VM_ARG(name, VM_ARG_PATH, VM_ARG_REQUIRED)
#define WRITTEN(name) VM_ARG(name, VM_ARG_PATH, VM_ARG_REQUIRED | VM_ARG_WRITTEN)
#define REPLACE VM_ARG("replace", VM_ARG_FLAG, 0)

static const struct vm_op operations[] = {
	{ .name = "file.list", .args = VM_ARGS(READ("path")), .flags = VM_OP_API, .run = op_list_files },
	{ .name = "file.mkdir",
	  .args = VM_ARGS(WRITTEN("path"), VM_ARG("parents", VM_ARG_FLAG, 0)),
	  .flags = CHANGE,
	  .run = op_mkdir },
	{ .name = "file.delete", .args = VM_ARGS(WRITTEN("path")), .flags = CHANGE, .run = op_delete_file },
	{ .name = "file.move",
	  .args = VM_ARGS(WRITTEN("path"), WRITTEN("to"), REPLACE),
	  .flags = CHANGE,
	  .run = op_move_file },
	{ .name = "file.copy",
	  .args = VM_ARGS(READ("path"), WRITTEN("to"), REPLACE),
	  .flags = CHANGE,
	  .run = op_copy_file },
	/* For the broker. */
	{ .name = "file.replaceable", .args = VM_ARGS(WRITTEN("path")), .run = op_check_replaceable },
	{ .name = "file.resolve", .args = VM_ARGS(READ("path")), .run = op_resolve },
};
VM_REGISTER(operations)
