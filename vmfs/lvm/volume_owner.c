/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Connects the gates of the volume's devices (struct bio_owner) to the host's heartbeat and locks. */
#include "vmfs/lvm/volume_priv.h"

struct slot_read {
	struct vmfs_volume *vol;
	struct bio_dev *unverified;
};

static int read_slot(void *ctx, uint64_t voff, void *buf, size_t len, struct err *err)
{
	const struct slot_read *rd = ctx;
	struct bio_dev *dev;
	uint64_t off, run;
	const int r = vmfs_volume_map(rd->vol, voff, len, &dev, &off, &run, err);

	if (r)
		return r;
	if (dev == rd->unverified)
		return bio_pread_unverified(dev, buf, len, off, err);
	return bio_pread(dev, buf, len, off, err);
}

static int verify_slot(void *ctx, struct bio_dev *dev, struct err *err)
{
	struct slot_read rd = { ctx, dev };

	return lkm_verify_slot(rd.vol->host, read_slot, &rd, err);
}

static int verify_locks(void *ctx, struct bio_dev *dev, struct err *err)
{
	struct vmfs_volume *vol = ctx;

	return vol->verify_locks ? vol->verify_locks(vol->verify_ctx, vol->host, dev, err) : 0;
}

static void heartbeat_durable(void *ctx, const void *image)
{
	const struct vmfs_volume *vol = ctx;

	lkm_heartbeat_durable(vol->host, image);
}

static void end_write(void *ctx)
{
	struct vmfs_volume *vol = ctx;

	__atomic_fetch_sub(&vol->writing, 1, __ATOMIC_SEQ_CST);
}

/* Counted before the lease is checked, as every write is: see vmfs_volume_writing(). */
static bool begin_write(void *ctx)
{
	struct vmfs_volume *vol = ctx;

	__atomic_fetch_add(&vol->writing, 1, __ATOMIC_SEQ_CST);
	if (lkm_lease_ok(vol->host))
		return true;
	end_write(vol);
	return false;
}

static void failed(void *ctx, int result)
{
	const struct vmfs_volume *vol = ctx;

	if (result == -ENODEV)
		lkm_end(vol->host, LKM_GONE, "its device is gone");
	else
		lkm_end(vol->host, LKM_FENCED, "our reservation key was taken away by another host");
}

bool volume_own_device(struct vmfs_volume *vol, struct bio_dev *dev)
{
	struct bio_owner owner = {
		.ctx = vol,
		.verify_slot = verify_slot,
		.verify_locks = verify_locks,
		.heartbeat_durable = heartbeat_durable,
		.failed = failed,
		.begin_write = begin_write,
		.end_write = end_write,
	};
	struct bio_dev *slot_dev;
	uint64_t off, run;

	if (!vol->host)
		return false;
	if (!vmfs_volume_map(vol, lkm_slot_voff(vol->host), vol->sector, &slot_dev, &off, &run, NULL) &&
	    slot_dev == dev)
		owner.heartbeat_off = off;
	return bio_set_owner(dev, &owner) && owner.heartbeat_off;
}

bool volume_attach_host(void *ctx, struct lkm *host)
{
	struct vmfs_volume *vol = ctx;
	bool reports_heartbeats = false;

	for (int i = 0; i < vmfs_volume_ndevs(vol); i++)
		bio_set_owner(vol->devs[i].dev, NULL);
	vol->host = host;
	for (int i = 0; i < vmfs_volume_ndevs(vol); i++)
		reports_heartbeats |= volume_own_device(vol, vol->devs[i].dev);
	return reports_heartbeats;
}

void vmfs_volume_set_verifier(struct vmfs_volume *vol, vmfs_verify_fn *verify_locks_of, void *ctx)
{
	vol->verify_locks = verify_locks_of;
	vol->verify_ctx = ctx;
}

uint64_t vmfs_volume_failing_since(const struct vmfs_volume *vol)
{
	uint64_t since = 0;

	for (int i = 0; i < vmfs_volume_ndevs(vol) && !since; i++)
		since = bio_failing_since(vol->devs[i].dev);
	return since;
}

bool vmfs_volume_has_cache(const struct vmfs_volume *vol, enum bio_cache mode)
{
	for (int i = 0; i < vmfs_volume_ndevs(vol); i++)
		if (bio_info(vol->devs[i].dev)->write_cache == mode)
			return true;
	return false;
}
