/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * A run of a schedule.  It holds a lock on the cluster's datastore, and is recorded there before its first step.  A
 * run that is recorded as running while the lock is free was therefore interrupted.
 */
#include <pthread.h>

#include "backup/scheduled/scheduled.h"

struct run {
	struct hostd *h;
	const struct schedule_entry *s;
	const char *host; /* NULL: the plan is only recorded */
	struct schedule_plan plan;
	const struct err *failure; /* at its end; NULL: none */
	struct hv_lock *lock;
	pthread_mutex_t mutex; /* for that lock */
	bool lock_lost;
};

static int take_lock(struct run *run, struct err *err)
{
	char name[PATH_MAX];
	const int r = cluster_try_lock(path_format(name, "schedule-%s", run->s->name), &run->lock, err);

	return r == -EBUSY ? err_set(err, ERR_BUSY, "the schedule \"%s\" is already running", run->s->name) : r;
}

static void release_lock(struct run *run)
{
	if (run->lock_lost)
		hv_lock_abandon(run->lock);
	else
		hv_lock_release(run->lock);
}

/* ---- the record ---- */

static void forget_removed(struct hostd *h, json_t *document)
{
	const char *name;
	json_t *unused;
	void *next;

	json_object_foreach_safe(json_object_get(document, "schedules"), next, name, unused)
		if (!vm_settings_get(hostd_env(h), &schedule_section, name, NULL))
			json_object_del(json_object_get(document, "schedules"), name);
}

/* The events come before the write, so that a crash can repeat an alarm but not lose it. */
static int record_plan(json_t *document, void *ctx, struct err *err)
{
	struct run *run = ctx;
	const struct schedule_state state = schedule_state_of(document, run->s);
	char time[32];

	(void)err;
	run->plan = schedule_plan(run->s, &state, clock_wall_s());
	if (run->plan.missed)
		hostd_event(
			run->h, "schedule.missed", run->s->name,
			"the run of %s has not taken place; no host could start it in time, or the clock has jumped",
			schedule_format_time(run->plan.missed, time));
	if (run->plan.abandons)
		hostd_event(run->h, "schedule.failed", run->s->name,
			    "the run of %s was interrupted, and is not continued; check its tasks",
			    schedule_format_time(state.due, time));
	schedule_plan_store(document, run->s, &run->plan, run->host);
	forget_removed(run->h, document);
	return 0;
}

static int record_end(json_t *document, void *ctx, struct err *err)
{
	const struct run *run = ctx;
	struct schedule_state state = schedule_state_of(document, run->s);
	json_auto_t *error = run->failure ? js_utf8(run->failure->msg) : NULL;

	(void)err;
	state.state = "done";
	if (run->failure)
		state.state = run->failure->errnum == EINTR ? "cancelled" : "failed";
	state.error = json_string_value(error);
	state.ended = clock_wall_s();
	schedule_state_store(document, run->s, &state);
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
		r = batch_renew(run->h, caller, c->err);
	if (!r)
		r = batch_select(c, caller, s->json, rows);
	if (r)
		return r;
	if (!json_array_size(rows))
		return err_set(c->err, ERR_NOT_FOUND, "the schedule selects no VM to which its author has access");
	batch_run(&b, rows);
	batch_conclude(c, rows);
	return 0;
}

static int run_scheduled(struct vm_call *c, struct run *run)
{
	char host[HOST_NAME_MAX + 1];
	struct err failure, problem;
	int r;

	run->host = vm_own_name(c->env, host);
	r = cluster_document_edit(CLUSTER_SCHEDULE_DOCUMENT, record_plan, run, c->err);
	run->host = NULL;
	if (r || !run->plan.due)
		return r;
	r = run_batch(c, run);
	if (r)
		failure = *c->err;
	if (r || (json_object_get(c->result, HOSTD_FAILURE) &&
		  ctl_take_error(json_object_get(c->result, HOSTD_FAILURE), &failure)))
		run->failure = &failure;
	if (run->lock_lost || (run->failure && hostd_is_stopping(run->h)))
		return r;
	if (run->failure && failure.errnum != EINTR)
		hostd_event(run->h, "schedule.failed", run->s->name, "%s", failure.msg);
	if (cluster_document_edit(CLUSTER_SCHEDULE_DOCUMENT, record_end, run, &problem))
		vm_warn(c, "the end of the run was not recorded: %s", problem.msg);
	run->failure = NULL;
	return r;
}

/* A run by hand is not recorded, so it neither replaces a scheduled one nor is continued. */
static int op_run(struct vm_call *c)
{
	CODEC_AUTO struct schedule_entry s = { 0 };
	struct run run = { .h = hostd_of(c), .s = &s, .plan.due = clock_wall_s(), .mutex = PTHREAD_MUTEX_INITIALIZER };
	int r = schedule_find(c, &s);

	if (!r)
		r = take_lock(&run, c->err);
	if (r)
		return r;
	js_str(c->result, "operation", s.operation);
	r = js_flag(c->args, "scheduled") ? run_scheduled(c, &run) : run_batch(c, &run);
	release_lock(&run);
	return r;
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
	json_auto_t *args = json_pack("{s:s, s:b}", "name", s.name, "scheduled", true);
	const struct hostd_request request = { .actor = vm_actor_named(s.author ?: "schedule", "schedule"),
					       .operation = "schedule.run",
					       .args = args };
	struct run run = { .h = h, .s = &s };
	int r = take_lock(&run, err);

	if (r)
		return r;
	r = cluster_document_edit(CLUSTER_SCHEDULE_DOCUMENT, record_plan, &run, err);
	release_lock(&run);
	return r || !run.plan.due ? r : hostd_run(h, &request, NULL, NULL, err);
}

static const struct vm_op operations[] = {
	{ .name = "schedule.run",
	  .summary = "run a schedule now, with the rights of its author",
	  .args = VM_ARGS({ "name", VM_ARG_TEXT, VM_ARG_MAIN, "NAME", NULL },
			  VM_ARG("scheduled", VM_ARG_FLAG, VM_ARG_LOCAL), BATCH_CALLER_ARG),
	  .flags = VM_OP_CHANGES | VM_OP_API | VM_OP_OPERATOR | VM_OP_UNHURRIED,
	  .output = BATCH_OUTPUT,
	  .run = op_run },
};
VM_REGISTER(operations)
