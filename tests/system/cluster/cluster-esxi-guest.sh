#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full, exclusive
# A Debian guest as ESXi leaves it keeps its address, grows and migrates without a reboot, and is
# cloned with cloud-init.
# shellcheck source=tests/system/cluster/lib.sh
. "$(dirname "$0")/lib.sh"

lab_require ping
PATIENCE=600
image=$("$SRC/scripts/build-debian-guest" --esxi)
"$SRC/scripts/build-boot-roms" tools
KEY='ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA test'

answers() { await on 0 ping -c 1 -W 2 "$1"; }
# prints VM COMMAND TEXT
prints() { [ "$(in_guest "$1" "$2" | xargs)" = "$3" ]; }
sees() { await prints debian "$@"; }
rescan()
{
	in_guest debian 'tee /sys/class/scsi_device/*/device/rescan <<<1; tee /sys/class/scsi_host/*/scan <<<"- - -"' \
		>/dev/null
}

lab_cluster 2
on 0 ip address add 192.0.2.254 peer 192.0.2.2 dev guests
on 1 mkdir /run/ds/debian
on 1 vdisk convert --as thin "$image" /run/ds/debian/debian.vmdk >/dev/null
on 1 vdisk create /run/ds/debian/data.vmdk 64M >/dev/null
on 1 tee /run/ds/debian/debian.vmx >/dev/null <<END
$(<"$SRC/tests/system/hv/esxi7.vmx")
vcpu.hotadd = "TRUE"
mem.hotadd = "TRUE"
disk.EnableUUID = "TRUE"
scsi0:1.present = "TRUE"
scsi0:1.fileName = "data.vmdk"
ethernet1.present = "TRUE"
ethernet1.virtualDev = "e1000e"
ethernet1.networkName = "VM Network"
ethernet1.pciSlotNumber = "1184"
END
on 1 hv register /run/ds/debian/debian.vmx

step "it boots from pvscsi by UEFI, and answers at its address"
expect 1 '.errors == 0 and any(.checks[]; .detail | test("name ens192")) and any(.checks[]; .detail | test("WWID"))' \
	check debian
on 1 hv start debian --host host1
answers 192.0.2.2
await shows 1 .agent status debian
sees 'ls /sys/class/net; cat /sys/block/sda/device/{vendor,model}' 'ens161 ens192 lo VMware Virtual disk'
boot=$(in_guest debian 'cat /proc/sys/kernel/random/boot_id')
# Linux names the disks in the order in which they answer.
root=$(in_guest debian 'lsblk -no pkname /dev/disk/by-label/root')
other=$(tr ab ba <<<"$root")

step "it gains a CPU, memory and disk space"
total_kb="awk '/MemTotal/ { print \$2 }' /proc/meminfo"
before=$(in_guest debian "$total_kb")
on 1 hv set debian --cpus 2 --memory 768
await in_guest debian 'echo 1 >/sys/devices/system/cpu/cpu1/online'
sees 'lscpu -p=cpu --online | grep -c ^[0-9]' 2
sees "chmem -e 256M >/dev/null 2>&1 || true; $total_kb" $((before + (256 << 10)))
in_guest debian \
	'mount -t tmpfs -o size=400M none /mnt; yes memory | head -c 400M >/mnt/file; md5sum /mnt/file >/root/sums'
on 1 hv extend debian scsi0:0 2G
rescan
prints debian "blockdev --getsize64 /dev/$root" $((2 << 30))
in_guest debian "echo tail | dd of=/dev/$root bs=1M seek=2047 conv=fsync status=none"

step "it loses a disk and a NIC, and gains others"
on 1 hv set debian --remove scsi0:1
on 1 hv set debian --remove ethernet1
sees 'ls /sys/class/net; lsblk -dno name -I 8' "ens192 lo $root"
on 1 hv set debian --add-disk 32M --bus virtio
on 1 hv set debian --add-nic 'VM Network' --nic-model virtio
on 1 hv set debian --add-disk 32M
on 1 hv set debian sched.scsi0:1.throughputCap=20
sees 'ls /sys/class/net; lsblk -dno name -e 11' 'ens161 ens192 lo sda sdb vda'

unchanged()
{
	prints debian 'cat /proc/sys/kernel/random/boot_id; md5sum --quiet -c /root/sums
		lscpu -p=cpu --online | grep -c ^[0-9]
		dd if=/dev/'"$root"' bs=1M skip=2047 iflag=direct status=none | tr -d "\0"' "$boot 2 tail" ||
			fail "the guest has changed"
	answers 192.0.2.2
}

step "it migrates, suspends and reverts"
on 1 hv migrate debian host2
unchanged
on 1 hv snapshot create --memory debian --name grown
on 1 hv suspend debian
on 1 hv resume debian
unchanged
on 1 hv snapshot revert debian grown
unchanged
on 1 hv snapshot delete-all debian

step "the I/O limit holds, and disks still come and go"
begun=$SECONDS
in_guest debian "dd if=/dev/$other of=/dev/null bs=4k count=200 iflag=direct status=none"
[ $((SECONDS - begun)) -ge 8 ] || fail "200 requests at 20 IOPS took $((SECONDS - begun)) s"
on 1 hv set debian --add-disk 16M 2>"$LAB/err"
grep -q 'rescan its SCSI bus' "$LAB/err" || fail "no request to rescan"
rescan
sees 'lsblk -dno name -I 8' 'sda sdb sdc'
in_guest debian 'echo 1 >/sys/block/sdc/device/delete; umount /mnt'
on 1 hv set debian --remove scsi0:2
on 1 hv stop debian --timeout 300

step "cloud-init configures a clone"
on 1 hv template debian
refused 1 'is a template' start debian
printf '#cloud-config\nwrite_files: [{path: /root/greeting, content: "hello: <world>"}]\n' >"$LAB/user-data"
on 1 hv clone debian 'Web 01' --linked --register --ssh-key "$KEY" --ip 203.0.113.7/24 --gateway 203.0.113.254 \
	--user-data "$LAB/user-data"
on 1 hv start 'Web 01'
answers 203.0.113.7
await shows 1 .agent status 'Web 01'
await prints 'Web 01' 'cat /etc/hostname /root/greeting; echo; ip route show default | cut -d " " -f 3,5
	cat /home/debian/.ssh/authorized_keys' "Web-01 hello: <world> 203.0.113.254 ens192 $KEY"

step "HA restarts it after a panic, and when its agent falls silent"
restarted() { shows 1 ".agent and .run != \"$run\"" status 'Web 01'; }
on 1 hv cluster set --host-failures 0
on 1 hv ha enable 'Web 01' --restart-on-panic on --agent-timeout 30
for failure in 'echo c >/proc/sysrq-trigger' 'pkill -STOP -x qemu-ga'; do
	run=$(field 1 'Web 01' .run)
	in_guest 'Web 01' "sync; systemd-run --on-active=1 --timer-property=AccuracySec=1s sh -c '$failure'"
	await restarted
done
on 1 hv events >"$LAB/events"
on 2 hv events >>"$LAB/events"
grep 'vm.off.*guest panic' "$LAB/events"
grep 'vm.off.*agent was silent' "$LAB/events"
lab_check
