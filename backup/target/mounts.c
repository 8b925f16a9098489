/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * This host's mounts of shares.  They outlive the daemon, so BACKUP_SHARE_ROOT/.NAME records the "revision" of the
 * settings that NAME is mounted with, or the "error" of the last attempt.
 */
#include <mntent.h>
#include <pthread.h>
#include <stdio.h>
#include <sys/mount.h>

#include "backup/target/target.h"

#define RETRY_S 10u

static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
static pthread_cond_t released = PTHREAD_COND_INITIALIZER;
static json_t *claimed; /* the names of the mount points that a thread is changing */
static const struct vm_env *host_env;

static bool claim(const char *name, bool wait)
{
	bool is_free;

	pthread_mutex_lock(&mutex);
	claimed = claimed ?: json_object();
	while (wait && js_flag(claimed, name))
		pthread_cond_wait(&released, &mutex);
	is_free = !js_flag(claimed, name);
	js_bool(claimed, name, true);
	pthread_mutex_unlock(&mutex);
	return is_free;
}

static void release(const char *name)
{
	pthread_mutex_lock(&mutex);
	json_object_del(claimed, name);
	pthread_cond_broadcast(&released);
	pthread_mutex_unlock(&mutex);
}

static char *mount_point(char path[PATH_MAX], const char *name)
{
	return path_format(path, BACKUP_SHARE_ROOT "/%s", name);
}

static char *record_path(char path[PATH_MAX], const char *name)
{
	return path_format(path, BACKUP_SHARE_ROOT "/.%s", name);
}

static json_t *read_record(const char *name)
{
	char path[PATH_MAX];
	json_t *record = NULL;

	(void)vm_json_read(record_path(path, name), BACKUP_VERSION, &record, NULL);
	return record;
}

/* A second daemon with another state directory must leave the mounts of the first alone. */
static bool is_own(const char *name)
{
	json_auto_t *record = read_record(name);

	return js_is(record, "owner", host_env->state_dir);
}

const char *backup_mounts_name(const char *path)
{
	const char *rest = path_below(path, BACKUP_SHARE_ROOT);

	return rest && *rest && rest[1] && rest[1] != '.' && !strchr(rest + 1, '/') ? rest + 1 : NULL;
}

static bool is_mounted(const char *name)
{
	FILE *table = setmntent("/proc/self/mounts", "re");
	char line[3 * PATH_MAX], path[PATH_MAX];
	struct mntent entry;
	bool found = false;

	if (!table)
		return false;
	mount_point(path, name);
	while (!found && getmntent_r(table, &entry, line, sizeof(line)))
		found = strcmp(entry.mnt_dir, path) == 0;
	endmntent(table);
	return found;
}

int backup_mounts_check(const char *name, struct err *err)
{
	json_auto_t *record = read_record(name);

	if (is_mounted(name))
		return 0;
	return err_set(err, ERR_GONE, "the backup target \"%s\" is not mounted: %s", name,
		       js_string(record, "error") ?: "the host has not connected to it yet; try again");
}

static int attach(const char *name, const struct backup_target *target, struct err *err)
{
	json_auto_t *record = json_pack("{s:i, s:s}", "version", BACKUP_VERSION, "owner", host_env->state_dir);
	char path[PATH_MAX];
	int r = vm_make_private_dir(BACKUP_SHARE_ROOT, err);

	if (!r && !is_own(name))
		r = vm_json_write(record_path(path, name), record, err);
	if (!r)
		r = vm_make_private_dir(mount_point(path, name), err);
	if (!r)
		r = backup_share_mount(target, path, err);
	if (r)
		js_str(record, "error", err->msg);
	else
		js_u64(record, "revision", target->revision);
	(void)vm_json_write(record_path(path, name), record, NULL);
	return r;
}

/* A backup or an instant restore that has files open keeps its mount. */
static int detach(const char *name, struct err *err)
{
	char path[PATH_MAX];

	mount_point(path, name);
	if (is_mounted(name) && umount2(path, UMOUNT_NOFOLLOW))
		return err_sys(err, errno, "the former share of \"%s\" stays mounted until it is idle", name);
	(void)rmdir(path);
	(void)unlink(record_path(path, name));
	return 0;
}

static bool is_current(const char *name, const struct backup_target *target)
{
	json_auto_t *record = read_record(name);

	return backup_is_share(target) && js_number(record, "revision") == target->revision && is_mounted(name);
}

static int update_claimed(const struct vm_env *env, const char *name, struct err *err)
{
	CODEC_AUTO struct backup_target target = { 0 };
	int r = 0;

	vm_settings_get(env, &backup_target_section, name, &target);
	if (!backup_is_share(&target))
		return detach(name, err);
	if (is_current(name, &target))
		return 0;
	if (is_mounted(name))
		r = detach(name, err);
	if (r)
		return r;
	return attach(name, &target, err);
}

int backup_mounts_update(const struct vm_env *env, const char *name, struct err *err)
{
	int r;

	claim(name, true);
	r = update_claimed(env, name, err);
	release(name);
	return r;
}

/* No target has such a name, so the thread removes a mount that is left over. */
int backup_mounts_try(struct vm_call *c, struct backup_target *target,
		      int (*use)(struct vm_call *c, const char *path, struct backup_target *target))
{
	char name[PATH_MAX], path[PATH_MAX];
	int r;

	path_format(name, "%s@%llu", target->name, (unsigned long long)clock_boot_ns());
	claim(name, true);
	r = attach(name, target, c->err);
	if (!r)
		r = use(c, mount_point(path, name), target);
	(void)detach(name, NULL);
	release(name);
	return r;
}

/* ---- in the background, with a thread for each share so that one server does not delay another ---- */

static int run_update(void *name, struct err *err)
{
	return update_claimed(host_env, json_string_value(name), err);
}

static void end_update(void *name)
{
	release(json_string_value(name));
	json_decref(name);
}

static void start_update(const char *name)
{
	if (claim(name, false))
		(void)vm_job_start(host_env, run_update, end_update, json_string_nocheck(name), NULL, NULL);
}

static void *keep_shares(void *unused)
{
	for (;; sleep(RETRY_S)) {
		VM_SETTINGS_AUTO struct vm_settings targets = vm_settings_read(host_env, &backup_target_section);
		CODEC_AUTO struct backup_target target = { 0 };
		json_auto_t *present = list_directory(BACKUP_SHARE_ROOT);

		while (vm_settings_next(&targets, &target))
			if (backup_is_share(&target) && !is_current(target.name, &target))
				start_update(target.name);
		for (size_t i = 0; i < json_array_size(present); i++) {
			const char *name = json_string_value(json_array_get(present, i));

			vm_settings_get(host_env, &backup_target_section, name, &target);
			if (*name != '.' && !backup_is_share(&target) && is_own(name))
				start_update(name);
		}
	}
	return unused;
}

int backup_mounts_start(const struct vm_env *env, struct err *err)
{
	host_env = env;
	return thread_start(keep_shares, NULL, err);
}

static int op_problems(struct vm_call *c)
{
	VM_SETTINGS_AUTO struct vm_settings targets = vm_settings_read(c->env, &backup_target_section);
	CODEC_AUTO struct backup_target target = { 0 };
	json_t *problems = js_obj(c->result, "problems");
	struct err err;

	while (vm_settings_next(&targets, &target))
		if (backup_is_share(&target) && backup_mounts_check(target.name, &err))
			js_str(problems, target.name, err.msg);
	return 0;
}

static const struct vm_op operations[] = {
	{ .name = "peer.backup-mounts", .run = op_problems },
};
VM_REGISTER(operations)
