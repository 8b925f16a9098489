#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full
# Counts the serial round trips of a mount, OVAs, sequential writers, first writes to a delta disk and a backup.
# shellcheck source=tests/system/fuse-lib.sh
. "$(dirname "$0")/../system/fuse-lib.sh"
# shellcheck source=tests/system/san-lib.sh
. "$SRC/tests/system/san-lib.sh"
# shellcheck source=tests/array/array-lib.sh
. "$SRC/tests/array/array-lib.sh"
need_fuse
need jq tar
A=$T/mnt-a B=$T/mnt-b
PATH=$PWD/tools:$PATH
export LUNETTE_CONTROL_DIR=$T/ctl-a

check_ova()
{
	mkdir "$A/vm"
	printf '%s\n' 'scsi0.present = "TRUE"' 'scsi0:0.present = "TRUE"' 'scsi0:0.fileName = "vm.vmdk"' >"$A/vm/vm.vmx"
	vdisk convert "$T/data.raw" "$A/vm/vm.vmdk"
	array_costs 200 vdisk ova export "$A/vm/vm.vmx" "$A/vm.ova"
	cp "$B/vm.ova" "$T"
	array_costs 150 vdisk ova import "$T/vm.ova" "$A/imported"
	same "$T/data.raw" "$B/imported/vm-flat.vmdk"
	array_costs 150 vdisk convert --as stream "$T/data.raw" "$A/stream.vmdk"
	array_costs 150 vdisk convert "$A/stream.vmdk" "$T/back.raw"
	same "$T/data.raw" "$T/back.raw"
}

check_writers()
{
	array_costs 75 cp "$T/data.raw" "$A/cp"
	array_costs 250 dd if="$T/data.raw" of="$A/dd" bs=10000 conv=fsync status=none
	array_costs 50 vmfs put "$A" "$T/data.raw" /put
	tar cf "$T/data.tar" -C "$T" data.raw
	array_costs 250 tar xf "$T/data.tar" -C "$A"
	for name in cp dd put data.raw; do
		same "$T/data.raw" "$B/$name"
	done
}

# Nearly each write needs a new grain table.
check_delta()
{
	vdisk create --format thin "$A/base.vmdk" 32G
	vmfs disk "$A" snapshot /base.vmdk
	vmfs export --vhost-user "$T/socket" "$A" /base-000001.vmdk
	array_costs 280 bench/vhost-load --rw write --depth 16 --seconds 600 --requests 1000 "$T/socket"
	vmfs unexport "$A" "$T/socket"
}

check_unchanged_backup()
{
	vdisk track on "$A/vm/vm.vmdk"
	LUNETTE_STATE_DIR=$T/state vmfs backup run "$A/vm/vm.vmx" "$T/backups"
	LUNETTE_STATE_DIR=$T/state array_costs 40 vmfs backup run "$A/vm/vm.vmx" "$T/backups"
}

"$MKFS" --version 6 --size 4G "$IMG" >"$T/out"
noise 16M >"$T/data.raw"
start_array "$IMG"
host_mount a "$(array_url a)" unmap=off
host_mount b "$(array_url b)" unmap=off
check_ova
check_writers
check_delta
check_unchanged_backup
host_unmount b
host_unmount a
# A mount scans the heartbeats several times.
array_costs 170 host_mount a "$(array_url a)" unmap=off
host_unmount a
status 0 "$FSCK" -n "$IMG"
