#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full
# A host of the release without the gate and a current one share a datastore, and recover each other.
# shellcheck source=tests/system/fuse-lib.sh
. "$(dirname "$0")/../system/fuse-lib.sh"
# shellcheck source=tests/system/san-lib.sh
. "$SRC/tests/system/san-lib.sh"
# shellcheck source=tests/array/array-lib.sh
. "$SRC/tests/array/array-lib.sh"
need_fuse
need jq
OLD=$("$SRC/scripts/build-release" cbbbaaf)
declare -A TOOLS=([old]=$OLD [new]=$PWD/tools)

join() { FUSE=${TOOLS[$1]}/vmfs-fuse host_mount "$1" "$(array_url "$1")" beat_ms=500,lease_ms=5000; }
store() { dd if="$T/data" of="$T/mnt-$1/$2" bs=1M conv=notrunc,fsync status=none; }

# recovers SURVIVOR VICTIM: the victim is cut off while it has a file open, and then returns.
recovers()
{
	local file=held-by-$2

	noise 3M >"$T/data"
	exec 7<>"$T/mnt-$2/$file"
	store "$2" "$file"
	status 1 store "$1" "$file"
	grep -q busy "$T/err"
	array outage host="$2"
	array_await grep -q "recovered in" "$T/log-$1"
	array heal
	same "$T/data" "$T/mnt-$1/$file"
	noise 3M >"$T/data"
	store "$1" "$file"
	! dd if=/dev/zero count=1 conv=fsync status=none >&7 || fail "the fenced host $2 writes"
	array_is ".registered == [\"$1\"]"
	kill_daemon "$(host_pid "$2")"
	exec 7>&-
	host_forget "$2"
	join "$2"
	same "$T/data" "$T/mnt-$2/$file"
}

for setup in "5 lio=0 fua=1" "6 lio=1 fua=0"; do
	read -r version lio fua <<<"$setup"
	rm -f "$IMG"
	truncate -s 2G "$IMG"
	start_array "$IMG" "$lio" "$fua"
	"$OLD/vmfs" format --version "$version" "$(array_url old)"
	join old
	join new
	mkdir "$T"/mnt-old/old-{1..20} &
	mkdir "$T"/mnt-new/new-{1..20}
	wait $!
	rmdir "$T"/mnt-old/new-{1..20} "$T"/mnt-new/old-{1..20}
	# The old release respects a lock that was downgraded for being idle.
	exec 7<>"$T/mnt-new/idle"
	sleep 6
	status 1 rm "$T/mnt-old/idle"
	echo grown >&7
	[ "$(cat "$T/mnt-old/idle")" = grown ]
	exec 7>&-
	recovers new old
	recovers old new

	# The old release turns APTPL off when it unmounts.  The current one survives the next restart all the same.
	host_unmount old
	array_is '.aptpl | not'
	array restart lose=1 >"$T/out"
	store new last
	array_is '.aptpl and .reserved and .registered == ["new"]'
	host_unmount new
	status 0 "$FSCK" -n "$IMG"
	status 0 "$OLD/vmfs-fsck" -n "$IMG"
	kill "$ARRAY"
done
