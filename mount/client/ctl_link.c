/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include <fcntl.h>
#include <stdio.h>
#include <sys/socket.h>
#include <sys/un.h>

#include "common/clock.h"
#include "common/process.h"
#include "mount/mount.h"

#define SOCKET_TYPE (SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK)

int ctl_conn_connect(struct ctl_conn *conn, const char *path, pid_t *pid)
{
	struct sockaddr_un address = { .sun_family = AF_UNIX };
	int r = 0;

	ctl_conn_init(conn, socket(AF_UNIX, SOCKET_TYPE, 0), CTL_MAX_REPLY);
	snprintf(address.sun_path, sizeof(address.sun_path), "%s", path);
	if (connect(conn->sock, (struct sockaddr *)&address, sizeof(address)))
		r = -errno;
	else if (!ctl_peer_ok(conn->sock, pid))
		r = -EACCES;
	if (r)
		ctl_conn_fini(conn);
	return r == -ECONNREFUSED || r == -ENOTDIR || r == -EACCES ? -ENOENT : r;
}

int ctl_link_open(struct ctl_link *l, const char *path, const char *command, json_t *args)
{
	int pair[2] = { -1, -1 };
	int r;

	*l = (struct ctl_link){ .state = CTL_LINK_OPENING, .asked = true, .heard_ns = clock_boot_ns() };
	js_bool(args, "subscribe", true);
	l->request = json_pack("{s:s, s:o}", "execute", command, "arguments", args);
	r = ctl_conn_connect(&l->conn, path, &l->pid);
	if (!r && socketpair(AF_UNIX, SOCKET_TYPE, 0, pair))
		r = -errno;
	if (!r)
		r = ctl_send(&l->conn, l->request, pair[1]);
	l->stream = pair[0];
	fd_close(&pair[1]);
	if (r)
		ctl_link_close(l);
	return r == -EPIPE || r == -ECONNRESET ? -ENOENT : r;
}

void ctl_link_close(struct ctl_link *l)
{
	if (l->state == CTL_LINK_CLOSED)
		return;
	ctl_conn_fini(&l->conn);
	fd_close(&l->stream);
	json_decref(l->request);
	json_decref(l->greeting);
	l->request = l->greeting = NULL;
	l->state = CTL_LINK_CLOSED;
}

uint64_t ctl_link_silence_ms(const struct ctl_link *l)
{
	return (clock_boot_ns() - l->heard_ns) / 1000000;
}

static json_t *take_reply(struct ctl_link *l, const json_t *message)
{
	json_t *result = json_object_get(message, "return");

	l->asked = false;
	if (js_flag(result, "subscribed")) {
		json_object_del(result, "subscribed");
		ctl_conn_fini(&l->conn);
		ctl_conn_init(&l->conn, l->stream, CTL_MAX_REPLY);
		l->stream = -1;
		l->state = CTL_LINK_PUSHED;
	} else {
		fd_close(&l->stream);
		l->state = CTL_LINK_POLLED;
	}
	return result ? json_incref(result) : json_object();
}

static void ask_again(struct ctl_link *l)
{
	if (l->state != CTL_LINK_POLLED || l->asked || ctl_link_silence_ms(l) < CTL_LINK_POLL_MS)
		return;
	l->asked = true;
	if (ctl_send(&l->conn, l->request, -1))
		ctl_link_close(l);
}

json_t *ctl_link_read(struct ctl_link *l)
{
	while (l->state != CTL_LINK_CLOSED) {
		json_auto_t *message = NULL;
		FD_AUTO int fd = -1;
		const int r = ctl_recv(&l->conn, NULL, &message, &fd);

		if (r == -EAGAIN) {
			ask_again(l);
			break;
		}
		if (r) {
			ctl_link_close(l);
		} else if (!l->greeting) {
			l->greeting = json_incref(json_object_get(message, "lunette"));
		} else {
			l->heard_ns = clock_boot_ns();
			return l->state == CTL_LINK_PUSHED ? json_incref(message) : take_reply(l, message);
		}
	}
	return NULL;
}

int ctl_link_accept(const json_t *args, int fd, json_t *result)
{
	int copy;

	if (!js_flag(args, "subscribe") || fcntl(fd, F_SETFL, O_NONBLOCK))
		return -1;
	copy = fcntl(fd, F_DUPFD_CLOEXEC, 3);
	if (copy >= 0)
		js_bool(result, "subscribed", true);
	return copy;
}

int ctl_link_push(int fd, const json_t *result)
{
	struct ctl_conn conn = { .sock = fd };

	return ctl_send(&conn, result, -1);
}
