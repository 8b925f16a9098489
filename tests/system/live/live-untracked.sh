#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci
# Merging a delta disk without CBT ends the tracking of its parent, and leaves no CBT file.
# CBT that begins above a snapshot rejects earlier change IDs.
# shellcheck source=tests/system/fuse-lib.sh
. "$(dirname "$0")/../fuse-lib.sh"
need_fuse

"$MKFS" --size 2G "$IMG" >/dev/null 2>&1
mount_volume
for state in idle exported; do
	mkdir "$MNT/$state"
	tools/vdisk create --format thin "$MNT/$state/disk.vmdk" 4M
	[ $state = idle ] || "$VMFS" export "$IMG" /$state/disk.vmdk --vhost-user "$T/disk.sock"
	"$VMFS" disk "$IMG" track /$state/disk.vmdk on
	"$VMFS" disk "$IMG" snapshot /$state/disk.vmdk
	"$VMFS" disk "$IMG" track /$state/disk-000001.vmdk off
	"$VMFS" disk "$IMG" consolidate /$state/disk-000001.vmdk
	equal "$(find "$MNT/$state" -name '*-ctk.vmdk')" "" "CBT files of the $state disk"
done
"$VMFS" unexport "$IMG" /exported/disk.vmdk

"$VMFS" disk "$IMG" track /idle/disk.vmdk on
id=$("$VMFS" disk --json "$IMG" changes /idle/disk.vmdk | jq -r .change_id)
"$VMFS" disk "$IMG" track /idle/disk.vmdk off
"$VMFS" disk "$IMG" snapshot /idle/disk.vmdk
"$VMFS" disk "$IMG" track /idle/disk-000001.vmdk on
! "$VMFS" disk "$IMG" changes --since "$id" /idle/disk-000001.vmdk 2>"$T/error" || fail "an old ID is accepted"
grep -q "take a full backup" "$T/error" || fail "$(cat "$T/error")"
"$FUSE" -u "$MNT"
status 0 "$FSCK" -n "$IMG"
