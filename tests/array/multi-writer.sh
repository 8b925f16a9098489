#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci, long
# Hosts write to one disk.  Nothing else can use it meanwhile, and no write is sent after its lease.
# shellcheck source=tests/system/fuse-lib.sh
. "$(dirname "$0")/../system/fuse-lib.sh"
# shellcheck source=tests/system/san-lib.sh
. "$SRC/tests/system/san-lib.sh"
# shellcheck source=tests/array/array-lib.sh
. "$SRC/tests/array/array-lib.sh"
need_fuse
need jq
PATH=$PWD/tools:$PATH
DISK_CLIENT=$PWD/tests/torture/storage/disk-client

join() { host_mount "$1" "$(array_url "$1")" "beat_ms=500,lease_ms=6000,unmap=off${2:-}"; }
on_host() { vmfs "$2" --control-dir "$T/ctl-$1" "$T/mnt-$1" "${@:3}"; }
vdisk_on() { LUNETTE_CONTROL_DIR=$T/ctl-$1 vdisk "${@:2}"; }
# share HOST [SOCKET [DISK]]
share() { on_host "$1" export "/${3:-d}.vmdk" --multi-writer --vhost-user "$T/socket-${2:-$1}"; }
unshare_disk() { on_host "$1" unexport "$T/socket-${2:-$1}"; }
request() { { "$DISK_CLIENT" export "$T/socket-$1" <<<"${*:2}" || true; } | tail -n 1; }
writes() { equal "$(request "$1" w "$2" "$3")" 0 "write of $1"; }
reads() { equal "$(request "$1" r "$2")" "0 $3 $3 $3 $3 $3 $3 $3 $3" "read of $1"; }
content_id() { grep ^CID "$T/mnt-a/d.vmdk"; }

refused()
{
	! "${@:2}" >"$T/out" 2>"$T/err" || fail "${*:2} has succeeded"
	cat "$T/err"
	grep -qE -- "$1" "$T/err" || fail "${*:2}: expected \"$1\" in: $(cat "$T/err")"
}

mkfs.vmfs --size 2G "$IMG" >"$T/out"
start_array "$IMG"
join a
join b
for format in thin zeroedthick; do vdisk_on a create --format $format "$T/mnt-a/$format.vmdk" 4M; done
for disk in d tracked base; do vdisk_on a create --format eagerzeroedthick "$T/mnt-a/$disk.vmdk" 4M; done
vdisk_on a track on "$T/mnt-a/tracked.vmdk"
vdisk_on a snapshot create "$T/mnt-a/base.vmdk"

echo "disks that cannot be shared"
refused 'thin.*vdisk fill inflate' share a a thin
refused 'lazy-zeroed.*vdisk fill eagerzero' share a a zeroedthick
refused 'tracking.*vdisk track off' share a a tracked
refused 'parent of a delta disk' share a a base
refused 'is a delta disk' share a a base-000001
vdisk_on a fill inflate "$T/mnt-a/thin.vmdk"
vdisk_on a fill eagerzero "$T/mnt-a/zeroedthick.vmdk"
vdisk_on a track off "$T/mnt-a/tracked.vmdk"
for disk in thin zeroedthick tracked; do
	share a a $disk
	unshare_disk a
done

echo "an ordinary writer is not joined"
on_host a export /d.vmdk --vhost-user "$T/socket-a"
refused 'without multi-writer sharing' share b
refused 'is exported at' share a second
unshare_disk a

echo "another host overtakes the first writer at each of its steps"
for delay in 0 0.15 0.3 0.45 0.6 0.75 0.9; do
	before=$(content_id)
	array delay host=a ops=read,write,ats by=0.03 count=1000
	share a &
	sleep $delay
	share b
	array heal
	wait $!
	[ "$(content_id)" != "$before" ] || fail "the disk has kept its content ID"
	for host in a b; do unshare_disk $host; done
done

echo "three writers on two hosts"
before=$(content_id)
share a
share b
first=$(content_id)
[ "$first" != "$before" ] || fail "the disk has kept its content ID"
share a second
equal "$(content_id)" "$first" "content ID after a join"
writes a 0 1
writes b 4096 2
reads second 0 1
reads a 4096 2
equal "$(request second z 4096 4096)" 0 zeroing
reads b 4096 0
unshare_disk a second

echo "nothing else can use the disk"
for host in a b; do
	disk=$T/mnt-$host/d.vmdk
	refused 'multi-writer disk' on_host $host export /d.vmdk --vhost-user "$T/socket-other"
	refused 'multi-writer disk' on_host $host disk snapshot /d.vmdk
	refused 'multi-writer disk' on_host $host disk extend /d.vmdk 8M
	unshare_disk $host
	refused 'multi-writer disk on 1 host' on_host $host export /d.vmdk --vhost-user "$T/socket-other"
	refused 'in use|busy' vdisk_on $host extend "$disk" 8M
	refused 'in use|busy' vdisk_on $host clone "$disk" "$T/mnt-$host/copy.vmdk"
	refused 'in use|busy' vdisk_on $host snapshot create "$disk"
	refused 'in use|busy' vdisk_on $host track on "$disk"
	refused 'in use|busy' vdisk_on $host rename "$disk" "$T/mnt-$host/new.vmdk"
	refused 'in use|busy' vdisk_on $host delete "$disk"
	refused busy rm "$T/mnt-$host/d-flat.vmdk"
	share $host
done
equal "$(content_id)" "$first" "content ID after the refusals"

echo "a short restart of the array fails no write"
writes a 8192 3
array restart lose=1 >"$T/out"
writes b 12288 4
reads b 8192 3

echo "a write that waits while the lease ends is never sent"
array outage host=a
array outage host=b
request a w 0 5 >"$T/late" &
late=$!
sleep 5
array heal host=b
writes_again() { [ "$(request b w 0 6)" = 0 ]; }
array_await writes_again
array heal host=a
wait $late
equal "$(<"$T/late")" 5 "error of the late write"
reads a 0 6

echo "a writer dies, and its host returns"
killed a
writes b 0 7
join a
share a
reads a 0 7

echo "the last writer frees the disk"
unshare_disk a
host_unmount a
writes b 0 8
unshare_disk b
vdisk_on b extend "$T/mnt-b/d.vmdk" 8M

echo "a host that changes to write-back mode repeats no write"
array set cache=0
join a ,write_back
vdisk_on b fill eagerzero "$T/mnt-b/d.vmdk"
share a
share b
array set cache=1
writes a 0 9
writes b 0 10
array restart lose=1 >"$T/out"
reads a 0 10
host_unmount b

echo "datastores that cannot have such disks"
refused 'write-back mode; mount it without' share a second
host_unmount a
status 0 "$FSCK" -n "$IMG"
kill "$ARRAY"

rm "$IMG"
mkfs.vmfs --version 6 --size 4G "$IMG" >"$T/out"
ARRAY_BLOCK=4096 start_array "$IMG"
join a
vdisk_on a create --format eagerzeroedthick "$T/mnt-a/d.vmdk" 4M
refused '4 KiB sectors; use one with 512' share a
host_unmount a
kill "$ARRAY"

echo "the ninth host"
for host in {1..9}; do host_mount "$host" "$IMG" unmap=off; done
for host in {1..8}; do share "$host"; done
refused 'on 8 other hosts' share 9
unshare_disk 4
share 9
writes 9 0 11
reads 1 0 11
for host in {1..9}; do host_unmount "$host"; done
