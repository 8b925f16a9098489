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

/* Lists the schedule's earlier snapshots of the VM, by rising ID: their times depend on the clock. */
static int list_own(struct batch_step *step, const struct schedule_entry *s, json_t *own)
{
	json_auto_t *list = NULL;
	const int r = batch_step_call(step, "snapshot.list", json_pack("{s:b}", "partial", true), &list);
	json_t *snapshot;
	size_t i;

	json_array_foreach(json_object_get(list, "snapshots"), i, snapshot) {
		size_t at = json_array_size(own);

		while (at && js_number(json_array_get(own, at - 1), "id") > js_number(snapshot, "id"))
			at--;
		if (is_own(s, snapshot) && js_number(snapshot, "id") < js_number(step->row, "id"))
			json_array_insert(own, at, snapshot);
	}
	return r;
}

static bool is_too_old(const struct schedule_entry *s, const json_t *snapshot)
{
	return s->keep_hours &&
	       js_number(snapshot, "created_us") / 1000000 + s->keep_hours * BACKUP_HOUR_S <= clock_wall_s();
}

static int expire(struct batch_step *step, const struct schedule_entry *s, const json_t *older)
{
	const size_t n = json_array_size(older);
	int r = 0;

	for (size_t i = 0; !r && i < n; i++) {
		const json_t *snapshot = json_array_get(older, i);

		if (n - i < s->keep && !is_too_old(s, snapshot))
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
	json_auto_t *older = json_array();
	int r;

	path_format(name, "%s %s", s->name, schedule_format_time(due, time));
	r = batch_step_run(
		step, json_pack("{s:s, s:s, s:b}", "name", name, "description", description_of(s, text), "once", true));
	if (r || !js_is(step->row, "state", "done"))
		return r;
	r = list_own(step, s, older);
	return r ? r : expire(step, s, older);
}
