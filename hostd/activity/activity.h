/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Tasks, events and the audit log.  A record belongs to the host that wrote it.  In a cluster, each host also keeps
 * copies of the other hosts' recent records, so that all show the same, also after one has failed.
 *
 * A record's "order" (common/order.h) places it among those of all hosts.  Its times are only shown.
 */
#ifndef LUNETTE_HOSTD_ACTIVITY_H
#define LUNETTE_HOSTD_ACTIVITY_H

#include "common/order.h"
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
/* Later records of this host come after @records. */
void activity_observe(const json_t *records);
uint64_t activity_time_us(const json_t *record);
/* Describes the arguments other than @target, without secrets.  Returns NULL if there are none, or @op is NULL. */
json_t *activity_summary(const struct vm_op *op, json_t *args, const char *target);
bool activity_has_copy(enum activity_kind kind, const char *host, const json_t *record);
/* @host NULL: of any host. */
bool activity_has_copies(const char *host);
/* Adds or replaces @records, which must not be changed afterwards.  Tasks include all that are running.  Returns
 * whether anything is new. */
bool activity_store(const struct hostd *h, enum activity_kind kind, const char *host, const json_t *records);
/* Returns a new array of the copies of @host or, for NULL, of all.  Each has its "host", and must not be changed. */
json_t *activity_copies(enum activity_kind kind, const char *host);

/* ---- exchange.c ---- */

/* The first ID after @last that no other host of the cluster uses. */
uint64_t activity_next_id(const struct hostd *h, uint64_t last);
/* Runs @list for a call that has ACTIVITY_ARGS.  Asks a host that is offline only if there are no copies. */
int activity_list(struct vm_call *c, int (*list)(struct vm_call *c));
/* Is the call about all hosts of a cluster, or of the one that this host is left of? */
bool activity_is_cluster_wide(const struct vm_call *c);
/* The host that the call is about, unless that is this one; or NULL. */
const char *activity_other_host(const struct vm_call *c);
/* Asks the hosts that the call is about, unless it accepts cached records.  @host narrows "all" down, or is NULL. */
void activity_refresh(const struct vm_call *c, const char *host);
/* Takes an array of this host's @own records, and returns those of the hosts that the call is about, oldest first.
 * They must not be changed. */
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
