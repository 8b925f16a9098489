#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci
# A volume that hosts share grows by another LUN: it's reserved, with all hosts registered, before it holds
# anything, and the others find it by themselves.
# shellcheck source=tests/system/fuse-lib.sh
. "$(dirname "$0")/../fuse-lib.sh"
# shellcheck source=tests/system/san-lib.sh
. "$(dirname "$0")/../san-lib.sh"
need_fuse
need jq

# keys LUN: how many hosts are registered there, and the type of the reservation.
keys()
{
	"$VMFS" san reservations --json "$URL/$1" | jq -c '[(.registrations | length), .type]'
}

truncate -s 700M "$T/a.img" "$T/b.img"
truncate -s 8M "$T/c.img"
start_istgt "$T/a.img" "$T/b.img" "$T/c.img"
"$VMFS" format -L san "$URL/0" >"$T/out"
HOST=allow_volatile_pr,beat_ms=200,lease_ms=2000
host_mount a "$URL/0" "$HOST"
host_mount b "$URL/0" "$HOST"
echo before >"$T/mnt-b/before"
equal "$(keys 0)" '[2,7]' "the volume's LUN"
equal "$(keys 1)" '[0,null]' "a LUN of nobody"

# what can't become an extent isn't left reserved
status 1 "$VMFS" grow --control-dir "$T/ctl-a" "$URL/0" --extent "$URL/2"
equal "$(keys 2)" '[0,null]' "a LUN that's too small"
status 1 "$VMFS" grow --control-dir "$T/ctl-a" "$URL/0" --extent "$T/out"

"$VMFS" grow --control-dir "$T/ctl-a" --json "$URL/0" --extent "$URL/1" >"$T/out"
equal "$(jq .devices "$T/out")" 2 "devices"
equal "$(keys 1 | jq -c .[1])" 7 "the new LUN is reserved"
# more than the first LUN has room for, by the other host
noise 5000000 >"$T/f"
fallocate -l 450M "$T/mnt-b/f"
fallocate -l 300M "$T/mnt-b/space"
cp "$T/f" "$T/mnt-b/g"
sync "$T/mnt-b/f" "$T/mnt-b/g"
equal "$(keys 1)" '[2,7]' "all hosts are registered on the new LUN"
cmp "$T/f" "$T/mnt-a/g" || fail "what the other host wrote"
grep -q "the volume has grown to" "$T/log-b" || fail "log: $(cat "$T/log-b")"

# one dies: who goes on throws it out of both
kill -KILL "$(host_pid b)"
until echo after 2>"$T/err" >"$T/mnt-a/after" && cat "$T/mnt-a/f" >/dev/null 2>"$T/err" &&
	[ "$(keys 0)" = '[1,7]' ]; do
	sleep 0.1
done
equal "$(keys 1)" '[1,7]' "the dead host is thrown out of both"
host_forget b
host_unmount a
equal "$(keys 0)" '[0,null]' "nobody"
equal "$(keys 1)" '[0,null]' "nobody"
status 0 "$FSCK" "$T/a.img" "$T/b.img"
kill -KILL "$ISTGT"
