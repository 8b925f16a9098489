/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The snapshots of a schedule.  It knows its own by their name and description, so one that a user renames stays. */
#include <fnmatch.h>

#include "backup/scheduled/scheduled.h"

static char *description_of(const struct schedule_entry *s, char text[PATH_MAX])
{
	return path_format(text, "Expires by the schedule %s (%s). Rename it to keep it.", s->name, s->uid);
}

static bool is_own(const struct schedule_entry *s, const json_t *snapshot)
{
	char pattern[PATH_MAX], text[PATH_MAX];

	path_format(pattern, "%s \?\?\?\?-\?\?-\?\? \?\?:\?\?:\?\? UTC", s->name);
	return js_is(snapshot, "description", description_of(s, text)) &&
	       fnmatch(pattern, js_string(snapshot, "name") ?: "", 0) == 0;
}

/* Lists the schedule's snapshots of the VM below the ID @newest, by rising ID: their times depend on the clock. */
static int list_own(struct batch_step *step, const struct schedule_entry *s, uint64_t newest, json_t *own)
{
	json_auto_t *list = NULL;
	const int r = batch_step_call(step, "snapshot.list", json_pack("{s:b}", "partial", true), &list);
	json_t *snapshot;
	size_t i;

	json_array_foreach(json_object_get(list, "snapshots"), i, snapshot) {
		size_t at = json_array_size(own);

		while (at && js_number(json_array_get(own, at - 1), "id") > js_number(snapshot, "id"))
			at--;
		if (is_own(s, snapshot) && js_number(snapshot, "id") < newest)
			json_array_insert(own, at, snapshot);
	}
	return r;
}

static bool is_too_old(const struct schedule_entry *s, const json_t *snapshot)
{
	return s->keep_hours &&
	       js_number(snapshot, "created_us") / 1000000 + s->keep_hours * BACKUP_HOUR_S <= clock_wall_s();
}

/* Appends the "id" and "name" of each snapshot that expires once the one with the ID @newest exists. */
static int list_expiring(struct batch_step *step, const struct schedule_entry *s, uint64_t newest, json_t *expiring)
{
	json_auto_t *older = json_array();
	const int r = list_own(step, s, newest, older);
	json_t *snapshot;
	size_t i;

	json_array_foreach(older, i, snapshot)
		if (json_array_size(older) - i >= s->keep || is_too_old(s, snapshot))
			json_array_append_new(expiring, json_pack("{s:O, s:O}", "id", json_object_get(snapshot, "id"),
								  "name", json_object_get(snapshot, "name")));
	return r;
}

/* The argument "only_snapshots" has those that a user has agreed to lose, as "UID/ID". */
static bool may_delete(const struct batch_step *step, const json_t *snapshot)
{
	const json_t *only = json_object_get(step->batch->c->args, "only_snapshots");
	char key[PATH_MAX];

	path_format(key, "%s/%llu", step->uid, (unsigned long long)js_number(snapshot, "id"));
	return !only || string_index(only, key) >= 0;
}

static int expire(struct batch_step *step, const json_t *expiring)
{
	int r = 0;

	for (size_t i = 0; !r && i < json_array_size(expiring); i++) {
		const json_t *snapshot = json_array_get(expiring, i);

		if (!may_delete(step, snapshot))
			continue;
		r = batch_step_call(step, "snapshot.delete",
				    json_pack("{s:O, s:b, s:b}", "id", json_object_get(snapshot, "id"), "if_there",
					      true, "wait", true),
				    NULL);
		if (r)
			err_wrap(&step->err, "the snapshot was taken, but \"%s\" was not deleted",
				 js_string(snapshot, "name"));
	}
	return r;
}

/* A step of the host that has begun the run can still be waiting for the VM, so "once" decides under the VM's lock. */
int schedule_take_snapshot(struct batch_step *step, const struct schedule_entry *s, uint64_t due)
{
	char name[PATH_MAX], text[PATH_MAX], time[32];
	json_auto_t *expiring = json_array();
	int r;

	path_format(name, "%s %s", s->name, schedule_format_time(due, time));
	r = batch_step_run(
		step, json_pack("{s:s, s:s, s:b}", "name", name, "description", description_of(s, text), "once", true));
	if (r || !js_is(step->row, "state", "done"))
		return r;
	r = list_expiring(step, s, js_number(step->row, "id"), expiring);
	return r ? r : expire(step, expiring);
}

int schedule_preview_snapshot(struct batch_step *step, const struct schedule_entry *s)
{
	json_auto_t *status = NULL;
	json_t *expiring = js_arr(step->row, "expiring");
	const int r = batch_step_call(step, "status", NULL, &status);

	/* A run skips a template. */
	return r || js_flag(status, "template") ? r : list_expiring(step, s, UINT64_MAX, expiring);
}
