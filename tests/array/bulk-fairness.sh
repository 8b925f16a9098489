#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci, long
# S3: a guest's first writes do not wait until a large allocation or removal has ended, on its own host or on another.
# The array's count of lock changes is the clock.
# shellcheck source=tests/system/fuse-lib.sh
. "$(dirname "$0")/../system/fuse-lib.sh"
# shellcheck source=tests/system/san-lib.sh
. "$SRC/tests/system/san-lib.sh"
# shellcheck source=tests/array/array-lib.sh
. "$SRC/tests/array/array-lib.sh"
need_fuse
need jq
DISK_CLIENT=$PWD/tests/torture/storage/disk-client
CLUSTERS=4096 # of 512 MiB; each is locked and released
writes=0

on_host() { "$VMFS" "$2" --control-dir "$T/ctl-$1" "$T/mnt-$1" "${@:3}"; }
lock_changes() { array state | jq '.counts.a.ats // 0'; }

# first_write HOST
first_write()
{
	writes=$((writes + 1))
	equal "$(echo "w $((writes << 20)) 1" | "$DISK_CLIENT" export "$T/socket-$1" | xargs)" "0 0" "answers"
}

# write_during COMMAND...: it runs on host a.  No write may last for half of its lock changes.
write_during()
{
	local host before now=0 longest=0

	array reset_counts
	"$@" &
	while ((now < CLUSTERS * 3 / 2)); do
		for host in a b; do
			before=$now
			first_write $host
			now=$(lock_changes)
			((now - before < CLUSTERS)) || fail "$1: a write on host $host waited for $((now - before)) ATS"
			longest=$((now - before > longest ? now - before : longest))
		done
		kill -0 $! 2>/dev/null || wait $!
		((writes < 2000)) || fail "$1 has made only $now lock changes"
	done
	wait $!
	echo "$1: the longest write lasted for $longest lock changes; $writes writes so far"
}

"$MKFS" --version 6 --size "${CLUSTERS}G" "$IMG" >/dev/null
start_array "$IMG"
for host in a b; do
	host_mount $host "$(array_url $host)" unmap=off
	LUNETTE_CONTROL_DIR=$T/ctl-$host tools/vdisk create --format thin "$T/mnt-$host/$host.vmdk" 100G >/dev/null
	on_host $host export /$host.vmdk --vhost-user "$T/socket-$host"
done
array set latency=0.02
write_during fallocate -l $((CLUSTERS / 2))G "$T/mnt-a/large"
write_during rm "$T/mnt-a/large"
array set latency=0
for host in a b; do
	on_host $host unexport "$T/socket-$host"
	host_unmount $host
done
status 0 "$FSCK" -n "$IMG"
