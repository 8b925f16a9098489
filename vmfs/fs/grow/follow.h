/* SPDX-License-Identifier: LGPL-2.1-or-later */
#ifndef LUNETTE_VMFS_FOLLOW_H
#define LUNETTE_VMFS_FOLLOW_H

#include "vmfs/fs/fs_priv.h"

/* Read-only beside a writer: look, at most once a second unless @now, whether the volume or its resource
 * files have grown; true if it was looked.  A host only retries new space that it could not access. */
bool fs_follow_growth(struct vmfs_fs *fs, bool now);

/* Has another host made the volume longer?  Waits for nobody. */
void fs_follow_volume(struct vmfs_fs *fs);
/* Another host had the turn. */
void fs_follow_hosts(struct vmfs_fs *fs);
/* The same inside a scope, for the resource files that have grown.  It reads them under their locks. */
int fs_follow_resources(struct vmfs_fs *fs, struct err *err);

/* ---- while this host cannot access the space that another has added ---- */

/* Tries again, at most once a second, if @voff is in that space.  0, or -EIO. */
int fs_reach(struct vmfs_fs *fs, uint64_t voff, struct err *err);
/* Can the cluster's header be read? */
bool fs_reaches_cluster(const struct res *r, uint64_t cluster);
/* Marks the resources in that space as used.  @cl must not be written afterwards. */
void fs_hide_unreachable(const struct res *r, struct vmfs_cluster *cl);

#endif
