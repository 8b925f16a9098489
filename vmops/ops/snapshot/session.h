/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * A change of a VM's snapshots.  snapshot/vm keeps the disks and the configuration.  Memory, UEFI variables and TPM
 * state are in files named VM-SnapshotID.*; a snapshot without a .vmstate file reverts to a VM that is off.
 */
#ifndef LUNETTE_VMOPS_OPS_SNAPSHOT_SESSION_H
#define LUNETTE_VMOPS_OPS_SNAPSHOT_SESSION_H

#include "vmops/hv_live.h"
#include "vmops/private.h"

#define SNAPSHOT_CHANGE (VM_OP_CHANGES | VM_OP_WRITES | VM_OP_STANDALONE | VM_OP_API | VM_OP_CONFINED)
#define SNAPSHOT_ARG { "id", VM_ARG_SNAPSHOT, VM_ARG_MAIN, "SNAPSHOT", NULL }
#define SNAPSHOT_WAIT_ARG { "wait", VM_ARG_FLAG, 0, NULL, "wait for another change of the VM without a time limit" }

struct snapshot_session {
	struct vm_call *c;
	struct vm_guard guard;
	struct hv_live live;
	struct snap_vm *vm;
	struct snap_vm_params p;
};

void snapshot_session_begin(struct snapshot_session *s, struct vm_call *c);
/* The datastore's daemon changes the disks of a running VM.  It also does so for one that is off, where it can. */
int snapshot_session_open(struct snapshot_session *s, bool reverting);
/* Also unseals the saved memory until the session ends. */
int snapshot_session_open_for_merge(struct snapshot_session *s);
/* Removes our files of snapshots that no longer exist, except a state that the VM is suspended in. */
void snapshot_remove_orphans(struct snapshot_session *s);
/* Returns @r, the result of the change. */
int snapshot_session_end(struct snapshot_session *s, int r);

/* The value of SNAPSHOT_ARG, or 0 if no snapshot can have it. */
uint32_t snapshot_wanted_id(const struct vm_call *c);

enum snapshot_deltas { CURRENT_DELTAS, ALL_OWN_DELTAS };
/* Refuses if another VM has one of those delta disks attached. */
int snapshot_check_deltas_unshared(struct vm_call *c, enum snapshot_deltas which);
/* The recovery of an interrupted creation or deletion. */
int snapshot_recover_change(struct vm_call *c);

#endif
