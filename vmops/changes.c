/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Which VMs have changed lately, so that lists on this and other hosts read only their files again. */
#include <pthread.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/clock.h"
#include "vmops/private.h"

#define KEPT_CHANGES 32u
#define KEPT_S 10u

static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
static json_t *recent; /* the count of each change, by .vmx path, oldest first */
static uint64_t count, dropped, last_ns;

/* Other programs leave notes for the daemon: links to a .vmx, in a directory for each kind of note. */
static char *note_path(char path[PATH_MAX], const struct vm_env *env, const char *kind, const char *vmx)
{
	return path_format(path, "%s/%s/%016llx", env->control_dirs[0], kind, vm_path_hash(vmx));
}

static json_t *read_notes(const struct vm_env *env, const char *kind)
{
	char dir[PATH_MAX], path[PATH_MAX];
	json_auto_t *names = list_directory(path_format(dir, "%s/%s", env->control_dirs[0], kind));
	json_t *found = json_array(), *name;
	size_t i;

	if (!names)
		(void)mkdir(dir, 0700);
	json_array_foreach(names, i, name) {
		char vmx[PATH_MAX] = "";

		if (readlink(path_format(path, "%s/%s", dir, json_string_value(name)), vmx, sizeof(vmx) - 1) > 0)
			json_array_append_new(found, json_string(vmx));
	}
	return found;
}

void vm_note_end(const struct vm_env *env, const char *vmx, bool unreported)
{
	char path[PATH_MAX];

	note_path(path, env, "ended", vmx);
	(void)!(unreported ? symlink(vmx, path) : unlink(path));
}

json_t *vm_unreported_ends(const struct vm_env *env)
{
	return read_notes(env, "ended");
}

void vm_note_change(const struct vm_env *env, const char *vmx)
{
	char path[PATH_MAX];

	vm_cache_forget(vmx);
	if (!env->cluster) {
		(void)!symlink(vmx, note_path(path, env, "changed", vmx));
		return;
	}
	pthread_mutex_lock(&mutex);
	recent = recent ?: json_object();
	last_ns = clock_boot_ns();
	json_object_del(recent, vmx);
	js_u64(recent, vmx, ++count);
	if (json_object_size(recent) > KEPT_CHANGES) {
		dropped = (uint64_t)json_integer_value(json_object_iter_value(json_object_iter(recent)));
		json_object_del(recent, json_object_iter_key(json_object_iter(recent)));
	}
	pthread_mutex_unlock(&mutex);
}

static void collect_notes(const struct vm_env *env)
{
	json_auto_t *notes = read_notes(env, "changed");
	char path[PATH_MAX];
	json_t *vmx;
	size_t i;

	json_array_foreach(notes, i, vmx)
		if (!unlink(note_path(path, env, "changed", json_string_value(vmx))))
			vm_note_change(env, json_string_value(vmx));
}

json_t *vm_recent_changes(const struct vm_env *env)
{
	json_t *changes;

	collect_notes(env);
	pthread_mutex_lock(&mutex);
	if (clock_boot_ns() - last_ns > KEPT_S * NS_PER_S) {
		json_object_clear(recent);
		dropped = count;
	}
	changes = json_pack("{s:I, s:I, s:o*}", "count", (json_int_t)count, "dropped", (json_int_t)dropped, "vms",
			    json_deep_copy(recent));
	pthread_mutex_unlock(&mutex);
	return changes;
}

void vm_follow_changes(const json_t *before, const json_t *now)
{
	const uint64_t seen = js_number(before, "count");
	const char *vmx;
	json_t *change;

	if (js_number(now, "dropped") > seen || js_number(now, "count") < seen)
		vm_cache_expire(NULL);
	json_object_foreach(json_object_get(now, "vms"), vmx, change)
		if ((uint64_t)json_integer_value(change) > seen)
			vm_cache_expire(vmx);
}
