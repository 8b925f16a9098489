/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "snapshot/chain/fold_batch.h"

#include "common/checked.h"
#include "common/parallel.h"

#define READS_PER_THREAD 4u

static int read_piece(void *batch, size_t i, struct err *err)
{
	const struct fold_batch *b = batch;
	const struct snap_piece *p = &b->piece[i];

	return snap_disk_read(b->from, (void *)(uintptr_t)p->buf, p->len, p->off, err);
}

int fold_batch_send(struct fold_batch *b, struct err *err)
{
	int r = parallel_for(b->n, (size_t)div_up(b->n, READS_PER_THREAD), read_piece, b, err);

	if (!r && b->n)
		r = snap_disk_write_many(b->to, b->piece, b->n, err);
	b->n = 0;
	b->bytes = 0;
	return r;
}

int fold_batch_add(struct fold_batch *b, const struct snap_run *run, struct err *err)
{
	int r = 0;

	/* Zeroes need no buffer, and the space that they free is only available earlier. */
	if (run->kind == SNAP_K_ZERO)
		return fold_copy_run(b->from, b->to, run, NULL, err);
	if (b->n == FOLD_BATCH_RUNS || run->len > FOLD_COPY_BYTES - b->bytes)
		r = fold_batch_send(b, err);
	if (r)
		return r;
	if (run->len >= FOLD_COPY_BYTES)
		return fold_copy_run(b->from, b->to, run, b->buf, err);
	b->piece[b->n++] = (struct snap_piece){ b->buf + b->bytes, (size_t)run->len, run->off };
	b->bytes += (size_t)run->len;
	return 0;
}
