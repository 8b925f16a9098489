/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Fences the LUN of a raw device mapping with a persistent reservation (doc/locking.md 2.11). */
#ifndef LUNETTE_SNAPSHOT_LUN_FENCE_H
#define LUNETTE_SNAPSHOT_LUN_FENCE_H

#include "snapshot/store/store.h"

/* The on-disk lock of a mapping file. */
struct snap_lun_lock {
	struct snap_file *file;
	struct snap_mapping mapping;
	/* As snap_vmfs_lease(). */
	int (*lease)(struct snap_file *file, bool wait, struct err *err);
};

struct snap_lun_fence {
	struct snap_lun_lock lock;
	struct bio_dev *dev;
	uint64_t key; /* 0: not registered */
};

int snap_lun_check_lease(const struct snap_lun_lock *lock, bool wait, struct err *err);
/* Makes this host the only one that can write to f->dev, if the LUN supports that.  @f must not move afterwards.
 * -EBUSY: the LUN is in use through another mapping, or by other software. */
int snap_lun_claim(struct snap_lun_fence *f, struct err *err);
/* @drained: every write has had an answer.  Otherwise the key stays, so that the next holder preempts it. */
void snap_lun_release(struct snap_lun_fence *f, bool drained);
/* For a reader: fences a writer that has lost @lock. */
int snap_lun_evict(const struct snap_lun_lock *lock, const char *device, struct err *err);

#endif
