/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * The marked lock of a multi-writer disk (doc/locking.md 2.4).  Each host reads the lock, and changes it by an ATS,
 * which fails if another change came first.  Hosts use the file as an ordinary disk or a shared one, leave hints, offer
 * the lock, and crash.  lock.pml covers the fencing that makes a holder stale, and commands with unknown outcomes.
 *
 * Seeded bugs: BUG_JOIN_UNMARKED, BUG_MARK_DROPPED, BUG_MARK_UPGRADED, BUG_HINT_UNMARKS.
 */
#define N 3
#define ME (1 << id)

mtype = { FREE, EXCLUSIVE, MULTI, PLAIN, MARKED, OFFERED, IDLE, OWNER, ORDINARY, SHARED };

mtype mode = FREE, serial = PLAIN;
byte holders, recipient, dead;
byte current;		/* the hosts whose last read is still what the sector has */
mtype use[N] = IDLE;	/* OWNER may change metadata; ORDINARY and SHARED write data under a multi-writer lock */

#define LIVE (holders & ~dead)
#define USES(u) (use[0] == u || use[1] == u || use[2] == u)
#define ALONE(i) (use[(i + 1) % N] == IDLE && use[(i + 2) % N] == IDLE)

inline change(m, s, h, u)
{
	mode = m; serial = s; holders = h; use[id] = u; current = 0;
	assert(use[id] != OWNER && use[id] != ORDINARY || ALONE(id));
	assert(!USES(SHARED) || (mode == MULTI && serial == MARKED && !USES(OWNER) && !USES(ORDINARY)))
}

proctype host(byte id)
{
	do
	:: atomic { !(current & ME) -> current = current | ME }
	:: atomic { current & ME && use[id] == IDLE && (!LIVE || (serial == OFFERED && (recipient == id || holders == ME))) ->
		change(EXCLUSIVE, PLAIN, ME, OWNER) }
#ifdef BUG_JOIN_UNMARKED
	:: atomic { current & ME && use[id] == IDLE && mode == MULTI ->
#else
	:: atomic { current & ME && use[id] == IDLE && mode == MULTI && serial == MARKED ->
#endif
		change(MULTI, MARKED, LIVE | ME, SHARED) }
	:: atomic { current & ME && use[id] == OWNER -> change(MULTI, PLAIN, ME, ORDINARY) }
	:: atomic { current & ME && use[id] == OWNER -> change(MULTI, MARKED, ME, SHARED) }
	:: atomic { current & ME && use[id] == ORDINARY && LIVE == ME -> change(EXCLUSIVE, PLAIN, ME, OWNER) }
#ifdef BUG_MARK_UPGRADED
	/* Its guests go on writing. */
	:: atomic { current & ME && use[id] == SHARED && LIVE == ME -> change(EXCLUSIVE, PLAIN, ME, SHARED) }
#endif
	:: atomic { current & ME && use[id] != IDLE && holders == ME -> change(FREE, PLAIN, 0, IDLE) }
	:: atomic { current & ME && use[id] != IDLE && holders == ME ->
		recipient = (id + 1) % N; change(MULTI, OFFERED, ME, IDLE) }
	:: atomic { current & ME && use[id] != IDLE && holders != ME ->
#ifdef BUG_MARK_DROPPED
		change(MULTI, PLAIN, holders & ~ME, IDLE) }
#else
		change(MULTI, serial, holders & ~ME, IDLE) }
#endif
	:: atomic { current & ME && use[id] == IDLE && mode != FREE ->
#ifdef BUG_HINT_UNMARKS
		change(mode, PLAIN, holders, IDLE) }
#else
		change(mode, serial, holders, IDLE) }
#endif
	:: atomic { use[id] = IDLE; dead = dead | ME; break }
	od
}

init
{
	atomic { run host(0); run host(1); run host(2) }
}
