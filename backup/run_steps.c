/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* What a run does after its VMs: it saves the site's configuration, sends the off-site copy, and boot-tests backups. */
#include "backup/runs.h"

#define TICK_MS 100u
#define CANCEL_GRACE_MS 30000u
#define MIN_LIMIT_S 60u
#define OWN_LIMIT UINT64_MAX

/* It outlives a run that abandons it. */
struct step {
	struct hostd *hostd;
	const char *operation;
	json_t *args, *result;
	_Atomic uint64_t done, total, phase; /* the last is a hash */
	_Atomic bool cancelled;
};

static bool note_progress(void *ctx, const char *what, uint64_t done, uint64_t total, const char *unit)
{
	struct step *step = ctx;

	(void)unit;
	step->phase = vm_path_hash(what);
	step->done = done;
	step->total = total;
	return !step->cancelled;
}

static int call_step(void *ctx, struct err *err)
{
	struct step *step = ctx;
	const struct progress progress = { note_progress, step };

	return hostd_call(step->hostd, "backup", step->operation, step->args, &progress, &step->result, err);
}

static void free_step(void *ctx)
{
	struct step *step = ctx;

	json_decref(step->args);
	json_decref(step->result);
	mem_free(step);
}

static int follow_step(struct vm_call *c, struct step *step, struct vm_job *job, const char *title, uint64_t limit_s,
		       struct err *err)
{
	uint64_t seen = 0, idle_ms = 0;

	while (!vm_job_wait(job, TICK_MS)) {
		const uint64_t position = step->phase + step->done;

		idle_ms = position == seen ? idle_ms + TICK_MS : 0;
		seen = position;
		step->cancelled = !progress_report(c->progress, title, step->done, step->total, "");
		if (step->cancelled && idle_ms >= CANCEL_GRACE_MS)
			return err_set(err, ERR_INTERRUPTED, "cancelled");
		if (idle_ms / 1000 >= limit_s) {
			step->cancelled = true;
			return err_set(err, ERR_UNKNOWN_OUTCOME, "no progress for %u seconds; check the target",
				       (unsigned)limit_s);
		}
	}
	return vm_job_follow(job, c->op, NULL, NULL, err);
}

/* Steals @args. */
static int run_step(struct vm_call *c, const char *operation, json_t *args, const char *title, uint64_t limit_s,
		    struct err *err)
{
	json_auto_t *owned = args;
	struct vm_job *job = NULL;
	struct step *step;
	json_t *warning;
	size_t i;
	int r;

	if (!progress_report(c->progress, title, 0, 0, ""))
		return err_set(err, ERR_INTERRUPTED, "the backup was cancelled before the %s", title);
	step = mem_alloc(sizeof(*step));
	if (!step)
		return err_set(err, ERR_NOMEM, "%s", title);
	*step = (struct step){ .hostd = hostd_of(c), .operation = operation, .args = json_incref(owned) };
	r = vm_job_start(c->env, call_step, free_step, step, &job, err);
	if (!r)
		r = follow_step(c, step, job, title, limit_s, err);
	json_array_foreach(r ? NULL : json_object_get(step->result, "warnings"), i, warning)
		vm_warn(c, "%s", json_string_value(warning));
	if (r)
		err_wrap(err, "%s", title);
	vm_job_put(job);
	return r;
}

static bool is_test_due(const struct backup_run_vm *vm)
{
	const struct backup_result last = backup_result_view(json_object_get(vm->run->state.vms, vm->name));
	const uint64_t days = vm->run->job->boot_test_days, tested = last.tested_time;

	if (!days || vm->state != BACKUP_VM_DONE || str_equal(last.tested_backup, vm->result.backup ?: ""))
		return false;
	if (last.test_error || !str_equal(last.uid, vm->result.uid ?: ""))
		return true;
	return tested > vm->run->started || (vm->run->started - tested + BACKUP_HOUR_S) / BACKUP_DAY_S >= days;
}

/* A guest that does not boot has an alarm of its own.  Repeating the run would not help. */
static int test_boot(const struct backup_run_vm *vm, uint64_t limit_s, struct err *err)
{
	const struct backup_run *run = vm->run;
	const char *backup = vm->result.backup;
	char title[PATH_MAX];
	json_t *changes;
	int r;

	path_format(title, "boot test of %s", vm->name);
	r = run_step(run->c, "backup.test",
		     json_pack("{s:s, s:b}", "backup", backup, "agent", run->job->boot_test_agent), title, limit_s,
		     err);
	if (r == -EINTR)
		return r;
	changes = json_pack("{s:s, s:o}", "tested_backup", backup, "test_error", r ? js_utf8(err->msg) : json_null());
	if (r)
		vm_warn(run->c, "%s", err->msg);
	else
		js_u64(changes, "tested_time", run->started);
	return backup_results_record(run, vm->name, changes, err);
}

static void add_failure(struct err *all, struct err *latest)
{
	if (all->errnum)
		err_wrap(latest, "%s; then", all->msg);
	*all = *latest;
}

/* A step that fails does not keep the later ones from running. */
int backup_run_steps(struct backup_run *run, struct err *err)
{
	const uint64_t limit_s = max_u64(backup_stall_limit(run->job), MIN_LIMIT_S);
	json_auto_t *args = json_pack("{s:o}", "job", backup_job_encode(run->job));
	struct err latest;

	err_clear(err);
	if (run_step(run->c, "backup.site.save", json_incref(args), "site configuration", limit_s, &latest))
		add_failure(err, &latest);
	if (err->errnum != EINTR && run->job->offsite &&
	    run_step(run->c, "backup.offsite.run", json_incref(args), "off-site copy", OWN_LIMIT, &latest))
		add_failure(err, &latest);
	for (size_t i = 0; i < run->n && err->errnum != EINTR; i++)
		if (is_test_due(&run->vm[i]) && test_boot(&run->vm[i], limit_s, &latest))
			add_failure(err, &latest);
	return -err->errnum;
}
