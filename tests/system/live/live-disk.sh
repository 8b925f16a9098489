#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci
# A disk changes while a client reads and writes it and checks every block: snapshots, links folded, a longer
# disk, a move, changed blocks; then the volume's process is killed at a random time in each of these, and the
# .vmx names a disk that has all that was written.  LUNETTE_LIVE_KILLS: how often (default 4).
# shellcheck source=tests/system/fuse-lib.sh
. "$(dirname "$0")/../fuse-lib.sh"
need_fuse
command -v jq >/dev/null || skip "no jq"
VDISK=$PWD/tools/vdisk
LOAD=$PWD/bench/vhost-load
SOCK=$T/disk.sock

disk()
{
	"$VMFS" disk --json "$IMG" "$@"
}

# Which descriptor the .vmx names, as a path on the volume.
named()
{
	local file

	file=$(sed -n 's/^scsi0:0.fileName = "\(.*\)"$/\1/p' "$MNT/vm/vm.vmx")
	realpath -sm "/vm/$file"
}

export_disk()
{
	"$VMFS" export "$IMG" "$(named)" --vhost-user "$SOCK" --vmx /vm/vm.vmx
}

start_load()
{
	"$LOAD" --verify --reconnect --rw mix --depth 16 --block 8192 --seconds 100000 --seed "$RANDOM" \
		"$SOCK" >"$T/load" 2>&1 &
	PID=$!
}

answered()
{
	"$VMFS" exports --json "$IMG" | jq '[.exports[].requests] | add'
}

some_more()
{
	local from i

	from=$(answered)
	for ((i = 0; i < 2000; i++)); do
		[ "$(answered)" -lt $((from + 100)) ] || return 0
		kill -0 "$PID" 2>/dev/null || { cat "$T/load"; fail "the client has ended"; }
	done
	"$VMFS" exports "$IMG"
	fail "nothing goes on"
}

end_load()
{
	local rc=0

	kill -TERM "$PID"
	wait "$PID" || rc=$?
	[ "$rc" = 0 ] || { cat "$T/load"; "$VMFS" exports "$IMG"; fail "the client ended with $rc"; }
}

make_volume()
{
	rm -f "$IMG"
	"$MKFS" --version "$1" --size 2G "$IMG" >/dev/null 2>&1
	mount_volume
	mkdir "$MNT/vm" "$MNT/other"
	"$VDISK" create "$MNT/vm/disk.vmdk" 24M --format thin >/dev/null
	printf '.encoding = "UTF-8"\nscsi0:0.fileName = "disk.vmdk"\n' >"$MNT/vm/vm.vmx"
}

# done_with [DISK]: else the one that the .vmx names
done_with()
{
	local disk=${1:-$(named)}

	"$VMFS" unexport "$IMG" "$disk" >/dev/null
	"$VDISK" check "$MNT$disk" >/dev/null || fail "vdisk check"
	"$FUSE" -u "$MNT"
	"$FSCK" -n "$IMG" >"$T/fsck.log" || { cat "$T/fsck.log"; fail "vmfs-fsck"; }
}

for version in 5 6; do
	make_volume "$version"
	export_disk
	start_load
	some_more
	disk track "$(named)" on >/dev/null
	id=$(disk changes "$(named)" | jq -r .change_id)
	some_more
	for format in vmfssparse sesparse vmfssparse; do
		equal "$(disk snapshot --format "$format" "$(named)" | jq -r .disk)" "$(named)" "what the .vmx names"
		some_more
	done
	[ "$(disk changes --since "$id" "$(named)" | jq '.changes | length')" -gt 0 ] || fail "nothing has changed"
	status 1 "$VMFS" disk "$IMG" snapshot /vm/disk.vmdk --child /vm/disk-000003.vmdk
	status 3 "$VMFS" rm "$IMG" /vm/disk-flat.vmdk
	disk extend "$(named)" 25M >/dev/null
	some_more
	echo "fold before=00000001 after=00000002 above=" >"$MNT$(named).fold"       # of a fold that is under way
	status 1 "$VDISK" snapshot delete "$MNT$(named)"
	rm "$MNT$(named).fold" || fail "its marker is gone"
	equal "$(disk consolidate "$(named)" --link /vm/disk-000001.vmdk | jq .links)" 4 "links"
	some_more
	moved=$(disk move "$(named)" /other)
	equal "$(named)" "$(jq -r .disk <<<"$moved")" "where it is"
	equal "$(ls "$MNT/vm")" vm.vmx "what is left behind"
	some_more
	before=$(disk consolidate "$(named)")
	equal "$(jq -r '"\(.disk) \(.links)"' <<<"$before")" "/other/disk.vmdk 1" "all in the base"
	some_more
	end_load
	echo "VMFS-$version: moved $(jq -c '{paused_us, copied_bytes, mirrored_bytes}' <<<"$moved")"
	equal "$(named)" /other/disk.vmdk "the disk"
	done_with
done

echo "to another volume and back"
make_volume 6
"$MKFS" --version 5 --size 1G "$T/second.img" >/dev/null 2>&1
mkdir "$T/mnt2"
"$FUSE" --pidfile "$T/pid2" "$T/second.img" "$T/mnt2"
mkdir "$T/mnt2/vm" "$T/mnt2/own"
export_disk
start_load
some_more
moved=$(disk move "$(named)" "$T/mnt2/vm" --host | jq -r .disk)
equal "$moved" "$T/mnt2/vm/disk.vmdk" "where it is"
# what happens to it there is known to its .vmx, too
for ((k = 1; k < 3; k++)); do
	some_more
	moved=$(disk snapshot "$moved" | jq -r .disk)
	equal "$(sed -n 's/^scsi0:0.fileName = "\(.*\)"$/\1/p' "$MNT/vm/vm.vmx")" "$(portable "$T/mnt2")${moved#"$T/mnt2"}" "what the .vmx names"
done
equal "$moved" "$T/mnt2/vm/disk-000002.vmdk" "the second child"
some_more
disk move "$moved" "$MNT/other" --host >/dev/null       # by its path here
equal "$(named)" /other/disk-000002.vmdk "where it is again"
equal "$(ls "$T/mnt2/vm")" "" "what is left behind"
some_more
disk consolidate "$(named)" >/dev/null
end_load
done_with

echo "a disk of a machine whose .vmx isn't on the volume"
mount_volume
"$VDISK" create "$T/mnt2/own/data.vmdk" 24M --format thin >/dev/null
echo "scsi0:1.fileName = \"$T/mnt2/own/data.vmdk\"" >>"$MNT/vm/vm.vmx"
status 1 "$VMFS" disk "$T/second.img" snapshot /own/data.vmdk --vmx-elsewhere "$T/pid"
grep -q 'no .vmx' "$T/err" || fail "$(<"$T/err")"
"$VMFS" export "$T/second.img" /own/data.vmdk --vhost-user "$SOCK" --vmx-elsewhere "$MNT/vm/vm.vmx"
start_load
moved=$("$VMFS" disk --json "$T/second.img" snapshot /own/data.vmdk | jq -r .disk)
equal "$moved" /own/data-000001.vmdk "the child"
grep -qx "scsi0:1.fileName = \"$T/mnt2$moved\"" "$MNT/vm/vm.vmx" || fail "the .vmx doesn't name it"
beside=$("$VMFS" disk --json "$T/second.img" move "$moved" "$MNT/vm" --host | jq -r .disk)
equal "$beside" "$MNT/vm/data-000001.vmdk" "where it is"
grep -qx 'scsi0:1.fileName = "data-000001.vmdk"' "$MNT/vm/vm.vmx" || fail "$(cat "$MNT/vm/vm.vmx")"
end_load
"$VMFS" unexport "$T/second.img" "$SOCK"
"$FUSE" -u "$T/mnt2"
"$FUSE" -u "$MNT"

echo "a linked clone: its parent is others', too"
make_volume 5
"$VDISK" clone --linked "$MNT/vm/disk.vmdk" "$MNT/other/linked.vmdk"
"$VMFS" export "$IMG" /other/linked.vmdk --vhost-user "$SOCK" >/dev/null
start_load
some_more
disk snapshot /other/linked.vmdk >/dev/null
some_more
equal "$(disk consolidate /other/linked-000001.vmdk | jq -r '"\(.disk) \(.links)"')" "/other/linked.vmdk 2" "its own base"
some_more
end_load
done_with /other/linked.vmdk

echo "exported while it is being changed"
make_volume 6
"$VDISK" create "$MNT/vm/big.vmdk" 96M --format thin >/dev/null
noise 96M >"$T/big"
dd if="$T/big" of="$MNT/vm/big-flat.vmdk" bs=1M conv=notrunc status=none
sed -i s/disk.vmdk/big.vmdk/ "$MNT/vm/vm.vmx"
kept=0
for ((k = 0; k < 40 && kept == 0; k++)); do
	[ "$(named)" = /vm/big.vmdk ] && to=/other || to=/vm
	"$VMFS" disk "$IMG" move "$(named)" "$to" >/dev/null 2>&1 &
	mover=$!
	# An export that races with the start of the move nearly always wins.
	until ((k == 0)) || compgen -G "$MNT$to/big*" >/dev/null || ! kill -0 "$mover" 2>/dev/null; do :; done
	while kill -0 "$mover" 2>/dev/null; do
		if export_disk >/dev/null 2>"$T/err"; then
			"$VMFS" unexport "$IMG" "$SOCK" >/dev/null
		elif grep -q 'is being changed' "$T/err"; then
			kept=1
		fi
	done
	wait "$mover" || true           # its export's end stops it
done
equal "$kept" 1 "times that an export was refused meanwhile"
disk=$MNT$(named)
cmp "$T/big" "${disk%.vmdk}-flat.vmdk" || {
	ls -l "$MNT/vm" "$MNT/other"
	"$VMFS" ls -l "$IMG" /vm /other
	"$VMFS" cat "$IMG" /vm/vm.vmx
	fail "$(named) has other contents"
}
export_disk >/dev/null
done_with

echo "a LUN"
export LUNETTE_SYSROOT=$T/root
mkdir -p "$T/root/dev" "$T/root/proc" "$T/root/sys/class/block/sda/device" "$T/root/sys/class/block/sda/holders"
echo "8 0 1 sda" >"$T/root/proc/partitions"
echo naa.60014050000000000000000000000020 >"$T/root/sys/class/block/sda/device/wwid"
truncate -s 24M "$T/root/dev/sda"
make_volume 6
"$VDISK" delete "$MNT/vm/disk.vmdk"
"$VDISK" create --lun "$T/root/dev/sda" "$MNT/vm/disk.vmdk"
export_disk
start_load
some_more
disk snapshot "$(named)" >/dev/null
some_more
equal "$(disk consolidate "$(named)" | jq .links)" 1 "links"
some_more
end_load
"$VMFS" unexport "$IMG" "$(named)" >/dev/null
"$FUSE" -u "$MNT"
"$FSCK" -n "$IMG" >"$T/fsck.log" || { cat "$T/fsck.log"; fail "vmfs-fsck"; }
[ "$(stat -c %b "$T/root/dev/sda")" -gt 1000 ] || fail "nothing was written to the LUN"
unset LUNETTE_SYSROOT

echo "killed"
make_volume 6
export_disk
start_load
some_more
dirs=(/vm /other)
for ((k = 0; k < ${LUNETTE_LIVE_KILLS:-4}; k++)); do
	"$VMFS" disk "$IMG" snapshot "$(named)" >/dev/null
	some_more
	"$VMFS" disk "$IMG" snapshot "$(named)" >/dev/null
	some_more
	# the process may be gone before it is asked: then this is done without it
	case $((k % 4)) in
	0) "$VMFS" disk --vmx /vm/vm.vmx "$IMG" snapshot "$(named)" ;;
	1) "$VMFS" disk --vmx /vm/vm.vmx "$IMG" consolidate "$(named)" ;;
	2) "$VMFS" disk --vmx /vm/vm.vmx "$IMG" move "$(named)" "${dirs[k / 4 % 2 ? 0 : 1]}" ;;
	3) "$VMFS" disk --vmx /vm/vm.vmx "$IMG" consolidate "$(named)" --link "$(named)" ;;
	esac >"$T/op" 2>&1 &
	op=$!
	sleep "0.0$((RANDOM % 100))"
	pid=$(server_pid)
	kill_daemon "$pid"
	wait "$op" || true
	umount -l "$MNT" 2>/dev/null || true
	mount_volume
	export_disk
	some_more
	"$VMFS" disk "$IMG" consolidate "$(named)" >/dev/null
	some_more
done
end_load
equal "$(jq .connects "$T/load")" $((k + 1)) "connections"
done_with
echo "all as expected"
