/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Recovering a dead host (locking.md 2.5), as a pure machine: mark and fence (REC_BEGIN); its owner
 * then replays the journal; then the slot is freed (REC_END).  All of it may be repeated.
 */
#ifndef LUNETTE_LOCKMGR_CORE_RECOVER_H
#define LUNETTE_LOCKMGR_CORE_RECOVER_H

#include "lockmgr/core/core_cas.h"

enum rec_op {
	REC_BEGIN,
	REC_CHECK,                      /* is it (still) marked by us? */
	REC_ASSIGN,                     /* replace our mark by that of `recoverer`; -EBUSY if that is another host */
	REC_END,
};
enum rec_state {
	REC_AT_START, REC_AT_PROOF, REC_AT_SLOT, REC_AT_RECOVERER, REC_AT_HARDEN, REC_AT_CAS, REC_AT_KILL,
	REC_AT_KILL_RECOVERER, REC_AT_MARK, REC_AT_PRESENCE, REC_AT_DROP, REC_AT_UNDO,
	REC_AT_PRIOR, REC_AT_KILL_PRIOR,        /* of a mutation */
};

struct recover_core {
	/* request */
	enum rec_op op;
	const struct lkm_region *rg;
	struct core_self self;
	unsigned slot;
	uint64_t gen;                   /* of the victim */
	const uint8_t *image;           /* REC_BEGIN: its slot, as it was seen to stand still */
	/* REC_BEGIN: its process is known to be gone: no need to kill, and nothing is marked unless
	 * its presence byte is free */
	bool gone;
	bool recoverer_gone;            /* known to be dead is also the host which has marked it */
	bool caw_fragile;               /* its last beat may have undone the mark (struct lkm_io) */
	struct core_self recoverer;     /* REC_ASSIGN */
	struct err *err;                /* may be NULL */
	uint8_t *old, *new, *found;     /* sectors */
	/* state */
	enum rec_state state;
	struct hb hb;                   /* `old`, decoded */
	bool presence;
	int why;
	uint64_t prior;
	struct cas_core cas;
};

void recover_init(struct recover_core *c);
/* Result: 0; -EILSEQ: the slot is not what it was, or not marked by us; -EBUSY: its process lives, or
 * another host which may live recovers it; -ESTALE: our lease; other -errno. */
struct core_out recover_step(struct recover_core *c, const struct core_in *in);

#endif
