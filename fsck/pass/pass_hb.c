/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The heartbeat region: every slot, and the journals that slots in use name.  Refuses a volume that
 * a process of this machine has mounted.  Leaves: slots (who is live, for locks), journals (as the
 * slots name them). */
#include <stdlib.h>
#include <string.h>

#include "fsck/ctx.h"
#include "vmfs/ondisk/fmt_journal.h"

static void note_journal(struct fsck_ctx *c, unsigned slot, const struct hb *hb)
{
	if (hb->journal_addr || jnl_is_spare(hb->journal_voff, vmfs_volume_sector(c->vol)))
		c->journals[c->njournals++] = (struct fsck_journal){
			.slot = slot, .addr = hb->journal_addr, .voff = hb->journal_voff,
		};
	else if (hb->journal_voff)
		PROBLEM(c, HB_JOURNAL_OFFSET, FSCK_NO_FD, hb->addr, slot, ULL(hb->journal_voff));
}

static void check_slot(struct fsck_ctx *c, unsigned i, const uint8_t *buf)
{
	uint64_t addr = VMFS_HB_VOFF + (uint64_t)i * c->g.hb_stride;
	char owner[VUUID_TEXT_LEN + 1];
	struct err why = { 0 };
	struct hb hb;

	vmfs_placement_note(&c->placement, buf, addr);
	if (hb_decode(buf, HB_BYTES, addr, &hb, &why)) {
		if (!memcmp(buf, FSCK_MARKER_MAGIC, sizeof(FSCK_MARKER_MAGIC)))
			err_set(&why, ERR_BUSY, "a repair is running or was interrupted; --repair completes it");
		PROBLEM(c, HB_SLOT, FSCK_NO_FD, addr, i, why.msg);
		return;
	}
	c->slots[i] = (struct fsck_slot){
		.known = true, .in_use = hb.in_use, .gen = hb.gen, .owner = hb.owner,
	};
	if (!hb.in_use)
		return;
	c->rep->hosts++;
	vuuid_format(&hb.owner, owner);
	PROBLEM(c, HB_IN_USE, FSCK_NO_FD, addr, i, owner, hb.ip[0] ? hb.ip : "unknown address",
		ULL(hb.gen));
	if (hb.fs_major != c->g.major)
		PROBLEM(c, HB_VERSION, FSCK_NO_FD, addr, i, hb.fs_major, c->g.major);
	if (!vuuid_is_zero(&hb.replay_host))
		PROBLEM(c, HB_MARKED, FSCK_NO_FD, addr, i, ULL(hb.replay_hb));
	note_journal(c, i, &hb);
}

static int refuse_live(struct fsck_ctx *c, struct err *err)
{
	struct lkm_region rg;
	struct lkm_host *hosts = NULL;
	struct lkm_io io;
	int n, r = 0;

	vmfs_volume_lkm_io(c->vol, &io);
	vmfs_volume_lkm_region(c->vol, &c->g, &rg);
	n = lkm_scan(&io, &rg, &hosts, err);
	for (int i = 0; i < n && !r; i++)
		if (hosts[i].kind == LKM_HOST_LOCAL_LIVE || hosts[i].kind == LKM_HOST_SELF)
			r = err_set(err, ERR_BUSY,
				    "the volume is mounted on this machine (heartbeat slot %u): "
				    "unmount it first", hosts[i].slot);
	if (n >= 0)
		mem_free(hosts);
	return n < 0 ? n : r;
}

int fsck_pass_hb(struct fsck_ctx *c, struct err *err)
{
	const struct vmfs_geom *g = &c->g;
	size_t bytes = (size_t)g->hb_slots * g->hb_stride;
	MEM_AUTO uint8_t *region = mem_aligned(4096, bytes);
	int r;

	c->slots = mem_calloc(g->hb_slots, sizeof(*c->slots));
	c->journals = mem_calloc(g->hb_slots, sizeof(*c->journals));
	if (!region || !c->slots || !c->journals)
		return -ENOMEM;
	if (!c->params->force_live) {
		r = refuse_live(c, err);
		if (r)
			return r;
	}
	r = fsck_read(c, VMFS_HB_VOFF, region, bytes, "heartbeat region");
	if (r)
		return r == -EIO ? FSCK_STOP : r;
	for (unsigned i = 0; !r && i < g->hb_slots; i++)
		check_slot(c, i, region + (size_t)i * g->hb_stride);
	return r;
}
