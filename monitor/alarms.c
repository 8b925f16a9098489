/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * The table of alarms.  Each host has a copy in alarms.json.  Only the notifier changes an alarm, and counts that in
 * its "revision", so copies are merged by taking the later revision of each.  An alarm that has ended stays for a
 * while, which keeps an old copy from bringing it back.
 *
 * The key of an alarm is TYPE/SUBJECT, and never changes, so that a rename cannot collide with another copy.  An alarm
 * about a VM, host or datastore is found by its "uid", and users see its present "name" as the subject.
 */
#include <stdio.h>
#include <stdlib.h>

#include "common/log.h"
#include "monitor/private.h"

#define INTERVAL_S 2u
#define SETTLE_S 15u /* after a start, for the other hosts to appear */
#define SAME_RESTART_S 60u
#define ABSENCE_S 8u /* until an alarm ends */
#define REPEAT_S 86400u
#define SKEW_S 60u /* between the clocks of hosts */
#define KEPT_S (7u * 86400)
#define MAX_ALARMS 2000u
#define ASSURED_PER_TYPE 100u /* also in a full table, so that a flood of one type hides no other */

static pthread_mutex_t writer_mutex = PTHREAD_MUTEX_INITIALIZER; /* held from reading the table to replacing it */
static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
static json_t *table;
static _Atomic bool is_notifier;
static json_t *absent; /* of the alarms thread: since when each active alarm has not been reported */

json_t *monitor_alarms(void)
{
	json_t *current;

	pthread_mutex_lock(&mutex);
	current = json_incref(table);
	pthread_mutex_unlock(&mutex);
	return current;
}

bool monitor_is_notifier(void)
{
	return is_notifier;
}

static char *table_path(char path[PATH_MAX])
{
	return path_format(path, "%s/alarms.json", monitor.env->state_dir);
}

void monitor_alarms_load(void)
{
	json_auto_t *saved = NULL;
	char path[PATH_MAX];
	struct err err;
	const int r = vm_json_read(table_path(path), MONITOR_VERSION, &saved, &err);

	if (r && r != -ENOENT)
		log_warn("alarm", "%s", err.msg);
	table = json_is_object(json_object_get(saved, "alarms")) ? json_incref(json_object_get(saved, "alarms"))
								 : json_object();
}

static json_t *begin_change(void)
{
	pthread_mutex_lock(&writer_mutex);
	return json_deep_copy(table);
}

/* Steals @changed.  Alarms still work while the state directory is full. */
static void end_change(json_t *changed)
{
	json_auto_t *file = json_pack("{s:i, s:o}", "version", MONITOR_VERSION, "alarms", changed);
	char path[PATH_MAX];
	const char *key;
	struct err err;
	json_t *alarm;
	void *next;

	json_object_foreach_safe(changed, next, key, alarm)
		if (js_number(alarm, "ended") && js_number(alarm, "ended") + KEPT_S < clock_wall_s())
			json_object_del(changed, key);
	if (file && !json_equal(changed, table)) {
		pthread_mutex_lock(&mutex);
		json_decref(table);
		table = json_incref(changed);
		pthread_mutex_unlock(&mutex);
		if (vm_json_write(table_path(path), file, &err))
			log_warn("alarm", "%s", err.msg);
	}
	pthread_mutex_unlock(&writer_mutex);
}

static json_int_t digest_of(const json_t *value)
{
	char *text = json_dumps(value, JSON_COMPACT | JSON_SORT_KEYS);
	const json_int_t digest = (json_int_t)(vm_path_hash(text ?: "") >> 1);

	free(text);
	return digest;
}

static void merge(json_t *into, json_t *from)
{
	const char *key;
	json_t *alarm;

	json_object_foreach(from, key, alarm) {
		const json_t *own = json_object_get(into, key);

		if (js_number(alarm, "revision") > js_number(own, "revision") ||
		    (js_number(alarm, "revision") == js_number(own, "revision") && !json_equal(alarm, own) &&
		     digest_of(alarm) > digest_of(own)))
			json_object_set_new(into, key, json_deep_copy(alarm));
	}
}

/* The clock orders the changes of two notifiers that could not see each other. */
static void touch(json_t *alarm)
{
	js_u64(alarm, "revision", max_u64(js_number(alarm, "revision") + 1, clock_wall_us()));
}

static void distribute(void)
{
	if (vm_is_clustered(monitor.env))
		json_decref(peer_ask_all("peer.alarm-table", json_pack("{s:o}", "alarms", monitor_alarms())));
}

/* ---- the notifier ---- */

static uint64_t next_id(json_t *alarms)
{
	uint64_t last = 0;
	const char *key;
	json_t *alarm;

	json_object_foreach(alarms, key, alarm)
		last = max_u64(last, js_number(alarm, "id"));
	return last + 1;
}

/* Two notifiers that could not see each other may have given one ID to different alarms. */
static void separate_ids(json_t *alarms)
{
	json_auto_t *taken = json_object();
	const char *key;
	json_t *alarm;

	json_object_foreach(alarms, key, alarm) {
		char id[24];

		if (!js_is(alarm, "state", "active"))
			continue;
		snprintf(id, sizeof(id), "%llu", (unsigned long long)js_number(alarm, "id"));
		if (js_flag(taken, id)) {
			js_u64(alarm, "id", next_id(alarms));
			touch(alarm);
		}
		js_bool(taken, id, true);
	}
}

static void raise_alarm(json_t *alarms, const char *key, json_t *condition)
{
	json_t *alarm = json_object_get(alarms, key), *other;
	const uint64_t id = js_is(alarm, "state", "active") ? js_number(alarm, "id") : next_id(alarms);
	const uint64_t revision = js_number(alarm, "revision");
	const char *unused;
	size_t of_type = 0;

	json_object_foreach(alarms, unused, other) {
		of_type += js_is(other, "type", js_string(condition, "type"));
		if (!alarm && of_type >= ASSURED_PER_TYPE && json_object_size(alarms) >= MAX_ALARMS)
			return;
	}
	json_object_set_new(alarms, key, alarm = json_deep_copy(condition));
	js_u64(alarm, "id", id);
	js_str(alarm, "state", "active");
	js_u64(alarm, "time", clock_wall_s());
	js_u64(alarm, "revision", revision);
	touch(alarm);
	js_u64(alarm, "notice", js_number(alarm, "revision"));
	monitor_follow_names(alarm);
	hostd_event(monitor.hostd, "alarm.raised", js_string(alarm, "name"), "%s: %s", js_string(alarm, "type"),
		    js_string(alarm, "message"));
	if (js_is(alarm, "type", "vm-lost")) /* the VM's own host could not record it */
		hostd_event(monitor.hostd, "vm.off", js_string(alarm, "name"), "lost with its host");
}

/* When the coordinator has died, the host that stands in and the next coordinator may both announce a restart. */
static bool is_same_restart(const json_t *alarm)
{
	return js_is(alarm, "type", "ha-restart") && clock_wall_s() - js_number(alarm, "time") < SAME_RESTART_S;
}

/* An incident that is dated in the future must not hide the later ones. */
static bool is_new_incident(const json_t *alarm, uint64_t occurred)
{
	const uint64_t known = js_number(alarm, "occurred"), latest = clock_wall_s() + SKEW_S;

	return occurred > known || (known > latest && occurred <= latest);
}

static bool is_new_condition(const json_t *alarm, const json_t *condition)
{
	const uint64_t before = js_number(alarm, "cause"), now = js_number(condition, "cause");

	if (!js_is(alarm, "state", "active") || (before && now && before != now))
		return true;
	return js_is(condition, "severity", "critical") && js_is(alarm, "severity", "warning");
}

/* A new notice is sent to all targets again. */
static void repeat_if_due(json_t *alarm)
{
	const uint64_t last = js_number(alarm, "repeated_time") ?: js_number(alarm, "time"), now = clock_wall_s();

	if (!js_is(alarm, "severity", "critical") || js_string(alarm, "acknowledged_by"))
		return;
	if (max_u64(now, last) - min_u64(now, last) < REPEAT_S)
		return;
	js_u64(alarm, "repeated_time", now);
	js_u64(alarm, "repeats", js_number(alarm, "repeats") + 1);
	json_object_del(alarm, "sent");
	touch(alarm);
	js_u64(alarm, "notice", js_number(alarm, "revision"));
}

static void update_alarm(json_t *alarms, const char *key, json_t *condition)
{
	json_t *alarm = json_object_get(alarms, key);
	const bool active = js_is(alarm, "state", "active");
	const uint64_t occurred = js_number(condition, "occurred");
	const bool news = occurred ? is_new_incident(alarm, occurred) : is_new_condition(alarm, condition);

	if (news && active && is_same_restart(alarm)) {
		json_object_update(alarm, condition);
		touch(alarm);
	} else if (news) {
		raise_alarm(alarms, key, condition);
	} else if (active && !occurred) {
		json_auto_t *before = json_copy(alarm);

		json_object_set(alarm, "message", json_object_get(condition, "message"));
		json_object_set(alarm, "cause", json_object_get(condition, "cause"));
		json_object_set(alarm, "hosts", json_object_get(condition, "hosts"));
		json_object_set(alarm, "host_uids", json_object_get(condition, "host_uids"));
		if (!json_equal(before, alarm))
			touch(alarm);
	}
}

static void end_alarm(json_t *alarm, const char *state)
{
	js_str(alarm, "state", state);
	js_u64(alarm, "ended", clock_wall_s());
	touch(alarm);
	hostd_event(monitor.hostd, strcmp(state, "cleared") == 0 ? "alarm.cleared" : "alarm.resolved",
		    js_string(alarm, "name") ?: js_string(alarm, "subject"), "%s", js_string(alarm, "type"));
}

/* What the hosts report in one round. */
struct collection {
	json_t *alarms;
	json_t *reported; /* by the key in @alarms */
	json_t *keys;	  /* by TYPE/UID */
};

static json_t *keys_by_uid(json_t *alarms)
{
	json_t *keys = json_object(), *alarm;
	char identity[PATH_MAX];
	const char *key;

	json_object_foreach(alarms, key, alarm) {
		const json_t *other;

		if (!js_string(alarm, "uid"))
			continue;
		path_format(identity, "%s/%s", js_string(alarm, "type"), js_string(alarm, "uid"));
		other = json_object_get(alarms, js_string(keys, identity));
		if (!other || js_number(alarm, "id") > js_number(other, "id"))
			js_str(keys, identity, key);
	}
	return keys;
}

/* Finds the key of the alarm for @condition.  Returns the ID of its subject, or NULL. */
static json_t *find_key(struct collection *c, const char *type, const char *subject, const json_t *condition,
			char key[PATH_MAX])
{
	const json_t *namesake = json_object_get(c->alarms, path_format(key, "%s/%s", type, subject));
	const char *owner = js_string(namesake, "uid") ?: js_string(json_object_get(c->reported, key), "uid");
	const uint64_t occurred = js_number(condition, "occurred");
	const char *given = js_string(condition, "uid");
	char identity[PATH_MAX];
	json_t *uid;

	/* An incident without an ID may have been reported since before a rename. */
	if (!(given && *given) && occurred && occurred == js_number(namesake, "occurred"))
		return NULL;
	uid = !given ? monitor_subject_uid(type, subject) : *given ? json_string(given) : NULL;
	if (!uid) {
		if (owner && given)
			path_format(key, "%s/%s (no ID)", type, subject);
		return NULL;
	}
	path_format(identity, "%s/%s", type, json_string_value(uid));
	if (js_string(c->keys, identity))
		path_format(key, "%s", js_string(c->keys, identity));
	else if (owner)
		path_format(key, "%s/%s (%s)", type, subject, json_string_value(uid));
	js_str(c->keys, identity, key);
	return uid;
}

/* What several hosts report about one subject is one alarm.  An entry without "hosts" is only unknown. */
static void add_condition(struct collection *c, const char *host, const char *type, const char *subject,
			  const json_t *condition)
{
	const json_t *severe = json_object_get(condition, "critical");
	const bool critical = severe ? json_is_true(severe) : monitor_type_named(type)->critical;
	char key[PATH_MAX];
	json_t *uid = find_key(c, type, subject, condition, key);
	json_t *entry = json_object_get(c->reported, key) ?: js_obj(c->reported, key);

	json_object_set_new(entry, "uid", uid);
	if (js_flag(condition, "unknown"))
		return;
	if (!js_string(entry, "type") || js_number(condition, "occurred") > js_number(entry, "occurred"))
		json_object_update_new(entry, json_pack("{s:s, s:s, s:s, s:s, s:s, s:O*, s:O*, s:[], s:{}}", "type",
							type, "subject", key + strlen(type) + 1, "name",
							js_string(condition, "name") ?: subject, "severity",
							critical ? "critical" : "warning", "message",
							js_string(condition, "message"), "occurred",
							json_object_get(condition, "occurred"), "cause",
							json_object_get(condition, "cause"), "hosts", "host_uids"));
	if (monitor_type_named(type)->kind != MONITOR_SHARED)
		monitor_add_host(entry, host);
}

static json_t *collect(json_t *alarms, json_t *answers)
{
	json_auto_t *keys = keys_by_uid(alarms);
	struct collection c = { alarms, json_object(), keys };
	json_t *conditions, *subjects, *condition;
	const char *host, *type, *subject;

	json_object_foreach(answers, host, conditions) {
		json_object_foreach(conditions, type, subjects) {
			if (!json_object_size(subjects) || !monitor_is_enabled(type))
				continue;
			json_object_foreach(subjects, subject, condition)
				add_condition(&c, host, type, subject, condition);
		}
	}
	return c.reported;
}

/* @condition may be NULL.  It has the name of a datastore that only another host knows. */
static void follow_subject(json_t *alarm, const json_t *condition)
{
	json_auto_t *before = json_copy(alarm);

	if (!js_string(alarm, "uid"))
		json_object_set(alarm, "uid", json_object_get(condition, "uid"));
	if (js_string(alarm, "name") && !js_number(condition, "occurred"))
		json_object_set(alarm, "name", json_object_get(condition, "name"));
	monitor_follow_names(alarm);
	if (!json_equal(before, alarm))
		touch(alarm);
}

static bool has_checked(const json_t *conditions, const json_t *alarm)
{
	return json_is_object(json_object_get(conditions, js_string(alarm, "type")));
}

/* No answer is no evidence. */
static bool is_known_absent(const json_t *alarm, json_t *answers)
{
	const struct monitor_type *type = monitor_type_named(js_string(alarm, "type"));
	json_auto_t *config = vm_hosts_config(monitor.env);
	bool some = false, all = true;
	const char *name;
	json_t *item;
	size_t i;

	if (!type || type->kind == MONITOR_INCIDENT)
		return false;
	json_object_foreach(answers, name, item)
		some |= has_checked(item, alarm);
	/* A name that no host has any more will never answer. */
	json_array_foreach(json_object_get(alarm, "hosts"), i, item)
		if (vm_host_by_name(config, json_string_value(item)).name)
			all &= has_checked(json_object_get(answers, json_string_value(item)), alarm);
	return some && all;
}

static void evaluate(json_t *alarms, json_t *answers)
{
	json_auto_t *reported = collect(alarms, answers), *before = absent;
	const char *key;
	json_t *item;

	absent = json_object();
	json_object_foreach(alarms, key, item)
		follow_subject(item, json_object_get(reported, key));
	json_object_foreach(reported, key, item)
		if (js_string(item, "type"))
			update_alarm(alarms, key, item);
	json_object_foreach(alarms, key, item) {
		if (!js_is(item, "state", "active"))
			continue;
		if (monitor_type_named(js_string(item, "type")) && !monitor_is_enabled(js_string(item, "type"))) {
			end_alarm(item, "cleared");
		} else if (monitor_is_of_removed_schedule(item)) {
			end_alarm(item, "resolved");
		} else if (!json_object_get(reported, key) && is_known_absent(item, answers)) {
			js_u64(absent, key, js_number(before, key) ?: clock_boot_ns());
			if (clock_boot_ns() - js_number(absent, key) >= ABSENCE_S * NS_PER_S)
				end_alarm(item, "resolved");
		} else {
			repeat_if_due(item);
		}
	}
}

/* Returns the conditions by host.  The tables of hosts that differ from this one's are in *@tables. */
static json_t *ask_hosts(json_t **tables)
{
	json_auto_t *own = monitor_alarms(),
		    *calls = peer_ask_all("peer.alarms", json_pack("{s:I}", "digest", digest_of(own)));
	json_t *answers = json_object(), *call;
	size_t i;

	*tables = json_array();
	json_array_foreach(calls, i, call) {
		json_object_set(answers, js_string(call, "host"),
				json_object_get(json_object_get(call, "result"), "conditions"));
		json_array_append(*tables, json_object_get(json_object_get(call, "result"), "alarms"));
	}
	return answers;
}

static void run_round(void)
{
	json_auto_t *tables = NULL, *answers = ask_hosts(&tables), *before = monitor_alarms(), *after = NULL;
	json_t *alarms = begin_change(), *other;
	size_t i;

	json_array_foreach(tables, i, other)
		merge(alarms, other);
	separate_ids(alarms);
	evaluate(alarms, answers);
	end_change(alarms);
	after = monitor_alarms();
	if (after != before || json_array_size(tables))
		distribute();
}

void *monitor_alarms_thread(void *unused)
{
	for (;; sleep(INTERVAL_S)) {
		json_auto_t *first = cluster_first_host();
		const bool leads =
			is_local_host(json_string_value(first)) &&
			(!vm_is_clustered(monitor.env) || clock_boot_ns() - monitor.started_ns > SETTLE_S * NS_PER_S);

		if (leads)
			run_round();
		is_notifier = leads;
	}
	return unused;
}

void monitor_alarm_sent(const json_t *notice, const char *target)
{
	json_t *alarms = begin_change(), *alarm;
	const char *key;

	json_object_foreach(alarms, key, alarm) {
		if (js_number(alarm, "id") != js_number(notice, "id") ||
		    js_number(alarm, "notice") != js_number(notice, "notice"))
			continue;
		js_str(json_object_get(alarm, "sent") ?: js_obj(alarm, "sent"), target, js_string(notice, "event"));
		touch(alarm);
	}
	end_change(alarms);
	distribute();
}

/* ---- operations ---- */

static int op_conditions(struct vm_call *c)
{
	json_auto_t *own = monitor_alarms();

	json_object_set_new(c->result, "conditions", monitor_conditions());
	if (digest_of(own) != (json_int_t)js_number(c->args, "digest"))
		json_object_set_new(c->result, "alarms", json_deep_copy(own));
	return 0;
}

static int op_take_table(struct vm_call *c)
{
	json_t *alarms = begin_change();

	merge(alarms, json_object_get(c->args, "alarms"));
	end_change(alarms);
	return 0;
}

json_t *monitor_alarm_describe(const json_t *alarm)
{
	json_t *out = json_deep_copy(alarm);

	monitor_follow_names(out);
	json_object_set_new(out, "subject", monitor_shown_subject(out));
	json_object_del(out, "name");
	json_object_del(out, "host_uids");
	json_object_del(out, "revision");
	json_object_del(out, "notice");
	json_object_del(out, "occurred");
	json_object_del(out, "cause");
	json_object_del(out, "sent");
	return out;
}

/* The order of the table differs between hosts, so it must not decide. */
static bool is_newer(const json_t *a, const json_t *b)
{
	if (js_number(a, "id") != js_number(b, "id"))
		return js_number(a, "id") > js_number(b, "id");
	return digest_of(a) > digest_of(b); /* of two notifiers that could not see each other */
}

/* The newest first. */
static int op_list(struct vm_call *c)
{
	json_auto_t *alarms = monitor_alarms();
	json_t *list = js_arr(c->result, "alarms"), *alarm;
	const char *key;

	json_object_foreach(alarms, key, alarm) {
		json_t *shown;
		size_t at = 0;

		if (!js_is(alarm, "state", "active") && !js_flag(c->args, "all"))
			continue;
		shown = monitor_alarm_describe(alarm);
		while (at < json_array_size(list) && is_newer(json_array_get(list, at), shown))
			at++;
		json_array_insert_new(list, at, shown);
	}
	return 0;
}

static int change_alarm(struct vm_call *c, json_t *alarm, const json_t *condition)
{
	if (js_flag(c->args, "clear") && js_string(condition, "type") && !js_number(condition, "occurred"))
		return err_set(c->err, ERR_BUSY, "cannot clear the alarm: its cause persists; acknowledge it instead");
	js_str(alarm, "acknowledged_by", js_string(c->args, "user"));
	touch(alarm);
	if (js_flag(c->args, "clear"))
		end_alarm(alarm, "cleared");
	return 0;
}

static int op_change_here(struct vm_call *c)
{
	json_auto_t *tables = NULL, *answers = js_flag(c->args, "clear") ? ask_hosts(&tables) : NULL;
	json_t *alarms = begin_change(), *alarm;
	json_auto_t *reported = collect(alarms, answers);
	int r = err_set(c->err, ERR_NOT_FOUND, "there is no active alarm %llu; see 'hv alarm list'",
			(unsigned long long)js_number(c->args, "id"));
	const char *key;

	json_object_foreach(alarms, key, alarm)
		if (js_is(alarm, "state", "active") && js_number(alarm, "id") == js_number(c->args, "id"))
			r = change_alarm(c, alarm, json_object_get(reported, key));
	end_change(alarms);
	if (!r)
		distribute();
	return r;
}

static int op_change(struct vm_call *c)
{
	json_auto_t *notifier = cluster_first_host();

	return peer_call(json_string_value(notifier), "peer.alarm-change",
			 json_pack("{s:O, s:s, s:b}", "id", json_object_get(c->args, "id"), "user", hostd_user(),
				   "clear", c->op == vm_op_named("alarm.clear")),
			 NULL, NULL, c->err);
}

#define ALARM VM_ARGS({ "id", VM_ARG_NUMBER, VM_ARG_MAIN, "ID", NULL })

static const struct vm_op operations[] = {
	{ .name = "alarm.list",
	  .summary = "list the active alarms",
	  .args = VM_ARGS({ "all", VM_ARG_FLAG, VM_ARG_SHORT, NULL, "also those that have ended in the last week" }),
	  .flags = VM_OP_API,
	  .output = "alarms: ID=id RAISED (UTC)=time STATE=state SEVERITY=severity TYPE=type SUBJECT=subject "
		    "HOSTS=hosts ACKNOWLEDGED=acknowledged_by MESSAGE=message",
	  .run = op_list },
	{ .name = "alarm.acknowledge",
	  .summary = "mark an alarm as seen",
	  .args = ALARM,
	  .flags = VM_OP_CHANGES | VM_OP_API,
	  .run = op_change },
	{ .name = "alarm.clear",
	  .summary = "end an alarm whose cause is over",
	  .args = ALARM,
	  .flags = VM_OP_CHANGES | VM_OP_API,
	  .run = op_change },
	{ .name = "peer.alarms", .args = VM_ARGS(VM_ARG("digest", VM_ARG_NUMBER, 0)), .run = op_conditions },
	{ .name = "peer.alarm-table",
	  .args = VM_ARGS(VM_ARG("alarms", VM_ARG_OBJECT, VM_ARG_REQUIRED)),
	  .flags = VM_OP_CHANGES | VM_OP_UNRECORDED,
	  .run = op_take_table },
	{ .name = "peer.alarm-change",
	  .args = VM_ARGS(VM_ARG("id", VM_ARG_NUMBER, VM_ARG_REQUIRED), VM_ARG("user", VM_ARG_TEXT, VM_ARG_REQUIRED),
			  VM_ARG("clear", VM_ARG_FLAG, 0)),
	  .flags = VM_OP_CHANGES | VM_OP_UNRECORDED,
	  .run = op_change_here },
};
VM_REGISTER(operations)
