#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full
# Checks the models: the protocol must hold in several set-ups, and every seeded bug must be found.
# usage: run-model.sh [quick|all|long]   (default: quick, or $LUNETTE_SPIN)
#   quick  a minute; all  about 20 minutes and 3 GiB; long  the 3-host liveness runs as well
set -euo pipefail

SRC=$(cd "${srcdir:-$(dirname "$0")/../..}" && pwd)
MODEL=$SRC/tests/spin/lock.pml
WHAT=${1:-${LUNETTE_SPIN:-quick}}
command -v spin >/dev/null || { echo "SKIP: no spin"; exit 77; }

T=$(mktemp -d)
trap 'rm -rf "$T"' EXIT
bad=0

SAFE="-DSAFETY -DCOLLAPSE -DMEMLIM=10000"
LIVE="-DCOLLAPSE -DNFAIR=3 -DMEMLIM=12000"

# one TIER NAME ok|bug SPIN-FLAGS COMPILER-FLAGS PAN-FLAGS
one()
{
	local tier=$1 name=$2 want=$3 verdict errors states why d=$T/$2 optimize=-O2

	case $WHAT:$tier in
	quick:quick | all:quick | all:all | long:*) ;;
	*) return 0 ;;
	esac
	# most of these end sooner than the compiler
	[ "$tier" != quick ] || optimize=-O0
	mkdir "$d"
	cd "$d"
	# The flags are lists.  Spin writes C that C23 does not accept.
	# shellcheck disable=SC2086
	if ! spin -a $4 "$MODEL" >spin.out 2>&1 || ! gcc -std=gnu17 $optimize -w -DVECTORSZ=2048 $5 -o pan pan.c; then
		echo "FAIL $name: does not build"
		cat spin.out
		bad=1
		return 0
	fi
	# shellcheck disable=SC2086
	./pan -n $6 -m3000000 >pan.out 2>&1 || true
	errors=$(sed -n 's/.*errors: \([0-9]*\).*/\1/p' pan.out)
	states=$(awk '/states, stored/ { print $1 }' pan.out)
	why=$(grep -m1 '^pan:1:' pan.out | cut -c7-90 || true)
	# a search that was cut short proves nothing
	if grep -qE 'Search not completed|max search depth too small|out of memory' pan.out &&
		[ "$want" = ok ]; then
		why="search not completed"
		errors=${errors:-?}
		verdict=FAIL
	else
		case $want:$errors in
		ok:0) verdict=PASS ;;
		ok:* | bug:0 | bug:) verdict=FAIL ;;
		*) verdict=PASS ;;
		esac
	fi
	[ "$verdict" = PASS ] || bad=1
	echo "$verdict $name: expected $want, errors $errors, states $states $why"
	rm -rf "$d"
}

N0="-DLIVES0=0 -DLIVES1=0"
P="-DMODE_PR"
R="-DN=2 -DALLPAUSE -DLIVES0=0 -DLIVES1=1 -DRESUME"
L2="-DN=2 -DLIVE -DNOCRASH -DHEALTHY=0 -DLIVES0=0 -DLIVES1=1"
RE="-DN=2 -DREUSE $N0"
C="$P -DCHAIN $N0"

one quick pr_norevoke    bug "$P $RE -DBUG_NO_REVOKE" "$SAFE" ""
one quick pr_earlyreuse  bug "$P $RE -DBUG_EARLY_REUSE" "$SAFE" ""
one quick pr_reuse       ok "$P $RE" "$SAFE" ""
one quick t_noselffence  bug "$N0 -DBUG_NO_SELFFENCE" "$SAFE" ""
one quick pr_nopreempt   bug "$P $N0 -DBUG_NO_PREEMPT" "$SAFE" ""
one quick pr_notoken     bug "$P $N0 -DBUG_NO_TOKEN" "$SAFE" ""
one quick pr_markfirst   bug "$C -DBUG_TAKEOVER_MARK_FIRST" "$SAFE" "-E"
one quick live_lostreply bug "$L2 -DBUG_LOST_REPLY" "$LIVE" "-a -f"
one quick live_n2        ok "$L2" "$LIVE -O2" "-a -f"
one all   t_norevoke     bug "-DN=2 -DREUSE -DALLPAUSE -DLIVES0=0 -DLIVES1=1 -DBUG_NO_REVOKE" "$SAFE" ""
one all   t_reuse        ok "-DN=2 -DREUSE -DALLPAUSE -DLIVES0=0 -DLIVES1=0" "$SAFE" ""
one all   pr_reuse_k2    ok "$P -DREUSE -DSTRAYMARK -DN=2 -DK=2 -DLIVES0=1 -DLIVES1=0" "$SAFE" "-E"
one all   t_noreplay     bug "$N0 -DBUG_NO_REPLAY" "$SAFE" ""
one all   t_freefirst    bug "$N0 -DBUG_FREE_FIRST" "$SAFE" ""
one all   t_nowatchdog   bug "$N0 -DBUG_NO_WATCHDOG" "$SAFE" ""
one all   t_shortlease   bug "$N0 -DBUG_SHORT_LEASE" "$SAFE" ""
one all   t_agecompl     bug "$N0 -DBUG_AGE_COMPLETION" "$SAFE" ""
one all   t_notoken      bug "$N0 -DBUG_NO_TOKEN" "$SAFE" ""
one all   pr_noreplay    bug "$P $N0 -DBUG_NO_REPLAY" "$SAFE" ""
one all   pr_freefirst   bug "$P $N0 -DBUG_FREE_FIRST" "$SAFE" ""
one all   pr_notakepre   bug "$P -DSTRAYMARK $N0 -DBUG_NO_TAKEOVER_PREEMPT" "$SAFE" ""
one all   pr_chaintake   bug "$C -DBUG_NO_TAKEOVER_PREEMPT" "$SAFE" "-E"
one all   pr_chain       ok "$C" "$SAFE" "-E"
one all   pr_chain2      ok "$C -DSTRAYS=2" "$SAFE" "-E"
one all   pr_nodrain     bug "$P -DN=2 -DLIVES0=1 -DLIVES1=1 -DBUG_NO_DRAIN" "$SAFE" "-E"
one all   pr_plainbeat   bug "$P -DN=2 $N0 -DBUG_PLAIN_BEAT" "$SAFE" ""
one all   resume_plainbeat bug "$R -DBUG_PLAIN_BEAT" "$SAFE" ""
one all   live_nogen     bug "$L2 -DBUG_NO_GEN" "$LIVE" "-a -f"
one all   live_nogiveup  bug "$L2 -DRESUME -DBUG_NO_GIVEUP" "$LIVE" "-a -f"
one all   pr_n3          ok "$P $N0" "$SAFE" ""
one all   t_n2_rejoin    ok "-DN=2 -DALLPAUSE -DLIVES0=0 -DLIVES1=1" "$SAFE" ""
one all   t_n2_resume    ok "$R" "$SAFE" ""
one all   live_n2_resume ok "$L2 -DRESUME" "$LIVE" "-a -f"
one all   t_n3           ok "$N0" "$SAFE" ""
one all   pr_n2_k2       ok "$P -DSTRAYMARK -DN=2 -DK=2 -DLIVES0=1 -DLIVES1=1" "$SAFE" "-E"
one all   pr_n3_stray    ok "$P -DSTRAYMARK $N0" "$SAFE" ""
one long  live_n3        ok "-DLIVE $N0" "$LIVE" "-a -f"
one long  t_n3_rejoin    ok "-DLIVES0=0 -DLIVES1=1" "$SAFE" ""

MODEL=$SRC/tests/spin/handover.pml
one quick handover       ok "" "$SAFE -DNOREDUCE" "-E"
one quick ho_release     bug "-DBUG_RELEASE" "$SAFE -DNOREDUCE" "-E"
one quick ho_notoken     bug "-DBUG_NO_TOKEN" "$SAFE -DNOREDUCE" "-E"
one all   ho_noreply     bug "-DBUG_NO_REPLY" "$SAFE -DNOREDUCE" "-E"
one all   ho_noflush     bug "-DBUG_NO_FLUSH" "$SAFE -DNOREDUCE" "-E"

MODEL=$SRC/tests/spin/shared_disk.pml
one quick shared_disk    ok "" "$SAFE" "-E"
for bug in JOIN_UNMARKED MARK_DROPPED MARK_UPGRADED HINT_UNMARKS; do
	one quick "shared_${bug,,}" bug "-DBUG_$bug" "$SAFE" "-E"
done

MODEL=$SRC/tests/spin/array.pml
A="-DCACHE -DKEYS -DERRORS -DREMAP -DROLLBACK"
one quick array_retained  ok "$A" "$SAFE" "-E"
one quick array_fua       ok "$A -DFUA" "$SAFE" "-E"
one quick array_lio       ok "$A -DLIO" "$SAFE" "-E"
one quick nogate_cache    bug "-DCACHE -DBUG_NO_GATE" "$SAFE" "-E"
one quick nogate_keys     bug "-DKEYS -DBUG_NO_GATE" "$SAFE" "-E"
one quick nogate_remap    bug "-DREMAP -DBUG_NO_GATE" "$SAFE" "-E"
one quick nogate_rollback bug "-DROLLBACK -DBUG_NO_GATE" "$SAFE" "-E"
one quick soft_ats        bug "-DCACHE -DBUG_SOFT_ATS" "$SAFE" "-E"
one quick no_rewrite      bug "-DCACHE -DBUG_NO_REWRITE" "$SAFE" "-E"
one quick retain_released bug "-DCACHE -DBUG_RETAIN_RELEASED" "$SAFE" "-E"
one quick soft_mark       bug "-DCACHE -DBUG_SOFT_MARK" "$SAFE" "-E"
one quick read_first      bug "-DCACHE -DBUG_READ_FIRST" "$SAFE" "-E"
one quick no_register     bug "-DKEYS -DBUG_NO_REGISTER" "$SAFE" "-E"
one quick no_reserve      bug "-DKEYS -DBUG_NO_RESERVE" "$SAFE" "-E"
one quick no_second_read  bug "-DKEYS -DBUG_NO_SECOND_READ" "$SAFE" "-E"
one quick no_reset        bug "-DLIO -DBUG_NO_RESET" "$SAFE" "-E"
one quick no_identity     bug "-DREMAP -DBUG_NO_IDENTITY" "$SAFE" "-E"
one quick no_stamp        bug "-DROLLBACK -DBUG_NO_STAMP" "$SAFE" "-E"

MODEL=$SRC/tests/spin/outage.pml
one quick outage          ok "" "$SAFE" "-E"
one quick short_grace     bug "-DBUG_SHORT_GRACE" "$SAFE" "-E"
one quick no_gap_grace    bug "-DBUG_NO_GAP_GRACE" "$SAFE" "-E"

MODEL=$SRC/tests/spin/discover.pml
one quick discover        ok "" "$SAFE" "-E"
one quick no_keys         bug "-DBUG_NO_KEYS" "$SAFE" "-E"
one quick no_own_key      bug "-DBUG_NO_OWN_KEY" "$SAFE" "-E"
one quick no_window       bug "-DBUG_NO_WINDOW" "$SAFE" "-E"

MODEL=$SRC/tests/spin/nfs.pml
one quick nfs             ok "" "$SAFE" ""
one quick nfs_witness     bug "-DWITNESS" "$SAFE" ""
for bug in NO_GUARD CTIME_AFTER_ENTRY REUSED_ENTRY SAME_USER RESTORE_AT_ONCE ONE_RESTORE UNLOCK_AT_ONCE \
	RETAKE_AT_ONCE WRITE_AT_ONCE; do
	one quick "nfs_${bug,,}" bug "-DBUG_$bug" "$SAFE" ""
done
exit "$bad"
