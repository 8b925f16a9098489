/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * The observer (locking.md 2.5), as a pure machine: reads the slots once per beat, and knows of each
 * since when, on our own clock, its image has not changed.
 *
 * Dead: a later sample is byte-identical, and from the end of the read that first saw the image to
 * the begin of this sample's it is at least the victim's own lease.  Failed reads prove nothing and
 * restart nothing.  After a gap in our own sampling nobody is dead until the others have had two
 * beats' time to show themselves.
 */
#ifndef LUNETTE_LOCKMGR_CORE_OBSERVE_H
#define LUNETTE_LOCKMGR_CORE_OBSERVE_H

#include "lockmgr/core/core_beat.h"

struct obs_slot {
	uint8_t image[HB_BYTES];
	bool sampled;                   /* `image` has been read */
	bool due;                       /* a partial round reads it */
	enum lkm_view view;
	bool take_over;                 /* marked, by a recoverer that is over or by ourselves */
	uint64_t seen_ns;               /* end of the read that first saw this image */
	uint64_t last_ns;               /* begin of the last read that did */
	uint64_t recovery_ns;           /* it was fresh when another host was being recovered; 0: no */
	/* of the image */
	bool in_use, marked, has_key;
	uint64_t gen, lease_ns;
	struct core_self recoverer;
};

struct observe_core {
	/* request */
	const struct lkm_region *rg;
	struct core_self self;
	uint64_t period_ns;
	struct obs_slot *slots;         /* region's number of them */
	uint8_t *buf;                   /* of `chunk` slots, with their stride */
	uint32_t chunk;
	uint32_t window;                /* slots that a partial round reads in rotation; 0: no partial rounds */
	/* state */
	bool reading;
	uint32_t next;                  /* first slot of the next read */
	uint32_t count;                 /* slots of that read */
	bool partial;                   /* this round reads only the slots that are due */
	bool calm;                      /* the last round was prompt, and found only free slots and live hosts */
	uint32_t window_at;
	uint64_t due_ns, round_ns, quiet_until_ns;
	uint64_t rounds, failed;
	uint64_t resumed_ns, gap_ended_ns;      /* see observe_own_beat() */
	bool recovery_seen;             /* in this round */
};

void observe_init(struct observe_core *c, uint64_t now_ns);
/* Call it before each step.  An outage of this host's heartbeats may be the array's, so the others get new leases. */
void observe_own_beat(struct observe_core *c, const struct beat_core *beat, uint64_t now_ns);
/* True if the next step begins a round that observe_keys() can shorten. */
bool observe_wants_keys(const struct observe_core *c, uint64_t now_ns);
/* The LUN's reservation keys.  Only their hosts can take a slot, and each key names that slot. */
void observe_keys(struct observe_core *c, const uint64_t *keys, size_t n);
/* CORE_WAIT until the next round is due (verdicts are fresh then), or CORE_READ. */
struct core_out observe_step(struct observe_core *c, const struct core_in *in);
/* The next slot from @from on whose host is dead and which is ours to recover, whether that has begun
 * or not; UINT32_MAX: none. */
uint32_t observe_dead(const struct observe_core *c, uint32_t from);

#endif
