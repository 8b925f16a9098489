/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The event history.  It is kept in memory and in events.log. */
#include <stdio.h>

#include "common/clock.h"
#include "common/log.h"
#include "hostd/private.h"

#define KEPT_EVENTS 1000u
#define MAX_LOG_BYTES (1u << 20)
#define MAX_WAIT_S 60u

static pthread_mutex_t writer_mutex = PTHREAD_MUTEX_INITIALIZER; /* keeps the log in the order of the IDs */
static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;	 /* never held during I/O */
static pthread_cond_t added = PTHREAD_COND_INITIALIZER;
static json_t *events; /* oldest first */
static uint64_t last_id;

static char *log_path(char path[PATH_MAX], const struct hostd *h)
{
	return path_format(path, "%s/events.log", h->env.state_dir);
}

void events_load(struct hostd *h)
{
	char path[PATH_MAX];
	json_t *event;
	size_t i;

	events = vm_log_read(log_path(path, h), KEPT_EVENTS);
	json_array_foreach(events, i, event)
		last_id = max_u64(last_id, js_number(event, "id"));
}

uint64_t hostd_activity(void)
{
	uint64_t n;

	pthread_mutex_lock(&mutex);
	n = last_id;
	pthread_mutex_unlock(&mutex);
	return n + task_log_last_id();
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

void events_add(struct hostd *h, const char *type, const char *subject, const json_t *task, const char *message)
{
	char path[PATH_MAX];
	struct err err;
	json_t *event;

	log_info("hostd", "%s %s: %s", type, subject ?: "", message);
	pthread_mutex_lock(&writer_mutex);
	event = json_pack("{s:I, s:I, s:s, s:o*, s:o}", "id", (json_int_t)last_id + 1, "time",
			  (json_int_t)clock_wall_s(), "type", type, "subject", subject ? js_utf8(subject) : NULL,
			  "message", js_utf8(message));
	json_object_set(event, "user", json_object_get(task, "user"));
	json_object_set(event, "summary", json_object_get(task, "summary"));
	if (vm_log_append(log_path(path, h), event, MAX_LOG_BYTES, &err))
		log_warn("hostd", "%s", err.msg);
	pthread_mutex_lock(&mutex);
	last_id++;
	json_array_append_new(events, event);
	if (json_array_size(events) > KEPT_EVENTS)
		json_array_remove(events, 0);
	pthread_cond_broadcast(&added);
	pthread_mutex_unlock(&mutex);
	pthread_mutex_unlock(&writer_mutex);
	vm_table_advance(h->env.vms);
	vm_news_post(h->env.vms, VM_TOPIC_ACTIVITY);
}

/* Returns the events after "since", and waits up to "wait" seconds for the first one. */
static int op_events(struct vm_call *c)
{
	const uint64_t since = js_number(c->args, "since");
	json_t *list = js_arr(c->result, "events"), *event;
	struct timespec deadline;
	size_t i;

	clock_gettime(CLOCK_MONOTONIC, &deadline);
	deadline.tv_sec += (time_t)min_u64(js_number(c->args, "wait"), MAX_WAIT_S);
	pthread_mutex_lock(&mutex);
	while (last_id <= since && !pthread_cond_clockwait(&added, &mutex, CLOCK_MONOTONIC, &deadline))
		;
	json_array_foreach(events, i, event)
		if (js_number(event, "id") > since)
			json_array_append_new(list, json_deep_copy(event));
	js_u64(c->result, "last", last_id);
	pthread_mutex_unlock(&mutex);
	return 0;
}

static const struct vm_op operations[] = {
	{ .name = "events",
	  .args = VM_ARGS({ "since", VM_ARG_NUMBER, 0, NULL, NULL }, { "wait", VM_ARG_NUMBER, 0, NULL, NULL },
			  VM_ARG("host", VM_ARG_TEXT, 0)),
	  .host = VM_HOST_NAMED,
	  .flags = VM_OP_API | VM_OP_UNHURRIED,
	  .run = op_events },
};
VM_REGISTER(operations)
