/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* A site file as the second source of a recovery.  See doc/format/site-file.md. */
#ifndef LUNETTE_BACKUP_APPLY_H
#define LUNETTE_BACKUP_APPLY_H

#include "backup/site/recover.h"

/* For the VMs that ran at the export. */
#define APPLY_CATEGORY "vcenter"
#define APPLY_RUNNING_TAG APPLY_CATEGORY "/was-running"

/* ---- apply_file.c ---- */

int apply_read_file(const char *path, json_t **file, struct err *err);
/* The ID that a VM of the file gets.  It follows from its files' place, so that each run finds the VM again. */
char *apply_uid_of(const json_t *file, const json_t *vm, char uid[VM_UID_TEXT]);

/* ---- apply_inventory.c ---- */

/* Also completes r->datastores. */
void apply_datastores(struct recovery *r, const json_t *file);
/* Folders, pools, tags and attributes. */
void apply_definitions(struct recovery *r, const json_t *file);
void apply_grants(struct recovery *r, const json_t *file);

/* ---- apply_once.c: a file gives a VM each property once ---- */

/* Gives the @row for "register.many" the place that @entry has yet to give the VM.  @present may be NULL.  Returns
 * whether the place changes. */
bool apply_choose_place(const struct vm_registration *present, const json_t *entry, json_t *row);
/* Says how the name and place of @vm stay different from the file, or returns NULL. */
const char *apply_describe_vm(const struct vm_registration *vm, const char *name, const json_t *entry,
			      char note[PATH_MAX]);
/* These report the item, and return true, if the file has no further say in it.  @vm may be NULL. */
bool apply_keeps_ha(struct recovery *r, struct recovery_item item, const struct vm_registration *vm,
		    const json_t *wanted);
bool apply_keeps_autostart(struct recovery *r, struct recovery_item item, const struct vm_registration *vm,
			   const json_t *wanted);
/* Records the HA and autostart that the VMs have got after their registration. */
int apply_record_policies(struct recovery *r, const json_t *file, json_t *uids);

/* ---- apply_vms.c ---- */

/* Fills r->names and r->protected, and @uids with the ID of each of those VMs by its name in the file. */
int apply_vms(struct recovery *r, const json_t *file, json_t *uids);

#endif
