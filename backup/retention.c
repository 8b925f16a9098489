/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Which backups of a set the --keep options of a job apply to. */
#include "backup/runs.h"

#define GAP_TOLERANCE_S (25 * BACKUP_HOUR_S) /* a missed night, or another time zone */
#define CONFIRMING_BACKUPS 7u

bool backup_is_gap(const json_t *job, uint64_t before, uint64_t after)
{
	uint64_t next = 0;

	(void)backup_schedule_next(js_string(job, "schedule") ?: "", before, &next, NULL);
	return after > max_u64(next, before) + GAP_TOLERANCE_S;
}

/* Release 0.1.0 recorded no job in its sets, and its jobs lack "prune_inherited". */
static bool is_of_job(const json_t *job, const struct backup_set *set)
{
	const uint64_t created_us = js_number(set->description, "job_created_us");

	return created_us ? created_us == js_number(job, "created_us") : !json_object_get(job, "prune_inherited");
}

bool backup_has_inherited(const json_t *job, const struct backup_set *set)
{
	if (js_flag(job, "prune_inherited"))
		return false;
	return !is_of_job(job, set) || js_number(set->description, "inherited_id");
}

int backup_retention_adopt(struct vm_call *c, const json_t *job, struct backup_set *set)
{
	if (!is_of_job(job, set)) {
		BACKUP_HEALTH_AUTO struct backup_health health = { 0 };
		const int r = backup_health_read(c, set->dir, &health);

		if (r)
			return r;
		js_u64(set->description, "inherited_id", health.newest + health.unreadable);
		if (health.newest && !js_flag(job, "prune_inherited"))
			vm_warn(c,
				"the backups that an earlier job left in %s are all kept; "
				"to apply this job's retention to them, set --prune-inherited on",
				path_basename(set->dir));
	}
	js_u64(set->description, "job_created_us", js_number(job, "created_us"));
	return 0;
}

void backup_retention_note_present(struct backup_set *set)
{
	json_object_del(set->description, "absent_s");
	json_object_del(set->description, "absent_step_s");
	json_object_del(set->description, "absent_time");
}

/* Any step from one backup to the next may have been a jump of the clock. */
void backup_retention_note(struct backup_set *set, uint64_t time)
{
	json_t *description = set->description;
	json_t *earlier = json_object_get(description, "earlier_times") ?: js_arr(description, "earlier_times");
	const uint64_t last = js_number(description, "time");

	if (last && time > last + js_number(description, "longest_step_s"))
		js_u64(description, "longest_step_s", time - last);
	json_array_append(earlier, json_object_get(description, "time"));
	if (json_array_size(earlier) > CONFIRMING_BACKUPS)
		json_array_remove(earlier, 0);
	js_u64(description, "time", time);
	backup_retention_note_present(set);
}

/* After a gap, the date is trusted only once several backups have confirmed it. */
static uint64_t trusted_time(const json_t *job, const json_t *description)
{
	const json_t *earlier = json_object_get(description, "earlier_times");
	uint64_t after = js_number(description, "time"), trusted = after;

	for (size_t i = json_array_size(earlier); i-- > 0;) {
		const uint64_t before = (uint64_t)json_integer_value(json_array_get(earlier, i));

		if (backup_is_gap(job, before, after))
			trusted = min_u64(trusted, before);
		after = before;
	}
	return trusted;
}

static uint32_t count_of(const json_t *object, const char *key)
{
	return (uint32_t)min_u64(js_number(object, key), UINT32_MAX);
}

struct snap_backup_remove_params backup_retention_rules(const json_t *job, const struct backup_set *set)
{
	return (struct snap_backup_remove_params){
		.keep = { .last = count_of(job, json_object_get(job, "keep_last") ? "keep_last" : "keep"),
			  .daily = count_of(job, "keep_daily"),
			  .weekly = count_of(job, "keep_weekly"),
			  .monthly = count_of(job, "keep_monthly") },
		.keep_through = backup_has_inherited(job, set) ? count_of(set->description, "inherited_id") : 0,
		.trusted_us = trusted_time(job, set->description) * 1000000,
		.jump_us = js_number(set->description, "longest_step_s") * 1000000,
	};
}

/* A host of release 0.1.0 would prune inherited backups too, so it is told to keep all. */
json_t *backup_retention_guard(const json_t *job)
{
	json_t *guarded = json_deep_copy(job);

	if (json_is_false(json_object_get(job, "prune_inherited"))) {
		js_u64(guarded, "keep_last", js_number(job, "keep"));
		js_u64(guarded, "keep", UINT32_MAX);
	}
	return guarded;
}
