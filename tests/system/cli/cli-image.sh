#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci
# The verbs of vmfs on an image that isn't mounted; no root needed.
# shellcheck source=tests/system/fuse-lib.sh
. "$(dirname "$0")/../fuse-lib.sh"
command -v jq >/dev/null || skip "no jq"

"$MKFS" --bare --size 4G -L image "$IMG" >/dev/null

# content of every size class, and holes
for n in 0 1 1024 1025 8192 8193 1048576 5000000; do
	noise "$n" >"$T/f$n"
	"$VMFS" put "$IMG" "$T/f$n" /
	"$VMFS" cat "$IMG" "/f$n" | cmp - "$T/f$n" || fail "cat of $n bytes"
	equal "$("$VMFS" stat --json "$IMG" "/f$n" | jq .size)" "$n" "size"
done
truncate -s 300M "$T/sparse"
printf data | dd of="$T/sparse" bs=1 seek=100000000 conv=notrunc status=none
"$VMFS" put "$IMG" "$T/sparse" /sparse
equal "$("$VMFS" stat --json "$IMG" /sparse | jq -c '[.size,.allocated]')" "[314572800,1048576]" "holes"
equal "$("$VMFS" stat --json -e "$IMG" /sparse | jq '[.extents[] | select(.kind == "data")] | length')" \
	1 "extents"
"$VMFS" get "$IMG" /sparse "$T/sparse2"
same "$T/sparse" "$T/sparse2"
[ "$(stat -c %b "$T/sparse2")" -le 4096 ] || fail "the copy has no holes"

# modes and times
echo x >"$T/m"
chmod 640 "$T/m"
touch -d '2001-02-03 04:05:06 UTC' "$T/m"
"$VMFS" put "$IMG" "$T/m" /renamed
"$VMFS" get "$IMG" /renamed "$T/m2"
equal "$(stat -c '%a %Y' "$T/m2")" "640 981173106" "mode and time"

# pipes
echo from a pipe | "$VMFS" put "$IMG" - /piped
equal "$("$VMFS" get "$IMG" /piped -)" "from a pipe" "pipe"

# trees, names, symlinks
mkdir -p "$T/tree/deep/er"
ln -s ../f "$T/tree/link"
echo ä >"$T/tree/deep/näme with space"
printf 'odd' >"$T/tree/deep/"$'\xff\xfe'
seq 1000 >"$T/tree/deep/er/seq"
touch -d '2010-01-01 UTC' "$T/tree/deep"
"$VMFS" put -r "$IMG" "$T/tree" /
"$VMFS" get -r "$IMG" /tree "$T/back"
diff -r --no-dereference "$T/tree" "$T/back" || fail "trees differ"
equal "$(readlink "$T/back/link")" ../f "symlink"
equal "$(stat -c %Y "$T/back/deep")" 1262304000 "time of a directory"
"$VMFS" put -r "$IMG" "$T/tree" / || fail "put -r again"
equal "$("$VMFS" ls "$IMG" /tree)" "$(printf 'deep\nlink')" "ls"
"$VMFS" ls -R --json "$IMG" /tree | jq -r '.entries[].path' | grep >/dev/null -x /tree/deep/er/seq || fail "ls -R"
"$VMFS" ls -l "$IMG" /tree | grep >/dev/null 'link -> ../f' || fail "ls -l"
equal "$("$VMFS" ls -a "$IMG" / | grep -c '\.sf$')" 7 "system files"

# a symlink that is named: copied with -r, else followed
"$VMFS" put -r "$IMG" "$T/tree/link" /
equal "$("$VMFS" stat --json "$IMG" /link | jq -r .type)" symlink "put -r of a symlink"
ln -s m "$T/follow"
"$VMFS" put "$IMG" "$T/follow" /
equal "$("$VMFS" stat --json "$IMG" /follow | jq -r .type)" file "put of a symlink"

# a damaged file descriptor: the list goes on, and says what is wrong where
id=$("$VMFS" stat --json "$IMG" /renamed | jq -r .id)
at=$((0x1520000 + ((id >> 6 & 0xffff) * 200 + (id >> 22)) * 2048))
cp --sparse=always "$IMG" "$T/damaged"
printf '\0\0\0\0' | dd of="$T/damaged" bs=1 seek=$((at + 0x200)) conv=notrunc status=none
status 1 "$VMFS" ls -l "$T/damaged"
grep -q "^vmfs ls: /renamed: .* volume offset $(printf %#x $((at - 0x1100000)))" "$T/err" ||
	fail "no reason given: $(cat "$T/err")"
grep -q piped "$T/out" || fail "the list ended"
printf '\3' | dd of="$T/damaged" bs=1 seek=$((0x152020c)) conv=notrunc status=none
status 1 "$VMFS" ls "$T/damaged"
grep -q "0x4 at volume offset 0x420000: the root is no directory: type 3" "$T/err" || fail "$(cat "$T/err")"
printf '\1\1\1\1' | dd of="$T/damaged" bs=1 seek=$((0x13000a1)) conv=notrunc status=none
status 1 "$VMFS" ls "$T/damaged"
grep -q "volume offset 0x200000: FS descriptor: fileBlockSize" "$T/err" || fail "$(cat "$T/err")"
rm "$T/damaged"

# removing
"$VMFS" rm "$IMG" /f0 /f1
status 1 "$VMFS" stat "$IMG" /f0
status 1 "$VMFS" rm "$IMG" /f0
"$VMFS" rm -f "$IMG" /f0
status 1 "$VMFS" rm "$IMG" /tree
"$VMFS" rm -r "$IMG" /tree
equal "$("$VMFS" mkdir --json -p "$IMG" /a/b/c | jq -c .)" '{"schema":1}' "nothing to say"
status 1 "$VMFS" mkdir "$IMG" /a
status 1 "$VMFS" rm --dir "$IMG" /a
"$VMFS" rm --dir "$IMG" /a/b/c
equal "$("$VMFS" heartbeats --json "$IMG" | jq '.heartbeats | length')" 0 "heartbeats left"
equal "$("$VMFS" locks --json "$IMG" | jq '.locks | length')" 0 "locks left"

# every structure
for what in fs lvm "heartbeat 0" "resource FB" "resource FD" "resource SB" "resource PB" \
	"resource PB2" "cluster FB 0" "cluster FD 0" "fd 0x4" "fd /sparse" "dir /" "dir 0x4"; do
	# shellcheck disable=SC2086  # words on purpose
	"$VMFS" dump --json "$IMG" $what | jq -e .structure >/dev/null || fail "dump $what"
done
pb=$("$VMFS" dump --json "$IMG" fd /sparse | jq -r '.addresses[0].address')
"$VMFS" dump --json "$IMG" block "$pb" | jq -e '.addresses[0].type == "FB"' >/dev/null ||
	fail "dump block $pb"

# a directory that is a hash table
rm -f "$T/six.img"
"$MKFS" --bare --version 6 --size 2G -L six "$T/six.img" >/dev/null
"$VMFS" mkdir "$T/six.img" /d /d/sub
"$VMFS" put "$T/six.img" "$T/m" /d/file
equal "$("$VMFS" dump --json "$T/six.img" dir /d |
	jq -c '[.entries, .parent.name, (.table | length), [.blocks[].map], [.blocks[1].entries[].name]]')" \
	'[4,"..",2,["0x3","0x5"],["sub","file"]]' "dump of a directory"
rm -f "$T/six.img"

# wrong ways: nothing but the reason, and on the standard error
status 2 "$VMFS"
status 2 "$VMFS" nonsense "$IMG"
status 2 "$VMFS" ls
status 2 "$VMFS" cat "$IMG"
status 2 "$VMFS" ls --nonsense "$IMG"
status 2 "$VMFS" dump "$IMG" nonsense
status 1 "$VMFS" ls "$IMG" /nothing
status 1 "$VMFS" cat "$IMG" /
status 1 "$VMFS" get "$IMG" / "$T/x"
status 1 "$VMFS" put "$IMG" "$T/m" /no/such/dir
"$MKFS" --bare --size 300M "$T/small.img" >/dev/null 2>&1
status 1 "$VMFS" put "$T/small.img" - /endless < <(yes)
grep '/endless: .*the volume is full: all .* file blocks are in use' "$T/err" || fail "$(<"$T/err")"
status 1 "$VMFS" info "$T/nothing"
if [ -s "$T/out" ] || [ ! -s "$T/err" ]; then fail "where errors go"; fi
status 1 "$VMFS" info /dev/null
noise 100000 >"$T/noise"
status 1 "$VMFS" ls "$T/noise"
truncate -s 40M "$IMG"
status 1 "$VMFS" ls "$IMG"
