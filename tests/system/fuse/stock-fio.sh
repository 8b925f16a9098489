#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci
# fio writes patterns with checksums through the mount and reads them back: at once, and after a remount.
# LUNETTE_STOCK_SCALE=N: files N times as big.
# shellcheck source=tests/system/fuse-lib.sh
. "$(dirname "$0")/../fuse-lib.sh"
need_fuse
command -v fio >/dev/null || skip "no fio"

SCALE=${LUNETTE_STOCK_SCALE:-1}
cat >"$T/job" <<END
[global]
directory=$MNT
verify=crc32c
verify_fatal=1
verify_backlog=0
fallocate=none
randrepeat=0
randseed=20
ioengine=libaio
iodepth=8

[sequential-direct]
rw=write
bs=1M
size=$((16 * SCALE))M
direct=1
fsync=4

[random-direct]
rw=randwrite
bs=4k
size=$((4 * SCALE))M
direct=1
fsync=256

[random-mixed-sizes]
rw=randwrite
bsrange=512-64k
blockalign=512
size=$((8 * SCALE))M
direct=1

[buffered-mixed-sizes]
rw=randwrite
bsrange=512-128k
blockalign=512
size=$((8 * SCALE))M
direct=0
ioengine=psync
fdatasync=64

[buffered-odd-sizes]
rw=write
bs=5000
size=$((800 * SCALE * 5000))
direct=0
ioengine=psync

[mapped]
rw=randwrite
bs=4k
size=$((4 * SCALE))M
ioengine=mmap

[preallocated]
rw=randwrite
bs=64k
size=$((8 * SCALE))M
fallocate=posix
direct=1

[many-small]
rw=write
bs=1k
nrfiles=64
filesize=1k-20k
size=640k
file_service_type=sequential
openfiles=8
ioengine=psync
END

run()
{
	fio --output="$T/fio.log" "$@" "$T/job" || { cat "$T/fio.log"; fail "fio $*"; }
	! grep -q 'verify.*bad\|err=[1-9]' "$T/fio.log" || { cat "$T/fio.log"; fail "fio $*"; }
}

"$MKFS" --size 32G "$IMG" >/dev/null
mount_volume
echo "written, and verified at once"
run
files=$(find "$MNT" -type f | wc -l)
[ "$files" -ge 71 ] || fail "fio made $files files"
"$FUSE" -u "$MNT"

echo "verified after a remount"
mount_volume
run --verify_only
echo "what was damaged is found"
printf 'not what was there' | dd of="$MNT/sequential-direct.0.0" bs=1 seek=$((5 << 20)) conv=notrunc status=none
if fio --output="$T/fio.log" --verify_only --section=sequential-direct "$T/job" 2>/dev/null; then
	fail "fio didn't see a changed byte"
fi
"$FUSE" -u "$MNT"
"$PWD/tools/vmfs-fsck" -n "$IMG" || fail "fsck"
