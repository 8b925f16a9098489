/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The serial ports and the VNC socket.  The supervisor owns their files, because QEMU cannot reach the filesystem. */
#include <fcntl.h>
#include <linux/openat2.h>
#include <poll.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "common/clock.h"
#include "common/log.h"
#include "vmops/supervisor/supervisor.h"

#define MAX_CLIENTS 8
#define MAX_LOG_BYTES (1 << 20)
#define FLUSH_MS 50

enum { GUEST, LISTENER, FIRST_CLIENT };

struct port {
	struct supervisor *s;
	char *file; /* serialN.fileName, relative to the VM's directory; NULL: none */
	struct pollfd fds[FIRST_CLIENT + MAX_CLIENTS];
	char pending[4096]; /* not logged yet: QEMU sends one byte at a time */
	size_t n_pending;
	uint64_t flushed_ns;
};

static _Atomic unsigned open_ports;

/* Returns the new size.  The file is not kept open, so that it survives a remount or a move.  No symbolic link
 * leads it out of @dir. */
static off_t append(int dir, const char *name, const struct port *p)
{
	const struct open_how how = { O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC | O_NOFOLLOW, 0600, RESOLVE_BENEATH };
	FD_AUTO int fd = (int)syscall(SYS_openat2, dir, name, &how, sizeof(how));

	return fd < 0 || hv_write_all(fd, p->pending, p->n_pending) ? 0 : lseek(fd, 0, SEEK_CUR);
}

static void rotate_log(struct supervisor *s)
{
	(void)renameat(s->run_dir, "serial.log", s->run_dir, "serial.log.1");
}

static void flush(struct port *p)
{
	char path[PATH_MAX];

	if (p->fds[LISTENER].fd >= 0 && append(p->s->run_dir, "serial.log", p) > MAX_LOG_BYTES) {
		rotate_log(p->s);
		(void)append(p->s->run_dir, "serial.log", &(struct port){ 0 });
	}
	if (p->file) {
		FD_AUTO int dir = -1;

		pthread_mutex_lock(&p->s->home_mutex);
		dir = open(path_beside(path, p->s->vmx, "."), O_PATH | O_CLOEXEC);
		(void)append(dir, p->file, p);
		pthread_mutex_unlock(&p->s->home_mutex);
	}
	/* A client that does not keep up loses output; it must not stall the guest. */
	for (size_t i = FIRST_CLIENT; i < ARRAY_LEN(p->fds); i++)
		if (p->fds[i].fd >= 0)
			(void)send(p->fds[i].fd, p->pending, p->n_pending, MSG_DONTWAIT | MSG_NOSIGNAL);
	p->n_pending = 0;
	p->flushed_ns = clock_boot_ns();
}

static void serve_clients(struct port *p)
{
	FD_AUTO int fresh = p->fds[LISTENER].revents ? accept4(p->fds[LISTENER].fd, NULL, NULL, SOCK_CLOEXEC) : -1;
	char input[4096];

	for (struct pollfd *c = p->fds + FIRST_CLIENT; c < p->fds + ARRAY_LEN(p->fds); c++) {
		const ssize_t n = c->revents ? read(c->fd, input, sizeof(input)) : 0;

		if (n > 0)
			(void)send(p->fds[GUEST].fd, input, (size_t)n, MSG_DONTWAIT | MSG_NOSIGNAL);
		else if (c->revents)
			fd_close(&c->fd);
		if (c->fd < 0) {
			c->fd = fresh;
			fresh = -1;
		}
	}
}

static void *run_port(void *arg)
{
	struct port *p = arg;

	while (TEMP_FAILURE_RETRY(poll(p->fds, ARRAY_LEN(p->fds), p->n_pending ? FLUSH_MS : -1)) >= 0) {
		serve_clients(p);
		if (p->fds[GUEST].revents) {
			const ssize_t n =
				read(p->fds[GUEST].fd, p->pending + p->n_pending, sizeof(p->pending) - p->n_pending);

			if (n <= 0)
				break;
			p->n_pending += (size_t)n;
		}
		if (p->n_pending == sizeof(p->pending) ||
		    (p->n_pending && clock_boot_ns() - p->flushed_ns >= FLUSH_MS * 1000000ull))
			flush(p);
	}
	if (p->n_pending)
		flush(p);
	open_ports--;
	return NULL;
}

static int start_port(struct port *p, struct hv_serial *serial, bool console, struct err *err)
{
	char path[PATH_MAX];
	int r;

	for (size_t i = 0; i < ARRAY_LEN(p->fds); i++)
		p->fds[i] = (struct pollfd){ .fd = -1, .events = POLLIN };
	if (console) {
		rotate_log(p->s);
		p->fds[LISTENER].fd = unix_listen(run_path(path, p->s->env, p->s->vmx, "serial"), err);
		if (p->fds[LISTENER].fd < 0)
			return p->fds[LISTENER].fd;
		flush(p);
	}
	if (serial->kind == HV_SERIAL_FILE)
		p->file = mem_strdup(serial->target + strlen(p->s->m->dir) + 1);
	serial->kind = HV_SERIAL_FD;
	r = fd_socketpair(&p->fds[GUEST].fd, &serial->fd, err);
	if (!r)
		r = thread_start(run_port, p, err);
	open_ports += !r;
	return r;
}

/* The first port is the console, unless the .vmx connects it to the network. */
int sv_start_serial(struct supervisor *s, struct err *err)
{
	static struct port ports[HV_MAX_SERIALS];
	int r = 0;

	for (unsigned i = 0; i < HV_MAX_SERIALS && !r; i++) {
		struct hv_serial *serial = &s->m->serials[i];

		ports[i].s = s;
		if (serial->kind == HV_SERIAL_FILE || (i == 0 && serial->kind == HV_SERIAL_NONE))
			r = start_port(&ports[i], serial, i == 0, err);
	}
	return r;
}

void sv_flush_serial(void)
{
	for (int i = 0; open_ports && i < 2000; i++)
		usleep(1000);
}

/* The permissions of the socket replace the VNC password. */
static void *accept_vnc(void *arg)
{
	struct supervisor *s = arg;
	struct err err;

	for (;;) {
		FD_AUTO int client = accept4(s->vnc_listener, NULL, NULL, SOCK_CLOEXEC);

		if (client < 0)
			usleep(100000);
		else if (hv_instance_pass_fd(s->qemu, "vnc", client, &err) ||
			 hv_instance_call(
				 s->qemu, "add_client",
				 json_pack("{s:s, s:s, s:b}", "protocol", "vnc", "fdname", "vnc", "skipauth", true),
				 NULL, &err))
			log_warn("hv", "cannot connect a VNC client: %s", err.msg);
	}
	return NULL;
}

int sv_start_vnc(struct supervisor *s, struct err *err)
{
	char path[PATH_MAX];

	if (s->m->vnc.port)
		sv_publish(s, "vnc_address", json_sprintf("%s:%u", s->m->vnc.address, s->m->vnc.port));
	s->vnc_listener = unix_listen(run_path(path, s->env, s->vmx, "vnc"), err);
	return s->vnc_listener < 0 ? s->vnc_listener : thread_start(accept_vnc, s, err);
}
