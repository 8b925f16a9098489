/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * hostd: the daemon of one host.  It mounts datastores, starts VMs at boot, and runs operations as tasks.  It is not
 * on the data path: VMs and mounts outlive it, and it finds them again when it restarts.
 */
#ifndef LUNETTE_HOSTD_H
#define LUNETTE_HOSTD_H

#include "hostd/batch/batch.h"
#include "hostd/resources.h"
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
struct vm_actor hostd_actor(void);
bool hostd_is_stopping(const struct hostd *h);

/* The task of an operation whose result has this member ends as failed, or as cancelled, and keeps that result.  See
 * vmops/op.h. */
#define HOSTD_FAILURE VM_FAILURE

/* Runs an operation as a job, and follows it.  One that changes something is recorded as a task of @user. */
int hostd_call(struct hostd *h, const char *user, const char *name, const json_t *args, const struct progress *progress,
	       json_t **result, struct err *err);

struct hostd_request {
	struct vm_actor actor;
	const char *operation;
	const json_t *args;
	const json_t *shown_args; /* for the audit log; NULL: @args */
	const char *host;	  /* runs it there; NULL: where its descriptor says */
	bool routed;		  /* another host has sent it to this one, */
	uint64_t parent;	  /* and records the same operation as this task */
	const json_t *named_host; /* the "name" and "uid" by which that host knows the argument "host"; may be NULL */
	const char *vm_name;	  /* by which that host has found the ID in the argument "vm"; may be NULL */
};

/* As hostd_call().  A change is audited by the host that the user has asked. */
int hostd_run(struct hostd *h, const struct hostd_request *request, const struct progress *progress, json_t **result,
	      struct err *err);
/* Says for whom this thread sends @operation to another host, or returns NULL.  That host passes it to the next. */
json_t *hostd_origin(const char *operation);
/* Has the user of this thread's operation given its VM by name? */
bool hostd_vm_was_named(void);
void hostd_take_origin(struct hostd_request *request, const json_t *origin);

/* A task that a higher layer carries out in several operations.  The record keeps its "details" for that layer.
 * @uid, the ID of the VM or host @target, may be NULL. */
struct hostd_task;
int hostd_task_open(struct hostd *h, const char *user, const char *operation, const char *target, const char *uid,
		    json_t *details, struct hostd_task **task, struct err *err);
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
/* The same for a subject whose ID the daemon cannot look up. */
void hostd_event_about(struct hostd *h, const char *type, const char *subject, const char *uid, const char *fmt, ...)
	__attribute__((format(printf, 5, 6)));
/* Keeps a line of the daemon's log for "host.logs". */
void hostd_keep_log_line(const char *level, const char *line);
/* Where a VM_OP_DOWNLOAD writes its file.  Without this argument, it returns a "source". */
#define HOSTD_FILE_ARG { "file", VM_ARG_PATH, VM_ARG_OPERAND | VM_ARG_LOCAL, "FILE", NULL }
/* Returns the result of the query @name, or NULL.  Steals @args. */
json_t *hostd_query(struct hostd *h, const char *name, json_t *args);
/* Counts the events, and the beginnings of tasks. */
uint64_t hostd_activity(void);
/* Changes with this host's own tasks, events and audit log. */
json_t *hostd_activity_stamp(const struct hostd *h);
/* Takes the reply of @host to "peer.activity", whose "cursor" is the argument of the next call.  Calls for one host
 * must not overlap. */
void hostd_activity_import(struct hostd *h, const char *host, const json_t *reply);
/* @renames maps the former names of hosts to their new ones. */
void hostd_activity_rename(struct hostd *h, json_t *renames);
/* Drops what the other hosts have sent. */
void hostd_activity_forget(struct hostd *h);
/* Refuses @path if it is on a datastore that ESXi has used and that is not adopted. */
int hostd_check_writable(struct hostd *h, const char *path, struct err *err);

#endif
