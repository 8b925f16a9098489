/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Fencing on an NFS 3 server by changing the owner of a file.  Host 0 writes the file as a user of its own.  It can
 * lose its connection during any request, and the server may get that request at any later time.  Host 1 uses the
 * file too, and may fence host 0 at any moment.  A change of a directory is a write here.  lock.pml has the lock.
 *
 *   take:   read the file's ctime, enter the file in the host's list, and chown it as root, guarded by that ctime
 *   fence:  chown the list and wait; then, twice, restore the listed owners and wait
 *   after a lost connection or a refused write:
 *           become a new user with new places in the list, wait, take the files, and wait
 *
 * The server checks a request first and executes it later, also a guarded chown.  So a chown that was checked before
 * the first round of a fence can undo that round, and only the second one is final.
 *
 * The model assumes that a wait outlasts the requests that the server has already checked, and one step of the clock
 * for ctimes.  It also assumes that a chown to the present owner changes the ctime.
 *
 * -DBUG_... removes one protection.  -DWITNESS fails at the end of the longest path, to show that it is reached.
 */
#define LOSSES 2
#define USERS (LOSSES + 1)      /* of host 0; each has one connection, with at most one request */
#define ORIGINAL USERS
#define HOST1_USER (USERS + 1)
#define FREE 2

mtype = { ENTER, TAKE, WRITE, RESTORE, DROP };

/* The server */
byte owner = ORIGINAL, lock = FREE;
bool changed_this_tick = true;
byte entries;                   /* of the list of host 0, as bits */
bool list_is_fenced;
mtype request[USERS];
byte checked;                   /* the users whose request will be executed, as bits */
byte valid;                     /* those whose guard is the file's ctime */
bool accepted;                  /* the last reply to the present user */

/* The hosts */
byte user;
bool ctime_is_valid;
byte awaited[2];

/* For the invariants only */
byte oldest_writer;

#define BIT(u) (1 << (u))

#ifdef BUG_REUSED_ENTRY
#define ENTRY(u) 1
#else
#define ENTRY(u) BIT(u)
#endif

#ifdef BUG_SAME_USER
#define MAY_WRITE(u) (owner < USERS)
#else
#define MAY_WRITE(u) (owner == (u))
#endif

#ifdef BUG_NO_GUARD
#define MAY_TAKE(u) true
#else
#define MAY_TAKE(u) (valid & BIT(u))
#endif

#define ALLOWS(u) (request[u] == RESTORE || (request[u] == TAKE && MAY_TAKE(u)) || \
		   (request[u] == WRITE && MAY_WRITE(u)) || \
		   ((request[u] == ENTER || request[u] == DROP) && !list_is_fenced))

/* Changes within one step of the clock leave the same ctime. */
inline chown(to)
{
	owner = to;
	if
	:: !changed_this_tick -> valid = 0; ctime_is_valid = false
	:: else
	fi;
	changed_this_tick = true
}

inline reply(u, result)
{
	if
	:: u == user -> accepted = result
	:: else
	fi;
	request[u] = 0;
	valid = valid & ~BIT(u);
	checked = checked & ~BIT(u);
	awaited[0] = awaited[0] & ~BIT(u);
	awaited[1] = awaited[1] & ~BIT(u)
}

inline execute(u)
{
	if
	:: request[u] == ENTER -> entries = entries | ENTRY(u)
	:: request[u] == DROP -> entries = entries & ~ENTRY(u)
	:: request[u] == RESTORE -> chown(ORIGINAL)
	:: request[u] == TAKE ->
		assert(lock == 0);              /* only a holder owns the file */
		chown(u)
	:: request[u] == WRITE ->
		assert(lock == 0);              /* D5 */
		assert(u >= oldest_writer)      /* it does not replace newer data of the same host */
	fi
}

active [USERS] proctype connection()
{
end:	do
	:: atomic { request[_pid] && !(checked & BIT(_pid)) ->
		if
		:: ALLOWS(_pid) -> checked = checked | BIT(_pid)
		:: else -> reply(_pid, false)
		fi }
	:: atomic { checked & BIT(_pid) -> execute(_pid); reply(_pid, true) }
	od
}

inline wait(h)
{
	awaited[h] = checked;
	changed_this_tick = false;
	awaited[h] == 0
}

inline unlock(h)
{
	atomic {
		if
		:: lock == h -> assert(owner == ORIGINAL); lock = FREE
		:: else
		fi
	}
}

inline call(what)
{
	atomic {
		request[user] = what;
		if
		:: what == TAKE && ctime_is_valid -> valid = valid | BIT(user)
		:: else
		fi
	}
	if
	:: !request[user]
	:: user < LOSSES -> goto lost
	fi
}

inline take()
{
	do
	:: ctime_is_valid = true;
	   call(ENTER);
	   if
	   :: !accepted -> goto stopped
	   :: else
	   fi;
#ifdef BUG_CTIME_AFTER_ENTRY
	   ctime_is_valid = true;
#endif
	   call(TAKE);
	   if
	   :: accepted -> break
	   :: else
	   fi
	od
}

active proctype host0()
{
end_idle:
	atomic { lock == FREE && !list_is_fenced -> lock = 0 }
	take();
holding:
	call(WRITE);
	if
	:: accepted
	:: !accepted && user < LOSSES -> goto lost
	:: !accepted && user == LOSSES -> goto stopped
	fi;
	call(RESTORE);
	call(DROP);
	unlock(0);
	goto end_idle;
lost:
	user++;
#ifndef BUG_RETAKE_AT_ONCE
	wait(0);
#endif
	take();
#ifndef BUG_WRITE_AT_ONCE
	wait(0);
#endif
	oldest_writer = user;
	goto holding;
stopped:
	skip
}

inline restore_listed()
{
	if
	:: is_listed -> atomic { chown(ORIGINAL) }
	:: else
	fi
}

active proctype host1()
{
	bool is_listed;

end:	do
	:: atomic { lock == FREE -> lock = 1; assert(owner == ORIGINAL); chown(HOST1_USER) }
	   atomic { chown(ORIGINAL) }
	   unlock(1)
	:: !list_is_fenced ->
	   list_is_fenced = true;
#ifndef BUG_RESTORE_AT_ONCE
	   wait(1);
#endif
	   is_listed = entries != 0;
	   restore_listed();
	   wait(1);
#ifndef BUG_ONE_RESTORE
	   restore_listed();
#ifndef BUG_UNLOCK_AT_ONCE
	   wait(1);
#endif
#endif
#ifdef WITNESS
	   assert(!(lock == 0 && oldest_writer == LOSSES));
#endif
	   unlock(0)
	od
}

/* A host that has fenced or released the file long ago can restore its owner late. */
active proctype stray()
{
end:	do
	:: atomic { chown(ORIGINAL) }
	od
}
