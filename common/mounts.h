/* SPDX-License-Identifier: LGPL-2.1-or-later */
#ifndef LUNETTE_MOUNTS_H
#define LUNETTE_MOUNTS_H

#include <sys/types.h>

#include "common/err.h"

/* Returns whether @match accepts any mounted VMFS volume.  Reads only the kernel's table, so a mount that does not
 * respond cannot block it. */
bool mounts_any(bool (*match)(const char *source, const char *target, const void *ctx), const void *ctx);
/* Likewise, whether one has this st_dev. */
bool mounts_have_device(dev_t device);
/* The same, except for the NFS shares that vmfs-fuse serves. */
bool mounts_have_vmfs(dev_t device);
/* Whether this st_dev is of an NFS mount that sends byte-range locks to its server. */
bool mounts_have_nfs_locks(dev_t device);

/* Marks the directory @path as the mount point of a datastore, or removes the mark.  Does nothing while it is one. */
void mounts_reserve(const char *path, bool reserved);
/* GONE: @path, relative to the descriptor @dir, is in a marked directory on which nothing is mounted. */
int mounts_check_present(int dir, const char *path, struct err *err);

#endif
