#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci
# Each kind of header damage, on each extent of a spanned volume.
# shellcheck source=tests/system/rescue/rescue-lib.sh
. "$(dirname "$0")/rescue-lib.sh"

# put_at MIB: a file that starts two blocks before this volume offset.
put_at()
{
	local used

	used=$(vmfs df good/a | awk '$1 == "blocks" { print $3 }')
	vdisk create --volume good/a --format zeroedthick "/filler$1.vmdk" $(($1 - used - 2))M >/dev/null
	noise 4M >"data/$1"
	vmfs put good/a "data/$1" /data
}

# new_span EXTENT...: each has 512 MiB.
new_span()
{
	rm -rf good data
	mkdir good data
	mkfs.vmfs --version "$version" --whole-disk --size 540M "${@/#/good/}" >/dev/null 2>&1
	vmfs mkdir good/a /data
}

# damage EXTENT:KIND...: in a new copy.
damage()
{
	local one block=$((version == 5 ? 512 : 4096)) header=$((2 * MIB)) bitmap

	echo "VMFS-$version: $*"
	rm -rf bad
	cp -r --sparse=always good bad
	bitmap=$((header + block + MIB / 2))
	for one in "$@"; do
		case ${one#*:} in
		header) erase "bad/${one%:*}" $header 512 ;;
		entry) noise 512 | store "bad/${one%:*}" $((header + block)) ;;
		bitmap) erase "bad/${one%:*}" $bitmap 512 ;;
		table) erase "bad/${one%:*}" $((bitmap + (version == 5 ? 1024 : 4096))) 512 ;;
		all) fallocate -p -l 4M "bad/${one%:*}" ;;
		esac
	done
}

# recovers STATUS DEVICE...
recovers()
{
	local more=("${@:3}")

	rm -rf copy
	status "$1" vmfs recover "${more[@]/#/--extent=bad/}" "bad/$2" copy /data
	diff -r data copy/data
}

for version in 5 6; do
	new_span a b c
	[ $version = 6 ] || put_at 512
	put_at 1024
	for kind in header entry bitmap table; do
		for extents in b c 'a b c'; do
			read -ra list <<<"$extents"
			damage "${list[@]/%/:$kind}"
			recovers 0 c b a
		done
	done
	damage b:all c:header
	recovers 4 a b c
	says 'bad/b, which is assumed'
	damage a:all c:all
	recovers 4 c b a
	status 4 vmfs-fuse --salvage bad/a bad/b bad/c mnt
	diff -r data mnt/data
	unmount mnt
	damage b:all c:all
	status 4 vmfs ls --salvage --extent bad/b --extent bad/c bad/a
	says 'do not use bad/b'
	says 'do not use bad/c'
done

version=5
mv good/b other
new_span a b
put_at 512
damage a:all b:all
recovers 4 b a
damage b:all
erase other $((2 * MIB)) 512
status 4 vmfs ls --salvage --extent other bad/a
says 'do not use other'
python3 "$SRC/tests/system/rescue/raid.py" good/b bad/b 256 256 0 2 1 3
status 4 vmfs ls --salvage --extent bad/b bad/a /data/512
cp --sparse=always good/b disk.img
rm bad/b
ln -s "$BAD" bad/b
fails 5 $((2 * MIB)) 512
recovers 0 a b

# Both extents are partitions of one disk.
damage b:header
dd if=bad/b of=bad/a bs=1M seek=540 conv=notrunc,sparse status=none
rm bad/b
printf '%sM,538M,AA31E02A-400F-11DB-9590-000C2911D1B8\n' 1 541 |
	sfdisk -q -X gpt --no-tell-kernel -w never -W never bad/a 2>/dev/null
recovers 4 a
! grep 'loss: /data' out || fail "a file is listed"
