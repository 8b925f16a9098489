#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full
# A VM from ESXi gets its PCI devices in ESXi's order, and one that has run here keeps the order that it has.
# shellcheck source=tests/system/vm-lib.sh
. "$(dirname "$0")/../vm-lib.sh"

argv() { tr '\0' '\n' <"/proc/$(field "$1" .pid)/cmdline"; }

# order VM PATTERN: the devices with such an ID, by their address in QEMU.
order()
{
	local id port address

	argv "$1" | sed -nE "s/.*,id=($2)(,.*)?,bus=port([0-9]+),addr=.*/\1 \3 0/p
		s/.*,id=($2)(,.*)?,addr=(0x[0-9a-f]+)$/\1 0 \3/p" |
		while read -r id port address; do echo "$((port + address)) $id"; done |
		sort -n | cut -d ' ' -f 2 | xargs
}
devices() { echo "$(order "$1" 'nic.') / $(order "$1" 'scsi.|sata.') / $(order "$1" 'nvme.-.')"; }
name_of() { argv "$1" | sed -n "s/.*id=$(argv "$1" | grep -oP "id=$2,bus=\K\w+"),.*slot=\([0-9]*\).*/ens\1/p"; }

new_volume ds
MNT=$T/mnt-ds
counter_image "$T/counter.img"
hv network add 'VM Network' --user
hv create linux -d "$MNT" -i "$T/counter.img" -m 16 --register
for device in ethernet0=192 ethernet1=224 ethernet2=256 ethernet3=1184 scsi0=160 scsi1=1216 scsi2=2208 sata0=33; do
	settings+=("${device%=*}.present=TRUE" "${device/=/.pciSlotNumber=}")
done
hv set linux "${settings[@]}" ethernet{0..3}.virtualDev=vmxnet3 scsi{1,2}.virtualDev=pvscsi \
	sata0:0.{present=TRUE,deviceType=cdrom-image}
hv clone linux old --register
ESXI='nic3 nic0 nic1 nic2 / sata0 scsi0 scsi2 scsi1 / '
BY_NUMBER='nic0 nic1 nic2 nic3 / scsi0 sata0 scsi1 scsi2 / '

echo "the first start, on both chipsets"
vdisk create "$MNT/linux/a.vmdk" 1M
vdisk create "$MNT/linux/b.vmdk" 1M
hv set linux nvme{0,1}{,:0}.present=TRUE nvme0:0.fileName=a.vmdk nvme1:0.fileName=b.vmdk \
	nvme0.pciSlotNumber=1280 nvme1.pciSlotNumber=1248
hv clone linux windows --register
hv set windows guestOS=windows9-64
for vm in windows linux; do
	hv start $vm
	await console_shows $vm A
	equal "$(devices $vm)" "${ESXI}nvme1-0 nvme0-0"
done
equal "$(name_of linux nic0) $(name_of linux nic3)" 'ens192 ens161'
hv stop --hard windows
hv stop --hard linux
hv set linux lunette.machineType=
hv start linux
equal "$(devices linux)" "${ESXI}nvme1-0 nvme0-0"
hv stop --hard linux

echo "a VM that an earlier release has started, also with a newer machine type"
hv set old lunette.pciOrder=keep
hv start old
hv stop --hard old
hv set old lunette.pciOrder= lunette.machineType=
hv check old | grep 'lunette.pciOrder=esxi'
hv start old
equal "$(devices old)" "$BY_NUMBER"
await console_shows old A
hv snapshot create --memory --name before old

echo "ESXi's order applies from the next power-on, and never to saved memory"
hv suspend old
echo 'lunette.pciOrder = "esxi"' >>"$MNT/old/old.vmx"
hv resume old
equal "$(devices old)" "$BY_NUMBER"
hv stop --hard old
hv start old
equal "$(devices old) $(name_of old nic3)" "$ESXI ens161"
hv stop --hard old
hv snapshot revert old before
has old .state on || hv start old
equal "$(devices old)" "$BY_NUMBER"
counts old B

echo "an adapter that is added while the VM runs comes last"
hv set old scsi3.present=TRUE scsi3.virtualDev=pvscsi
vdisk create "$MNT/old/a.vmdk" 1M
hv set old scsi3:0.present=TRUE scsi3:0.fileName=a.vmdk
refused 3 'power it off first' hv set old scsi3.virtualDev=lsilogic
hv suspend old
hv resume old
equal "$(order old 'scsi.')" 'scsi0 scsi1 scsi2 scsi3'
counts old C
