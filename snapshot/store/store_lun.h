/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* LUNs that raw device mappings stand for. */
#ifndef LUNETTE_SNAPSHOT_STORE_LUN_H
#define LUNETTE_SNAPSHOT_STORE_LUN_H

#include "snapshot/store/lun_fence.h"

struct vmfs_inode;

/* The content of a mapping; @device: where the LUN is here.  @flags: those that lock->file was opened with.  That file
 * is taken over on success only. */
int lun_open(const char *device, const struct snap_lun_lock *lock, unsigned flags, struct snap_file **f,
	     struct err *err);
/* Make a mapping of @device named @name in @dir. */
int lun_map(struct vmfs_inode *dir, const char *name, const char *device, const char *root, uint64_t *bytes,
	    struct err *err);

#endif
