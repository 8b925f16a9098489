/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The settings of this host: inventory, networks and datastores.  They work without the host daemon. */
#include <fcntl.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include "vmops/private.h"

#define STATE_VERSION 1

int vm_make_private_dir(const char *path, struct err *err)
{
	char parent[PATH_MAX];

	for (const char *slash = path; *slash && (slash = strchr(slash + 1, '/')) != NULL && slash[1];)
		(void)mkdir(path_format(parent, "%.*s", (int)(slash - path), path), 0755);
	return mkdir(path, 0700) && errno != EEXIST ? err_sys(err, errno, "cannot create %s", path) : 0;
}

int host_state_read(const struct vm_env *env, json_t **out, struct err *err)
{
	static const char *const sections[] = { "vms", "networks", "datastores" };
	json_auto_t *state = NULL;
	const int r = env->state_dir ? vm_state_file_read(env, VM_HOST_FILE, STATE_VERSION, &state, err) : -ENOENT;

	if (r && r != -ENOENT)
		return r;
	if (r)
		state = json_pack("{s:i}", "version", STATE_VERSION);
	for (size_t i = 0; i < ARRAY_LEN(sections); i++)
		if (!json_is_object(json_object_get(state, sections[i]) ?: js_obj(state, sections[i])))
			return err_set(err, ERR_CORRUPT,
				       "cannot read %s/%s: \"%s\" is not an object; correct or restore the file",
				       env->state_dir, VM_HOST_FILE, sections[i]);
	vm_uid_complete(json_object_get(state, "vms"), NULL);
	*out = json_incref(state);
	return 0;
}

static bool is_same_version(const struct stat *a, const struct stat *b)
{
	return a->st_dev == b->st_dev && a->st_ino == b->st_ino && a->st_size == b->st_size &&
	       a->st_ctim.tv_sec == b->st_ctim.tv_sec && a->st_ctim.tv_nsec == b->st_ctim.tv_nsec;
}

/* The file that was parsed stays open, so that its replacement cannot get its inode number. */
json_t *host_state_current(const struct vm_env *env)
{
	static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
	static json_t *state;
	static struct stat parsed;
	static int kept = -1;
	FD_AUTO int fd = env->state_dir ? vm_state_file_open(env, VM_HOST_FILE) : -1;
	struct stat now;
	json_t *current;

	if (fd < 0 || fstat(fd, &now))
		return NULL;
	pthread_mutex_lock(&mutex);
	if (!state || !is_same_version(&now, &parsed)) {
		json_decref(state);
		state = NULL;
		(void)host_state_read(env, &state, NULL);
		parsed = now;
		fd_close(&kept);
		kept = fd;
		fd = -1;
	}
	current = json_incref(state);
	pthread_mutex_unlock(&mutex);
	return current;
}

json_t *host_state_member(const struct vm_env *env, const char *key)
{
	json_auto_t *state = host_state_current(env);

	return json_copy(json_object_get(state, key));
}

int host_state_edit(struct vm_call *c, int (*edit)(struct vm_call *c, json_t *state))
{
	json_auto_t *state = NULL;
	FD_AUTO int lock = -1;
	int r = vm_make_private_dir(c->env->state_dir, c->err);

	if (r)
		return r;
	lock = open(c->env->state_dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	if (lock < 0 || flock(lock, LOCK_EX))
		return err_sys(c->err, errno, "cannot lock %s", c->env->state_dir);
	r = host_state_read(c->env, &state, c->err);
	if (!r)
		r = edit(c, state);
	if (!r)
		r = vm_state_file_write(c->env, VM_HOST_FILE, state, c->err);
	if (!r && c->result && vm_state_file_is_unsaved(c->env, VM_HOST_FILE))
		vm_warn(c, "the host cannot save its settings; free space on its system disk before it reboots");
	return r;
}

bool vm_is_clustered(const struct vm_env *env)
{
	char path[PATH_MAX];

	return !access(path_format(path, "%s/" VM_CLUSTER_FILE, env->state_dir), F_OK);
}

static char *shutdown_marker(char path[PATH_MAX], const struct vm_env *env)
{
	return path_format(path, "%s/shutdown", env->control_dirs[0]);
}

int vm_host_set_shutdown(const struct vm_env *env, bool on, struct err *err)
{
	char path[PATH_MAX];
	int r;

	if (on) {
		r = vm_make_private_dir(env->control_dirs[0], err);
		if (r)
			return r;
		return hv_replace_file(shutdown_marker(path, env), "", 0, 0644, path, err);
	}
	return unlink(shutdown_marker(path, env)) && errno != ENOENT ? err_sys(err, errno, "cannot remove %s", path)
								     : 0;
}

bool vm_host_is_shutting_down(const struct vm_env *env)
{
	char path[PATH_MAX];

	return !access(shutdown_marker(path, env), F_OK);
}

int vm_host_check_service(const struct vm_env *env, struct err *err)
{
	json_auto_t *state = NULL;

	if (vm_host_is_shutting_down(env))
		return err_set(err, ERR_REFUSED,
			       "the host is shutting down; if it is not, use 'hv host maintenance exit'");
	if (!host_state_read(env, &state, NULL) && js_string(state, "maintenance"))
		return err_set(err, ERR_REFUSED,
			       "the host is in maintenance mode; end it with 'hv host maintenance exit'");
	return 0;
}
