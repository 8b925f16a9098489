/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Comparing files and directories with the redundant metadata. Private to vmfs/. */
#ifndef LUNETTE_VMFS_VERIFY_H
#define LUNETTE_VMFS_VERIFY_H

#include "vmfs/fs/fs_priv.h"

/* Resolve HOLES_DOUBTED. Damage is not an error here. No lock of @inode is held. */
int verify_doubted_holes(struct vmfs_inode *inode, struct err *err);
/*
 * Run @check. A read-only open takes no locks and can see half of another host's transaction, so there
 * -EUCLEAN is returned only if it persists while @inode does not change.
 */
int verify_settled(struct vmfs_inode *inode, int (*check)(void *ctx, struct err *err), void *ctx, struct err *err);
/* -EUCLEAN: the data of the device is displaced. Needs the resource files. */
int verify_placement(struct vmfs_fs *fs, struct err *err);
/* fs.c: the same before a journal is replayed, when the resource files cannot be kept yet. */
int verify_placement_early(struct vmfs_fs *fs, struct err *err);
/* -EUCLEAN: the volume is open read-only, and another file system may have overwritten this range of it. */
int verify_not_overlaid(const struct vmfs_fs *fs, uint64_t voff, uint64_t len, struct err *err);
/* The last part of a message about damage. */
const char *verify_remedy(const struct vmfs_fs *fs);

#endif
