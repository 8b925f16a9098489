/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* A run of a job.  It has an ID that each set records, so that a run which is continued repeats no VM. */
#include <stdio.h>
#include <sys/stat.h>

#include "backup/private.h"

#define FIRST_RETRY_S 30u
#define MAX_ATTEMPTS 9u /* with doubling pauses: two hours */

struct run {
	struct vm_call *c;
	json_t *job, *vms;
	const json_t *registered; /* at the start, so that a rename during the run does no harm */
	uint64_t id;
	size_t at, failures;
	struct err first; /* of the failures */
	bool unrecorded;  /* the cluster's datastore is unavailable */

	/* For edit_state(). */
	json_t *changes;
	const char *vm; /* NULL: the changes are the job's */
};

enum backup_need backup_run_need(const json_t *job, const json_t *state)
{
	const uint64_t next = backup_job_next(job, state, "started"), attempts = js_number(state, "attempts");

	if (next && next <= clock_wall_s())
		return BACKUP_NEW_RUN;
	if (!js_flag(job, "enabled"))
		return BACKUP_NOTHING;
	if (js_is(state, "state", "running") ||
	    (js_is(state, "state", "failed") && attempts < MAX_ATTEMPTS &&
	     clock_wall_s() >= js_number(state, "ended") + ((FIRST_RETRY_S << attempts) >> 1)))
		return BACKUP_REST_OF_RUN;
	return BACKUP_NOTHING;
}

int backup_run_lock(const struct vm_env *env, const json_t *job, struct hv_lock **lock, struct err *err)
{
	char dir[PATH_MAX], path[PATH_MAX];
	int r = backup_target_open(env, job, dir, err);

	if (!r)
		r = vm_make_private_dir(dir, err);
	if (!r)
		r = hv_lock_take(path_format(path, "%s/.run", dir), lock, err);
	return r == -EBUSY
		       ? err_set(err, ERR_BUSY, "the backup job \"%s\" is already running; see 'hv backup job list'",
				 js_string(job, "name"))
		       : r;
}

static void forget_removed(const struct run *run, json_t *states, json_t *state)
{
	json_auto_t *jobs = vm_shared_read(run->c->env, BACKUP_SECTION), *vms = host_state_member(run->c->env, "vms");
	const char *name;
	json_t *entry;
	void *next;

	json_object_foreach_safe(json_object_get(state, "vms"), next, name, entry)
		if (string_index(run->vms, name) < 0 && (!json_object_get(vms, name) || js_string(entry, "error")))
			json_object_del(json_object_get(state, "vms"), name);
	json_object_foreach_safe(states, next, name, entry)
		if (!json_object_get(jobs, name))
			json_object_del(states, name);
}

/* The results are stored by name, as release 0.1.0 expects.  They follow their VMs' IDs. */
static void follow_renames(const struct run *run, json_t *results)
{
	json_auto_t *renamed = json_object();
	const char *name;
	json_t *result;
	void *next;

	json_object_foreach_safe(results, next, name, result) {
		const char *now = vm_name_of_uid(run->registered, js_string(result, "uid"));

		if (!now || strcmp(now, name) == 0)
			continue;
		if (!js_is(json_object_get(results, now), "uid", js_string(result, "uid")))
			json_object_set(renamed, now, result);
		json_object_del(results, name);
	}
	json_object_update(results, renamed);
}

static int edit_state(json_t *document, void *ctx, struct err *err)
{
	const struct run *run = ctx;
	json_t *states = json_object_get(document, "jobs") ?: js_obj(document, "jobs");
	json_t *state = backup_job_state(document, run->job) ?: js_obj(states, js_string(run->job, "name"));
	json_t *vms = json_object_get(state, "vms") ?: js_obj(state, "vms");
	json_t *entry = state;

	(void)err;
	follow_renames(run, vms);
	if (run->vm)
		entry = json_object_get(vms, run->vm) ?: js_obj(vms, run->vm);
	js_u64(state, "created_us", js_number(run->job, "created_us"));
	json_object_del(entry, "error");
	json_object_update(entry, run->changes);
	if (js_number(run->changes, "ended"))
		forget_removed(run, states, state);
	return 0;
}

/* Steals @changes. */
static int record(struct run *run, const char *vm, json_t *changes, struct err *err)
{
	int r;

	run->changes = changes;
	run->vm = vm;
	r = run->unrecorded ? 0 : cluster_document_edit(CLUSTER_BACKUP_DOCUMENT, edit_state, run, err);
	json_decref(changes);
	return r;
}

static bool report(void *ctx, const char *what, uint64_t done, uint64_t total, const char *unit)
{
	const struct run *run = ctx;
	char phase[PATH_MAX];

	(void)unit;
	path_format(phase, "%s: %s", json_string_value(json_array_get(run->vms, run->at)), what);
	return progress_report(run->c->progress, phase, run->at * 100 + (total ? min_u64(done, total) * 99 / total : 0),
			       json_array_size(run->vms) * 100, "");
}

/* A host of release 0.1.0 skips a copy of a VM, and answers with the backup of the original. */
static int check_unidentified(const struct run *run, json_t *result, const char *uid, struct err *err)
{
	MEM_AUTO char *set = path_dirname(js_string(result, "backup") ?: "");
	char dir[PATH_MAX];

	path_format(dir, "%s/%s", js_string(run->job, "target"), set ?: "");
	if (backup_set_ends_with_other(run->c, dir, js_string(result, "vmx") ?: ""))
		return err_set(
			err, ERR_REFUSED,
			"its host takes it for another VM with the same UUID; upgrade that host, or migrate the VM");
	if (uid)
		js_str(result, "uid", uid);
	return 0;
}

/* Each VM is a job of its own, so a datastore that stalls holds up only its VMs. */
static int back_up(struct run *run, const char *name)
{
	const char *uid = js_string(json_object_get(run->registered, name), "uid");
	json_auto_t *args = json_pack("{s:s, s:O, s:I}", "vm", uid ?: name, "job", run->job, "run",
				      (json_int_t)run->id),
		    *result = NULL;
	struct vm_call *c = run->c;
	struct err err;
	json_t *warning;
	size_t i;
	int r = report(run, "start", 0, 0, "") ? 0 : err_set(&err, ERR_INTERRUPTED, "cancelled");

	if (!r)
		r = hostd_call(hostd_of(c), "backup", "backup.vm", args, &(struct progress){ report, run }, &result,
			       &err);
	if (!r && !js_string(result, "uid"))
		r = check_unidentified(run, result, uid, &err);
	if (r && !report(run, "end", 0, 0, ""))
		return err_set(c->err, ERR_INTERRUPTED, "the backup was cancelled at %s", name);
	json_array_foreach(json_object_get(result, "warnings"), i, warning)
		vm_warn(c, "%s: %s", name, json_string_value(warning));
	json_object_del(result, "warnings");
	if (!r)
		json_array_append(json_object_get(c->result, "backups"), result);
	if (r && !run->failures++) {
		run->first = err;
		err_wrap(&run->first, "%s", name);
	}
	return record(run, name, r ? json_pack("{s:o}", "error", js_utf8(err.msg)) : json_deep_copy(result), c->err);
}

static int back_up_all(struct run *run)
{
	struct err *err = run->c->err;
	int r = 0;

	if (!json_array_size(run->vms))
		return err_set(err, ERR_NOT_FOUND, "the job selects no VM; change its selection");
	for (run->at = 0; run->at < json_array_size(run->vms) && !r; run->at++)
		r = back_up(run, json_string_value(json_array_get(run->vms, run->at)));
	if (r || !run->failures)
		return r;
	*err = run->first;
	err_wrap(err, "%zu of %zu VMs were not backed up", run->failures, json_array_size(run->vms));
	return -err->errnum;
}

/* @trouble: why the job cannot run, or NULL.  That is recorded like any other failure. */
static int run_job(struct run *run, const json_t *state, bool is_new, const struct err *trouble)
{
	struct vm_call *c = run->c;
	json_auto_t *host = vm_host_capacity();
	const uint64_t started = is_new ? clock_wall_s() : js_number(state, "started");
	struct err problem;
	json_t *end;
	int r;

	run->id = is_new ? run->id : js_number(state, "run");
	r = record(run, NULL,
		   json_pack("{s:s, s:I, s:I, s:I, s:s}", "state", "running", "run", (json_int_t)run->id, "started",
			     (json_int_t)started, "attempts",
			     (json_int_t)(is_new ? 1 : js_number(state, "attempts") + 1), "host",
			     js_string(host, "name")),
		   c->err);
	if (r)
		return r;
	if (trouble)
		*c->err = *trouble;
	r = trouble ? -trouble->errnum : back_up_all(run);
	end = json_pack("{s:s, s:I}", "state",
			!r	      ? "done"
			: r == -EINTR ? "cancelled"
				      : "failed",
			"ended", (json_int_t)clock_wall_s());
	if (r)
		json_object_set_new(end, "error", js_utf8(c->err->msg));
	else
		js_u64(end, "last_good_time", started);
	if (record(run, NULL, end, &problem) && !r)
		r = err_set(c->err, problem.cause, "the backups are complete, but that was not recorded: %s",
			    problem.msg);
	return r;
}

/* Only a scheduled run depends on the results of the last one. */
static int read_results(struct run *run, json_t **document)
{
	struct vm_call *c = run->c;
	const int r = cluster_document_read(CLUSTER_BACKUP_DOCUMENT, document, c->err);

	if (!r || c->err->cause != ERR_GONE || js_flag(c->args, "scheduled"))
		return r;
	vm_warn(c, "the job's status will not show this run: %s", c->err->msg);
	run->unrecorded = true;
	return 0;
}

static int op_run(struct vm_call *c)
{
	json_auto_t *job = NULL, *vms = NULL, *document = NULL, *registered = host_state_member(c->env, "vms");
	json_auto_t *given = vm_registered_names(registered, json_object_get(c->args, "vms"));
	LOCK_AUTO struct hv_lock *lock = NULL;
	struct run run = { .c = c, .registered = registered, .id = clock_wall_us() };
	enum backup_need need;
	struct err trouble;
	int r = backup_job_find(c, js_string(c->args, "name"), &job);

	if (r)
		return r;
	js_arr(c->result, "backups");
	run.job = job;
	run.vms = given;
	if (json_array_size(run.vms)) {
		r = read_results(&run, &document);
		return r ? r : back_up_all(&run);
	}
	run.vms = vms = backup_job_select(c->env, job);
	if (backup_run_lock(c->env, job, &lock, &trouble) == -EBUSY)
		return err_set(c->err, ERR_BUSY, "%s", trouble.msg);
	r = read_results(&run, &document);
	need = js_flag(c->args, "scheduled") ? backup_run_need(job, backup_job_state(document, job)) : BACKUP_NEW_RUN;
	return r || !need
		       ? r
		       : run_job(&run, backup_job_state(document, job), need == BACKUP_NEW_RUN, lock ? NULL : &trouble);
}

static const struct vm_op operations[] = {
	{ .name = "backup.run",
	  .summary = "run a backup job now, or back up some VMs with its settings",
	  .args = VM_ARGS({ "name", VM_ARG_TEXT, VM_ARG_MAIN, "JOB", NULL },
			  { "vms", VM_ARG_NAMES, VM_ARG_OPERAND, "VM...", NULL },
			  VM_ARG("scheduled", VM_ARG_FLAG, VM_ARG_LOCAL)),
	  .flags = VM_OP_CHANGES | VM_OP_API,
	  .output = "backups: BACKUP=backup FULL=full COPIED=read_bytes",
	  .run = op_run },
};
VM_REGISTER(operations)
