#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci, long
# An array that starts slowly denies its LUN at first, and fails some commands.  Neither ends a mount or its fencing.
# shellcheck source=tests/system/fuse-lib.sh
. "$(dirname "$0")/../fuse-lib.sh"
# shellcheck source=tests/system/san-lib.sh
. "$SRC/tests/system/san-lib.sh"
# shellcheck source=tests/array/array-lib.sh
. "$SRC/tests/array/array-lib.sh"
need_fuse
need jq

"$MKFS" --size 1G "$IMG" >/dev/null
start_array "$IMG"
array fail code=04/44/00 ops=pr_in count=2
array fail code=04/44/00 ops=pr_out count=2
# Commands live for 4 seconds, and a LUN that is denied for as long is normally gone.
host_mount a "$(array_url a)?timeout=2" rw,fence=pr

array restart seconds=7
array fail code=05/25/00 seconds=14
dd if=<(noise) iflag=fullblock of="$T/mnt-a/file" bs=64k count=1 conv=fsync status=none
grep -q "no such unit" "$T/log-a" || fail "the LUN was never denied: $(cat "$T/log-a")"

array fail code=04/44/00 ops=pr_out count=3
host_unmount a
equal "$(array state | jq -c .registered)" '[]' "keys"
"$FSCK" -n "$IMG"
