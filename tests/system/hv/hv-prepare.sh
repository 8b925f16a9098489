#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci
# hv prepare, with a stand-in for virt-v2v: whatever fails, the disks and settings are as before.
# shellcheck source=tests/system/vm-lib.sh
. "$(dirname "$0")/../vm-lib.sh"
command -v qemu-io >/dev/null || skip "no qemu-io"

V2V=$RUN/.v2v
VMX=$MNT/web/web.vmx
chmod 711 "$RUN"
install -d -m 777 "$V2V"
install "$SRC/tests/system/hv/v2v-stand-in" "$V2V/virt-v2v-in-place"
PATH=$V2V:$PATH

# mov si,7c12; mov dx,3f8; mov cx,13; xor ax,ax; mov ds,ax; rep outsb; 1: hlt; jmp 1
boot_sector "$T/login" '\xbe\x12\x7c\xba\xf8\x03\xb9\x0d\x00\x31\xc0\x8e\xd8\xf3\x6e\xf4\xeb\xfd\r\nweb login: '
boot_sector "$T/silent" '\xf4\xeb\xfd'
truncate -s 1M "$T/empty"

# converter MODE BOOT-SECTOR
converter()
{
	rm -f "$V2V/ran"
	install -m 644 "$T/$2" "$V2V/sector"
	echo "$1" | install -m 644 /dev/stdin "$V2V/mode"
}

# disks VMX: the checksum of what the guest reads from each disk.
disks()
{
	local file

	sed -n 's/^[a-z]*0:[01].fileName = "\(.*vmdk\)"/\1/p' "$1" | while read -r file; do
		rm -f "$T/raw"
		vdisk convert --as raw "${1%/*}/$file" "$T/raw" >/dev/null
		md5sum <"$T/raw"
	done | sort
}

state()
{
	disks "$VMX"
	sort "$VMX"
	hv snapshot list --json "$VMX" | jq -c '.snapshots[], .needs_consolidation'
	find "$MNT/web" -name '*.vmdk' -o -name '*.vmsn' | sort
}

is_unchanged()
{
	state | diff "$T/before" - || fail "the VM has changed"
}

# The stand-in has ended, and its directory is removed.
left_nothing()
{
	local pid dir

	read -r pid _ dir _ <"$V2V/ran"
	await gone "$pid"
	[ ! -e "$dir" ] || fail "$dir is left"
}

# prepare_in_background VM [OPTION...]: returns when the disks are written.
prepare_in_background()
{
	hv prepare "$@" >"$T/first.out" 2>&1 &
	FIRST=$!
	await test -e "$V2V/ran"
}

# restores_current_disks ID
restores_current_disks()
{
	equal "$(vmfs backup run "$VMX" "$T/backups")" "$1"
	vmfs backup restore "$T/backups" "$1" "$T/restored$1"
	equal "$(disks "$T/restored$1/web.vmx")" "$(disks "$VMX")"
}

"$MKFS" --size 1G "$IMG" >/dev/null
mount_volume -o "rw,$SHORT_LEASE"
noise 1M >"$T/first.img"
noise 1M >"$T/second.img"
hv create web --dir "$MNT" --memory 16 -i "$T/first.img" --register
vdisk convert --as thin "$T/second.img" "$MNT/web/data & <more>.vmdk"
hv set "$VMX" --attach-disk "$MNT/web/data & <more>.vmdk" scsi0.virtualDev=lsilogic vm.genid=1 vm.genidX=2
hv snapshot create "$VMX" --name earlier
restores_current_disks 1

echo "refusals"
converter succeed login
hv start --paused "$VMX"
refused 3 'must be powered off' hv prepare "$VMX"
hv suspend "$VMX"
refused 3 'is suspended' hv prepare "$VMX"
hv stop --hard "$VMX"
hv set "$VMX" scsi0:1.mode=independent-persistent
refused 3 "scsi0:1 is independent.*'hv set VM scsi0:1.mode=persistent'" hv prepare "$VMX"
hv set "$VMX" scsi0:1.mode=persistent
state >"$T/before"
refused 1 'install the package virt-v2v' env PATH="$PWD/tools" hv prepare "$VMX"
[ ! -e "$V2V/ran" ] || fail "the converter ran"
is_unchanged

echo "a failed conversion"
converter fail login
refused 1 'was reverted: virt-v2v failed: no \[2Jkernel' hv prepare "$VMX"
is_unchanged
left_nothing
read -r _ user _ interfaces <"$V2V/ran"
[ "$user" != 0 ] || fail "the converter ran as root"
equal "$interfaces" lo
converter ide login
refused 1 'was reverted: virt-v2v has no virtio drivers' hv prepare "$VMX"
is_unchanged

echo "snapshots of a root are passed over; of several systems, the user chooses one"
printf '%s\n' 'btrfsvol:/dev/sda2/@/.snapshots/2/snapshot (SLES)' '/dev/sda2 (SLES)' /dev/vg/root-snap |
	install -m 644 /dev/stdin "$V2V/roots"
refused 1 'failed: took /dev/sda2 .SLES. .log' hv prepare "$VMX"
echo '/dev/snappy/root (Debian)' >>"$V2V/roots"
refused 3 "'hv prepare --root'.*: /dev/sda2 .SLES., /dev/snappy/root .Debian., btrfsvol" hv prepare "$VMX"
refused 1 'failed: took /dev/snappy/root' hv prepare "$VMX" --root /dev/snappy/root
refused 1 'no root filesystem /dev/sda; choose one of /dev/sda2' hv prepare "$VMX" --root /dev/sda
rm "$V2V/roots"
is_unchanged

echo "a full datastore, which the converter overlooks"
hv create big --dir "$MNT" --memory 16 --disk 64M:thin
fallocate -l $(($(df --output=avail -B1 "$MNT" | tail -n 1) - (40 << 20))) "$MNT/filler"
converter fill login
refused 1 'was reverted: .*space' hv prepare "$MNT/big/big.vmx"
equal "$(disks "$MNT/big/big.vmx")" "$(head -c 64M /dev/zero | md5sum)"
rm "$MNT/filler"

echo "the datastore is lost"
converter wait login
prepare_in_background "$VMX"
kill_daemon "$(server_pid)"
echo fail >"$V2V/mode"
! wait $FIRST || fail "the command succeeded"
grep 'the revert is incomplete' "$T/first.out"
umount -l "$MNT"
mount_volume -o "rw,$SHORT_LEASE"
refused 3 "'hv prepare' has not finished" hv start "$VMX"
hv snapshot revert "$VMX" lunette-prepare
hv snapshot delete "$VMX" lunette-prepare
hv set "$VMX" vm.genid=1 vm.genidX=2
is_unchanged

echo "a failed boot"
converter succeed empty
refused 1 'was reverted: the converted guest does not boot' hv prepare "$VMX"
is_unchanged
restores_current_disks 2
state >"$T/before"

echo "two at once, and a cancellation"
converter wait login
prepare_in_background "$VMX"
LUNETTE_LOCK_WAIT=0 refused 3 'hv prepare' hv prepare "$VMX"
LUNETTE_LOCK_WAIT=0 refused 3 'hv prepare' hv start "$VMX"
kill -TERM $FIRST
! wait $FIRST || fail "the cancelled command succeeded"
grep 'was reverted: cancelled' "$T/first.out"
is_unchanged
left_nothing

echo "after a kill, the VM does not start, and the next attempt reverts first"
converter wait login
prepare_in_background "$VMX"
kill -KILL $FIRST
wait $FIRST || true
cp "$V2V/ran" "$T/killed"
refused 3 "'hv prepare' has not finished" hv start "$VMX"
refused 3 "'hv prepare' has not finished" hv run "$VMX"
converter fail empty
refused 1 'was reverted' hv prepare "$VMX"
is_unchanged
cp "$T/killed" "$V2V/ran"
left_nothing

echo "the host daemon reverts after a kill during the conversion, and during the boot test"
start_hostd
for mode in wait succeed; do
	converter $mode silent
	prepare_in_background web
	[ $mode = wait ] || await compgen -G "$LUNETTE_CONTROL_DIR/vm/*/control" >/dev/null
	kill -KILL "$HOSTD"
	wait $FIRST "$HOSTD" || true
	start_hostd
	await eval "hv task list --json | jq -e 'all(.tasks[]; .state != \"running\")' >/dev/null"
	is_unchanged
	left_nothing
	equal "$(hv top --json | jq '.machines | length')" 0
	! compgen -G "$LUNETTE_STATE_DIR/boot-tests/*/*.vmx" || fail "the overlay of the boot test is left"
done

echo "an unproven boot keeps the conversion, and the way back"
converter succeed silent
hv prepare --json --timeout 1 web >"$T/result"
equal "$(jq -r .verdict "$T/result")" unknown
grep "unproven" "$T/result"
refused 1 'was prepared before' hv prepare web
hv snapshot revert web lunette-prepare
hv snapshot delete web lunette-prepare
hv set web vm.genid=1 vm.genidX=2
is_unchanged

echo "a guest that boots"
converter succeed login
hv prepare --json web >"$T/result"
equal "$(jq -r .verdict "$T/result")" boots
grep "no X server" "$T/result"
for disk in first second; do
	head -c 64K /dev/zero | tr '\0' v | dd of="$T/$disk.img" bs=64K seek=8 iflag=fullblock conv=notrunc status=none
done
dd if="$T/login" of="$T/first.img" count=1 conv=notrunc status=none
CONVERTED=$(for disk in first second; do md5sum <"$T/$disk.img"; done | sort)
equal "$(disks "$VMX")" "$CONVERTED"
equal "$(field web '[.drives[].node] | join(" ")')" 'virtio0:0 virtio0:1'
restores_current_disks 3
hv snapshot delete web lunette-prepare
equal "$(disks "$VMX")" "$CONVERTED"
hv start web
await console_shows web 'login:'
hv stop --hard web

echo "an overlay on a read-only datastore"
hv create old --dir "$MNT" --memory 16 -i "$T/silent"
kill "$HOSTD"
wait "$HOSTD"
HOSTD=''
unmount "$MNT"
sum=$(fingerprint "$IMG")
mount_volume -o ro
hv start --paused --overlay "$T/overlay" "$MNT/old/old.vmx"
hv stop --hard "$T/overlay/old.vmx"
equal "$(hv prepare --json "$T/overlay/old.vmx" | jq -r .verdict)" boots
unmount "$MNT"
equal "$(fingerprint "$IMG")" "$sum"
