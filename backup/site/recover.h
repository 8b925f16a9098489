/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* A recovery adds what this site lacks of a saved one, and compares what it has.  It can be repeated. */
#ifndef LUNETTE_BACKUP_RECOVER_H
#define LUNETTE_BACKUP_RECOVER_H

#include "backup/site/site.h"

/* The arguments of the command. */
struct recovery_options {
	json_t *json;
	const char *name, *config, *dir, *address, *password;
	json_t *vms, *map_datastore, *map_bridge;
	bool dry_run, rehearsal, allow_older, replace, thin, no_vms, no_secrets, no_cluster;
};

struct recovery {
	struct vm_call *c;
	struct recovery_options options;
	struct backup_target target;
	struct backup_job place; /* of the target */
	struct backup_site_row config;
	struct backup_site settings;
	struct vm_registry *saved_vms;
	uint64_t at;		   /* later backups are not used; UINT64_MAX: the newest are */
	json_t *directories;	   /* of the jobs in the target */
	json_t *intact;		   /* as keys: "UID TIME" of each intact backup, exact and rounded */
	json_t *bridges;	   /* the new name for a former one */
	json_t *datastores;	   /* likewise */
	json_t *backups;	   /* the row of "backup.list" to restore, by VM ID */
	json_t *names;		   /* by saved name: the name of each VM that is back, or would be after a dry run */
	json_t *strays;		   /* the .vmx files on surviving datastores that the saved site does not list */
	json_t *omitted;	   /* the sections that the settings lack */
	json_t *rehearsed;	   /* by kind, as keys: the items that a rehearsal has restored */
	struct backup_site before; /* this site, if there are any */
	json_t *protected;	   /* as keys: the IDs of the VMs that have got HA with their registration */
	bool from_file;		   /* the source is a site file, not a target */
	bool same_site;		   /* it has saved the configuration itself */
	bool clustered;		   /* this host is in a cluster, or would be */
};

enum recovery_state {
	RECOVERY_RESTORED,
	RECOVERY_PRESENT, /* the site already has it */
	RECOVERY_SKIPPED,
	RECOVERY_FAILED,
};

struct recovery_item {
	const char *kind, *name;
};

/* ---- recover.c ---- */

/* Reads the options, and begins the result. */
struct recovery recovery_begin(struct vm_call *c);
void recovery_free(struct recovery *r);
#define RECOVERY_AUTO __attribute__((cleanup(recovery_free)))
/* Keeps a second recovery out of the host or cluster that has @dir, which may be NULL. */
int recovery_take_lock(struct recovery *r, const char *dir, struct hv_lock **lock);
/* Adds the words OLD=NEW to @map.  Each former name must be a key of @known. */
int recovery_parse_map(struct recovery *r, const json_t *words, const char *noun, const json_t *known, json_t *map);
/* Sets r->bridges and r->datastores. */
int recovery_map(struct recovery *r);
/* Adds a row to the result.  @note may be NULL. */
void recovery_report(struct recovery *r, struct recovery_item item, enum recovery_state state, const char *note);
/* Runs an operation as a task of its own, except in a dry run.  Steals @args. */
int recovery_call(struct recovery *r, struct recovery_item item, const char *operation, json_t *args);
/* The same, and reports the outcome.  Returns whether it succeeded. */
bool recovery_apply(struct recovery *r, struct recovery_item item, const char *operation, json_t *args,
		    const char *note);

/* ---- recover_settings.c ---- */

/* Accounts, jobs and the other shared settings. */
int recovery_restore_shared(struct recovery *r);
void recovery_restore_networks(struct recovery *r);
/* Does a site file give this network other VLANs than it has among the @present ones? */
bool recovery_network_conflicts(const struct recovery *r, const json_t *present, const char *name);
int recovery_restore_autostart(struct recovery *r);

/* ---- recover_cluster.c ---- */

int recovery_create_cluster(struct recovery *r);
/* The cluster's settings, HA and rules. */
void recovery_restore_policies(struct recovery *r);

/* ---- recover_backups.c ---- */

int recovery_choose_backups(struct recovery *r);
/* Compares the chosen backup of the VM @uid with the saved configuration.  RECOVERY_RESTORED: it is to be restored.
 * Otherwise @note says why not. */
enum recovery_state recovery_judge_backup(const struct recovery *r, const char *uid, char note[PATH_MAX]);
/* "JOB/SET/NUMBER of DATE" */
char *recovery_name_backup(const char *backup, uint64_t time, char text[PATH_MAX]);

/* ---- recover_present.c ---- */

enum recovery_match {
	RECOVERY_MATCHES,
	RECOVERY_REPLACEABLE, /* it differs from the chosen backup */
	RECOVERY_DIFFERS,     /* and that is not to be restored over it */
};
/* Compares the registered VM @uid with what the recovery would restore.  @note gets the difference. */
enum recovery_match recovery_compare_vm(const struct recovery *r, const char *uid, char note[PATH_MAX]);

/* ---- recover_rehearsed.c ---- */

int recovery_load_rehearsed(struct recovery *r);
/* Has a rehearsal restored this setting, and is it not the saved one? */
bool recovery_is_outdated(const struct recovery *r, struct recovery_item item);
void recovery_note_item(struct recovery *r, struct recovery_item item, enum recovery_state state);
/* Reports the items of a rehearsal that the saved site no longer has. */
void recovery_report_leftovers(struct recovery *r);
int recovery_save_rehearsed(struct recovery *r);

/* ---- recover_vms.c ---- */

/* Finds the datastore or directory that takes the place of the datastore of the former @path. */
int recovery_destination(const struct recovery *r, const char *path, const char **dir);
/* Chooses the backups, and checks that each VM has a destination. */
int recovery_plan_vms(struct recovery *r);
/* Fails only if it is cancelled, or the target is lost. */
int recovery_restore_vms(struct recovery *r);

#endif
