#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci
# A seSparse file written by ESXi: read it, write to it, and compare the back map with ours.
set -euo pipefail

SRC=$(cd "${srcdir:-$(dirname "$0")/../..}" && pwd)
SAMPLE=$("$SRC/tests/lib/unpack-testdata" sesparse-esx.vmdk)
PATH=$PWD/tools:$PWD/tests/interop:$PATH
DIR=$(mktemp -d "${TMPDIR:-/tmp}/sesparse.XXXXXX")
trap 'rm -rf "$DIR"' EXIT
trap 'echo "FAILED: line $LINENO"' ERR
install -m 600 "$SAMPLE" "$DIR/d-000001-sesparse.vmdk"
cd "$DIR"
EXTENT=d-000001-sesparse.vmdk

reads_back() { rm -f out.raw; vdisk convert "$@" out.raw && cmp -n 64M out.raw want.raw; }
back_map_offset() { echo $(($(od -An -tu8 -j176 -N8 "$1") * 512)); }
# Zeroing the first grains and writing them again must reuse their slots.
reuses_slots() {
	local size
	size=$(stat -c %s $EXTENT)
	snapwrite /dev/zero d-000001.vmdk 0 65536
	snapwrite want.raw d-000001.vmdk 0 65536
	[ "$(stat -c %s $EXTENT)" = "$size" ] || { echo "FAILED: the file grew"; exit 1; }
}

head -c 16M /dev/zero | tr '\0' a >want.raw
truncate -s 512M want.raw
vdisk create d.vmdk 512M
vdisk check --repair d-000001.vmdk
reads_back d-000001.vmdk

vdisk create ours.vmdk 512M
snapwrite want.raw "$(vdisk snapshot create --format sesparse ours.vmdk)" 0 $((16 << 20))
cmp -n 1M $EXTENT ours-000001-sesparse.vmdk "$(back_map_offset $EXTENT)" "$(back_map_offset ours-000001-sesparse.vmdk)"

reuses_slots
echo new | dd of=want.raw bs=1M seek=40 conv=notrunc status=none
snapwrite want.raw d-000001.vmdk $((40 << 20)) 65536
python3 "$SRC/tests/interop/sesparse_maps.py" $EXTENT

# The first release wrote bare table numbers to the back map.
dd if=/dev/zero of=$EXTENT seek=$(($(back_map_offset $EXTENT) / 512)) count=64 conv=notrunc status=none
reuses_slots
reads_back d-000001.vmdk

# Set the replay flag, as for a running VM.
printf '\1' | dd of=$EXTENT bs=1 seek=536 conv=notrunc status=none
vdisk info d-000001.vmdk 2>err && exit 1
grep -q -- --allow-unclean err
reads_back --allow-unclean d-000001.vmdk 2>err
grep -q "may be missing" err
