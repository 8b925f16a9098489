/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Hosts that a copy of a LUN has from its original. */
#include "lockmgr/driver/private.h"

#include "common/mem.h"

#define BEAT_MS 2000u
#define LEASE_MS 12000u

int lkm_adopt(const struct lkm_io *io, const struct lkm_region *rg, const struct lkm_host *h,
	      struct err *err)
{
	const uint64_t voff = region_slot_voff(rg, h->slot);
	const uint32_t sector = region_sector(rg);
	MEM_AUTO uint8_t *was = mem_aligned(4096, sector), *is = mem_aligned(4096, sector);
	MEM_AUTO uint8_t *found = mem_aligned(4096, sector);
	struct lkm_identity id;
	struct hb hb = h->hb;
	int r = lkm_identity_get(&id, err);

	if (!r && (!was || !is || !found))
		r = err_set(err, ERR_NOMEM, "heartbeat slot");
	if (!r)
		r = io->read(io->ctx, voff, was, sector, err);
	if (r)
		return r;
	if (memcmp(was, h->image, HB_BYTES))
		return err_set(err, ERR_MISCOMPARE, "heartbeat slot %u is in use", h->slot);
	if (!hb.has_ext)
		hb.ext = (struct hb_ext){
			.beat_ms = BEAT_MS, .submit_ms = LEASE_MS * 2 / 3, .lease_ms = LEASE_MS,
		};
	hb.has_ext = true;
	hb.ext.mode = LKM_FENCE_FILE;
	hb.ext.pr_key = 0;
	hb.ext.pid = id.pid;
	hb.ext.pid_start = id.pid_start;
	hb.ext.pid_ns = id.pid_ns;
	memcpy(hb.ext.boot_id, id.boot_id, sizeof(hb.ext.boot_id));
	memcpy(hb.ext.machine_id, id.machine_id, sizeof(hb.ext.machine_id));
	/* whoever was replaying its journal did so on the original */
	memset(&hb.replay_host, 0, sizeof(hb.replay_host));
	hb.replay_hb = hb.replay_gen = 0;
	if (h->kind != LKM_HOST_CORRUPT)
		memcpy(is, was, sector);
	hb_encode(&hb, is);
	return lkm_cas_settled(io, rg, voff, was, is, found, true, err);
}
