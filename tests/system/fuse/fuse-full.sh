#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci
# A datastore without a free block, and an image whose storage is full, through the programs.
# shellcheck source=tests/system/fuse-lib.sh
. "$(dirname "$0")/../fuse-lib.sh"
# shellcheck source=tests/system/san-lib.sh
. "$(dirname "$0")/../san-lib.sh"
need_fuse
need jq

A=$T/mnt-a B=$T/mnt-b
info() { "$VMFS" info --control-dir "$T/ctl-$1" --json "$T/mnt-$1" | jq -r "$2"; }
metric() { "$VMFS" stats --control-dir "$T/ctl-a" --prometheus "$A" | awk -v m="$1" '$0 ~ m && !/^#/ { print $NF }'; }
has_state() { [ "$(info a .host_state 2>/dev/null)" = "$1" ]; }

fill()
{
	local size n=0

	for size in 64M 8M 1M; do
		while fallocate -l "$size" "$A/$1$((++n))" 2>"$T/err"; do :; done
	done
	sync "$A"
	equal "$(stat -f -c %f "$A")" 0 "free blocks"
}

power_loss()
{
	local h

	for h; do stop_process "$(host_pid "$h")"; done
	for h; do killed "$h"; done
}

for version in 5 6; do
	rm -f "$IMG"
	status 0 "$MKFS" --size 600M --version "$version" "$IMG"
	host_mount a "$IMG" rw
	fill first
	host_mount b "$IMG" rw
	echo joined >"$B/note"
	sync "$B/note"
	equal "$(info b .spare_journal)" "$([ "$version" = 5 ] && echo true || echo false)" "spare journal"
	power_loss a b
	for tool in fsck rm grow mount; do
		cp --sparse=always "$IMG" "$T/copy.img"
		case $tool in
		fsck) "$FSCK" --repair -y --undo-file "$T/undo$version" "$T/copy.img" >"$T/out" || [ $? = 1 ] ||
			fail "$(cat "$T/out")" ;;
		rm) status 0 "$VMFS" rm "$T/copy.img" /first1 ;;
		grow) truncate -s +512M "$T/copy.img"; status 0 "$VMFS" grow "$T/copy.img" ;;
		mount) host_mount c "$T/copy.img" rw; rm "$T/mnt-c/first1"; host_unmount c ;;
		esac
		equal "$("$VMFS" cat "$T/copy.img" /note)" joined "after $tool"
		status 0 "$FSCK" -n "$T/copy.img"
	done
done

# The storage under the image fills up.
POOL=$T/mnt-pool
mkdir "$POOL"
mount -t tmpfs -o size=64M pool "$POOL"
IMG=$POOL/lun.img
fill_pool() { cat /dev/zero >"$POOL/ballast" 2>"$T/err" || true; }

# Competes for every free page, with data, descriptors, directories and pointer blocks.
consume()
{
	local n=0

	while [ ! -e "$T/stop" ]; do
		dd if=<(noise) iflag=fullblock of="$A/vm/disk" bs=1M count=8 oflag=append conv=notrunc,fsync ||
			touch "$T/refused"
		mkdir "$A/vm/dir$((++n))" || true
		touch "$A/vm/file$n"-{1..8} || true
		echo x | dd of="$A/vm/sparse" bs=1M seek=$((n * 600)) conv=notrunc,fsync || true
		sleep 0.1
	done 2>/dev/null
}
has_grown() { [ "$(du -sm "$A/vm" | cut -f1)" -ge "$1" ]; }
is_drained() { [ "$(info a .unmap.queued_bytes)" = 0 ]; }
pool_has_mib() { [ $(($(stat -f -c '%a * %S' "$POOL") >> 20)) -ge "$1" ]; }

# delete_when_full HOST [COMMAND...]: the writer on host a gets the space of a file that HOST deletes.
delete_when_full()
{
	local writer before

	rm -f "$T/stop" "$T/refused"
	mkdir "$A/vm"
	noise 20M >"$A/old"
	echo end | dd of="$A/old" bs=1G seek=7 conv=notrunc,fsync status=none
	consume &
	writer=$!
	await test -e "$T/refused"
	fill_pool
	before=$(du -sm "$A/vm" | cut -f1)
	rm "$T/mnt-$1/old"
	[ $# = 1 ] || LUNETTE_CONTROL_DIR=$T/ctl-$1 "${@:2}"
	await has_grown $((before + 12))
	touch "$T/stop"
	wait "$writer"
	rm -r "$A/vm" "$POOL/ballast"
	# The queue is also empty before the freed blocks enter it, and while they are being unmapped.
	await pool_has_mib 24
	await is_drained
}

for version in 5 6; do
	rm -f "$IMG"
	status 0 "$MKFS" --size 2G --version "$version" "$IMG"
	"$VMFS" put "$IMG" - /old <<<old
	fill_pool
	host_mount a "$IMG" rw
	rm "$A/old"
	sync "$A"
	status 1 mkdir "$A"/d{1..20}
	grep -q "No space left" "$T/err" || fail "$(cat "$T/err")"
	sync "$A"
	equal "$(info a .host_state)" ok "state"
	rm "$POOL/ballast"
	host_unmount a
	host_mount a "$IMG" rw
	host_mount b "$IMG" rw
	delete_when_full b
	delete_when_full a
	host_unmount b
	host_mount b "$IMG" rw,unmap=off
	delete_when_full b "$PWD/tools/vmkfstools" -y "$B"
	host_unmount b
	echo new >"$A/new"
	sync "$A/new"
	host_unmount a

	# An array that stores no zeroes can refuse the journal.
	# A second signal ends the wait; the next mount recovers.
	host_mount a "$IMG" rw
	stop_process "$(host_pid a)"
	fallocate --dig-holes "$IMG"
	fill_pool
	kill -CONT "$(host_pid a)"
	{ chmod 600 "$A/new" && sync "$A/new" || true; } 2>"$T/err" &
	await has_state suspended
	equal "$(metric lun_full)" 1 "metric"
	pid=$(host_pid a)
	while kill "$pid" 2>/dev/null; do sleep 0.1; done
	umount -l "$A" 2>"$T/err" || true
	rm "$POOL/ballast"
	status 0 "$VMFS" mkdir "$IMG" /last
	equal "$("$VMFS" cat "$IMG" /new)" new "file"
	status 0 "$FSCK" -n "$IMG"
done
umount "$POOL"
