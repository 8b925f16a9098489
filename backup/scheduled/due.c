/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Decides when a schedule runs.  Each of its times gets one run, or is reported as missed. */
#include <time.h>

#include "backup/scheduled/scheduled.h"

#define RECENT_RUNS 32u

static const struct codec_field state_fields[] = {
	CODEC_FIELD(struct schedule_state, created_us, 0),  CODEC_FIELD(struct schedule_state, since_us, 0),
	CODEC_FIELD(struct schedule_state, cursor, 0),	    CODEC_FIELD(struct schedule_state, recent, 0),
	CODEC_FIELD(struct schedule_state, state, 0),	    CODEC_FIELD(struct schedule_state, error, 0),
	CODEC_FIELD(struct schedule_state, host, 0),	    CODEC_FIELD(struct schedule_state, due, 0),
	CODEC_FIELD(struct schedule_state, started, 0),	    CODEC_FIELD(struct schedule_state, ended, 0),
	CODEC_FIELD(struct schedule_state, missed_time, 0),
};
static const struct codec state_codec = CODEC(struct schedule_state, state_fields);

struct schedule_state schedule_state_of(const json_t *document, const struct schedule_entry *s)
{
	struct schedule_state state;

	codec_view(&state_codec, json_object_get(json_object_get(document, "schedules"), s->name), &state);
	if (state.created_us != s->created_us)
		state = (struct schedule_state){ .created_us = s->created_us };
	if (state.since_us != s->since_us) {
		state.since_us = s->since_us;
		state.cursor = s->since_us / 1000000;
	}
	return state;
}

void schedule_state_store(json_t *document, const struct schedule_entry *s, const struct schedule_state *state)
{
	json_t *all = json_object_get(document, "schedules") ?: js_obj(document, "schedules");

	json_object_set_new(all, s->name, codec_encode(&state_codec, state));
}

char *schedule_format_time(uint64_t seconds, char text[32])
{
	const time_t t = (time_t)seconds;
	struct tm tm;

	if (!gmtime_r(&t, &tm) || !strftime(text, 32, "%F %T UTC", &tm))
		strcpy(text, "?");
	return text;
}

static bool has_run(const struct schedule_state *state, uint64_t time)
{
	for (size_t i = 0; i < json_array_size(state->recent); i++)
		if ((uint64_t)json_integer_value(json_array_get(state->recent, i)) == time)
			return true;
	return false;
}

/* The first time after @after that has had no run; 0: none. */
static uint64_t next_open(const struct schedule_entry *s, const struct schedule_state *state, uint64_t after)
{
	const struct backup_job times = { .schedule = s->schedule, .time_zone = s->time_zone };
	uint64_t next = after;

	if (!s->enabled || s->version != SCHEDULE_VERSION)
		return 0;
	do
		(void)backup_schedule_next(&times, next, &next, NULL);
	while (next && has_run(state, next));
	return next;
}

uint64_t schedule_next(const struct schedule_entry *s, const struct schedule_state *state)
{
	return next_open(s, state, state->cursor);
}

/* How long after its time a run may begin. */
static uint64_t grace_s(const struct schedule_entry *s)
{
	return s->window ? s->window * 60 : BACKUP_HOUR_S;
}

static bool may_continue(const struct schedule_entry *s, const struct schedule_state *state, uint64_t now)
{
	const struct batch_kind *kind = batch_kind_named(s->operation);

	if (!s->enabled || !kind || now >= state->due + grace_s(s) || state->due > now + BACKUP_HOUR_S)
		return false;
	return kind->flags & BATCH_REPEATABLE || schedule_takes_snapshots(s);
}

/* After a small step back of the clock, the schedule waits for its cursor.  After a large one, it must not rest that
 * long, and leaves out only the times that it remembers. */
struct schedule_plan schedule_plan(const struct schedule_entry *s, const struct schedule_state *state, uint64_t now)
{
	struct schedule_plan plan = { .cursor = state->cursor > now + BACKUP_HOUR_S ? now : state->cursor };
	const uint64_t first = next_open(s, state, plan.cursor), earliest = now - min_u64(now, grace_s(s));

	if (first && first <= now) {
		for (uint64_t at = next_open(s, state, max_u64(plan.cursor, earliest)); at && at <= now;
		     at = next_open(s, state, at))
			plan.due = at;
		plan.missed = first == plan.due ? 0 : first;
		plan.cursor = plan.due ? plan.due - 1 : now;
	}
	if (str_equal(state->state, "running")) {
		plan.continues = !plan.due && may_continue(s, state, now);
		plan.abandons = !plan.continues;
	}
	if (plan.continues)
		plan.due = state->due;
	plan.changes = plan.due || plan.missed || plan.abandons || plan.cursor != state->cursor;
	return plan;
}

void schedule_plan_store(json_t *document, const struct schedule_entry *s, const struct schedule_plan *plan,
			 const char *host)
{
	struct schedule_state state = schedule_state_of(document, s);
	json_auto_t *recent = json_copy(state.recent) ?: json_array();

	state.recent = recent;
	state.cursor = plan->cursor;
	if (plan->missed)
		state.missed_time = plan->missed;
	if (plan->abandons) {
		state.state = "failed";
		state.error = "the run was interrupted; check its tasks";
	}
	if (plan->due && host) {
		state.state = "running";
		state.error = NULL;
		state.host = host;
		state.ended = 0;
	}
	if (plan->due && host && !plan->continues) {
		state.cursor = plan->due;
		state.due = plan->due;
		state.started = clock_wall_s();
		json_array_append_new(recent, json_integer((json_int_t)plan->due));
	}
	if (json_array_size(recent) > RECENT_RUNS)
		json_array_remove(recent, 0);
	schedule_state_store(document, s, &state);
}
