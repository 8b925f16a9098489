#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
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
until_state() { until [ "$(info a .host_state 2>/dev/null)" = "$1" ]; do sleep 0.1; done; }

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
		fsck) "$FSCK" --repair -y --undo-file "$T/undo$version" "$T/copy.img" >"$T/out" || [ $? = 1 ] || fail "$(cat "$T/out")" ;;
		rm) status 0 "$VMFS" rm "$T/copy.img" /first1 ;;
		grow) truncate -s +512M "$T/copy.img" && status 0 "$VMFS" grow "$T/copy.img" ;;
		mount) host_mount c "$T/copy.img" rw && rm "$T/mnt-c/first1" && host_unmount c ;;
		esac
		equal "$("$VMFS" cat "$T/copy.img" /note)" joined "after $tool"
		status 0 "$FSCK" -n "$T/copy.img"
	done
done

# The storage under the image fills up.
POOL=$T/mnt-pool
mkdir "$POOL"
mount -t tmpfs -o size=48M pool "$POOL"
IMG=$POOL/lun.img
fill_pool() { cat /dev/zero >"$POOL/ballast" 2>"$T/err" || true; }
for version in 5 6; do
	rm -f "$IMG"
	status 0 "$MKFS" --size 2G --version "$version" "$IMG"
	"$VMFS" put "$IMG" - /old <<<old
	fill_pool
	host_mount a "$IMG" rw
	rm "$A/old"
	sync "$A"
	{ mkdir "$A"/d{1..20} && sync "$A/d20"; } &
	writer=$!
	until_state suspended
	equal "$(info a .lun_full)" true "lun_full"
	equal "$(metric lun_full)" 1 "metric"
	equal "$(metric 'host_state.*suspended')" 1 "state metric"
	"$VMFS" info --control-dir "$T/ctl-a" "$A" >"$T/out"
	grep -q "the LUN is full" "$T/out" || fail "$(cat "$T/out")"
	rm "$POOL/ballast"
	wait "$writer"
	until_state ok
	echo new >"$A/new"
	sync "$A/new"

	# A second signal ends the wait, and the next mount recovers.
	fill_pool
	{ mkdir "$A"/e{1..20} && sync "$A/e20" || true; } 2>"$T/err" &
	until_state suspended
	pid=$(host_pid a)
	while kill "$pid" 2>/dev/null; do sleep 0.1; done
	umount -l "$A" 2>"$T/err" || true
	rm "$POOL/ballast"
	status 0 "$VMFS" mkdir "$IMG" /last
	equal "$("$VMFS" cat "$IMG" /new)" new "file"
	status 0 "$FSCK" -n "$IMG"
done
umount "$POOL"
