/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Decides when a schedule runs.  Each of its times gets one run, or is reported as missed. */
#include <time.h>

#include "backup/scheduled/scheduled.h"

#define RECENT_RUNS 32u
#define INTERRUPTED "the run was interrupted; check its tasks"

static const struct codec_field run_fields[] = {
	CODEC_FIELD(struct schedule_run, state, 0),   CODEC_FIELD(struct schedule_run, error, 0),
	CODEC_FIELD(struct schedule_run, host, 0),    CODEC_FIELD(struct schedule_run, due, 0),
	CODEC_FIELD(struct schedule_run, started, 0), CODEC_FIELD(struct schedule_run, ended, 0),
};
static const struct codec run_codec = CODEC(struct schedule_run, run_fields);

static const struct codec_field state_fields[] = {
	CODEC_FIELD(struct schedule_state, since_us, 0), CODEC_FIELD(struct schedule_state, cursor, 0),
	CODEC_FIELD(struct schedule_state, recent, 0),	 CODEC_FIELD(struct schedule_state, missed_time, 0),
	CODEC_FIELD(struct schedule_state, run, 0),	 CODEC_FIELD(struct schedule_state, manual_run, 0),
};
static const struct codec state_codec = CODEC(struct schedule_state, state_fields);

struct schedule_run schedule_run_view(const json_t *run)
{
	struct schedule_run view;

	codec_view(&run_codec, run, &view);
	return view;
}

struct schedule_state schedule_state_of(const json_t *document, const struct schedule_entry *s)
{
	struct schedule_state state;

	codec_view(&state_codec, json_object_get(json_object_get(document, "schedules"), s->uid), &state);
	if (state.since_us != s->since_us) {
		state.since_us = s->since_us;
		state.cursor = s->since_us / 1000000;
	}
	return state;
}

static void store_state(json_t *document, const struct schedule_entry *s, const struct schedule_state *state)
{
	json_t *all = json_object_get(document, "schedules") ?: js_obj(document, "schedules");

	json_object_set_new(all, s->uid, codec_encode(&state_codec, state));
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

static bool may_continue(const struct schedule_entry *s, const struct schedule_run *run, uint64_t now)
{
	const struct batch_kind *kind = batch_kind_named(s->operation);

	if (!s->enabled || !kind || now >= run->due + grace_s(s) || run->due > now + BACKUP_HOUR_S)
		return false;
	return kind->flags & BATCH_REPEATABLE || schedule_takes_snapshots(s);
}

/* After a small step back of the clock, the schedule waits for its cursor.  After a large one, it must not rest that
 * long, and leaves out only the times that it remembers. */
struct schedule_plan schedule_plan(const struct schedule_entry *s, const struct schedule_state *state, uint64_t now)
{
	struct schedule_plan plan = { .cursor = state->cursor > now + BACKUP_HOUR_S ? now : state->cursor };
	const uint64_t first = next_open(s, state, plan.cursor), earliest = now - min_u64(now, grace_s(s));
	const struct schedule_run last = schedule_run_view(state->run);

	if (first && first <= now) {
		for (uint64_t at = next_open(s, state, max_u64(plan.cursor, earliest)); at && at <= now;
		     at = next_open(s, state, at))
			plan.due = at;
		plan.missed = first == plan.due ? 0 : first;
		plan.cursor = plan.due ? plan.due - 1 : now;
	}
	if (str_equal(last.state, "running")) {
		plan.continues = !plan.due && may_continue(s, &last, now);
		plan.abandons = !plan.continues;
	}
	if (plan.continues)
		plan.due = last.due;
	plan.abandons_manual = str_equal(schedule_run_view(state->manual_run).state, "running");
	plan.changes = plan.due || plan.missed || plan.abandons || plan.abandons_manual || plan.cursor != state->cursor;
	return plan;
}

/* Returns a new record. */
static json_t *ended_run(const json_t *record, const char *state, const char *error, uint64_t time)
{
	struct schedule_run run = schedule_run_view(record);

	run.state = state;
	run.error = error;
	run.ended = time;
	return codec_encode(&run_codec, &run);
}

static json_t *begun_run(const char *host, uint64_t due, uint64_t started)
{
	const struct schedule_run run = { .state = "running", .host = host, .due = due, .started = started };

	return codec_encode(&run_codec, &run);
}

void schedule_plan_store(json_t *document, const struct schedule_entry *s, const struct schedule_plan *plan,
			 const char *host)
{
	struct schedule_state state = schedule_state_of(document, s);
	const uint64_t started = plan->continues ? schedule_run_view(state.run).started : clock_wall_s();
	json_auto_t *recent = json_copy(state.recent) ?: json_array(), *run = NULL, *manual_run = NULL;
	const bool begins = plan->due && host;

	state.recent = recent;
	state.cursor = plan->cursor;
	if (plan->missed)
		state.missed_time = plan->missed;
	if (begins)
		run = begun_run(host, plan->due, started);
	else if (plan->abandons)
		run = ended_run(state.run, "failed", INTERRUPTED, 0);
	if (plan->abandons_manual)
		manual_run = ended_run(state.manual_run, "failed", INTERRUPTED, 0);
	state.run = run ?: state.run;
	state.manual_run = begins ? NULL : manual_run ?: state.manual_run;
	if (begins && !plan->continues) {
		state.cursor = plan->due;
		json_array_append_new(recent, json_integer((json_int_t)plan->due));
	}
	if (json_array_size(recent) > RECENT_RUNS)
		json_array_remove(recent, 0);
	store_state(document, s, &state);
}

void schedule_manual_store(json_t *document, const struct schedule_entry *s, const char *host)
{
	struct schedule_state state = schedule_state_of(document, s);
	json_auto_t *run = begun_run(host, 0, clock_wall_s());

	state.manual_run = run;
	store_state(document, s, &state);
}

void schedule_end_store(json_t *document, const struct schedule_entry *s, const struct err *failure)
{
	struct schedule_state state = schedule_state_of(document, s);
	json_t **last = state.manual_run ? &state.manual_run : &state.run;
	json_auto_t *error = failure ? js_utf8(failure->msg) : NULL, *run = NULL;
	const char *outcome = "done";

	if (!state.json) /* the schedule was removed during the run */
		return;
	if (failure)
		outcome = failure->errnum == EINTR ? "cancelled" : "failed";
	run = ended_run(*last, outcome, json_string_value(error), clock_wall_s());
	*last = run;
	store_state(document, s, &state);
}
