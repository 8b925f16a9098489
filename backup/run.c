/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* A run of a job.  It has an ID that each set records, so that a run which is continued repeats no VM. */
#include "backup/runs.h"

#define FIRST_RETRY_S 30u
#define MAX_ATTEMPTS 9u /* with doubling pauses: two hours */
#define UNLOCK_LIMIT_S 3u
#define PROBE_WAIT_MS 10000u
#define PROBE_PAUSE_MS 50u

enum backup_need backup_run_need(const struct backup_job *job, const struct backup_state *state)
{
	const uint64_t next = backup_job_next(job, state->started), attempts = state->attempts;
	const uint64_t ended = state->ended;

	if (next && next <= clock_wall_s())
		return BACKUP_NEW_RUN;
	if (!job->enabled)
		return BACKUP_NOTHING;
	if (str_equal(state->state, "running"))
		return BACKUP_REST_OF_RUN;
	if (!str_equal(state->state, "failed") || attempts >= MAX_ATTEMPTS)
		return BACKUP_NOTHING;
	if (backup_is_future(ended) || clock_wall_s() >= ended + ((FIRST_RETRY_S << attempts) >> 1))
		return BACKUP_REST_OF_RUN;
	return BACKUP_NOTHING;
}

static size_t count_vms(const struct backup_run *run, enum backup_vm_state state)
{
	size_t n = 0;

	for (size_t i = 0; i < run->n; i++)
		n += run->vm[i].state == state;
	return n;
}

static int summarize_failures(const struct backup_run *run)
{
	char others[ERR_MSG_MAX / 4] = "";
	struct err *err = run->c->err;
	const char *first = NULL;

	for (size_t i = 0; i < run->n; i++) {
		const size_t used = strlen(others);

		if (run->vm[i].state != BACKUP_VM_FAILED)
			continue;
		if (!first) {
			first = run->vm[i].name;
			*err = run->vm[i].err;
		} else if (used + strlen(run->vm[i].name) + sizeof(" (also , ...") <= sizeof(others)) {
			snprintf(others + used, sizeof(others) - used, "%s%s", used ? ", " : " (also ",
				 run->vm[i].name);
		} else {
			snprintf(others + used, sizeof(others) - used, "%s...", used ? ", " : " (also ");
			break;
		}
	}
	if (!first)
		return 0;
	err_wrap(err, "%zu of %zu VMs were not backed up: %s%s%s", count_vms(run, BACKUP_VM_FAILED), run->n, first,
		 others, *others ? ")" : "");
	return -err->errnum;
}

static int back_up_all(struct backup_run *run)
{
	struct err *err = run->c->err;
	int r;

	backup_run_expire(run);
	r = backup_run_dispatch(run);
	if (r)
		return r;
	if (run->target_hung || !backup_run_steps(run, &run->steps))
		return summarize_failures(run);
	if (run->steps.errnum != EINTR && summarize_failures(run))
		err_wrap(err, "%.300s; also", run->steps.msg);
	else
		*err = run->steps;
	return -err->errnum;
}

/* Changes with what has failed and why, but not with the details of the message. */
static uint32_t cause_of(const struct backup_run *run, int r)
{
	uint64_t sum = (uint64_t)-r + ((uint64_t)run->steps.errnum << 8);

	for (size_t i = 0; i < run->n; i++)
		if (run->vm[i].state == BACKUP_VM_FAILED)
			sum += (uint64_t)vm_path_hash(run->vm[i].name) * (uint64_t)run->vm[i].err.errnum;
	return (uint32_t)sum;
}

static void send_report(const struct backup_run *run, int r, uint64_t seconds)
{
	const struct vm_call *c = run->c;
	const json_t *warnings = json_object_get(c->result, "warnings");
	const char *detail = r ? c->err->msg : json_string_value(json_array_get(warnings, 0));
	uint64_t bytes = 0;

	for (size_t i = 0; i < run->n; i++)
		bytes += run->vm[i].result.read_bytes;
	hostd_event(hostd_of(c), "backup.report", run->job->name,
		    "%s: %zu of %zu VMs backed up, %.1f MiB copied in %u s, warnings: %zu%s%s",
		    r ? "incomplete" : "complete", count_vms(run, BACKUP_VM_DONE), json_array_size(run->names),
		    (double)bytes / (1 << 20), (unsigned)seconds, json_array_size(warnings), detail ? "; " : "",
		    detail ?: "");
}

static int record_start(struct backup_run *run, uint64_t attempt)
{
	char host[HOST_NAME_MAX + 1];
	json_t *changes = json_pack("{s:s, s:n}", "state", "running", "error");

	js_u64(changes, "run", run->id);
	js_u64(changes, "started", run->started);
	js_u64(changes, "attempts", attempt);
	js_str(changes, "host", vm_own_name(run->c->env, host));
	return backup_results_record(run, NULL, changes, run->c->err);
}

static int record_end(const struct backup_run *run, int r)
{
	json_t *changes = json_object();
	struct err problem;

	js_u64(changes, "ended", clock_wall_s());
	if (r) {
		js_str(changes, "state", r == -EINTR ? "cancelled" : "failed");
		json_object_set_new(changes, "error", js_utf8(run->c->err->msg));
		js_u64(changes, "cause", cause_of(run, r));
	} else {
		js_str(changes, "state", "done");
		js_u64(changes, "last_good_time", run->started);
	}
	if (!backup_results_record(run, NULL, changes, &problem) || r)
		return r;
	return err_set(run->c->err, problem.cause, "the backups are complete, but that was not recorded: %s",
		       problem.msg);
}

/* Only a scheduled run depends on the results of the last one. */
static int read_results(struct backup_run *run)
{
	struct vm_call *c = run->c;
	json_auto_t *document = NULL;
	const int r = cluster_document_read(CLUSTER_BACKUP_DOCUMENT, &document, c->err);

	codec_decode(&backup_state_codec, backup_job_state(document, run->job).json, &run->state);
	run->registered = vm_registry_get(c->env);
	if (!r || c->err->cause != ERR_GONE || js_flag(c->args, "scheduled"))
		return r;
	vm_warn(c, "the job's status will not show this run: %s", c->err->msg);
	run->unrecorded = true;
	return 0;
}

/* @trouble: why the job cannot run, or NULL.  That is recorded like any other failure. */
static int run_job(struct backup_run *run, const struct err *trouble)
{
	const uint64_t begun_ns = clock_boot_ns();
	struct vm_call *c = run->c;
	enum backup_need need = BACKUP_NEW_RUN;
	uint64_t attempt = 1;
	int r = read_results(run);

	if (js_flag(c->args, "scheduled"))
		need = backup_run_need(run->job, &run->state);
	if (r || need == BACKUP_NOTHING)
		return r;
	if (need == BACKUP_REST_OF_RUN) {
		run->id = run->state.run;
		run->started = run->state.started;
		attempt += run->state.attempts;
	}
	run->names = backup_job_select(run->registered, run->job);
	r = record_start(run, attempt);
	if (r)
		return r;
	if (trouble)
		*c->err = *trouble;
	r = trouble ? -trouble->errnum : back_up_all(run);
	r = record_end(run, r);
	if (!r || attempt == 1 || attempt == MAX_ATTEMPTS || str_equal(run->state.state, "running"))
		send_report(run, r, (clock_boot_ns() - begun_ns) / NS_PER_S);
	return r;
}

/* ---- One host at a time runs a job.  The lock is in the target, so a worker holds it. ---- */

static int take_lock(const char *dir, const char *name, struct hv_lock **lock, struct err *err)
{
	char path[PATH_MAX];

	return hv_lock_take(path_format(path, "%s/%s", dir, name), lock, err);
}

/* A probe has ".run" only while it has ".probe". */
static int probe(const char *dir, struct err *err)
{
	LOCK_AUTO struct hv_lock *outer = NULL;
	struct hv_lock *lock = NULL;
	int r = take_lock(dir, ".probe", &outer, err);

	if (r != -EBUSY)
		r = take_lock(dir, ".run", &lock, err);
	hv_lock_release(lock);
	return r;
}

/* -EBUSY: another run has the lock. */
static int take_for_run(const char *dir, struct hv_lock **lock, struct err *err)
{
	LOCK_AUTO struct hv_lock *outer = NULL;
	const int r = take_lock(dir, ".run", lock, err);

	if (r != -EBUSY)
		return r;
	for (unsigned ms = 0; take_lock(dir, ".probe", &outer, err) == -EBUSY && ms < PROBE_WAIT_MS;
	     ms += PROBE_PAUSE_MS)
		usleep(PROBE_PAUSE_MS * 1000);
	return take_lock(dir, ".run", lock, err);
}

static int op_hold_lock(struct vm_call *c)
{
	const struct backup_job job = backup_job_given(c);
	LOCK_AUTO struct hv_lock *lock = NULL;
	char dir[PATH_MAX];
	int r = backup_target_open(c->env, &job, dir, c->err);

	if (!r)
		r = vm_make_private_dir(dir, c->err);
	if (!r)
		r = js_flag(c->args, "probe") ? probe(dir, c->err) : take_for_run(dir, &lock, c->err);
	if (r == -EBUSY)
		return err_set(c->err, ERR_BUSY, "the backup job \"%s\" is already running; see 'hv backup job list'",
			       job.name);
	if (lock)
		(void)backup_worker_ask("run", NULL, NULL, NULL);
	return r;
}

int backup_run_probe(const struct vm_env *env, const struct backup_job *job, struct err *err)
{
	struct backup_work work = { .operation = "worker.backup-lock", .job = job, .limit_s = BACKUP_QUERY_LIMIT_S };

	return backup_work_run(env, &work, json_pack("{s:b}", "probe", true), NULL, err);
}

struct locked_run {
	struct backup_run *run;
	bool has_run;
	int result;
};

static int on_locked(struct backup_work *work, const char *request, json_t *args, json_t *reply, struct err *err)
{
	struct locked_run *locked = work->ctx;

	(void)request, (void)args, (void)reply, (void)err;
	locked->result = run_job(locked->run, NULL);
	locked->has_run = true;
	work->progress = NULL;
	work->limit_s = UNLOCK_LIMIT_S;
	return 0;
}

static int run_under_lock(struct backup_run *run)
{
	struct locked_run locked = { .run = run };
	struct backup_work work = { .operation = "worker.backup-lock",
				    .job = run->job,
				    .progress = run->c->progress,
				    .answer = on_locked,
				    .ctx = &locked };
	struct err trouble;
	const int r = backup_work_run(run->c->env, &work, NULL, NULL, &trouble);

	if (locked.has_run)
		return locked.result;
	if (r == -EBUSY)
		return err_set(run->c->err, ERR_BUSY, "%s", trouble.msg);
	return run_job(run, &trouble);
}

static int run_given_vms(struct backup_run *run)
{
	int r = read_results(run);

	run->names = vm_registry_names(run->registered, json_object_get(run->c->args, "vms"));
	if (!r)
		r = backup_run_dispatch(run);
	return r ? r : summarize_failures(run);
}

static int op_run(struct vm_call *c)
{
	CODEC_AUTO struct backup_job job = { 0 };
	struct backup_run run = { .c = c, .job = &job, .id = clock_wall_us(), .started = clock_wall_s() };
	int r = backup_job_find(c, js_string(c->args, "name"), &job);

	if (!r)
		r = backup_refuse_in_rehearsal(c);
	if (r)
		return r;
	js_arr(c->result, "backups");
	r = json_array_size(json_object_get(c->args, "vms")) ? run_given_vms(&run) : run_under_lock(&run);
	for (size_t i = 0; i < run.n; i++)
		codec_release(&run.vm[i].result);
	mem_free(run.vm);
	json_decref(run.names);
	vm_registry_put(&run.registered);
	codec_release(&run.state);
	return r;
}

static const struct vm_op operations[] = {
	{ .name = "backup.run",
	  .summary = "run a backup job now, or back up some VMs with its settings",
	  .args = VM_ARGS({ "name", VM_ARG_TEXT, VM_ARG_MAIN, "JOB", NULL },
			  { "vms", VM_ARG_NAMES, VM_ARG_OPERAND, "VM...", NULL },
			  VM_ARG("scheduled", VM_ARG_FLAG, VM_ARG_LOCAL)),
	  .flags = VM_OP_CHANGES | VM_OP_API,
	  .output = "backups: BACKUP=backup FULL=full COPIED=read_bytes CONSISTENCY=consistency",
	  .run = op_run },
	{ .name = "worker.backup-lock",
	  .args = VM_ARGS(BACKUP_JOB_ARG, VM_ARG("probe", VM_ARG_FLAG, 0)),
	  .run = op_hold_lock },
};
VM_REGISTER(operations)
