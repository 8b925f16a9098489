/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Copies a layer, which is what some disks of a chain contain themselves, for a merge or a move. */
#ifndef LUNETTE_SNAPSHOT_LAYER_H
#define LUNETTE_SNAPSHOT_LAYER_H

#include "common/copy/copier.h"
#include "snapshot/chain/io/disk.h"

/* What happens to the target where the layer has no data. */
enum layer_mode {
	LAYER_OVERLAY,	 /* the layer's zeroes are copied, and its holes change nothing */
	LAYER_DATA_ONLY, /* nothing: the target is a new base disk */
	LAYER_REPLACE,	 /* it is zeroed */
};

struct layer_copy {
	struct snap_disk *from, *to;
	enum layer_mode mode;
	_Atomic uint64_t *data_bytes; /* grows by the data that is copied; may be NULL */
	struct copier_spares *spares; /* for layer_copy_window(); may be NULL */
	const struct progress *progress;
	const char *what;
};

static inline bool layer_is_copied(enum layer_mode mode, const struct snap_run *run)
{
	return run->kind == SNAP_K_DATA || mode == LAYER_REPLACE || (mode == LAYER_OVERLAY && run->kind == SNAP_K_ZERO);
}

/* Copies all of the layer.  None of these flushes the target. */
int layer_copy_all(const struct layer_copy *copy, struct err *err);
/* Copies @ranges, and removes from it what is done.  What precedes them counts as done in the progress. */
int layer_copy_ranges(const struct layer_copy *copy, struct ranges *ranges, struct err *err);
/* For a caller that divides the work among its own threads: how many of them and how much data suit the target,
 * and the call for one window. */
unsigned layer_threads(const struct layer_copy *copy);
size_t layer_window_bytes(const struct layer_copy *copy);
int layer_copy_window(const struct layer_copy *copy, uint64_t off, uint64_t len, struct err *err);

#endif
