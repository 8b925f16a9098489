/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Decides which users keep a file from being replaced or removed. */
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "vmops/private.h"

#define MAX_DEPTH 64u
#define CLOSE_ATTEMPTS 10u
#define CLOSE_PAUSE_US 100000u

static bool is_open(const char *path)
{
	FD_AUTO int fd = open(path, O_WRONLY | O_NONBLOCK | O_NOFOLLOW | O_CLOEXEC);
	struct flock lock = { .l_type = F_WRLCK, .l_whence = SEEK_SET };

	return fd < 0 ? errno == EBUSY : !fcntl(fd, F_OFD_GETLK, &lock) && lock.l_type != F_UNLCK;
}

/* After any change of a VM, the inventory of each host reads its descriptors.  Such a reader is no reason to refuse. */
int vm_file_check_closed(const char *path, struct err *err)
{
	for (unsigned attempt = 1; is_open(path); attempt++) {
		if (attempt == CLOSE_ATTEMPTS)
			return err_set(err, ERR_BUSY, "%s is in use by a VM or another program; end that first", path);
		usleep(CLOSE_PAUSE_US);
	}
	return 0;
}

struct request {
	json_t *paths;
	enum vm_file_change change;
};

static bool is_obstacle(const struct vm_user *user, const void *ctx)
{
	const struct request *request = ctx;

	if (!user->vmx || user->running)
		return true;
	if (user->dispensable)
		return false;
	if (user->registered)
		return true;
	if (user->medium || json_object_get(request->paths, user->vmx))
		return false;
	return request->change != VM_FILES_REPLACE || user->borrowed || !same_directory(user->path, user->vmx);
}

int vm_files_check_unused(struct vm_call *c, json_t *paths, enum vm_file_change change)
{
	static const char *const verbs[] = { [VM_FILES_REPLACE] = "replace",
					     [VM_FILES_REMOVE] = "remove",
					     [VM_FILES_MOVE] = "move" };
	const struct vm_thing thing = { .kind = VM_THING_FILES, .paths = paths };
	VM_USERS_AUTO struct vm_users users = { 0 };
	int r = vm_users_find(c, &thing, &users);
	const char *path;
	json_t *unused;

	if (r)
		return r;
	vm_users_filter(&users, is_obstacle, &(struct request){ paths, change });
	if (users.n)
		return vm_users_refuse(c, &users, "cannot %s %s", verbs[change], users.user[0].path);
	json_object_foreach(paths, path, unused)
		if (!r)
			r = vm_file_check_closed(path, c->err);
	return r;
}

static bool would_lose_file(const struct vm_user *user, const void *unused)
{
	(void)unused;
	return !user->borrowed && (!user->vmx || vm_is_config(user->vmx));
}

int vm_files_check_unshared(struct vm_call *c, json_t *paths, const char *what)
{
	const struct vm_thing thing = { .kind = VM_THING_FILES, .paths = paths };
	VM_USERS_AUTO struct vm_users users = { 0 };
	const int r = json_object_size(paths) ? vm_users_find(c, &thing, &users) : 0;

	vm_users_filter(&users, would_lose_file, NULL);
	if (r || !users.n)
		return r;
	return vm_users_refuse(c, &users, "%s %s", what, users.user[0].path);
}

static bool has_other_vm(const char *vmx)
{
	char path[PATH_MAX];
	json_auto_t *names = list_directory(path_beside(path, vmx, "."));
	json_t *name;
	size_t i;

	json_array_foreach(names, i, name)
		if (!str_equal(json_string_value(name), path_basename(vmx)) &&
		    vm_is_config(path_beside(path, vmx, json_string_value(name))))
			return true;
	return false;
}

/* The search reads the index of every datastore, whose cost grows with the number of VMs.  A registered VM needs it
 * only if a disk is outside its directory, or another VM is known to reach into that. */
static bool may_be_shared(struct vm_call *c, json_t *paths)
{
	VM_REGISTRY_AUTO struct vm_registry *registry = vm_registry_get(c->env);
	const char *path;
	json_t *unused;

	json_object_foreach(paths, path, unused)
		if (!same_directory(path, c->vmx))
			return true;
	return !vm_registry_at(registry, c->vmx) || has_other_vm(c->vmx) || vm_uses_have_attached(c->env, paths);
}

static bool would_lose_disk(const struct vm_user *user, const void *unused)
{
	return user->vmx && would_lose_file(user, unused);
}

int vm_disks_check_snapshot(struct vm_call *c, json_t *paths)
{
	const struct vm_thing thing = { .kind = VM_THING_FILES, .paths = paths };
	VM_USERS_AUTO struct vm_users users = { 0 };
	const int r = json_object_size(paths) && may_be_shared(c, paths) ? vm_users_find(c, &thing, &users) : 0;
	char names[ERR_MSG_MAX / 3];

	vm_users_filter(&users, would_lose_disk, NULL);
	if (r || !users.n)
		return r;
	return err_set(c->err, ERR_REFUSED,
		       "cannot take a snapshot of %s: it is in use by %s, which could no longer start; "
		       "remove the disk from one of the VMs, or make it independent in this one",
		       users.user[0].path, vm_users_text(&users, names, sizeof(names)));
}

static int collect(json_t *paths, const char *path, unsigned depth, struct err *err)
{
	json_auto_t *names = NULL;
	char child[PATH_MAX];
	struct stat st;
	json_t *name;
	int r = 0;
	size_t i;

	if (depth > MAX_DEPTH)
		return err_set(err, ERR_RANGE, "%s: directories are nested more than %u deep", path, MAX_DEPTH);
	if (lstat(path, &st) || (S_ISDIR(st.st_mode) && !(names = list_directory(path))))
		return err_sys(err, errno, "%s", path);
	json_array_foreach(names, i, name) {
		if (!r)
			r = collect(paths, path_format(child, "%s/%s", path, json_string_value(name)), depth + 1, err);
	}
	json_object_set_nocheck(paths, path, json_null());
	return r;
}

int vm_paths_collect(json_t *paths, const char *path, struct err *err)
{
	return collect(paths, path, 0, err);
}
