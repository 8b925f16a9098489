/* SPDX-License-Identifier: LGPL-2.1-or-later */
#ifndef LUNETTE_HOSTD_PRIVATE_H
#define LUNETTE_HOSTD_PRIVATE_H

#include <pthread.h>

#include "hostd/hostd.h"

struct hostd {
	struct vm_env env; /* first, for hostd_of() */
	json_t *mountpoints;
	struct rpc_server *server;
	_Atomic bool stopping;
};

/* ---- task_log.c: the records of tasks ---- */

struct hostd_task {
	struct hostd *h;
	const struct vm_op *op; /* NULL: opened by a higher layer */
	json_t *args, *result;
	bool routed;

	/* Protected by the mutex of task_log.c. */
	json_t *record; /* as "task.list" shows it; NULL: not recorded */
	char phase[128], unit[16];
	uint64_t done, total;
	bool cancelled;
	struct hostd_task *next;
};

void task_log_load(struct hostd *h);
/* Calls @recover for each task that was running when the daemon last ended.  It must end the task. */
void task_log_recover(void (*recover)(struct hostd_task *t));
int task_log_begin(struct hostd_task *t, const char *user, const char *operation, const char *target, json_t *details,
		   struct err *err);
void task_log_end(struct hostd_task *t, int r, const struct err *err, json_t *details);
/* Passes the task's progress on to @client, and the client's cancellation back. */
void task_log_forward(struct hostd_task *t, const struct progress *client);
void task_log_cancel(struct hostd_task *t);
unsigned task_log_running(void);

/* ---- tasks.c ---- */

void tasks_recover(struct hostd_task *t);

/* ---- events.c ---- */

void events_load(struct hostd *h);

/* ---- datastores.c ---- */

/* Starts to mount the datastores whose daemon is missing, dead or fenced. */
void datastores_check(struct hostd *h);
/* Returns the greeting and health of the daemon at @mountpoint, or NULL. */
json_t *datastores_ask(struct hostd *h, const char *mountpoint);
bool datastores_need_adoption(struct hostd *h, const json_t *daemon);
/* Why the datastore could not be mounted, or NULL. */
json_t *datastores_problem(const char *name);

/* ---- datastore_list.c ---- */

/* @name is NULL for a datastore that the daemon does not manage. */
void datastore_describe(struct hostd *h, const char *name, const char *mountpoint, json_t *out);

/* ---- thread functions; the argument is the daemon ---- */

void *watch_vms(void *arg);
void *watch_datastores(void *arg);
void *autostart_vms(void *arg);
void *upkeep_stops(void *arg);
void *upkeep_snapshots(void *arg);
void *upkeep_descriptions(void *arg);
/* Keeps hostd.prom in the control directory up to date. */
void *export_metrics(void *arg);

#endif
