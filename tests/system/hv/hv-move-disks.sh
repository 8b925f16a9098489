#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci
# Single disks move with their snapshots and change IDs, also where their names are taken.
# shellcheck source=tests/system/vm-lib.sh
. "$(dirname "$0")/../vm-lib.sh"
ONE=$T/mnt-one TWO=$T/mnt-two

path_of() { field db ".drives[] | select(.node == \"scsi0:$1\").path"; }
places() { field db '[.vmx, .drives[].path] | map(sub(".*/mnt-"; "") | sub("/.*"; "")) | join(" ")'; }

# Each disk has its own image.
has_data()
{
	local n

	for n in 0 1; do
		rm -f "$T/out.raw"
		vdisk convert "$(path_of $n)" "$T/out.raw" >/dev/null
		cmp "$T/out.raw" "$T/$n.img"
	done
}

# moves PLACES ARGUMENT...
moves()
{
	hv move db "${@:2}"
	equal "$(places)" "$1" "the places after 'hv move db ${*:2}'"
	equal "$(find "$ONE" "$TWO" -name '.lunette-move' -o -name '*.pending')" "" "the records of the move"
}

# shellcheck disable=SC2119
start_hostd
for name in one two; do
	"$MKFS" --size 2G -L $name "$T/$name.img" >/dev/null
	hv datastore add $name "$T/$name.img" --mountpoint "$T/mnt-$name"
done
counter_image "$T/0.img"
noise 2M >"$T/1.img"
hv create db -d one -m 16 -i "$T/0.img" --register
mkdir "$TWO/db"
vdisk convert --as thin "$T/1.img" "$TWO/db/db.vmdk" >/dev/null
vdisk track on "$TWO/db/db.vmdk"
hv set db --attach-disk "$TWO/db/db.vmdk"
id=$(vdisk info "$TWO/db/db.vmdk" | sed -n 's/^change_id: //p')
hv snapshot create db --name first
hv snapshot create db --name branch
hv snapshot revert db first

refused 1 'no such disk' hv move db two --disks scsi0:5
refused 1 'either --disks or --from' hv move db two --disks scsi0:0 --from one
for state in off running; do
	[ $state = off ] || hv start --paused db
	refused 1 'already in' hv move db one --disks scsi0:0
	moves "one one one" one
	refused 1 'already in' hv move db one
	moves "one two one" two --disks SCSI0:0
	moves "one two one" two --from two
	moves "two two one" two --disks scsi0:0 --with-config
	hv snapshot create db --name $state
	moves "one one one" one --from two
	moves "one one two" two --disks scsi0:1
	[ $state = off ] || hv stop --hard db
	has_data
	equal "$(vdisk changes "$(path_of 1)" "$id")" "" "the changes"
done
for snapshot in first branch off running; do
	hv snapshot revert db $snapshot
	equal "$(places)" "one one two" "the places of the snapshot $snapshot"
	has_data
done
hv move db two 2>"$T/err"
hv move db one --disks scsi0:1
"$MKFS" --size 2G -L three "$T/three.img" >/dev/null
hv datastore add three "$T/three.img" --mountpoint "$T/mnt-three"
hv move db three 2>"$T/err"
grep 'scsi0:1 was on the separate datastore one' "$T/err"
hv snapshot delete-all db
has_data
equal "$(find "$ONE" "$TWO" -mindepth 1 ! -path "$T/mnt-*/.*")" "" "what is left"

echo "an evacuation finds an unregistered clone, and the image of a snapshot"
hv create gold -d one -m 16 -i "$T/1.img" --register
hv clone gold stray --linked -d two
cp "$T/1.img" "$ONE/tools.iso"
hv set db --cdrom "$ONE/tools.iso"
hv snapshot create db --name cd
hv set db --cdrom none
refused 1 'needs the option "to"' hv datastore evacuate one
status 1 hv datastore evacuate one --to three
grep 'gold .*left .*stray.* needs it' "$T/out"
hv register "$TWO/stray/stray.vmx"
hv pool add team
hv pool put team stray
hv pool quota team --datastores one,two
status 1 hv datastore evacuate one --to three --dry-run
grep 'stray .*failed .*the pool "team" may use no destination' "$T/out"
hv pool quota team --unlimited datastores
hv datastore evacuate one --to three
hv datastore remove one
vdisk convert "$(field stray '.drives[0].path')" "$T/stray.raw" >/dev/null
cmp "$T/stray.raw" "$T/1.img"
hv snapshot revert db cd
cmp "$(field db '.drives[] | select(.kind == "cdrom").path')" "$T/1.img"
