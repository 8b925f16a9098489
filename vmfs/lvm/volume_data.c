/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* I/O that waits for the device's budget.  A write checks the lease after each wait. */
#include "vmfs/lvm/volume_priv.h"

struct transfer {
	struct vmfs_volume *vol;
	uint64_t voff;
	uint8_t *into;	     /* of a read */
	const uint8_t *from; /* of a write; with neither, it writes zeroes */
};

static int transfer_piece(void *ctx, uint64_t skip, uint64_t len, struct err *err)
{
	const struct transfer *t = ctx;

	if (t->into)
		return vmfs_volume_read(t->vol, t->into + skip, (size_t)len, t->voff + skip, err);
	if (t->from)
		return vmfs_volume_write(t->vol, t->from + skip, (size_t)len, t->voff + skip, 0, err);
	return vmfs_volume_zero(t->vol, t->voff + skip, len, err);
}

/* A range that spans extents is charged to the first. */
static int transfer(struct transfer *t, uint64_t len, struct err *err)
{
	struct bio_dev *dev;
	uint64_t off, run;
	const int r = vmfs_volume_map(t->vol, t->voff, len, &dev, &off, &run, err);

	if (r)
		return r;
	if (!t->into && !t->from && !bio_sends_zeroes(dev))
		return transfer_piece(t, 0, len, err);
	return bio_budget_run(dev, len, transfer_piece, t, err);
}

int vmfs_volume_read_data(struct vmfs_volume *vol, void *buf, size_t len, uint64_t voff, struct err *err)
{
	struct transfer t = { .vol = vol, .voff = voff, .into = buf };

	return transfer(&t, len, err);
}

int vmfs_volume_write_data(struct vmfs_volume *vol, const void *buf, uint64_t len, uint64_t voff, struct err *err)
{
	struct transfer t = { .vol = vol, .voff = voff, .from = buf };

	return transfer(&t, len, err);
}
