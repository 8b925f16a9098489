#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci
# A backup is a full one after any write that bypasses CBT, and copies no other files of the host.
# shellcheck source=tests/system/fuse-lib.sh
. "$(dirname "$0")/../fuse-lib.sh"
need_fuse
for program in nbdkit qemu-io; do command -v $program >/dev/null || skip "no $program"; done
PATH=$PWD/tools:$PWD/tests/interop:$PATH
export LUNETTE_CONTROL_DIR=$T/ctl LUNETTE_STATE_DIR=$T/state
cd "$T"
mkdir -p ctl mnt plain

# backs_up FULL WHY [OPTION...]: the backup of $VMX is of that kind, and has the contents of want.raw.
backs_up()
{
	vmfs backup run --json "${@:3}" "$VMX" repo >result
	equal "$(jq .full result)" "$1" "full backup $2"
	rm -f out.raw
	vdisk convert "$(printf 'repo/B%04d-scsi0-0.vmdk' "$(jq .id result)")" out.raw
	cmp out.raw want.raw
}

change()
{
	noise 512 | dd of=want.raw seek="$1" conv=notrunc status=none
}

# bypass SECTOR
bypass()
{
	change "$1"
	dd if=want.raw of="$FLAT" skip="$1" seek="$1" count=1 conv=notrunc status=none
}

mkfs.vmfs --size 600M lun.img >/dev/null
vmfs-fuse lun.img mnt
for dir in plain mnt; do
	VMX=$dir/web/web.vmx FLAT=$dir/web/web-flat.vmdk
	rm -rf repo want.raw
	truncate -s 1M want.raw
	hv create web --dir $dir --disk 1M:thin
	vdisk track on $dir/web/web.vmdk
	backs_up true "at first"
	change 1
	snapwrite want.raw $dir/web/web.vmdk 512 512
	backs_up false "after a tracked write"

	bypass 300
	backs_up true "after a write to the flat file"
	backs_up false "after that"

	touch -r $FLAT times
	bypass 600
	touch -r times $FLAT
	change 2
	snapwrite want.raw $dir/web/web.vmdk 1024 512
	backs_up true "after a write that keeps the time, and a tracked one"

	id=$(hv snapshot create $VMX)
	backs_up false "with a snapshot"
	bypass 900
	backs_up true "after a write below the snapshot"
	backs_up false "after that"
	bypass 1200
	hv snapshot delete $VMX "$id"
	backs_up true "after the snapshot was merged into the modified file"
done

# The writer is killed, so its own changes to the file's times cannot be told from later ones.
nbdkit -f -U sock "$(dirname "$(command -v vdisk)")/nbdkit-lunette-chain-plugin.so" disk=mnt/web/web.vmdk write=true &
until [ -S sock ]; do sleep 0.02; done
qemu-io -f raw 'nbd+unix:///?socket=sock' -c 'write -z 4096 512' >/dev/null
kill -KILL $!
wait $! || true
bypass 1400
backs_up true "after a crash and a write to the flat file"

vmfs-fuse -u mnt
VMX=/web/web.vmx
backs_up false "without the mount" --volume lun.img
change 1500
vmfs put lun.img want.raw /web/web-flat.vmdk
backs_up true "after vmfs put" --volume lun.img
backs_up false "after that" --volume lun.img

vmfs-fuse lun.img mnt
VMX=mnt/web/web.vmx
backs_up false "with the mount again"
echo secret >secret
ln -s "$T" mnt/web/host
echo 'nvram = "host/secret"' >>$VMX
backs_up false "with a link to the host"
equal "$(jq -c '[.left_out[].node]' result)" '["nvram"]' "files left out"
hv create other --dir mnt --disk 1M:thin
sed -i "s,other-flat.vmdk,$T/want.raw," mnt/other/other.vmdk
vmfs backup run mnt/other/other.vmx repo2 && fail "a file of the host was backed up as an extent"
vmfs-fuse -u mnt
