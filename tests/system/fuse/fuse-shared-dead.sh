#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci
# A host dies that had changed a file in a directory which it didn't have: who wants that file waits for the takeover, and
# nobody else in that directory does.
# shellcheck source=tests/system/fuse-lib.sh
. "$(dirname "$0")/../fuse-lib.sh"
need_fuse
A=$T/mnt-a B=$T/mnt-b

host_mount()
{
	mkdir -p "$T/mnt-$1" "$T/ctl-$1"
	"$FUSE" -o "shared,beat_ms=500,lease_ms=8000,pidfile=$T/pid-$1,control_dir=$T/ctl-$1" "$IMG" "$T/mnt-$1"
}

slots()
{
	"$VMFS" heartbeats --json "$IMG" | jq '.heartbeats | length'
}

# begin NAME COMMAND...: it runs until it waits for an answer of the mount.
begin()
{
	local name=$1 pid

	shift
	"$@" >"$T/$name" 2>&1 &
	pid=$!
	waiting+=("$pid")
	until grep -Eqs 'fuse|request_wait' "/proc/$pid/wchan"; do
		kill -0 "$pid" 2>"$T/err" || { cat "$T/$name"; fail "$name didn't wait"; }
	done
}

"$MKFS" --size 2G --version "${LUNETTE_VERSION:-6}" "$IMG" >"$T/out"
host_mount a
host_mount b
mkdir "$A/d"
for i in 1 2 3; do              # b's kernel doesn't know these names
	echo "$i" >"$A/d/f$i"
done
touch "$B/d/mine"               # the directory is b's now
for i in 1 2 3; do
	chmod 640 "$A/d/f$i"
	echo more >>"$A/d/f$i"
done
exec 5<>"$A/d/f1" 6<>"$A/d/f2" 7<>"$A/d/f3"     # so that a keeps them
sync "$A"/d/f?
kill -KILL "$(cat "$T/pid-a")"
umount -l "$A"

waiting=()
begin stat stat -c %a-%s "$B/d/f1"
begin cat cat "$B/d/f2"
begin ls ls -l --ignore='n*' "$B/d"     # it may read an entry that the loop then removes
for i in $(seq 20); do
	echo "$i" >"$B/d/n$i"
	rm "$B/d/n$i"
done
equal "$(slots)" 2 "slots in use when names were made and removed beside those that wait"
for pid in "${waiting[@]}"; do
	kill -0 "$pid" || fail "it didn't wait for the takeover"
done
for pid in "${waiting[@]}"; do
	wait "$pid" || fail "a command failed after the takeover: $(tail "$T/stat" "$T/cat" "$T/ls")"
done
equal "$(cat "$T/stat")" 640-7 "attributes"
equal "$(cat "$T/cat")" "2
more" "contents"
equal "$(grep -c '^-rw-r----- .* 7 .* f[123]$' "$T/ls")" 3 "files listed"

pid=$(cat "$T/pid-b")
unmount "$B"
tail --pid="$pid" -f /dev/null
status 0 "$FSCK" -n "$IMG"
