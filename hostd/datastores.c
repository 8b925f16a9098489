/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Datastores.  Those in the host's settings are mounted and kept mounted.  A datastore that ESXi has used is mounted
 * read-only until it is adopted, because an idle ESXi host cannot be detected.
 */
#include <mntent.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/pidfd.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "common/clock.h"
#include "config.h"
#include "hostd/private.h"

#define RETRY_S 5u
#define ANSWER_TIMEOUT_MS 3000

static bool is_at(void *wanted, const char *mountpoint)
{
	return strcmp(wanted, mountpoint) == 0;
}

/* Returns the daemon's greeting together with its health, or NULL.  *@pidfd may be NULL. */
static json_t *ask_daemon(struct hostd *h, const char *mountpoint, int *pidfd)
{
	CTL_AUTO struct ctl_client *daemon = NULL;
	json_t *health = NULL;

	for (const char *const *dir = h->env.control_dirs; *dir && !daemon; dir++)
		(void)ctl_find(*dir, is_at, (void *)mountpoint, &daemon);
	if (daemon && !ctl_call(daemon, "health", NULL, -1, NULL, &health, NULL))
		json_object_update(health, (json_t *)ctl_greeting(daemon));
	if (daemon && pidfd)
		*pidfd = ctl_pidfd(daemon);
	return health;
}

static bool needs_adoption(struct hostd *h, const json_t *daemon)
{
	json_auto_t *state = NULL;

	return js_flag(daemon, "esxi_used") && (host_state_read(&h->env, &state, NULL) ||
						!js_flag(json_object_get(state, "adopted"), js_string(daemon, "uuid")));
}

int hostd_check_writable(struct hostd *h, const char *path, struct err *err)
{
	char existing[PATH_MAX], real[PATH_MAX], mountpoint[PATH_MAX];
	json_auto_t *daemon = NULL;

	path_format(existing, "%s", path);
	while (!realpath(existing, real)) {
		if (!strrchr(existing, '/'))
			return 0;
		*strrchr(existing, '/') = '\0';
	}
	while (*real && !mnt_point_name(real, mountpoint))
		*strrchr(real, '/') = '\0';
	if (!*real)
		return 0;
	daemon = ask_daemon(h, mountpoint, NULL);
	if (!daemon)
		return err_set(err, ERR_GONE,
			       "the vmfs-fuse daemon of %s does not answer in %s; mount the datastore again",
			       mountpoint, h->env.control_dirs[0]);
	if (needs_adoption(h, daemon))
		return err_set(err, ERR_REFUSED,
			       "ESXi has used the datastore at %s; unmount it on all ESXi hosts, then allow "
			       "writing with 'hv datastore adopt %s'",
			       mountpoint, js_string(daemon, "uuid"));
	return 0;
}

/* ---- mounting ---- */

/* One thread at a time works on a datastore. */
static bool claim(struct hostd *h, const char *name, bool wait)
{
	json_t *mount;
	bool ours;

	pthread_mutex_lock(&h->mutex);
	mount = json_object_get(h->mounts, name) ?: js_obj(h->mounts, name);
	while (wait && js_flag(mount, "busy"))
		pthread_cond_wait(&h->changed, &h->mutex);
	ours = wait || (!js_flag(mount, "busy") && js_number(mount, "retry_at") <= clock_boot_ns());
	if (ours)
		js_bool(mount, "busy", true);
	pthread_mutex_unlock(&h->mutex);
	return ours;
}

/* @problem (may be NULL) is why mounting failed.  It is reported once. */
static void release(struct hostd *h, const char *name, const char *problem)
{
	json_t *mount;
	bool is_new;

	pthread_mutex_lock(&h->mutex);
	mount = json_object_get(h->mounts, name);
	is_new = problem && !js_string(mount, "error");
	json_object_clear(mount);
	if (problem) {
		json_object_set_new(mount, "error", js_utf8(problem));
		js_u64(mount, "retry_at", clock_boot_ns() + RETRY_S * NS_PER_S);
	}
	pthread_cond_broadcast(&h->changed);
	pthread_mutex_unlock(&h->mutex);
	if (is_new)
		hostd_event(h, "datastore.failed", name, "%s", problem);
}

/* @mode is appended to the entry's mount options. */
static int run_daemon(struct hostd *h, const json_t *entry, const char *mode, struct err *err)
{
	MEM_AUTO char *program = proc_find_helper("vmfs-fuse", LUNETTE_BINDIR);
	const char *mountpoint = js_string(entry, "mountpoint") ?: "", *extra = js_string(entry, "options") ?: "nodev";
	char options[PATH_MAX];
	const char *const argv[] = { program ?: "vmfs-fuse",
				     "--control-dir",
				     h->env.control_dirs[0],
				     "-o",
				     path_format(options, "%s%s", extra, mode),
				     "--",
				     js_string(entry, "device") ?: "",
				     mountpoint,
				     NULL };

	return vm_make_private_dir(mountpoint, err) ?: proc_run(argv, NULL, 0, err);
}

static int unmount(struct hostd *h, const json_t *entry, struct err *err)
{
	char mountpoint[PATH_MAX];
	json_auto_t *daemon = NULL;

	if (!mnt_point_name(js_string(entry, "mountpoint") ?: "", mountpoint))
		return 0;
	daemon = ask_daemon(h, mountpoint, NULL);
	if (js_number(daemon, "exports"))
		return err_set(err, ERR_BUSY, "cannot unmount %s: its disks are in use; stop the VMs first",
			       mountpoint);
	return mnt_unmount(mountpoint, false, h->env.control_dirs, err);
}

/* Looks at the volume through a read-only mount first.  Sets the entry's "uuid" and "esxi_used". */
static int probe(struct hostd *h, json_t *entry, struct err *err)
{
	json_auto_t *daemon = NULL;
	int r = run_daemon(h, entry, ",ro", err);

	if (r)
		return r;
	daemon = ask_daemon(h, js_string(entry, "mountpoint"), NULL);
	json_object_set(entry, "uuid", json_object_get(daemon, "uuid"));
	js_bool(entry, "esxi_used", !daemon || js_flag(daemon, "esxi_used"));
	return unmount(h, entry, err);
}

static bool has_ro_option(const json_t *entry)
{
	char options[PATH_MAX];

	path_format(options, "%s", js_string(entry, "options") ?: "");
	return hasmntopt(&(struct mntent){ .mnt_opts = options }, "ro");
}

/* Without "rw", vmfs-fuse leaves the LUN untouched until the first write, but may fall back to read-only.  With it,
 * vmfs-fuse fails and gives the cause. */
static int remount_writable(struct hostd *h, const json_t *entry, struct err *err)
{
	const int r = unmount(h, entry, err) ?: run_daemon(h, entry, ",rw", err);

	if (r)
		err_wrap(err, "cannot mount the datastore for writing (to read it, add it with -o ro)");
	return r;
}

/* Device names can change, so the volume must be the one that was added. */
static int mount_datastore(struct hostd *h, const char *name, const json_t *entry, struct err *err)
{
	const bool read_only = needs_adoption(h, entry);
	json_auto_t *daemon = NULL;
	int r = run_daemon(h, entry, read_only ? ",ro" : "", err);

	if (r)
		return r;
	daemon = ask_daemon(h, js_string(entry, "mountpoint"), NULL);
	if (daemon && !js_is(entry, "uuid", js_string(daemon, "uuid") ?: "")) {
		(void)unmount(h, entry, err);
		return err_set(
			err, ERR_REFUSED,
			"the device of datastore %s now holds another volume; remove the datastore and add it again",
			name);
	}
	if (js_flag(daemon, "read_only") && !read_only && !has_ro_option(entry))
		r = remount_writable(h, entry, err);
	if (r)
		return r;
	hostd_event(h, "datastore.mounted", name, "mounted on %s%s", js_string(entry, "mountpoint"),
		    read_only ? ", read-only until it is adopted" : "");
	return 0;
}

/* A daemon that is only slow is left alone. */
static int keep_mounted(struct hostd *h, const char *name, const json_t *entry, struct err *err)
{
	json_auto_t *daemon = NULL;
	char mountpoint[PATH_MAX];
	FD_AUTO int pidfd = -1;
	struct statvfs st;

	if (!mnt_point_name(js_string(entry, "mountpoint") ?: "", mountpoint))
		return mount_datastore(h, name, entry, err);
	daemon = ask_daemon(h, mountpoint, &pidfd);
	if (js_is(daemon, "lease", "lost")) {
		hostd_event(h, "datastore.fenced", name, "this host was fenced; mounting the datastore again");
		sleep(2); /* the supervisors see it and end their VMs */
		(void)pidfd_send_signal(pidfd, SIGKILL, NULL, 0);
		(void)fd_wait(pidfd, ANSWER_TIMEOUT_MS);
	} else if (daemon || !statvfs(mountpoint, &st) || errno != ENOTCONN) {
		return 0;
	} else {
		hostd_event(h, "datastore.lost", name, "the vmfs-fuse daemon has ended; restarting it");
	}
	return mnt_unmount(mountpoint, true, h->env.control_dirs, err) ?: mount_datastore(h, name, entry, err);
}

/* Returns a new reference, or NULL. */
static json_t *find_entry(struct hostd *h, const char *name)
{
	json_auto_t *state = NULL;

	(void)host_state_read(&h->env, &state, NULL);
	return json_incref(json_object_get(json_object_get(state, "datastores"), name));
}

struct check {
	struct hostd *h;
	char name[];
};

static void *check_one(void *arg)
{
	MEM_AUTO struct check *k = arg;
	json_auto_t *entry = find_entry(k->h, k->name);
	struct err err;

	release(k->h, k->name, entry && keep_mounted(k->h, k->name, entry, &err) ? err.msg : NULL);
	return NULL;
}

void datastores_check(struct hostd *h)
{
	json_auto_t *state = NULL;
	const char *name;
	json_t *entry;

	(void)host_state_read(&h->env, &state, NULL);
	json_object_foreach(json_object_get(state, "datastores"), name, entry) {
		struct check *k = mem_alloc(sizeof(*k) + strlen(name) + 1);

		if (k && claim(h, name, false)) {
			k->h = h;
			strcpy(k->name, name);
			if (!thread_start(check_one, k, NULL))
				continue;
			release(h, name, NULL);
		}
		mem_free(k);
	}
}

/* ---- operations ---- */

static void describe(struct hostd *h, const char *name, const char *mountpoint, json_t *out)
{
	static const char *const copied[] = { "uuid", "label",	      "read_only",   "esxi_used",
					      "pid",  "vmfs_version", "block_bytes", "max_file_bytes" };
	json_auto_t *daemon = ask_daemon(h, mountpoint, NULL);
	const bool online = js_is(daemon, "lease", "ok");
	struct statvfs st;

	js_str(out, "name",
	       name
		       ?: *(js_string(daemon, "label") ?: "") ? js_string(daemon, "label")
							      : path_basename(mountpoint));
	js_str(out, "mountpoint", mountpoint);
	js_str(out, "state",
	       online				? "online"
	       : js_is(daemon, "lease", "lost") ? "fenced"
	       : daemon				? "unavailable"
						: "offline");
	js_bool(out, "managed", name != NULL);
	js_bool(out, "needs_adoption", needs_adoption(h, daemon));
	for (size_t i = 0; i < ARRAY_LEN(copied); i++)
		json_object_set(out, copied[i], json_object_get(daemon, copied[i]));
	if (online && !statvfs(mountpoint, &st)) {
		js_u64(out, "capacity_bytes", st.f_blocks * st.f_frsize);
		js_u64(out, "free_bytes", st.f_bavail * st.f_frsize);
	}
	pthread_mutex_lock(&h->mutex);
	json_object_set_new(out, "error", json_copy(json_object_get(json_object_get(h->mounts, name), "error")));
	pthread_mutex_unlock(&h->mutex);
}

int op_datastore_list(struct vm_call *c)
{
	json_t *list = js_arr(c->result, "datastores"), *entry;
	struct hostd *h = hostd_of(c);
	json_auto_t *state = NULL;
	int r = host_state_read(c->env, &state, c->err);
	const char *name;
	size_t i;

	json_object_foreach(json_object_get(state, "datastores"), name, entry)
		describe(h, name, js_string(entry, "mountpoint") ?: "", js_add(list));
	json_array_foreach(h->mountpoints, i, entry)
		describe(h, NULL, json_string_value(entry), js_add(list));
	return r;
}

/* The entry is in the result; without one, the datastore is removed. */
static int save_entry(struct vm_call *c, json_t *state)
{
	json_t *datastores = json_object_get(state, "datastores");

	json_object_del(datastores, js_string(c->args, "name"));
	if (json_object_size(c->result))
		json_object_set_new(datastores, js_string(c->args, "name"), json_copy(c->result));
	return 0;
}

static int add_datastore(struct vm_call *c, const char *name)
{
	struct hostd *h = hostd_of(c);
	char standard[PATH_MAX], mountpoint[PATH_MAX];
	const char *wanted = js_string(c->args, "mountpoint") ?: path_format(standard, "/vmfs/volumes/%s", name);
	json_auto_t *existing = find_entry(h, name);
	int r;

	if (existing || mnt_point_name(wanted, mountpoint))
		return err_set(c->err, ERR_EXISTS, "the name %s or the mount point %s is in use; choose another", name,
			       wanted);
	r = vm_make_private_dir(wanted, c->err) ?: vm_resolve_dir(c, wanted, mountpoint);
	if (r)
		return r;
	json_object_update(c->result, (json_t *)c->args);
	js_str(c->result, "mountpoint", mountpoint);
	r = probe(h, c->result, c->err) ?: mount_datastore(h, name, c->result, c->err) ?: host_state_edit(c, save_entry);
	if (r) {
		(void)unmount(h, c->result, NULL);
		return r;
	}
	json_object_clear(c->result); /* the device may contain a secret */
	describe(h, name, mountpoint, c->result);
	if (js_flag(c->result, "needs_adoption"))
		vm_warn(c,
			"ESXi has used this datastore, so it is read-only; to write to it, unmount it on all ESXi hosts and run 'hv datastore adopt'");
	return 0;
}

int op_datastore_add(struct vm_call *c)
{
	const char *name = js_string(c->args, "name");
	int r;

	if (!*name || *name == '.' || strchr(name, '/'))
		return err_set(c->err, ERR_INVALID,
			       "\"%s\" is not a valid datastore name: it must not start with a dot or contain a slash",
			       name);
	claim(hostd_of(c), name, true);
	r = add_datastore(c, name);
	release(hostd_of(c), name, NULL);
	return r;
}

static int no_such_datastore(struct vm_call *c)
{
	return err_set(c->err, ERR_NOT_FOUND, "this host has no datastore \"%s\"; see 'hv datastore list'",
		       js_string(c->args, "name"));
}

int op_datastore_remove(struct vm_call *c)
{
	const char *name = js_string(c->args, "name");
	struct hostd *h = hostd_of(c);
	json_auto_t *entry = find_entry(h, name);
	int r;

	if (!entry)
		return no_such_datastore(c);
	claim(h, name, true);
	r = unmount(h, entry, c->err) ?: host_state_edit(c, save_entry);
	release(h, name, NULL);
	return r;
}

static int save_adoption(struct vm_call *c, json_t *state)
{
	js_bool(json_object_get(state, "adopted") ?: js_obj(state, "adopted"), js_string(c->result, "uuid"), true);
	return 0;
}

static int adopt(struct vm_call *c, const json_t *datastore)
{
	const char *name = js_string(datastore, "name");
	struct hostd *h = hostd_of(c);
	json_auto_t *entry =
		js_flag(datastore, "managed") && js_flag(datastore, "read_only") ? find_entry(h, name) : NULL;
	int r;

	if (json_object_set(c->result, "uuid", json_object_get(datastore, "uuid")))
		return err_set(c->err, ERR_GONE, "cannot adopt %s: it is not mounted; see 'hv datastore list'", name);
	if (!entry)
		return host_state_edit(c, save_adoption);
	claim(h, name, true);
	r = unmount(h, entry, c->err) ?: host_state_edit(c, save_adoption) ?: mount_datastore(h, name, entry, c->err);
	release(h, name, NULL);
	return r;
}

/* Takes a name, or the mount point, label or UUID of any mounted datastore. */
int op_datastore_adopt(struct vm_call *c)
{
	json_auto_t *datastore = json_object(), *state = NULL;
	const char *name, *managed = NULL;
	char mountpoint[PATH_MAX];
	json_t *entry;
	int r = host_state_read(c->env, &state, c->err) ?: vm_resolve_dir(c, js_string(c->args, "name"), mountpoint);

	if (r)
		return r;
	json_object_foreach(json_object_get(state, "datastores"), name, entry)
		if (js_is(entry, "mountpoint", mountpoint))
			managed = name;
	describe(hostd_of(c), managed, mountpoint, datastore);
	return adopt(c, datastore);
}
