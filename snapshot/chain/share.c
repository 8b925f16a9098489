/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Copies that cost nothing: where the filesystem can (XFS, btrfs, NFS 4.2), both files have the same blocks.  And
 * those that the device makes: an array copies between blocks of its units without sending them to us.
 */
#include "snapshot/chain/manage.h"

#include "common/checked.h"

#define SHARE_UNIT 4096u                /* of offsets and lengths; a filesystem of longer blocks refuses */
#define OFFLOAD_MIN ((uint64_t)256 << 10)       /* less is read and written as fast */
#define SHARE_MIN 65536u                /* less is better copied: each piece is an extent of the file */

struct snap_file *share_target(struct snap_disk *to)
{
	const struct link *l = disk_top(to);

	/* only thin ones: others have blocks of their own */
	return l->n == 1 && l->ext[0]->flat && l->desc.thin && !l->ctk && !l->desc.ext[0].offset ?
	       l->ext[0]->file : NULL;
}

uint64_t share_run(struct snap_disk *from, const struct snap_run *run, struct snap_file *to)
{
	uint64_t start, n = round_down(run->len, SHARE_UNIT);
	struct ext *e;

	if (!to->ops->share || !run->has_place || n < SHARE_MIN || run->off % SHARE_UNIT || run->file_off % SHARE_UNIT)
		return 0;
	e = link_ext(from->link[run->link], run->off / VMDK_SECTOR, &start);
	return e->file->ops == to->ops && !to->ops->share(to, run->off, e->file, run->file_off, n) ? n : 0;
}

void offload_begin(struct snap_disk *from)
{
	atomic_store(&from->loose, true);
	snap_disk_keep(from);
}

/* Copy to @off of @to, which has blocks for all of its bytes, or (@thin) for data.  A device can't see zeroes: those
 * that a thick disk was made with would be copied to a thin one. */
static uint64_t offload(struct snap_disk *from, const struct snap_run *run, uint64_t len, struct snap_file *to,
			uint64_t off, bool thin)
{
	struct link *l = from->link[run->link];
	uint64_t start;
	struct ext *e;
	ssize_t n;

	if (!to->ops->copy || !run->has_place || len < OFFLOAD_MIN || (thin && link_is_flat(l) && !l->desc.thin))
		return 0;
	e = link_ext(l, run->off / VMDK_SECTOR, &start);
	if (e->file->ops != to->ops)
		return 0;
	n = to->ops->copy(to, off, e->file, run->file_off, len);
	return n > 0 ? (uint64_t)n : 0;
}

uint64_t offload_run_raw(struct snap_disk *from, const struct snap_run *run, struct snap_file *to)
{
	return offload(from, run, run->len, to, run->off, true);
}

uint64_t offload_run(struct snap_disk *from, const struct snap_run *run, struct snap_disk *to)
{
	const uint64_t sector = run->off / VMDK_SECTOR;
	struct link *top = disk_top(to);
	uint64_t start, n = 0, len;
	struct ext_run at;
	struct ext *e;

	if (!link_is_flat(top))
		return 0;
	e = link_ext(top, sector, &start);
	len = min_u64(run->len, (start + e->sectors - sector) * VMDK_SECTOR);
	if (!e->write || !e->file || !e->file->ops->copy || disk_before_write(to, sector, len / VMDK_SECTOR, NULL) ||
	    e->ops->find(e, sector - start, len / VMDK_SECTOR, &at, NULL) || at.kind != EXT_DATA)
		return 0;
	n = offload(from, run, len, e->file, at.place, top->desc.thin);
	atomic_fetch_add(&to->changes, 1);
	return n;
}
