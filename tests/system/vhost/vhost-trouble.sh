#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci
# An exported file in trouble: no space left, a lease that lapses, a host that stands still and is taken over
# by another one.  The client, which checks what it reads, gets the error or waits, and nothing else is hurt.
# shellcheck source=tests/system/fuse-lib.sh
. "$(dirname "$0")/../fuse-lib.sh"
need_fuse
command -v jq >/dev/null || skip "no jq"
SOCK=$T/disk.sock
LOAD=$PWD/bench/vhost-load
MNT2=$T/mnt2
mkdir "$MNT2"

load()
{
	"$LOAD" --verify --rw mix --queues 2 --depth 16 "$@" "$SOCK" >"$T/load" 2>&1 &
	PID=$!
}

load_ended()
{
	local rc=0

	wait "$PID" || rc=$?
	[ "$rc" = 0 ] || { cat "$T/load"; "$VMFS" exports "$IMG"; fail "the client ended with $rc"; }
}

exported()
{
	"$VMFS" exports --json "$IMG" | jq ".exports[0].$1"
}

# Until COMMAND says so.
AWAIT_PAUSE=0.05
while_waiting() { kill -0 "$PID" 2>/dev/null || fail "the client has ended: $(cat "$T/load")"; }

waits() { [ "$(exported waiting)" -gt 0 ]; }
answered_more() { [ "$(exported requests)" -gt "$1" ]; }

fill()
{
	dd if=/dev/zero of="$MNT/all" bs=1M oflag=direct status=none 2>"$T/err" && fail "never full"
	grep -q 'No space' "$T/err" || { cat "$T/err"; fail "not full"; }
}

"$MKFS" --size 1500M "$IMG" >/dev/null 2>&1
mount_volume
truncate -s 64M "$MNT/disk"
fill

echo "no space left: an error"
"$VMFS" export "$IMG" /disk --vhost-user "$SOCK" --queues 2 --on-enospc error --socket-owner 1:2 \
	--socket-mode 660
equal "$(stat -c '%u %g %a' "$SOCK")" "1 2 660" "the socket"
load --may-fail --seconds 1
load_ended
[ "$(jq .failed "$T/load")" -gt 0 ] || fail "nothing failed: $(cat "$T/load")"
"$VMFS" unexport "$IMG" /disk

echo "no space left: who needs it waits; what is refused meanwhile"
"$VMFS" export "$IMG" /disk --vhost-user "$SOCK" --queues 2
"$VMFS" locks "$IMG" | grep >/dev/null "file $("$VMFS" stat --json "$IMG" /disk | jq -r .id): exclusive" ||
	{ "$VMFS" locks "$IMG"; fail "its lock isn't shown"; }
load --requests 3000
await waits
for try in "rm $MNT/disk" "mv $MNT/all $MNT/disk" "truncate -s 1M $MNT/disk"; do
	status 1 $try
	grep -qi 'busy' "$T/err" || fail "$try: $(cat "$T/err")"
done
status 3 "$VMFS" rm "$IMG" /disk
status 3 "$VMFS" put "$IMG" /dev/null /disk
"$VMFS" exports "$IMG" | grep >/dev/null 'requests wait: .*all .* are in use' || { "$VMFS" exports "$IMG"; fail "it doesn't say why"; }
rm "$MNT/all"
load_ended
equal "$(jq .failed "$T/load")" 0 "requests that failed"
"$VMFS" unexport "$IMG" /disk
rm "$MNT/disk"
"$FUSE" -u "$MNT"

echo "the lease lapses, and holds again"
mount_volume -o shared,beat_ms=200,lease_ms=1800
truncate -s 64M "$MNT/disk"
"$VMFS" export "$IMG" /disk --vhost-user "$SOCK" --queues 2
load --reconnect --seconds 100000
await answered_more 500
for i in 1 2 3; do
	stop_process "$(server_pid)"
	sleep 1.6
	kill -CONT "$(server_pid)"
	await answered_more $(($(exported requests) + 300))
done

echo "another host: it can't have the file"
"$FUSE" --pidfile "$T/pid2" --control-dir "$T/ctl2" -o shared,beat_ms=200,lease_ms=1800 "$IMG" "$MNT2"
on() { LUNETTE_CONTROL_DIR=$T/$1 "$VMFS" "${@:2}"; }
# refused HOST OPTION...: the export of what the other one has; the message names it
refused()
{
	status 3 on "$1" export "$IMG" "${@:2}" --vhost-user "$SOCK.$1"
	grep -q "is held, mode .*, by .*heartbeat slot" "$T/err" || { cat "$T/err"; fail "it doesn't say who has it"; }
}
refused ctl2 /disk
refused ctl2 /disk --read-only

echo "read-only: both hosts have it, and neither can write"
truncate -s 8M "$MNT/both"
on ctl export "$IMG" /both --read-only --vhost-user "$SOCK.ctl"
refused ctl2 /both
on ctl2 export "$IMG" /both --read-only --vhost-user "$SOCK.ctl2"
id=$(on ctl stat --json "$IMG" /both | jq -r .id)
on ctl locks "$IMG" >"$T/locks"
[ "$(grep -A 2 "file $id: read-only" "$T/locks" | grep -c 'held by')" = 2 ] || { cat "$T/locks"; fail "its lock isn't shown as shared"; }
for s in ctl ctl2; do
	"$LOAD" --rw read --requests 100 --depth 4 "$SOCK.$s" >"$T/load.$s" || { cat "$T/load.$s"; fail "reading"; }
done
on ctl unexport "$IMG" /both
refused ctl /both
on ctl2 unexport "$IMG" /both
on ctl export "$IMG" /both --vhost-user "$SOCK.ctl"
refused ctl2 /both --read-only
on ctl unexport "$IMG" /both

echo "a disk's content: read on one host or written on another"
VDISK=$PWD/tools/vdisk
"$VDISK" create "$MNT/own.vmdk" 8M >/dev/null
on ctl export "$IMG" /own.vmdk --vhost-user "$SOCK.ctl"
for how in "clone $MNT2/own.vmdk $MNT2/copy.vmdk" "snapshot create $MNT2/own.vmdk" "clone --volume $IMG --control-dir $T/none /own.vmdk /copy.vmdk" \
	"convert --volume $IMG --control-dir $T/none /own.vmdk $T/own.raw"; do  # takes no lock, but sees it
	# shellcheck disable=SC2086
	status 3 env LUNETTE_CONTROL_DIR="$T/ctl2" "$VDISK" $how
	grep -qE "in use by another host|is held, mode|another host writes to it" "$T/err" || fail "$how: $(<"$T/err")"
done
on ctl unexport "$IMG" /own.vmdk
printf '%s\n' 'scsi0.present = "TRUE"' 'scsi0:0.present = "TRUE"' 'scsi0:0.fileName = "own.vmdk"' >"$MNT/own.vmx"
"$PWD/tools/hv" snapshot create "$MNT/own.vmx" >/dev/null
on ctl export "$IMG" /own-000001.vmdk --vhost-user "$SOCK.ctl"
cp "$MNT/own.vmx" "$T/own.vmx"
if LUNETTE_CONTROL_DIR=$T/ctl2 "$PWD/tools/hv" snapshot revert "$MNT2/own.vmx" 1 2>"$T/err"; then
	fail "reverted while it runs on another host"
fi
same "$T/own.vmx" "$MNT/own.vmx"
on ctl unexport "$IMG" /own-000001.vmdk
"$PWD/tools/hv" snapshot delete-all "$MNT/own.vmx"
python3 - "$MNT2/own-flat.vmdk" <<-'END' &
	import fcntl, signal, sys
	f = open(sys.argv[1], "rb")
	fcntl.ioctl(f, 0x4cd1)          # SNAP_IOC_KEEP, as vdisk does
	open(sys.argv[1] + ".kept", "w")
	signal.pause()
END
reader=$!
await test -e "$MNT/own-flat.vmdk.kept"
refused ctl /own.vmdk
"$VDISK" clone "$MNT/own.vmdk" "$MNT/copy.vmdk" >/dev/null      # others may read, too
kill "$reader"
wait "$reader" || true
await on ctl export "$IMG" /own.vmdk --vhost-user "$SOCK.ctl"
on ctl unexport "$IMG" /own.vmdk

echo "the host stands still, and is taken over"
export LUNETTE_CONTROL_DIR=$T/ctl2
pid=$(server_pid)
stop_process "$pid"
export2() { "$VMFS" export "$IMG" /disk --vhost-user "$SOCK" --queues 2; }
await export2
[ "$(awk '/^State/ { print $2 }' "/proc/$pid/status" 2>/dev/null || echo Z)" != T ] || fail "the other host lives"
umount -l "$MNT" || true
await answered_more 500
kill -TERM "$PID"
load_ended
equal "$(jq .connects "$T/load")" 2 "connections"
equal "$(jq .failed "$T/load")" 0 "requests that failed"
"$FUSE" -u "$MNT2"
"$FSCK" -n "$IMG" >"$T/fsck.log" || { cat "$T/fsck.log"; fail "vmfs-fsck"; }

echo "a file that lies on two devices"
export LUNETTE_CONTROL_DIR=$T/ctl
"$MKFS" --version 5 --size 300M "$T/a.img" "$T/b.img" >/dev/null 2>&1
"$FUSE" --pidfile "$T/pid" "$T/a.img" "$T/b.img" "$MNT"
# the first file begins on the first device, and nearly fills it
fallocate -l $(($(df -m --output=size "$MNT" | tail -n 1) / 2 - 30))M "$MNT/fill"
dd if=/dev/zero of="$MNT/disk" bs=1M count=50 conv=fsync status=none
"$VMFS" export "$T/a.img" /disk --vhost-user "$SOCK" --queues 2
load --requests 2000 --block 8192
load_ended
"$VMFS" unexport "$T/a.img" /disk
"$FUSE" -u "$MNT"
"$FSCK" -n "$T/a.img" "$T/b.img" >"$T/fsck.log" || { cat "$T/fsck.log"; fail "vmfs-fsck"; }
echo "all as expected"
