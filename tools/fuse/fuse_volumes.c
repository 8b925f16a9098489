/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* vmfs-fuse --volumes: every volume in view, as ESX lays them out: DIRECTORY/UUID, and a symbolic link
 * with the label; a label that another volume has already gets " (1)", " (2)" ... */
#include <dirent.h>
#include <errno.h>
#include <limits.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#ifdef HAVE_CONFIG_H
#include "config.h"
#endif
#ifdef HAVE_SYSTEMD
#include <systemd/sd-daemon.h>
#endif
#include "common/checked.h"
#include "tools/fuse/fuse_cli.h"
#include "tools/lib/vols.h"

#define MAX_LABEL_TRIES 1000

static bool is_mountpoint(const char *path)
{
	char up[PATH_MAX];
	struct stat a, b;

	return snprintf(up, sizeof(up), "%s/..", path) < (int)sizeof(up) && !stat(path, &a) &&
	       !stat(up, &b) && a.st_dev != b.st_dev;
}

/* A mount whose process has died is in the way. */
static void clear_dead_mount(const char *path)
{
	struct stat st;

	if (stat(path, &st) && errno == ENOTCONN)
		umount2(path, 0);
}

static int make_directory(const char *path)
{
	char part[PATH_MAX];

	if (strlen(path) >= sizeof(part))
		return -ENAMETOOLONG;
	strcpy(part, path);
	for (char *p = part + 1; *p; p++) {
		if (*p != '/')
			continue;
		*p = '\0';
		if (mkdir(part, 0755) && errno != EEXIST)
			return -errno;
		*p = '/';
	}
	return mkdir(part, 0755) && errno != EEXIST ? -errno : 0;
}

/* ---- links ---- */

/* May a link be made at @path?  1: yes; 0: it is there; -1: the name is taken. */
static int look_at_link(const char *dir, const char *path, const char *uuid)
{
	char target[PATH_MAX], there[PATH_MAX];
	ssize_t n = readlink(path, target, sizeof(target) - 1);
	struct vuuid u;

	if (n < 0)
		return errno == ENOENT ? 1 : -1;
	target[n] = '\0';
	if (strcmp(target, uuid) == 0)
		return 0;
	if (vuuid_parse(target, &u) ||
	    snprintf(there, sizeof(there), "%s/%s", dir, target) >= (int)sizeof(there) ||
	    is_mountpoint(there))
		return -1;
	return unlink(path) ? -1 : 1;           /* ours, of a volume that is mounted no more */
}

static void link_label(const struct fuse_cli *c, const char *label, const char *uuid)
{
	char path[PATH_MAX];

	if (!label[0] || strcmp(label, ".") == 0 || strcmp(label, "..") == 0)
		return;
	if (strchr(label, '/')) {
		fuse_complain(c, "%s: no link created: the label \"%s\" is not a valid file name", uuid, label);
		return;
	}
	for (int i = 0; i < MAX_LABEL_TRIES; i++) {
		char suffix[16] = "";
		int r;

		if (i)
			snprintf(suffix, sizeof(suffix), " (%d)", i);
		if (snprintf(path, sizeof(path), "%s/%s%s", c->mountpoint, label, suffix) >=
		    (int)sizeof(path))
			return;
		r = look_at_link(c->mountpoint, path, uuid);
		if (r < 0)
			continue;
		if (r > 0 && symlink(uuid, path))
			fuse_complain(c, "%s: %s", path, strerror(errno));
		return;
	}
	fuse_complain(c, "%s: no link, too many volumes are labelled \"%s\"", uuid, label);
}

/* ---- mounting ---- */

/* Mounted by a process of this host already?  Says where. */
static bool is_served(const struct fuse_cli *c, const struct vuuid *uuid)
{
	bool served = false;

	for (int i = 0; c->control_dirs[i] && !served; i++) {
		struct ctl_client *ctl;
		const char *at;

		if (ctl_connect(c->control_dirs[i], uuid, 0, &ctl, NULL))
			continue;
		served = true;
		at = json_string_value(json_object_get(ctl_greeting(ctl), "mountpoint"));
		fuse_complain(c, "a volume is mounted on %s already", at ? at : "another place");
		ctl_close(ctl);
	}
	return served;
}

/* 0, or an exit status; *pid of the process, -1: none was needed. */
static int mount_volume(const struct fuse_cli *c, const struct vol *vol, int *pid)
{
	struct fuse_cli one = *c;
	char path[PATH_MAX], uuid[VUUID_TEXT_LEN + 1];
	int r = EXIT_OK;

	*pid = -1;
	if (!vol->desc) {
		fuse_complain(c, "%s: volume %s: its first extent is missing, or its FS descriptor can't"
			      " be read", vol->paths[0], vol->ext[0]->m.vol.name);
		return EXIT_FAILED;
	}
	vuuid_format(&vol->desc->uuid, uuid);
	if (snprintf(path, sizeof(path), "%s/%s", c->mountpoint, uuid) >= (int)sizeof(path))
		return EXIT_FAILED;
	clear_dead_mount(path);
	if (!is_mountpoint(path)) {
		if (is_served(c, &vol->desc->uuid))
			return EXIT_OK;
		if (vol->copies && !c->ro && !(c->source.flags & VMFS_SOURCE_FORCE)) {
			fuse_complain(c, "%s: this volume is a LUN copy, or a copy of it is visible (see 'vmfs volumes')%s", vol->paths[0],
				      c->rw ? "" : ": mounting read-only");
			if (c->rw)
				return EXIT_REFUSED;
			one.ro = true;
		}
		if (mkdir(path, 0755) && errno != EEXIST) {
			fuse_complain(c, "%s: %s", path, strerror(errno));
			return EXIT_FAILED;
		}
		one.source = vol_source(vol, c->source.flags | VMFS_SOURCE_PARTIAL, c->source.root);
		one.ndevs = vol->n;
		for (int i = 0; i < vol->n; i++)
			one.devices[i] = vol->paths[i];
		one.source.paths = one.devices;
		one.mountpoint = path;
		r = fuse_absolute_names(&one);
		if (!r)
			r = fuse_start(&one, pid);
		if (r && r != EXIT_INCOMPLETE) {
			rmdir(path);
			return r;
		}
	}
	link_label(c, vol->desc->label, uuid);
	printf("%s", path);
	if (vol->desc->label[0]) {
		printf("  ");
		cli_print_name(vol->desc->label);
	}
	putchar('\n');
	fflush(stdout);
	return r;
}

static volatile sig_atomic_t stopped;

static void on_stop(int sig)
{
	(void)sig;
	stopped = 1;
}

/* In the foreground: stay until all have ended, or make them. */
static int stay(const int *pids, int n)
{
	int r = EXIT_OK, left = n, sig = SIGCHLD;
	sigset_t set;

	sigemptyset(&set);
	sigaddset(&set, SIGTERM);
	sigaddset(&set, SIGINT);
	sigaddset(&set, SIGHUP);
	sigaddset(&set, SIGCHLD);
	sigprocmask(SIG_BLOCK, &set, NULL);
	if (stopped)                            /* until now the handler took it */
		sig = SIGTERM;
	while (left > 0) {
		int status;
		pid_t pid;

		for (int i = 0; i < n && sig != SIGCHLD; i++)
			kill(pids[i], SIGTERM);
		while ((pid = waitpid(-1, &status, WNOHANG)) > 0) {
			for (int i = 0; i < n; i++)
				left -= pids[i] == pid;
			if (!WIFEXITED(status) || WEXITSTATUS(status))
				r = EXIT_FAILED;
		}
		if (left > 0 && sigwait(&set, &sig))
			break;
	}
	return r;
}

static void say(void *ctx, const char *msg)
{
	fuse_complain(ctx, "%s", msg);
}

static int mount_all(const struct fuse_cli *c, const struct vols *v)
{
	int pids[256], n = 0, r, worst = EXIT_OK;

	for (int i = 0; i < v->n && n < (int)ARRAY_LEN(pids) && !stopped; i++) {
		r = mount_volume(c, &v->v[i], &pids[n]);
		n += (!r || r == EXIT_INCOMPLETE) && pids[n] >= 0;
		worst = r ? r : worst;
	}
	if (!c->foreground || !n)
		return worst;
#ifdef HAVE_SYSTEMD
	sd_notifyf(0, "READY=1\nSTATUS=%d volumes are mounted below %s", n, c->mountpoint);
#endif
	r = stay(pids, n);
	return r ? r : worst;
}

int fuse_mount_volumes(const struct fuse_cli *c)
{
	struct sigaction sa = { .sa_handler = on_stop };
	struct fuse_cli all = *c;
	struct vols v;
	struct err err;
	int r;

	err_clear(&err);
	r = make_directory(c->mountpoint);
	all.mountpoint = r ? NULL : realpath(c->mountpoint, NULL);
	if (!all.mountpoint) {
		fuse_complain(c, "%s: %s", c->mountpoint, strerror(r ? -r : errno));
		return EXIT_FAILED;
	}
	r = vols_find(&v, (char *const *)(uintptr_t)c->devices, c->ndevs, c->source.root, say, &all,
		      &err);
	if (r && !c->ndevs)
		fuse_complain(c, "%s", err.msg);
	if (!r && !v.n)
		fuse_complain(c, "no volume found");
	if (c->foreground) {
		sigaction(SIGTERM, &sa, NULL);
		sigaction(SIGINT, &sa, NULL);
		sigaction(SIGHUP, &sa, NULL);
	}
	r = r ? EXIT_FAILED : EXIT_OK;
	if (v.n) {
		int m = mount_all(&all, &v);

		r = m ? m : r;
	}
	vols_fini(&v);
	free(all.mountpoint);
	return r;
}

/* ---- unmounting ---- */

static int unmount_one(const struct fuse_cli *c, const char *path)
{
	struct err err;

	err_clear(&err);
	clear_dead_mount(path);
	if (is_mountpoint(path) && mnt_unmount(path, c->lazy, c->control_dirs, &err)) {
		fuse_complain(c, "%s", err.msg);
		return EXIT_FAILED;
	}
	if (rmdir(path))
		fuse_complain(c, "%s: %s", path, strerror(errno));
	return EXIT_OK;
}

/* A link to a volume that isn't there any more. */
static void remove_link(const char *dir, const char *path)
{
	char target[PATH_MAX], there[PATH_MAX];
	ssize_t n = readlink(path, target, sizeof(target) - 1);
	struct vuuid u;

	if (n < 0)
		return;
	target[n] = '\0';
	if (!vuuid_parse(target, &u) &&
	    snprintf(there, sizeof(there), "%s/%s", dir, target) < (int)sizeof(there) &&
	    access(there, F_OK))
		unlink(path);
}

int fuse_unmount_volumes(const struct fuse_cli *c)
{
	int r = EXIT_OK;

	for (int links = 0; links < 2; links++) {
		DIR *d = opendir(c->mountpoint);
		struct dirent *e;

		if (!d) {
			fuse_complain(c, "%s: %s", c->mountpoint, strerror(errno));
			return EXIT_FAILED;
		}
		while ((e = readdir(d))) {
			char path[PATH_MAX];
			struct vuuid u;

			if (snprintf(path, sizeof(path), "%s/%s", c->mountpoint, e->d_name) >=
			    (int)sizeof(path))
				continue;
			if (links)
				remove_link(c->mountpoint, path);
			else if (!vuuid_parse(e->d_name, &u) && unmount_one(c, path))
				r = EXIT_FAILED;
		}
		closedir(d);
	}
	return r;
}
