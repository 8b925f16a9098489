#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci
# One change of a machine at a time, whichever tool makes it and on whichever host; with --wait the next one waits.
# shellcheck source=tests/system/fuse-lib.sh
. "$(dirname "$0")/../fuse-lib.sh"
need_fuse
command -v jq >/dev/null || skip "no jq"
VDISK=$PWD/tools/vdisk
VMKFSTOOLS=$PWD/tools/vmkfstools
HV=$PWD/tools/hv
VMX=$MNT/vm/vm.vmx
MNT2=$T/mnt2
export LUNETTE_LOCK_WAIT=1

on_host2()
{
	LUNETTE_CONTROL_DIR=$T/ctl2 "$@"
}

refused()
{
	status 3 "$@"
	grep -q "changed already: vmfs disk, process [0-9]* on " "$T/err" || { cat "$T/err"; fail "it isn't said who: $*"; }
}

"$MKFS" --size 2G "$IMG" >/dev/null 2>&1
mkdir "$MNT2" "$T/ctl2"
mount_volume -o shared,beat_ms=200,lease_ms=1500
on_host2 "$FUSE" --pidfile "$T/pid2" -o shared,beat_ms=200,lease_ms=1500 "$IMG" "$MNT2"
mkdir "$MNT/vm" "$MNT/else"
for d in a b; do
	"$VDISK" create "$MNT/vm/$d.vmdk" 16M --format thin >/dev/null
done
cat >"$VMX" <<-'END'
	.encoding = "UTF-8"
	config.version = "8"
	virtualHW.version = "13"
	displayName = "vm"
	scsi0.present = "TRUE"
	scsi0:0.present = "TRUE"
	scsi0:0.fileName = "a.vmdk"
	scsi0:1.present = "TRUE"
	scsi0:1.fileName = "b.vmdk"
END
equal "$("$HV" snapshot create --json "$VMX" | jq .id)" 1

# a change that lasts until it's told to go on: its guest is being made quiet
mkfifo "$T/begun" "$T/go"
cat >"$T/quiesce" <<-END
	#!/bin/bash
	[ "\$1" = thaw ] || { echo >"$T/begun"; read -r <"$T/go"; }
END
chmod +x "$T/quiesce"
"$VMFS" disk --quiesce "$T/quiesce" "$IMG" snapshot "/vm/$(named 0)" >"$T/first" &
FIRST=$!
read -r <"$T/begun"
refused "$HV" snapshot create "$VMX"
refused "$HV" snapshot delete "$VMX" 1
refused "$HV" snapshot revert "$VMX" 1
refused "$HV" snapshot delete-all "$VMX"
refused "$VMFS" disk "$IMG" move "/vm/$(named 1)" /else
refused "$VMFS" disk "$IMG" track "/vm/$(named 1)" on
refused "$VDISK" extend "$MNT/vm/$(named 1)" 20M
refused "$VDISK" snapshot create "$MNT/vm/$(named 1)"
refused "$VDISK" clone --linked "$MNT/vm/b.vmdk" "$MNT/else/clone.vmdk"         # below the top
refused "$VMKFSTOOLS" -X 20m "$MNT/vm/$(named 1)"
status 3 on_host2 "$HV" snapshot create "$MNT2/vm/vm.vmx"
status 3 on_host2 "$VDISK" extend "$MNT2/vm/$(named 1)" 20M
# what changes nothing of it goes on
"$HV" snapshot list "$VMX" >/dev/null
"$VDISK" info "$MNT/vm/$(named 1)" >/dev/null
"$VDISK" create "$MNT/vm/new.vmdk" 1M >/dev/null
"$HV" snapshot create --wait "$VMX" >"$T/second" &
SECOND=$!
echo >"$T/go"
wait "$FIRST"
wait "$SECOND"
equal "$(cat "$T/second")" 2
equal "$("$VDISK" snapshot list --json "$MNT/vm/$(named 0)" | jq '.links | length')" 4

# who is killed keeps nobody off
"$VMFS" disk --quiesce "$T/quiesce" "$IMG" snapshot "/vm/$(named 0)" >/dev/null 2>&1 &
FIRST=$!
read -r <"$T/begun"
kill -KILL "$FIRST"
wait "$FIRST" || true
echo >"$T/go"
"$HV" snapshot delete-all "$VMX"

# two disks that get other names at once: the .vmx has both
for ((i = 0; i < 10; i++)); do
	for d in 0 1; do
		"$VMFS" disk --wait --json "$IMG" snapshot "/vm/$(named $d)" >"$T/$d" &
		PIDS[d]=$!
	done
	for d in 0 1; do
		wait "${PIDS[d]}"
		equal "/vm/$(named $d)" "$(jq -r .disk "$T/$d")" "disk $d"
	done
done
[ ! -e "$VMX.snapshot.lck" ] || fail "a lock file is left"
on_host2 "$FUSE" -u "$MNT2"
unmount "$MNT"
"$FSCK" "$IMG" >/dev/null || fail "the volume isn't whole"
echo "PASSED"
