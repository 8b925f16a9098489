/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Notifications.  A notice is what a webhook in the default format receives; see doc/monitoring.md. */
#ifndef LUNETTE_MONITOR_NOTIFY_H
#define LUNETTE_MONITOR_NOTIFY_H

#include "monitor/private.h"

enum monitor_format { MONITOR_JSON, MONITOR_SLACK, MONITOR_TEAMS, MONITOR_ALERTMANAGER, MONITOR_PING, MONITOR_MAIL };

/* ---- targets.c ---- */

enum monitor_format monitor_format_of(const struct monitor_target *target);
/* Is @time before the target was added?  A date of that in the future is from a wrong clock, and hides nothing. */
bool monitor_predates(uint64_t time, const struct monitor_target *target);
#define MONITOR_NO_SENDMAIL \
	"the host has no sendmail; add the target with an SMTP server, or install a mail transfer agent"
/* The path of the program, or NULL; mem_free() it. */
char *monitor_find_sendmail(void);

/* ---- notify.c ---- */

/* A notice that is not about an alarm. */
json_t *monitor_notice(const char *event, const char *type, const char *subject, const char *message);
/* The alarms and this host's reports that @target has yet to receive. */
size_t monitor_count_waiting(const struct monitor_target *target);

/* ---- reports.c ---- */

/* Takes the new reports from this host's events.  Only one thread calls this. */
void monitor_reports_update(void);
void monitor_reports_add_pending(const struct monitor_target *target, json_t *notices);
void monitor_report_sent(const json_t *notice, const char *target);

/* ---- formats.c ---- */

/* The body of a request with the first *@n of @notices. */
json_t *monitor_format_request(const struct monitor_target *target, const json_t *notices, size_t *n);
/* A message with all @notices, whose lines end as the target's transport needs; free() it. */
char *monitor_format_mail(const struct monitor_target *target, const json_t *notices);

#endif
