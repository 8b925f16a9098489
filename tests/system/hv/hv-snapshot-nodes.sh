#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci
# Disks swap their nodes under a snapshot.  tests/model/snap_vm.c has the combinations for a VM that is off.
# shellcheck source=tests/system/vm-lib.sh
. "$(dirname "$0")/../vm-lib.sh"

edit()
{
	sed "$1" "$VMX" >"$T/edited"
	cat "$T/edited" >"$VMX"
}

# swapped_vm NAME SECOND-DISK: at the snapshot, scsi0:0 has 1 MiB and scsi0:1 has 4.
swapped_vm()
{
	VMX=$MNT/$1/$1.vmx
	hv create "$1" --dir "$MNT" --memory 16 --disk 1M:thin
	vdisk create "$MNT/$2" 4M
	hv set "$VMX" --attach-disk "$MNT/$2"
	hv snapshot create "$VMX"
	edit 's/^scsi0:0/scsi0:1/; t; s/^scsi0:1/scsi0:0/'
}

sizes() { field "${1:-$VMX}" '[.drives | sort_by(.node)[].bytes / 1048576] | join(" ")'; }

# merges SIZES
merges()
{
	hv snapshot delete "$VMX" 1
	equal "$(sizes)" "$1"
	equal "$(find "$MNT" -name '*-00000*')" ''
}

"$MKFS" --size 2G "$IMG" >/dev/null
mount_volume -o rw
mkdir "$MNT/other"

echo "a clone of the snapshot, and a merge while the VM runs, with equal file names"
swapped_vm running other/running.vmdk
hv clone "$VMX" copy --snapshot 1 --dir "$MNT"
equal "$(sizes "$MNT/copy/copy.vmx")" '4 1'
hv start --paused "$VMX"
merges '4 1'

echo "a move to another directory, and a revert"
swapped_vm moved moved/data.vmdk
hv move "$VMX" "$MNT/other"
VMX=$MNT/other/moved/moved.vmx
hv snapshot revert "$VMX" 1
merges '1 4'

echo "without the snapshot's configuration, a detached disk needs its node"
swapped_vm imported imported/data.vmdk
rm "$MNT"/imported/*.vmsn
edit '/^scsi0:1.present/s/TRUE/FALSE/'
refused 3 'another disk has its node' hv snapshot revert "$VMX" 1
edit '/^scsi0:1.present/s/FALSE/TRUE/'
vmfs backup run --snapshot 1 "$VMX" "$T/backups"
vmfs backup restore "$T/backups" 1 "$T/restored"
equal "$(sizes "$T/restored/imported.vmx")" '4 1'
hv snapshot revert "$VMX" 1
merges '4 1'
