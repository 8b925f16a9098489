/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "mount/mount.h"

#include <limits.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/un.h>
#include <sys/wait.h>
#include <unistd.h>

#include "common/log.h"
#include "common/mem.h"
#include "common/process.h"

#define WATCH_MS 1000

struct ctl_client {
	struct ctl_conn c;
	json_t *greeting;
	uint64_t next_id;
	pid_t pid;
	bool (*is_alive)(void *ctx, struct ctl_client *c);
	void *ctx;
	char path[sizeof(((struct sockaddr_un *)0)->sun_path)];
};

/* @option: SO_RCVTIMEO or SO_SNDTIMEO; @ms 0: for ever. */
static void set_patience(int sock, int option, unsigned ms)
{
	struct timeval tv = { .tv_sec = ms / 1000, .tv_usec = ms % 1000 * 1000 };

	setsockopt(sock, SOL_SOCKET, option, &tv, sizeof(tv));
}

static int greet(struct ctl_client *c, const char *path, unsigned timeout_ms, struct err *err)
{
	int fd, r;

	set_patience(c->c.sock, SO_RCVTIMEO, timeout_ms ? timeout_ms : CTL_GREETING_MS);
	r = ctl_recv(&c->c, NULL, &c->greeting, &fd);
	if (r == -EAGAIN)
		return err_set(err, ERR_BUSY, "%s: process %d does not answer: it is stopped or hangs", path, (int)c->pid);
	if (r)                  /* it is just ending */
		return err_set(err, ERR_NOT_FOUND, "%s: no greeting", path);
	if (fd >= 0)
		close(fd);
	set_patience(c->c.sock, SO_RCVTIMEO, timeout_ms);
	return 0;
}

int ctl_connect_path(const char *path, struct ctl_client **out, struct err *err)
{
	return ctl_connect_within(path, 0, out, err);
}

int ctl_connect_within(const char *path, unsigned timeout_ms, struct ctl_client **out, struct err *err)
{
	struct sockaddr_un sa = { .sun_family = AF_UNIX };
	int sock;

	if (strlen(path) >= sizeof(sa.sun_path))
		return err_set(err, ERR_NAME_TOO_LONG, "control socket %s", path);
	memcpy(sa.sun_path, path, strlen(path));
	sock = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
	if (sock < 0)
		return err_sys(err, errno, "control socket");
	/* connect() waits while the backlog of a stopped process is full. */
	set_patience(sock, SO_SNDTIMEO, timeout_ms ? timeout_ms : CTL_GREETING_MS);
	if (connect(sock, (struct sockaddr *)&sa, sizeof(sa))) {
		int e = errno;

		close(sock);
		if (e == ENOENT || e == ECONNREFUSED || e == ENOTDIR)
			return err_set(err, ERR_NOT_FOUND, "%s: no process is listening", path);
		if (e == EAGAIN)
			return err_set(err, ERR_BUSY, "%s: the process does not answer: it is stopped or hangs", path);
		return err_sys(err, e, "control socket %s", path);
	}
	set_patience(sock, SO_SNDTIMEO, 0);
	return ctl_connect_fd(sock, path, timeout_ms, out, err);
}

int ctl_connect_fd(int sock, const char *path, unsigned timeout_ms, struct ctl_client **out, struct err *err)
{
	struct ctl_client *c = mem_zalloc(sizeof(*c));
	int r;

	if (!c) {
		close(sock);
		return err_set(err, ERR_NOMEM, "control socket");
	}
	snprintf(c->path, sizeof(c->path), "%s", path);
	ctl_conn_init(&c->c, sock, CTL_MAX_REPLY);
	if (!ctl_peer_ok(sock, &c->pid))
		r = err_set(err, ERR_ACCESS, "%s: served by another user", path);
	else
		r = greet(c, path, timeout_ms, err);
	if (r) {
		ctl_close(c);
		return r;
	}
	*out = c;
	return 0;
}

int ctl_connect(const char *dir, const struct vuuid *fs_uuid, unsigned nth, struct ctl_client **c,
		struct err *err)
{
	char path[sizeof(((struct sockaddr_un *)0)->sun_path)];

	if (ctl_socket_path(dir, fs_uuid, nth, path, sizeof(path)))
		return err_set(err, ERR_NOT_FOUND, "%s: name too long for a socket", dir);
	return ctl_connect_path(path, c, err);
}

const json_t *ctl_greeting(const struct ctl_client *c)
{
	return json_object_get(c->greeting, "lunette");
}

void ctl_close(struct ctl_client *c)
{
	if (!c)
		return;
	ctl_conn_fini(&c->c);
	json_decref(c->greeting);
	mem_free(c);
}

void ctl_watch(struct ctl_client *c, bool (*is_alive)(void *ctx, struct ctl_client *c), void *ctx)
{
	c->is_alive = is_alive;
	c->ctx = ctx;
	set_patience(c->c.sock, SO_RCVTIMEO, WATCH_MS);
}

/* The error that the other side had. */
int ctl_take_error(const json_t *e, struct err *err)
{
	const char *class = json_string_value(json_object_get(e, "class"));
	const char *desc = json_string_value(json_object_get(e, "desc"));
	json_int_t num = json_integer_value(json_object_get(e, "errno"));
	enum err_cause cause = ERR_SYSTEM;

#define X(n, en, t)                                                                             \
	if (class && strcmp(class, #n) == 0)                                                    \
		cause = ERR_##n;
	ERR_CAUSES(X)
#undef X
	if (num <= 0 || num > 4095)
		num = EIO;
	if (err) {
		err_set(err, cause, "%s", desc ? desc : "failed without a reason");
		err->errnum = (int)num;
	}
	return -(int)num;
}

static bool take_progress(const json_t *msg, const struct progress *p)
{
	const json_t *d = json_object_get(msg, "data");
	const char *what = json_string_value(json_object_get(d, "what"));
	const char *unit = json_string_value(json_object_get(d, "unit"));

	return progress_report(p, what ? what : "",
			       (uint64_t)json_integer_value(json_object_get(d, "done")),
			       (uint64_t)json_integer_value(json_object_get(d, "total")),
			       unit ? unit : "");
}

/* It waits for an answer, which may be anything. */
static bool is_ready(const json_t *msg)
{
	const char *what = json_string_value(json_object_get(json_object_get(msg, "data"), "what"));

	return what && strcmp(what, VERB_READY) == 0;
}

int ctl_call(struct ctl_client *c, const char *verb, const json_t *args, int fd,
	     const struct progress *progress, json_t **result, struct err *err)
{
	json_t *req = json_object(), *msg = NULL, *v;
	int got = -1, r;

	json_object_set_new(req, "execute", json_string(verb));
	if (args)
		json_object_set(req, "arguments", (json_t *)(uintptr_t)args);
	js_u64(req, "id", ++c->next_id);
	if (progress)
		js_bool(req, "progress", true);
	r = ctl_send(&c->c, req, fd);
	json_decref(req);
	if (r == -EILSEQ)
		return err_set(err, ERR_INVALID, "%s: a name or value is not valid UTF-8; convert it to UTF-8", verb);
	while (!r) {
		r = ctl_recv(&c->c, NULL, &msg, &got);
		if (r == -EAGAIN && c->is_alive && c->is_alive(c->ctx, c)) {
			r = 0;
			continue;
		}
		if (r)
			break;
		if (got >= 0)
			close(got);
		if (!json_object_get(msg, "event"))
			break;
		/* It is asked to stop, and says what has come of it: it may have been done already. */
		if (!take_progress(msg, progress))
			shutdown(c->c.sock, SHUT_WR);
		else if (is_ready(msg))
			r = ctl_send(&c->c, msg, -1);
		json_decref(msg);
		msg = NULL;
	}
	if (r)
		return err_sys(err, -r, "%s: the %s process does not answer", verb,
			       js_string(ctl_greeting(c), "role") ?: "vmfs-fuse");
	v = json_object_get(msg, "return");
	if (v && json_is_object(v))
		*result = json_incref(v);
	else
		r = ctl_take_error(json_object_get(msg, "error"), err);
	json_decref(msg);
	return r;
}

/* ---- whichever serves a mount ---- */

int ctl_search(const char *dir, bool (*is_it)(void *ctx, const json_t *greeting), void *ctx, struct ctl_client **out)
{
	return ctl_search_all((const char *[]){ dir, NULL }, true, is_it, ctx, out);
}

struct mountpoint { bool (*is_it)(void *ctx, const char *mountpoint); void *ctx; };

static bool is_mounted_there(void *ctx, const json_t *greeting)
{
	const struct mountpoint *m = ctx;
	char path[PATH_MAX];

	return m->is_it(m->ctx, js_get(greeting, "mountpoint", path, sizeof(path)));
}

int ctl_find(const char *dir, bool (*is_it)(void *ctx, const char *mountpoint), void *ctx, struct ctl_client **out)
{
	struct mountpoint m = { is_it, ctx };

	return ctl_search(dir, is_mounted_there, &m, out);
}

const char *ctl_path(const struct ctl_client *c)
{
	return c->path;
}

int ctl_pidfd(const struct ctl_client *c)
{
	return (int)syscall(SYS_pidfd_open, c->pid, 0);
}

/* ---- unmounting ---- */

static bool is_at(void *ctx, const char *mountpoint)
{
	return strcmp(mountpoint, ctx) == 0;
}

/* A descriptor of the process that serves @mountpoint, or -1. */
static int find_server(const char *dir, char *mountpoint)
{
	struct ctl_client *c;
	int pidfd;

	if (ctl_find(dir, is_at, mountpoint, &c))
		return -1;
	pidfd = ctl_pidfd(c);
	ctl_close(c);
	return pidfd;
}

static int umount_user(const char *mountpoint, bool lazy, struct err *err)
{
	const char *const argv[] = { "fusermount3", lazy ? "-uz" : "-u", "--", mountpoint, NULL };

	return proc_run(argv, NULL, 0, err);
}

/* Was there another mount below the one that is gone now?  Then whose process find_server() found is
 * not known. */
static bool still_mounted(const char *real)
{
	char parent[PATH_MAX];
	struct stat a, b;

	if (snprintf(parent, sizeof(parent), "%s/..", real) >= (int)sizeof(parent))
		return false;
	return !stat(real, &a) && !stat(parent, &b) && a.st_dev != b.st_dev;
}

/* Who only looks at the mount point, as df does, is gone in a moment. */
#define BUSY_TRIES 20
#define BUSY_PAUSE_US 50000

static int umount_patiently(const char *mountpoint, int flags)
{
	for (int i = 1;; i++) {
		if (umount2(mountpoint, flags) == 0)
			return 0;
		if (errno != EBUSY || i == BUSY_TRIES)
			return -errno;
		usleep(BUSY_PAUSE_US);
	}
}

int mnt_unmount(const char *mountpoint, bool lazy, const char *const *control_dirs,
		struct err *err)
{
	char real[PATH_MAX];
	int pidfd = -1, r;

	if (!mnt_point_name(mountpoint, real) && !realpath(mountpoint, real))
		return err_sys(err, errno, "%s", mountpoint);
	for (int i = 0; control_dirs[i] && pidfd < 0; i++)
		pidfd = find_server(control_dirs[i], real);
	r = umount_patiently(real, lazy ? MNT_DETACH : 0);
	if (r == -EPERM)
		r = umount_user(real, lazy, err);
	else if (r)
		r = err_sys(err, -r, "unmounting %s", real);
	if (!r && pidfd >= 0 && !still_mounted(real)) {
		struct pollfd p = { .fd = pidfd, .events = POLLIN };

		if (!poll(&p, 1, 5000))
			log_warn("mount", "%s: waiting for the daemon to write its changes and release "
				 "its locks", real);
		while (poll(&p, 1, -1) < 0 && errno == EINTR)
			;
	}
	if (pidfd >= 0)
		close(pidfd);
	return r;
}
