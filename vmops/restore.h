/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The files of a VM that is restored from a backup.  Included by vmops.h. */
#ifndef LUNETTE_VMOPS_RESTORE_H
#define LUNETTE_VMOPS_RESTORE_H

#include <limits.h>

struct vm_call;
struct vm_env;

/* Holds the folders of the VMs that still read from their backups.  It is in the directory to which they will move. */
#define VM_INSTANT_DIR "instant-restores"
#define VM_INSTANT_SNAPSHOT "Instant restore"
#define VM_INSTANT_DESCRIPTION "Deleted by 'hv backup finish'"

/* Finds the directory that has the folder of @vmx.  Returns true if it has skipped a datastore's VM_INSTANT_DIR. */
bool vm_restore_home(const struct vm_env *env, const char *vmx, char home[PATH_MAX]);
/* Creates VM_INSTANT_DIR in @home, if VMs can run from backups there. */
int vm_instant_dir(struct vm_call *c, const char *home, char dir[PATH_MAX]);
/* Fails if c->vmx runs from a backup that this host cannot reach. */
int vm_instant_check(struct vm_call *c);

enum vm_restore_kind {
	VM_RESTORE_ORIGINAL, /* the folder gets a number if its name is taken */
	VM_RESTORE_COPY,     /* with a new identity */
	VM_RESTORE_ISOLATED, /* without the devices that lead out of the VM */
};
/* Creates @folder by the arguments of "restore.new", complete or not at all. */
int vm_restore_files(struct vm_call *c, enum vm_restore_kind kind, const char *folder, char vmx[PATH_MAX]);

#endif
