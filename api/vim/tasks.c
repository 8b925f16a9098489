/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Task objects.  One that changes something is also a task of the host daemon, which keeps its record across restarts.
 */
#include <pthread.h>

#include "api/vim/vim.h"
#include "common/clock.h"

#define MAX_RUNNING 100u
#define KEPT_TASKS 500u
#define RECENT_S 600u
#define KEPT_PREFIX "haTask-host-" /* followed by the ID of the host daemon's task */

struct task {
	struct vim_call call;
	json_t *record;
	uint64_t deadline_ns; /* 0: none */
};

static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
static json_t *records; /* by ID, oldest first */
static unsigned running;

static bool report(void *ctx, const char *what, uint64_t done, uint64_t total, const char *unit)
{
	struct task *t = ctx;
	bool cancel;

	(void)what, (void)unit;
	pthread_mutex_lock(&mutex);
	js_u64(t->record, "percent", total ? min_u64(done, total) * 100 / total : 0);
	cancel = js_flag(t->record, "cancel");
	pthread_mutex_unlock(&mutex);
	return !cancel && (!t->deadline_ns || clock_boot_ns() < t->deadline_ns);
}

static void *finish(struct task *t, int r)
{
	const struct err *err = t->call.failed.errnum ? &t->call.failed : &t->call.client->err;
	json_t *error = vim_error(&t->call, r);
	json_auto_t *ended = NULL, *args = error ? ctl_error_reply(err) : json_object();

	pthread_mutex_lock(&mutex);
	ended = json_copy(t->record);
	pthread_mutex_unlock(&mutex);
	js_u64(ended, "ended", clock_wall_s());
	js_bool(ended, "cancelled", r == -EINTR);
	json_object_set_new(ended, error ? "error" : "result", error ?: json_incref(t->call.result));
	json_object_set(args, "details", ended);
	if (t->call.method->flags & CHANGE)
		(void)client_command(t->call.client, "task-close", json_incref(args), NULL, NULL);
	pthread_mutex_lock(&mutex);
	json_object_update(t->record, ended);
	running--;
	pthread_mutex_unlock(&mutex);
	updates_notify();
	client_close(t->call.client);
	vim_release(&t->call);
	json_decref(t->record);
	mem_free(t);
	return NULL;
}

static void *run(void *task)
{
	const struct progress progress = { report, task };
	struct task *t = task;

	t->call.client->progress = &progress;
	return finish(t, t->call.method->run(&t->call));
}

/* Returns the task's reference, or NULL if too many run. */
static json_t *add_record(json_t *record, uint64_t host_id)
{
	static unsigned last;
	json_t *old, *ref = NULL;
	char id[PATH_MAX];
	const char *key;
	void *next;

	pthread_mutex_lock(&mutex);
	records = records ?: json_object();
	json_object_foreach_safe(records, next, key, old)
		if (json_object_size(records) >= KEPT_TASKS && js_number(old, "ended"))
			json_object_del(records, key);
	if (running < MAX_RUNNING) {
		running++;
		js_u64(record, "number", ++last);
		/* The time keeps IDs unique across restarts. */
		if (host_id)
			path_format(id, KEPT_PREFIX "%llu", (unsigned long long)host_id);
		else
			path_format(id, "haTask-%llu-%u", (unsigned long long)clock_wall_s(), last);
		json_object_set(records, id, record);
		ref = vim_ref("Task", id);
	}
	pthread_mutex_unlock(&mutex);
	return ref;
}

int task_start(struct vim_call *v)
{
	const json_t *entity = json_object_get(v->self.data, "#vm") ?: v->self.data;
	const int64_t timeout = arg_number(v->args, "timeout", 0);
	json_auto_t *record =
		DATA(NULL, STR("method", v->method->name), STR("type", v->self.type->name),
		     STR("user", js_string(v->client->identity, "user")),
		     VAL("entity", ref_to(entity == v->self.data ? v->self.type->name : "VirtualMachine", entity)),
		     STR("name", js_string(entity, "name") ?: arg_text(v->args, "config.name")));
	json_auto_t *opened = NULL;
	struct task *t;
	json_t *ref;
	int r = 0;

	js_u64(record, "started", clock_wall_s());
	if (v->method->flags & CHANGE)
		r = client_command(v->client, "task-open",
				   json_pack("{s:s, s:s*, s:O}", "method", v->method->name, "target",
					     js_string(entity, "registered") ?: js_string(record, "name"), "details",
					     record),
				   &opened, NULL);
	if (r)
		return r;
	t = mem_zalloc(sizeof(*t));
	ref = t ? add_record(record, js_number(opened, "id")) : NULL;
	if (!ref) {
		mem_free(t);
		r = err_set(&v->client->err, ERR_BUSY, "%u tasks are running; try again later", MAX_RUNNING);
		(void)client_command(v->client, "task-close", ctl_error_reply(&v->client->err), NULL, NULL);
		return r;
	}
	*t = (struct task){ *v, json_incref(record), timeout > 0 ? clock_boot_ns() + (uint64_t)timeout * NS_PER_S : 0 };
	t->call.request = NULL;
	v->request->client = NULL;
	*v = (struct vim_call){ .method = v->method, .result = ref };
	if ((r = thread_start(run, t, &t->call.client->err)))
		finish(t, r);
	return 0;
}

/* A task from before the last restart.  If that interrupted it, the host daemon has the error. */
static json_t *find_earlier(struct vim_call *v, const char *id)
{
	const json_t *kept = NULL;
	json_t *record;
	uint64_t number;

	if (strncmp(id, KEPT_PREFIX, strlen(KEPT_PREFIX)) == 0 &&
	    hv_parse_u64(id + strlen(KEPT_PREFIX), 1, UINT32_MAX, &number))
		kept = json_array_get(
			json_object_get(query(v, "task.list", json_pack("{s:I}", "id", (json_int_t)number)), "tasks"),
			0);
	record = json_copy(json_object_get(kept, "details"));
	if (!js_string(record, "method") || !js_string(record, "type")) {
		json_decref(record);
		return NULL;
	}
	if (!js_number(record, "ended") && js_number(kept, "ended")) {
		const char *reason = js_string(json_object_get(kept, "error"), "desc");

		js_u64(record, "ended", js_number(kept, "ended"));
		if (reason)
			json_object_set_new(record, "error",
					    DATA(NULL, VAL("fault", DATA("SystemError", STR("reason", reason))),
						 STR("localizedMessage", reason)));
	}
	return record;
}

json_t *find_task(struct vim_call *v, const char *id)
{
	json_t *copy;

	pthread_mutex_lock(&mutex);
	copy = json_copy(json_object_get(records, id));
	pthread_mutex_unlock(&mutex);
	return keep(v, copy ?: find_earlier(v, id));
}

GETTER(get_task_info)
{
	const json_t *t = o->data;
	const char *method = js_string(t, "method");
	const bool ended = js_number(t, "ended");

	return DATA(
		"TaskInfo", STR("key", o->id), REF("task", "Task", o->id), STR("name", method),
		VAL("descriptionId", json_sprintf("%s.%.*s", js_string(t, "type"), (int)strcspn(method, "_"), method)),
		VAL("entity", json_incref(arg(t, "entity"))), STR("entityName", js_string(t, "name")),
		ENUM("state", "TaskInfoState",
		     arg(t, "error") ? "error"
		     : ended	     ? "success"
				     : "running"),
		BOOL("cancelled", js_flag(t, "cancelled")), BOOL("cancelable", !ended),
		VAL("error", json_incref(arg(t, "error"))), VAL("result", json_incref(arg(t, "result"))),
		VAL("progress", ended ? NULL : json_incref(arg(t, "percent"))),
		VAL("reason", DATA("TaskReasonUser", STR("userName", js_string(t, "user")))),
		TIME("queueTime startTime", js_number(t, "started")), TIME("completeTime", js_number(t, "ended")),
		INT("eventChainId", js_number(t, "number")));
}

GETTER(get_recent_tasks)
{
	const bool all = type_is(o->type->name, "TaskManager");
	json_t *list = vim_array(MOREF), *t;
	const char *id;

	pthread_mutex_lock(&mutex);
	json_object_foreach(records, id, t)
		if ((all || arg_is(t, "entity", o->id)) &&
		    (!js_number(t, "ended") || js_number(t, "ended") + RECENT_S > clock_wall_s()))
			vim_add(list, vim_ref("Task", id));
	pthread_mutex_unlock(&mutex);
	return list;
}

int do_cancel_task(struct vim_call *v)
{
	if (js_number(v->self.data, "ended"))
		return vim_fail(v, EMPTY("InvalidState"), "the task has already ended");
	pthread_mutex_lock(&mutex);
	json_object_set(json_object_get(records, v->self.id), "cancel", json_true());
	pthread_mutex_unlock(&mutex);
	return 0;
}
