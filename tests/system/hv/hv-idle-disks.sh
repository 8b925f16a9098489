#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci
# Disks on an emulated adapter: every kind of request, no threads while idle, and I/O after that.
# shellcheck source=tests/system/vm-lib.sh
. "$(dirname "$0")/../vm-lib.sh"

threads()
{
	awk '/^Threads:/ { print $2 }' "/proc/$(cat "$T/pid")/status"
}

is_idle()
{
	[ "$(threads)" -lt $((base + 12)) ]
}

# io COMMAND: a qemu-io command, on the VM's second disk and on a raw file.
io()
{
	qemu-io -f raw -c "$1" "$T/expected" >/dev/null
	echo "qemu-io scsi0-1 \"$1\"" >&3
}

mkfs.vmfs --size 8G "$IMG" >/dev/null
vmfs-fuse --pidfile "$T/pid" "$IMG" "$MNT"
counter_image "$T/counter.img"
# shellcheck disable=SC2046
VMX=$(hv create vm --dir "$MNT" -i "$T/counter.img" -m 16 -D 2G:thin $(printf -- '-D 1M:thin %.0s' {1..12}))
base=$(threads)
truncate -s 2G "$T/expected"
mkfifo "$T/monitor.in"
: >"$T/monitor.out"
exec 3<>"$T/monitor.in"
printf '#!/bin/sh\nexec stdbuf -oL qemu-system-x86_64 "$@" -global scsi-hd.share-rw=on -monitor "pipe:%s" >"%s"\n' \
	"$T/monitor" "$T/io.log" >"$T/qemu"
chmod +x "$T/qemu"
hv run --accel tcg --qemu "$T/qemu" --serial "file:$T/com1" "$VMX" </dev/null &
run=$!
await grep -qs A "$T/com1"

io 'write -P 1 512 9M'
io 'write -P 2 1535M 2M'
await grep -qs '^wrote 2097152' "$T/io.log"
await is_idle
io 'read -P 1 512 9M'
io 'write -z 1M 4608'
io 'write -z -u 8M 1528M'
io 'write -f -P 3 2047M 1M'
io 'read -P 2 1536M 1M'
echo quit >&3
wait $run || true
cat "$T/io.log"
equal "$(grep -cE '^(read|wrote) [0-9]' "$T/io.log") $(grep -c failed "$T/io.log" || true)" "7 0"
qemu-img compare -f raw -F raw "$T/expected" "$MNT/vm/vm_1-flat.vmdk"
