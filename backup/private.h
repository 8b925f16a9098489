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
#include "backup/records.h"
#include "common/clock.h"

#define BACKUP_VERSION 1
#define BACKUP_SET_FILE "vm.json"
#define BACKUP_ARG { "backup", VM_ARG_TEXT, VM_ARG_MAIN, "BACKUP", NULL }

/* ---- schedule.c ---- */

/* Finds the first time after @after that the schedule of @job names.  *@next is 0 for "manual". */
int backup_schedule_next(const struct backup_job *job, uint64_t after, uint64_t *next, struct err *err);
/* Reads the argument "at", a time in UTC.  A date alone is the end of that day.  Without it, *@time is UINT64_MAX. */
int backup_parse_at(struct vm_call *c, uint64_t *time);

/* ---- target.c ---- */

/* Checks the directory "target" of a new @job, marks it, and sets the job's "target_id". */
int backup_target_prepare(struct vm_call *c, struct backup_job *job);
/* Checks that this host has the marked directory.  @dir receives the job's directory in it. */
int backup_target_open(const struct vm_env *env, const struct backup_job *job, char dir[PATH_MAX], struct err *err);

/* ---- set.c.  @vms may be NULL. ---- */

struct backup_set {
	char dir[PATH_MAX];
	struct backup_set_file description; /* the contents of BACKUP_SET_FILE */
	char owner[VM_UID_TEXT];	    /* "": no known VM */
	bool inferred;			    /* the owner is not recorded in the set */
	bool mixed;			    /* it seems to hold two VMs, so it is neither continued nor pruned */
	struct hv_lock *vm_lock, *lock;
};
#define BACKUP_MIXED_TEXT "%s seems to hold backups of more than one VM; restore them as new VMs to see which is which"

void backup_set_read(struct vm_call *c, const struct vm_registry *vms, const char *dir, struct backup_set *set);
/* The same under its lock. */
int backup_set_lock(struct vm_call *c, const char *dir, struct backup_set *set);
/* Finds or creates the set of c->vmx in the job's directory @parent, and locks it. */
int backup_set_open(struct vm_call *c, const char *parent, struct backup_set *set);
/* Records that all its backups are of set->owner. */
int backup_set_save(struct backup_set *set, struct err *err);
/* Gives a set without an owner to the VM @uid, if the target can be written. */
void backup_set_assign(struct vm_call *c, const char *dir, const char *uid);
void backup_set_close(struct backup_set *set);
#define BACKUP_SET_AUTO __attribute__((cleanup(backup_set_close)))

/* ---- set_owner.c ---- */

/* The directory name that a set usually has, and always had in release 0.1.0.  A copy of the VM has the same. */
char *backup_set_usual_name(const char *vmx, const struct dict *config, char name[PATH_MAX]);
/* Completes set->owner and set->mixed from the backups themselves. */
void backup_set_examine(struct vm_call *c, const struct vm_registry *vms, struct backup_set *set);

/* ---- jobs.c ---- */

int backup_job_find(struct vm_call *c, const char *name, struct backup_job *job);
/* Returns the names of the VMs that @job selects, and of those that it names but that are not registered. */
json_t *backup_job_select(const struct vm_registry *vms, const struct backup_job *job);
bool backup_job_selects(const struct vm_registry *vms, const struct backup_job *job, const struct vm_registration *vm);
/* The first scheduled time after a run that started at @last; 0: none. */
uint64_t backup_job_next(const struct backup_job *job, uint64_t last);

/* ---- writer.c ---- */

/* In a worker: refuses if @what was last written by another @site (may be NULL), from which @job has not taken over. */
int backup_check_writer(const struct backup_job *job, const char *site, uint64_t claimed_us, const char *what,
			struct err *err);
int backup_set_check_writer(const struct backup_job *job, const struct backup_set *set, struct err *err);
bool backup_is_rehearsal(const struct vm_env *env);
int backup_refuse_in_rehearsal(struct vm_call *c);
int backup_begin_rehearsal(struct vm_call *c, const char *config);

/* ---- run.c ---- */

enum backup_need { BACKUP_NOTHING, BACKUP_NEW_RUN, BACKUP_REST_OF_RUN };
enum backup_need backup_run_need(const struct backup_job *job, const struct backup_state *state);
/* Could a run lock the job now?  -EBUSY: one is in progress.  -ETIMEDOUT: the target does not respond. */
int backup_run_probe(const struct vm_env *env, const struct backup_job *job, struct err *err);

/* ---- catalog.c ---- */

/* Finds the job that the argument @key begins with, without access to its target. */
int backup_job_of(struct vm_call *c, const char *key, struct backup_job *job);
/* Resolves the argument "backup", JOB/SET/ID, in a worker. */
int backup_locate_in(struct vm_call *c, const struct backup_job *job, char dir[PATH_MAX], uint32_t *id);

#endif
