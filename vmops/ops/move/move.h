/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The state of a move, and the steps that the operation shares with its recovery. */
#ifndef LUNETTE_VMOPS_OPS_MOVE_H
#define LUNETTE_VMOPS_OPS_MOVE_H

#include "vmops/files/move_target.h"
#include "vmops/private.h"

#define RELOCATE_ATTEMPTS 100u
#define RELOCATE_PAUSE_US 200000u

struct move {
	struct vm_call *c;
	struct vm_guard guard;
	struct hv_machine *m;
	struct vm_move_target to;
	json_t *branches;      /* snapshot disks that the current disks do not depend on */
	struct vm_files files; /* once the disks have moved */
	const char *node;      /* of the disk that is moving */
	struct snap_space *space;
};

/* ---- branches.c ---- */

/* Adds the branches that are not at the destination to v->branches. */
int move_find_branches(struct move *v);
/* Copies those of v->branches that have no copy yet. */
int move_copy_branches(struct move *v);
/* The snapshots take the copies of v->branches, and follow the disks that have moved. */
int move_switch_snapshots(struct move *v);
/* All three steps, and the removal of the old branches.  Sets v->files. */
int move_branches(struct move *v);

/* ---- configuration.c ---- */

/* After a failure, the VM still has its old .vmx. */
int move_configuration(struct move *v);
/* Removes the originals that vm_complete_move() does not know, and warns of the images that stay. */
void move_leave_old_files(struct move *v);
/* Has the supervisor watch the datastores of the disks that have moved while the .vmx has stayed. */
void move_tell_supervisor(const struct vm_call *c);

#endif
