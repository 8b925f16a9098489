/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Copies the runs of one disk to another.  Small runs are collected, so that their commands are in flight together. */
#ifndef LUNETTE_SNAPSHOT_FOLD_BATCH_H
#define LUNETTE_SNAPSHOT_FOLD_BATCH_H

#include "snapshot/chain/manage.h"

#define FOLD_BATCH_RUNS 64u

struct fold_batch {
	struct snap_disk *from, *to;
	uint8_t *buf; /* FOLD_COPY_BYTES, owned by the caller */
	struct snap_piece piece[FOLD_BATCH_RUNS];
	unsigned n;
	size_t bytes;
};

/* @run is data or zeroes.  It may not be copied before fold_batch_send(). */
int fold_batch_add(struct fold_batch *b, const struct snap_run *run, struct err *err);
int fold_batch_send(struct fold_batch *b, struct err *err);
/* True if @p is all zeroes, and the flat disk @to has no data there: writing it would only allocate or zero blocks. */
bool fold_can_skip(struct snap_disk *to, const struct snap_piece *p);

#endif
