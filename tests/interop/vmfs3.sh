#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci
# VMFS-3 and VMFS-L volumes made by make_vmfs3.py, which shares no code with us, are read as their
# manifests say: by `vmfs`, by the mount, by our checker.  The maker itself is held against Debian's
# vmfs-tools and reader.py.
SPARSE=1
# shellcheck source=tests/system/fuse-lib.sh
. "$(dirname "$0")/../system/fuse-lib.sh"
umask 022
command -v python3 >/dev/null || skip "no python3"
HERE=$SRC/tests/interop
READER="python3 $HERE/reader.py"
DEBUG=/usr/sbin/debugvmfs DEBFSCK=/usr/sbin/fsck.vmfs DEBFUSE=/usr/sbin/vmfs-fuse
DIR=$T

# same_tree WHAT: $DIR/found is what the manifest says of everything but the mapped raw device
same_tree()
{
	grep -v ' /disks/raw-rdm' "$DIR/found" | diff <(grep -v ' /disks/raw-rdm' "$DIR/want") - >"$DIR/diff" ||
		fail "$1: $(head -5 "$DIR/diff")"
}

# attributes WHAT: owners, modes and times as `vmfs ls` prints them, sizes of everything
attributes()
{
	"$VMFS" ls -aR --json "${MEMBERS[@]:1}" "${MEMBERS[0]}" / >"$DIR/ls" || fail "$1: vmfs ls"
	python3 - "$DIR/manifest" "$DIR/ls" <<-'END' || fail "$1: vmfs ls"
	import json, sys
	want = {o["path"]: o for o in json.load(open(sys.argv[1]))["objects"]}
	found = {o["path"]: o for o in json.load(open(sys.argv[2]))["entries"] if o["type"] != "system"}
	bad = set(want) ^ set(found)
	for path in set(want) & set(found):
	    w, f = want[path], found[path]
	    same = all(w[k] == f[k] for k in ("type", "uid", "gid", "mtime", "ctime", "atime"))
	    if not same or w["mode"] != f["mode"] & 0o7777 or w["type"] != "directory" and w["size"] != f["size"]:
	        bad.add(path)
	for path in sorted(bad)[:5]:
	    print(path, want.get(path), found.get(path))
	sys.exit(bool(bad))
	END
}

# contents WHAT: one file by `vmfs cat`, all by `vmfs get` and by the mount
contents()
{
	local one="/classes/direct 65537" sum

	sum=$(python3 -c 'import json, sys
print(*(o["sha256"] for o in json.load(open(sys.argv[1]))["objects"] if o["path"] == sys.argv[2]))' \
		"$DIR/manifest" "$one")
	[ "$("$VMFS" cat "${MEMBERS[@]:1}" "${MEMBERS[0]}" "$one" | sha256sum)" = "$sum  -" ] || fail "$1: vmfs cat"
	mkdir "$DIR/copy"
	"$VMFS" get -r "${MEMBERS[@]:1}" "${MEMBERS[0]}" / "$DIR/copy" 2>"$DIR/err" || true
	! grep -v 'raw-rdm' "$DIR/err" || fail "$1: vmfs get"
	$READER local "$DIR/copy" >"$DIR/found"
	same_tree "$1: vmfs get"
	rm -rf "$DIR/copy"
	can_mount || return 0
	"$FUSE" "$DIR"/vol.* "$MNT" -o ro || fail "$1: vmfs-fuse"
	$READER local "$MNT" | grep -v ' /\.[a-z0-9]*\.sf$' >"$DIR/found"
	umount "$MNT"
	same_tree "$1: vmfs-fuse"
}

# Nothing is written to it, and the reason is said.
refused()
{
	local before

	before=$(fingerprint "$IMG")
	! "$VMFS" mkdir "${MEMBERS[@]:1}" "${MEMBERS[0]}" /new 2>"$DIR/err" || fail "$1: written to"
	grep -qiE 'VMFS-3|VMFS-L' "$DIR/err" || fail "$1: $(cat "$DIR/err")"
	equal "$(fingerprint "$IMG")" "$before" "$1"
}

debian()
{
	[ -x "$DEBUG" ] && [ -x "$DEBFSCK" ] || return 0
	python3 "$HERE/make_vmfs3.py" --plain "${@:2}" "$DIR/plain" >"$DIR/manifest.plain"
	"$DEBFSCK" "$DIR/plain" >"$DIR/fsck"
	for what in 'Unallocated blocks' 'Lost blocks       ' 'Undefined inodes  ' 'Orphaned inodes   ' 'Directory errors  '; do
		grep -q "^$what : 0$" "$DIR/fsck" || fail "$1: fsck.vmfs: $(tail -5 "$DIR/fsck")"
	done
	rm "$DIR/plain"
	"$DEBUG" "$IMG" check_vol_bitmaps | grep >/dev/null '^Total errors: 0$' || fail "$1: debugvmfs check_vol_bitmaps"
	can_mount && [ -x "$DEBFUSE" ] || return 0
	"$DEBFUSE" "$IMG" "$MNT"
	$READER local "$MNT" | grep -v ' /\.[a-z0-9]*\.sf$' >"$DIR/found"
	umount "$MNT"
	same_tree "$1: Debian's vmfs-fuse"
}

# try NAME DEVICES ARGUMENT...
try()
{
	local i

	IMG=$DIR/vol.0 MEMBERS=("$DIR/vol.0")
	for ((i = 1; i < $2; i++)); do MEMBERS+=(-d "$DIR/vol.$i"); done
	# shellcheck disable=SC2046
	python3 "$HERE/make_vmfs3.py" "${@:3}" $(seq -f "$DIR/vol.%g" 0 $(($2 - 1))) >"$DIR/manifest"
	$READER manifest "$DIR/manifest" >"$DIR/want"
	$READER tree "$DIR"/vol.* >"$DIR/found" || fail "$1: reader.py tree"
	diff "$DIR/want" "$DIR/found" >"$DIR/diff" || fail "$1: reader.py: $(head -5 "$DIR/diff")"
	$READER check --abandoned 1 "$DIR"/vol.* >"$DIR/out" || fail "$1: reader.py: $(head -5 "$DIR/out")"
	attributes "$1"
	contents "$1"
	refused "$1"
	# one member is enough: the others are beside it
	[ "$("$VMFS" ls -aR "$IMG" / | wc -l)" = "$("$VMFS" ls -aR "${MEMBERS[@]:1}" "$IMG" / | wc -l)" ] ||
		fail "$1: the other members weren't found"
	"$FSCK" -n "$DIR"/vol.* >"$DIR/fsck" 2>&1 || fail "$1: vmfs-fsck: $(tail -5 "$DIR/fsck")"
	[ "$2" -gt 1 ] || [ "$1" != "3.31, 1 MiB" ] || debian "$1" "${@:3}"
	rm -f "$DIR"/vol.*
	echo "$1: $(cat "$DIR/out")"
}

try "3.31, 1 MiB" 1 --bs 1
try "3.58, 2 MiB, three extents" 3 --bs 2 --minor 58 --pes 2
try "VMFS-L, 1 MiB" 1 --bs 1 --local
[ -n "${LUNETTE_SLOW:-}" ] || exit 0
try "3.21, 2 MiB" 1 --bs 2 --minor 21
try "3.54, 4 MiB" 1 --bs 4 --minor 54
try "3.61, 8 MiB" 1 --bs 8 --minor 61
