/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Copies the parent's data into a delta disk ahead of a guest that writes in order and flushes often, as a database
 * does with its log.  Its next writes are then overwrites, which take two round trips with their flush, not four.
 */
#include "common/checked.h"
#include "common/mem.h"
#include "snapshot/chain/io/disk.h"

#define FEW_PIECES 4u
/* A stream has written this much.  If it does so between two commits, these cost it little. */
#define STREAM_SECTORS ((256u << 10) / VMDK_SECTOR)

static bool continues_stream(struct ext *e, const struct ext_piece *p)
{
	struct ext_run run;

	if (p->n > STREAM_SECTORS || p->sector < STREAM_SECTORS)
		return false;
	for (uint64_t sector = p->sector - STREAM_SECTORS; sector < p->sector; sector += run.n)
		if (e->ops->find(e, sector, p->sector - sector, &run, NULL) || run.kind != EXT_DATA)
			return false;
	return true;
}

/* The number of sectors from @start that no piece has, and that one read gets from the parents. */
static uint64_t sectors_ahead(struct snap_disk *d, const struct ext_piece *pieces, unsigned n, uint64_t start)
{
	uint64_t end = min_u64(round_up(start, MAP_REGION), d->sectors);
	struct hit hit;

	for (unsigned i = 0; i < n; i++)
		if (pieces[i].sector >= start)
			end = min_u64(end, pieces[i].sector);
	if (start >= end || map_find(d, start, end - start, &hit, NULL))
		return 0;
	if (hit.link == d->n - 1 || hit.kind == EXT_PACKED || d->link[hit.link]->salvage)
		return 0;
	return hit.n;
}

void *disk_copy_ahead(struct snap_disk *d, const struct ext_piece *pieces, unsigned n, struct ext_piece *ahead)
{
	struct ext *e = disk_top(d)->ext[0];
	const struct ext_piece *p = pieces;
	uint8_t *data;

	if (!d->watch || d->n < 2 || n > FEW_PIECES)
		return NULL;
	while (p < pieces + n && !continues_stream(e, p))
		p++;
	if (p == pieces + n)
		return NULL;
	ahead->sector = p->sector + p->n;
	ahead->n = round_down(sectors_ahead(d, pieces, n, ahead->sector), e->grain);
	if (!ahead->n)
		return NULL;
	data = mem_buffer(4096, (size_t)ahead->n * VMDK_SECTOR);
	if (!data || disk_read_locked(d, data, ahead->sector, ahead->n, NULL)) {
		mem_free(data);
		return NULL;
	}
	ahead->data = data;
	return data;
}
