/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "snapshot/chain/fold_batch.h"

#include "common/checked.h"
#include "common/parallel.h"
#include "snapshot/chain/manage.h"

#define READS_PER_THREAD 4u

static int read_piece(void *batch, size_t i, struct err *err)
{
	const struct fold_batch *b = batch;
	const struct snap_piece *p = &b->piece[i];

	return snap_disk_read(b->from, (void *)(uintptr_t)p->buf, p->len, p->off, err);
}

bool fold_can_skip(struct snap_disk *to, const struct snap_piece *p)
{
	struct snap_run run;

	if (!link_is_flat(disk_top(to)) || !is_zero(p->buf, p->len))
		return false;
	return !snap_disk_map(to, p->off, p->len, &run, NULL) && run.kind != SNAP_K_DATA && run.len == p->len;
}

int fold_batch_send(struct fold_batch *b, struct err *err)
{
	int r = parallel_for(b->n, (size_t)div_up(b->n, READS_PER_THREAD), read_piece, b, err);
	unsigned n = 0;

	for (unsigned i = 0; i < b->n && !r; i++)
		if (!fold_can_skip(b->to, &b->piece[i]))
			b->piece[n++] = b->piece[i];
	if (n)
		r = snap_disk_write_many(b->to, b->piece, n, err);
	b->n = 0;
	b->bytes = 0;
	return r;
}

static void add_piece(struct fold_batch *b, uint64_t off, uint64_t len)
{
	b->piece[b->n++] = (struct snap_piece){ b->buf + b->bytes, (size_t)len, off };
	b->bytes += (size_t)len;
}

int fold_batch_add(struct fold_batch *b, const struct snap_run *run, struct err *err)
{
	/* No piece spans two blocks of VMFS, because one of them may get only zeroes. */
	const uint64_t head = min_u64(run->len, FOLD_COPY_BYTES - run->off % FOLD_COPY_BYTES);
	const unsigned pieces = head < run->len ? 2 : 1;
	int r = 0;

	/* Zeroes need no buffer, and the space that they free is only available earlier. */
	if (run->kind == SNAP_K_ZERO)
		return fold_copy_run(b->from, b->to, run, NULL, err);
	if (b->n + pieces > FOLD_BATCH_RUNS || run->len > FOLD_COPY_BYTES - b->bytes)
		r = fold_batch_send(b, err);
	if (r)
		return r;
	if (run->len > FOLD_COPY_BYTES || head == FOLD_COPY_BYTES)
		return fold_copy_run(b->from, b->to, run, b->buf, err);
	add_piece(b, run->off, head);
	if (head < run->len)
		add_piece(b, run->off + head, run->len - head);
	return 0;
}
