/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * A file of a mounted volume as a machine's disk, from the side of who runs the machine.  The volume's
 * process exports it at a socket that it names; a thread here waits for the end of that process, and
 * asks its successor to do the same at the same place.
 */
#include "mount/mount.h"

#include <limits.h>
#include <poll.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/eventfd.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "common/io_flow.h"
#include "common/log.h"
#include "common/mem.h"
#include "common/mounts.h"
#include "common/process.h"
#include "common/str.h"
#include "mount/client/placeholder.h"
#include "mount/vhost/vhost_relay.h"

#define RETRY_MS 200
#define BUSY_TRIES 10                   /* the kernel may still be closing it */

struct mnt_disk {
	char *path;                     /* real, on this host */
	char *vmx;                      /* likewise; NULL: none */
	char *(*path_now)(void *ctx);
	bool (*may_reconnect)(void *ctx);
	void (*writes_in_doubt)(void *ctx);
	void *ctx;
	bool write_back;                /* the daemon retains writes (BIO_CACHE_WRITE_BACK) */
	bool read_only, suspended, exported, incoming, resumes, emulated;
	bool multi_writer, joined;      /* joined: by the destination of a migration that is not complete */
	unsigned queues;
	_Atomic unsigned shares;
	_Atomic uint32_t sector_bytes;  /* that the guest has; 0: not known */
	char *dirs[4];
	char socket[256];
	char control[128];              /* of the process that exports it: the disk may lie elsewhere by now, or have another name */
	int pidfd, end;                 /* of that process; to end the thread */
	pthread_t thread;
	struct vhost_relay *relay;
	struct placeholder placeholder;
};

int mnt_disk_fd(const struct mnt_disk *d)
{
	return vhost_relay_fd(d->relay);
}

int mnt_disk_fd_for_blkio(struct mnt_disk *d)
{
	vhost_relay_expect_blkio(d->relay);
	return vhost_relay_fd(d->relay);
}

uint32_t mnt_disk_sector_bytes(const struct mnt_disk *d)
{
	return d->sector_bytes;
}

/* ---- which process ---- */

/* The mount itself, not another one over it. */
static bool is_on(void *ctx, const char *mountpoint)
{
	const char *path = ctx;
	struct stat a, b;

	return path_below(path, mountpoint) && !stat(path, &a) && !stat(mountpoint, &b) &&
	       a.st_dev == b.st_dev;
}

static bool serves(void *path, const json_t *greeting)
{
	char mountpoint[PATH_MAX];

	return is_on(path, js_get(greeting, "mountpoint", mountpoint, sizeof(mountpoint)));
}

static bool contains(const char *source, const char *target, const void *path)
{
	(void)source;
	return path_below(path, target) != NULL;
}

/* Only the daemon of @path's own volume is worth waiting for. */
int mnt_find(const char *path, const char *const *control_dirs, struct ctl_client **c)
{
	json_auto_t *hinted = ctl_hinted_sockets(control_dirs, path);
	int r = ctl_search_among(hinted, false, serves, (void *)(uintptr_t)path, c);

	if (r)
		r = ctl_search_all(control_dirs, false, serves, (void *)(uintptr_t)path, c);
	return r && mounts_any(contains, path) ? ctl_search_all(control_dirs, true, serves, (void *)(uintptr_t)path, c) : r;
}

const char *mnt_below(const struct ctl_client *c, const char *path)
{
	char text[PATH_MAX];

	return path_below(path, js_get(ctl_greeting(c), "mountpoint", text, sizeof(text)));
}

static json_t *arguments(const struct mnt_disk *d, const struct ctl_client *c)
{
	json_t *args = json_object();
	char text[PATH_MAX];
	const char *mp = js_get(ctl_greeting(c), "mountpoint", text, sizeof(text));

	js_str(args, "path", path_below(d->path, mp));
	if (d->vmx && path_below(d->vmx, mp)) {
		js_str(args, "vmx", path_below(d->vmx, mp));
	} else if (d->vmx) {
		js_str(args, "vmx", d->vmx);
		js_bool(args, "vmx_elsewhere", true);
	}
	if (d->socket[0])               /* the machine looks for it where it was */
		js_str(args, "socket", d->socket);
	return args;
}

/* It may have got another name since. */
static void look_anew(struct mnt_disk *d)
{
	char *now = d->path_now ? d->path_now(d->ctx) : NULL;
	char *real = now ? realpath(now, NULL) : NULL;

	mem_free(now);
	if (!real)
		return;
	free(d->path);
	d->path = real;
}

static void unexport(struct mnt_disk *d);

/* 1: there is no such process. */
static int export(struct mnt_disk *d, struct err *err)
{
	bool shares = false;
	json_t *args, *res = NULL;
	struct ctl_client *c;
	int r;

	if (!d->incoming)
		look_anew(d);
	r = d->incoming ? ctl_connect_path(d->control, &c, NULL) : mnt_find(d->path, (const char *const *)d->dirs, &c);
	if (r)
		return 1;
	args = arguments(d, c);
	js_bool(args, "read_only", d->read_only);
	js_bool(args, "handed_over", d->incoming);
	js_bool(args, "resumes", d->resumes);
	js_bool(args, "emulated", d->emulated);
	js_bool(args, "multi_writer", d->multi_writer);
	d->incoming = false;
	js_bool(args, "replace", true);
	js_u64(args, "block", d->sector_bytes);
	js_u64(args, "queues", d->queues);
	js_u64(args, "shares", d->shares);
	for (int i = 0; i < BUSY_TRIES; i++) {
		const struct timespec pause = { .tv_nsec = RETRY_MS * 1000000L };

		r = ctl_call(c, "export", args, -1, NULL, &res, err);
		if (r != -EBUSY || d->multi_writer)     /* for that, the daemon has waited */
			break;
		nanosleep(&pause, NULL);
	}
	json_decref(args);
	if (!r) {
		js_get(res, "socket", d->socket, sizeof(d->socket));
		if (!d->sector_bytes)
			d->sector_bytes = (uint32_t)js_number(res, "block");
		d->write_back = js_flag(res, "write_back") && !d->read_only;
		shares = js_flag(res, "multi_writer");
		json_decref(res);
		d->exported = true;
		d->pidfd = ctl_pidfd(c);
		snprintf(d->control, sizeof(d->control), "%s", ctl_path(c));
	}
	ctl_close(c);
	if (r || shares == d->multi_writer)
		return r;
	unexport(d);
	d->exported = false;
	return err_set(err, ERR_REFUSED, "%s: the datastore's daemon is of a release without multi-writer disks; "
		       "mount the datastore again", d->path);
}

/* A VM is not off while a stalled daemon may still send its writes to a multi-writer disk. */
static int connect_exporter(const struct mnt_disk *d, struct ctl_client **c, struct err *err)
{
	for (;;) {
		struct pollfd ended = { .fd = d->pidfd, .events = POLLIN };
		const int r = ctl_connect_path(d->control, c, err);

		if (!r || !d->multi_writer || d->pidfd < 0 || poll(&ended, 1, RETRY_MS) > 0)
			return r;
	}
}

static void unexport(struct mnt_disk *d)
{
	json_t *args, *res = NULL;
	struct ctl_client *c;
	struct err err;
	int r = d->exported ? connect_exporter(d, &c, &err) : -ENOENT;

	if (r == -ENOENT)
		return;                 /* its process has ended, and so has the export */
	if (!r) {
		args = json_object();
		js_str(args, "path", d->socket);
		r = ctl_call(c, "unexport", args, -1, NULL, &res, &err);
		json_decref(args);
		json_decref(res);
		ctl_close(c);
	}
	if (r && err.cause != ERR_NOT_FOUND)
		log_warn("attach", "%s: %s", d->path, err.msg);
}

/* ---- the thread ---- */

/* True: to end. */
static bool wait_for(const struct mnt_disk *d, int timeout_ms)
{
	struct pollfd p[2] = { { .fd = d->end, .events = POLLIN }, { .fd = d->pidfd, .events = POLLIN } };

	while (poll(p, 2, timeout_ms) < 0)
		;
	return p[0].revents != 0;
}

static void *watch(void *arg)
{
	struct mnt_disk *d = arg;
	char before[sizeof(d->socket)];
	struct err err;
	int r;

	snprintf(before, sizeof(before), "%s", d->socket);
	while (!wait_for(d, d->exported ? -1 : 0)) {
		fd_close(&d->pidfd);
		if (d->multi_writer || (d->exported && d->write_back)) {
			log_error("attach", "%s: cannot resume disk I/O: the vmfs-fuse daemon has ended, and %s; restart the VM",
				  d->path, d->multi_writer ? "repeating a write could undo a newer one of another VM" :
				  "the array's write-back cache may have lost unflushed writes since");
			if (d->writes_in_doubt)
				d->writes_in_doubt(d->ctx);
			break;
		}
		log_warn("attach", "%s: the vmfs-fuse daemon has ended; disk I/O waits until the datastore is mounted again",
			 d->path);
		do {
			err_clear(&err);
			r = !d->may_reconnect || d->may_reconnect(d->ctx) ? export(d, &err) : 1;
			if (r < 0)
				log_warn("attach", "%s: %s", d->path, err.msg);
			if (!r && strcmp(before, d->socket) != 0)
				log_error("attach", "%s: is now at %s, not at %s", d->path, d->socket,
					  before);
		} while (r && !wait_for(d, RETRY_MS));
		if (r)
			break;
		log_info("attach", "%s: served again", d->path);
	}
	return NULL;
}

/* ---- */

static void free_disk(struct mnt_disk *d)
{
	vhost_relay_stop(d->relay);
	placeholder_stop(&d->placeholder);
	if (d->end >= 0)
		close(d->end);
	if (d->pidfd >= 0)
		close(d->pidfd);
	for (unsigned i = 0; d->dirs[i]; i++)
		mem_free(d->dirs[i]);
	free(d->path);
	free(d->vmx);
	mem_free(d);
}

static struct mnt_disk *new_disk(const struct mnt_disk_params *p)
{
	struct mnt_disk *d = mem_zalloc(sizeof(*d));

	if (!d)
		return NULL;
	d->path = realpath(p->path, NULL);
	d->vmx = p->vmx ? realpath(p->vmx, NULL) : NULL;
	d->path_now = p->path_now;
	d->may_reconnect = p->may_reconnect;
	d->writes_in_doubt = p->writes_in_doubt;
	d->ctx = p->ctx;
	d->read_only = p->read_only;
	d->resumes = p->resumes;
	d->emulated = p->emulated;
	d->multi_writer = p->multi_writer;
	d->queues = p->queues;
	d->shares = p->shares ?: IO_FLOW_NORMAL_SHARES;
	d->sector_bytes = p->sector_bytes;
	d->pidfd = -1;
	d->end = eventfd(0, EFD_CLOEXEC);
	for (unsigned i = 0; i + 1 < 4 && p->control_dirs[i]; i++)
		d->dirs[i] = mem_strdup(p->control_dirs[i]);
	return d;
}

/* The daemon would name the socket after the disk, which does not tell its users apart. */
static void choose_socket(struct mnt_disk *d, const char *kind)
{
	static _Atomic unsigned count;

	snprintf(d->socket, sizeof(d->socket), "%s/%s-%d-%u.vhost", d->dirs[0], kind, (int)getpid(), count++);
}

static int join_writers(struct mnt_disk *d, bool incoming, struct err *err)
{
	choose_socket(d, "shared");
	d->joined = incoming;
	return export(d, err);
}

static int await_handover(struct mnt_disk *d, const json_t *description, struct err *err)
{
	struct ctl_client *c;

	/* Looking for the daemon later would add to the guest's downtime. */
	if (mnt_find(d->path, (const char *const *)d->dirs, &c))
		return err_set(err, ERR_NOT_FOUND, "%s is not on a mounted datastore", d->path);
	snprintf(d->control, sizeof(d->control), "%s", ctl_path(c));
	ctl_close(c);
	d->suspended = d->incoming = true;
	choose_socket(d, "incoming");
	return placeholder_start(&d->placeholder, description, d->socket, d->queues, err);
}

int mnt_disk_attach(const struct mnt_disk_params *params, struct mnt_disk **out, struct err *err)
{
	struct mnt_disk *d = new_disk(params);
	int r;

	if (!d)
		return err_set(err, ERR_NOMEM, "disk");
	if (!d->path)
		r = err_sys(err, errno, "%s", params->path);
	else if (d->end < 0)
		r = err_sys(err, errno, "eventfd");
	else if (d->multi_writer)
		r = join_writers(d, params->incoming, err);
	else
		r = params->incoming ? await_handover(d, params->incoming, err) : export(d, err);
	if (!r) {
		r = vhost_relay_start(d->socket, &d->relay, err);
		if (!r && !d->suspended && pthread_create(&d->thread, NULL, watch, d))
			r = err_set(err, ERR_NOMEM, "disk: thread");
		if (r)
			unexport(d);
	}
	if (r) {
		free_disk(d);
		return r;
	}
	*out = d;
	return 0;
}

static void stop_watching(struct mnt_disk *d)
{
	eventfd_t count;

	if (d->suspended)
		return;
	(void)eventfd_write(d->end, 1);
	pthread_join(d->thread, NULL);
	(void)eventfd_read(d->end, &count);
	d->suspended = true;
}

int mnt_disk_describe(const struct mnt_disk *d, json_t *out, struct err *err)
{
	json_auto_t *reply = NULL;
	struct ctl_client *c;
	json_t *x;
	size_t i;
	int r = ctl_connect_path(d->control, &c, err);

	if (r)
		return r;
	r = ctl_call(c, "exports", NULL, -1, NULL, &reply, err);
	ctl_close(c);
	json_array_foreach(json_object_get(reply, "exports"), i, x) {
		if (js_is(x, "socket", d->socket)) {
			js_u64(out, "size", js_number(x, "size"));
			js_u64(out, "block", js_number(x, "block"));
			js_bool(out, "read_only", d->read_only);
			return 0;
		}
	}
	return r ?: err_set(err, ERR_BUSY, "the disk is waiting for its datastore; try again");
}

void mnt_disk_locate(const struct mnt_disk *d, struct mnt_disk_address *address)
{
	memcpy(address->control, d->control, sizeof(address->control));
	memcpy(address->socket, d->socket, sizeof(address->socket));
}

int mnt_disk_verify(const struct mnt_disk_address *address, struct err *err)
{
	json_auto_t *args = json_object();
	json_auto_t *reply = NULL;
	struct ctl_client *c;
	int r = ctl_connect_path(address->control, &c, err);

	if (r)
		return r;
	js_str(args, "path", address->socket);
	r = ctl_call(c, "export-verify", args, -1, NULL, &reply, err);
	ctl_close(c);
	return r;
}

int mnt_disk_set_shares(struct mnt_disk *d, unsigned shares, struct err *err)
{
	json_auto_t *args = json_object();
	json_auto_t *reply = NULL;
	struct ctl_client *c;
	int r;

	d->shares = shares ?: IO_FLOW_NORMAL_SHARES;
	r = ctl_connect_path(d->control, &c, err);
	if (r)
		return r;
	js_str(args, "path", d->socket);
	js_u64(args, "shares", d->shares);
	r = ctl_call(c, "export-change", args, -1, NULL, &reply, err);
	ctl_close(c);
	return r;
}

void mnt_disk_suspend(struct mnt_disk *d)
{
	if (d->joined)
		return;
	placeholder_stop(&d->placeholder);
	stop_watching(d);
	unexport(d);
	fd_close(&d->pidfd);
	d->exported = false;
}

int mnt_disk_resume(struct mnt_disk *d, const char *vmx, struct err *err)
{
	int r;

	if (d->joined) {
		d->joined = false;
		return 0;
	}
	if (!d->incoming) {
		free(d->vmx);
		d->vmx = realpath(vmx, NULL);
	}
	r = export(d, err);
	vhost_relay_retry(d->relay);
	if (pthread_create(&d->thread, NULL, watch, d))
		return err_set(err, ERR_NOMEM, "disk: thread");
	d->suspended = false;
	return r == 1 ? err_set(err, ERR_NOT_FOUND, "%s is not on a mounted datastore", d->path) : r;
}

void mnt_disk_detach(struct mnt_disk *d)
{
	if (!d)
		return;
	stop_watching(d);
	vhost_relay_stop(d->relay);
	d->relay = NULL;
	unexport(d);
	free_disk(d);
}
