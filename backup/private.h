/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * A job is an entry of the shared settings.  Its progress is in the cluster document "backup", and its backups are in
 * TARGET/JOB/SET, where a set holds those of one VM.  See doc/format/disks.md.
 */
#ifndef LUNETTE_BACKUP_PRIVATE_H
#define LUNETTE_BACKUP_PRIVATE_H

#include <string.h>
#include <unistd.h>

#include "backup/backup.h"
#include "common/clock.h"

#define BACKUP_SECTION "backup jobs"
#define BACKUP_VERSION 1
#define BACKUP_SET_FILE "vm.json"
#define BACKUP_ARG                                                 \
	{                                                          \
		"backup", VM_ARG_TEXT, VM_ARG_MAIN, "BACKUP", NULL \
	}

/* ---- schedule.c ---- */

/* Finds the first time after @after that @text names.  *@next is 0 for "manual". */
int backup_schedule_next(const char *text, uint64_t after, uint64_t *next, struct err *err);

/* ---- target.c ---- */

/* Checks the directory "target" of a new @job, marks it, and sets the job's "target_id". */
int backup_target_prepare(struct vm_call *c, json_t *job);
/* Checks that this host has the marked directory.  @dir receives the job's directory in it. */
int backup_target_open(const struct vm_env *env, const json_t *job, char dir[PATH_MAX], struct err *err);
/* The name of the set of the VM @vmx.  Renaming or moving the VM does not change it. */
int backup_set_name(const char *vmx, char name[PATH_MAX], struct err *err);

/* ---- jobs.c ---- */

int backup_job_find(struct vm_call *c, const char *name, json_t **job);
/* Returns the names of the VMs that @job selects, and of those that it names but that are not registered. */
json_t *backup_job_select(const struct vm_env *env, const json_t *job);
/* The job's entry in the document; NULL if there is none yet. */
json_t *backup_job_state(const json_t *document, const json_t *job);
/* The first scheduled time after the start that the member @key of @state gives; 0: none. */
uint64_t backup_job_next(const json_t *job, const json_t *state, const char *key);

/* ---- run.c ---- */

enum backup_need { BACKUP_NOTHING, BACKUP_NEW_RUN, BACKUP_REST_OF_RUN };
enum backup_need backup_run_need(const json_t *job, const json_t *state);
/* One host at a time runs a job. */
int backup_run_lock(const struct vm_env *env, const json_t *job, struct hv_lock **lock, struct err *err);

/* ---- catalog.c ---- */

/* Resolves the argument "backup", JOB/SET/ID.  *@set (may be NULL) receives the set's description. */
int backup_locate(struct vm_call *c, char dir[PATH_MAX], uint32_t *id, json_t **set);

#endif
