/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The targets of notifications, and what each has yet to receive.  That follows from the table of alarms. */
#include <fnmatch.h>
#include <strings.h>

#include "monitor/private.h"

#define FIRST_PAUSE_S 2u
#define MAX_PAUSE_S 300u
#define STOP_WAIT_S 10u
#define MAX_BATCH 100u
#define MAX_TARGETS 32u
#define MAX_ADDRESS 2000u

static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
static _Atomic bool stopping;
static _Atomic unsigned sending; /* threads between a delivery and its record */
static json_t *deliveries;	 /* by target: "busy", and after a failure "error", "pause_s" and "retry_ns" */

static const char *next_event(const json_t *alarm, const json_t *target)
{
	const char *sent = js_string(json_object_get(alarm, "sent"), js_string(target, "name"));

	if (js_is(alarm, "state", "cleared") ||
	    (js_is(target, "severity", "critical") && !js_is(alarm, "severity", "critical")) ||
	    (js_number(alarm, "ended") && js_number(alarm, "ended") < js_number(target, "created")) ||
	    (js_is(alarm, "type", "notification-failed") && js_is(alarm, "subject", js_string(target, "name"))))
		return NULL;
	return !sent								    ? "raised"
	       : js_is(alarm, "state", "resolved") && strcmp(sent, "resolved") != 0 ? "resolved"
										    : NULL;
}

/* Steals @alarm. */
static json_t *notice_of(json_t *alarm, const char *event, uint64_t number)
{
	json_auto_t *host = vm_host_capacity();

	js_u64(alarm, "version", MONITOR_VERSION);
	js_str(alarm, "event", event);
	js_u64(alarm, "notice", number);
	js_str(alarm, "sender", js_string(host, "name"));
	json_object_del(alarm, "state");
	return alarm;
}

static json_t *pending_for(const json_t *target)
{
	json_auto_t *alarms = monitor_alarms();
	json_t *notices = json_array(), *alarm;
	const char *key, *event;

	json_object_foreach(alarms, key, alarm)
		if ((event = next_event(alarm, target)) != NULL && json_array_size(notices) < MAX_BATCH)
			json_array_append_new(
				notices, notice_of(monitor_alarm_describe(alarm), event, js_number(alarm, "notice")));
	return notices;
}

static void end_delivery(const char *name, const char *error)
{
	uint64_t pause;
	json_t *state;

	pthread_mutex_lock(&mutex);
	pause = min_u64(js_number(json_object_get(deliveries, name), "pause_s") * 2 ?: FIRST_PAUSE_S, MAX_PAUSE_S);
	state = js_obj(deliveries, name);
	if (error) {
		json_object_set_new(state, "error", js_utf8(error));
		js_u64(state, "pause_s", pause);
		js_u64(state, "retry_ns", clock_boot_ns() + pause * NS_PER_S);
	}
	pthread_mutex_unlock(&mutex);
}

static void *deliver(void *arg)
{
	json_auto_t *target = arg;
	const char *name = js_string(target, "name");
	struct err err;
	int sent = 1;

	sending++;
	while (sent > 0 && !stopping) {
		json_auto_t *notices = monitor_is_notifier() ? pending_for(target) : NULL;

		sent = json_array_size(notices) ? monitor.send(js_string(target, "address") ?: "", notices, &err) : 0;
		for (int i = 0; i < sent; i++)
			monitor_alarm_sent(json_array_get(notices, (size_t)i), name);
	}
	sending--;
	end_delivery(name, sent < 0 ? err.msg : NULL);
	return NULL;
}

void monitor_stop(void)
{
	const uint64_t deadline = clock_boot_ns() + STOP_WAIT_S * NS_PER_S;

	stopping = true;
	while (sending && clock_boot_ns() < deadline)
		usleep(20000);
}

/* Each target has its own thread, so one that hangs delays no other. */
static void start_delivery(json_t *target)
{
	json_auto_t *notices = monitor_is_notifier() ? pending_for(target) : NULL;
	const char *name = js_string(target, "name");
	json_t *state;

	pthread_mutex_lock(&mutex);
	state = json_object_get(deliveries, name) ?: js_obj(deliveries, name);
	if (!js_flag(state, "busy") && !json_array_size(notices)) {
		json_object_clear(state);
	} else if (!js_flag(state, "busy") && clock_boot_ns() >= js_number(state, "retry_ns")) {
		js_bool(state, "busy", !thread_start(deliver, json_incref(target), NULL));
		if (!js_flag(state, "busy"))
			json_decref(target);
	}
	pthread_mutex_unlock(&mutex);
}

void *monitor_notify_thread(void *unused)
{
	pthread_mutex_lock(&mutex);
	deliveries = json_object();
	pthread_mutex_unlock(&mutex);
	for (;; sleep(1)) {
		json_auto_t *targets = vm_shared_read(monitor.env, MONITOR_TARGETS);
		const char *name;
		json_t *target;

		json_object_foreach(targets, name, target)
			start_delivery(target);
	}
	return unused;
}

void monitor_check_delivery(json_t *found)
{
	json_auto_t *targets = vm_shared_read(monitor.env, MONITOR_TARGETS);
	const char *name;
	json_t *state;

	js_obj(found, "notification-failed");
	pthread_mutex_lock(&mutex);
	json_object_foreach(deliveries, name, state)
		if (js_string(state, "error") && json_object_get(targets, name))
			monitor_report(found, "notification-failed", name,
				       "alarms do not reach the target, and are sent again later: %s",
				       js_string(state, "error"));
	pthread_mutex_unlock(&mutex);
}

/* ---- operations ---- */

static bool is_webhook(const char *address)
{
	return strncasecmp(address, "http://", 7) == 0 || strncasecmp(address, "https://", 8) == 0;
}

/* The path and the credentials of a webhook are secrets. */
static json_t *shown_address(const char *address)
{
	const char *host = is_webhook(address) ? strstr(address, "//") + 2 : NULL, *at;
	size_t n;

	if (!host)
		return json_string(address);
	n = strcspn(host, "/?#");
	at = memrchr(host, '@', n);
	return json_sprintf("%.*s%.*s%s", (int)(host - address), address, (int)(at ? host + n - at - 1 : (long)n),
			    at ? at + 1 : host, host[n] ? "/..." : "");
}

static int store_target(struct vm_call *c, json_t *targets)
{
	const char *name = js_string(c->args, "name"), *address = js_string(c->args, "address");

	address += strncasecmp(address, "mailto:", 7) == 0 ? 7 : 0;
	if (strlen(address) > MAX_ADDRESS ||
	    fnmatch(is_webhook(address) ? "*://[!/]*" : "[a-zA-Z0-9]*([a-zA-Z0-9._+=-])?(@+([a-zA-Z0-9.-]))", address,
		    FNM_EXTMATCH) ||
	    strpbrk(address, " \t\r\n"))
		return err_set(c->err, ERR_INVALID,
			       "the target must be one mail address, such as ops@example.com, "
			       "or an http or https URL without spaces");
	if (json_object_get(targets, name))
		return err_set(c->err, ERR_EXISTS, "the alarm target \"%s\" exists; remove it first", name);
	if (json_object_size(targets) == MAX_TARGETS)
		return err_set(c->err, ERR_RANGE, "there can be %u alarm targets; remove one", MAX_TARGETS);
	json_object_set_new(targets, name,
			    json_pack("{s:s, s:s, s:s, s:I}", "name", name, "address", address, "severity",
				      js_string(c->args, "severity") ?: "warning", "created",
				      (json_int_t)clock_wall_s()));
	return 0;
}

static int op_add(struct vm_call *c)
{
	int r = vm_shared_check_name(c, "target");

	if (r)
		return r;
	return vm_shared_edit(c, MONITOR_TARGETS, store_target);
}

static int op_remove(struct vm_call *c)
{
	return vm_shared_edit(c, MONITOR_TARGETS, vm_shared_remove);
}

static int op_list(struct vm_call *c)
{
	json_auto_t *targets = vm_shared_read(c->env, MONITOR_TARGETS);
	json_t *list = js_arr(c->result, "targets"), *target;
	const char *name;

	json_object_foreach(targets, name, target) {
		const char *address = js_string(target, "address") ?: "";
		json_auto_t *notices = pending_for(target);

		json_array_append_new(list, json_pack("{s:s, s:s, s:o, s:s, s:i}", "name", name, "kind",
						      is_webhook(address) ? "webhook" : "mail", "address",
						      shown_address(address), "severity", js_string(target, "severity"),
						      "waiting", (int)json_array_size(notices)));
	}
	return 0;
}

static int op_test_here(struct vm_call *c)
{
	json_auto_t *targets = vm_shared_read(c->env, MONITOR_TARGETS), *notices = json_array();
	const char *address = js_string(json_object_get(targets, js_string(c->args, "name")), "address");
	int r;

	if (!address)
		return err_set(c->err, ERR_NOT_FOUND, "there is no alarm target \"%s\"; see 'hv alarm target list'",
			       js_string(c->args, "name"));
	json_array_append_new(notices, notice_of(json_pack("{s:i, s:s, s:s, s:s, s:s, s:I, s:[]}", "id", 0, "type",
							   "test", "subject", js_string(c->args, "name"), "severity",
							   "warning", "message", "this is a test of the notifications",
							   "time", (json_int_t)clock_wall_s(), "hosts"),
						 "test", clock_wall_us()));
	r = monitor.send(address, notices, c->err);
	return r < 0 ? r : 0;
}

static int op_test(struct vm_call *c)
{
	json_t *host = json_incref(json_object_get(c->args, "host")) ?: cluster_first_host();

	json_object_set_new(c->result, "host", host);
	return peer_call(json_string_value(host), "peer.alarm-test",
			 json_pack("{s:s}", "name", js_string(c->args, "name")), NULL, NULL, c->err);
}

#define NAME                                                   \
	{                                                      \
		"name", VM_ARG_TEXT, VM_ARG_MAIN, "NAME", NULL \
	}

static const struct vm_op operations[] = {
	{ .name = "alarm.target.add",
	  .summary = "send alarms to a mail address or a webhook",
	  .args = VM_ARGS(NAME, { "address", VM_ARG_TEXT, VM_ARG_MAIN | VM_ARG_SECRET, "ADDRESS|URL", NULL },
			  { "severity", VM_ARG_CHOICE, 0, "warning|critical",
			    "the lowest severity to send (default: warning)" }),
	  .flags = VM_OP_CHANGES | VM_OP_API,
	  .run = op_add },
	{ .name = "alarm.target.remove",
	  .summary = "stop sending alarms to a target",
	  .args = VM_ARGS(NAME),
	  .flags = VM_OP_CHANGES | VM_OP_API,
	  .run = op_remove },
	{ .name = "alarm.target.list",
	  .summary = "list the targets of alarms",
	  .flags = VM_OP_API,
	  .output = "targets: NAME=name KIND=kind SEVERITY=severity WAITING=waiting ADDRESS=address",
	  .run = op_list },
	{ .name = "alarm.target.test",
	  .summary = "send a test notification",
	  .args = VM_ARGS(NAME, { "host", VM_ARG_TEXT, 0, "HOST",
				  "send it from this host (default: the one that sends alarms now)" }),
	  .flags = VM_OP_CHANGES | VM_OP_API,
	  .output = "Sent from=host",
	  .run = op_test },
	{ .name = "peer.alarm-test",
	  .args = VM_ARGS(NAME),
	  .flags = VM_OP_CHANGES | VM_OP_UNRECORDED,
	  .run = op_test_here },
};
VM_REGISTER(operations)
