#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full
# Linux on emulated disks, with the libblkio driver of Debian 13's QEMU.
# shellcheck disable=SC2016  # commands for the guest
[ -n "${QEMU13:-}" ] || QEMU13=$("$(dirname "$0")/../../../scripts/fetch-qemu13") || exit
export QEMU13
GUESTS=small
# shellcheck source=tests/system/vm-lib.sh
. "$(dirname "$0")/../vm-lib.sh"
PROGRAM='#!/bin/sh
disk() { ls /sys/bus/scsi/devices/*:0:"$1":0/block; }
stty -echo; echo READY; while read -r line; do eval "$line"; done'
CALLS=0

while_waiting() { ! grep -as '^@[0-9]* [1-9]' "$T/console" || fail "in the guest: $(tail "$T/console")"; }

begin_in_guest()
{
	CALLS=$((CALLS + 1))
	echo "(set -e; $1); echo @$CALLS \$?" | hv console vm >/dev/null
}

in_guest()
{
	begin_in_guest "$1"
	await console_shows vm "^@$CALLS 0"
}

# allocated_mib LINK-PATTERN: the most of those of QEMU's files.
allocated_mib()
{
	find "/proc/$QEMU/fd" -lname "$1" -exec stat -L -c %b {} + | sort -n | awk 'END { print int($1 / 2048) }'
}

blkio_disks() { tr '\0' '\n' <"/proc/$(field vm .pid)/cmdline" | grep -c virtio-blk-vhost-user || true; }
pool_holds() { [ "$(allocated_mib '*blkio-buf*')" -ge "$1" ]; }
guest_holds_less() { [ "$(allocated_mib '*(deleted)')" -lt "$1" ]; }

finds()
{
	hv host check --json >"$T/check" || true
	jq -e --arg status "$1" '.checks[] | select(.topic == "emulated disks") | debug | .status == $status' "$T/check"
}

# The unprivileged user of a VM must be able to reach the copy.
chmod 755 "$RUN"
cp -al "$QEMU13" "$RUN/.qemu13" 2>/dev/null || cp -aT "$QEMU13" "$RUN/.qemu13"
PATH=$RUN/.qemu13/bin:$PATH
MODULE=$RUN/.qemu13/usr/lib/x86_64-linux-gnu/qemu/block-blkio.so

echo "hv host check names the limit of a QEMU without the driver"
mv "$MODULE" "$MODULE.off"
finds warning
grep -q 'at most 16 requests in flight' "$T/check"
mv "$MODULE.off" "$MODULE"
finds ok

"$MKFS" --version 6 --size 8G "$IMG" >/dev/null
mount_volume -o "$SHORT_LEASE"
printf 'LUNETTE-PROGRAM %s\n' ${#PROGRAM} >"$T/disk.img"
truncate -s 4096 "$T/disk.img"
printf %s "$PROGRAM" >>"$T/disk.img"
truncate -s 4G "$T/disk.img"
hv create vm --dir "$MNT" -i "$PWD/guest/guest.img" -m 256 --adapter pvscsi --register
vdisk convert --as thin "$T/disk.img" "$MNT/vm/data.vmdk" >/dev/null
hv set vm --attach-disk "$MNT/vm/data.vmdk" --bus scsi
chmod 700 "$RUN"
refused 3 'without privileges' hv start vm
chmod 755 "$RUN"
hv start vm
equal "$(blkio_disks)" 2
await console_shows vm ^READY
in_guest 'ln -s /dev/$(disk 1) /data1; head -c 1048576 /dev/urandom >/tmp/r'

echo "the guest sees the same disk over NBD"
DESCRIBE='cd /sys/block/$(disk 1); echo 1 >device/rescan; cat size device/inquiry device/vpd_pg* >/tmp/now'
in_guest "$DESCRIBE; [ -s /tmp/now -a -e device/vpd_pgb0 ]; mv /tmp/now /tmp/before"
hv suspend vm
mv "$MODULE" "$MODULE.off"
hv start vm
equal "$(blkio_disks)" 0
in_guest "$DESCRIBE; cmp /tmp/now /tmp/before"
hv suspend vm
mv "$MODULE.off" "$MODULE"
hv start vm
equal "$(blkio_disks)" 2

echo "large writes are in flight together, and are answered after the daemon's death"
in_guest 'dd if=/data1 of=/dev/null count=1 iflag=direct'
QEMU=$(field vm .pid)
WRITE='for i in $(seq 8); do dd if=/tmp/r of=/data1 bs=1M seek=$i oflag=direct & p="$p $!"; done'
kill -STOP "$(server_pid)"
begin_in_guest "$WRITE"'; for i in $p; do wait $i; done'
await pool_holds 8
kill -KILL "$(server_pid)"
await gone "$(server_pid)"
umount -l "$MNT"
await mount_volume -o "$SHORT_LEASE"
await console_shows vm "^@$CALLS 0"
in_guest 'for i in $(seq 8); do dd if=/data1 bs=1M skip=$i count=1 iflag=direct | cmp - /tmp/r; done'

echo "the largest discards"
in_guest '[ $(cat /sys/block/$(disk 1)/queue/discard_max_bytes) = 1073741824 ]; blkdiscard -o 1048576 /data1'
in_guest 'dd if=/data1 bs=1M skip=1 count=8 iflag=direct | cmp -n 8388608 - /dev/zero'

echo "a disk with 4 KiB sectors is added, grows, and is removed"
vdisk create --format thin "$MNT/vm/4k.vmdk" 16M
echo 'ddb.lunette.sectorSize = "4096"' >>"$MNT/vm/4k.vmdk"
hv set vm --attach-disk "$MNT/vm/4k.vmdk" --bus scsi
in_guest 'for host in /sys/class/scsi_host/*; do echo 0 2 0 >$host/scan || true; done'
in_guest 'until [ -b /dev/$(disk 2) ]; do sleep 0.2; done; ln -s /dev/$(disk 2) /data2'
hv extend vm scsi0:2 32M
in_guest 'cd /sys/block/$(disk 2); echo 1 >device/rescan; [ $(cat queue/logical_block_size)/$(cat size) = 4096/65536 ]'
in_guest 'dd if=/tmp/r of=/data2 bs=1M seek=31 oflag=direct; echo sum $(sha256sum </tmp/r)'
hv set vm --remove scsi0:2
console_shows vm "^sum $(tail -c 1M "$MNT/vm/4k-flat.vmdk" | sha256sum | cut -c 1-64)"

echo "the balloon releases memory"
in_guest 'mkdir /fill; mount -t tmpfs -o size=140M fill /fill; head -c 136314880 /dev/zero >/fill/all; umount /fill'
! guest_holds_less 180 || fail "the guest has not used its memory"
in_guest 'insmod /optional/*balloon.ko'
hv set vm --balloon 128
await guest_holds_less 140
hv stop --hard vm
