#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# The first process of the emulated host of tools-kvm.sh.
[ $$ = 1 ] || { echo "this runs only in the guest of tools-kvm.sh"; exit 2; }
set -eEuo pipefail
export PATH=/build/tools:/usr/sbin:/usr/bin LC_ALL=C.UTF-8
trap 'echo "FAILED: line $LINENO: $BASH_COMMAND"; tail -n 30 /tmp/*.log /run/lunette/vm/*/supervisor.log' ERR
trap 'sleep 1; echo b >/proc/sysrq-trigger' EXIT

step() { echo "[$SECONDS s] $*"; }
shows() { hv "${@:2}" --json | jq -e "$1" >/dev/null; }
console_has() { grep -aq "$1" /run/lunette/vm/*/serial.log; }

await()
{
	local end=$((SECONDS + 1800))

	until "$@"; do
		[ $SECONDS -lt $end ] || { echo "timed out: $*"; return 1; }
		sleep 5
	done
}

mount -t proc proc /proc
mount -t sysfs sys /sys
mount -t devtmpfs dev /dev
ln -s /proc/self/fd /dev/fd
exec > >(cat) 2>&1 # no progress bars
for dir in run tmp var; do mount -t tmpfs -o mode=755 $dir /$dir; done
mkdir /var/lib /dev/shm /run/ds
modprobe -d /kernel -a bridge tun nf_tables kvm_amd
ip link add br0 up type bridge
ip address add 203.0.113.254/24 dev br0
vmfs-fuse -o rw /dev/vda /run/ds
hv network add 'VM Network' --bridge br0
hv register /run/ds/debian/debian.vmx

step "without KVM's parameter, the checks give the command"
hv check debian >/tmp/vm.log
hv host check >/tmp/host.log || true
grep enable_vmware_backdoor=1 /tmp/vm.log
grep enable_vmware_backdoor=1 /tmp/host.log
grep datasource /tmp/vm.log
rmmod kvm_amd kvm
modprobe -d /kernel kvm enable_vmware_backdoor=1 halt_poll_ns=0 # polling is slow in the emulator
modprobe -d /kernel kvm_amd
chown :36 /dev/kvm
chmod 660 /dev/kvm
shows 'any(.checks[]; .topic == "VMware Tools" and .status == "ok")' check debian

step "the bulk port carries a reply of several pages"
hv create bulk --dir /run/ds --system-image /run/ds/bulk.img --memory 16 --register
hv set bulk "guestinfo.long=$(seq -s , 2000)"
hv start bulk --accel kvm
await console_has "1 $(seq -s , 2000)"
hv stop --hard bulk

step "the guest takes its address from the VMware datasource"
hv start debian --accel kvm --qemu /boot/qemu
tail -F "$(hv status --json debian | jq -r .vnc_socket | xargs dirname)/serial.log" &
await console_has 'Cloud-init .* finished .*DataSourceVMware'
await shows '.guest_service == "tools" and .ip_addresses == ["203.0.113.7"]' status debian
ping -c 1 -W 30 203.0.113.7

step "a snapshot is quiesced"
shows '.consistency == "quiesced"' snapshot create debian --require-quiesce
await console_has 'hook pre-freeze-script'
await console_has 'hook post-thaw-script'

step "it shuts down through the Tools"
hv stop debian --timeout 1800
console_has 'hook poweroff'
vmfs-fuse -u /run/ds
printf '\nall steps passed\n'
