#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci
# Damage to a disk or to an old backup costs no good backup, whatever else happens at the same time.
# shellcheck source=tests/system/fuse-lib.sh
. "$(dirname "$0")/../fuse-lib.sh"
need_fuse
PATH=$PWD/tools:$PWD/tests/interop:$PATH
export LUNETTE_STATE_DIR=$T/state
cd "$T"
new_volume ds
VM=mnt-ds/web

back_up() { vmfs backup run $VM/web.vmx set; }
spoil() { echo damage | dd of="$1" seek="$2B" conv=notrunc,fsync status=none; }

# write KIB LENGTH-KIB
write()
{
	noise "$2"K | dd of=want bs=1K seek="$1" conv=notrunc status=none
	snapwrite want $VM/web.vmdk
}

begin()
{
	rm -rf set ${VM:?}/*
	printf '%s = "%s"\n' scsi0.present TRUE scsi0:0.present TRUE scsi0:0.fileName web.vmdk memsize 16 >$VM/web.vmx
	noise 4M >want
	vdisk convert --from raw want $VM/web.vmdk
	vdisk track on $VM/web.vmdk
	back_up
}

restores()
{
	rm -rf restored
	vmfs backup restore set "$1" restored
	same want restored/web-flat.vmdk
}

# Neither CBT nor the times of a file show this.
spoil_lun()
{
	"$FUSE" -u mnt-ds
	spoil ds.img "$(python3 -c 'import mmap, os
print(mmap.mmap(os.open("ds.img", os.O_RDWR), 0).find(open("want", "rb").read()[3 << 20:][:64]))')"
	mount_one ds
}

for cause in asked extended damaged known-damaged; do
	echo "== the disk is damaged, and the next backup is a full one: $cause"
	begin
	write 0 64
	back_up
	spoil_lun
	options=()
	case $cause in
	asked) options=(--full) ;;
	extended) vdisk extend $VM/web.vmdk 6M ;;
	damaged) echo >>set/B0001.vmx; options=(--full) ;;
	known-damaged) echo >>set/B0001.vmx; status 1 vmfs backup verify set ;;
	esac
	status 0 vmfs backup run $VM/web.vmx set "${options[@]}"
	grep 'without a recorded write, in bytes 3145728-3149823:' err
	rm set/B0002.json
	vmfs backup clean set
	vmfs backup prune set --keep 1 || [[ $cause = *damaged ]]
	restores 2
done

echo "== newer backups hide the damage of an old one"
begin
spoil set/B0001-*-flat.vmdk $((3 << 20))
write 3072 64
back_up
restores 2
write 3072 1024
back_up
restores 3

echo "== a damaged backup is not merged up"
begin
write 0 64
back_up
write 1024 512
back_up
spoil set/B0002-*-sesparse.vmdk $(($(stat -c %s set/B0002-*-sesparse.vmdk) - 4096))
status 1 vmfs backup remove set 2
equal "$(vmfs backup list --json set | jq -c '[.backups[].damaged]')" '[false,true,false]' "damaged backups"
