/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * One operation on an on-disk lock (locking.md 2.4), as a pure machine.  Every change is a compare-
 * and-write of the whole sector from exactly what was read; all but the `want` hint make the token
 * grow, so an image never comes back and a command that lands late finds nothing to match.
 *
 * Without contention: one read, one compare-and-write.
 */
#ifndef LUNETTE_LOCKMGR_CORE_LOCK_H
#define LUNETTE_LOCKMGR_CORE_LOCK_H

#include "lockmgr/core/core_cas.h"

enum lock_op {
	LOCK_OP_ACQUIRE,                /* in `mode` */
	LOCK_OP_RELEASE,                /* what is held with `token` */
	LOCK_OP_UPGRADE,                /* sole holder of a shared mode, or of a claim: to exclusive */
	LOCK_OP_DOWNGRADE,              /* exclusive, to the shared `mode` */
	LOCK_OP_SETTLE,                 /* give back what an operation left whose outcome is unknown */
	LOCK_OP_WANT,                   /* hint to its owner that somebody waits */
	LOCK_OP_LOOK,                   /* is there such a hint?  `wanted` */
};
enum lock_state { LOCK_AT_START, LOCK_AT_SECTOR, LOCK_AT_HOLDER, LOCK_AT_GIVE_BACK, LOCK_AT_CAS };

/* The hint, in the tail of a lock's sector.  It holds while the lock's token is the one that it
 * names, and goes with the next change of the lock. */
#define LOCK_WANT_OFF 0x1F0u
#define LOCK_WANT_MAGIC 0x544E4157u     /* "WANT" on disk */
struct lock_want_disk {
	le32 magic;                     /* 0x00 LOCK_WANT_MAGIC, else no hint */
	le32 slot;                      /* 0x04 index of a waiter's slot */
	le64 token;                     /* 0x08 of the lock that is wanted */
};
_Static_assert(sizeof(struct lock_want_disk) == LOCK_BYTES - LOCK_WANT_OFF, "want size");

#define LOCK_CORE_SECTORS 4

struct lock_core {
	/* request */
	enum lock_op op;
	uint64_t voff;
	uint32_t type;
	enum lock_mode mode;
	bool fua;
	uint64_t token;
	uint64_t serial;                /* of this lock write */
	const void *seen;               /* its sector as it was last seen, NULL if it has to be read */
	bool gone;                      /* release: its object was removed; acquire: even then, for a new one */
	struct lkm_recipient offer_to;  /* release: see lkm_offer(); hb_addr 0: the lock becomes free */
	bool orphan;                    /* an earlier operation of ours here ended unknown */
	struct core_self self;
	const struct lkm_region *rg;
	/* is the incarnation finished though its slot does not say so yet?  May be NULL */
	bool (*replayed)(void *ctx, uint64_t hb_addr, uint64_t hb_gen);
	void *ctx;
	struct err *err;                /* may be NULL */
	/* state */
	enum lock_state state;
	bool marks;                     /* `mode` was LOCK_SHARED_DISK */
	uint8_t *old, *new, *spare, *found;
	struct cas_core cas;
	struct lock_rec rec, next;      /* `old`, decoded; what shall be */
	unsigned unjudged;              /* holders left to judge */
	bool guessed;                   /* `old` came from `seen` */
	int races, failures;
	uint64_t sent_token;            /* of a change of ours that was sent; 0 none */
	/* result */
	uint64_t new_token;
	bool in_doubt;                  /* failed, and the sector may have become or stayed ours */
	bool not_ours;                  /* it was seen that nothing here is ours */
	bool settled_orphan;            /* the earlier operation has left nothing any more */
	bool broke;                     /* holders that are finished were removed */
	bool wanted;
};

/* The request is filled in; @sectors: LOCK_CORE_SECTORS of the region's. */
void lock_core_init(struct lock_core *c, void *sectors);
/*
 * Result: 0; -EBUSY held by others (LOCK_HELD); -ESTALE the lease is lost, or (release) not ours, or (acquire) its
 * object was removed (ERR_STALE);
 * -ETIMEDOUT: unknown; other -errno.  With `in_doubt` the next operation here is told (`orphan`).
 */
struct core_out lock_step(struct lock_core *c, const struct core_in *in);

/* Judge a holder from the sector of its slot.  1 finished, 0 not, -errno. */
int lock_judge_holder(const void *slot, uint64_t hb_addr, uint64_t hb_gen,
		      const struct vuuid *owner, struct err *err);

#endif
