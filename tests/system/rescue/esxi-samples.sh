#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci
# Follows doc/esxi-compatibility.md, with Lunette in the place of ESXi.
# shellcheck source=tests/system/rescue/rescue-lib.sh
. "$(dirname "$0")/rescue-lib.sh"
command -v nbdkit >/dev/null || skip "no nbdkit"
export LUNETTE_TOOLS=$BUILD/tools
SAMPLES=(vmfs5 crashed ${LUNETTE_SLOW:+vmfs6 large})

samples() { "$SRC/scripts/esxi-samples" "$1" samples "${@:2}"; }

samples write "${SAMPLES[@]}"
status 1 samples write vmfs5
# The samples have the layout that the tutorial creates.
truncate -s 8G tutorial.img
DEV=tutorial.img bash -c "$(grep -m 1 '^mkfs.vmfs ' "$SRC/doc/tutorial.md")"
layout() { sfdisk -J "$1" | jq -c '.partitiontable | [.label, (.partitions[] | .start, .size, .type)]'; }
equal "$(layout samples/crashed.img)" "$(layout tutorial.img)" "the partition table"
status 0 vmfs-fsck --esxi samples/vmfs5.img
status 4 vmfs-fsck --esxi samples/crashed.img
status 1 samples check vmfs5
says 'on ESXi first'
commands esxi-compatibility.md '3. Compare and write' >guide
for name in "${SAMPLES[@]}"; do
	vmfs-fuse -o rw "samples/$name.img" "$MNT"
	env -C "$MNT" sh -e "$T/guide"
	unmount "$MNT"
done
samples check "${SAMPLES[@]}"
erase samples/vmfs5.img "$(edit samples/vmfs5.img data /lunette/thin-flat.vmdk 0)" 512
status 1 samples check vmfs5
says 'thin-flat.vmdk: FAILED'
