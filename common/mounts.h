/* SPDX-License-Identifier: LGPL-2.1-or-later */
#ifndef LUNETTE_MOUNTS_H
#define LUNETTE_MOUNTS_H

#include <stdbool.h>
#include <sys/types.h>

/* Returns whether @match accepts any mounted VMFS volume.  Reads only the kernel's table, so a mount that does not
 * respond cannot block it. */
bool mounts_any(bool (*match)(const char *source, const char *target, const void *ctx), const void *ctx);
/* Likewise, whether one has this st_dev. */
bool mounts_have_device(dev_t device);
/* Whether this st_dev is of an NFS mount that sends byte-range locks to its server. */
bool mounts_have_nfs_locks(dev_t device);

#endif
