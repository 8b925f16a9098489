#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci
# What we format, as others see it.  Oracles: Debian's vmfs-tools (fsck.vmfs, debugvmfs) and vmfs6-tools
# (debugvmfs6), blkid, and sfdisk for partition tables; reader.py counts what is used.
set -euo pipefail

FSCK=/usr/sbin/fsck.vmfs DEBUG=/usr/sbin/debugvmfs DEBUG6=/usr/sbin/debugvmfs6
SRC=$(cd "${srcdir:-$(dirname "$0")/../..}" && pwd)
MKIMG=$PWD/tests/interop/mkimg
for p in "$FSCK" "$DEBUG" "$(command -v blkid || echo blkid)" "$(command -v sfdisk || echo sfdisk)"; do
	[ -x "$p" ] || { echo "skipped: no $p (vmfs-tools, util-linux, fdisk)"; exit 77; }
done

# Sparse files of 64 TiB: tmpfs has room for them, ext4 doesn't.
DIR=${TMPDIR:-/tmp}
[ -d /dev/shm ] && [ -w /dev/shm ] && DIR=/dev/shm
DIR=$(mktemp -d "$DIR/lunette-format.XXXXXX")
trap 'rm -rf "$DIR"' EXIT
IMG=$DIR/img

fail()
{
	echo "FAIL: $*"
	exit 1
}

# expect WHAT TEXT PATTERN: a line of TEXT matches
expect()
{
	grep -qE "$3" <<<"$2" || fail "$1: no line /$3/ in:"$'\n'"$2"
}

field()
{
	sed -n "s/.*$1=\([^ ]*\).*/\1/p" <<<"$made"
}

check_volume()
{
	local out used blocks

	blocks=$(field blocks) used=$(field metadata)
	out=$("$FSCK" "$IMG")
	expect "$1: fsck.vmfs" "$out" "File Blocks    : $used$"
	expect "$1: fsck.vmfs" "$out" 'Inodes         : 8$'
	for what in 'Unallocated blocks' 'Lost blocks       ' 'Undefined inodes  ' \
		'Orphaned inodes   ' 'Directory errors  '; do
		expect "$1: fsck.vmfs" "$out" "^$what : 0$"
	done
	expect "$1: bitmaps" "$("$DEBUG" "$IMG" check_vol_bitmaps)" '^Total errors: 0$'
	out=$("$DEBUG" "$IMG" df)
	expect "$1: df" "$out" "^Total blocks     : $blocks$"
	expect "$1: df" "$out" "^Allocated blocks : $used$"
	out=$("$DEBUG" "$IMG" ls -l /)
	expect "$1: ls" "$out" '^drwxr-xr-t 3 +root +root +1260 .* \.$'
	for f in .fbb.sf .fdc.sf .pbc.sf .sbc.sf .pb2.sf; do
		expect "$1: ls" "$out" "^-r-------- 1 .* ${f//./\\.}$"
	done
	expect "$1: ls" "$out" '^-r-------- 1 +root +root +4194304 .* \.vh\.sf$'
}

# blkid must say what it says of ESX's volumes: type, version, volume and device UUID.  $1: what, $2: where
# it begins, $3: version (5)
check_blkid()
{
	local out

	out=$(blkid -p -o export -O "$2" "$IMG")
	expect "$1: blkid" "$out" '^TYPE=VMFS_volume_member$'
	expect "$1: blkid" "$out" "^VERSION=${3:-5}\$"
	expect "$1: blkid" "$out" '^USAGE=raid$'
	# of LVM6 it doesn't know where the volume's UUID is, also on ESX's volumes
	[ "${3:-5}" = 6 ] || expect "$1: blkid" "$out" "^UUID=$(field volume_uuid)$"
	expect "$1: blkid" "$out" '^UUID_SUB=[0-9a-f-]{35}$'
	# the file system alone, where it begins
	out=$(blkid -p -o export -O $(($2 + 17 * 1048576)) "$IMG")
	expect "$1: blkid" "$out" '^TYPE=VMFS$'
	expect "$1: blkid" "$out" "^UUID=$(field fs_uuid)$"
	expect "$1: blkid" "$out" '^LABEL=Interop$'
}

for size in 34603008 $((128 << 20)) 286261248 $((1 << 30)) $((8 << 30)) $((1 << 40)) \
	$((31 << 39)) $((64 << 40)); do
	rm -f "$IMG"
	if ! truncate -s "$size" "$IMG" 2>/dev/null; then
		echo "$size bytes: no file system here holds such a file, left out"
		continue
	fi
	made=$("$MKIMG" "$IMG" "$size" Interop small)
	check_volume "$size bytes"
	check_blkid "$size bytes" 0
	[ "$(du -B1 "$IMG" | cut -f1)" -lt $((200 << 20)) ] || fail "$size bytes: image is not sparse"
	echo "$size bytes: ok ($made)"
done

# vmfs6-tools' checks of bitmaps assume VMFS-5's layout, and it needs .pb2.sf before it reads it where
# .fbb.sf is large: only the names, and only below 16 TiB.
check_volume6()
{
	local out blocks used

	blocks=$(field blocks) used=$(field metadata)
	if command -v python3 >/dev/null; then
		expect "$1: reader.py" "$(python3 "$SRC/tests/interop/reader.py" check "$IMG")" \
			"^ok: $blocks blocks, $used used, 9 objects"
	fi
	[ -x "$DEBUG6" ] && [ "$2" -lt $((1 << 44)) ] || return 0
	out=$("$DEBUG6" "$IMG" ls -l /)
	expect "$1: ls" "$out" '^drwxr-xr-t 3 +root +root +73728 .* \.$'
	for f in .fbb.sf .fdc.sf .pbc.sf .sbc.sf .pb2.sf .jbc.sf; do
		expect "$1: ls" "$out" "^-r-------- 1 .* ${f//./\\.}$"
	done
	expect "$1: ls" "$out" '^-r-------- 1 +root +root +7340032 .* \.vh\.sf$'
}

for size in $((128 << 20)) 286261248 $((1 << 30)) $((8 << 30)) $((1 << 40)) $((21 << 40)); do
	rm -f "$IMG"
	if ! truncate -s "$size" "$IMG" 2>/dev/null; then
		echo "VMFS-6, $size bytes: no file system here holds such a file, left out"
		continue
	fi
	made=$("$MKIMG" "$IMG" "$size" Interop small v6)
	check_volume6 "VMFS-6, $size bytes" "$size"
	check_blkid "VMFS-6, $size bytes" 0 6
	echo "VMFS-6, $size bytes: ok ($made)"
done

rm -f "$IMG"
made=$("$MKIMG" "$IMG" $((1 << 30)) Interop disk)
sfdisk --verify "$IMG" >/dev/null || fail "sfdisk --verify"
out=$(sfdisk --dump "$IMG")
expect "sfdisk" "$out" '^label: gpt$'
expect "sfdisk" "$out" 'start= +2048, size= +2093057, type=AA31E02A-400F-11DB-9590-000C2911D1B8'
check_blkid "disk" 1048576
dd if="$IMG" of="$DIR/part" bs=1M skip=1 conv=sparse status=none
mv "$DIR/part" "$IMG"
check_volume "disk"
echo "whole disk: ok ($made)"
