#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: check
# The lifecycle of a VM without the host daemon.  The guest is a counter, so its answers show what its memory holds.
# shellcheck source=tests/system/vm-lib.sh
. "$(dirname "$0")/../vm-lib.sh"

new_volume a
new_volume b
counter_image "$T/counter.img"
ip link add br0 up type bridge
hv create vm --dir a -i "$T/counter.img" -m 32 --network --cdrom none --register
VMX=$T/mnt-a/vm/vm.vmx

nothing_left()
{
	equal "$(hv top --json | jq '.machines | length')" 0 "supervisors"
	equal "$(ip -o link show master br0)" "" "taps"
	equal "$(vmfs exports --json "$T/mnt-a" | jq '.exports | length')" 0 "exports"
	[ ! -e "$VMX.lck" ] || fail "the lock file is left"
}

echo "bad input leaves nothing behind"
refused 1 'no network "VM Network".*hv network add' hv start vm
refused 1 'bridge nosuch does not exist' hv network add x --bridge nosuch
refused 1 'does not filter VLANs' hv network add x --bridge br0 --vlan 5
refused 1 'does not filter VLANs' hv network add x --bridge br0 --trunk '10, 20-30'
refused 1 'cannot be combined' hv network add x --bridge br0 --trunk 10 --vlan 5
for trunk in '' 0 30-20 10- 1-4095 1-2-3 ten; do
	refused 1 'not a trunk' hv network add x --bridge br0 --trunk "$trunk"
done
equal "$(hv network add x --bridge br0 --vlan 4095 --json | jq -c '[.vlan, .trunk]')" '[null,"all"]'
hv network remove x
hv network add "VM Network" --bridge br0
refused 1 'nosuch.iso does not exist' hv create x --dir a --disk 1M --cdrom "$T/nosuch.iso"
[ ! -e "$T/mnt-a/x" ] || fail "a failed create left its directory"
truncate -s 1M "$T/one.iso" "$T/two.iso"
hv set vm --cdrom "$T/one.iso"
rm "$T/one.iso"
refused 1 'one.iso.*--cdrom none' hv start vm
hv set vm --cdrom none --memory 6000000
refused 3 'this host has only' hv start vm
cpus=$(getconf _NPROCESSORS_ONLN)
hv set vm --memory 32 --cpus "$cpus" sched.cpu.min=99999999
refused 3 'cannot reserve .* with its vCPUs' hv start vm
# A start that is stuck keeps its reservation, but does not make other starts wait.
most=$(($(grep -oP "has \K[0-9]+" "$T/err") * 3 / 4))
hv set vm sched.cpu.min=$most
hv create other --dir b -m 32 --cpus "$cpus" --register
chmod 755 "$RUN"
# It fails the probe for libblkio, and hangs as the VM.
cat >"$RUN/qemu" <<-'END'
	#!/bin/sh
	[ "$1 $2" != '-machine none' ] && exec sleep 600
END
chmod 755 "$RUN/qemu"
hv start vm --qemu "$RUN/qemu" 2>/dev/null &
stuck=$!
stuck_qemu() { pgrep -x sleep -P "$(hv top --json | jq '.machines[0].supervisor_pid')" 2>/dev/null; }
await stuck_qemu
qemu=$(stuck_qemu)
hv set other sched.cpu.min=$most
refused 3 'cannot reserve .* unreserved' hv start other
hv set other sched.cpu.min=1
hv start other
kill "$qemu"
! wait $stuck || fail "the VM started without QEMU"
hv stop --hard other
hv delete --yes other
hv set vm --cpus 1 sched.cpu.min=
refused 1 'multiple of 4' hv set vm --memory 33
refused 1 "QEMU didn't start" hv start vm --qemu /bin/false
refused 1 'not running' hv pause vm
nothing_left

echo "start, confinement, pause, reset"
hv start vm
await console_shows vm A
refused 3 'already running' hv start "$VMX"
refused 3 'running' hv delete --yes vm
qemu=$(field vm .pid)
equal "$(awk '/^(Uid|Gid)/ { print ($2 > 65535) } /^Seccomp:/ { print $2 } /^CapEff/ { print $2 + 0 }' \
	"/proc/$qemu/status" | xargs)" "1 1 0 2"
equal "$(ip -o link show master br0 | wc -l)" 1 "taps"
grep -q '^lunette.machineType = "pc-i440fx-' "$VMX" || fail "the machine version is not recorded"
hv pause vm
equal "$(field vm .state)" paused
hv resume vm
counts vm AB
hv reset vm
await console_shows vm ABA
hv screenshot vm "$T/screen.png"
equal "$(head -c 4 "$T/screen.png" | tail -c 3)" PNG
refused 1 'did not power off.*--hard' hv stop vm --timeout 1

echo "changes while it runs survive a suspend"
refused 3 'memSize while the VM runs' hv set vm --memory 64
refused 1 'no network "nosuch"' hv set vm --add-nic nosuch
refused 3 'no hot plug' hv set vm --add-disk 4M --bus ide
hv set vm --add-disk 4M --add-nic "VM Network" --nic-model virtio --cdrom "$T/two.iso"
hv set vm --add-disk 4M --bus virtio
equal "$(field vm '[.drives[].file, .nics[].model] | join(" ")')" \
	"vm.vmdk vm_1.vmdk $T/two.iso vm_2.vmdk vmxnet3 virtio"
counts vm B
hv suspend vm
nothing_left
refused 3 suspended hv set vm --memory 64
state=$(echo "$T"/mnt-a/vm/*.vmstate)
cp "$state" "$T/state.good"
sed -i 's/SeaBIOS/SeaBIOZ/' "$state"
refused 1 'damaged' hv start vm
cp "$T/state.good" "$state"
hv resume vm
counts vm C

echo "snapshots with memory, on two branches"
equal "$(hv snapshot create --memory vm)" 1
counts vm D
equal "$(hv snapshot create --memory vm)" 2
refused 1 'no snapshot 9' hv snapshot revert vm 9
counts vm E
hv snapshot revert vm 1
counts vm D

echo "a move takes everything along and frees the source"
qemu=$(field vm .pid)
hv move vm b
[ ! -e "$T/mnt-a/vm" ] || fail "left on the source: $(ls -A "$T/mnt-a/vm")"
unmount_and_check a
equal "$(field vm '"\(.pid) \(.vmx)"')" "$qemu $T/mnt-b/vm/vm.vmx"
counts vm E
hv snapshot revert vm 2
counts vm E
mount_one a

echo "clones"
hv clone vm full --dir a --register
hv clone vm linked --linked --register
for clone in full linked; do
	[ "$(field $clone .uuid)" != "$(field vm .uuid)" ] || fail "$clone has the UUID of its source"
	[ "$(field $clone .nics[0].mac)" != "$(field vm .nics[0].mac)" ] || fail "$clone has the MAC of its source"
	hv start $clone
	await console_shows $clone A
done
equal "$(hv snapshot list --json vm | jq -c '[.snapshots[].memory]')" "[true,true,false]"
hv stop-all --hard
refused 3 'linked clone' hv delete --yes vm
hv delete --yes linked
echo notes >"$T/mnt-a/full/notes.txt"
hv delete --yes full
equal "$(ls -A "$T/mnt-a/full")" notes.txt

echo "a move while it is off; a killed supervisor leaves no QEMU"
hv move vm a
hv snapshot revert vm 1
equal "$(field vm .state)" suspended
hv snapshot delete-all vm
hv start vm
counts vm D
qemu=$(field vm .pid)
kill -KILL "$(field vm .supervisor_pid)"
await gone "$qemu"
await has vm .state off
hv start vm
await console_shows vm A
hv stop --hard vm
nothing_left
hv delete --yes vm
[ ! -e "$T/mnt-a/vm" ] || fail "left after delete: $(ls -A "$T/mnt-a/vm")"
unmount_and_check a b
