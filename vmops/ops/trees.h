/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* What the commands for folders and for pools share. */
#ifndef LUNETTE_VMOPS_OPS_TREES_H
#define LUNETTE_VMOPS_OPS_TREES_H

#include "vmops/private.h"

#define TREE_VMS_ARG { "vms", VM_ARG_NAMES, VM_ARG_MAIN, "VM...", NULL }
#define TREE_ID_ARG VM_ARG("id", VM_ARG_NUMBER, 0)
#define TREE_NEW_PATH_ARG { "to", VM_ARG_TEXT, VM_ARG_MAIN, "NEW-PATH", NULL }

/* These take the tree from the operation's name, and the node from the argument "name". */
int tree_op_rename(struct vm_call *c);
int tree_op_remove(struct vm_call *c);
/* An editor that moves the argument "vms" to the struct vm_place @change. */
int tree_place_vms(struct vm_call *c, struct vm_registry *registry, void *change);
/* Adds a row for each node to the result, sorted by path, with its "name", "id" and "vms".  Returns the array. */
json_t *tree_list(struct vm_call *c, const struct vm_tree *tree, const struct vm_registry *registry);

#endif
