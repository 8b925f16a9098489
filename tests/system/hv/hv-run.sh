#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full
# A machine created by hv boots from its own disk, fills its data disk, and finds it intact on the next
# boot; while it runs nobody else can run it; it can be stopped from outside.
set -eEuo pipefail
trap 'echo "FAILED: $0: line $LINENO: status $?: $BASH_COMMAND"' ERR

SRC=$(cd "${srcdir:-$(dirname "$0")/../../..}" && pwd)
HV=$PWD/tools/hv
mkdir -p tmp
T=$(mktemp -d "$PWD/tmp/hv-run.XXXXXX")
PID=''

finish()
{
	local rc=$?

	if [ -n "$PID" ]; then
		kill -KILL "$PID" 2>/dev/null
		wait "$PID" 2>/dev/null
	fi
	rm -rf "$T"
	exit "$rc"
}
trap finish EXIT

fail()
{
	local f

	echo "FAILED: $*"
	for f in "$T"/*.log "$T"/console*; do
		[ -f "$f" ] && { echo "--- $f"; tail -n 30 "$f"; }
	done
	exit 1
}

command -v qemu-system-x86_64 >/dev/null || { echo "SKIP: no qemu-system-x86_64"; exit 77; }
"$SRC/scripts/build-guest-image" "$PWD/guest" || exit $?

# Starts the machine, console to $T/console; returns when it runs.
start()
{
	local line

	mkfifo "$T/events"
	"$HV" run --json --accel tcg --serial "file:$T/console" "$@" "$VMX" \
		</dev/null 2>"$T/events" &
	PID=$!
	exec 4<"$T/events"
	rm "$T/events"
	read -r line <&4 || fail "hv run ended at once"
	case $line in
	*'"event":"started"'*'"accel":"tcg"'*) ;;
	*) fail "hv run said: $line" ;;
	esac
}

# Waits for its end; RC and the last event in EVENT.
await_end()
{
	EVENT=$(cat <&4)
	exec 4<&-
	RC=0
	wait "$PID" || RC=$?
	PID=''
}

lines()
{
	tr -d '\r' <"$T/console" | sed -n "s/^LUNETTE-GUEST: $1/\\1/p"
}

state()
{
	"$HV" list "$T" | awk 'NR == 2 { print $2 }'
}

VMX=$("$HV" create guest --dir "$T" --system-image "$PWD/guest/guest.img" --disk 64M:thin \
	--memory 256 --cpus 2)
[ "$VMX" = "$T/guest/guest.vmx" ] || fail "hv create said $VMX"
[ "$(state)" = off ] || fail "hv list says $(state), expected off"

echo "first boot: pvscsi; a second run is refused"
start
rc=0
"$HV" run --serial none "$VMX" >"$T/second.log" 2>&1 || rc=$?
[ "$rc" = 3 ] || fail "a second hv run exited with $rc, expected 3"
[ "$(state)" = on ] || fail "hv list says $(state), expected on"
grep -qx 'cleanShutdown = "FALSE"' "$VMX" || fail "cleanShutdown isn't FALSE"
await_end
[ "$RC" = 0 ] || fail "hv run exited with $RC: $EVENT"
[ -n "$(lines '\(booted .* cpus=2 .*\)')" ] || fail "the guest doesn't see two CPUs"
sum=$(lines 'data ok sha256=\([0-9a-f]\{64\}\) .*')
[ -n "$sum" ] || fail "no checksum on the console"
grep -qx 'cleanShutdown = "TRUE"' "$VMX" || fail "cleanShutdown isn't TRUE"
[ "$(state)" = off ] || fail "hv list says $(state), expected off"
[ ! -e "$VMX.lck" ] || fail "the lock file is left"

echo "what the guest wrote is in the disk's file"
PATH=$PATH:/sbin:/usr/sbin
debugfs -R "dump /payload $T/payload" "$T/guest/guest_1-flat.vmdk" >"$T/debugfs.log" 2>&1
[ "$(sha256sum <"$T/payload")" = "$sum  -" ] || fail "payload differs from $sum"

echo "second boot: virtio; the former data are there"
start --disk-bus virtio
await_end
[ "$RC" = 0 ] || fail "hv run exited with $RC: $EVENT"
[ "$(lines 'former data ok sha256=\([0-9a-f]*\).*')" = "$sum" ] || fail "former data aren't $sum"

echo "stopped from outside"
start
kill -TERM "$PID"
kill -INT "$PID"
await_end
[ "$RC" = 1 ] || fail "a stopped hv run exited with $RC: $EVENT"
case $EVENT in
*'"how":"ended from outside"'*) ;;
*) fail "hv run said: $EVENT" ;;
esac
grep -qx 'cleanShutdown = "FALSE"' "$VMX" || fail "cleanShutdown isn't FALSE"
echo "all as expected"
