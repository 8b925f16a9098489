/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * The write log (doc/format/write-log.md) for one block.  A guest writes and flushes, its daemon dies and returns, and
 * another host may use the disk in between.  Each BUG leaves out one rule.
 */
#ifndef BUG
#define BUG 0
#endif
#define FOREIGN 9

mtype = { FREE, OURS, STALE, THEIRS };
mtype lock = OURS;
byte token, disk, logged, acked, deaths;
bool lost, stored;

active proctype daemon()
{
	byte seen;

serve:
	do
	:: atomic { acked < 3 && !logged -> acked++; logged = acked; stored = false }
	:: atomic { acked < 3 && (!logged || BUG == 1) -> acked++; disk = acked }	/* an overwrite */
	:: atomic { logged -> disk = logged; stored = true }
	:: atomic { logged && (stored || BUG == 2) -> logged = 0 }
	:: atomic { !logged -> assert(disk == acked || disk == FOREIGN) }		/* a read or flush */
	:: atomic { deaths < 2 -> deaths++; lock = STALE; break }
	od;

	atomic { seen = token; lost = logged && lock != STALE && BUG != 3 }
	atomic { lock != THEIRS -> lock = OURS; token++ }
	lost = lost || (logged && token - seen > 2 && BUG != 4);
	if
	:: lost -> logged = 0
	:: else -> assert(!logged || disk != FOREIGN); disk = (disk == FOREIGN -> acked : disk); stored = false
	fi;
	if
	:: !lost || BUG == 5 -> goto serve
	:: else
	fi
}

active proctype other_host()
{
end:	atomic { lock == STALE -> lock = THEIRS; token++ }
	if
	:: disk = FOREIGN
	:: skip
	fi;
	atomic { lock = FREE; token++ }
}
