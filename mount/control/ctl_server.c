/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * The control socket of a mounted volume: one JSON object per line, as QMP has it.
 *
 *   <- {"lunette": {"version": ..., "uuid": ..., "mountpoint": ...}}
 *   -> {"execute": "ls", "arguments": {"path": "/"}, "id": 1}
 *   <- {"return": {...}, "id": 1}      or      {"error": {"class": ..., "desc": ...}, "id": 1}
 *
 * A request with "progress": true is told of it by {"event": "PROGRESS", "data": {...}} lines.  Who closes the
 * writing side asks long work to stop, and still gets an answer.
 * A thread per connection; only root and the user of this process are served.
 */
#include "mount/private.h"

#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <time.h>
#include <unistd.h>

#include "common/clock.h"
#include "common/log.h"
#include "common/mem.h"

#ifdef HAVE_CONFIG_H
#include "config.h"
#endif

#define ACCEPT_RETRY_MS 100
#define MAX_CONNS 256u
#define PROGRESS_NS 200000000u
#define HELD_MS 50                      /* how often who waits for the caller looks at other things */

struct ctl_server {
	struct mnt *m;
	int sock;
	char path[sizeof(((struct sockaddr_un *)0)->sun_path)];
	struct stat st;                 /* of our socket: nobody else's is removed */
	pthread_t thread;
	bool started;
	_Atomic bool stop;
	pthread_mutex_t mtx;            /* protects what follows */
	pthread_cond_t cond;
	struct session *sessions;
	unsigned nsessions;
};

struct session {
	struct session *next, *prev;
	struct ctl_server *s;
	struct ctl_conn c;
	pthread_t thread;
	const json_t *id;               /* of the request being served */
	bool want_progress;
	uint64_t last_ns;
	struct vmfs_handover handover;
};

static void names_changed(void *ctx, uint32_t dir_id, const char *name)
{
	struct mnt *m = ctx;
	fuse_ino_t ino = node_ino_of(m, dir_id);

	mnt_health_note_change(m->health, dir_id);
	if (!ino)
		return;
	if (name)
		fuse_lowlevel_notify_inval_entry(m->se, ino, name, strlen(name));
	fuse_lowlevel_notify_inval_inode(m->se, ino, 0, 0);
}

static int send_progress(struct session *c, const char *what, uint64_t done, uint64_t total, const char *unit)
{
	json_t *msg = ctl_progress_event(what, done, total, unit);
	int r;

	r = ctl_send(&c->c, msg, -1);
	json_decref(msg);
	return r;
}

/* Also finds out that the client has gone away, or has closed its side: it wants no more of it. */
static bool on_progress(void *ctx, const char *what, uint64_t done, uint64_t total,
			const char *unit)
{
	struct session *c = ctx;
	const bool begins = total && !done;     /* the next report can be far off */
	uint64_t now = clock_boot_ns();
	char probe;

	if (atomic_load(&c->s->stop))
		return false;
	if (now - c->last_ns < PROGRESS_NS && !begins)
		return true;
	c->last_ns = now;
	if (recv(c->c.sock, &probe, 1, MSG_PEEK | MSG_DONTWAIT) == 0)
		return false;
	return !c->want_progress || !send_progress(c, what, done, total, unit);
}

static bool on_ending(void *ctx)
{
	const struct session *c = ctx;

	return atomic_load(&c->s->stop);
}

static int on_ready(void *ctx, bool told)
{
	struct session *c = ctx;
	struct pollfd p = { .fd = c->c.sock, .events = POLLIN };
	json_t *answer = NULL;
	int fd = -1, r;

	if (!told && send_progress(c, VERB_READY, 0, 0, ""))
		return -ENOTCONN;
	if (on_ending(c))
		return -ENOTCONN;
	if (poll(&p, 1, HELD_MS) <= 0)
		return 0;
	r = ctl_recv(&c->c, &c->s->stop, &answer, &fd);
	json_decref(answer);
	if (fd >= 0)
		close(fd);
	return r ? -ENOTCONN : 1;
}

static bool on_wait(void *ctx, bool told)
{
	struct session *c = ctx;
	struct pollfd p = { .fd = c->c.sock, .events = POLLIN };

	if (!told && send_progress(c, VERB_HELD, 0, 0, ""))
		return false;
	return !on_ending(c) && poll(&p, 1, HELD_MS) <= 0;
}

static json_t *serve(struct session *c, const json_t *req, int fd)
{
	const json_t *args = json_object_get(req, "arguments");
	const char *verb = json_string_value(json_object_get(req, "execute"));
	const struct progress progress = { on_progress, c };
	const struct verb_caller caller = { on_ready, on_wait, on_ending, c, &c->handover };
	struct verb_env env = { c->s->m->fs, &progress, names_changed, c->s->m,
				c->s->m->p.sysroot, c->s->m->exports, c->s->m, &caller, NULL };
	json_t *res = NULL, *msg;
	struct err err;
	int r;

	err_clear(&err);
	c->want_progress = json_is_true(json_object_get(req, "progress"));
	c->last_ns = clock_boot_ns();
	if (!verb)
		r = err_set(&err, ERR_INVALID, "request without \"execute\"");
	else
		r = verb_run(&env, verb, args, fd, &res, &err);
	if (verb && (verb_writes(verb) || !strcmp(verb, "export") || !strcmp(verb, "unexport")))
		mnt_health_publish(c->s->m->health);
	if (r < 0)
		return ctl_error_reply(&err);
	msg = json_object();
	json_object_set_new(msg, "return", res);
	return msg;
}

static void list_devices(const struct mnt *m, json_t *list)
{
	if (m->info.share.url)
		js_str(js_add(list), "disk", m->info.share.url);
	else
		mnt_list_devices(vmfs_get_volume(m->fs), list);
}

static json_t *greeting(const struct mnt *m)
{
	struct vmfs_fs_info info;
	json_t *msg = json_object(), *g = js_obj(msg, "lunette");

	vmfs_get_info(m->fs, &info);        /* the label may have changed */
	js_str(g, "version", PACKAGE_VERSION);
	js_uuid(g, "uuid", &info.fs_uuid);
	js_str(g, "label", info.label);
	js_str(g, "mountpoint", m->p.mountpoint);
	js_bool(g, "read_only", info.read_only);
	js_u64(g, "pid", (uint64_t)getpid());
	verb_put_kind(&info, g);
	list_devices(m, js_arr(g, "devices"));
	return msg;
}

static void session_end(struct session *c)
{
	struct ctl_server *s = c->s;

	vmfs_handover_end(&c->handover);
	pthread_mutex_lock(&s->mtx);
	if (c->prev)
		c->prev->next = c->next;
	else
		s->sessions = c->next;
	if (c->next)
		c->next->prev = c->prev;
	ctl_conn_fini(&c->c);
	mem_free(c);
	s->nsessions--;
	pthread_cond_broadcast(&s->cond);
	pthread_mutex_unlock(&s->mtx);
}

static void only_usr1(void)
{
	sigset_t set;

	sigfillset(&set);
	sigdelset(&set, SIGUSR1);
	pthread_sigmask(SIG_SETMASK, &set, NULL);
}

/* Unmounted?  True as soon as umount(2) has returned; that this process ends follows later. */
static bool is_gone(const struct mnt *m)
{
	struct pollfd p = { .fd = fuse_session_fd(m->se) };

	return poll(&p, 1, 0) > 0 && (p.revents & POLLERR);
}

static void *session_main(void *arg)
{
	struct session *c = arg;
	json_t *msg = NULL;
	int r = -ENOTCONN;

	only_usr1();
	/* Who is not greeted knows that this process is ending, and waits or asks the device. */
	if (!is_gone(c->s->m)) {
		msg = greeting(c->s->m);
		r = ctl_send(&c->c, msg, -1);
	}
	json_decref(msg);
	while (!r && !atomic_load(&c->s->stop)) {
		struct err err;
		json_t *req = NULL;
		int fd = -1;

		r = ctl_recv(&c->c, &c->s->stop, &req, &fd);
		if (r == -EPROTO || r == -EMSGSIZE) {
			err_set(&err, ERR_INVALID, r == -EPROTO ? "not a JSON object" :
								  "request too long");
			msg = ctl_error_reply(&err);
			r = r == -EPROTO ? 0 : r;       /* a long line has no end that we know */
		} else if (r) {
			break;
		} else {
			msg = serve(c, req, fd);
			if (json_object_get(req, "id"))
				json_object_set(msg, "id", json_object_get(req, "id"));
		}
		if (ctl_send(&c->c, msg, -1) && !r)
			r = -EPIPE;
		json_decref(msg);
		json_decref(req);
		if (fd >= 0)
			close(fd);
	}
	session_end(c);
	return NULL;
}

static void session_start(struct ctl_server *s, int sock)
{
	struct session *c = ctl_peer_ok(sock, NULL) ? mem_zalloc(sizeof(*c)) : NULL;
	pthread_attr_t attr;
	int r = EAGAIN;

	if (!c) {
		close(sock);
		return;
	}
	c->s = s;
	ctl_conn_init(&c->c, sock, CTL_MAX_REQUEST);
	pthread_attr_init(&attr);
	pthread_attr_setdetachstate(&attr, PTHREAD_CREATE_DETACHED);
	pthread_attr_setstacksize(&attr, 1 << 20);
	pthread_mutex_lock(&s->mtx);
	if (s->nsessions < MAX_CONNS)
		r = pthread_create(&c->thread, &attr, session_main, c);
	if (!r) {
		c->next = s->sessions;
		if (c->next)
			c->next->prev = c;
		s->sessions = c;
		s->nsessions++;
	}
	pthread_mutex_unlock(&s->mtx);
	pthread_attr_destroy(&attr);
	if (r) {
		ctl_conn_fini(&c->c);
		mem_free(c);
	}
}

static void *accept_main(void *arg)
{
	struct ctl_server *s = arg;

	only_usr1();
	while (!atomic_load(&s->stop)) {
		int sock = accept4(s->sock, NULL, NULL, SOCK_CLOEXEC);

		if (sock >= 0)
			session_start(s, sock);
		else if (errno != EINTR && errno != ECONNABORTED && !atomic_load(&s->stop))
			(void)poll(NULL, 0, ACCEPT_RETRY_MS);   /* out of descriptors or memory */
	}
	return NULL;
}

/* Bind, replacing a socket that nobody listens on any more; a live one is replaced only by a mount
 * that can write. */
static int bind_socket(struct ctl_server *s, const struct sockaddr_un *sa, struct err *err)
{
	mode_t old;
	int r;

	r = connect(s->sock, (const struct sockaddr *)sa, sizeof(*sa));
	if (r == 0 && s->m->info.read_only)
		return -EADDRINUSE;
	close(s->sock);
	s->sock = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
	if (s->sock < 0)
		return err_sys(err, errno, "control socket");
	unlink(s->path);
	old = umask(0177);
	r = bind(s->sock, (const struct sockaddr *)sa, sizeof(*sa));
	if (r)
		r = err_sys(err, errno, "control socket %s", s->path);
	umask(old);
	if (!r && (listen(s->sock, SOMAXCONN) || lstat(s->path, &s->st)))
		r = err_sys(err, errno, "control socket %s", s->path);
	return r;
}

/* Where our socket goes: not where a process listens that has a copy of the volume. */
static int find_path(struct ctl_server *s, struct err *err)
{
	const struct mnt *m = s->m;
	json_t *ours = json_array();
	bool taken = true;
	int r = 0;

	list_devices(m, ours);
	for (unsigned nth = 0; taken && r == 0 && nth < CTL_MAX_COPIES; nth++) {
		struct ctl_client *c;

		const int rc = ctl_connect(m->p.control_dir, &m->info.fs_uuid, nth, &c, NULL);

		taken = rc == 0 || rc == -EBUSY;
		if (rc == 0) {
			taken = !mnt_serves(c, ours);
			ctl_close(c);
		}
		if (!taken && ctl_socket_path(m->p.control_dir, &m->info.fs_uuid, nth, s->path,
					      sizeof(s->path)))
			r = err_set(err, ERR_NAME_TOO_LONG, "control socket in %s",
				    m->p.control_dir);
	}
	json_decref(ours);
	return r || !taken ? r : err_set(err, ERR_BUSY, "control socket: too many copies of the volume"
					 " are mounted");
}

int ctl_server_listen(struct mnt *m, struct ctl_server **out, struct err *err)
{
	struct sockaddr_un sa = { .sun_family = AF_UNIX };
	struct ctl_server *s = mem_zalloc(sizeof(*s));
	int r;

	if (!s)
		return err_set(err, ERR_NOMEM, "control socket");
	s->m = m;
	pthread_mutex_init(&s->mtx, NULL);
	pthread_cond_init(&s->cond, NULL);
	s->sock = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
	if (s->sock < 0)
		r = err_sys(err, errno, "control socket");
	else if (mkdir(m->p.control_dir, 0755) && errno != EEXIST)
		r = err_sys(err, errno, "control socket: directory %s", m->p.control_dir);
	else
		r = find_path(s, err);
	if (!r) {
		memcpy(sa.sun_path, s->path, sizeof(sa.sun_path));
		r = bind_socket(s, &sa, err);
	}
	if (r) {
		if (s->sock >= 0)
			close(s->sock);
		mem_free(s);
		if (r == -EACCES || r == -EROFS)
			err_wrap(err, "cannot create the control socket (use --control-dir to name a "
				 "writable directory)");
		if (r == -EADDRINUSE) {
			log_info("mount", "the volume has a control socket already");
			r = 0;
		}
		return r;
	}
	*out = s;
	return 0;
}

int ctl_server_start(struct ctl_server *s, struct err *err)
{
	s->m->health = mnt_health_create(s->m);
	ctl_hint_create(s->path, s->m->p.mountpoint);
	s->started = !pthread_create(&s->thread, NULL, accept_main, s);
	return s->started ? 0 : err_set(err, ERR_NOMEM, "control socket: thread");
}

void ctl_server_stop(struct ctl_server *s)
{
	struct stat st;

	if (!s)
		return;
	atomic_store(&s->stop, true);
	if (lstat(s->path, &st) == 0 && st.st_ino == s->st.st_ino && st.st_dev == s->st.st_dev) {
		ctl_hint_remove(s->path, s->m->p.mountpoint);
		unlink(s->path);
	}
	shutdown(s->sock, SHUT_RDWR);
	if (s->started)
		pthread_join(s->thread, NULL);
	pthread_mutex_lock(&s->mtx);
	while (s->nsessions) {
		struct timespec ts;

		for (struct session *c = s->sessions; c; c = c->next) {
			shutdown(c->c.sock, SHUT_RDWR);
			pthread_kill(c->thread, SIGUSR1);
		}
		clock_gettime(CLOCK_REALTIME, &ts);
		ts.tv_nsec += 20000000;
		if (ts.tv_nsec >= 1000000000) {
			ts.tv_nsec -= 1000000000;
			ts.tv_sec++;
		}
		pthread_cond_timedwait(&s->cond, &s->mtx, &ts);
	}
	pthread_mutex_unlock(&s->mtx);
	close(s->sock);
	pthread_mutex_destroy(&s->mtx);
	pthread_cond_destroy(&s->cond);
	mem_free(s);
}
