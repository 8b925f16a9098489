#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full
# Writes that are behind meet other hosts, a full datastore, an outage, fencing, an unmount and the daemon's death.
# shellcheck source=tests/system/fuse-lib.sh
. "$(dirname "$0")/../system/fuse-lib.sh"
# shellcheck source=tests/system/san-lib.sh
. "$SRC/tests/system/san-lib.sh"
# shellcheck source=tests/array/array-lib.sh
. "$SRC/tests/array/array-lib.sh"
need_fuse
need jq
A=$T/mnt-a B=$T/mnt-b
PATH=$PWD/tools:$PATH
export LUNETTE_CONTROL_DIR=$T/ctl-a

join() { host_mount "$1" "$(array_url "$1")" "unmap=off,beat_ms=500,lease_ms=${2:-16000}"; }
run() { python3 -B "$SRC/tests/array/streams.py" "$ARRAY_CONTROL" "$T" "$@"; }

rejoin()
{
	host_forget a 2>"$T/err" || true
	join a "$@"
}

check_join()
{
	local writer

	run busy &
	writer=$!
	await test -s "$A/busy"
	join b
	wait $writer
}

# The last part of the source gets one block too few.
check_full()
{
	noise 16M >"$T/data"
	fallocate -l $(($(stat -f -c %f "$B") - 24))M "$B/ballast"
	sync "$B/ballast"
	status 1 dd if=/dev/zero of="$A/full" bs=128k
	grep -q 'error writing.*No space' "$T/err" || fail "$(cat "$T/err")"
	truncate -s -15M "$A/full"
	sync "$A/full"
	status 1 vmfs put "$A" "$T/data" /put
	[ ! -e "$A/put" ] || fail "an incomplete copy has its name"
	free_now "$A/full" "$B/ballast"
}

for version in 5 6; do
	rm -f "$IMG"
	"$MKFS" --version $version --size 4G "$IMG" >"$T/out"
	start_array "$IMG"
	join a
	run scattered
	check_join
	run visible lost overlapping synchronous signalled unlocked scattered busy
	[ $version = 5 ] || run damaged
	run outage unmounted
	rejoin
	run killed
	rejoin 4000
	run fenced
	kill_daemon "$(host_pid a)"
	rejoin
	check_full
	sleep 2 # until host b has announced the free space; the next poll of host a may be 10 seconds away
	run lost
	host_unmount a
	host_unmount b
	status 0 "$FSCK" -n "$IMG"
	kill "$ARRAY"
done
