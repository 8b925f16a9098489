/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "mount/mount.h"

#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include "common/mem.h"

void ctl_conn_init(struct ctl_conn *c, int sock, size_t max)
{
	memset(c, 0, sizeof(*c));
	c->sock = sock;
	c->max = max;
	c->fd = -1;
}

void ctl_conn_fini(struct ctl_conn *c)
{
	if (c->fd >= 0)
		close(c->fd);
	if (c->sock >= 0)
		close(c->sock);
	mem_free(c->buf);
	ctl_conn_init(c, -1, 0);
}

/* Keep one descriptor, close what else came. */
static void take_fds(struct ctl_conn *c, struct msghdr *mh)
{
	for (struct cmsghdr *h = CMSG_FIRSTHDR(mh); h; h = CMSG_NXTHDR(mh, h)) {
		size_t n;

		if (h->cmsg_level != SOL_SOCKET || h->cmsg_type != SCM_RIGHTS)
			continue;
		n = (h->cmsg_len - CMSG_LEN(0)) / sizeof(int);
		for (size_t i = 0; i < n; i++) {
			int fd;

			memcpy(&fd, CMSG_DATA(h) + i * sizeof(int), sizeof(fd));
			if (c->fd < 0)
				c->fd = fd;
			else
				close(fd);
		}
	}
}

/* More bytes into the buffer. */
static int more(struct ctl_conn *c, const _Atomic bool *stop)
{
	union {
		struct cmsghdr h;
		char b[CMSG_SPACE(4 * sizeof(int))];
	} ctl;
	struct iovec iov;
	struct msghdr mh = { .msg_iov = &iov, .msg_iovlen = 1 };
	ssize_t n;

	if (c->cap - c->len < 4096) {
		size_t cap = c->cap ? c->cap * 2 : 8192;
		char *p;

		if (c->cap >= c->max)
			return -EMSGSIZE;
		if (cap > c->max)
			cap = c->max;
		p = mem_realloc(c->buf, cap);
		if (!p)
			return -ENOMEM;
		c->buf = p;
		c->cap = cap;
	}
	do {
		iov = (struct iovec){ c->buf + c->len, c->cap - c->len };
		mh.msg_control = ctl.b;
		mh.msg_controllen = sizeof(ctl.b);
		n = recvmsg(c->sock, &mh, MSG_CMSG_CLOEXEC);
		if (n < 0 && errno == EINTR && stop && atomic_load(stop))
			return -EINTR;
	} while (n < 0 && errno == EINTR);
	if (n < 0)
		return -errno;
	take_fds(c, &mh);
	if (n == 0)
		return -ENOTCONN;
	c->len += (size_t)n;
	return 0;
}

/* An upper bound: each value but the first follows one of these characters. */
static size_t count_values(const char *text, size_t len)
{
	size_t n = 1;

	for (size_t i = 0; i < len; i++)
		n += text[i] == ',' || text[i] == '[' || text[i] == '{';
	return n;
}

int ctl_recv(struct ctl_conn *c, const _Atomic bool *stop, json_t **msg, int *fd)
{
	size_t seen = 0;
	char *nl;
	size_t line;

	while (!(nl = c->len ? memchr(c->buf + seen, '\n', c->len - seen) : NULL)) {
		int r;

		seen = c->len;
		r = more(c, stop);
		if (r)
			return r;
	}
	line = (size_t)(nl - c->buf);
	*msg = c->max_values && count_values(c->buf, line) > c->max_values ? NULL : json_loadb(c->buf, line, JSON_REJECT_DUPLICATES, NULL);
	memmove(c->buf, nl + 1, c->len - line - 1);
	c->len -= line + 1;
	*fd = c->fd;
	c->fd = -1;
	if (!*msg || !json_is_object(*msg)) {
		json_decref(*msg);
		*msg = NULL;
		if (*fd >= 0)
			close(*fd);
		*fd = -1;
		return -EPROTO;
	}
	return 0;
}

static int send_all(int sock, const char *p, size_t len, int fd)
{
	union {
		struct cmsghdr h;
		char b[CMSG_SPACE(sizeof(int))];
	} ctl;

	while (len) {
		struct iovec iov = { (void *)(uintptr_t)p, len };
		struct msghdr mh = { .msg_iov = &iov, .msg_iovlen = 1 };
		ssize_t n;

		if (fd >= 0) {
			memset(&ctl, 0, sizeof(ctl));
			mh.msg_control = ctl.b;
			mh.msg_controllen = sizeof(ctl.b);
			ctl.h.cmsg_level = SOL_SOCKET;
			ctl.h.cmsg_type = SCM_RIGHTS;
			ctl.h.cmsg_len = CMSG_LEN(sizeof(int));
			memcpy(CMSG_DATA(&ctl.h), &fd, sizeof(fd));
		}
		n = sendmsg(sock, &mh, MSG_NOSIGNAL);
		if (n < 0 && errno == EINTR)
			continue;
		if (n < 0)
			return -errno;
		fd = -1;
		p += n;
		len -= (size_t)n;
	}
	return 0;
}

int ctl_send(struct ctl_conn *c, const json_t *msg, int fd)
{
	char *text;
	size_t len;
	int r;

	errno = 0;
	text = json_dumps(msg, JSON_COMPACT);
	if (!text)
		return errno == ENOMEM ? -ENOMEM : -EILSEQ;
	len = strlen(text);
	text[len] = '\n';               /* jansson's own buffer; its NUL is no longer needed */
	r = send_all(c->sock, text, len + 1, fd);
	free(text);
	return r;
}

int ctl_socket_path(const char *dir, const struct vuuid *uuid, unsigned nth, char *path,
		    size_t size)
{
	char text[VUUID_TEXT_LEN + 1], number[16] = "";
	int n;

	if (nth)
		snprintf(number, sizeof(number), "-%u", nth + 1);

	vuuid_format(uuid, text);
	n = snprintf(path, size, "%s/%s%s.sock", dir, text, number);
	return n < 0 || (size_t)n >= size ? -ENAMETOOLONG : 0;
}

bool ctl_peer_ok(int sock, pid_t *pid)
{
	struct ucred cr;
	socklen_t len = sizeof(cr);

	if (getsockopt(sock, SOL_SOCKET, SO_PEERCRED, &cr, &len))
		return false;
	if (pid)
		*pid = cr.pid;
	return cr.uid == 0 || cr.uid == geteuid();
}

json_t *ctl_error_reply(const struct err *err)
{
	json_t *msg = json_object(), *e = js_obj(msg, "error");

	js_str(e, "class", err_cause_name(err->cause));
	js_str(e, "desc", err->msg);
	js_u64(e, "errno", (uint64_t)err->errnum);
	return msg;
}

json_t *ctl_progress_event(const char *what, uint64_t done, uint64_t total, const char *unit)
{
	json_t *msg = json_pack("{s:s}", "event", "PROGRESS"), *data = js_obj(msg, "data");

	js_str(data, "what", what);
	js_u64(data, "done", done);
	js_u64(data, "total", total);
	js_str(data, "unit", unit);
	return msg;
}
