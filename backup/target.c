/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The target directory of a job.  A marker with a random ID shows that it is mounted, and the same on each host. */
#include <mntent.h>
#include <stdio.h>
#include <sys/stat.h>

#include "backup/private.h"

#define MARKER ".lunette-backup-target"

static bool is_at_or_below(const char *path, const char *dir)
{
	return strcmp(dir, "/") != 0 && (strcmp(path, dir) == 0 || path_below(path, dir));
}

/* The deepest mount point in @table that holds @path; "" for the root. */
static char *mount_above(const char *table, const char *path, char found[PATH_MAX])
{
	FILE *f = setmntent(table, "re");
	struct mntent entry;
	char line[3 * PATH_MAX];

	*found = '\0';
	while (f && getmntent_r(f, &entry, line, sizeof(line))) {
		for (size_t n = strlen(entry.mnt_dir); n > 1 && entry.mnt_dir[n - 1] == '/';)
			entry.mnt_dir[--n] = '\0';
		if (*entry.mnt_dir == '/' && is_at_or_below(path, entry.mnt_dir) &&
		    strlen(entry.mnt_dir) > strlen(found))
			path_format(found, "%s", entry.mnt_dir);
	}
	if (f)
		endmntent(f);
	return found;
}

static int check_mounted(struct vm_call *c, const char *target)
{
	char listed[PATH_MAX], mounted[PATH_MAX];

	mount_above("/proc/self/mounts", target, mounted);
	if (strlen(mount_above("/etc/fstab", target, listed)) > strlen(mounted))
		return err_set(c->err, ERR_REFUSED,
			       "cannot back up to %s: %s is in /etc/fstab, but is not mounted; mount it", target,
			       listed);
	if (*mounted || js_flag(c->args, "local"))
		return 0;
	if (is_at_or_below(target, "/mnt") || is_at_or_below(target, "/media") || is_at_or_below(target, "/vmfs"))
		return err_set(c->err, ERR_REFUSED,
			       "cannot back up to %s: no filesystem is mounted there; mount one; "
			       "to use the system disk, give --local",
			       target);
	vm_warn(c, "%s is on the host's system disk, which the backups can fill", target);
	return 0;
}

static int read_marker(const char *target, json_t **marker, struct err *err)
{
	char path[PATH_MAX];

	return vm_json_read(path_format(path, "%s/" MARKER, target), BACKUP_VERSION, marker, err);
}

static int mark(const char *target, json_t **marker, struct err *err)
{
	LOCK_AUTO struct hv_lock *lock = NULL;
	char path[PATH_MAX], uuid[48], mac[18];
	int r = read_marker(target, marker, err);

	if (r != -ENOENT)
		return r;
	r = hv_lock_take(path_format(path, "%s/" MARKER, target), &lock, err);
	if (!r)
		r = read_marker(target, marker, err);
	if (r != -ENOENT || (r = hv_new_identity(uuid, mac, err)) != 0)
		return r;
	*marker = json_pack("{s:i, s:s}", "version", BACKUP_VERSION, "id", uuid);
	return vm_json_write(path, *marker, err);
}

/* Also resolves a datastore's name.  The last component of the path is created if it is missing. */
static int resolve(struct vm_call *c, const char *given, char target[PATH_MAX])
{
	int r = vm_datastore_require(c->env, given, c->err);

	if (!r && *given == '/' && path_resolve_existing(given, target)) {
		r = check_mounted(c, target);
		if (!r)
			r = hostd_check_writable(hostd_of(c), target, c->err);
		if (!r && mkdir(target, 0700) && errno != EEXIST)
			r = err_sys(c->err, errno, "cannot create %s", target);
	}
	if (!r)
		r = vm_resolve_dir(c, given, target);
	if (!r)
		r = hostd_check_writable(hostd_of(c), target, c->err);
	return r;
}

static void ask_other_hosts(struct vm_call *c, json_t *job)
{
	json_auto_t *calls = peer_ask_all("peer.backup-target", json_pack("{s:O}", "job", job));
	json_t *call;
	size_t i;

	json_array_foreach(calls, i, call)
		if (!json_object_get(call, "result"))
			vm_warn(c, "host %s does not have %s, so its backups will fail; mount the same storage there",
				js_string(call, "host"), js_string(job, "target"));
}

int backup_target_prepare(struct vm_call *c, json_t *job)
{
	json_auto_t *marker = NULL;
	char target[PATH_MAX];
	int r = resolve(c, js_string(job, "target"), target);

	if (!r)
		r = mark(target, &marker, c->err);
	if (r)
		return r;
	js_str(job, "target", target);
	js_str(job, "target_id", js_string(marker, "id") ?: "");
	ask_other_hosts(c, job);
	return 0;
}

int backup_target_open(const struct vm_env *env, const json_t *job, char dir[PATH_MAX], struct err *err)
{
	const char *target = js_string(job, "target") ?: "";
	json_auto_t *marker = NULL;
	int r = vm_datastore_require(env, target, err);

	if (!r)
		r = vm_job_needs_datastore(target, err);
	if (!r)
		r = read_marker(target, &marker, err);
	if (r == -ENOENT || (!r && !js_is(job, "target_id", js_string(marker, "id") ?: "")))
		r = err_set(err, ERR_GONE,
			    "the backup target %s is not mounted on this host, or holds other storage; "
			    "mount it, or set the job's target again",
			    target);
	path_format(dir, "%s/%s", target, js_string(job, "name"));
	return r;
}

static int op_check(struct vm_call *c)
{
	char dir[PATH_MAX];

	return backup_target_open(c->env, json_object_get(c->args, "job"), dir, c->err);
}

static const struct vm_op operations[] = {
	{ .name = "peer.backup-target",
	  .args = VM_ARGS(VM_ARG("job", VM_ARG_OBJECT, VM_ARG_REQUIRED)),
	  .run = op_check },
};
VM_REGISTER(operations)
