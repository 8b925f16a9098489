/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * I16 (doc/locking.md 2.9): an observer and another host lose the array and reconnect at different times.
 * One step is a second.  -DBUG_SHORT_GRACE and -DBUG_NO_GAP_GRACE each remove one rule.
 */
#define B 2
#define F 8
#define L 12
#define START 8                 /* of the observer's outage */

init
{
	byte now, returns, other_leaves, other_returns;
	byte own_beat, other_beat, quiet_until;

	select (returns : START + 2 * B .. START + 3 * L);
	select (other_leaves : START - 2 * B .. START + B);
	select (other_returns : returns .. returns + L - 1);
	do
	:: now > other_returns + L -> break
	:: else ->
		now++;
		if
		:: now - other_beat >= B && (now < other_leaves || now >= other_returns) -> other_beat = now
		:: else
		fi;
		if
		:: now - own_beat >= B && (now < START || now >= returns) ->
			if
#ifdef BUG_SHORT_GRACE
			:: now - own_beat >= F -> quiet_until = now + 3 * B
#else
			:: now - own_beat >= F -> quiet_until = now + 2 * L
#endif
#ifndef BUG_NO_GAP_GRACE
			:: now - own_beat >= 2 * B && now - own_beat < F -> quiet_until = now + L
#endif
			:: else
			fi;
			own_beat = now;
			assert(now - other_beat < L || now < quiet_until)
		:: else
		fi
	od
}
