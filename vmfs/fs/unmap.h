/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Returning free file blocks to a thin LUN (doc/format/sharing.md, "Unmapping"). */
#ifndef LUNETTE_VMFS_UNMAP_H
#define LUNETTE_VMFS_UNMAP_H

#include "vmfs/fs/fs_priv.h"

/* The blocks of one cluster that should be unmapped. */
struct unmap_set {
	uint64_t cluster;
	uint8_t bits[VMFS_MAX_R_PER_C / 8];
};

bool unmap_supported(const struct vmfs_volume *vol);
/* Unmap the next run of at most @most blocks of @set, waiting for the cluster's lock. That run and the blocks that are
 * in use leave @set. *done is 0 if the rest cannot be unmapped yet. */
int unmap_next(struct vmfs_fs *fs, struct unmap_set *set, uint32_t most, uint32_t *done, struct err *err);

/* Create the queue, if @params ask for it and the volume has a use for it. Then start its thread. */
int unmap_init(struct vmfs_fs *fs, const struct vmfs_open_params *params, struct err *err);
int unmap_start(struct vmfs_fs *fs, struct err *err);
/* A committed operation has freed these file blocks. */
void unmap_note(struct vmfs_fs *fs, uint64_t cluster, uint32_t first, uint32_t n);
/* End the thread. With @drain, it first gets a few seconds without a rate limit. */
void unmap_stop(struct vmfs_fs *fs, bool drain);
void unmap_free(struct vmfs_fs *fs);
void unmap_get_info(const struct vmfs_fs *fs, struct vmfs_unmap_info *info);

#endif
