/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Each host checks for trouble, and holds what it finds as conditions.  The first live host, the notifier, collects
 * them, keeps the table of alarms, sends the notifications, and copies the table to the others.  None of that needs a
 * datastore.
 */
#ifndef LUNETTE_MONITOR_PRIVATE_H
#define LUNETTE_MONITOR_PRIVATE_H

#include <pthread.h>
#include <string.h>
#include <unistd.h>

#include "common/clock.h"
#include "monitor/monitor.h"

#define MONITOR_VERSION 1

/* The series of the history. */
enum {
	MONITOR_CPU,
	MONITOR_BYTES,
	MONITOR_READ,
	MONITOR_WRITE,
	MONITOR_IOPS,
	MONITOR_LATENCY,
	MONITOR_RX,
	MONITOR_TX,
	MONITOR_SERIES
};

struct monitor_range {
	const char *name;
	unsigned step_s, rows;
};
#define MONITOR_RANGES 5u
extern const struct monitor_range monitor_ranges[MONITOR_RANGES];

/* What needs librrd or libcurl is in daemon/, so that hv, which has the operations, does not load them. */
struct monitor_target {
	json_t *json;
	const char *name, *address, *severity, *format;
	const char *smtp, *from, *user, *password, *ca;
	enum codec_switch tls;
	uint64_t interval, created;
	bool reports;
};

extern const struct codec monitor_target_codec;
extern const struct vm_section monitor_target_section;

struct monitor_state {
	struct hostd *hostd;
	const struct vm_env *env;
	uint64_t started_ns;
	/* @values has MONITOR_SERIES numbers, of which unknown ones are NAN. */
	int (*store)(const char *path, uint64_t time, const double *values, struct err *err);
	/* Fills @values, which has range->rows of those, for the steps up to @end. */
	int (*fetch)(const char *path, const struct monitor_range *range, uint64_t end, double *values,
		     struct err *err);
	/* Sends as many of @notices as one message holds.  Returns their number, or a negative errno. */
	int (*send)(const struct monitor_target *target, const json_t *notices, struct err *err);
};
extern struct monitor_state monitor;

/* ---- rules.c ---- */

enum monitor_kind {
	MONITOR_SHARED,	  /* any host can tell that it has ended */
	MONITOR_LOCAL,	  /* only the hosts that have reported it can */
	MONITOR_INCIDENT, /* an event, which stays until it is cleared */
};

struct monitor_type {
	const char *name, *description;
	enum monitor_kind kind;
	bool critical;
	unsigned hold_s; /* how long it must last to be raised */
	unsigned threshold, max_threshold;
	const char *unit; /* NULL: it has no threshold */
};
const struct monitor_type *monitor_type_named(const char *name);
bool monitor_is_enabled(const char *type);
uint64_t monitor_threshold(const char *type);
/* Changes whenever a rule does. */
uint64_t monitor_rules_version(void);

/* ---- conditions.c.  A set of conditions has an object for each type that was checked, keyed by subject. ---- */

/* Adds a condition to @found, and returns it.  Its member "critical" overrides that of the type.  When its number
 * "cause" changes, the alarm is raised again.  Its "uid" is looked up by @subject, unless the check sets it; "" stands
 * for none. */
json_t *monitor_report(json_t *found, const char *type, const char *subject, const char *fmt, ...)
	__attribute__((format(printf, 4, 5)));
/* Notes that @type cannot be checked for @subject now.  That raises no alarm, and ends none. */
void monitor_report_unknown(json_t *found, const char *type, const char *subject);
/* Returns a copy of this host's conditions. */
json_t *monitor_conditions(void);
int monitor_conditions_start(struct err *err);
/* check_vms.c: report the conditions of one VM. */
void monitor_judge_pause(json_t *found, const struct vm_record *vm);
void monitor_judge_snapshots(json_t *found, const struct vm_record *vm, uint64_t max_days, uint64_t now_us);

/* The checks, in check_*.c.  Each has a thread of its own. */
typedef void monitor_check(json_t *found);
monitor_check monitor_check_datastores, monitor_check_space, monitor_check_commitment, monitor_check_paused,
	monitor_check_restores, monitor_check_conflicts, monitor_check_snapshots, monitor_check_backups,
	monitor_check_hosts, monitor_check_capacity, monitor_check_certificate, monitor_check_events,
	monitor_check_delivery, monitor_check_system_disk, monitor_check_backup_space, monitor_check_resources,
	monitor_check_losses;

/* ---- subjects.c ---- */

/* Returns the ID of the VM, host or datastore that has @name now, or NULL.  The alarm's @type decides which it is. */
json_t *monitor_subject_uid(const char *type, const char *name);
/* Adds to the members "hosts" and "host_uids". */
void monitor_add_host(json_t *alarm, const char *host);
/* Updates the members "name" and "hosts" from their IDs. */
void monitor_follow_names(json_t *alarm);
/* Returns the present name of the alarm's subject, or else its last one. */
json_t *monitor_shown_subject(const json_t *alarm);
bool monitor_is_of_removed_schedule(const json_t *alarm);

/* ---- alarms.c ---- */

void monitor_alarms_load(void);
void *monitor_alarms_thread(void *unused);
/* The table, by TYPE/SUBJECT.  It must not be changed, and is another object after each change. */
json_t *monitor_alarms(void);
bool monitor_is_notifier(void);
/* Records that @target has received @notice. */
void monitor_alarm_sent(const json_t *notice, const char *target);
/* The members of an alarm that users see. */
json_t *monitor_alarm_describe(const json_t *alarm);

/* ---- notify.c ---- */

void *monitor_notify_thread(void *unused);

/* ---- samples.c ---- */

void *monitor_samples_thread(void *unused);
/* The file of this host with the history of @object: "host", "vm-ID" or "datastore-UUID". */
char *monitor_history_path(char path[PATH_MAX], const char *object);
/* The host's CPU use since the call that has left *@busy and *@total. */
double monitor_cpu_percent(uint64_t *busy, uint64_t *total);

/* ---- feed.c ---- */

void *monitor_feed_thread(void *unused);

#endif
