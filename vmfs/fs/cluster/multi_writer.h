/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Files whose data several hosts write at once (doc/format/sharing.md).  While any of them holds such a file, nothing
 * else holds it and its metadata cannot change.  Each hold is counted, and ends with vmfs_unhold().  VMFS only.
 */
#ifndef LUNETTE_VMFS_MULTI_WRITER_H
#define LUNETTE_VMFS_MULTI_WRITER_H

#include "vmfs/vmfs.h"

/* Joins the file's writers, on any host.  1: it has none.  -EBUSY: eight hosts have it, or its lock is changing. */
int vmfs_multi_writer_join(struct vmfs_inode *inode, struct err *err);
/* Becomes its first writer, and renews its modification time.  -EBUSY: it is in use. */
int vmfs_multi_writer_start(struct vmfs_inode *inode, struct err *err);
/* The clock_boot_ns() at which the present lease ends, which may be past.  Never 0. */
uint64_t vmfs_multi_writer_deadline(const struct vmfs_fs *fs);

#endif
