/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Disks that several VMs write.  A guest cluster assumes that the writes of an evicted node have ended, so a write is
 * sent only during the lease under which it arrived.  After that it fails, whatever the disk's policy.
 */
#ifndef LUNETTE_MOUNT_VDISK_MULTI_WRITER_H
#define LUNETTE_MOUNT_VDISK_MULTI_WRITER_H

#include "mount/vdisk/vdisk_file_priv.h"

/* Opens the descriptor @path of @store, which is that of @fs.  *@inode is the flat file, and lives as long as the disk.
 */
int multi_writer_open(struct vmfs_fs *fs, struct snap_store *store, const char *path, struct snap_disk **disk,
		      struct vmfs_inode **inode, struct err *err);
/* In a worker: writes the @len bytes of @buf, which is aligned, at @off of the disk for the request @w. */
int multi_writer_write(struct file_disk *f, const struct work *w, const void *buf, size_t len, uint64_t off,
		       struct err *err);

#endif
