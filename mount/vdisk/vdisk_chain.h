/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* A disk with all that is below it (snapshot/) as what stands behind a machine's device. */
#ifndef LUNETTE_MOUNT_VDISK_CHAIN_H
#define LUNETTE_MOUNT_VDISK_CHAIN_H

#include "virtio/virtio.h"
#include "mount/vdisk/vdisk_file.h"
#include "snapshot/snapshot.h"

struct vdisk_chain_params {
	bool read_only;
	struct vmfs_fs *fs;             /* the volume that it lies on; NULL: none, so there is no lease */
	enum vdisk_policy on_enospc, on_error;
	pthread_mutex_t *changing;      /* held by who changes its links; NULL: nobody does */
};

/*
 * What links have, and the top has to be written to, goes by the queue's own ring, in the guest's pages; places are
 * looked up once, however many links there are.  All else (what comes to be in the top, zeroes, flushes), and all of
 * disks on no volume, is done by a few threads.  What a request has changed survives a crash of this host
 * when it completes.  @disk and, if it isn't NULL, @store are taken over on success: they are closed with it.
 */
int vdisk_chain_open(struct snap_disk *disk, struct snap_store *store, const struct vdisk_chain_params *params,
		     struct vdisk **d, struct err *err);

#endif
