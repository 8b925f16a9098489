/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Tasks, events and the audit log.  A record belongs to the host that wrote it.  In a cluster, each host also keeps
 * copies of the other hosts' recent records, so that all show the same, also after one has failed.
 */
#ifndef LUNETTE_HOSTD_ACTIVITY_H
#define LUNETTE_HOSTD_ACTIVITY_H

#include "hostd/private.h"

enum activity_kind { ACTIVITY_TASKS, ACTIVITY_EVENTS, ACTIVITY_AUDIT, ACTIVITY_KINDS };

/* Of each host, and in a list. */
#define ACTIVITY_KEPT_TASKS 500u
#define ACTIVITY_KEPT_EVENTS 1000u
#define ACTIVITY_KEPT_AUDIT 2000u

/* Arguments of the lists.  "local": only this host's records.  "cached": do not ask the other hosts first. */
#define ACTIVITY_ARGS                                                                                  \
	{ "host", VM_ARG_TEXT, 0, "HOST", "only those of this host (default: of the whole cluster)" }, \
		VM_ARG("local", VM_ARG_FLAG, 0), VM_ARG("cached", VM_ARG_FLAG, 0)

/* ---- copies.c ---- */

void activity_load(const struct hostd *h);
uint64_t activity_time_us(const json_t *record);
bool activity_has_copy(enum activity_kind kind, const char *host, const json_t *record);
/* Adds or replaces @records, which must not be changed afterwards.  Tasks include all that are running.  Returns
 * whether anything is new. */
bool activity_store(const struct hostd *h, enum activity_kind kind, const char *host, const json_t *records);
/* Returns a new array of all copies, which must not be changed.  Each has its "host". */
json_t *activity_copies(enum activity_kind kind);

/* ---- exchange.c ---- */

/* The first ID after @last that no other host of the cluster uses. */
uint64_t activity_next_id(const struct hostd *h, uint64_t last);
/* Is the call, which has ACTIVITY_ARGS, about all hosts of a cluster? */
bool activity_is_cluster_wide(const struct vm_call *c);
/* If so, and unless it accepts cached records, asks @host or, for NULL, all hosts. */
void activity_refresh(const struct vm_call *c, const char *host);
/* Takes an array of this host's @own records.  Adds the other hosts' if the call is cluster-wide, and then sorts by
 * time.  The records in the returned array must not be changed. */
json_t *activity_merge(const struct vm_call *c, enum activity_kind kind, json_t *own);

/* ---- this host's records.  An export returns those that are new since @cursor, and advances it. ---- */

json_t *task_log_export(json_t *cursor);
/* Returns copies.  @id 0: of all. */
json_t *task_log_select(uint64_t id, bool only_running);
/* Counts all changes, including progress. */
uint64_t task_log_revision(void);
/* Returns false if no such task runs on this host. */
bool task_log_cancel_id(uint64_t id);
/* Later tasks get higher IDs than these of another host. */
void task_log_skip_past(const json_t *records);

json_t *events_export(json_t *cursor);
bool events_import(struct hostd *h, const char *host, const json_t *records);
uint64_t events_last_own_id(void);

json_t *audit_log_export(const struct vm_env *env, json_t *cursor);
/* Returns the last @count records that the call is about. */
json_t *audit_log_list(const struct vm_call *c, size_t count);

#endif
