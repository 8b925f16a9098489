/* SPDX-License-Identifier: LGPL-2.1-or-later */
#ifndef LUNETTE_HOSTD_PRIVATE_H
#define LUNETTE_HOSTD_PRIVATE_H

#include <pthread.h>

#include "hostd/hostd.h"
#include "hostd/storage/storage.h"

struct hostd {
	struct vm_env env; /* first, for hostd_of() */
	json_t *mountpoints;
	struct rpc_server *server;
	_Atomic bool stopping;
};

/* ---- activity/task_log.c: the records of tasks ---- */

struct hostd_task {
	struct hostd *h;
	const struct vm_op *op; /* NULL: opened by a higher layer */
	json_t *args, *result;
	json_t *audited_args;	    /* NULL: it is not audited */
	json_t *vm_name;	    /* the name that the ID in its argument "vm" has replaced, or NULL */
	char uid[VM_UID_TEXT];	    /* of the VM or host that it is about; may be empty */
	char host_uid[VM_UID_TEXT]; /* of its argument "host" */
	bool routed;
	uint64_t parent;
	struct vm_actor actor;
	char host[HOST_NAME_MAX + 1];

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
int task_log_begin(struct hostd_task *t, const char *operation, const char *target, json_t *shown_args, json_t *details,
		   struct err *err);
void task_log_end(struct hostd_task *t, int r, const struct err *err, json_t *details);
/* Passes the task's progress on to @client, and the client's cancellation back. */
void task_log_forward(struct hostd_task *t, const struct progress *client);
void task_log_cancel(struct hostd_task *t);
unsigned task_log_running(void);
uint64_t task_log_last_id(void);

/* ---- tasks.c ---- */

void tasks_recover(struct hostd_task *t);
/* Repeats a request that has failed.  It is recorded and audited only if it succeeds. */
int hostd_retry(struct hostd *h, const struct hostd_request *request, struct err *err);

/* ---- activity/events.c ---- */

void events_load(struct hostd *h);
/* @task, the record of the task that the event is about, may be NULL. */
void events_add(struct hostd *h, const char *type, const char *subject, const json_t *task, const char *message);

/* ---- datastore_mounts.c ---- */

/* Mounts the datastores whose daemon is missing, dead or fenced. */
extern const struct hostd_reconciler hostd_datastore_reconciler;
/* Why the datastore could not be mounted, or NULL. */
json_t *datastores_problem(const char *mountpoint);
/* Why it is read-only although it should not be, or NULL. */
const char *datastores_why_read_only(const struct vm_datastore_state *d);

/* ---- datastore_list.c ---- */

/* Fills a row of "datastore.list". */
void datastore_describe(struct hostd *h, const struct vm_datastore_state *d, json_t *out);

/* ---- sessions.c ---- */

extern const struct hostd_reconciler hostd_session_list_reconciler, hostd_session_reconciler;
/* Adds a session that is missing, if any, to an error about a device. */
void hostd_blame_session(struct err *err);

/* ---- autostart.c ---- */

extern const struct hostd_reconciler hostd_autostart_reconciler;

/* ---- counters.c ---- */

/* Returns numbers by object (a .vmx; empty for the host), then by device (empty for the whole), then by name. */
json_t *counters_read(const struct vm_env *env);
#define COUNTERS_GAUGE "swapped_bytes" /* the others only grow */
uint64_t counters_swap_in_use(void);

/* ---- setup_check.c ---- */

/* Adds a finding for each step of the tutorial. */
void hostd_check_setup(struct vm_call *c);

/* ---- activity/logs.c ---- */

/* Returns the end of the log @source as a string: "daemon", "system" or "audit". */
int logs_read(const struct vm_call *c, const char *source, unsigned lines, json_t **text, struct err *err);

/* ---- network/ ---- */

/* The bridges, bonds and VLANs that the daemon manages; and all switches, with their networks and taps. */
extern const struct hostd_reconciler hostd_interface_reconciler, hostd_switch_reconciler;
extern const struct hostd_reconciler hostd_nat_reconciler, hostd_former_mac_reconciler;
/* Adds a finding for each setting that can loop the LAN, or lets guests reach the host. */
void hostd_check_networks(struct vm_call *c);

/* ---- thread functions; the argument is the daemon ---- */

void *hostd_resources_thread(void *arg);
void *hostd_netlink_thread(void *unused);
void *hostd_inventory_thread(void *arg);
void *watch_vms(void *arg);
void *upkeep_logs(void *arg);
void *upkeep_stops(void *arg);
void *upkeep_snapshots(void *arg);
/* Keeps hostd.prom in the control directory up to date. */
void *export_metrics(void *arg);

#endif
