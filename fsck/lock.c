/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* On-disk locks: what the sector in front of every lockable object must say.  A holder is live, or
 * may be, while its heartbeat slot is in use with the same generation and owner; otherwise its
 * incarnation is finished and the lock means nothing (stale): a host that crashed leaves one on
 * everything that it had touched, and who needs such an object takes it over (locking.md 2.5). */
#include <stdio.h>
#include <string.h>

#include "fsck/ctx.h"

/* Locks of an incarnation that the slot has not had yet, or has with another owner, by incarnation. */
static void add_unborn(struct fsck_ctx *c, uint32_t slot, uint64_t gen, uint64_t voff,
		      const char *what)
{
	struct fsck_unborn *s = c->unborn;

	while (s < c->unborn + c->nunborn && (s->slot != slot || s->gen != gen))
		s++;
	if (s == c->unborn + FSCK_MAX_UNBORN)
		s--;                    /* the last one takes what there is no room for */
	else if (s == c->unborn + c->nunborn)
		c->nunborn++;
	if (!s->count++) {
		*s = (struct fsck_unborn){ .slot = slot, .gen = gen, .count = 1, .voff = voff };
		snprintf(s->what, sizeof(s->what), "%s", what);
	}
}

void fsck_report_unborn(struct fsck_ctx *c)
{
	for (const struct fsck_unborn *s = c->unborn; s < c->unborn + c->nunborn; s++)
		PROBLEM(c, LOCK_UNBORN, FSCK_NO_FD, s->voff, ULL(s->gen), s->slot,
			ULL(c->slots[s->slot].gen), ULL(s->count), s->what, ULL(s->voff));
}

static void check_holder(struct fsck_ctx *c, uint64_t hb_addr, uint64_t hb_gen,
			 const struct vuuid *owner, uint64_t voff, uint32_t fd_addr,
			 const char *what)
{
	const struct vmfs_geom *g = &c->g;
	const struct fsck_slot *s;
	uint64_t rel = hb_addr - VMFS_HB_VOFF;

	if (hb_addr < VMFS_HB_VOFF || rel % g->hb_stride || rel / g->hb_stride >= g->hb_slots) {
		PROBLEM(c, LOCK_HOLDER, fd_addr, voff, what, ULL(voff), ULL(hb_addr));
		return;
	}
	s = &c->slots[rel / g->hb_stride];
	if (!s->known)
		return;                 /* the slot is a problem already */
	if (s->in_use && s->gen == hb_gen && vuuid_equal(&s->owner, owner)) {
		c->rep->locks_held++;
		return;
	}
	c->rep->locks_stale++;
	if (hb_gen < s->gen || (hb_gen == s->gen && !s->in_use))
		return;
	add_unborn(c, (uint32_t)(rel / g->hb_stride), hb_gen, voff, what);
}

static void check_holders(struct fsck_ctx *c, const struct lock_disk *d, uint64_t voff,
			  uint32_t fd_addr, const char *what)
{
	uint32_t mode = le32_get(d->mode), n = le32_get(d->num_holders);

	if (mode == LOCK_EXCLUSIVE) {
		check_holder(c, le64_get(d->hb_addr), le64_get(d->hb_gen), &d->owner, voff,
			     fd_addr, what);
		return;
	}
	for (uint32_t i = 0; i < n && i < LOCK_MAX_HOLDERS; i++)
		check_holder(c, le64_get(d->holders[i].hb_addr), le64_get(d->holders[i].hb_gen),
			     &d->holders[i].owner, voff, fd_addr, what);
}

void fsck_check_lock(struct fsck_ctx *c, const void *buf, uint32_t type, uint64_t voff,
		     uint32_t fd_addr, const char *what)
{
	struct lock_disk d;
	uint32_t mode, n;

	vmfs_placement_note(&c->placement, buf, voff);
	memcpy(&d, buf, sizeof(d));
	mode = le32_get(d.mode);
	n = le32_get(d.num_holders);
	if (le32_get(d.type) != type)
		PROBLEM(c, LOCK_TYPE, fd_addr, voff, what, ULL(voff), le32_get(d.type), type,
			lock_type_to_str(type));
	if (le64_get(d.addr) != voff)
		PROBLEM(c, LOCK_ADDR, fd_addr, voff, what, ULL(voff), ULL(le64_get(d.addr)));
	if (mode > LOCK_MULTI_WRITER) {
		PROBLEM(c, LOCK_MODE, fd_addr, voff, what, ULL(voff), mode);
		return;
	}
	if (mode == LOCK_FREE && (!vuuid_is_zero(&d.owner) || n))
		PROBLEM(c, LOCK_FREE_OWNED, fd_addr, voff, what, ULL(voff), n);
	else if (mode == LOCK_EXCLUSIVE ? n != 0 : mode != LOCK_FREE && (!n || n > LOCK_MAX_HOLDERS))
		PROBLEM(c, LOCK_HOLDERS, fd_addr, voff, what, ULL(voff), n,
			lock_mode_to_str((enum lock_mode)mode));
	if (le32_get(d.gbl_num_holders) || le32_get(d.gbl_brk))
		PROBLEM(c, LOCK_GLOBAL, fd_addr, voff, what, ULL(voff),
			le32_get(d.gbl_num_holders));
	if (mode != LOCK_FREE)
		check_holders(c, &d, voff, fd_addr, what);
}
