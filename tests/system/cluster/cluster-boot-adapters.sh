#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full, exclusive
# A Debian guest that has only mptsas boots by UEFI and migrates.  The preparation in hv(1) lets it boot from pvscsi.
# shellcheck source=tests/system/cluster/lib.sh
. "$(dirname "$0")/lib.sh"

PATIENCE=900
image=$("$SRC/scripts/build-debian-guest")
"$SRC/scripts/build-boot-roms" tools

# boots_with DRIVER
boots_with()
{
	on 1 hv start debian --host host1
	await shows 1 .agent status debian
	in_guest debian 'udevadm info --attribute-walk /dev/disk/by-label/root' | grep "DRIVERS==\"$1\""
}

lab_cluster 2
on 1 mkdir /run/ds/debian
on 1 vdisk convert --as thin "$image" /run/ds/debian/debian.vmdk >/dev/null
sed 's/"pvscsi"/"lsilogic"/; s/^guestOS.*/guestOS = "rhel9-64"/; s/"efi"/"bios"/' "$SRC/tests/system/hv/esxi7.vmx" |
	on 1 tee /run/ds/debian/debian.vmx >/dev/null
refused 1 'will not boot' check /run/ds/debian/debian.vmx
sed 's/"pvscsi"/"lsisas1068"/' "$SRC/tests/system/hv/esxi7.vmx" | on 1 tee /run/ds/debian/debian.vmx >/dev/null
on 1 hv register /run/ds/debian/debian.vmx

step "the guest drops the other drivers"
boots_with mptsas
in_guest debian 'printf "%s\n" ext4 crc32c_generic sd_mod mptsas >/usr/share/initramfs-tools/modules.d/guest
	echo COMPRESSLEVEL=1 >>/etc/initramfs-tools/conf.d/guest
	update-initramfs -u
	! lsinitramfs /initrd.img | grep -E "ahci|pvscsi"'
on 1 hv stop debian --timeout 600

step "it boots by UEFI, and migrates"
boots_with mptsas
in_guest debian 'test -d /sys/firmware/efi; head -c 8M /dev/urandom >/data; md5sum /data >/run/sum; sync'
on 1 hv migrate debian host2
await shows 1 .agent status debian
in_guest debian 'echo 3 >/proc/sys/vm/drop_caches; md5sum -c /run/sum'

step "it is prepared for pvscsi"
in_guest debian "$(grep -A 1 '^echo vmw_pvscsi' "$SRC/doc/man/hv.1" | sed 's/\\-/-/g')"
on 1 hv stop debian --timeout 600
on 1 hv set debian scsi0.virtualDev=pvscsi
boots_with vmw_pvscsi
