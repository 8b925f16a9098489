/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* What the kinds of restore share. */
#ifndef LUNETTE_BACKUP_RESTORE_H
#define LUNETTE_BACKUP_RESTORE_H

#include "backup/private.h"

#define BACKUP_DIR_ARG                                                               \
	{                                                                            \
		"dir", VM_ARG_DIRECTORY, VM_ARG_SHORT | VM_ARG_WRITTEN, "DATASTORE", \
			"datastore or directory (default: that of the original)"     \
	}
#define BACKUP_THIN_ARG                                                          \
	{                                                                        \
		"thin", VM_ARG_FLAG, 0, NULL, "restore thick disks as thin ones" \
	}
#define BACKUP_SALVAGE_ARG                                                                                         \
	{                                                                                                          \
		"salvage", VM_ARG_FLAG, 0, NULL, "restore what is readable of a damaged backup, and list the rest" \
	}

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
