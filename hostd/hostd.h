/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * hostd: the daemon of one host.  It mounts datastores, starts VMs at boot, and runs operations as tasks.  It is not
 * on the data path: VMs and mounts outlive it, and it finds them again when it restarts.
 */
#ifndef LUNETTE_HOSTD_H
#define LUNETTE_HOSTD_H

#include "vmops/vmops.h"

struct hostd;
struct hostd_params {
	struct vm_env env;
	const char *const *mountpoints; /* datastores that are mounted by others; NULL-terminated */
};

/* The daemon lives until the process exits.  Higher layers extend it between these two calls. */
int hostd_create(const struct hostd_params *p, struct hostd **h, struct err *err);
int hostd_start(struct hostd *h, struct err *err);
/* Removes the socket, and gives the running tasks a moment to end.  The others are recovered at the next start. */
void hostd_stop(struct hostd *h);

/* Lets @cluster route operations.  Call this before hostd_start(). */
void hostd_set_cluster(struct hostd *h, const struct vm_cluster *cluster);
const struct vm_env *hostd_env(const struct hostd *h);
/* The daemon that runs an operation. */
struct hostd *hostd_of(const struct vm_call *c);
/* The user for whom this thread runs an operation. */
const char *hostd_user(void);

/* Runs an operation as a job, and follows it.  One that changes something is recorded as a task of @user. */
int hostd_call(struct hostd *h, const char *user, const char *name, const json_t *args, const struct progress *progress,
	       json_t **result, struct err *err);
/* The same for an operation that another host has routed to this one. */
int hostd_call_here(struct hostd *h, const char *user, const char *name, const json_t *args,
		    const struct progress *progress, json_t **result, struct err *err);

/* A task that a higher layer carries out in several operations.  The record keeps its "details" for that layer. */
struct hostd_task;
int hostd_task_open(struct hostd *h, const char *user, const char *operation, const char *target, json_t *details,
		    struct hostd_task **task, struct err *err);
uint64_t hostd_task_id(const struct hostd_task *task);
/* Returns false once the task is to be cancelled. */
bool hostd_task_report(void *task, const char *what, uint64_t done, uint64_t total, const char *unit);
/* @err NULL: it succeeded.  @details may be NULL. */
void hostd_task_close(struct hostd_task *task, const struct err *err, json_t *details);

/* The arguments of "datastore.add". */
extern const struct vm_arg hostd_datastore_args[];

/* Records an event.  @subject, the VM, datastore or host that it concerns, may be NULL. */
void hostd_event(struct hostd *h, const char *type, const char *subject, const char *fmt, ...)
	__attribute__((format(printf, 4, 5)));
/* Keeps a line of the daemon's log for "host.logs". */
void hostd_keep_log_line(const char *level, const char *line);
/* Where a VM_OP_DOWNLOAD writes its file.  Without this argument, it returns a "source". */
#define HOSTD_FILE_ARG                                                           \
	{                                                                        \
		"file", VM_ARG_PATH, VM_ARG_OPERAND | VM_ARG_LOCAL, "FILE", NULL \
	}
/* Returns the result of the query @name, or NULL.  Steals @args. */
json_t *hostd_query(struct hostd *h, const char *name, json_t *args);
/* Counts the events, and the beginnings of tasks. */
uint64_t hostd_activity(void);
/* Refuses @path if it is on a datastore that ESXi has used and that is not adopted. */
int hostd_check_writable(struct hostd *h, const char *path, struct err *err);

#endif
