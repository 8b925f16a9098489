#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci, long
# Two mounts of one LUN, and how a dead one is kept from writing: by persistent reservations, by time with a
# watchdog, and what is refused.
# shellcheck source=tests/system/fuse-lib.sh
. "$(dirname "$0")/../fuse-lib.sh"
# shellcheck source=tests/system/san-lib.sh
. "$(dirname "$0")/../san-lib.sh"
need_fuse
need jq

says()
{
	grep -qF -- "$1" "$2" || fail "no \"$1\" in: $(cat "$2")"
}

fencing() { "$VMFS" info --json --control-dir "$T/ctl-$1" "$URL/$LUN" | jq -r ".fencing.$2"; }

# takes_over: host a does what b was in the way of; a write that b got through in time is there.
takes_over()
{
	until echo two 2>"$T/err" >>"$T/mnt-a/open"; do
		sleep 0.1
	done
	equal "$(cat "$T/mnt-a/open")" "one
two" "what the dead host left"
	says "dead: no heartbeat for" "$T/log-a"
	says "recovered in" "$T/log-a"
}

# ---- persistent reservations ----

truncate -s 1500M "$T/a.img"
start_istgt "$T/a.img"
LUN=0
"$VMFS" format -L san "$URL/0" >"$T/out"
BEATS=beat_ms=200,lease_ms=1500
# the target forgets reservations: not without a word
status 1 "$FUSE" -o "rw,shared,fence=pr" "$URL/0" "$MNT"
says "APTPL" "$T/err"
status 3 "$FUSE" -o "rw,shared" "$URL/0" "$MNT"
says "APTPL" "$T/err"
says "fencing by time is not safe here: there is no watchdog" "$T/err"
status 2 "$FUSE" -o "fence=hope" "$URL/0" "$MNT"
host_mount a "$URL/$LUN" "allow_volatile_pr,$BEATS"
equal "$(fencing a mode)" pr "mode"
equal "$(fencing a watchdog)" none "watchdog"
# who fences otherwise isn't let in, and who can't fence as those who are there
status 3 "$FUSE" -o "rw,shared,fence=time,force_time,control_dir=$T/ctl-a" "$URL/0" "$MNT"
says "fences by mode pr, this host by time" "$T/err"
status 1 "$FUSE" -o "rw,shared,force_time,control_dir=$T/ctl-a" "$URL/0" "$MNT"
says "APTPL" "$T/err"
host_mount b "$URL/$LUN" "allow_volatile_pr,$BEATS"
exec 7>>"$T/mnt-b/open"
echo one >&7
sync "$T/mnt-b/open"
kill -KILL "$(host_pid b)"
takes_over
exec 7>&-
host_forget b

# one that stands still: it's fenced, and writes nothing when it goes on
host_mount b "$URL/$LUN" "allow_volatile_pr,$BEATS"
echo whole >"$T/mnt-b/f"
sync "$T/mnt-b/f"
stop_process "$(host_pid b)"
(trap - ERR; echo stale >"$T/mnt-b/f") 2>"$T/err-b" &
stale=$!
echo new >"$T/mnt-a/f"
sync "$T/mnt-a/f"
equal "$(grep -c 'dead: no heartbeat for' "$T/log-a")" 2 "hosts declared dead"
kill -CONT "$(host_pid b)"
! wait "$stale" || fail "a fenced host's write went well"
! echo stale 2>"$T/err-b" >"$T/mnt-b/f" || fail "a fenced host writes"
equal "$(cat "$T/mnt-a/f")" new "the other's"
host_forget b
host_unmount a
status 0 "$FSCK" -n "$URL/0"

# ---- time ----

truncate -s 1500M "$T/b.img"
start_tgt "$T/b.img"
LUN=1
"$VMFS" format -L san "$URL/1" >"$T/out"
status 3 "$FUSE" -o "rw,shared" "$URL/1" "$MNT"
says "fencing by time is not safe here" "$T/err"
status 3 "$FUSE" -o "rw,shared,fence=time,force_time,lease_ms=9000" "$URL/1" "$MNT"
says "too short" "$T/err"
status 1 "$FUSE" -o "rw,shared,force_time,watchdog=/etc/passwd" "$URL/1" "$MNT"
says "is not a watchdog" "$T/err"
# alone, with no other machine that could take over
"$FUSE" -o "exclusive,pidfile=$T/pid-a" "$URL/1" "$MNT"
equal "$("$VMFS" info --json "$URL/1" | jq -r .fencing.mode)" file "mode"
pid=$(host_pid a)
"$FUSE" -u "$MNT"
gone "$pid"

# machine WATCHDOG HOST: what a watchdog does to the machine that HOST stands for
machine()
{
	local byte

	exec 6<>"$1"
	IFS= read -rN1 byte <&6         # it runs from here on
	while IFS= read -rt 2 -N1 byte <&6; do
		[ "$byte" != V ] || exit 0
	done
	kill -KILL "$(host_pid "$2")"
	echo reset >"$T/reset-$2"
}
mkfifo "$T/wd-a" "$T/wd-b"
machine "$T/wd-a" a &
WD_A=$!
machine "$T/wd-b" b &
WD_B=$!
BEATS=beat_ms=400,lease_ms=16000,watchdog_ms=2000,force_time
host_mount a "$URL/$LUN" "$BEATS,watchdog=$T/wd-a"
host_mount b "$URL/$LUN" "$BEATS,watchdog=$T/wd-b"
equal "$(fencing a mode)" time "mode"
equal "$(fencing a watchdog)" "$T/wd-a" "watchdog"
exec 7>>"$T/mnt-b/open"
echo one >&7
sync "$T/mnt-b/open"
if [ -e "$T/reset-a" ] || [ -e "$T/reset-b" ]; then
	fail "reset"
fi
stop_process "$(host_pid b)"
wait "$WD_B" || true
[ -e "$T/reset-b" ] || fail "a host that stands still is not reset"
takes_over
exec 7>&-
host_forget b
host_unmount a
wait "$WD_A" || fail "the watchdog is not stopped by unmounting"
[ ! -e "$T/reset-a" ] || fail "reset"
status 0 "$FSCK" -n "$URL/1"
