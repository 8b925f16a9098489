#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Runs in the emulated host of kvm.sh: a KVM guest migrates between two hosts in namespaces.
# shellcheck source=scripts/cluster-lab.sh
. /job/scripts/cluster-lab.sh
PATIENCE=900
LAB_MOUNT+=,beat_ms=10000,lease_ms=60000

# counts N: the guest counts on that host.  It stops if its disk and its memory disagree.
counts() { sleep 3; on "$1" sh -c 'grep -a ^count /run/lunette/vm/*/serial.log' | sed -n 3p | grep .; }

lab_cluster 2
on 1 hv create vm -d ds --system-image /job/guest.img --memory 128 --guest-os windows9-64 --network --nic-model virtio \
	--register
on 1 vdisk convert --as thin /job/data.img /run/ds/vm/data.vmdk
on 1 hv set vm --attach-disk /run/ds/vm/data.vmdk --bus virtio
on 1 hv start vm --host host1
await counts 1
on 1 hv migrate vm host2 --max-downtime 5000 --timeout 1800
shows 2 '.options.accel == "kvm" and .options.hardware.hyperv == 1 and .host == "host2"' status vm
await counts 2
! on 2 sh -c 'grep -a hypervisor /run/lunette/vm/*/serial.log' || fail "the guest has rebooted"
on 1 hv stop --hard vm
