/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The reports of backup runs.  Each host sends those in its own events, and notes in reports.json how far it is. */
#include "common/log.h"
#include "monitor/notify.h"

#define MAX_REPORTS 100u

static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
static json_t *reports; /* events, oldest first */
static json_t *sent;	/* by target: the ID of the last event that it has received */

static char *state_path(char path[PATH_MAX])
{
	return path_format(path, "%s/reports.json", monitor.env->state_dir);
}

/* Events that could not be stored leave their IDs to new ones. */
static void load(uint64_t last_event)
{
	json_auto_t *saved = NULL;
	char path[PATH_MAX];
	const char *target;
	json_t *id;

	(void)vm_json_read(state_path(path), MONITOR_VERSION, &saved, NULL);
	reports = json_array();
	sent = json_object();
	json_object_foreach(json_object_get(saved, "sent"), target, id)
		js_u64(sent, target, min_u64((uint64_t)json_integer_value(id), last_event));
}

void monitor_reports_update(void)
{
	static uint64_t known_activity, last_event;
	const uint64_t activity = hostd_activity();
	json_auto_t *reply = NULL;
	json_t *event;
	size_t i;

	if (activity != known_activity)
		reply = hostd_query(monitor.hostd, "events",
				    json_pack("{s:b, s:I}", "local", true, "since", (json_int_t)last_event));
	if (!reply)
		return;
	known_activity = activity;
	last_event = js_number(reply, "last");
	pthread_mutex_lock(&mutex);
	if (!reports)
		load(last_event);
	json_array_foreach(json_object_get(reply, "events"), i, event)
		if (js_is(event, "type", "backup.report"))
			json_array_append(reports, event);
	while (json_array_size(reports) > MAX_REPORTS)
		json_array_remove(reports, 0);
	pthread_mutex_unlock(&mutex);
}

static bool is_pending(const json_t *event, const struct monitor_target *target)
{
	return target->reports && js_number(event, "id") > js_number(sent, target->name) &&
	       !monitor_predates(js_number(event, "time"), target);
}

void monitor_reports_add_pending(const struct monitor_target *target, json_t *notices)
{
	json_t *event, *notice;
	size_t i;

	pthread_mutex_lock(&mutex);
	json_array_foreach(reports, i, event) {
		if (!is_pending(event, target))
			continue;
		notice = monitor_notice("report", "backup", js_string(event, "subject"), js_string(event, "message"));
		js_u64(notice, "notice", js_number(event, "id"));
		js_u64(notice, "time", js_number(event, "time"));
		json_array_append_new(notices, notice);
	}
	pthread_mutex_unlock(&mutex);
}

void monitor_report_sent(const json_t *notice, const char *target)
{
	json_auto_t *state = NULL;
	char path[PATH_MAX];
	struct err err;

	pthread_mutex_lock(&mutex);
	js_u64(sent, target, js_number(notice, "notice"));
	state = json_pack("{s:i, s:O}", "version", MONITOR_VERSION, "sent", sent);
	if (vm_json_write(state_path(path), state, &err))
		log_warn("alarm", "%s", err.msg);
	pthread_mutex_unlock(&mutex);
}
