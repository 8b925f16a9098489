/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * I17 (doc/locking.md 2.5): an observer that reads only some slots still finds every host.  Hosts join, leave and lose
 * their keys between any two of its reads.  Each -DBUG_... removes one rule.
 */
#define SLOTS 3
#define FREE 0
#define LUNETTE 1
#define ESXI 2

byte slot[SLOTS], seen[SLOTS];
bool key[SLOTS], reserved = true;       /* the observer's own key stands for the reservation */
bool owed[SLOTS];                       /* this round must report the slot's state */
byte missed[SLOTS];                     /* rounds that have ended without it */

#define CHANGE(to) slot[_pid] = to; owed[_pid] = false; missed[_pid] = 0

active [SLOTS] proctype host()
{
	do
	:: key[_pid] = !key[_pid]
	:: atomic { slot[_pid] == FREE && key[_pid] -> CHANGE(LUNETTE) }
	:: atomic { slot[_pid] == FREE && !reserved && _pid == 0 -> CHANGE(ESXI) }
	:: atomic { slot[_pid] != FREE -> CHANGE(FREE) }
	:: reserved = !reserved
	od
}

active proctype observer()
{
	bool due[SLOTS];
	byte i, window;

	do
	:: atomic {
		for (i : 0 .. SLOTS - 1) {
			owed[i] = key[i] || seen[i] != FREE || !reserved;
			due[i] = seen[i] != FREE;
#ifndef BUG_NO_KEYS
			due[i] = due[i] || key[i];
#endif
#ifndef BUG_NO_OWN_KEY
			due[i] = due[i] || !reserved;
#endif
#ifndef BUG_NO_WINDOW
			due[i] = due[i] || i == window;
#endif
		}
		window = (window + 1) % SLOTS;
		i = 0
	   }
	   do
	   :: atomic { i < SLOTS ->
		seen[i] = (due[i] -> slot[i] : seen[i]);
		missed[i] = (seen[i] == slot[i] -> 0 : missed[i] + 1);
		assert(missed[i] < (owed[i] -> 1 : SLOTS));
		due[i] = false;
		owed[i] = false;
		i++
	      }
	   :: else -> break
	   od
	od
}
