#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci
# Settings of real .vmx files are applied or reported, and the right device boots.
# shellcheck source=tests/system/vm-lib.sh
. "$(dirname "$0")/../vm-lib.sh"

cd "$T"
for letter in X Y; do
	boot_sector $letter.img "\\xba\\xf8\\x03\\xb0$letter\\xee\\xfa\\xf4" # out 3f8; cli; hlt
	vdisk convert $letter.img $letter.vmdk
done
truncate -s 1M blank.img
vdisk convert blank.img blank.vmdk

# vmx SETTING...: KEY=VALUE, or NODE=DISK for a drive and its controller.
vmx()
{
	local kv

	for kv in config.version=8 memSize=128 "$@"; do
		if [[ ${kv%%=*} = *:*[0-9] ]]; then
			printf '%s.present = "TRUE"\n' "${kv%%:*}" "${kv%%=*}"
			kv=${kv/=/.fileName=}
		fi
		printf '%s = "%s"\n' "${kv%%=*}" "${kv#*=}"
	done >vm.vmx
}

# boots OUTPUT [WARNING...]
boots()
{
	local warning

	status 0 hv start --net user vm.vmx
	for warning in "${@:2}"; do
		grep -q -- "$warning" err || fail "no warning about $warning in: $(cat err)"
	done
	await console_shows vm.vmx "$1"
	hv stop --hard vm.vmx
}

echo "boot order"
vmx scsi0.virtualDev=pvscsi scsi0:0=X.vmdk scsi0:1=Y.vmdk bios.hddOrder=scsi0:1
boots Y
vmx scsi0.virtualDev=pvscsi scsi0:0=blank.vmdk ide0:0=X.vmdk
boots X

echo "adapters and units that QEMU lacks"
vmx scsi0.virtualDev=buslogic scsi0:0=X.vmdk
boots X 'scsi0:0 is attached to IDE'
for place in lsisas1068/scsi0:8 lsilogic/scsi0:15 pvscsi/scsi0:64 pvscsi/sata0:29 pvscsi/nvme0:20; do
	vmx "scsi0.virtualDev=${place%/*}" scsi0:0=blank.vmdk "${place#*/}=Y.vmdk"
	boots Y
done

echo "warnings"
vmx ide0:0=X.vmdk disk.EnableUUID=1 sharedFolder0.present=TRUE floppy0.present=TRUE vhv.enable=TRUE vm.genid=1 \
	ethernet0.present=TRUE ethernet0.virtualDev=vmxnet ethernet0.startConnected=FALSE rtc.diffFromUTC=7200 \
	serial0.present=TRUE serial0.fileType=file "serial0.fileName=$T/com1.log" \
	serial1.present=TRUE serial1.fileType=network serial1.fileName=telnets://:1 \
	serial2.present=TRUE serial2.fileType=network serial2.fileName=tcp://127.0.0.1:1 serial2.network.endPoint=client
boots X sharedFolder0 floppy0 vhv.enable 'vmxnet.*vlance' 'serial1.*left out'
equal "$(cat com1.log)" X
mkdir vm.vmx.lck
refused 3 'Workstation.*remove it' hv run vm.vmx
rmdir vm.vmx.lck
vmx pciPassthru1.present=TRUE
refused 1 pciPassthru1 hv run vm.vmx
echo 'encryption.data = "x"' >vm.vmx
refused 1 encrypted hv run vm.vmx

echo "the base disk of a snapshot is refused outside a datastore, too"
vdisk create base.vmdk 1M
vdisk snapshot create base.vmdk
vmx scsi0:0=base.vmdk
refused 3 'is the parent of' hv run vm.vmx

echo "an ISO, and images in other formats"
mkdir iso
cp /usr/lib/ISOLINUX/isolinux.bin /usr/lib/syslinux/modules/bios/ldlinux.c32 iso
printf 'SERIAL 0\n' >iso/isolinux.cfg
xorriso -as mkisofs -quiet -o cd.iso -b isolinux.bin -no-emul-boot -boot-load-size 4 -boot-info-table iso
hv start "$(hv create installer --dir . --disk 8M --cdrom cd.iso)"
await console_shows installer/installer.vmx ISOLINUX
python3 -c 'import socket, sys
s = socket.socket(socket.AF_UNIX)
s.connect(sys.argv[1])
assert s.recv(4) == b"RFB "' "$(hv console --vnc installer/installer.vmx)"
hv stop --hard installer/installer.vmx
qemu-img convert -O qcow2 X.img X.qcow2
for format in qcow2 vmdk; do
	hv create $format --dir . --system-image X.$format
	same X.img $format/$format-flat.vmdk
done
cp X.qcow2 misnamed.img
refused 1 'looks like a qcow2' hv create misnamed --dir . --system-image misnamed.img

echo "UEFI boots a vendor's loader from the second SCSI disk"
truncate -s 16M esp.img
mformat -i esp.img ::
mmd -i esp.img ::EFI ::EFI/some-long-vendor
mcopy -i esp.img /usr/lib/grub/x86_64-efi/monolithic/grubx64.efi ::EFI/some-long-vendor/
vdisk convert esp.img esp.vmdk
vmx firmware=efi vtpm.present=TRUE scsi0.virtualDev=lsilogic scsi0:0=blank.vmdk scsi0:1=esp.vmdk
boots 'grub>' 'scsi0:1 is attached to SATA' 'variable store' 'new TPM'
[ -s vm.efivars ] && [ -s vm.tpm ] || fail "the firmware state was not saved"
