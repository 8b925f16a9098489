#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full
# Fifty snapshots with memory, under read and write load on each adapter, end no VM and lose no write.
GUESTS=debian
# shellcheck source=tests/system/vm-lib.sh
. "$(dirname "$0")/../vm-lib.sh"

PATIENCE=600
ROUNDS=50
"$MKFS" --version 6 --size 16G -L a "$T/a.img" >/dev/null 2>&1
mkdir "$T/mnt-a"
mount_one a
debian_vm "$T/mnt-a/debian"
hv register "$T/mnt-a/debian/debian.vmx"
hv set debian --remove ethernet0 --memory 384
n=0
for adapter in pvscsi lsisas1068 lsilogic; do
	hv set debian "scsi$((++n)).present=TRUE" "scsi$n.virtualDev=$adapter"
done
for node in scsi1:0 scsi2:0 scsi3:0 sata0:1 ide0:0 virtio0:0; do
	vdisk create "$T/mnt-a/debian/${node/:/-}.vmdk" $((++n))M
	hv set debian "$node.present=TRUE" "$node.fileName=${node/:/-}.vmdk"
done
hv start debian
await has debian .agent true
qemu=$(field debian .pid)

# load SIZE-MB PAUSE: checks its writes to the disk of that size, and counts its rounds in /run/load/SIZE-MB.
load()
{
	await guest_sh debian "lsblk -dnbo size | grep -w $(($1 << 20))"
	guest_sh debian "mkdir -p /run/load; cd /run/load
		d=/dev/\$(lsblk -dnbo name,size | awk '\$2 == $(($1 << 20)) { print \$1 }')
		systemd-run -qd sh -ec \"while [ ! -e stop ]; do head -c 256K /dev/urandom >data$1
			dd if=data$1 of=\$d bs=16k oflag=direct
			dd if=\$d bs=16k count=16 iflag=direct | cmp - data$1 || touch wrong
			echo >>$1; sleep $2; done 2>/dev/null\""
}
rounds() { guest_sh debian "cat /run/load/$1 | wc -l"; }
has_passed() { [ "$(rounds "$1")" -gt "$2" ]; }

# snapshots SIZE-MB...: sets TAKEN to their number.
snapshots()
{
	local i size taken=0

	for ((i = 1; i <= ROUNDS; i++)); do
		if hv snapshot create --memory debian >/dev/null 2>"$T/err"; then
			taken=$((taken + 1))
		else
			grep -q 'scsi3:0 is busy' "$T/err" || fail "$(<"$T/err")"
		fi
		equal "$(field debian '"\(.state) \(.pid)"')" "on $qemu"
		((i % 5)) || hv snapshot delete-all debian >/dev/null 2>&1
	done
	for size; do await has_passed "$size" "$(rounds "$size")"; done
	guest_sh debian 'test ! -e /run/load/wrong' || fail "the guest has read wrong data"
	TAKEN=$taken
}

echo "pvscsi, lsisas1068, SATA, IDE and virtio, without a pause"
for size in 4 5 7 8 9; do load $size 0; done
snapshots 4 5 7 8 9
equal $TAKEN $ROUNDS snapshots

echo "lsilogic, in bursts"
guest_sh debian 'touch /run/load/stop; while pgrep -f "d[o] head" >/dev/null; do sleep 1; done; rm /run/load/stop'
load 6 0.5
snapshots 6
echo "$TAKEN of $ROUNDS were taken, and the others refused"
[ $TAKEN -gt 0 ] || fail "no snapshot was taken"
hv stop --hard debian
unmount_and_check a
