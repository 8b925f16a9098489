/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * The records of tasks.  A running task has the file tasks/ID.json in the state directory, and one that has ended a
 * line in tasks.log.  A state directory that cannot be written does not keep a task from running.
 */
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "common/clock.h"
#include "common/log.h"
#include "hostd/activity/activity.h"

#define RECORD_VERSION 1
#define MAX_SUMMARY 256u
#define MAX_RUNNING 256u
#define MAX_LOG_BYTES (2u << 20)

static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER; /* never held during I/O */
static pthread_mutex_t log_mutex = PTHREAD_MUTEX_INITIALIZER;
static struct hostd_task *running, *interrupted;
static unsigned n_running;
static json_t *records;	  /* in the order of their IDs */
static json_t *ended_ids; /* of the records, in the order in which they ended */
static uint64_t last_id;
static _Atomic uint64_t revision;

static char *log_path(char path[PATH_MAX], const struct hostd *h)
{
	return path_format(path, "%s/tasks.log", h->env.state_dir);
}

static char *running_path(char path[PATH_MAX], const struct hostd *h, uint64_t id)
{
	return path_format(path, "%s/tasks/%llu.json", h->env.state_dir, (unsigned long long)id);
}

/* Not the lowest ID: a client may be about to read the result of a long task. */
static void forget_first_ended(void)
{
	const uint64_t id = (uint64_t)json_integer_value(json_array_get(ended_ids, 0));
	json_t *record;
	size_t i;

	json_array_remove(ended_ids, 0);
	json_array_foreach(records, i, record) {
		if (js_number(record, "id") == id) {
			json_array_remove(records, i);
			return;
		}
	}
}

/* Steals @record.  Returns false if its ID is known. */
static bool remember(json_t *record)
{
	size_t at = json_array_size(records);

	while (at && js_number(json_array_get(records, at - 1), "id") > js_number(record, "id"))
		at--;
	if (at && js_number(json_array_get(records, at - 1), "id") == js_number(record, "id")) {
		json_decref(record);
		return false;
	}
	last_id = max_u64(last_id, js_number(record, "id"));
	order_observe(js_number(record, "order"));
	if (!js_is(record, "state", "running"))
		json_array_append(ended_ids, json_object_get(record, "id"));
	json_array_insert_new(records, at, record);
	if (json_array_size(records) > ACTIVITY_KEPT_TASKS)
		forget_first_ended();
	return true;
}

static void add_running(struct hostd_task *t)
{
	t->next = running;
	running = t;
	n_running++;
}

static struct hostd_task *load_running(struct hostd *h, const char *path)
{
	json_auto_t *saved = NULL;
	struct hostd_task *t;
	json_t *record;

	if (!str_ends_nocase(path, ".json") || vm_json_read(path, RECORD_VERSION, &saved, NULL))
		return NULL;
	record = json_object_get(saved, "task");
	t = js_string(record, "operation") && remember(json_incref(record)) ? mem_alloc(sizeof(*t)) : NULL;
	if (!t)
		return NULL;
	*t = (struct hostd_task){ .h = h,
				  .op = vm_op_named(js_string(record, "operation")),
				  .args = json_incref(json_object_get(saved, "arguments")),
				  .record = json_incref(record) };
	add_running(t);
	return t;
}

void task_log_load(struct hostd *h)
{
	char path[PATH_MAX];
	json_auto_t *ended = vm_log_read(log_path(path, h), ACTIVITY_KEPT_TASKS), *names = NULL;
	json_t *item;
	size_t i;

	records = json_array();
	ended_ids = json_array();
	json_array_foreach(ended, i, item)
		if (js_number(item, "version") == RECORD_VERSION)
			remember(json_incref(json_object_get(item, "task")));
	(void)vm_make_private_dir(path_format(path, "%s/tasks", h->env.state_dir), NULL);
	names = list_directory(path);
	json_array_foreach(names, i, item)
		if (!load_running(h, path_format(path, "%s/tasks/%s", h->env.state_dir, json_string_value(item))))
			(void)unlink(path);
	interrupted = running;
}

/* New tasks are added in front of the interrupted ones. */
void task_log_recover(void (*recover)(struct hostd_task *t))
{
	for (struct hostd_task *t = interrupted, *next; t; t = next) {
		pthread_mutex_lock(&mutex);
		next = t->next;
		pthread_mutex_unlock(&mutex);
		recover(t);
	}
}

/* Values that can be secrets are left out. */
static void summarize(FILE *out, const struct vm_op *op, json_t *args, const char *target)
{
	const char *name, *key;
	json_t *value, *item;
	size_t i;

	json_object_foreach(args, name, value) {
		const struct vm_arg *arg = vm_arg_named(op, name);

		if (!arg || json_is_false(value) || js_is(args, name, target ?: "") || arg->type == VM_ARG_OBJECT ||
		    (json_is_array(value) && !json_is_string(json_array_get(value, 0))) ||
		    (json_is_object(value) && !json_object_size(value)))
			continue;
		fprintf(out, "%s%s", ftell(out) ? ", " : "", name);
		if (arg->flags & VM_ARG_SECRET || arg->type == VM_ARG_CONTENT || arg->type == VM_ARG_DEVICE)
			continue;
		if (json_is_integer(value))
			fprintf(out, " %lld", json_integer_value(value));
		else if (json_is_string(value))
			fprintf(out, " %s", json_string_value(value));
		json_array_foreach(value, i, item)
			fprintf(out, " %s", json_string_value(item) ?: "");
		json_object_foreach(value, key, item)
			fprintf(out, " %s", key);
	}
}

json_t *activity_summary(const struct vm_op *op, json_t *args, const char *target)
{
	char text[MAX_SUMMARY] = "";
	FILE *out = op && !(op->flags & VM_OP_PRIVATE) ? fmemopen(text, sizeof(text) - 1, "w") : NULL;

	if (!out)
		return NULL;
	summarize(out, op, args, target);
	fclose(out);
	return *text ? js_utf8(text) : NULL;
}

/* No more is saved than a recovery needs, because arguments can hold secrets. */
static json_t *arguments_for_recovery(const struct hostd_task *t)
{
	json_t *args = t->op && t->op->recover ? json_copy(t->args) : NULL, *value;
	const char *name;
	void *next;

	json_object_foreach_safe(args, next, name, value) {
		const struct vm_arg *arg = vm_arg_named(t->op, name);

		if (arg && arg->flags & VM_ARG_SECRET)
			json_object_del(args, name);
	}
	return args;
}

static void announce(const struct hostd_task *t)
{
	revision++;
	vm_news_post(t->h->env.vms, VM_TOPIC_ACTIVITY);
}

uint64_t task_log_revision(void)
{
	return revision;
}

uint64_t task_log_last_id(void)
{
	uint64_t id;

	pthread_mutex_lock(&mutex);
	id = last_id;
	pthread_mutex_unlock(&mutex);
	return id;
}

/* The datastore that the task is about, or else the one that it writes to. */
static void put_datastore(const struct hostd_task *t)
{
	CODEC_AUTO struct vm_datastore entry = { 0 };
	const char *given = vm_datastore_subject(t->op, t->args) ?: js_string(t->args, "dir");

	if (vm_datastore_lookup(&t->h->env, given, &entry) && entry.uuid)
		js_str(t->record, "datastore", entry.uuid);
}

int task_log_begin(struct hostd_task *t, const char *operation, const char *target, json_t *shown_args, json_t *details,
		   struct err *err)
{
	json_auto_t *saved = NULL;
	char path[PATH_MAX];
	struct err problem;

	pthread_mutex_lock(&mutex);
	if (!t->h->stopping && n_running < MAX_RUNNING)
		t->record = json_pack("{s:I, s:s, s:o*, s:s, s:s, s:I, s:o*}", "id",
				      (json_int_t)activity_next_id(t->h, last_id), "operation", operation, "target",
				      target ? js_utf8(target) : NULL, "user", t->actor.user, "state", "running",
				      "started", (json_int_t)clock_wall_s(), "details", json_deep_copy(details));
	if (t->record) {
		js_str(t->record, "login", t->actor.login);
		js_u64(t->record, "time_us", clock_wall_us());
		js_u64(t->record, "order", order_next());
		if (*t->uid)
			js_str(t->record, "uid", t->uid);
		if (t->parent)
			js_u64(t->record, "parent", t->parent);
		if (t->op && t->op->flags & VM_OP_PRIVATE)
			js_bool(t->record, "private", true);
		json_object_set_new(t->record, "summary", activity_summary(t->op, shown_args, target));
		if (!js_string(t->args, "host") || t->routed)
			put_datastore(t);
		remember(json_incref(t->record));
		add_running(t);
		saved = json_pack("{s:i, s:o, s:o*}", "version", RECORD_VERSION, "task", json_deep_copy(t->record),
				  "arguments", arguments_for_recovery(t));
	}
	pthread_mutex_unlock(&mutex);
	if (!saved)
		return err_set(err, ERR_BUSY, "the host daemon is stopping or already runs %u tasks; try again",
			       MAX_RUNNING);
	vm_table_advance(t->h->env.vms);
	announce(t);
	if (vm_json_write(running_path(path, t->h, hostd_task_id(t)), saved, &problem))
		log_warn("hostd", "%s", problem.msg);
	return 0;
}

uint64_t hostd_task_id(const struct hostd_task *t)
{
	uint64_t id;

	pthread_mutex_lock(&mutex);
	id = js_number(t->record, "id");
	pthread_mutex_unlock(&mutex);
	return id;
}

static json_t *outcome_of(const struct hostd_task *t, int r, const struct err *err, json_t *details)
{
	json_t *outcome =
		r ? ctl_error_reply(err)
		  : json_pack("{s:o, s:i}", "result", json_deep_copy(t->result) ?: json_object(), "percent", 100);

	if (r && json_object_get(t->result, HOSTD_FAILURE))
		json_object_set_new(outcome, "result", json_deep_copy(t->result));
	if (t->op && t->op->secret)
		json_object_del(json_object_get(outcome, "result"), t->op->secret);
	if (!r && !*t->uid && vm_uid_is_valid(js_string(t->result, "uid"))) /* it has added a VM */
		js_str(outcome, "uid", js_string(t->result, "uid"));
	js_str(outcome, "state", !r ? "done" : r == -EINTR ? "cancelled" : "failed");
	js_u64(outcome, "ended", clock_wall_s());
	json_object_set_new(outcome, "details", json_deep_copy(details));
	return outcome;
}

/* The record is durable before a client can see that the task has ended. */
void task_log_end(struct hostd_task *t, int r, const struct err *err, json_t *details)
{
	json_auto_t *outcome = outcome_of(t, r, err, details), *line = json_pack("{s:i}", "version", RECORD_VERSION);
	char path[PATH_MAX], type[PATH_MAX];
	struct err problem;
	json_t *record;

	pthread_mutex_lock(&mutex);
	json_object_set_new(line, "task", record = json_deep_copy(t->record));
	pthread_mutex_unlock(&mutex);
	json_object_update(record, outcome);
	pthread_mutex_lock(&log_mutex);
	if (vm_log_append(log_path(path, t->h), line, MAX_LOG_BYTES, &problem))
		log_warn("hostd", "%s", problem.msg);
	pthread_mutex_unlock(&log_mutex);
	(void)unlink(running_path(path, t->h, js_number(record, "id")));
	r = js_flag(record, "private") ? 0 : r;
	events_add(t->h, path_format(type, "task.%s", js_string(record, "state")), js_string(record, "target"), record,
		   path_format(path, "%s%s%s", js_string(record, "operation"), r ? ": " : "", r ? err->msg : ""));
	pthread_mutex_lock(&mutex);
	json_object_update(t->record, outcome);
	json_array_append(ended_ids, json_object_get(t->record, "id"));
	for (struct hostd_task **link = &running; *link; link = &(*link)->next) {
		if (*link == t) {
			*link = t->next;
			break;
		}
	}
	n_running--;
	pthread_mutex_unlock(&mutex);
	announce(t);
}

bool hostd_task_report(void *task, const char *what, uint64_t done, uint64_t total, const char *unit)
{
	struct hostd_task *t = task;
	const uint64_t percent = total ? min_u64(done, total) * 100 / total : 0;
	bool go_on, advanced = false;

	pthread_mutex_lock(&mutex);
	snprintf(t->phase, sizeof(t->phase), "%s", what);
	snprintf(t->unit, sizeof(t->unit), "%s", unit);
	t->done = done;
	t->total = total;
	if (t->record) {
		js_str(t->record, "phase", what);
		advanced = percent != js_number(t->record, "percent");
		js_u64(t->record, "percent", percent);
	}
	go_on = !t->cancelled;
	pthread_mutex_unlock(&mutex);
	if (advanced)
		announce(t);
	return go_on;
}

void task_log_cancel(struct hostd_task *t)
{
	pthread_mutex_lock(&mutex);
	t->cancelled = true;
	pthread_mutex_unlock(&mutex);
}

void task_log_forward(struct hostd_task *t, const struct progress *client)
{
	struct hostd_task now;

	pthread_mutex_lock(&mutex);
	now = *t;
	pthread_mutex_unlock(&mutex);
	if (*now.phase && !progress_report(client, now.phase, now.done, now.total, now.unit))
		task_log_cancel(t);
}

unsigned task_log_running(void)
{
	unsigned n;

	pthread_mutex_lock(&mutex);
	n = n_running;
	pthread_mutex_unlock(&mutex);
	return n;
}

bool task_log_cancel_id(uint64_t id)
{
	struct hostd_task *t;

	pthread_mutex_lock(&mutex);
	for (t = running; t && js_number(t->record, "id") != id;)
		t = t->next;
	if (t) {
		t->cancelled = true;
		js_bool(t->record, "cancel_requested", true);
		revision++;
	}
	pthread_mutex_unlock(&mutex);
	return t != NULL;
}

json_t *task_log_select(uint64_t id, bool only_running)
{
	json_t *list = json_array(), *record;
	size_t i;

	pthread_mutex_lock(&mutex);
	json_array_foreach(records, i, record)
		if ((!id || js_number(record, "id") == id) && (!only_running || js_is(record, "state", "running")))
			json_array_append_new(list, json_deep_copy(record));
	pthread_mutex_unlock(&mutex);
	return list;
}

/* The cursor has the last ID, and those of the tasks that were running. */
json_t *task_log_export(json_t *cursor)
{
	json_auto_t *were_running = json_incref(json_object_get(cursor, "running"));
	json_t *list = json_array(), *still_running = js_obj(cursor, "running"), *record;
	char id[PATH_MAX];
	size_t i;

	pthread_mutex_lock(&mutex);
	json_array_foreach(records, i, record) {
		path_format(id, "%llu", (unsigned long long)js_number(record, "id"));
		if (js_number(record, "id") > js_number(cursor, "task") || js_flag(were_running, id))
			json_array_append_new(list, json_deep_copy(record));
		if (js_is(record, "state", "running"))
			js_bool(still_running, id, true);
	}
	js_u64(cursor, "task", last_id);
	pthread_mutex_unlock(&mutex);
	return list;
}

void task_log_skip_past(const json_t *others)
{
	json_t *record;
	size_t i;

	pthread_mutex_lock(&mutex);
	json_array_foreach(others, i, record)
		last_id = max_u64(last_id, js_number(record, "id"));
	pthread_mutex_unlock(&mutex);
}
