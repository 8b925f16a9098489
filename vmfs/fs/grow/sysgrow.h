/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Resource files that grow: more file descriptors, sub-blocks, pointer blocks; more file blocks when
 * the volume got longer (vmfs.md 5.1, 5.3, 5.6).
 */
#ifndef LUNETTE_VMFS_SYSGROW_H
#define LUNETTE_VMFS_SYSGROW_H

#include "vmfs/fs/fs_priv.h"

/*
 * Make at least some more resources of @kind exist: up to the end of a cluster group, fewer when the
 * volume is nearly full.  One transaction takes the file blocks, makes the cluster headers, and
 * changes the header's counts and the file's descriptor, so a crash leaves the old file or the new
 * one.  Not from inside an operation.  -ENOSPC: there can be no more.
 */
int sysgrow_resources(struct vmfs_fs *fs, enum vmfs_res_kind kind, struct err *err);
/* The file block resources become as many as the volume has blocks (fs->g.blocks), in as many
 * transactions as it takes. */
int sysgrow_blocks(struct vmfs_fs *fs, const struct progress *progress, struct err *err);

/* For op_end(): what becomes true in memory with the commit of @g's operation.  Between both calls
 * nobody can reserve resources of this kind. */
void sysgrow_publish(struct sysgrow *g, uint64_t seq);
void sysgrow_settle(struct sysgrow *g, bool committed);

#endif
