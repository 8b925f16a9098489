/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The life of the supervisor process. */
#include <fcntl.h>
#include <malloc.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/file.h>
#include <sys/signalfd.h>
#include <unistd.h>

#include "common/log_queue.h"
#include "common/resident.h"
#include "vmops/supervisor/supervisor.h"

#define START_TIMEOUT_S 30

/* The result of the command that this thread runs; it receives the warnings. */
static thread_local json_t *current_result;

static void write_log(void *ctx, enum log_level level, const char *module, const char *line)
{
	const time_t now = time(NULL);
	char when[32];
	struct tm tm;

	(void)ctx;
	(void)module;
	strftime(when, sizeof(when), "%FT%TZ", gmtime_r(&now, &tm));
	dprintf(STDERR_FILENO, "%s %s: %s\n", when, log_level_to_str(level), line);
}

static void queue_log(void *ctx, enum log_level level, const char *module, const char *line)
{
	log_queue_put(ctx, level, module, line);
	if (current_result && level <= LOG_LVL_WARN)
		vm_warn(&(struct vm_call){ .result = current_result }, "%s", line);
}

static int handle(void *ctx, struct rpc_request *req)
{
	int r;

	current_result = req->result;
	r = sv_command(ctx, req);
	current_result = NULL;
	if (strcmp(req->command, "status") != 0)
		sv_push(ctx); /* before the reply, so that the caller's next list shows the effect */
	return r;
}

static int lock_run_dir(struct supervisor *s, struct err *err)
{
	char path[PATH_MAX];
	int r = vm_make_private_dir(run_path(path, s->env, s->vmx, ""), err);

	if (r)
		return r;
	s->run_dir = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	if (s->run_dir < 0)
		return err_sys(err, errno, "cannot open %s", path);
	/* The previous supervisor may still be exiting. */
	for (int tries = 0; flock(s->run_dir, LOCK_EX | LOCK_NB); tries++) {
		if (tries == 300)
			return err_set(err, ERR_BUSY, "%s: the VM is already running", s->vmx);
		usleep(10000);
	}
	return 0;
}

static void report_ready(struct supervisor *s, int ready_fd)
{
	FD_AUTO int log = -1;

	(void)renameat(s->run_dir, "supervisor.log", s->run_dir, "supervisor.log.1");
	log = openat(s->run_dir, "supervisor.log", O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0600);
	proc_detached(ready_fd, log);
}

/* SIGTERM and SIGINT ask the guest to shut down, as with hv run. */
static void prepare_process(struct supervisor *s)
{
	sigset_t set;

	close_range(3, ~0u, 0);
	mallopt(M_ARENA_MAX, 1);
	mallopt(M_MMAP_THRESHOLD, 128 << 10);
	fd_raise_limit();
	signal(SIGPIPE, SIG_IGN);
	signal(SIGCHLD, SIG_DFL);
	sigemptyset(&set);
	sigaddset(&set, SIGTERM);
	sigaddset(&set, SIGINT);
	sigprocmask(SIG_BLOCK, &set, NULL);
	s->signal_fd = signalfd(-1, &set, SFD_CLOEXEC | SFD_NONBLOCK);
	log_init(write_log, NULL, LOG_LVL_INFO);
}

static bool wait_for_start(struct supervisor *s)
{
	struct timespec deadline;
	bool started;

	clock_gettime(CLOCK_MONOTONIC, &deadline);
	deadline.tv_sec += START_TIMEOUT_S;
	pthread_mutex_lock(&s->mutex);
	while (s->phase == SV_WAITING)
		if (pthread_cond_clockwait(&s->changed, &s->mutex, CLOCK_MONOTONIC, &deadline) &&
		    s->phase == SV_WAITING)
			s->phase = SV_ENDING;
	while (s->phase == SV_STARTING)
		pthread_cond_wait(&s->changed, &s->mutex);
	started = s->phase == SV_STARTED;
	pthread_mutex_unlock(&s->mutex);
	return started;
}

/* Pausing the VM when a lease lapses must not wait for a page. */
static void stay_resident(void)
{
	struct err err;

	malloc_trim(0);
	if (resident_lock(&err))
		log_info("hv", "%s", err.msg);
}

int vm_supervise(const struct vm_env *env, const char *vmx, struct err *err)
{
	/* Static, because other threads use it until the process exits. */
	static struct supervisor s = { .command_mutex = PTHREAD_MUTEX_INITIALIZER,
				       .home_mutex = PTHREAD_RECURSIVE_MUTEX_INITIALIZER_NP,
				       .mutex = PTHREAD_MUTEX_INITIALIZER,
				       .changed = PTHREAD_COND_INITIALIZER,
				       .paused = PAUSE_STARTING };
	char path[PATH_MAX];
	const struct rpc_params params = {
		run_path(path, env, vmx, "control"), "supervisor", handle, sv_connection_closed, &s, false
	};
	struct rpc_server *server = NULL;
	struct hv_exit end;
	int ready = -1, r;

	s.env = env;
	s.status = json_object();
	path_format(s.vmx, "%s", vmx);
	prepare_process(&s);
	r = lock_run_dir(&s, err);
	if (!r)
		r = mnt_store_host(env->control_dirs, &s.store, err);
	if (!r)
		r = proc_detach(&ready, err);
	if (r)
		return r;
	log_queue_start(write_log, NULL);
	log_init(queue_log, NULL, LOG_LVL_INFO);
	r = rpc_start(&params, &server, err);
	if (!r)
		r = thread_start(sv_publisher, &s, err);
	if (r)
		return r;
	vm_note_change(env, vmx);
	report_ready(&s, ready);
	if (wait_for_start(&s)) {
		stay_resident();
		while (hv_engine_qemu()->wait(s.qemu, &end, NULL))
			sv_kill(&s, VM_REASON_CRASHED);
		pthread_mutex_lock(&s.command_mutex);
		sv_set_phase(&s, SV_ENDING);
		sv_finish(&s, &end);
		pthread_mutex_unlock(&s.command_mutex);
	}
	log_queue_flush();
	(void)unlinkat(s.run_dir, "control", 0);
	rpc_drain(server);
	return 0;
}
