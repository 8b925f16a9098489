/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Array faults and the gate (doc/locking.md 2.9).  Two hosts each take one lock, write the sector that it guards, and
 * release it.  Host 1 may instead recover host 0 at any moment, so safety does not depend on a lease.
 *
 * Faults:  -DCACHE   a restart loses any unflushed sectors    -DKEYS    a restart loses the keys and the reservation
 *          -DLIO     a preemption aborts nothing              -DERRORS  a command fails
 *          -DREMAP   a copy of the LUN takes its place        -DROLLBACK  the LUN returns to its first state
 * -DFUA selects write-through mode, and -DBUG_... removes one protection.  outage.pml has the timing of reconnects.
 */
#define FAULTS 2

#define LOCK 0                  /* 0, or its holder + 1 */
#define DATA 1                  /* 0, or its writer + 1 */
#define MARK 2                  /* in the slot of host 0 */
#define STAMP(h) (3 + h)
#define SECTORS 5

mtype = { IDENTIFY, SLOT, REGISTER, SLOT_AGAIN, REWRITE, FLUSH, OPEN, STOPPED };

/* The array */
byte cache[SECTORS], medium[SECTORS];
bool key[2] = true, reserved = true, remapped;
bool queued[2];                 /* a write that it has accepted and not executed */

/* The hosts */
mtype gate[2] = OPEN;
bool retained[2], written[2];
bool unbroken[2];               /* no discontinuity since the last ATS */
byte durable_stamp[2];

/* For the invariants only */
bool holds[2], outdated[2], replaying;

#define REGISTERED(h) (key[h] && reserved)
#define ACCEPTS(h) (key[h] || !reserved)
#define MAY_READ(h) (gate[h] == OPEN)
#define MAY_WRITE(h) (gate[h] == OPEN && ACCEPTS(h))
#define MARKED(h) (h == 0 && cache[MARK])

inline store(h, sector, value)
{
	assert(!outdated[h]);                   /* I15 */
	assert(h == 1 || !replaying);           /* I2 */
	cache[sector] = value;
#ifdef FUA
	medium[sector] = value;
#endif
}

inline store_data(h)
{
	assert(holds[h] && !holds[1 - h]);      /* I1 */
	store(h, DATA, h + 1)
}

inline flush(h)
{
	for (i : 0 .. SECTORS - 1) {
		medium[i] = cache[i]
	}
	i = 0;
	retained[h] = false;
	durable_stamp[h] = cache[STAMP(h)]
}

inline discontinuity(h)
{
#ifndef BUG_NO_GATE
	unbroken[h] = false;
	gate[h] = (gate[h] == STOPPED -> STOPPED : IDENTIFY)
#else
	gate[h] = (key[h] -> gate[h] : STOPPED);
	assert(key[h] || MARKED(h))             /* I16 */
#endif
}

/* An ATS that is durable when it returns.  It waits while the sector has neither value. */
inline change(h, sector, from, to)
{
	do
	:: atomic {
		MAY_WRITE(h) && (cache[sector] == from || cache[sector] == to);
		store(h, sector, to);
		unbroken[h] = true
	   }
#if defined(FUA) || defined(BUG_SOFT_ATS)
	   break
#else
	   atomic { MAY_WRITE(h); flush(h) }
	   if
	   :: unbroken[h] -> break
	   :: else
	   fi
#endif
	od
}

inline check_slot(h, next)
{
	if
	:: MARKED(h) -> key[h] = false; gate[h] = STOPPED
#ifndef BUG_NO_STAMP
	:: cache[STAMP(h)] < durable_stamp[h] -> assert(outdated[h]); gate[h] = STOPPED
#endif
	:: else -> gate[h] = next
	fi
}

/* Each step is one command. */
proctype verifier(byte h)
{
	byte i;

	do
	:: atomic {
		gate[h] == IDENTIFY;
#ifdef BUG_NO_IDENTITY
		gate[h] = SLOT
#else
		gate[h] = (remapped -> STOPPED : SLOT)
#endif
	   }
	:: atomic { gate[h] == SLOT; check_slot(h, (REGISTERED(h) -> REWRITE : REGISTER)) }
	:: atomic {
		gate[h] == REGISTER;
#ifndef BUG_NO_REGISTER
		key[h] = true;
#endif
#ifndef BUG_NO_RESERVE
		reserved = true;
#endif
		assert(key[h] || MARKED(h));    /* I16 */
#ifdef BUG_NO_SECOND_READ
		gate[h] = REWRITE
#else
		gate[h] = SLOT_AGAIN
#endif
	   }
	:: atomic { gate[h] == SLOT_AGAIN; check_slot(h, REWRITE) }
	:: atomic {
		gate[h] == REWRITE && ACCEPTS(h);
		if
#ifndef BUG_NO_REWRITE
		:: retained[h] -> store_data(h)
#endif
		:: else
		fi;
		gate[h] = FLUSH
	   }
	:: atomic { gate[h] == FLUSH && ACCEPTS(h); flush(h); gate[h] = OPEN }
	:: atomic { gate[h] == OPEN && !ACCEPTS(h); discontinuity(h) }          /* a reservation conflict */
	od
}

inline recover()
{
	if
	:: change(1, MARK, 0, 1)
	:: atomic { MAY_READ(1); cache[MARK] = 1 }      /* it reads a third host's mark, which is not yet durable */
#ifndef BUG_SOFT_MARK
	   change(1, MARK, 1, 1)
#endif
	fi;
	atomic {
		MAY_WRITE(1) && key[1];
#ifndef LIO
		queued[0] = queued[0] && !key[0];
#endif
		key[0] = false
	}
#ifndef BUG_NO_RESET
	!queued[0];
#endif
	atomic { replaying = true; holds[0] = false }
	/* The sector stands for a journal record here, which must be durable before it is applied. */
#ifdef BUG_READ_FIRST
	atomic { MAY_READ(1); record = cache[DATA] }
	atomic { MAY_WRITE(1); flush(1) }
#else
	atomic { MAY_WRITE(1); flush(1) }
	atomic { MAY_READ(1); record = cache[DATA] }
#endif
	atomic { MAY_WRITE(1); assert(medium[DATA] == record); record = 0 }     /* I11 */
	change(1, LOCK, 1, 2)
}

proctype host(byte h)
{
	byte i, record;

	atomic { MAY_WRITE(h); store(h, STAMP(h), 1) }
	atomic { MAY_WRITE(h); flush(h) }
	if
	:: change(h, LOCK, 0, h + 1)
	:: h == 1 -> recover()
	fi;
	holds[h] = (h == 1 || !replaying);
	do
	:: atomic { MAY_WRITE(h) && !queued[h] && !written[h]; queued[h] = true }
	:: written[h] -> break
	od;
	atomic { MAY_WRITE(h); assert(cache[DATA] == h + 1 && cache[LOCK] == h + 1) }   /* I14 */
#ifndef BUG_RETAIN_RELEASED
	atomic { MAY_WRITE(h); flush(h); assert(medium[DATA] == h + 1) }        /* I12 */
#endif
	holds[h] = false;
	change(h, LOCK, h + 1, 0)
}

inline execute(h)
{
	queued[h];
	queued[h] = false;
	store_data(h);
	written[h] = true;
#ifndef FUA
	retained[h] = true
#endif
}

inline end_sessions()
{
	faults++;
	queued[0] = false;
	queued[1] = false;
	discontinuity(0);
	discontinuity(1)
}

init
{
	byte i, faults;

	atomic { run host(0); run host(1); run verifier(0); run verifier(1) }
	do
	:: atomic { execute(0) }
	:: atomic { execute(1) }
#ifdef CACHE
	:: atomic {
		faults < FAULTS;
		for (i : 0 .. SECTORS - 1) {
			if
			:: cache[i] != medium[i] -> cache[i] = medium[i]
			:: medium[i] = cache[i]
			fi
		}
		i = 0;
		end_sessions()
	   }
#endif
#ifdef KEYS
	:: atomic { faults < FAULTS; key[0] = false; key[1] = false; reserved = false; end_sessions() }
#endif
#ifdef ERRORS
	:: atomic { faults < FAULTS; faults++; queued[0] = false; discontinuity(0) }
	:: atomic { faults < FAULTS; faults++; queued[1] = false; discontinuity(1) }
#endif
#ifdef REMAP
	:: atomic { faults < FAULTS; remapped = true; outdated[0] = true; outdated[1] = true; end_sessions() }
#endif
#ifdef ROLLBACK
	:: atomic {
		faults < FAULTS && durable_stamp[0] && durable_stamp[1];
		for (i : 0 .. SECTORS - 1) {
			cache[i] = 0;
			medium[i] = 0
		}
		i = 0;
		outdated[0] = true;
		outdated[1] = true;
		end_sessions()
	   }
#endif
	od
}
