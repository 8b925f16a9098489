/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "vmops/settings/private.h"

#define AMPLE_BYTES (1ull << 30)

static char *saved_path(char path[PATH_MAX], const struct vm_env *env, const char *name)
{
	return path_format(path, "%s/%s", env->state_dir, name);
}

/* The programs can spell the state directory differently. */
static char *unsaved_path(char path[PATH_MAX], const struct vm_env *env, const char *name)
{
	struct stat st = { 0 };

	(void)stat(env->state_dir, &st);
	return path_format(path, "%s/%s.%llx.unsaved", env->control_dirs[0], path_basename(name),
			   (unsigned long long)st.st_ino);
}

bool vm_state_file_is_unsaved(const struct vm_env *env, const char *name)
{
	char path[PATH_MAX];

	return !access(unsaved_path(path, env, name), F_OK);
}

int vm_state_file_open(const struct vm_env *env, const char *name)
{
	char path[PATH_MAX];
	const int fd = open(unsaved_path(path, env, name), O_RDONLY | O_CLOEXEC);

	return fd >= 0 ? fd : open(saved_path(path, env, name), O_RDONLY | O_CLOEXEC);
}

int vm_state_file_read(const struct vm_env *env, const char *name, unsigned version, json_t **content, struct err *err)
{
	char path[PATH_MAX];
	int r = -ENOENT;

	if (vm_state_file_is_unsaved(env, name))
		r = vm_json_read(unsaved_path(path, env, name), version, content, err);
	if (r == -ENOENT)
		r = vm_json_read(saved_path(path, env, name), version, content, err);
	return r;
}

int vm_state_file_write(const struct vm_env *env, const char *name, const json_t *content, struct err *err)
{
	/* The order of a cluster's hosts is that in which they have joined. */
	const size_t order = strcmp(name, VM_HOST_FILE) == 0 ? JSON_SORT_KEYS : 0;
	char saved[PATH_MAX], unsaved[PATH_MAX], *text = json_dumps(content, JSON_INDENT(1) | order);
	int r;

	saved_path(saved, env, name);
	unsaved_path(unsaved, env, name);
	if (!text)
		return err_set(err, ERR_INVALID, "cannot save %s: a name is not valid UTF-8", saved);
	r = hv_replace_file(saved, text, strlen(text), 0600, saved, err);
	if (!r)
		(void)unlink(unsaved);
	else if (r != -EACCES && vm_is_clustered(env) &&
		 !hv_replace_file(unsaved, text, strlen(text), 0600, saved, NULL))
		r = 0;
	free(text);
	return r;
}

void vm_state_file_remove(const struct vm_env *env, const char *name)
{
	char path[PATH_MAX];

	(void)unlink(saved_path(path, env, name));
	(void)unlink(unsaved_path(path, env, name));
}

bool vm_state_disk_examine(const struct vm_env *env, unsigned percent, struct vm_state_disk *disk)
{
	struct statvfs fs;

	if (statvfs(env->state_dir, &fs) || !fs.f_blocks)
		return false;
	disk->free_bytes = (uint64_t)fs.f_bavail * fs.f_frsize;
	disk->used_percent = (unsigned)((fs.f_blocks - fs.f_bavail) * 100 / fs.f_blocks);
	disk->low = disk->used_percent >= percent && disk->free_bytes < AMPLE_BYTES;
	disk->failing = !fs.f_bavail || (fs.f_files && !fs.f_ffree) || fs.f_flag & ST_RDONLY ||
			vm_state_file_is_unsaved(env, VM_HOST_FILE) || vm_state_file_is_unsaved(env, VM_CLUSTER_FILE);
	return true;
}
