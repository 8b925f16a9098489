#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci
# A LUN that is gone for good, under a mount: what is under way fails and says why, the mount can be ended. One that
# is only away while its target starts anew is waited for.
# shellcheck source=tests/system/fuse-lib.sh
. "$(dirname "$0")/../fuse-lib.sh"
# shellcheck source=tests/system/san-lib.sh
. "$(dirname "$0")/../san-lib.sh"
need jq
need_fuse

truncate -s 1500M "$T/a.img" "$T/b.img"

state()
{
	LUNETTE_CONTROL_DIR=$T/ctl-$1 "$VMFS" info --json "$T/mnt-$1" | jq -r .host_state
}

# What waits ends with an error that says that the device is gone; so does what comes.
ends()
{
	wait "$2"
	grep -q "No such device" "$T/dd-$1" || fail "$1: what was written ended with: $(cat "$T/dd-$1")"
	mkdir "$T/mnt-$1/late" 2>"$T/err" && fail "$1: a directory was made without a device"
	grep -q "No such device" "$T/err" || fail "$1: $(cat "$T/err")"
	equal "$(state "$1")" gone "state of $1"
	grep -q "its device is gone" "$T/log-$1" || fail "$1: its log: $(cat "$T/log-$1")"
	host_unmount "$1"
}

writes()
{
	dd if=/dev/zero of="$T/mnt-$1/new" bs=64k count=100 conv=fsync 2>"$T/dd-$1" || true
}

written()
{
	grep -q "^100+0 records out" "$T/dd-$1" && ! grep -q failed "$T/dd-$1" || fail "$1: $(cat "$T/dd-$1")"
}

start_tgt "$T/a.img" "$T/b.img"
for n in 1 2; do
	"$VMFS" format "$URL/$n" >/dev/null
	host_mount "$n" "$URL/$n" fence=file
done
# for a moment there is neither unit nor target, and the target says so
echo before >"$T/mnt-1/f"
sync "$T/mnt-1/f"
tgt_delete --mode target --tid 1 --force
tgt --op new --mode target --tid 1 -T "$IQN:tgt"
tgt --op bind --mode target --tid 1 -I ALL
writes 1 &
WRITER=$!
until grep -q "no such unit" "$T/log-1"; do sleep 0.05; done
tgt --op new --mode logicalunit --tid 1 --lun 1 -b "$T/a.img"
tgt --op new --mode logicalunit --tid 1 --lun 2 -b "$T/b.img"
wait "$WRITER"
written 1
equal "$(state 1)" ok "state"
# the unit is gone; the other one isn't
tgt_delete --mode logicalunit --tid 1 --lun 1
writes 1 &
ends 1 $!
writes 2
written 2
equal "$(state 2)" ok "state of the other volume"
host_unmount 2

# the target is gone: it's another one that answers there
start_istgt "$T/b.img"
"$VMFS" format --force "$URL/0" >/dev/null
host_mount 3 "$URL/0" fence=file
kill -KILL "$ISTGT"
gone "$ISTGT"
sed -i 's/TargetName disk/TargetName other/' "$T/istgt.conf"
restart_istgt
writes 3 &
ends 3 $!
