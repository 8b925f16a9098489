/* SPDX-License-Identifier: LGPL-2.1-or-later */
#ifndef LUNETTE_MUTATION_H
#define LUNETTE_MUTATION_H

/*
 * Defects, one at a time, for the simulators (tests/sim) that must find them.  In the libraries the
 * switch is a constant and the code that asks for it is not there.
 */
enum mutation {
	MUT_NONE,
	MUT_NO_REPLAY,                  /* slot freed without a replay */
	MUT_FREE_FIRST,                 /* slot freed before the replay's writes */
	MUT_NO_SELF_FENCE,              /* no lease check, no watchdog */
	MUT_NO_WATCHDOG,                /* the check before submission only */
	MUT_SHORT_LEASE,                /* observers don't wait for what is under way */
	MUT_AGE_COMPLETION,             /* the lease counts from a beat's completion */
	MUT_NO_PREEMPT,                 /* the victim isn't fenced */
	MUT_NO_TAKEOVER_PREEMPT,        /* the dead recoverer isn't fenced */
	MUT_NO_DRAIN,                   /* registered again while old commands are under way */
	MUT_PLAIN_BEAT,                 /* the beat is a plain write */
	MUT_NO_TOKEN,                   /* replay does not look at the lock's token */
	MUT_NO_GEN,                     /* a holder is judged by its slot, not its generation */
	MUT_NO_GIVE_UP,                 /* a host that is never in time lives on */
	MUT_LOST_REPLY,                 /* a command without a reply counts as not executed */
	MUT_NO_REVOKE,                  /* replay ignores revoke records */
	MUT_EARLY_REUSE,                /* a block is used again before its transaction is durable */
	MUT_NO_REPLAY_FLUSH,            /* a journal is replayed that isn't durable yet */
	MUT_NO_CRC,                     /* replay takes a record that was written in part */
	MUT_TAKEOVER_MARK_FIRST,        /* the dead recoverer is fenced after the mark */
	MUT_HOPEFUL,                    /* a command without a reply counts as executed */
	MUT_SHARED_AS_FREE,             /* exclusive beside holders of a shared mode */
	MUT_MODES_MIXED,                /* readers and writers share a lock */
	MUT_OFFER_TO_ALL,               /* any host takes an offered lock */
	MUT_JOIN_UNMARKED,              /* a writer of a shared disk joins an ordinary disk's lock */
	MUT_MARK_DROPPED,               /* a writer that leaves a shared disk erases the mark */
	MUT_MARK_UPGRADED,              /* its last writer takes the lock exclusively */
	MUT_NO_CONTEST,                 /* no second look after joining */
	MUT_DRIFT,                      /* clocks are wrong by ten times what is allowed for */
	/* of the response to array faults (tests/sim/gate.c) */
	MUT_NO_GATE,                    /* a host assumes that the LUN is as it left it */
	MUT_NO_REWRITE,                 /* unflushed writes are not repeated */
	MUT_SOFT_ATS,                   /* a lock is used before it is durable */
	MUT_RETAIN_SHARED,              /* a write under a multi-writer lock is repeated */
	MUT_NO_IDENTITY,                /* the LUN's identifier is not compared */
	MUT_NO_DURABLE_STAMP,           /* any older heartbeat is accepted */
	MUT_NO_REGISTER,                /* a lost key fences the host */
	MUT_NO_RESET,                   /* replay does not wait for a dead host's commands */
	MUT_NO_GRACE,                   /* an outage counts against the leases */
	MUT_NO_RETRY,                   /* a transient error ends the mount */
	/* of the journal's own code (vmfs/md_*.c) */
	MUT_SOFT_LOCKS,                 /* a record is written whose locks aren't durable */
	MUT_SOFT_JOURNAL,               /* sectors are put in place before their record is durable */
	MUT_EARLY_RELEASE,              /* a lock goes before what it guarded is durable in its place */
	MUT_UNMAP_UNLOCKED,             /* a free block is unmapped after its lock was released */
	MUT_UNMAP_EARLY,                /* or before the transaction that freed it is durable */
	/* of lockmgr/driver/mutex.c */
	MUT_NO_MUTEX,                   /* an array's compare-and-write is taken for atomic */
	/* of lockmgr/driver/elect.c */
	MUT_NO_ELECTION,                /* two hosts recover at the same time */
	MUT_COUNT
};
#ifdef MUTATIONS
extern enum mutation mutation;
#define MUTATED(name) (mutation == MUT_##name)
#elif defined(MUTATIONS_FROM_ENV)
/* For whole programs.  tests/sim/seeded_bugs.py builds them, and lists their bugs, which need no entry above. */
#include <stdlib.h>
#include <string.h>
#define MUTATED(name) (strcmp(getenv("LUNETTE_MUTATION") ?: "", #name) == 0)
#else
#define MUTATED(name) false
#endif

#endif
