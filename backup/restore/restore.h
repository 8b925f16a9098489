/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* What the kinds of restore share. */
#ifndef LUNETTE_BACKUP_RESTORE_H
#define LUNETTE_BACKUP_RESTORE_H

#include "backup/private.h"

#define BACKUP_DIR_ARG                                                         \
	{ "dir", VM_ARG_DIRECTORY, VM_ARG_SHORT | VM_ARG_WRITTEN, "DATASTORE", \
	  "datastore or directory (default: that of the original)" }
#define BACKUP_THIN_ARG { "thin", VM_ARG_FLAG, 0, NULL, "restore thick disks as thin ones" }
#define BACKUP_SALVAGE_ARG \
	{ "salvage", VM_ARG_FLAG, 0, NULL, "restore what is readable of a damaged backup, and list the rest" }

/* The backup that the argument "backup" names. */
struct backup_point {
	bool with_disks; /* set by the caller */
	json_t *disks;	 /* then "node", "path" and "bytes" of each */
	struct backup_set set;
	uint32_t id;
};

/* ---- source.c ---- */

/* Close @source in any case. */
int backup_point_open(struct vm_call *c, struct backup_point *source);
void backup_point_close(struct backup_point *source);
#define BACKUP_POINT_AUTO __attribute__((cleanup(backup_point_close)))
/* As backup_work_step(), where only the directory of the set is known. */
int backup_work_on_set(struct vm_call *c, const char *dir, const char *operation, json_t *args);

/* ---- origin.c ---- */

struct backup_origin {
	uint64_t restored_us; /* identifies this copy of the VM; 0: it is the original */
	uint64_t taken_us;    /* of the backup; 0: unknown */
	bool damaged, rehearsal;
	uint32_t contents; /* in a rehearsal: a stamp of its disks after the restore */
};

int backup_origin_read(struct vm_call *c, const char *vmx, struct backup_origin *origin);
int backup_origin_write(struct vm_call *c, const char *vmx, const struct backup_origin *origin);
/* Has a rehearsal restored c->vmx, and have its disks changed since? */
bool backup_origin_has_test_data(struct vm_call *c, const struct backup_origin *origin);
int backup_origin_note_contents(struct vm_call *c, const char *vmx);
/* Are the VM's files from before the backup of @snapshot, as on a LUN that was replicated or reverted? */
bool backup_origin_predates(const char *vmx, uint64_t snapshot);
/* Gives an origin to the VMs of a rehearsal by release 0.3.0, which recorded none. */
void backup_origin_note_rehearsed(struct vm_call *c);

/* ---- place.c ---- */

/* Resolves @wanted, or else the home of the original. */
int backup_choose_home(struct vm_call *c, const struct backup_point *source, const char *wanted, char home[PATH_MAX]);
/* Sets "dir" and "disk_dirs" in @args as the argument "map_datastore" says. */
int backup_map_datastores(struct vm_call *c, const struct backup_point *source, json_t *args);

/* ---- instant.c ---- */

/* Appends the base disks of c->vmx that still read from a backup. */
int backup_instant_disks(struct vm_call *c, json_t *paths);
/* Starts the VM in c->result, and then its move. */
int backup_instant_start(struct vm_call *c);

/* ---- salvage.c ---- */

/* Sets "damaged" in the result, and warns of the ranges that a salvage has listed for @vmx. */
void backup_salvage_report(struct vm_call *c, const char *vmx);

#endif
