/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* A flat file on a volume as a virtual disk. */
#ifndef LUNETTE_MOUNT_VDISK_FILE_H
#define LUNETTE_MOUNT_VDISK_FILE_H

#include <stdbool.h>

#include "common/err.h"
#include "virtio/virtio.h"
#include "vmfs/vmfs.h"

/* What becomes of a request that can't be done. */
enum vdisk_policy {
	VDISK_REPORT,                   /* it fails */
	VDISK_WAIT,                     /* it waits, and is tried again from time to time */
};
const char *vdisk_policy_to_str(enum vdisk_policy p);
int vdisk_policy_parse(const char *text, enum vdisk_policy *p);         /* 0, -EINVAL */

struct vdisk_file_params {
	bool read_only;
	enum vdisk_policy on_enospc;    /* no space left */
	enum vdisk_policy on_error;     /* all else */
	bool multi_writer;              /* only for vdisk_live_open() */
};

/*
 * vdisk_chain_open() for a file that has no descriptor.
 * @inode: a reference is taken, it is pinned, and it is held (vmfs_hold(); read-only: vmfs_hold_shared():
 * -EBUSY).  Its length, in whole sectors, is the disk's.
 * A disk of a file with holes gives back space that is discarded; another one keeps its blocks.
 * While the host's lease has lapsed requests wait, whatever the policy; once it is lost they fail.
 */
int vdisk_file_open(struct vmfs_fs *fs, struct vmfs_inode *inode,
		    const struct vdisk_file_params *params, struct vdisk **d, struct err *err);

struct vdisk_file_status {
	unsigned waiting;               /* requests */
	bool no_space;                  /* requests wait for free space */
	unsigned shares;
	char why[128];                  /* the last one to wait; "" */
};
void vdisk_file_get_status(struct vdisk *d, struct vdisk_file_status *st);
/* The disk's weight in the I/O budget, from 1 to IO_FLOW_MAX_SHARES. */
void vdisk_file_set_shares(struct vdisk *d, unsigned shares);
/* Try again now what waits. */
void vdisk_file_retry(struct vdisk *d);

#endif
