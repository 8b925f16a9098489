#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci
# No --force overwrites an extent of a volume in use, whichever command and name lead to it.
# shellcheck source=tests/system/fuse-lib.sh
. "$(dirname "$0")/../fuse-lib.sh"
# shellcheck source=tests/system/san-lib.sh
. "$(dirname "$0")/../san-lib.sh"
need_fuse
export LUNETTE_SYSROOT=$T/root
DEV=$T/root/dev SYS=$T/root/sys/class/block LEASE=beat_ms=1000,lease_ms=6000
mkdir -p "$DEV" "$T/root/proc" "$T/images"

# lun NAME LAST-DIGIT-OF-THE-ID
lun()
{
	mkdir -p "$SYS/$1/device"
	echo "8 0 1 $1" >>"$T/root/proc/partitions"
	echo COMSTAR >"$SYS/$1/device/model"
	echo "naa.600144f0e8cb470000005053b9b5000$2" >"$SYS/$1/device/wwid"
}

# is_protected REASON DEVICE...
is_protected()
{
	local device

	for device in "${@:2}"; do
		status 3 "$MKFS" --force "$device"
		grep -q "$1" "$T/err" || fail "format of $device: $(cat "$T/err")"
		status 3 "$VMFS" grow --force "$T/other.img" --extent "$device"
		grep -q "$1" "$T/err" || fail "growth onto $device: $(cat "$T/err")"
	done
}

truncate -s 1G "$DEV"/{first,second,copy,boot2} "$T"/images/{first,second}
ln "$DEV/first" "$DEV/path2"
lun first 1
lun path2 1
lun second 2
lun copy 3
status 0 "$MKFS" --size 1G "$T/other.img"
status 0 "$MKFS" "$DEV"/{first,second}
status 0 "$MKFS" "$T"/images/{first,second}
noise 3M >"$T/data"

echo "mounts of this host"
for dir in "$DEV" "$T/images"; do
	status 0 "$VMFS" put "$dir/first" "$T/data" /
	for mode in rw ro; do
		for named in first second; do
			host_mount a "$dir/$named" $mode
			is_protected 'mounted on this host\|the volume is mounted' "$dir"/{first,second}
			[ "$dir" != "$DEV" ] || is_protected 'mounted' "$DEV/path2"
			host_unmount a
		done
	done
	status 0 "$FSCK" "$dir/first"
	"$VMFS" get "$dir/first" /data "$T/read"
	same "$T/data" "$T/read"
	rm "$T/read"
done

echo "the volume that would grow is mounted itself"
host_mount a "$DEV/first" rw
host_mount b "$T/other.img" rw
status 3 "$VMFS" grow --force --control-dir "$T/ctl-b" "$T/other.img" --extent "$DEV/second"
grep -q 'mounted on this host' "$T/err" || fail "$(cat "$T/err")"
host_unmount b
host_unmount a

echo "a mounted clone of the volume that would grow, and the extent that the clone has gained"
cp --sparse=always "$T/other.img" "$T/images/clone"
truncate -s 1G "$T/images/gained"
status 0 "$VMFS" grow "$T/images/clone" --extent "$T/images/gained"
for mode in rw ro; do
	host_mount a "$T/images/clone" $mode
	is_protected 'mounted on this host' "$T"/images/{clone,gained}
	status 3 "$VMFS" grow "$T/other.img" --extent "$T/images/gained"
	grep -q 'mounted on this host' "$T/err" || fail "$(cat "$T/err")"
	host_unmount a
done
status 0 "$FSCK" "$T/images/clone"
rm "$T"/images/{clone,gained}

echo "a writer that is not in the table of mounts under these names"
mkdir "$T/elsewhere"
ln "$T"/images/{first,second} "$T/elsewhere"
host_mount a "$T/elsewhere/first" "rw,$LEASE"
is_protected 'heartbeat slot' "$T"/images/{first,second}

echo "once that host is dead, its extents can be overwritten"
pid=$(host_pid a)
kill -KILL "$pid"
gone "$pid"
host_forget a
status 0 "$VMFS" grow --force "$T/other.img" --extent "$T/images/second"
status 0 "$MKFS" --force "$T/images/first"

echo "an array's copy of an extent, and an empty partition, can be formatted beside a mount"
mkdir "$SYS/first/boot2"
echo 2 >"$SYS/first/boot2/partition"
ln -s first/boot2 "$SYS/boot2"
host_mount a "$DEV/first" rw
cp --sparse=always "$DEV/second" "$DEV/copy"
status 0 "$MKFS" --force "$DEV/copy"
status 0 "$MKFS" "$DEV/boot2"
same "$T/data" "$T/mnt-a/data"
host_unmount a
