/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The journals that heartbeat slots in use name: that they are where the slot says, and whether
 * anything in them waits to be replayed.  Leaves: journals[].index; those that name nothing are
 * dropped. */
#include <string.h>

#include "fsck/ctx.h"
#include "vmfs/ondisk/fmt_esxi_journal.h"
#include "vmfs/ondisk/fmt_journal.h"

static bool all_zero(const uint8_t *p, size_t n)
{
	for (size_t i = 0; i < n; i++)
		if (p[i])
			return false;
	return true;
}

/* VMFS-3/5: the header of a finished transaction is wiped, ours too (vmfs.md 4.3). */
int fsck_journal_state5(struct fsck_ctx *c, uint64_t voff, bool *idle)
{
	uint8_t head[1024];
	int r = fsck_read(c, voff, head, sizeof(head), "journal");

	*idle = !r && all_zero(head, 0x350);
	return r;
}

/* VMFS-6: ours and what was never used begin with zeroes; ESX's has a header, and a mark in every
 * slot behind it, one per metadata block. */
static bool esx_slots_idle(const uint8_t *p, size_t n, size_t stride)
{
	for (size_t off = 0; off < n; off += stride)
		if (!esxi_slot_finished(p + off))
			return false;
	return true;
}

int fsck_journal_state6(struct fsck_ctx *c, uint64_t voff, bool *idle)
{
	uint64_t bytes = c->g.journal_bytes, off = c->g.md_align;
	MEM_AUTO uint8_t *buf = mem_aligned(4096, FSCK_READ_BYTES);
	int r;

	if (!buf)
		return -ENOMEM;
	*idle = false;
	r = fsck_read(c, voff, buf, c->g.md_align, "journal");
	if (r)
		return r;
	if (!esxi_journal_is_v6(buf)) {
		*idle = all_zero(buf, JNL_HDR_BYTES);
		return 0;
	}
	if (le64_at(buf + 0x204) != voff)
		return 0;
	while (off < bytes) {
		size_t n = (size_t)min_u64(bytes - off, FSCK_READ_BYTES);

		r = fsck_read(c, voff + off, buf, n, "journal");
		if (r || !esx_slots_idle(buf, n, c->g.md_align))
			return r;
		off += n;
	}
	*idle = true;
	return 0;
}

/* Index of the resource that a slot names as its journal. */
static bool find(struct fsck_ctx *c, struct fsck_journal *j)
{
	const struct fsck_res *r = fsck_journals(c);
	struct vmfs_addr a;

	j->index = UINT64_MAX;
	if (!j->addr)                   /* a spare journal is no resource */
		return true;
	if (vmfs_addr_decode(&c->g, j->addr, &a, NULL) || (unsigned)a.type != (unsigned)r->kind ||
	    !r->usable)
		return false;
	if (r->kind == VMFS_RES_FB)
		j->index = a.block;
	else if (a.resource >= r->hdr.r_per_c)
		return false;
	else
		j->index = a.cluster * r->hdr.r_per_c + a.resource;
	return j->index < r->count && fsck_res_voff(c, r, j->index) == j->voff;
}

int fsck_pass_journal(struct fsck_ctx *c, struct err *err)
{
	size_t n = 0;

	(void)err;
	for (size_t i = 0; i < c->njournals; i++) {
		struct fsck_journal j = c->journals[i];
		bool idle = true;
		int r;

		if (!find(c, &j)) {
			PROBLEM(c, HB_JOURNAL, FSCK_NO_FD,
				VMFS_HB_VOFF + (uint64_t)j.slot * c->g.hb_stride, j.slot, j.addr,
				ULL(j.voff), vmfs_res_kind_to_str(fsck_journals(c)->kind));
			continue;
		}
		c->journals[n++] = j;
		r = c->rules->journal_state(c, j.voff, &idle);
		if (r == -ENOMEM)
			return r;
		if (!r && !idle)
			PROBLEM(c, JOURNAL_CONTENT, FSCK_NO_FD, j.voff, j.slot, ULL(j.voff));
	}
	c->njournals = n;
	return 0;
}
