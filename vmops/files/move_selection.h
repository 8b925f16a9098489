/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Which of a VM's disks a move takes.  A disk always moves with all of its snapshots. */
#ifndef LUNETTE_VMOPS_MOVE_SELECTION_H
#define LUNETTE_VMOPS_MOVE_SELECTION_H

#include "vmops/vmops.h"

/* Each adds the descriptors and extents of @files that are not selected, as keys, to @staying. */

/* Selects the disks of the devices @nodes, an array.  -ENOENT: one is no disk of @m. */
int vm_move_select_nodes(struct vm_call *c, const struct hv_machine *m, const struct vm_files *files,
			 const json_t *nodes, json_t *staying);
/* Selects the disks that need a file below @dir, including linked clones whose parent is there. */
int vm_move_select_below(struct vm_call *c, const struct vm_files *files, const char *dir, json_t *staying);

/* The space that the disks outside @staying need, with the data of their borrowed parents. */
uint64_t vm_move_disk_bytes(struct vm_call *c, const struct vm_files *files, const json_t *staying);
/* That of the files which move with the .vmx. */
uint64_t vm_move_state_bytes(const struct vm_files *files);

#endif
