#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci
# vmfs recover fills its destination, and either side is changed before it continues.
# shellcheck source=tests/system/rescue/rescue-lib.sh
. "$(dirname "$0")/rescue-lib.sh"
TO=mnt-small/to
PART=$TO/b/disk.lunette-partial

recover() { status "$1" vmfs recover disk.img $TO; }
has() { diff -r --no-dereference "top/$1" "$TO/$1"; }

# Directory a is finished, b is half copied, and c is not begun.
fill()
{
	rm -rf $TO moved
	mount -o remount,size=8M mnt-small
	recover 1
	says 'o space'
	has a
	mount -o remount,size=32M mnt-small
}

refuses()
{
	local before

	before=$(tar -c $TO | cksum)
	recover 3
	says "$1"
	equal "$(tar -c $TO | cksum)" "$before" "the destination after a refusal"
}

as_release_0_3_0() { sed -i '/^files version/,$d' $TO/.lunette-recover; }
unchanged() { :; }
deleted() { rm -r $TO/b $TO/c; }
truncated() { truncate -s 1000 $PART; }
overwritten() { echo x | store $PART 5000; }
written_in_a_hole() { echo x | store $PART $((11 * MIB)); }
exchanged() { cp top/c/disk $PART; }
linked() { ln -sf ../a/disk $PART; }

# source_changed [FILE]: without a trace in the metadata.
source_changed()
{
	noise 512 >sector
	store "top/${1:-b/disk}" 0 <sector
	store disk.img "$(edit disk.img data "/${1:-b/disk}" 0)" <sector
}

mkdir -p top/{a/empty,b,c} mnt-small
mount -t tmpfs small mnt-small
noise 2M >top/a/disk
noise 700 >top/a/x.lunette
ln -s disk top/a/link
noise 9M >top/b/disk
truncate -s 12M top/b/disk
noise 1000000 >top/c/disk
mkfs.vmfs --version 5 --size 300M disk.img >/dev/null
vmfs put -r disk.img top/. /

for state in unchanged as_release_0_3_0; do
	for change in unchanged deleted truncated overwritten written_in_a_hole exchanged linked source_changed; do
		echo "$state, $change"
		fill
		$state
		$change
		recover 0
		has .
		[ $change != unchanged ] || ! grep 'from its start' out || fail "a right file was copied again"
	done
	fill
	$state
	echo x | store $TO/a/disk 5000
	touch -r top/a/disk $TO/a/disk
	refuses a/disk
	mv $TO/a moved
	cp top/a/disk $TO/c/disk
	refuses c/disk
	rm $TO/c/disk
	recover 0
	says 'a/disk was finished'
	has b
	has c
	equal "$(ls -A $TO)" $'b\nc' names
done
fill
source_changed a/disk
refuses 'a/disk has changed on the source'
