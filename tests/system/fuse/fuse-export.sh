#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full
# A file of a mounted volume is the disk of a machine, over vhost-user: a Linux guest fills it and finds
# it intact, also when the volume's process was killed in between; meanwhile nobody else opens it.
# shellcheck source=tests/system/fuse-lib.sh
. "$(dirname "$0")/../fuse-lib.sh"
need_fuse
command -v jq >/dev/null || skip "no jq"
command -v qemu-system-x86_64 >/dev/null || skip "no qemu-system-x86_64"
"$SRC/scripts/build-guest-image" "$PWD/guest" || exit $?
SOCK=$T/disk.sock
SIZE=$((64 << 20))

boot()
{
	qemu-system-x86_64 -machine pc,accel=tcg,memory-backend=mem -cpu max -smp 2 -m 256 \
		-object memory-backend-memfd,id=mem,size=256M,share=on -display none -net none \
		-serial "file:$T/console" -no-reboot -snapshot \
		-drive "file=$PWD/guest/guest.img,format=raw,if=ide" \
		-chardev "socket,id=c0,path=$SOCK,reconnect=1" \
		-device vhost-user-blk-pci,chardev=c0,num-queues=2 </dev/null >"$T/qemu.log" 2>&1 &
	wait $!                         # a job of its own: cleanup() ends it
}

said()
{
	tr -d '\r' <"$T/console" | sed -n "s/^LUNETTE-GUEST: $1/\\1/p"
}

guest_failed()
{
	tail -n 30 "$T/console" "$T/qemu.log"
	"$VMFS" exports "$IMG"
	fail "$*"
}

for version in 5 6; do
	rm -f "$IMG"
	"$MKFS" --version "$version" --size 2G "$IMG" >/dev/null 2>&1
	mount_volume
	truncate -s "$SIZE" "$MNT/thin"
	status 1 "$VMFS" export "$IMG" /absent --vhost-user "$SOCK"
	exec 5<"$MNT/thin"
	rc=0
	"$VMFS" export "$IMG" /thin --vhost-user "$SOCK" 2>"$T/err" || rc=$?
	exec 5<&-
	[ "$rc" = 3 ] || fail "an open file: status $rc: $(cat "$T/err")"
	grep -q 'open through the mount' "$T/err" || fail "not refused for what it is: $(cat "$T/err")"
	"$VMFS" export "$IMG" /thin --vhost-user "$SOCK" --queues 2
	status 3 "$VMFS" export "$IMG" /thin --vhost-user "$SOCK.2"
	for try in "head -c1 $MNT/thin" "truncate -s 0 $MNT/thin"; do
		status 1 $try
		grep -qi 'resource busy' "$T/err" || fail "$try: $(cat "$T/err")"
	done

	boot || guest_failed "QEMU ended with $?"
	sum=$(said 'data ok sha256=\([0-9a-f]*\).*')
	[ -n "$sum" ] || guest_failed "no checksum on the console"
	equal "$("$VMFS" exports --json "$IMG" | jq -r '.exports[0] | "\(.path) \(.failed) \(.trouble)"')" \
		"/thin 0 " "exports"

	echo "VMFS-$version: the volume's process is killed; the next one has what the guest had written"
	pid=$(server_pid)
	kill_daemon "$pid"
	umount -l "$MNT" 2>/dev/null || true
	mount_volume
	"$VMFS" export "$IMG" /thin --vhost-user "$SOCK" --queues 2
	boot || guest_failed "QEMU ended with $?"
	equal "$(said 'former data ok sha256=\([0-9a-f]*\).*')" "$sum" "what the guest found"
	"$VMFS" unexport "$IMG" /thin
	[ ! -e "$SOCK" ] || fail "the socket is left"
	status 1 "$VMFS" unexport "$IMG" /thin
	[ "$(stat -c %s "$MNT/thin")" = "$SIZE" ] || fail "another size"
	PATH=$PATH:/sbin:/usr/sbin
	cp --sparse=always "$MNT/thin" "$T/copy"
	sum=$(said 'data ok sha256=\([0-9a-f]*\).*')
	debugfs -R "dump /payload $T/payload" "$T/copy" >"$T/debugfs.log" 2>&1
	equal "$(sha256sum <"$T/payload")" "$sum  -" "what the mount shows"
	unmount "$MNT"
	status 1 "$VMFS" export "$IMG" /thin --vhost-user "$SOCK"
	"$FSCK" -n "$IMG" >"$T/fsck.log" || { cat "$T/fsck.log"; fail "vmfs-fsck"; }
done
echo "all as expected"
