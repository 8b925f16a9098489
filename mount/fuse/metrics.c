/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Metrics for collectors: a file that is replaced every few seconds, as node_exporter's textfile collector
 * reads them, or a socket that answers GET /metrics.  One thread, which waits for nobody for long.
 */
#include "mount/state/stats.h"

#include <fcntl.h>
#include <poll.h>
#include <stdio.h>
#include <string.h>
#include <sys/eventfd.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include "common/clock.h"
#include "common/log.h"
#include "common/mem.h"
#include "common/thread.h"

#define FILE_MS 5000                    /* a file is replaced that often */
#define CLIENT_MS 5000u                 /* for a client's request, and for taking the answer */
#define REQUEST_MAX 8192u

struct metrics {
	struct mnt *m;
	char path[sizeof(((struct sockaddr_un *)0)->sun_path) + 64];
	bool is_file, complained;
	int end, listener;              /* end: readable when it's time to */
	struct stat st;                 /* of our socket: nobody else's is removed */
	pthread_t thread;
};

/* ---- a file ---- */

static int write_file(const char *path, const char *text, size_t len, struct err *err)
{
	int fd = open(path, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC | O_NOFOLLOW, 0644);
	int r = 0;

	if (fd < 0)
		return err_sys(err, errno, "%s", path);
	while (len && !r) {
		ssize_t n = write(fd, text, len);

		if (n < 0 && errno != EINTR)
			r = err_sys(err, errno, "%s", path);
		if (n > 0) {
			text += n;
			len -= (size_t)n;
		}
	}
	if (close(fd) && !r)
		r = err_sys(err, errno, "%s", path);
	return r;
}

static int replace_file(struct metrics *x, struct err *err)
{
	char tmp[sizeof(x->path) + 8], *text = NULL;
	size_t len;
	int r = stats_text(x->m, &text, &len, err);

	snprintf(tmp, sizeof(tmp), "%s.new", x->path);
	if (!r)
		r = write_file(tmp, text, len, err);
	if (!r && rename(tmp, x->path))
		r = err_sys(err, errno, "%s", x->path);
	if (r)
		unlink(tmp);
	mem_free(text);
	return r;
}

static void *file_main(void *arg)
{
	struct metrics *x = arg;
	struct pollfd p = { .fd = x->end, .events = POLLIN };

	while (poll(&p, 1, FILE_MS) <= 0) {
		struct err err;
		int r;

		err_clear(&err);
		r = replace_file(x, &err);
		if (r && !x->complained)
			log_warn("mount", "metrics: %s", err.msg);
		x->complained = r != 0;
	}
	return NULL;
}

/* ---- a socket ---- */

/* Wait until @sock is ready; false: it's time to end, or @until has come. */
static bool wait_for(const struct metrics *x, int sock, short events, uint64_t until_ns)
{
	struct pollfd p[2] = { { .fd = x->end, .events = POLLIN }, { .fd = sock, .events = events } };

	for (;;) {
		const uint64_t now = clock_boot_ns();
		int n;

		if (now >= until_ns)
			return false;
		n = poll(p, 2, (int)((until_ns - now) / 1000000) + 1);
		if (p[0].revents)
			return false;
		if (n > 0)
			return true;
	}
}

static void send_all(const struct metrics *x, int sock, const char *p, size_t len)
{
	const uint64_t until = clock_boot_ns() + CLIENT_MS * 1000000ull;

	while (len && wait_for(x, sock, POLLOUT, until)) {
		ssize_t n = send(sock, p, len, MSG_NOSIGNAL | MSG_DONTWAIT);

		if (n < 0 && errno != EAGAIN && errno != EINTR)
			return;
		if (n > 0) {
			p += n;
			len -= (size_t)n;
		}
	}
}

/* The head of a request, NUL-terminated.  False: none came. */
static bool receive(const struct metrics *x, int sock, char *buf, size_t size)
{
	const uint64_t until = clock_boot_ns() + CLIENT_MS * 1000000ull;
	size_t len = 0;

	for (;;) {
		ssize_t n;

		buf[len] = 0;
		if (strstr(buf, "\r\n\r\n") || strstr(buf, "\n\n"))
			return true;
		if (len + 1 >= size || !wait_for(x, sock, POLLIN, until))
			return false;
		n = recv(sock, buf + len, size - 1 - len, MSG_DONTWAIT);
		if (n == 0 || (n < 0 && errno != EAGAIN && errno != EINTR))
			return false;
		len += n > 0 ? (size_t)n : 0;
	}
}

static void answer(const struct metrics *x, int sock, const char *status, const char *body, size_t len,
		   bool with_body)
{
	char head[256];
	int n = snprintf(head, sizeof(head),
			 "HTTP/1.1 %s\r\nContent-Type: text/plain; version=0.0.4; charset=utf-8\r\n"
			 "Content-Length: %zu\r\nConnection: close\r\n\r\n", status, len);

	send_all(x, sock, head, (size_t)n);
	if (with_body)
		send_all(x, sock, body, len);
}

static bool path_is(const char *p, const char *path)
{
	const size_t n = strlen(path);

	return strncmp(p, path, n) == 0 && (p[n] == ' ' || p[n] == '?');
}

static void serve(const struct metrics *x, int sock)
{
	static const char where[] = "metrics are at /metrics\n", what[] = "only GET and HEAD are known\n",
			  broken[] = "not a request\n", none[] = "out of memory\n";
	char buf[REQUEST_MAX], *text = NULL;
	const char *p;
	size_t len;
	bool get;

	if (!receive(x, sock, buf, sizeof(buf))) {
		answer(x, sock, "400 Bad Request", broken, sizeof(broken) - 1, true);
		return;
	}
	get = strncmp(buf, "GET ", 4) == 0;
	p = strchr(buf, ' ');
	if (!get && strncmp(buf, "HEAD ", 5) != 0)
		answer(x, sock, "405 Method Not Allowed", what, sizeof(what) - 1, true);
	else if (!path_is(p + 1, "/metrics"))
		answer(x, sock, "404 Not Found", where, sizeof(where) - 1, get);
	else if (stats_text(x->m, &text, &len, NULL))
		answer(x, sock, "500 Internal Server Error", none, sizeof(none) - 1, get);
	else
		answer(x, sock, "200 OK", text, len, get);
	mem_free(text);
}

static void *socket_main(void *arg)
{
	struct metrics *x = arg;

	while (wait_for(x, x->listener, POLLIN, UINT64_MAX)) {
		int sock = accept4(x->listener, NULL, NULL, SOCK_CLOEXEC);

		if (sock < 0)
			continue;
		serve(x, sock);
		shutdown(sock, SHUT_WR);
		close(sock);
	}
	return NULL;
}

/* A socket that nobody listens at is replaced, anything else is somebody's. */
static int make_way(const char *path, const struct sockaddr_un *sa, struct err *err)
{
	struct stat st;
	int sock, r;

	if (lstat(path, &st))
		return errno == ENOENT ? 0 : err_sys(err, errno, "metrics: %s", path);
	if (!S_ISSOCK(st.st_mode))
		return err_set(err, ERR_EXISTS, "metrics: %s exists and is not a socket (for a file, use a name that "
						"ends in .prom)", path);
	sock = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
	if (sock < 0)
		return err_sys(err, errno, "metrics: socket");
	r = connect(sock, (const struct sockaddr *)sa, sizeof(*sa));
	close(sock);
	if (!r)
		return err_set(err, ERR_BUSY, "metrics: %s: another process listens there", path);
	return unlink(path) ? err_sys(err, errno, "metrics: %s", path) : 0;
}

static int listen_at(struct metrics *x, struct err *err)
{
	struct sockaddr_un sa = { .sun_family = AF_UNIX };
	mode_t old;
	int r;

	if (strlen(x->path) >= sizeof(sa.sun_path))
		return err_set(err, ERR_NAME_TOO_LONG, "metrics: %s: too long for a socket", x->path);
	memcpy(sa.sun_path, x->path, strlen(x->path));
	r = make_way(x->path, &sa, err);
	if (r)
		return r;
	x->listener = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
	if (x->listener < 0)
		return err_sys(err, errno, "metrics: socket");
	old = umask(0117);
	r = bind(x->listener, (const struct sockaddr *)&sa, sizeof(sa)) ? errno : 0;
	umask(old);
	if (!r && (listen(x->listener, 16) || lstat(x->path, &x->st)))
		r = errno;
	return r ? err_sys(err, r, "metrics: %s", x->path) : 0;
}

/* ---- beginning and end ---- */

static int find_path(struct metrics *x, const char *where, struct err *err)
{
	char uuid[VUUID_TEXT_LEN + 1];
	const size_t len = strlen(where);
	struct stat st;
	int n;

	vuuid_format(&x->m->info.fs_uuid, uuid);
	if (stat(where, &st) == 0 && S_ISDIR(st.st_mode)) {
		n = snprintf(x->path, sizeof(x->path), "%s/%s.prom", where, uuid);
		x->is_file = true;
	} else {
		n = snprintf(x->path, sizeof(x->path), "%s", where);
		x->is_file = len > 5 && strcmp(where + len - 5, ".prom") == 0;
	}
	return n >= (int)sizeof(x->path) ? err_set(err, ERR_NAME_TOO_LONG, "metrics: %s", where) : 0;
}

static int start(struct metrics *x, struct err *err)
{
	int r = thread_create_masked(&x->thread, x->is_file ? file_main : socket_main, x);

	return r ? err_sys(err, r, "metrics: thread") : 0;
}

static void take_away(const struct metrics *x)
{
	struct stat st;

	if (x->is_file || (lstat(x->path, &st) == 0 && st.st_ino == x->st.st_ino &&
			   st.st_dev == x->st.st_dev))
		unlink(x->path);
}

int metrics_start(struct mnt *m, const char *where, struct metrics **out, struct err *err)
{
	struct metrics *x = mem_zalloc(sizeof(*x));
	int r;

	if (!x)
		return err_set(err, ERR_NOMEM, "metrics");
	x->m = m;
	x->listener = -1;
	x->end = eventfd(0, EFD_CLOEXEC);
	r = x->end < 0 ? err_sys(err, errno, "metrics") : find_path(x, where, err);
	if (!r && x->is_file) {
		r = replace_file(x, err);
		if (r)
			err_wrap(err, "metrics");
	} else if (!r) {
		r = listen_at(x, err);
	}
	if (!r) {
		r = start(x, err);
		if (r)
			take_away(x);
	}
	if (r) {
		if (x->listener >= 0)
			close(x->listener);
		if (x->end >= 0)
			close(x->end);
		mem_free(x);
		return r;
	}
	*out = x;
	return 0;
}

void metrics_stop(struct metrics *x)
{
	if (!x)
		return;
	eventfd_write(x->end, 1);
	pthread_join(x->thread, NULL);
	take_away(x);
	if (x->listener >= 0)
		close(x->listener);
	close(x->end);
	mem_free(x);
}
