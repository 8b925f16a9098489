/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Keeps deletion possible on a full thin LUN: see md_provision.h.  All return -ENOSPC if the LUN is full. */
#ifndef LUNETTE_VMFS_PROVISION_H
#define LUNETTE_VMFS_PROVISION_H

#include "vmfs/fs/fs_priv.h"

/* Provisions the descriptor that @op has just allocated, and with the same write up to @count - 1 unused ones after it.
 */
int provision_descriptors(struct op *op, uint64_t cluster, uint32_t first, uint32_t count, struct err *err);
/* Provisions what else @op changes, just before its commit. */
int provision_changes(struct op *op, struct err *err);

#endif
