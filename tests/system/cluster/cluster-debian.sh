#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full
# Migrates a Debian guest with UEFI, a TPM, a SATA disk, vmxnet3, and a hot-added disk on a second datastore.
# shellcheck source=tests/system/cluster/lib.sh
. "$(dirname "$0")/lib.sh"

lab_require swtpm ping
PATIENCE=900
image=$("$SRC/scripts/build-debian-guest")
VARIABLE=/sys/firmware/efi/efivars/Test-12345678-1234-1234-1234-123456789abc

state()
{
	in_guest debian "sync; echo 3 >/proc/sys/vm/drop_caches; md5sum /root/file /dev/vda $VARIABLE
		cat /proc/sys/kernel/random/boot_id; grep '[1-9]' /sys/class/tpm/tpm0/pcr-sha256/0"
}

lab_cluster 2
vmfs format --version 6 --size 4G -L ds2 "$LAB/lun2.img" >/dev/null
on 1 hv datastore add ds2 "$LAB/lun2.img" --mountpoint /run/ds2
on 1 hv create debian -d ds --system-image "$image" --memory 512 --firmware efi --tpm --disk-bus sata --network \
	--register
on 1 hv start debian
await shows 1 .agent status debian
on 1 vmkfstools -c 4M -d thin /run/ds2/more.vmdk
on 1 hv set debian --attach-disk /run/ds2/more.vmdk --bus virtio
await in_guest debian 'test -b /dev/vda'
in_guest debian "head -c 4M /dev/urandom | tee /root/file >/dev/vda; printf '\\7\\0\\0\\0before-migration' >$VARIABLE
	cd /sys/class/net; ip link set e* up; ip address add 203.0.113.1/24 dev e*"
before=$(state)
refused 1 'does not have the datastore' migrate debian host2
on 2 hv datastore add ds2 "$LAB/lun2.img" --mountpoint /run/ds2
for n in 2 1 2; do
	on 1 hv migrate debian host$n
	[ "$(state)" = "$before" ] || fail "the guest's state was $before, and is $(state)"
	await on 0 ping -c 1 -W 2 203.0.113.1
done
in_guest debian "printf '\\7\\0\\0\\0after-migration' >${VARIABLE/Test/Later}"
on 1 hv stop --hard debian
on 1 grep -q before-migration /run/ds/debian/debian.efivars
on 1 grep -q after-migration /run/ds/debian/debian.efivars
on 1 test -s /run/ds/debian/debian.tpm
