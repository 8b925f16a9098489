#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full
# A thin disk of 40 TiB is backed up to ext4, whose files end at 16 TiB, and is merged and restored.
# shellcheck source=tests/system/vm-lib.sh
. "$(dirname "$0")/../vm-lib.sh"
TIB=$((1 << 40))
WRITE=$PWD/tests/interop/snapwrite

# write_at OFFSET: 128 KiB around it.
write_at()
{
	dd if=<(noise) iflag=fullblock of=disk.img bs=64K seek=$(($1 / 65536 - 1)) count=2 conv=notrunc status=none
	"$WRITE" disk.img vm/vm.vmdk $(($1 - 65536)) 131072
}

mkdir "$T/mnt-source" "$T/mnt-target"
mount -t tmpfs source "$T/mnt-source"
mkfs.ext4 -q -b 4096 "$T/target.img" 1G
loop=$(losetup --find --show --sector-size 4096 "$T/target.img") || skip "no loop device"
mount "$loop" "$T/mnt-target"
losetup --detach "$loop" # takes effect with the unmount
SET=$T/mnt-target/set
cd "$T/mnt-source"
mkdir vm
truncate -s 40T disk.img
vdisk create vm/vm.vmdk 40T
vdisk track on vm/vm.vmdk
printf '%s\n' 'scsi0.present = "TRUE"' 'scsi0:0.present = "TRUE"' 'scsi0:0.fileName = "vm.vmdk"' >vm/vm.vmx

for offset in $((8 * TIB)) $((16 * TIB)) $((40 * TIB - 65536)); do
	write_at "$offset"
	vmfs backup run vm/vm.vmx "$SET"
	vmfs backup prune "$SET" --keep 2
done
vmfs backup verify "$SET"
vmfs backup restore "$SET" 3 restored
[ "$(fingerprint restored/vm-flat.vmdk)" = "$(fingerprint disk.img)" ] || fail "the restored disk differs"
qemu-img info "$SET/B0002-scsi0-0.vmdk" >"$T/info"
grep -q '^virtual size: 40 TiB' "$T/info"

vmfs backup run vm/vm.vmx "$SET" --full
vmfs backup prune "$SET" --keep 1
! compgen -G "$SET/B000[123]*" || fail "files of removed backups are left"

echo "== a disk whose end is not aligned for direct I/O"
cd "$T/mnt-target"
mkdir odd
noise $((40 * 1048576 + 512)) >odd.img
vdisk convert --as thin odd.img odd/vm.vmdk
cp "$T/mnt-source/vm/vm.vmx" odd
vmfs backup run odd/vm.vmx odd-set
vmfs backup verify odd-set
same odd.img odd-set/B0001-scsi0-0-flat.vmdk

echo "== a source and a target without direct I/O"
mkdir "$T/mnt-ram"
mount -t ramfs ram "$T/mnt-ram"
cp -r odd "$T/mnt-ram"
vmfs backup run "$T/mnt-ram/odd/vm.vmx" "$T/mnt-ram/set"
same odd.img "$T/mnt-ram/set/B0001-scsi0-0-flat.vmdk"
