/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "vmops/ops/boot/sandbox.h"

#include <fcntl.h>
#include <net/if.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include "common/tree.h"

/* Not $TMPDIR, which another user may be unable to enter. */
#define PARENT "/var/tmp"
#define PREFIX "lunette-sandbox."
/* Created after its parent is locked. */
#define WORK "work"

/* What the child needs between fork and exec. */
struct entry {
	const struct vm_sandbox *s;
	int sock; /* takes the listeners to the parent */
	bool is_root;
	gid_t kvm_group; /* 0: none */
	char uid_map[32], gid_map[32];
};

union descriptors {
	char bytes[CMSG_SPACE(HV_MAX_DRIVES * sizeof(int))];
	struct cmsghdr aligned;
};

static void remove_if_abandoned(const char *dir)
{
	FD_AUTO int fd = open(dir, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
	struct stat st;

	if (fd < 0 || fstat(fd, &st) || st.st_uid != geteuid() || faccessat(fd, WORK, F_OK, 0))
		return;
	if (!flock(fd, LOCK_EX | LOCK_NB))
		(void)tree_remove(dir);
}

void vm_sandbox_remove_abandoned(void)
{
	json_auto_t *names = list_directory(PARENT);
	char dir[PATH_MAX];
	json_t *name;
	size_t i;

	json_array_foreach(names, i, name)
		if (strncmp(json_string_value(name), PREFIX, strlen(PREFIX)) == 0)
			remove_if_abandoned(path_format(dir, PARENT "/%s", json_string_value(name)));
}

int vm_sandbox_open(struct vm_sandbox *s, size_t n_listeners, struct err *err)
{
	char top[] = PARENT "/" PREFIX "XXXXXX";

	*s = (struct vm_sandbox){ .n_listeners = n_listeners };
	vm_sandbox_remove_abandoned();
	if (!mkdtemp(top))
		return err_sys(err, errno, "cannot create a directory in " PARENT);
	path_format(s->dir, "%s/" WORK, top);
	s->lock_fd = open(top, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	if (s->lock_fd < 0 || flock(s->lock_fd, LOCK_EX) || fchmod(s->lock_fd, 0711) || mkdir(s->dir, 0700))
		return err_sys(err, errno, "cannot create %s", s->dir);
	return 0;
}

/* ---- between fork and exec: plain system calls, and -1 with errno set on failure ---- */

static int write_setting(const char *path, const char *text)
{
	FD_AUTO int fd = open(path, O_WRONLY | O_CLOEXEC);

	return fd < 0 || write(fd, text, strlen(text)) < 0 ? -1 : 0;
}

/* Other users than root need a user namespace for that.  They keep their IDs in it. */
static int leave_network(const struct entry *e)
{
	if (e->is_root)
		return unshare(CLONE_NEWNET);
	if (unshare(CLONE_NEWUSER | CLONE_NEWNET) || write_setting("/proc/self/setgroups", "deny"))
		return -1;
	if (write_setting("/proc/self/uid_map", e->uid_map))
		return -1;
	return write_setting("/proc/self/gid_map", e->gid_map);
}

static int enable_loopback(void)
{
	FD_AUTO int sock = socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC, 0);
	struct ifreq request = { .ifr_name = "lo", .ifr_flags = IFF_UP };

	return sock < 0 ? -1 : ioctl(sock, SIOCSIFFLAGS, &request);
}

static int listen_on(size_t port)
{
	const struct sockaddr_in address = { .sin_family = AF_INET,
					     .sin_port = htons((uint16_t)port),
					     .sin_addr.s_addr = htonl(INADDR_LOOPBACK) };
	const int sock = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
	const int on = 1;

	if (sock < 0 || setsockopt(sock, IPPROTO_TCP, TCP_NODELAY, &on, sizeof(on)))
		return -1;
	if (bind(sock, (const struct sockaddr *)&address, sizeof(address)) || listen(sock, 1))
		return -1;
	return sock;
}

static int send_listeners(const struct entry *e)
{
	const size_t bytes = e->s->n_listeners * sizeof(int);
	union descriptors control = { 0 };
	char byte = 0;
	struct iovec data = { &byte, 1 };
	const struct msghdr message = {
		.msg_iov = &data, .msg_iovlen = 1, .msg_control = &control, .msg_controllen = CMSG_SPACE(bytes)
	};
	struct cmsghdr *header = &control.aligned;

	header->cmsg_level = SOL_SOCKET;
	header->cmsg_type = SCM_RIGHTS;
	header->cmsg_len = CMSG_LEN(bytes);
	for (size_t i = 0; i < e->s->n_listeners; i++) {
		const int sock = listen_on(VM_SANDBOX_FIRST_PORT + i);

		if (sock < 0)
			return -1;
		memcpy(control.bytes + CMSG_LEN(i * sizeof(sock)), &sock, sizeof(sock));
	}
	return sendmsg(e->sock, &message, MSG_NOSIGNAL) < 0 ? -1 : 0;
}

static int leave_root(const struct entry *e)
{
	const uid_t id = vm_confined_uid();

	if (chown(".", id, id) || syscall(SYS_setgroups, e->kvm_group != 0, &e->kvm_group))
		return -1;
	return syscall(SYS_setresgid, id, id, id) || syscall(SYS_setresuid, id, id, id) ? -1 : 0;
}

static int enter(const void *ctx)
{
	const struct entry *e = ctx;

	if (chdir(e->s->dir) || leave_network(e) || enable_loopback() || send_listeners(e))
		return -1;
	if (e->is_root && leave_root(e))
		return -1;
	return prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0);
}

/* ---- the parent ---- */

static int receive_listeners(struct vm_sandbox *s, int sock, struct err *err)
{
	const size_t bytes = s->n_listeners * sizeof(int);
	union descriptors control = { 0 };
	char byte;
	struct iovec data = { &byte, 1 };
	struct msghdr message = {
		.msg_iov = &data, .msg_iovlen = 1, .msg_control = &control, .msg_controllen = sizeof(control)
	};

	if (recvmsg(sock, &message, MSG_CMSG_CLOEXEC | MSG_DONTWAIT) < 0)
		return err_sys(err, errno, "cannot receive the sockets of the sandbox");
	if (control.aligned.cmsg_len > CMSG_LEN(0))
		memcpy(s->listeners, control.bytes + CMSG_LEN(0), control.aligned.cmsg_len - CMSG_LEN(0));
	if (control.aligned.cmsg_len != CMSG_LEN(bytes))
		return err_sys(err, EMFILE, "cannot receive the sockets of the sandbox");
	return 0;
}

int vm_sandbox_spawn(struct vm_sandbox *s, const struct proc_params *params, struct err *err)
{
	struct entry e = { .s = s, .is_root = geteuid() == 0 };
	struct proc_params p = *params;
	FD_AUTO int ours = -1, theirs = -1;
	struct stat kvm;
	int r = fd_socketpair(&ours, &theirs, err);

	if (r)
		return r;
	e.sock = theirs;
	if (!stat("/dev/kvm", &kvm))
		e.kvm_group = kvm.st_gid;
	snprintf(e.uid_map, sizeof(e.uid_map), "%u %u 1", geteuid(), geteuid());
	snprintf(e.gid_map, sizeof(e.gid_map), "%u %u 1", getegid(), getegid());
	p.own_group = true;
	p.death_signal = SIGKILL;
	p.setup = enter;
	p.ctx = &e;
	r = proc_spawn(&p, &s->pid, err);
	if (r) {
		err_wrap(err, e.is_root ? "as an unprivileged user in a network namespace"
					: "in a user namespace, which root does not need");
		return r;
	}
	return receive_listeners(s, ours, err);
}

/* The program is not reaped, so the ID of its process group stays taken. */
bool vm_sandbox_has_ended(const struct vm_sandbox *s)
{
	siginfo_t info = { 0 };

	return waitid(P_PID, (id_t)s->pid, &info, WEXITED | WNOHANG | WNOWAIT) || info.si_pid;
}

int vm_sandbox_end(struct vm_sandbox *s)
{
	int status;

	if (s->pid <= 0)
		return -1;
	kill(-s->pid, SIGKILL);
	status = proc_wait(s->pid);
	s->pid = 0;
	return status;
}

void vm_sandbox_close(struct vm_sandbox *s)
{
	MEM_AUTO char *top = *s->dir ? path_dirname(s->dir) : NULL;

	(void)vm_sandbox_end(s);
	for (size_t i = 0; i < s->n_listeners; i++)
		fd_close(&s->listeners[i]);
	if (top)
		(void)tree_remove(top);
	fd_close(&s->lock_fd);
}
