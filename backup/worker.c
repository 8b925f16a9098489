/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Starts and watches a worker.  It counts as blocked while it uses no CPU time: a long flush reports no progress, but
 * wakes for each page that is written.  A rare wake-up, as while an SMB client reconnects, earns only a little time.
 */
#include <pthread.h>
#include <signal.h>
#include <sys/socket.h>
#include <time.h>

#include "backup/private.h"
#include "backup/worker.h"
#include "config.h"

#define PROGRAM "lunette-backup-worker"
#define TICK_MS 100
#define WAKE_CREDIT_MS 2000u
#define CANCEL_GRACE_MS 3000u
#define RELEASE_WAIT_MS 10000
#define MAX_STUCK 32u /* for each target */
#define MAX_ARGUMENTS 16u

struct worker {
	struct backup_work *work;
	const char *target;
	pid_t pid;
	struct ctl_conn conn;
	int control; /* a byte cancels the operation, and the end of the stream ends the worker */
	struct timespec cpu_time;
	json_t *progress; /* its last report */
	bool cancelled;
};

static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
static json_t *stuck; /* by target: the number of killed workers that the kernel still holds */

uint64_t backup_stall_limit(const struct backup_job *job)
{
	return job->stall_timeout ?: BACKUP_DEFAULT_STALL_S;
}

static uint64_t count_stuck(const char *target, int change)
{
	uint64_t n;

	pthread_mutex_lock(&mutex);
	if (!stuck)
		stuck = json_object();
	n = js_number(stuck, target) + (uint64_t)change;
	js_u64(stuck, target, n);
	pthread_mutex_unlock(&mutex);
	return n;
}

static void *reap_worker(void *arg)
{
	json_auto_t *killed = arg;

	count_stuck(js_string(killed, "target"), 1);
	(void)proc_wait((pid_t)js_number(killed, "pid"));
	count_stuck(js_string(killed, "target"), -1);
	return NULL;
}

static void abandon(const struct worker *w)
{
	json_t *killed = json_pack("{s:s, s:i}", "target", w->target, "pid", (int)w->pid);

	(void)shutdown(w->control, SHUT_WR);
	(void)fd_wait(w->control, RELEASE_WAIT_MS);
	kill(w->pid, SIGKILL);
	if (thread_start(reap_worker, killed, NULL))
		json_decref(killed);
}

static int spawn(const struct vm_env *env, struct worker *w, struct err *err)
{
	MEM_AUTO char *program = proc_find_helper(PROGRAM, LUNETTE_LIBEXECDIR);
	const char *argv[MAX_ARGUMENTS + 1] = { program ?: PROGRAM, env->state_dir };
	FD_AUTO int requests = -1, control = -1;
	int r = fd_socketpair(&w->conn.sock, &requests, err);

	if (!r)
		r = fd_socketpair(&w->control, &control, err);
	if (r)
		return r;
	for (size_t i = 0; env->control_dirs[i] && i + 2 < MAX_ARGUMENTS; i++)
		argv[i + 2] = env->control_dirs[i];
	return proc_spawn(&(struct proc_params){ .argv = argv, .stdio = { requests, control } }, &w->pid, err);
}

static bool has_run(struct worker *w)
{
	const struct timespec before = w->cpu_time;
	clockid_t clock;

	if (clock_getcpuclockid(w->pid, &clock) || clock_gettime(clock, &w->cpu_time))
		return false;
	return before.tv_sec != w->cpu_time.tv_sec || before.tv_nsec != w->cpu_time.tv_nsec;
}

static void forward_progress(struct worker *w)
{
	const json_t *p = w->progress;

	if (progress_report(w->work->progress, js_string(p, "what") ?: "start", js_number(p, "done"),
			    js_number(p, "total"), js_string(p, "unit") ?: ""))
		return;
	if (!w->cancelled)
		(void)send(w->control, "", 1, MSG_NOSIGNAL);
	w->cancelled = true;
}

static int refuse_hung(const struct worker *w, struct err *err)
{
	return err_set(err, ERR_UNKNOWN_OUTCOME, "the backup target %s does not respond; check its server and network",
		       w->target);
}

/* Ticks are counted, so that a pause of the whole host is not taken for a stall. */
static int receive(struct worker *w, json_t **message, struct err *err)
{
	struct backup_work *work = w->work;
	FD_AUTO int unused = -1;

	while (!w->conn.len && !fd_wait(w->conn.sock, TICK_MS)) {
		forward_progress(w);
		if (has_run(w))
			work->blocked_ms -= min_u64(work->blocked_ms, WAKE_CREDIT_MS);
		else
			work->blocked_ms += TICK_MS;
		if (w->cancelled && work->blocked_ms >= CANCEL_GRACE_MS)
			return err_set(err, ERR_INTERRUPTED, "cancelled while waiting for %s", w->target);
		if (work->blocked_ms / 1000 >= (work->limit_s ?: backup_stall_limit(work->job)))
			return refuse_hung(w, err);
	}
	work->blocked_ms = 0;
	if (ctl_recv(&w->conn, NULL, message, &unused))
		return err_set(err, ERR_CHILD, PROGRAM " has ended unexpectedly; see the host's log, and try again");
	return 0;
}

static void answer(struct worker *w, const json_t *message)
{
	json_auto_t *result = json_object(), *reply = NULL;
	const char *request = js_string(message, "execute");
	struct err err;
	int r = err_set(&err, ERR_UNSUPPORTED, "%s cannot ask for \"%s\"", w->work->operation, request);

	if (w->work->answer)
		r = w->work->answer(w->work, request, json_object_get(message, "arguments"), result, &err);
	reply = r ? ctl_error_reply(&err) : json_pack("{s:O}", "return", result);
	(void)ctl_send(&w->conn, reply, -1);
}

/* Returns 0 if the worker has sent its last message. */
static int follow(struct worker *w, json_t **last, struct err *err)
{
	for (;;) {
		json_auto_t *message = NULL;
		const int r = receive(w, &message, err);

		if (r)
			return r;
		if (js_string(message, "execute")) {
			answer(w, message);
		} else if (js_string(message, "event")) {
			json_decref(w->progress);
			w->progress = json_incref(json_object_get(message, "data"));
			forward_progress(w);
		} else {
			*last = json_incref(message);
			return 0;
		}
	}
}

static int converse(struct worker *w, const json_t *request, json_t **result, struct err *err)
{
	json_auto_t *last = NULL;
	int r;

	(void)ctl_send(&w->conn, request, -1);
	r = follow(w, &last, err);
	if (r) {
		abandon(w);
		return r;
	}
	(void)proc_wait(w->pid);
	if (json_object_get(last, "error"))
		return ctl_take_error(json_object_get(last, "error"), err);
	if (result)
		*result = json_incref(json_object_get(last, "return"));
	return 0;
}

int backup_work_run(const struct vm_env *env, struct backup_work *work, json_t *args, json_t **result, struct err *err)
{
	json_auto_t *request = json_pack("{s:s, s:o}", "execute", work->operation, "arguments", args ?: json_object());
	struct worker w = { .work = work, .target = work->job->target ?: "", .control = -1 };
	struct backup_job job = *work->job;
	char site[VM_SITE_ID_TEXT];
	int r;

	job.site = vm_site_id(env, site);
	if (count_stuck(w.target, 0) >= MAX_STUCK)
		return refuse_hung(&w, err);
	json_object_set_new(json_object_get(request, "arguments"), "job", backup_job_encode(&job));
	ctl_conn_init(&w.conn, -1, CTL_MAX_REPLY);
	r = spawn(env, &w, err);
	if (!r)
		r = converse(&w, request, result, err);
	ctl_conn_fini(&w.conn);
	fd_close(&w.control);
	json_decref(w.progress);
	return r;
}

int backup_work_step(struct vm_call *c, struct backup_work *work, json_t *args)
{
	json_auto_t *result = NULL;
	int r;

	work->progress = c->progress;
	r = backup_work_run(c->env, work, args, &result, c->err);
	if (!r)
		vm_merge_result(c, result);
	return r;
}
