#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full
# hv run on a mounted volume: virtio disks are served by the volume's process, whose end a running machine
# survives; nothing is left exported afterwards.
# shellcheck source=tests/system/fuse-lib.sh
. "$(dirname "$0")/../fuse-lib.sh"
need_fuse
command -v jq >/dev/null || skip "no jq"
command -v qemu-system-x86_64 >/dev/null || skip "no qemu-system-x86_64"
"$SRC/scripts/build-guest-image" "$PWD/guest" || exit $?
HV=$PWD/tools/hv

machine_failed()
{
	tail -n 30 "$T/console" "$T/hv.log" 2>/dev/null
	"$VMFS" exports "$IMG"
	fail "$*"
}

said()
{
	tr -d '\r' <"$T/console" | sed -n "s/^LUNETTE-GUEST: $1/\\1/p"
}

run()
{
	rm -f "$T/console"
	"$HV" run --accel tcg --serial "file:$T/console" --disk-bus virtio --net none "$@" "$VMX" \
		</dev/null 2>"$T/hv.log" &
	PID=$!
}

ended()
{
	local rc=0

	wait "$PID" || rc=$?
	[ "$rc" = 0 ] || machine_failed "hv run ended with $rc"
}

wait_for()
{
	until said "$1" 2>/dev/null | grep >/dev/null .; do
		kill -0 "$PID" 2>/dev/null || machine_failed "hv run has ended before: $1"
		sleep 0.1
	done
}

"$MKFS" --size 2G -L store1 "$IMG" >/dev/null 2>&1
mount_volume
"$HV" create data --dir "$MNT" --disk 64M:thin >/dev/null
rm "$MNT/data/data.vmx"          # the disk is another machine's
DISK=/data/data-flat.vmdk
VMX=$("$HV" create guest --dir "$T" --system-image "$PWD/guest/guest.img" --memory 256 --cpus 2)
printf 'scsi0:1.present = "TRUE"\nscsi0:1.fileName = "%s"\n' /vmfs/volumes/store1/data/data.vmdk >>"$VMX"      # as on ESX, wherever it is mounted

printf 'ide1:0.present = "TRUE"\nide1:0.deviceType = "cdrom-image"\nide1:0.fileName = "/no/such.iso"\n' >>"$VMX"

echo "not as files"
status 1 "$HV" run --disk-path vhost-user "$VMX"
run
wait_for '\(booted .*\)'
equal "$("$VMFS" exports --json "$IMG" | jq -r '[.exports[] | select(.connected and (.queues == 2))] | length')" \
	1 "disks that are served (not the one that TCG boots from)"
grep -q 'ide1:0: /no/such.iso: .*: the CD drive is empty' "$T/hv.log" || machine_failed "no word of the CD drive"
status 1 rm "$MNT$DISK"
status 3 "$VMFS" rm "$IMG" "$DISK"

echo "a snapshot of the disk, and the volume's process is killed in the middle of it"
equal "$("$VMFS" disk --json "$IMG" snapshot /data/data.vmdk | jq -r .disk)" /data/data-000001.vmdk "the disk"
equal "$("$HV" list --json "$T" | jq -c '.machines[] | [.state, .drives[1].bytes]')" "[\"on\",$((64 << 20))]" "what is listed"
pid=$(server_pid)
kill_daemon "$pid"
umount -l "$MNT" 2>/dev/null || true
mount_volume
until "$VMFS" exports --json "$IMG" | jq -e '.exports | length == 1' >/dev/null; do
	kill -0 "$PID" 2>/dev/null || machine_failed "hv run has ended before its disk was served again"
	sleep 0.1
done
echo "folded again, while the guest goes on: the name by which it was served last is gone when it ends"
equal "$("$VMFS" disk --json "$IMG" consolidate /data/data-000001.vmdk | jq -r .disk)" /data/data.vmdk "the disk"
ended
sum=$(said 'data ok sha256=\([0-9a-f]*\).*')
[ -n "$sum" ] || machine_failed "no checksum on the console"
equal "$("$VMFS" exports --json "$IMG" | jq '.exports | length')" 0 "disks that are left exported"

echo "through the mount"
run --disk-path fuse
ended
equal "$(said 'former data ok sha256=\([0-9a-f]*\).*')" "$sum" "what the guest found through the mount"

echo "adapters that aren't virtio, and a link that is booted from: served, too"
FILES=$VMX
VMX=$("$HV" create whole --dir "$MNT" --system-image "$PWD/guest/guest.img" --disk 64M:thin --memory 256 --cpus 2)
"$HV" snapshot create "$VMX" 2>/dev/null
run
wait_for '\(booted .*\)'
read -ra children <"/proc/$PID/task/$PID/children" || true     # no end of line
kill -KILL "$PID"       # its disks are still served then, to nobody
wait "$PID" 2>/dev/null || true
while kill -0 "${children[@]}" 2>/dev/null; do sleep 0.1; done
for bus in vmx virtio; do
	run --disk-bus "$bus"
	wait_for '\(booted .*\)'
	"$HV" snapshot create "$VMX" 2>"$T/err" || { cat "$T/err"; machine_failed "a snapshot while it runs"; }
	grep -q 'disk I/O was paused' "$T/err" || machine_failed "not a snapshot of a machine that runs"
	ended
	[ -n "$(said '\(data ok .*\)')" ] || machine_failed "no checksum on the console"
done
[ -n "$(said '\(former data ok .*\)')" ] || machine_failed "the second run found no data of the first one"
"$HV" snapshot delete-all "$VMX" 2>/dev/null

echo "a guest checks its data all the time: backups, an extension, and a move to another volume, whose process is killed"
more_rounds()
{
	wait_for "\\(round $(($(said '\(round .* ok\)' | wc -l) + 1)) ok\\)"
}
printf 'LUNETTE-ROUNDS 100000' | dd of="$MNT/whole/whole_1-flat.vmdk" conv=notrunc,sync status=none
"$MKFS" --size 1G "$T/other.img" >/dev/null 2>&1
mkdir "$T/mnt-other"
mount_one other
run --disk-bus vmx
wait_for '\(round 0 ok\)'
for disk in whole whole_1; do "$VMFS" disk "$IMG" track /whole/$disk.vmdk on >/dev/null; done
for id in 1 2; do
	equal "$("$VMFS" backup run "$VMX" "$T/backups" 2>"$T/err")" $id "the backup"
	more_rounds
done
equal "$("$VMFS" backup list --json "$T/backups" | jq -c '[.backups[].parent]')" '[null,1]' "what backups need"
"$VMFS" backup verify "$T/backups" >/dev/null
"$VMFS" disk "$IMG" extend /whole/whole_1.vmdk 96M >/dev/null
"$VMFS" disk "$IMG" move /whole/whole_1.vmdk "$T/mnt-other" --host >/dev/null
more_rounds
killed other
mount_one other
more_rounds
more_rounds
while kill -TERM "$PID" 2>/dev/null; do sleep 0.5; done
wait "$PID" || true
[ -z "$(said '\(FAILED.*\)')" ] || machine_failed "the guest has failed"
"$FUSE" -u "$T/mnt-other"
VMX=$FILES

echo "one whose volume's process is gone can be ended"
run
wait_for '\(booted .*\)'
pid=$(server_pid)
kill_daemon "$pid"
for _ in 1 2; do
	kill -TERM "$PID"
	sleep 0.5
done
rc=0
wait "$PID" || rc=$?
equal "$rc" 1 "status of what was ended"
grep -q 'host-qmp-quit' "$T/hv.log" || machine_failed "QEMU didn't answer any more"
umount -l "$MNT" 2>/dev/null || true
mount_volume
"$FUSE" -u "$MNT"
"$FSCK" -n "$IMG" >"$T/fsck.log" || { cat "$T/fsck.log"; fail "vmfs-fsck"; }

echo "where nothing is mounted"
VMX=$("$HV" create elsewhere --dir "$T" --disk 1M --disk 1M --memory 4)
status 1 "$HV" run --accel tcg --disk-bus virtio --disk-path vhost-user "$VMX"
grep -q 'is on no volume' "$T/err" || fail "not refused for what it is: $(cat "$T/err")"
echo "all as expected"
