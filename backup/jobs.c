/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The definitions of backup jobs. */
#include "backup/runs.h"

#define DEFAULT_KEEP 7u
#define DEFAULT_VERIFY_DAYS 7u
#define MAX_STALL_S BACKUP_DAY_S
#define MIN_RATE (64u << 10)

static void cloned(void *record)
{
	struct backup_job *job = record;

	job->cloned = true;
	job->claimed_us = 0;
}

const struct vm_section backup_job_section = {
	.name = "backup jobs",
	.noun = "backup job",
	.listing = "backup job list",
	.codec = &backup_job_codec,
	.cloned = cloned,
};
VM_REGISTER_SECTION(backup_job_section)

int backup_job_find(struct vm_call *c, const char *name, struct backup_job *job)
{
	return vm_settings_find(c, &backup_job_section, name, job);
}

bool backup_job_selects(const struct vm_registry *vms, const struct backup_job *job, const struct vm_registration *vm)
{
	const struct vm_selection selection = { .members = job->members, .folders = job->folders, .tags = job->tags };

	return vm_selection_has(vms, &selection, vm);
}

json_t *backup_job_select(const struct vm_registry *vms, const struct backup_job *job)
{
	const struct vm_members members = vm_members_view(job->members);
	json_auto_t *missing = vm_members_missing(vms, members.vms),
		    *excluded = vm_members_missing(vms, members.exclude);
	json_t *selected = json_array(), *item;
	size_t i;

	VM_REGISTRY_FOREACH(vms, vm)
		if (backup_job_selects(vms, job, vm))
			json_array_append_new(selected, json_string(vm->name));
	json_array_foreach(missing, i, item) {
		const char *name = json_string_value(item);

		if (string_index(selected, name) < 0 && string_index(excluded, name) < 0 &&
		    !vm_members_match(members.exclude, name))
			json_array_append(selected, item);
	}
	return selected;
}

uint64_t backup_job_next(const struct backup_job *job, uint64_t last)
{
	/* Release 0.1.0 stored no "since" with the default schedule. */
	const uint64_t since = job->since ?: job->created_us / 1000000;
	const uint64_t after = max_u64(backup_is_future(last) ? 0 : last, backup_is_future(since) ? 0 : since);
	uint64_t next = 0;

	if (job->enabled)
		(void)backup_schedule_next(job, after, &next, NULL);
	if (next && !after) /* no stored time can be trusted */
		return clock_wall_s();
	return backup_is_future(last) ? min_u64(next, clock_wall_s()) : next;
}

static void warn_of_idle_settings(struct vm_call *c, const struct backup_job *job)
{
	const struct vm_members members = vm_members_view(job->members);
	uint64_t next = 0;

	vm_selection_warn(c, job->members);
	if ((json_array_size(job->folders) || json_array_size(job->tags)) && vm_members_select_all(members.vms))
		vm_warn(c, "the job selects all VMs; to limit it to its folders and tags, give --vms ''");
	(void)backup_schedule_next(job, clock_wall_s(), &next, NULL);
	if (job->enabled && job->cloned)
		vm_warn(c,
			"the job is from another site, whose backups it continues only after "
			"'hv backup job take-over %s'",
			job->name);
	if (!next && job->keep_deleted)
		vm_warn(c, "without a schedule, the backups of deleted VMs age only while the job is run every day");
}

static int check_options(struct vm_call *c)
{
	const uint64_t stall = js_number(c->args, "stall_timeout");

	if (json_object_get(c->args, "stall_timeout") && (!stall || stall > MAX_STALL_S))
		return err_set(c->err, ERR_RANGE, "the stall timeout must be from 1 to %u seconds", MAX_STALL_S);
	return 0;
}

static int set_members(struct vm_call *c, struct backup_job *job)
{
	struct vm_members before = vm_members_view(job->members);
	json_auto_t *members = NULL;
	int r;

	before.by_name = true;
	r = vm_selection_parse(c, before, &members);
	if (r)
		return r;
	job->members = members;
	codec_keep(&backup_job_codec, job);
	return 0;
}

static int check_job(struct vm_call *c, const struct backup_job *job)
{
	uint64_t next;

	if (!json_array_size(vm_members_view(job->members).vms) && !json_array_size(job->folders) &&
	    !json_array_size(job->tags))
		return err_set(c->err, ERR_INVALID, "the job selects no VM; give --vms, --folders, --tags or --all");
	if (!job->keep && !job->keep_daily && !job->keep_weekly && !job->keep_monthly)
		return err_set(c->err, ERR_RANGE, "the job would keep no backup; keep at least one");
	if (job->rate && job->rate < MIN_RATE)
		return err_set(c->err, ERR_RANGE,
			       "the rate is in bytes per second, and must be 0 or at least 64K; write it as 50M");
	if (job->time_zone && time_zone_check(job->time_zone, c->err))
		return -c->err->errnum;
	return backup_schedule_next(job, clock_wall_s(), &next, c->err);
}

static void set_defaults(struct backup_job *job)
{
	*job = (struct backup_job){ .schedule = "02:00",
				    .enabled = true,
				    .keep = DEFAULT_KEEP,
				    .verify_days = DEFAULT_VERIFY_DAYS,
				    .prune_inherited = CODEC_OFF,
				    .since = clock_wall_s(),
				    .created_us = clock_wall_us() };
	codec_keep(&backup_job_codec, job);
}

static int edit_job(struct vm_call *c, void *record, void *changes)
{
	const struct backup_job given = backup_job_view(changes);
	struct backup_job *job = record;
	int r;

	if (!job->json)
		set_defaults(job);
	if (!job->enabled || (given.schedule && !str_equal(given.schedule, job->schedule)) || given.time_zone)
		job->since = clock_wall_s();
	codec_update(&backup_job_codec, job, changes);
	if (str_equal(job->offsite, ""))
		job->offsite = NULL;
	if (str_equal(job->time_zone, ""))
		job->time_zone = NULL;
	r = set_members(c, job);
	return r ? r : check_job(c, job);
}

static int prepare_target(struct vm_call *c, json_t *changes)
{
	CODEC_AUTO struct backup_job given = { 0 };
	int r;

	codec_update(&backup_job_codec, &given, changes);
	if (!given.target)
		return 0;
	r = backup_target_prepare(c, &given);
	if (r)
		return r;
	js_str(changes, "target", given.target);
	js_str(changes, "target_id", given.target_id);
	return 0;
}

/* The trial finds errors before the target is marked. */
static int op_store(struct vm_call *c)
{
	CODEC_AUTO struct backup_job stored = { 0 };
	VM_REGISTRY_AUTO struct vm_registry *vms = vm_registry_get(c->env);
	json_t *changes = json_deep_copy(c->args);
	const struct vm_settings_change change = {
		.section = &backup_job_section,
		.name = js_string(c->args, "name"),
		.mode = c->op == vm_op_named("backup.job.add") ? VM_SETTINGS_ADD : VM_SETTINGS_CHANGE,
		.edit = edit_job,
		.ctx = changes,
	};
	int r;

	json_object_set_new(c->result, "job", changes);
	json_object_set_new(changes, "vms", vm_registry_names(vms, json_object_get(c->args, "vms")));
	json_object_set_new(changes, "exclude", vm_registry_names(vms, json_object_get(c->args, "exclude")));
	if (js_flag(changes, "all"))
		json_object_set_new(changes, "vms", json_pack("[s]", VM_SELECT_ALL));
	json_object_del(changes, "all");
	json_object_del(changes, "local");
	r = vm_settings_check_name(c, change.section, change.name);
	if (!r)
		r = check_options(c);
	if (!r)
		r = vm_settings_try(c, &change);
	if (!r && json_object_size(changes) == 1)
		r = err_set(c->err, ERR_INVALID, "no setting was given; see 'hv backup job set --help'");
	if (!r)
		r = prepare_target(c, changes);
	if (!r)
		r = vm_settings_change(c, &change);
	if (!r && vm_settings_get(c->env, change.section, change.name, &stored))
		warn_of_idle_settings(c, &stored);
	return r;
}

static int op_remove(struct vm_call *c)
{
	return vm_settings_remove(c, &backup_job_section, js_string(c->args, "name"));
}

static void describe_job(struct vm_call *c, const struct backup_job *job, const struct backup_state *state, json_t *out)
{
	static const char *const copied[] = { "state", "started", "ended", "error", "cause", "host", "last_good_time" };
	VM_REGISTRY_AUTO struct vm_registry *vms = vm_registry_get(c->env);
	const struct vm_members members = vm_members_view(job->members);
	json_auto_t *selected = backup_job_select(vms, job);
	const uint64_t next = backup_job_next(job, state->started), due = backup_job_next(job, state->last_good_time);

	json_object_update_new(out, codec_encode_public(&backup_job_codec, job));
	json_object_del(out, "target_id");
	json_object_del(out, VM_MEMBERS);
	json_object_set_new(out, "vms", vm_members_texts(vms, members.vms));
	json_object_set_new(out, "vm_uids", vm_members_ids(vms, members.vms));
	json_object_set_new(out, "exclude", vm_members_texts(vms, members.exclude));
	json_object_set_new(out, "exclude_uids", vm_members_ids(vms, members.exclude));
	js_u64(out, "selected", json_array_size(selected));
	for (size_t i = 0; i < ARRAY_LEN(copied); i++)
		json_object_set(out, copied[i], json_object_get(state->json, copied[i]));
	if (next)
		js_u64(out, "next_time", next);
	if (due)
		js_u64(out, "due_time", due);
}

static int op_list(struct vm_call *c)
{
	VM_SETTINGS_AUTO struct vm_settings jobs = vm_settings_read(c->env, &backup_job_section);
	CODEC_AUTO struct backup_job job = { 0 };
	json_auto_t *document = NULL;
	json_t *list = js_arr(c->result, "jobs");

	js_bool(c->result, "rehearsal", backup_is_rehearsal(c->env));
	if (backup_is_rehearsal(c->env))
		vm_warn(c, "this site is a rehearsal, so no job runs");
	if (json_object_size(jobs.entries) && cluster_document_read(CLUSTER_BACKUP_DOCUMENT, &document, c->err)) {
		vm_warn(c, "cannot read the results of the jobs: %s", c->err->msg);
		js_bool(c->result, "incomplete", true);
	}
	while (vm_settings_next(&jobs, &job)) {
		const struct backup_state state = backup_job_state(document, &job);

		describe_job(c, &job, &state, js_add(list));
	}
	return 0;
}

#define JOB_NAME { "name", VM_ARG_TEXT, VM_ARG_MAIN, "JOB", NULL }
/* clang-format off */
#define JOB_OPTIONS \
	{ "vms", VM_ARG_NAMES, 0, "VM,...", "names, or patterns with * and ? that also match future VMs" }, \
	{ "folders", VM_ARG_NAMES, 0, "FOLDER,...", "also the VMs that are in or below these folders at each run" }, \
	{ "tags", VM_ARG_NAMES, 0, "CATEGORY/TAG,...", "also the VMs that have any of these tags at each run" }, \
	{ "all", VM_ARG_FLAG, 0, NULL, "all VMs, also future ones" }, \
	{ "exclude", VM_ARG_NAMES, 0, "VM,...", "names or patterns to leave out" }, \
	{ "schedule", VM_ARG_TEXT, 0, "WHEN", "such as 'mon-fri 22:00', 'every 4h' or manual (default: 02:00)" }, \
	{ "time_zone", VM_ARG_TEXT, 0, "ZONE", "for the schedule and the retention; '': the host's (default)" }, \
	{ "keep", VM_ARG_NUMBER, 0, "N", "keep the newest N backups of each VM (default: 7)" }, \
	{ "keep_daily", VM_ARG_NUMBER, 0, "N", "also keep the newest of each of N days" }, \
	{ "keep_weekly", VM_ARG_NUMBER, 0, "N", "also keep the newest of each of N weeks" }, \
	{ "keep_monthly", VM_ARG_NUMBER, 0, "N", "also keep the newest of each of N months" }, \
	{ "keep_deleted", VM_ARG_NUMBER, 0, "DAYS", "remove a deleted VM's backups after DAYS; 0: never (default)" }, \
	{ "prune_inherited", VM_ARG_BOOLEAN, 0, "on|off", "also remove backups of an earlier job (default: off)" }, \
	{ "require_quiesce", VM_ARG_BOOLEAN, 0, "on|off", "fail for a guest that is not frozen (default: off)" }, \
	{ "offsite", VM_ARG_TEXT, 0, "NAME", "copy the backups to this off-site repository; '': none (default)" }, \
	{ "boot_test_days", VM_ARG_NUMBER, 0, "N", "boot each VM's backup every N days; 0: never (default)" }, \
	{ "boot_test_agent", VM_ARG_BOOLEAN, 0, "on|off", "the test needs the Tools or the agent (default: off)" }, \
	{ "stall_timeout", VM_ARG_NUMBER, 0, "SECONDS", "give up on a target that does not respond (default: 300)" }, \
	{ "verify_days", VM_ARG_NUMBER, 0, "N", "verify a VM's backups every N days; 0: never (default: 7)" }, \
	{ "compare", VM_ARG_BOOLEAN, 0, "on|off", "compare disks with their backups over 30 days (default: on)" }, \
	{ "rate", VM_ARG_BYTES, 0, "SIZE", "copy at most this much per second; 0: no limit (default)" }, \
	{ "enabled", VM_ARG_BOOLEAN, 0, "on|off", "whether the job runs on its schedule (default: on)" }, \
	{ "local", VM_ARG_FLAG, 0, NULL, "accept a target in memory, or below an unmounted /mnt or /media" }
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
