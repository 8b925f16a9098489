#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full
# Linux with a busy ext4 on a virtio disk survives LUNETTE_MIGRATIONS migrations and LUNETTE_SUSPENDS suspends.
# shellcheck source=tests/system/cluster/busy-lib.sh
. "$(dirname "$0")/busy-lib.sh"
MIGRATIONS=${LUNETTE_MIGRATIONS:-50}
SUSPENDS=${LUNETTE_SUSPENDS:-20}
ROUNDS=$((MIGRATIONS + SUSPENDS))

lab_require mke2fs sfdisk
"$SRC/scripts/build-guest-image" "$PWD/guest"
busy_lab
truncate -s 32G "$LAB/ext4.img"
echo start=2048 | sfdisk -q "$LAB/ext4.img"
mke2fs -q -t ext4 -N 20000 -J size=16 -O ^resize_inode -E offset=1048576 "$LAB/ext4.img" 31G
on 1 hv create busy -d ds --memory 112 --adapter pvscsi --system-image "$PWD/guest/guest.img" --register
on 1 vdisk convert --as thin "$LAB/ext4.img" /run/ds/busy/ext4.vmdk
program_disk program ext4
for disk in ext4 program; do on 1 hv set busy --attach-disk /run/ds/busy/$disk.vmdk --bus virtio; done
on 1 hv start busy
guest_continues 1
slow_writes 0.005

for ((round = 1; round <= ROUNDS; round++)); do
	operation=migrate
	((round * SUSPENDS % ROUNDS >= SUSPENDS)) || operation=suspend_and_resume
	step "$round of $ROUNDS: $operation"
	$operation
	guest_continues 1
done

step "the filesystem is clean"
array heal
tell_guest quit
await shows $HOST '.state == "off"' status busy
console | grep -a 'program ended'
on $HOST e2fsck -fn '/run/ds/busy/ext4-flat.vmdk?offset=1048576'
