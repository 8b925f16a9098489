/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "common/process.h"

#include <fcntl.h>
#include <limits.h>
#include <poll.h>
#include <signal.h>
#include <stdint.h>
#include <stdlib.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include "common/clock.h"
#include "common/mem.h"
#include "common/str.h"
#include "config.h"

#define POLL_MS 50

/* Returns only on failure, with errno set. */
static void exec_child(const struct proc_params *p, pid_t parent)
{
	sigset_t none;

	sigemptyset(&none);
	sigprocmask(SIG_SETMASK, &none, NULL);
	unsetenv("NOTIFY_SOCKET"); /* systemd accepts notifications only from the main process of a service */
	for (size_t i = 0; p->environment && p->environment[i]; i++)
		if (putenv(p->environment[i]))
			return;
	if (p->own_group && setpgid(0, 0))
		return;
	for (int fd = 0; fd < 3; fd++)
		if (p->stdio[fd] && dup2(p->stdio[fd], fd) < 0)
			return;
	for (size_t i = 0; i < p->n_keep_fds; i++)
		if (p->keep_fds[i] > 0 && fcntl(p->keep_fds[i], F_SETFD, 0))
			return;
	if (p->setup && p->setup(p->ctx))
		return;
	/* After setup(), because changing the user clears it. */
	if (p->death_signal && (prctl(PR_SET_PDEATHSIG, p->death_signal) || getppid() != parent))
		return;
	execvp(p->path ?: p->argv[0], (char *const *)(uintptr_t)p->argv);
}

int proc_spawn(const struct proc_params *p, pid_t *pid, struct err *err)
{
	const pid_t parent = getpid();
	int report[2], e;

	*pid = -1;
	if (pipe2(report, O_CLOEXEC))
		return err_sys(err, errno, "cannot run %s", p->argv[0]);
	*pid = fork();
	if (*pid == 0) {
		exec_child(p, parent);
		e = errno;
		(void)!write(report[1], &e, sizeof(e));
		_exit(127);
	}
	e = *pid < 0 ? errno : 0;
	close(report[1]);
	(void)!TEMP_FAILURE_RETRY(read(report[0], &e, sizeof(e)));
	close(report[0]);
	if (!e)
		return 0;
	proc_kill(*pid);
	*pid = -1;
	return err_sys(err, e, "cannot run %s", p->argv[0]);
}

int proc_wait(pid_t pid)
{
	int status = -1;

	(void)TEMP_FAILURE_RETRY(waitpid(pid, &status, 0));
	return status;
}

void proc_kill(pid_t pid)
{
	if (pid <= 0)
		return;
	kill(pid, SIGKILL);
	(void)proc_wait(pid);
}

static void read_output(int fd, char *out, size_t size)
{
	ssize_t n = pread(fd, out, size - 1, 0);

	while (n > 0 && out[n - 1] == '\n')
		n--;
	out[n > 0 ? n : 0] = '\0';
}

/* Most programs begin their message with their name, which is not repeated. */
static int report_failure(const char *name, bool is_internal, int stderr_fd, struct err *err)
{
	const size_t len = strlen(name);
	char output[ERR_MSG_MAX];
	const char *message = output;

	read_output(stderr_fd, output, sizeof(output));
	if (strncmp(output, name, len) == 0 && strncmp(output + len, ": ", 2) == 0)
		message += len + 2;
	if (is_internal && *message)
		return err_set(err, ERR_CHILD, "%s", message);
	return err_set(err, ERR_CHILD, "%s failed%s%s", name, *message ? ": " : "", message);
}

int proc_set_oom_score(pid_t pid, int adjustment)
{
	MEM_AUTO char *path = str_fmt("/proc/%d/oom_score_adj", (int)pid);
	FD_AUTO int fd = path ? open(path, O_WRONLY | O_CLOEXEC) : -1;

	return fd < 0 || dprintf(fd, "%d", adjustment) < 0 ? -errno : 0;
}

bool proc_is_stopped(pid_t pid)
{
	MEM_AUTO char *path = str_fmt("/proc/%d/stat", (int)pid);
	FD_AUTO int fd = path ? open(path, O_RDONLY | O_CLOEXEC) : -1;
	char text[128] = "";

	return fd >= 0 && read(fd, text, sizeof(text) - 1) > 0 && strncmp(strrchr(text, ')') ?: "", ") T", 3) == 0;
}

/* Without a pidfd, the end of the process is noticed by polling. */
static int wait_within(pid_t pid, const char *name, unsigned timeout_s, int *status, struct err *err)
{
	const uint64_t deadline = clock_boot_ns() + timeout_s * 1000000000ull;
	FD_AUTO int pidfd = (int)syscall(SYS_pidfd_open, pid, 0);

	while (!TEMP_FAILURE_RETRY(waitpid(pid, status, timeout_s ? WNOHANG : 0))) {
		if (clock_boot_ns() > deadline) {
			kill(-pid, SIGKILL);
			proc_kill(pid);
			return err_set(err, ERR_UNKNOWN_OUTCOME, "%s did not finish within %u seconds", name,
				       timeout_s);
		}
		(void)fd_wait(pidfd, POLL_MS);
	}
	return 0;
}

int proc_run_within(const char *const *argv, unsigned timeout_s, char *out, size_t size, struct err *err)
{
	FD_AUTO int out_fd = memfd_create("stdout", MFD_CLOEXEC), err_fd = memfd_create("stderr", MFD_CLOEXEC);
	const struct proc_params p = { .argv = argv, .stdio = { 0, out_fd, err_fd } };
	const char *name = path_basename(argv[0]);
	int status = -1;
	pid_t pid;
	int r = proc_spawn(&p, &pid, err);

	if (!r)
		r = wait_within(pid, name, timeout_s, &status, err);
	if (r)
		return r;
	if (out)
		read_output(out_fd, out, size);
	return status ? report_failure(name, false, err_fd, err) : 0;
}

int proc_run(const char *const *argv, char *out, size_t size, struct err *err)
{
	return proc_run_within(argv, PROC_TIMEOUT_S, out, size, err);
}

int proc_capture(const char *const *argv, const struct proc_limits *limits, char **output, struct err *err)
{
	FD_AUTO int in_fd = memfd_create("stdin", MFD_CLOEXEC), out_fd = memfd_create("stdout", MFD_CLOEXEC),
		    err_fd = memfd_create("stderr", MFD_CLOEXEC);
	char *const environment[] = { limits->variable, NULL };
	const struct proc_params p = {
		.argv = argv, .stdio = { in_fd, out_fd, err_fd }, .environment = environment, .own_group = true
	};
	const char *input = limits->input ?: "", *name = path_basename(argv[0]);
	int status = -1, r;
	size_t size;
	pid_t pid;

	if (pwrite(in_fd, input, strlen(input), 0) != (ssize_t)strlen(input))
		return err_sys(err, errno, "cannot run %s", name);
	r = proc_spawn(&p, &pid, err);
	if (r)
		return r;
	r = wait_within(pid, name, limits->timeout_s, &status, err);
	if (r)
		return r;
	size = (size_t)lseek(out_fd, 0, SEEK_END);
	if (output && (size > limits->max_output || !(*output = mem_alloc(size + 1))))
		return err_set(err, ERR_TOO_BIG, "%s has printed more than %zu bytes", name, limits->max_output);
	if (output)
		read_output(out_fd, *output, size + 1);
	return status ? report_failure(name, limits->is_internal, err_fd, err) : 0;
}

int proc_detach(int *ready_fd, struct err *err)
{
	FD_AUTO int wait_fd = -1;
	const pid_t pid = fd_socketpair(&wait_fd, ready_fd, err) ? -1 : fork();
	char byte;

	if (pid > 0) {
		close(*ready_fd);
		_exit(read(wait_fd, &byte, 1) != 1);
	}
	return pid < 0 || setsid() < 0 ? err_sys(err, errno, "cannot run in the background") : 0;
}

void proc_detached(int ready_fd, int log_fd)
{
	FD_AUTO int null = open("/dev/null", O_RDWR | O_CLOEXEC);

	dup2(null, STDIN_FILENO);
	dup2(null, STDOUT_FILENO);
	dup2(log_fd < 0 ? null : log_fd, STDERR_FILENO);
	(void)!chdir("/");
	(void)!write(ready_fd, "", 1);
	close(ready_fd);
}

char *proc_which(const char *name)
{
	const char *dirs = getenv("PATH") ?: "/usr/bin:/bin";

	if (strchr(name, '/'))
		return mem_strdup(name);
	for (size_t n; *dirs; dirs += n + (dirs[n] == ':')) {
		char *path;

		n = strcspn(dirs, ":");
		path = str_fmt("%.*s/%s", (int)n, dirs, name);
		if (!path || !access(path, X_OK))
			return path;
		mem_free(path);
	}
	return NULL;
}

char *proc_find_helper(const char *name, const char *installed_dir)
{
	char self[PATH_MAX] = "", *path;
	const int dir_len =
		readlink("/proc/self/exe", self, sizeof(self) - 1) > 0 ? (int)(path_basename(self) - self) : 0;

	path = str_fmt("%.*s%s", dir_len, self, name);
	for (const char *tail = installed_dir; dir_len && path && tail; tail = strchr(tail + 1, '/')) {
		if (!access(path, R_OK))
			return path;
		mem_free(path);
		path = str_fmt("%.*s..%s/%s", dir_len, self, tail, name);
	}
	if (dir_len && path && !access(path, R_OK))
		return path;
	mem_free(path);
	return str_fmt("%s/%s", installed_dir, name);
}

void fd_raise_limit(void)
{
	struct rlimit limit;

	if (getrlimit(RLIMIT_NOFILE, &limit))
		return;
	limit.rlim_cur = limit.rlim_max;
	(void)setrlimit(RLIMIT_NOFILE, &limit);
}

void fd_close(int *fd)
{
	const int saved = errno;

	if (*fd > 0)
		close(*fd);
	*fd = -1;
	errno = saved;
}

bool fd_wait(int fd, int timeout_ms)
{
	struct pollfd p = { .fd = fd, .events = POLLIN };

	return TEMP_FAILURE_RETRY(poll(&p, 1, timeout_ms)) > 0;
}

int fd_socketpair(int *a, int *b, struct err *err)
{
	int pair[2];

	if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, pair))
		return err_sys(err, errno, "cannot create a socket pair");
	*a = pair[0];
	*b = pair[1];
	return 0;
}

void proc_find_plugin(const char *name, char *buf, size_t size)
{
	MEM_AUTO char *file = str_fmt("nbdkit-%s-plugin.so", name);
	MEM_AUTO char *path = file ? proc_find_helper(file, LUNETTE_PLUGINDIR) : NULL;

	(void)snprintf(buf, size, "%s", path ?: name);
}

int fd_pwrite_all(int fd, const void *buf, size_t len, uint64_t off)
{
	for (size_t at = 0; at < len;) {
		const ssize_t n = TEMP_FAILURE_RETRY(pwrite(fd, (const char *)buf + at, len - at, (off_t)(off + at)));

		if (n <= 0)
			return n ? -errno : -EIO;
		at += (size_t)n;
	}
	return 0;
}
