/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * The event history.  It is kept in memory and in events.log.
 *
 * An event's cursor gives the order in which this host has learned of it.  For its own events that is the ID.  The copy
 * of another host's has a "cursor" of at least its ID, so a reader misses none that arrives late.
 */
#include <fnmatch.h>
#include <stdio.h>

#include "common/clock.h"
#include "common/log.h"
#include "hostd/activity/activity.h"

#define MAX_LOG_BYTES (1u << 20)
#define MAX_WAIT_S 60u

static pthread_mutex_t writer_mutex = PTHREAD_MUTEX_INITIALIZER; /* keeps the log in the order of the IDs */
static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;	 /* never held during I/O */
static pthread_cond_t added = PTHREAD_COND_INITIALIZER;
static json_t *events; /* oldest first */
static uint64_t last_cursor;
static _Atomic uint64_t last_own_id;

static char *log_path(char path[PATH_MAX], const struct hostd *h)
{
	return path_format(path, "%s/events.log", h->env.state_dir);
}

static uint64_t cursor_of(const json_t *event)
{
	return js_number(event, "cursor") ?: js_number(event, "id");
}

void events_load(struct hostd *h)
{
	json_auto_t *all = activity_copies(ACTIVITY_EVENTS, NULL);
	char path[PATH_MAX];
	json_t *event;
	size_t i;

	events = vm_log_read(log_path(path, h), ACTIVITY_KEPT_EVENTS);
	activity_observe(events);
	json_array_extend(all, events);
	json_array_foreach(all, i, event)
		last_cursor = max_u64(last_cursor, cursor_of(event));
}

uint64_t events_last_own_id(void)
{
	return last_own_id;
}

void hostd_event(struct hostd *h, const char *type, const char *subject, const char *fmt, ...)
{
	char message[1024];
	va_list ap;

	va_start(ap, fmt);
	vsnprintf(message, sizeof(message), fmt, ap);
	va_end(ap);
	events_add(h, type, subject, NULL, message);
}

void hostd_event_about(struct hostd *h, const char *type, const char *subject, const char *uid, const char *fmt, ...)
{
	json_auto_t *about = json_pack("{s:s}", "uid", uid);
	char message[1024];
	va_list ap;

	va_start(ap, fmt);
	vsnprintf(message, sizeof(message), fmt, ap);
	va_end(ap);
	events_add(h, type, subject, about, message);
}

/* The ID of the datastore that an event is about, or NULL. */
static json_t *datastore_of(struct hostd *h, const char *type, const char *subject, const json_t *task)
{
	CODEC_AUTO struct vm_datastore entry = { 0 };

	if (js_string(task, "datastore"))
		return json_string(js_string(task, "datastore"));
	if (strstr(js_string(task, "operation") ?: type, "datastore."))
		vm_datastore_lookup(&h->env, subject, &entry);
	return json_string(entry.uuid);
}

/* Returns the ID of the VM or host that an event of @type is about, or NULL.  Only these kinds give a VM's name. */
static json_t *identify(const struct vm_env *env, const char *type, const char *subject)
{
	json_auto_t *config = vm_hosts_config(env);
	VM_REGISTRY_AUTO struct vm_registry *registry = vm_registry_get(env);
	const struct vm_registration *vm = vm_registry_at(registry, subject);
	const struct vm_host host = vm_host_by_name(config, subject);

	if (fnmatch("@(host|cluster|update).*", type, FNM_EXTMATCH) == 0)
		return host.name ? json_string(host.uid) : NULL;
	if (!vm && fnmatch("@(vm.*|ha.*|autostart.*|backup.damaged)", type, FNM_EXTMATCH) == 0)
		vm = vm_registry_by_name(registry, subject);
	return vm ? json_string(vm->uid) : NULL;
}

void events_add(struct hostd *h, const char *type, const char *subject, const json_t *task, const char *message)
{
	json_t *uid = task || !subject ? json_copy(json_object_get(task, "uid")) : identify(&h->env, type, subject);
	char path[PATH_MAX];
	struct err err;
	json_t *event;

	log_info("hostd", "%s %s: %s", type, subject ?: "", message);
	pthread_mutex_lock(&writer_mutex);
	event = json_pack("{s:I, s:I, s:s, s:o*, s:o}", "id", (json_int_t)activity_next_id(h, last_cursor), "time",
			  (json_int_t)clock_wall_s(), "type", type, "subject", subject ? js_utf8(subject) : NULL,
			  "message", js_utf8(message));
	json_object_set_new(event, "uid", uid);
	json_object_set(event, "user", json_object_get(task, "user"));
	json_object_set(event, "login", json_object_get(task, "login"));
	json_object_set(event, "parent", json_object_get(task, "parent"));
	json_object_set_new(event, "datastore", datastore_of(h, type, subject, task));
	js_u64(event, "time_us", clock_wall_us());
	js_u64(event, "order", order_next());
	json_object_set(event, "summary", json_object_get(task, "summary"));
	if (vm_log_append(log_path(path, h), event, MAX_LOG_BYTES, &err))
		log_warn("hostd", "%s", err.msg);
	pthread_mutex_lock(&mutex);
	last_cursor = cursor_of(event);
	last_own_id = last_cursor;
	json_array_append_new(events, event);
	if (json_array_size(events) > ACTIVITY_KEPT_EVENTS)
		json_array_remove(events, 0);
	pthread_cond_broadcast(&added);
	pthread_mutex_unlock(&mutex);
	pthread_mutex_unlock(&writer_mutex);
	vm_table_advance(h->env.vms);
	vm_news_post(h->env.vms, VM_TOPIC_ACTIVITY);
}

bool events_import(struct hostd *h, const char *host, const json_t *records)
{
	uint64_t cursor;
	json_t *event;
	bool changed;
	size_t i;

	pthread_mutex_lock(&writer_mutex);
	cursor = last_cursor;
	json_array_foreach(records, i, event) {
		if (activity_has_copy(ACTIVITY_EVENTS, host, event))
			continue;
		cursor = max_u64(cursor + 1, js_number(event, "id"));
		js_u64(event, "cursor", cursor);
	}
	changed = activity_store(h, ACTIVITY_EVENTS, host, records);
	pthread_mutex_lock(&mutex);
	last_cursor = cursor;
	pthread_cond_broadcast(&added);
	pthread_mutex_unlock(&mutex);
	pthread_mutex_unlock(&writer_mutex);
	return changed;
}

/* Returns copies of this host's events after @since.  *@last is the cursor of that moment. */
static json_t *own_since(uint64_t since, uint64_t *last)
{
	json_t *list = json_array(), *event;
	size_t i;

	pthread_mutex_lock(&mutex);
	json_array_foreach(events, i, event)
		if (cursor_of(event) > since)
			json_array_append_new(list, json_copy(event));
	*last = last_cursor;
	pthread_mutex_unlock(&mutex);
	return list;
}

json_t *events_export(json_t *cursor)
{
	uint64_t last;
	json_t *list = own_since(js_number(cursor, "event"), &last);

	js_u64(cursor, "event", last);
	return list;
}

static void await_event(uint64_t since, uint64_t seconds)
{
	struct timespec deadline;

	clock_gettime(CLOCK_MONOTONIC, &deadline);
	deadline.tv_sec += (time_t)min_u64(seconds, MAX_WAIT_S);
	pthread_mutex_lock(&mutex);
	while (last_cursor <= since && !pthread_cond_clockwait(&added, &mutex, CLOCK_MONOTONIC, &deadline))
		;
	pthread_mutex_unlock(&mutex);
}

/* Returns the events after "since", and waits up to "wait" seconds for the first one.  The end of a task that was
 * passed to another host is shown once. */
static int list_events(struct vm_call *c)
{
	const uint64_t since = js_number(c->args, "since");
	const bool cluster_wide = activity_is_cluster_wide(c);
	json_t *list = js_arr(c->result, "events");
	json_auto_t *all = NULL;
	uint64_t last;

	if (js_number(c->args, "wait"))
		await_event(since, js_number(c->args, "wait"));
	else
		activity_refresh(c, NULL);
	all = activity_merge(c, ACTIVITY_EVENTS, own_since(since, &last));
	for (size_t i = json_array_size(all); i-- > 0 && (since || json_array_size(list) < ACTIVITY_KEPT_EVENTS);) {
		json_t *event = json_array_get(all, i);

		if (cursor_of(event) <= since || cursor_of(event) > last ||
		    (cluster_wide && js_number(event, "parent")))
			continue;
		event = json_deep_copy(event);
		if (js_flag(c->args, "cursors"))
			js_u64(event, "cursor", cursor_of(event));
		else
			json_object_del(event, "cursor");
		json_array_insert_new(list, 0, event);
	}
	js_u64(c->result, "last", last);
	return 0;
}

static int op_events(struct vm_call *c)
{
	return activity_list(c, list_events);
}

static const struct vm_op operations[] = {
	{ .name = "events",
	  .args = VM_ARGS({ "since", VM_ARG_NUMBER, 0, NULL, NULL }, { "wait", VM_ARG_NUMBER, 0, NULL, NULL },
			  VM_ARG("cursors", VM_ARG_FLAG, 0), ACTIVITY_ARGS),
	  .host = VM_HOST_CALLER,
	  .flags = VM_OP_API | VM_OP_UNHURRIED,
	  .run = op_events },
};
VM_REGISTER(operations)
