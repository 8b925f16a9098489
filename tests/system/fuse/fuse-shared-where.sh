#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci
# Where file locks don't order all who may write, sharing is refused: filesystems of other machines, also beneath
# loop devices; the file beneath a loop device while that is in use, and the other way round.
# shellcheck source=tests/system/fuse-lib.sh
. "$(dirname "$0")/../fuse-lib.sh"
need_fuse
MNT2=$T/mnt2
mkdir -p "$MNT2" "$T/ctl2"
O=pidfile=$T/pid,control_dir=$T/ctl2

# refused STATUS HOW DEVICE WHY
refused()
{
	status "$1" "$FUSE" -o "$2,rw,$O" "$3" "$MNT2"
	grep -q "$4" "$T/err" || { cat "$T/err"; fail "it doesn't say why"; }
}

# a filesystem that may be anyone's: FUSE
"$MKFS" --size 2G "$IMG" >"$T/out"
"$FUSE" "$IMG" "$MNT"
"$MKFS" --size 300M "$MNT/far.img" >"$T/out"
refused 3 shared "$MNT/far.img" "is on FUSE"
# ... and without that option it is mounted for this host alone
"$FUSE" -o "rw,$O" "$MNT/far.img" "$MNT2" 2>"$T/err"
grep -q "no other host .* is on FUSE" "$T/err" || { cat "$T/err"; fail "it doesn't say that it isn't shared"; }
equal "$("$VMFS" info --json --control-dir "$T/ctl2" "$MNT2" | jq .shared)" false "shared"
echo x >"$MNT2/x"
mkdir "$T/mnt3"
status 3 "$FUSE" -o "$O" "$MNT/far.img" "$T/mnt3"      # ... and not mounted read-only beside it
"$FUSE" -u "$MNT2"

LOOP=$(losetup -f --show "$MNT/far.img" 2>"$T/err") || { "$FUSE" -u "$MNT"; skip "no loop device"; }
trap 'losetup -d "$LOOP" 2>"$T/err" || true; cleanup' EXIT
refused 3 shared "$LOOP" "is on FUSE"
losetup -d "$LOOP"
"$FUSE" -u "$MNT"

# a loop device, and the file beneath
"$MKFS" --size 300M "$T/near.img" >"$T/out"
LOOP=$(losetup -f --show "$T/near.img")
"$FUSE" -o shared,rw "$LOOP" "$MNT"
refused 1 shared "$T/near.img" "another process on this host"
refused 1 exclusive "$T/near.img" "another process on this host"
"$FUSE" -o "shared,rw,$O" "$LOOP" "$MNT2"
echo y >"$MNT2/y"
equal "$(cat "$MNT/y")" y "through the same loop device"
"$FUSE" -u "$MNT2"
"$FUSE" -u "$MNT"
"$FUSE" -o shared,rw "$T/near.img" "$MNT"
refused 1 shared "$LOOP" "another process on this host"
equal "$(cat "$MNT/y")" y "by the file"
"$FUSE" -u "$MNT"
status 0 "$FSCK" -n "$T/near.img"
