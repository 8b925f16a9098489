#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci
# Counts the commands that I/O to an existing file costs.
# shellcheck source=tests/system/fuse-lib.sh
. "$(dirname "$0")/../system/fuse-lib.sh"
# shellcheck source=tests/system/san-lib.sh
. "$SRC/tests/system/san-lib.sh"
# shellcheck source=tests/array/array-lib.sh
. "$SRC/tests/array/array-lib.sh"
need_fuse
need jq
A=$T/mnt-a B=$T/mnt-b

sent() { array_is ".counts.a | $1" || fail "not $1: $(array state | jq -c .counts.a)"; }

# check_flushes CONDITION MOUNT_OPTION SETTING...: for 50 synchronous overwrites.
check_flushes()
{
	start_array "$IMG" "${@:3}"
	host_mount a "$(array_url a)" "$2"
	array reset_counts
	dd if="$T/data" of="$A/data" bs=4k count=50 conv=notrunc oflag=dsync status=none
	sent ".flush $1"
	host_unmount a
	kill "$ARRAY"
}

# sees_change MOUNT FILE: a reader on host a is stopped in the middle of data that was read ahead.
sees_change()
{
	{
		dd bs=4k count=40 status=none >"$T/out"
		printf changed | dd of="$1/$2" bs=4k seek=40 conv=notrunc status=none
		equal "$(head -c 7)" changed
	} <"$A/$2"
}

check_sequential_reads()
{
	start_array "$IMG"
	host_mount a "$(array_url a)" rw
	host_mount b "$(array_url b)" rw
	cp "$T/data" "$A/new"
	for name in data new; do
		array reset_counts
		dd if="$A/$name" bs=4k status=none | cmp - "$T/data"
		sent '.read < 500' # for 2,048 requests
	done
	sees_change "$B" data
	sees_change "$A" new
	host_unmount b
	host_unmount a
	kill "$ARRAY"
}

"$MKFS" --size 2G "$IMG" >"$T/out"
noise 8M >"$T/data"
"$VMFS" put "$IMG" "$T/data" /data
check_flushes '< 5' rw cache=1 fua=1
check_flushes '< 5' rw cache=0
check_flushes '>= 50' rw cache=1 fua=0
check_flushes '>= 50' write_back cache=1 fua=1
check_sequential_reads
status 0 "$FSCK" -n "$IMG"
