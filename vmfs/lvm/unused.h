/* SPDX-License-Identifier: LGPL-2.1-or-later */
#ifndef LUNETTE_VMFS_UNUSED_H
#define LUNETTE_VMFS_UNUSED_H

#include "common/err.h"
#include "common/progress.h"

struct bio_dev;
struct vmfs_volume;

struct vmfs_unused_params {
	const char *root;	     /* as for bio_identity() */
	bool watch;		     /* a heartbeat counts as dead once it has stood still for its lease */
	struct vmfs_volume *growing; /* may be NULL; its use does not protect what an interrupted growth has left */
	const struct progress *progress;
};

/*
 * Checks that no host uses a volume on @dev, which is about to be overwritten.  ERR_BUSY: this host has mounted it, or
 * a heartbeat is not known to be dead.  A later extent is judged by its volume's first one, if that is among this
 * host's block devices, on the same iSCSI target or beside the image file.  A read-only mount on another host leaves
 * no trace.
 */
int vmfs_check_unused(struct bio_dev *dev, const struct vmfs_unused_params *params, struct err *err);

/* Is @device the source of a mount?  A disk is also recognized on another path, and by its partitions. */
bool vmfs_is_mounted(const char *device, const char *root);

#endif
