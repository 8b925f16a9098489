/* SPDX-License-Identifier: LGPL-2.1-or-later */
#ifndef LUNETTE_MOUNT_GATHER_H
#define LUNETTE_MOUNT_GATHER_H

#include "vmfs/vmfs.h"

/* vmfs_write(), but concurrent calls for one file are written together. */
ssize_t mnt_gather_write(struct vmfs_inode *inode, const void *buf, size_t len, uint64_t off, struct err *err);

#endif
