/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* An interrupted operation is completed or undone before anything else reads or changes its VM. */
#ifndef LUNETTE_VMOPS_RECOVER_H
#define LUNETTE_VMOPS_RECOVER_H

#include "vmops/vmops.h"

/* Does that for c->vmx.  The runner calls it when it has taken the change lock. */
int vm_recover(struct vm_call *c);
/* The same for an operation without that lock.  It does not wait for a change that is under way. */
int vm_recover_unlocked(struct vm_call *c);

/* ---- intent.c: NAME.vmx.pending tells vm_recover() about a move or a clone ---- */

#define VM_INTENT_SUFFIX ".pending"

/* Steals @details.  On a datastore that is full or read-only, the operation goes without this record. */
void vm_intent_write(const struct vm_call *c, json_t *details);
/* *@intent is NULL if there is none. */
int vm_intent_read(const struct vm_call *c, json_t **intent);
void vm_intent_remove(const struct vm_call *c);
/* Appends the name by which every host finds @path. */
void vm_intent_add_path(const struct vm_call *c, json_t *names, const char *path);
/* The path of such a name on this host.  NULL: its datastore is not available. */
char *vm_intent_path(const struct vm_call *c, const char *name, char path[PATH_MAX]);

/* ---- the steps of vm_recover().  Those with an @intent remove it when nothing is left to do. ---- */

int vm_move_recover(struct vm_call *c, const json_t *intent);
int vm_clone_recover(struct vm_call *c, const json_t *intent);
/* Ends the change that the .vmsd records. */
int vm_snapshots_recover(struct vm_call *c);
/* Removes the files with the usual names of a VM whose .vmx is gone, but not its directory. */
void vm_delete_leftovers(struct vm_call *c);

/* ---- snapshot/revert_state.c: the part of a revert that follows the disks ---- */

struct vm_revert {
	uint32_t id;
	const char *name; /* the VM's own; may be NULL */
};

/* Edits the configuration that commits the revert, and marks it as incomplete. */
snap_vmx_editor vm_revert_mark;
/* The snapshot of an incomplete revert, or 0. */
uint32_t vm_revert_pending(const struct dict *config);
/* Restores the firmware state and the memory of such a revert.  Sets "state" in the result. */
int vm_revert_complete(struct vm_call *c);

#endif
