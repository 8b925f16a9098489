/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Runs the checks of this host, and keeps what they have found. */
#include <stdio.h>

#include "common/deadline.h"
#include "monitor/private.h"

#define MIN_INTERVAL_S 2u

static const struct check {
	monitor_check *run;
	unsigned interval_s;
} checks[] = {
	{ monitor_check_datastores, 2 },    { monitor_check_paused, 2 },       { monitor_check_hosts, 2 },
	{ monitor_check_events, 2 },	    { monitor_check_delivery, 5 },     { monitor_check_space, 10 },
	{ monitor_check_backups, 10 },	    { monitor_check_capacity, 30 },    { monitor_check_commitment, 60 },
	{ monitor_check_snapshots, 30 },    { monitor_check_certificate, 30 }, { monitor_check_system_disk, 6 },
	{ monitor_check_backup_space, 20 }, { monitor_check_restores, 5 },     { monitor_check_resources, 2 },
	{ monitor_check_conflicts, 5 },	    { monitor_check_losses, 5 },
};

static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
static pthread_cond_t rules_changed = PTHREAD_COND_INITIALIZER;
static _Atomic uint64_t rules_version;
static json_t *conditions;

json_t *monitor_report(json_t *found, const char *type, const char *subject, const char *fmt, ...)
{
	json_auto_t *key = js_utf8(subject ?: "");
	json_t *condition = js_obj(json_object_get(found, type) ?: js_obj(found, type), json_string_value(key));
	char message[ERR_MSG_MAX];
	va_list ap;

	va_start(ap, fmt);
	vsnprintf(message, sizeof(message), fmt, ap);
	va_end(ap);
	json_object_set_new(condition, "message", js_utf8(message));
	return condition;
}

void monitor_report_unknown(json_t *found, const char *type, const char *subject)
{
	js_bool(monitor_report(found, type, subject, "unknown"), "unknown", true);
}

json_t *monitor_conditions(void)
{
	json_t *copy;

	pthread_mutex_lock(&mutex);
	copy = json_deep_copy(conditions);
	pthread_mutex_unlock(&mutex);
	return copy;
}

/* The IDs keep a condition with its subject if that is renamed before the next check. */
static void identify(json_t *found)
{
	const char *type, *subject;
	json_t *subjects, *condition;

	json_object_foreach(found, type, subjects)
		json_object_foreach(subjects, subject, condition)
			if (!js_string(condition, "uid"))
				json_object_set_new(condition, "uid", monitor_subject_uid(type, subject));
}

/* A condition counts once it has lasted for the hold time of its type. */
static void store(json_t *found)
{
	const uint64_t now = clock_boot_ns();
	const char *type, *subject;
	json_t *subjects, *condition;

	pthread_mutex_lock(&mutex);
	json_object_foreach(found, type, subjects) {
		json_object_foreach(subjects, subject, condition) {
			const uint64_t since =
				js_number(json_object_get(json_object_get(conditions, type), subject), "since_ns")
					?: now;

			if (js_flag(condition, "unknown"))
				continue;
			js_u64(condition, "since_ns", since);
			js_bool(condition, "unknown", now - since < monitor_type_named(type)->hold_s * NS_PER_S);
		}
	}
	json_object_update(conditions, found);
	pthread_mutex_unlock(&mutex);
}

/* Another host of the cluster can change the rules, too. */
static void *watch_rules(void *unused)
{
	for (;; sleep(MIN_INTERVAL_S)) {
		const uint64_t version = monitor_rules_version();

		pthread_mutex_lock(&mutex);
		if (version != rules_version)
			pthread_cond_broadcast(&rules_changed);
		rules_version = version;
		pthread_mutex_unlock(&mutex);
	}
	return unused;
}

static void wait_for_other_rules(uint64_t seen, unsigned timeout_s)
{
	const uint64_t deadline_ns = clock_boot_ns() + timeout_s * NS_PER_S;

	pthread_mutex_lock(&mutex);
	while (rules_version == seen && clock_boot_ns() < deadline_ns)
		clock_cond_wait(&rules_changed, &mutex, deadline_ns);
	pthread_mutex_unlock(&mutex);
}

static void *run_check(void *arg)
{
	const struct check *check = arg;

	for (sleep(MIN_INTERVAL_S);;) {
		const uint64_t rules = rules_version;
		json_auto_t *found = json_object();

		check->run(found);
		identify(found);
		store(found);
		wait_for_other_rules(rules, check->interval_s);
	}
	return NULL;
}

int monitor_conditions_start(struct err *err)
{
	int r = thread_start(watch_rules, NULL, err);

	conditions = json_object();
	for (size_t i = 0; i < ARRAY_LEN(checks) && !r; i++)
		r = thread_start(run_check, (void *)&checks[i], err);
	return r;
}
