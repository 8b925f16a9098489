/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The definitions of backup jobs. */
#include <fnmatch.h>

#include "backup/runs.h"

#define DEFAULT_KEEP 7u
#define DEFAULT_VERIFY_DAYS 7u
#define MAX_STALL_S BACKUP_DAY_S
#define MIN_RATE (64u << 10)

int backup_job_find(struct vm_call *c, const char *name, json_t **job)
{
	json_auto_t *jobs = vm_shared_read(c->env, BACKUP_SECTION);

	*job = json_incref(json_object_get(jobs, name));
	return *job ? 0
		    : err_set(c->err, ERR_NOT_FOUND, "there is no backup job \"%s\"; see 'hv backup job list'", name);
}

static bool matches(const json_t *patterns, const char *name)
{
	json_t *pattern;
	size_t i;

	json_array_foreach(patterns, i, pattern)
		if (strpbrk(json_string_value(pattern), "*?") &&
		    !fnmatch(json_string_value(pattern), name, FNM_NOESCAPE))
			return true;
	return string_index(patterns, name) >= 0;
}

bool backup_has_old_host(void)
{
	json_auto_t *reports = cluster_reports();
	const char *name;
	json_t *report;

	json_object_foreach(reports, name, report)
		if (js_is(report, "version", "0.1.0"))
			return true;
	return false;
}

json_t *backup_own_vms(const json_t *state)
{
	json_auto_t *reports = cluster_member_reports();
	json_t *hosts = json_object(), *item, *vm;
	const char *name;
	size_t i;

	if (!reports)
		return hosts;
	json_object_foreach(json_object_get(state, "own_vms"), name, item)
		if (!json_object_get(reports, json_string_value(item)))
			json_object_set(hosts, name, item);
	json_object_foreach(reports, name, item)
		json_array_foreach(json_object_get(item, "own_vms"), i, vm)
			js_str(hosts, json_string_value(vm), name);
	return hosts;
}

json_t *backup_job_select(const struct vm_env *env, const json_t *job, const json_t *state)
{
	json_auto_t *vms = host_state_member(env, "vms") ?: json_object();
	json_t *selected = json_array(), *item;
	const char *name;
	size_t i;

	json_object_update_new(vms, backup_own_vms(state));
	json_array_foreach(json_object_get(job, "vms"), i, item)
		if (!strpbrk(json_string_value(item), "*?"))
			json_object_set(vms, json_string_value(item), item);
	json_object_foreach(vms, name, item)
		if (matches(json_object_get(job, "vms"), name) && !matches(json_object_get(job, "exclude"), name))
			json_array_append_new(selected, json_string(name));
	return selected;
}

/* An earlier job of the same name has another time of creation. */
json_t *backup_job_state(const json_t *document, const json_t *job)
{
	json_t *state = json_object_get(json_object_get(document, "jobs"), js_string(job, "name"));

	return js_number(state, "created_us") == js_number(job, "created_us") ? state : NULL;
}

uint64_t backup_job_next(const json_t *job, const json_t *state, const char *key)
{
	const uint64_t last = js_number(state, key);
	/* Release 0.1.0 stored no "since" with the default schedule. */
	const uint64_t since = js_number(job, "since") ?: js_number(job, "created_us") / 1000000;
	const uint64_t after = max_u64(backup_is_future(last) ? 0 : last, backup_is_future(since) ? 0 : since);
	uint64_t next = 0;

	if (js_flag(job, "enabled"))
		(void)backup_schedule_next(js_string(job, "schedule") ?: "", after, &next, NULL);
	if (next && !after) /* no stored time can be trusted */
		return clock_wall_s();
	return backup_is_future(last) ? min_u64(next, clock_wall_s()) : next;
}

static void warn_of_unmatched(struct vm_call *c, const char *key)
{
	json_auto_t *all = json_pack("{s:[s]}", "vms", "*"), *names = backup_job_select(c->env, all, NULL);
	json_t *pattern;
	size_t i;

	json_array_foreach(json_object_get(json_object_get(c->result, "job"), key), i, pattern) {
		json_auto_t *one = json_pack("[O]", pattern);
		bool found = strcmp(json_string_value(pattern), "*") == 0;

		for (size_t k = 0; k < json_array_size(names) && !found; k++)
			found = matches(one, json_string_value(json_array_get(names, k)));
		if (!found)
			vm_warn(c, "\"%s\" matches no VM at present; check its spelling and case",
				json_string_value(pattern));
	}
}

static void warn_of_idle_settings(struct vm_call *c, const json_t *job)
{
	uint64_t next = 0;

	warn_of_unmatched(c, "vms");
	warn_of_unmatched(c, "exclude");
	(void)backup_schedule_next(js_string(job, "schedule"), clock_wall_s(), &next, NULL);
	if (backup_has_old_host() &&
	    (js_string(job, "offsite") || js_number(job, "boot_test_days") || js_number(job, "keep_deleted")))
		vm_warn(c, "a run that a host of release 0.1.0 starts has no off-site copy, boot test or expiry; "
			   "finish the upgrade");
	if (backup_has_old_host() && js_flag(job, "require_quiesce"))
		vm_warn(c, "a host of release 0.1.0 cannot require quiescing; finish the upgrade");
	if (!next && js_number(job, "keep_deleted"))
		vm_warn(c, "without a schedule, the backups of deleted VMs age only while the job is run every day");
}

static int check_options(struct vm_call *c)
{
	json_auto_t *repositories = vm_shared_read(c->env, "backup offsite");
	const char *offsite = js_string(c->args, "offsite") ?: "";
	const uint64_t stall = js_number(c->args, "stall_timeout");

	if (*offsite && !json_object_get(repositories, offsite))
		return err_set(c->err, ERR_NOT_FOUND,
			       "there is no off-site repository \"%s\"; see 'hv backup offsite list'", offsite);
	if (json_object_get(c->args, "stall_timeout") && (!stall || stall > MAX_STALL_S))
		return err_set(c->err, ERR_RANGE, "the stall timeout must be from 1 to %u seconds", MAX_STALL_S);
	return 0;
}

static int check_names(struct vm_call *c)
{
	json_auto_t *vms = host_state_member(c->env, "vms");
	json_t *item;
	size_t i;

	if (js_flag(c->args, "all") && json_object_get(c->args, "vms"))
		return err_set(c->err, ERR_INVALID, "give either --all or --vms");
	json_array_foreach(json_object_get(c->args, "vms"), i, item)
		if (!strpbrk(json_string_value(item), "*?") && !vm_registered_name(vms, json_string_value(item)))
			return err_set(c->err, ERR_NOT_FOUND, "no VM is registered as \"%s\"; see 'hv list'",
				       json_string_value(item));
	return 0;
}

static int check_job(struct vm_call *c, const json_t *job)
{
	uint64_t next;

	if (!json_array_size(json_object_get(job, "vms")))
		return err_set(c->err, ERR_INVALID, "the job selects no VM; give --vms or --all");
	if (!js_number(job, "keep") && !js_number(job, "keep_daily") && !js_number(job, "keep_weekly") &&
	    !js_number(job, "keep_monthly"))
		return err_set(c->err, ERR_RANGE, "the job would keep no backup; keep at least one");
	if (js_number(job, "rate") && js_number(job, "rate") < MIN_RATE)
		return err_set(c->err, ERR_RANGE,
			       "the rate is in bytes per second, and must be 0 or at least 64K; write it as 50M");
	return backup_schedule_next(js_string(job, "schedule"), clock_wall_s(), &next, c->err);
}

/* The changes are in c->result. */
static int apply_changes(struct vm_call *c, json_t *job)
{
	json_auto_t *before = json_copy(job);

	json_object_update_new(job, json_deep_copy(json_object_get(c->result, "job")));
	if (js_is(job, "offsite", ""))
		json_object_del(job, "offsite");
	if (!js_is(before, "schedule", js_string(job, "schedule")) || !js_flag(before, "enabled"))
		js_u64(job, "since", clock_wall_s());
	return check_job(c, job);
}

static int store_job(struct vm_call *c, json_t *jobs)
{
	const char *name = js_string(c->args, "name");
	const bool adding = c->op == vm_op_named("backup.job.add");
	json_t *job = json_object_get(jobs, name);

	if (adding && job)
		return err_set(c->err, ERR_EXISTS, "the backup job \"%s\" exists; change it, or choose another name",
			       name);
	if (!adding && !job)
		return err_set(c->err, ERR_NOT_FOUND, "there is no backup job \"%s\"; see 'hv backup job list'", name);
	if (adding) {
		job = json_pack("{s:s, s:b, s:[], s:i, s:i, s:b}", "schedule", "02:00", "enabled", true, "exclude",
				"keep", DEFAULT_KEEP, "verify_days", DEFAULT_VERIFY_DAYS, "prune_inherited", false);
		js_u64(job, "since", clock_wall_s());
		js_u64(job, "created_us", clock_wall_us());
		json_object_set_new(jobs, name, job);
	}
	return apply_changes(c, job);
}

/* A coordinator of release 0.1.0 would prune them. */
static int check_inherited(struct vm_call *c, const json_t *before, const json_t *changes)
{
	struct backup_work work = { .operation = "worker.backup-list", .job = changes, .progress = c->progress };
	json_auto_t *found = NULL;
	int r;

	if (!backup_has_old_host() || js_flag(changes, "prune_inherited") ||
	    js_is(before, "target_id", js_string(changes, "target_id")))
		return 0;
	r = backup_work_run(c->env, &work, json_pack("{s:s, s:b}", "source", "", "latest", true), &found, c->err);
	if (r || !json_array_size(json_object_get(found, "backups")))
		return r;
	return err_set(
		c->err, ERR_REFUSED,
		"the target has backups of an earlier job of this name, which a host of release 0.1.0 would prune; "
		"finish the upgrade, or choose another name");
}

/* The trial finds errors before the target is marked. */
static int op_store(struct vm_call *c)
{
	json_auto_t *jobs = vm_shared_read(c->env, BACKUP_SECTION), *trial = json_deep_copy(jobs);
	json_auto_t *vms = host_state_member(c->env, "vms");
	json_t *changes = json_deep_copy(c->args);
	int r;

	json_object_set_new(c->result, "job", changes);
	json_object_set_new(changes, "vms", vm_registered_names(vms, json_object_get(c->args, "vms")));
	json_object_set_new(changes, "exclude", vm_registered_names(vms, json_object_get(c->args, "exclude")));
	if (js_flag(changes, "all"))
		json_object_set_new(changes, "vms", json_pack("[s]", "*"));
	json_object_del(changes, "all");
	json_object_del(changes, "local");
	r = vm_shared_check_name(c, "backup job");
	if (!r)
		r = check_names(c);
	if (!r)
		r = check_options(c);
	if (!r)
		r = store_job(c, trial);
	if (!r && json_object_size(changes) == 1)
		r = err_set(c->err, ERR_INVALID, "no setting was given; see 'hv backup job set --help'");
	if (!r && js_string(changes, "target"))
		r = backup_target_prepare(c, changes);
	if (!r && js_string(changes, "target"))
		r = check_inherited(c, json_object_get(jobs, js_string(c->args, "name")), changes);
	if (r)
		return r;
	warn_of_idle_settings(c, json_object_get(trial, js_string(c->args, "name")));
	return vm_shared_edit(c, BACKUP_SECTION, store_job);
}

static int op_remove(struct vm_call *c)
{
	return vm_shared_edit(c, BACKUP_SECTION, vm_shared_remove);
}

static void describe_job(struct vm_call *c, const json_t *job, const json_t *state, json_t *out)
{
	static const char *const copied[] = { "state", "started", "ended", "error", "cause", "host", "last_good_time" };
	json_auto_t *selected = backup_job_select(c->env, job, state);
	const uint64_t next = backup_job_next(job, state, "started"),
		       due = backup_job_next(job, state, "last_good_time");

	json_object_update_new(out, json_deep_copy(job));
	json_object_del(out, "target_id");
	js_u64(out, "selected", json_array_size(selected));
	for (size_t i = 0; i < ARRAY_LEN(copied); i++)
		json_object_set(out, copied[i], json_object_get(state, copied[i]));
	if (next)
		js_u64(out, "next_time", next);
	if (due)
		js_u64(out, "due_time", due);
}

static int op_list(struct vm_call *c)
{
	json_auto_t *jobs = vm_shared_read(c->env, BACKUP_SECTION), *document = NULL;
	json_t *list = js_arr(c->result, "jobs"), *job;
	const char *name;

	if (json_object_size(jobs) && cluster_document_read(CLUSTER_BACKUP_DOCUMENT, &document, c->err)) {
		vm_warn(c, "cannot read the results of the jobs: %s", c->err->msg);
		js_bool(c->result, "incomplete", true);
	}
	json_object_foreach(jobs, name, job)
		describe_job(c, job, backup_job_state(document, job), js_add(list));
	return 0;
}

#define JOB_NAME                                              \
	{                                                     \
		"name", VM_ARG_TEXT, VM_ARG_MAIN, "JOB", NULL \
	}
/* clang-format off */
#define JOB_OPTIONS \
	{ "vms", VM_ARG_NAMES, 0, "VM,...", "names, or patterns with * and ? that also match future VMs" }, \
	{ "all", VM_ARG_FLAG, 0, NULL, "all VMs, also future ones" }, \
	{ "exclude", VM_ARG_NAMES, 0, "VM,...", "names or patterns to leave out" }, \
	{ "schedule", VM_ARG_TEXT, 0, "WHEN", "such as 'mon-fri 22:00', 'every 4h' or manual (default: 02:00)" }, \
	{ "keep", VM_ARG_NUMBER, 0, "N", "keep the newest N backups of each VM (default: 7)" }, \
	{ "keep_daily", VM_ARG_NUMBER, 0, "N", "also keep the newest of each of N days" }, \
	{ "keep_weekly", VM_ARG_NUMBER, 0, "N", "also keep the newest of each of N weeks" }, \
	{ "keep_monthly", VM_ARG_NUMBER, 0, "N", "also keep the newest of each of N months" }, \
	{ "keep_deleted", VM_ARG_NUMBER, 0, "DAYS", "remove a deleted VM's backups after DAYS; 0: never (default)" }, \
	{ "prune_inherited", VM_ARG_BOOLEAN, 0, "on|off", "also remove backups of an earlier job (default: off)" }, \
	{ "require_quiesce", VM_ARG_BOOLEAN, 0, "on|off", "fail for a guest that is not frozen (default: off)" }, \
	{ "offsite", VM_ARG_TEXT, 0, "NAME", "copy the backups to this off-site repository; '': none (default)" }, \
	{ "boot_test_days", VM_ARG_NUMBER, 0, "N", "boot each VM's backup every N days; 0: never (default)" }, \
	{ "stall_timeout", VM_ARG_NUMBER, 0, "SECONDS", "give up on a target that does not respond (default: 300)" }, \
	{ "verify_days", VM_ARG_NUMBER, 0, "N", "verify a VM's backups every N days; 0: never (default: 7)" }, \
	{ "rate", VM_ARG_BYTES, 0, "SIZE", "copy at most this much per second; 0: no limit (default)" }, \
	{ "enabled", VM_ARG_BOOLEAN, 0, "on|off", "whether the job runs on its schedule (default: on)" }, \
	{ "local", VM_ARG_FLAG, 0, NULL, "accept a target below /mnt or /media where nothing is mounted" }
/* clang-format on */

static const struct vm_op operations[] = {
	{ .name = "backup.job.add",
	  .summary = "create a job that backs up VMs to a directory",
	  .args = VM_ARGS(JOB_NAME, { "target", VM_ARG_DIRECTORY, VM_ARG_MAIN | VM_ARG_MOUNTED, "DIR", NULL },
			  JOB_OPTIONS),
	  .flags = VM_OP_CHANGES | VM_OP_API,
	  .run = op_store },
	{ .name = "backup.job.set",
	  .summary = "change a backup job",
	  .args = VM_ARGS(
		  JOB_NAME,
		  { "target", VM_ARG_DIRECTORY, VM_ARG_MOUNTED, "DIR", "another directory; the backups are not moved" },
		  JOB_OPTIONS),
	  .flags = VM_OP_CHANGES | VM_OP_API,
	  .run = op_store },
	{ .name = "backup.job.remove",
	  .summary = "remove a backup job; its backups stay",
	  .args = VM_ARGS(JOB_NAME),
	  .flags = VM_OP_CHANGES | VM_OP_API,
	  .run = op_remove },
	{ .name = "backup.job.list",
	  .summary = "list the backup jobs with their last results",
	  .flags = VM_OP_API,
	  .output = "jobs: NAME=name SCHEDULE=schedule VMS=selected STATE=state LAST GOOD (UTC)=last_good_time "
		    "NEXT (UTC)=next_time TARGET=target ERROR=error",
	  .run = op_list },
};
VM_REGISTER(operations)
