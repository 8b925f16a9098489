/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * A run of a schedule.  It holds a lock on the cluster's datastore, and is recorded there before its first step.  A
 * run that is recorded as running while the lock is free was therefore interrupted.
 *
 * The lock is taken only during an edit of the record.  The scheduler releases it within the same edit, so no run can
 * mistake its probe for another run.
 */
#include <pthread.h>

#include "backup/scheduled/scheduled.h"

struct run {
	struct hostd *h;
	const struct schedule_entry *s;
	const char *host; /* NULL: the plan is only recorded */
	bool is_manual;
	struct schedule_plan plan;
	const struct err *failure; /* at its end; NULL: none */
	struct hv_lock *lock;
	pthread_mutex_t mutex; /* for that lock */
	bool lock_lost;
};

static int take_lock(struct run *run, struct err *err)
{
	char name[PATH_MAX];
	const int r = cluster_try_lock(path_format(name, "schedule-%s", run->s->uid), &run->lock, err);

	return r == -EBUSY ? err_set(err, ERR_BUSY, "the schedule \"%s\" is already running", run->s->name) : r;
}

static void release_lock(struct run *run)
{
	if (run->lock_lost)
		hv_lock_abandon(run->lock);
	else
		hv_lock_release(run->lock);
	run->lock = NULL;
	run->lock_lost = false;
}

/* ---- the record ---- */

static int drop_record(json_t *document, void *entry, struct err *err)
{
	const struct schedule_entry *s = entry;

	(void)err;
	json_object_del(json_object_get(document, "schedules"), s->uid);
	return 0;
}

/* The events come before the write, so that a crash can repeat an alarm but not lose it. */
static void record_plan(json_t *document, struct run *run)
{
	const struct schedule_entry *s = run->s;
	const struct schedule_state state = schedule_state_of(document, s);
	char time[32];

	run->plan = schedule_plan(s, &state, clock_wall_s());
	if (run->plan.missed)
		hostd_event_about(
			run->h, "schedule.missed", s->name, s->uid,
			"the run of %s has not taken place; no host could start it in time, or the clock has jumped",
			schedule_format_time(run->plan.missed, time));
	if (run->plan.abandons)
		hostd_event_about(run->h, "schedule.failed", s->name, s->uid,
				  "the run of %s was interrupted, and is not continued; check its tasks",
				  schedule_format_time(schedule_run_view(state.run).due, time));
	schedule_plan_store(document, s, &run->plan, run->host);
}

static int record_begin(json_t *document, void *ctx, struct err *err)
{
	struct run *run = ctx;
	int r;

	if (!schedule_exists(hostd_env(run->h), run->s->uid))
		return err_set(err, ERR_NOT_FOUND, "the schedule \"%s\" has been removed", run->s->name);
	r = take_lock(run, err);
	if (r)
		return r;
	if (run->is_manual)
		schedule_manual_store(document, run->s, run->host);
	else
		record_plan(document, run);
	if (!run->host || !run->plan.due)
		release_lock(run);
	return 0;
}

/* A user who sees that the run has ended can start the next one. */
static int record_end(json_t *document, void *ctx, struct err *err)
{
	struct run *run = ctx;

	(void)err;
	schedule_end_store(document, run->s, run->failure);
	release_lock(run);
	return 0;
}

/* ---- the steps ---- */

/* Another host continues the run once this one has lost the lock. */
static int check_lock(struct run *run, struct err *err)
{
	bool lost;

	pthread_mutex_lock(&run->mutex);
	if (!run->lock_lost && hv_lock_renew(run->lock, NULL))
		run->lock_lost = true;
	lost = run->lock_lost;
	pthread_mutex_unlock(&run->mutex);
	return lost ? err_set(err, ERR_GONE, "this host has lost the cluster's datastore") : 0;
}

static int step(struct batch_step *s)
{
	struct run *run = s->batch->ctx;
	const int r = check_lock(run, &s->err);

	if (r)
		return r;
	return schedule_takes_snapshots(run->s) ? schedule_take_snapshot(s, run->s, run->plan.due)
						: batch_step_run(s, NULL);
}

static uint64_t deadline_of(const struct run *run)
{
	const uint64_t end = run->plan.due + run->s->window * 60, now = clock_wall_s();

	return run->s->window ? clock_boot_ns() + (end - min_u64(end, now)) * NS_PER_S : 0;
}

/* Adds the VMs that the author may use at present.  With the argument "only", those that it does not list are omitted.
 */
static int select_vms(struct vm_call *c, const struct schedule_entry *s, json_t *caller, json_t *rows)
{
	const json_t *only = json_object_get(c->args, "only");
	int r = batch_renew(hostd_of(c), caller, c->err);

	if (!r)
		r = batch_select(c, caller, s->json, rows);
	if (r)
		return r;
	for (size_t i = json_array_size(rows); only && i-- > 0;)
		if (string_index(only, js_string(json_array_get(rows, i), "uid")) < 0)
			json_array_remove(rows, i);
	if (!json_array_size(rows))
		return err_set(
			c->err, ERR_NOT_FOUND,
			"the schedule selects no VM that exists and that its author may use; change or remove it");
	return 0;
}

static int preview_step(struct batch_step *s)
{
	const struct run *run = s->batch->ctx;

	return schedule_preview_snapshot(s, run->s);
}

/* Lists the VMs of a run, and the snapshots that it would delete. */
static int preview(struct vm_call *c, struct run *run)
{
	json_auto_t *caller = json_deep_copy(run->s->caller);
	json_t *rows = js_arr(c->result, "vms");
	struct batch_task b = {
		.c = c, .kind = batch_kind_named(run->s->operation), .caller = caller, .step = preview_step, .ctx = run
	};
	const int r = select_vms(c, run->s, caller, rows);

	if (!r && schedule_takes_snapshots(run->s))
		batch_run(&b, rows);
	return r;
}

static int run_batch(struct vm_call *c, struct run *run)
{
	const struct schedule_entry *s = run->s;
	json_auto_t *caller = json_deep_copy(s->caller), *rows = json_array();
	struct batch_task b = { .c = c,
				.kind = batch_kind_named(s->operation),
				.arguments = s->arguments,
				.caller = caller,
				.parallel = (unsigned)s->parallel,
				.deadline_ns = deadline_of(run),
				.step = step,
				.ctx = run };
	int r = batch_check(s->operation, s->arguments, s->parallel, c->err);

	if (!r && s->version != SCHEDULE_VERSION)
		r = err_set(c->err, ERR_UNSUPPORTED, "the schedule is from a later release; upgrade this host");
	if (!r)
		r = select_vms(c, s, caller, rows);
	if (r)
		return r;
	batch_run(&b, rows);
	batch_conclude(c, rows);
	return 0;
}

/* A run by hand neither replaces a scheduled one, nor is continued, nor raises an alarm. */
static int run_recorded(struct vm_call *c, struct run *run)
{
	struct err failure, problem;
	int r = cluster_document_edit(CLUSTER_SCHEDULE_DOCUMENT, record_begin, run, c->err);

	if (r || !run->plan.due)
		return r;
	r = run_batch(c, run);
	if (r)
		failure = *c->err;
	if (r || (json_object_get(c->result, HOSTD_FAILURE) &&
		  ctl_take_error(json_object_get(c->result, HOSTD_FAILURE), &failure)))
		run->failure = &failure;
	if (check_lock(run, &problem) || (run->failure && hostd_is_stopping(run->h)))
		return r;
	if (run->failure && failure.errnum != EINTR && !run->is_manual)
		hostd_event_about(run->h, "schedule.failed", run->s->name, run->s->uid, "%s", failure.msg);
	if (cluster_document_edit(CLUSTER_SCHEDULE_DOCUMENT, record_end, run, &problem))
		vm_warn(c, "the end of the run was not recorded: %s", problem.msg);
	run->failure = NULL;
	return r;
}

static int op_run(struct vm_call *c)
{
	const char *scheduled = js_string(c->args, "scheduled");
	CODEC_AUTO struct schedule_entry s = { 0 };
	char host[HOST_NAME_MAX + 1];
	struct run run = { .h = hostd_of(c),
			   .s = &s,
			   .host = vm_own_name(c->env, host),
			   .is_manual = !scheduled,
			   .plan.due = clock_wall_s(),
			   .mutex = PTHREAD_MUTEX_INITIALIZER };
	int r = schedule_find(c, &s);

	if (r)
		return r;
	if (scheduled && !str_equal(scheduled, s.uid))
		return err_set(c->err, ERR_NOT_FOUND, "the schedule \"%s\" has been replaced", s.name);
	js_str(c->result, "operation", s.operation);
	if (js_flag(c->args, "check"))
		return preview(c, &run);
	r = run_recorded(c, &run);
	release_lock(&run);
	return r;
}

int schedule_forget(struct schedule_entry *s, struct err *err)
{
	return cluster_document_edit(CLUSTER_SCHEDULE_DOCUMENT, drop_record, s, err);
}

/* ---- for the scheduler ---- */

bool schedule_is_due(const json_t *entry, const json_t *document)
{
	const struct schedule_entry s = schedule_view(entry);
	const struct schedule_state state = schedule_state_of(document, &s);

	return schedule_plan(&s, &state, clock_wall_s()).changes;
}

/* A task is created only if there is a run to start. */
int schedule_serve(struct hostd *h, const json_t *entry, struct err *err)
{
	const struct schedule_entry s = schedule_view(entry);
	json_auto_t *args = json_pack("{s:s, s:s}", "name", s.name, "scheduled", s.uid);
	const struct hostd_request request = { .actor = vm_actor_named(s.author ?: "schedule", "schedule"),
					       .operation = "schedule.run",
					       .args = args };
	struct run run = { .h = h, .s = &s };
	const int r = cluster_document_edit(CLUSTER_SCHEDULE_DOCUMENT, record_begin, &run, err);

	return r || !run.plan.due ? r : hostd_run(h, &request, NULL, NULL, err);
}

static const struct vm_op operations[] = {
	{ .name = "schedule.run",
	  .summary = "run a schedule now, with the rights of its author",
	  .args = VM_ARGS({ "name", VM_ARG_TEXT, VM_ARG_MAIN, "NAME", NULL },
			  /* The ID of the schedule, from the scheduler. */
			  VM_ARG("scheduled", VM_ARG_TEXT, VM_ARG_LOCAL), VM_ARG("check", VM_ARG_FLAG, VM_ARG_CHECK),
			  VM_ARG("only", VM_ARG_NAMES, 0), VM_ARG("only_snapshots", VM_ARG_NAMES, 0), BATCH_CALLER_ARG),
	  .flags = VM_OP_CHANGES | VM_OP_API | VM_OP_OPERATOR | VM_OP_UNHURRIED,
	  .output = BATCH_OUTPUT,
	  .run = op_run },
};
VM_REGISTER(operations)
