#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full
# Two guests, each with a file of the same volume as its disk, read and write and check what they read, past their
# caches, while the volume's process is killed and started again: no record is lost, repeated or stale.
# LUNETTE_GUEST_KILLS: how often.
# shellcheck source=tests/system/fuse-lib.sh
. "$(dirname "$0")/../fuse-lib.sh"
need_fuse
command -v jq >/dev/null || skip "no jq"
command -v qemu-system-x86_64 >/dev/null || skip "no qemu-system-x86_64"
${CC:-cc} -O2 -static -pthread -o "$T/program" "$SRC/bench/guest-check.c" 2>"$T/err" || skip "no static libc to link with"
"$SRC/scripts/build-guest-image" "$PWD/guest" || exit $?
KILLS=${LUNETTE_GUEST_KILLS:-2}
GUESTS="a b"
declare -A QEMU READER

broken()
{
	tail -n 30 "$T"/console.* "$T"/qemu.*
	"$VMFS" exports "$IMG"
	fail "$*"
}

# said GUEST PATTERN
said()
{
	tr -d '\r' <"$T/console.$1" 2>/dev/null | sed -n "s/^LUNETTE-GUEST: $2/\\1/p" | tail -n 1
}

checked()
{
	local n

	n=$(said "$1" 'checked \([0-9]*\)$')
	echo "${n:-0}"
}

# Until GUEST has checked as many as that.
until_checked()
{
	local i

	for ((i = 0; i < 1800; i++)); do
		[ "$(checked "$1")" -lt "$2" ] || return 0
		! said "$1" '\(FAILED.*\)' | grep >/dev/null . || broken "guest $1 has failed"
		kill -0 "${QEMU[$1]}" 2>/dev/null || broken "QEMU of guest $1 has ended"
		sleep 0.1
	done
	broken "guest $1 doesn't go on"
}

# Until each has done N more.
more()
{
	local g
	local -A want

	for g in $GUESTS; do
		want[$g]=$(($(checked "$g") + $1))
	done
	for g in $GUESTS; do
		until_checked "$g" "${want[$g]}"
	done
}

serve()
{
	local g

	for g in $GUESTS; do
		"$VMFS" export "$IMG" "/$g" --vhost-user "$T/$g.sock" --queues 2
	done
}

boot()
{
	mkfifo "$T/con.$1.in" "$T/con.$1.out"
	cat "$T/con.$1.out" >"$T/console.$1" &
	READER[$1]=$!
	qemu-system-x86_64 -machine pc,accel=tcg,memory-backend=mem -cpu max -smp 2 -m 262152k \
		-object memory-backend-memfd,id=mem,size=262152k,share=on -display none -net none \
		-chardev "pipe,id=con,path=$T/con.$1" -serial chardev:con -no-reboot -snapshot \
		-drive "file=$PWD/guest/guest.img,format=raw,if=ide" \
		-chardev "socket,id=c0,path=$T/$1.sock,reconnect=1" \
		-device vhost-user-blk-pci,chardev=c0,num-queues=2 </dev/null >"$T/qemu.$1" 2>&1 &
	QEMU[$1]=$!
}

# They read all of it once more, and end.
finish()
{
	local g n rc

	for g in $GUESTS; do
		echo "end" >"$T/con.$g.in"
	done
	for g in $GUESTS; do
		rc=0
		wait "${QEMU[$g]}" || rc=$?
		[ "$rc" = 0 ] || broken "QEMU of guest $g ended with $rc"
		wait "${READER[$g]}"
		n=$(said "$g" 'all checked, \([0-9]*\) requests$')
		[ -n "$n" ] || broken "guest $g didn't say that all is well"
		echo "guest $g: $n requests checked, $KILLS kills"
	done
}

"$MKFS" --size 2G "$IMG" >/dev/null 2>&1
mount_volume
for g in $GUESTS; do
	printf 'LUNETTE-PROGRAM %d 4' "$(stat -c %s "$T/program")" >"$MNT/$g"
	dd if="$T/program" of="$MNT/$g" bs=4096 seek=1 conv=notrunc status=none
	truncate -s 96M "$MNT/$g"
done
serve
for g in $GUESTS; do
	boot "$g"
done
more 500
for ((k = 0; k < KILLS; k++)); do
	pid=$(server_pid)
	kill_daemon "$pid"
	umount -l "$MNT" 2>/dev/null || true
	mount_volume
	serve
	more 200
done
finish
equal "$("$VMFS" exports --json "$IMG" | jq -r '[.exports[].failed] | add')" 0 "requests that failed"
for g in $GUESTS; do
	"$VMFS" unexport "$IMG" "/$g"
done
"$FUSE" -u "$MNT"
"$FSCK" -n "$IMG" >"$T/fsck.log" || { cat "$T/fsck.log"; fail "vmfs-fsck"; }
echo "all as expected"
