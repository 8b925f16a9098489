/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * A worker is a process that runs one operation on a backup target.  A target can hang without an error, as a hard NFS
 * mount does.  A file that the host daemon had open there would block every program that it starts, because closing
 * the inherited descriptor flushes the file.
 */
#ifndef LUNETTE_BACKUP_WORKER_H
#define LUNETTE_BACKUP_WORKER_H

#include "backup/backup.h"

#define BACKUP_DEFAULT_STALL_S 300u /* longer than the failover of a NAS */
#define BACKUP_QUERY_LIMIT_S 10u

/* ---- worker.c: in the host daemon ---- */

struct backup_work {
	const char *operation;
	const struct backup_job *job; /* becomes the argument "job"; it needs "target" */
	const struct progress *progress;
	uint64_t limit_s; /* how long the worker may be blocked; 0: the job's limit.  answer() may change it. */
	/* Answers backup_worker_ask().  May be NULL. */
	int (*answer)(struct backup_work *work, const char *request, json_t *args, json_t *reply, struct err *err);
	void *ctx;
	_Atomic uint64_t blocked_ms; /* how long it has been blocked now */
};
#define BACKUP_JOB_ARG VM_ARG("job", VM_ARG_OBJECT, VM_ARG_REQUIRED)

/* Steals @args; they and @result may be NULL.  A blocked worker is ended at the limit (-ETIMEDOUT), or a few seconds
 * after a cancellation (-EINTR).  It then holds no file outside the job's directory. */
int backup_work_run(const struct vm_env *env, struct backup_work *work, json_t *args, json_t **result, struct err *err);
/* The same as a step of @c, whose result it adds to. */
int backup_work_step(struct vm_call *c, struct backup_work *work, json_t *args);
uint64_t backup_stall_limit(const struct backup_job *job);

/* ---- worker_main.c: in the worker, which has neither the daemon nor the cluster ---- */

/* Steals @args; they and @reply may be NULL. */
int backup_worker_ask(const char *request, json_t *args, json_t **reply, struct err *err);

#endif
