#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: quick
# What programs expect of a filesystem, through the mount.
# shellcheck disable=SC2119
# shellcheck source=tests/system/fuse-lib.sh
. "$(dirname "$0")/../fuse-lib.sh"
need_fuse
command -v python3 >/dev/null || skip "no python3"

"$MKFS" --size 32G "$IMG" >/dev/null
mount_volume
python3 "$SRC/tests/system/fuse/fuse_posix.py" "$MNT" || fail "posix"

# thousands of names come and go
mkdir "$MNT/many"
(cd "$MNT/many" && seq -f 'name-%05g' 1 5000 | xargs touch)
equal "$(find "$MNT/many" -type f | wc -l)" 5000 "files listed"
rm -rf "$MNT/many"
[ ! -e "$MNT/many" ] || fail "rm -rf left something"

# a tree survives a remount
cp -a /usr/include/linux "$MNT/tree"
"$FUSE" -u "$MNT"
mount_volume
diff -r /usr/include/linux "$MNT/tree" || fail "tree differs after a remount"
"$FUSE" -u "$MNT"
"$PWD/tools/vmfs-fsck" -n "$IMG" || fail "fsck"

# no space: seen by the write that finds none, and given back
"$MKFS" --force --size 600M "$T/small.img" >/dev/null
IMG=$T/small.img mount_volume
python3 "$SRC/tests/system/fuse/fuse_posix.py" "$MNT" small || fail "small volume"
"$FUSE" -u "$MNT"
"$PWD/tools/vmfs-fsck" -n "$T/small.img" || fail "fsck of the small volume"
