#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci
# vdisk and vmkfstools on volumes that aren't mounted: what they do, print and refuse; then fsck.
set -euo pipefail

TOOLS=$PWD/tools
DIR=$(mktemp -d "${TMPDIR:-/tmp}/cli-vdisk.XXXXXX")
T=$DIR
# shellcheck source=tests/lib/helpers.sh
. "$(dirname "$0")/../../lib/helpers.sh"
trap 'rm -rf "$DIR"' EXIT
export LUNETTE_CONTROL_DIR=$DIR
cd "$DIR"

die() { echo "FAILED: $*"; exit 1; }
vk() { "$TOOLS/vmkfstools" --volume vol.img "$@"; }
vd() { local v=$1; shift; "$TOOLS/vdisk" "$v" --volume vol.img "$@"; }
is() { [ "$2" = "$3" ] || die "$1: '$2', expected '$3'"; }

for version in 5 6; do
	truncate -s 1200M vol.img
	"$TOOLS/vmkfstools" -C vmfs$version -S disks vol.img >/dev/null || die "format"
	"$TOOLS/vmfs" mkdir vol.img /m
	is create "$(vk -c 30m -d thin /m/a.vmdk)" "Create: 100% done."
	vk -c 30m /m/a.vmdk >/dev/null 2>&1 && die "made a disk over another"
	is "an object where there is nothing to report" "$(vd create --json /m/j.vmdk 1M | tr -d ' \n')" '{"schema":1}'
	vd delete /m/j.vmdk
	is "map of thin" "$(vk -t0 /m/a-flat.vmdk | grep -c NOMP)" 1
	noise 30M >raw.img
	dd if=/dev/zero of=raw.img bs=1M seek=5 count=10 conv=notrunc status=none
	vd convert raw.img /m/b.vmdk --verify || die "import"
	is "thin import" "$(vk -t0 /m/b-flat.vmdk | grep -c 'NOMP')" 1

	# From one volume to another, and to and from files.
	truncate -s 1200M other.img
	"$TOOLS/vmkfstools" -C vmfs$((11 - version)) other.img >/dev/null || die "format"
	"$TOOLS/vdisk" clone --from-volume vol.img /m/b.vmdk --to-volume other.img /b.vmdk --verify || die "to another volume"
	"$TOOLS/vdisk" clone --from-volume other.img /b.vmdk packed.vmdk --format stream || die "to a file"
	"$TOOLS/vdisk" convert packed.vmdk --to-volume other.img /c.vmdk --as monosparse || die "from a file"
	is "clone to another volume" "$("$TOOLS/vmkfstools" -i /m/b.vmdk --from-volume vol.img --to-volume other.img -d thin /d.vmdk |
		tail -1)" "Clone: 100% done."
	"$TOOLS/vmkfstools" -U --to-volume other.img /d.vmdk 2>/dev/null && die "--to-volume without -i"
	for d in b c d; do
		"$TOOLS/vdisk" convert --from-volume other.img /$d.vmdk back.img
		cmp raw.img back.img || die "$d has something else on the other volume"
		rm back.img
	done
	"$TOOLS/vdisk" convert raw.img --from-volume other.img /e.vmdk 2>/dev/null && die "a raw file on a volume"
	"$TOOLS/vmfs-fsck" -n other.img >/dev/null || die "fsck of the other volume"
	rm other.img packed.vmdk

	# A disk of ESX 2, and volumes that don't become newer ones.
	"$TOOLS/vmfs" put vol.img raw.img /m/old.vmdk
	vk -M -a buslogic /m/old.vmdk || die "migrate"
	is "files of an old disk" "$("$TOOLS/vmfs" ls vol.img /m | grep old | paste -sd,)" old-flat.vmdk,old.vmdk
	is "its adapter" "$("$TOOLS/vmfs" cat vol.img /m/old.vmdk | grep adapterType)" 'ddb.adapterType = "buslogic"'
	vd convert /m/old.vmdk back.img
	cmp raw.img back.img || die "an old disk shows something else"
	vk -M /m/old.vmdk 2>err && die "migrated twice"
	grep -q "is a descriptor already" err || die "$(cat err)"
	vk -M /m/old-flat.vmdk 2>err && die "migrated a disk's content"
	grep -q "/m/old-flat.vmdk is an extent of /m/old.vmdk" err || die "$(cat err)"
	vk -U /m/old.vmdk
	rm back.img
	"$TOOLS/vmkfstools" -T vol.img 2>err && die "upgraded"
	grep -q "vmfs convert" err || die "$(cat err)"

	# A chain, folded; the disk reads as the file all the time.
	is snapshot "$(vd snapshot create /m/b.vmdk)" /m/b-000001.vmdk
	is snapshot "$(vd snapshot create --format sesparse /m/b-000001.vmdk)" /m/b-000002.vmdk
	is "links" "$(vd snapshot list /m/b-000002.vmdk | wc -l)" 3
	vd delete /m/b.vmdk 2>/dev/null && die "deleted a parent"
	vk -X 60m /m/b.vmdk >/dev/null 2>&1 && die "extended a parent"
	vd convert /m/b-000002.vmdk back.img
	cmp raw.img back.img || die "the chain shows something else"
	is "consolidate" "$(vd snapshot consolidate /m/b-000002.vmdk)" /m/b.vmdk
	rm back.img
	vd convert /m/b.vmdk back.img
	cmp raw.img back.img || die "the base shows something else"
	rm back.img

	# Linked clones: their parent is others', too, wherever they lie.
	for d in x y; do
		"$TOOLS/vmfs" mkdir vol.img /$d
		vd clone --linked m/b.vmdk /$d/$d.vmdk
	done
	vd clone --linked /m/b.vmdk /m/z.vmdk
	vd delete m/b.vmdk 2>/dev/null && die "deleted the parent of a linked clone"
	vd delete /m/z.vmdk
	# ESX makes them without a note beside the parent.
	"$TOOLS/vmfs" cat vol.img /y/y.vmdk | sed 's|"../m/b|"/vmfs/volumes/disks/m/b|' >y.vmdk
	grep -q volumes/disks/m/b.vmdk y.vmdk || die "$(cat y.vmdk)"
	"$TOOLS/vmfs" rm vol.img /y/y.vmdk
	"$TOOLS/vmfs" put vol.img y.vmdk /y/y.vmdk
	is "the child of a parent" "$(vd snapshot create /m/b.vmdk)" /m/b-000001.vmdk
	for how in "snapshot consolidate /m/b-000001.vmdk" "delete /m/b.vmdk" "extend /m/b.vmdk 60M"; do
		"$TOOLS/vmfs" rm vol.img /m/b.vmdk.clones
		# shellcheck disable=SC2086
		vd $how 2>err && die "$how, though it has clones"
		grep -q "/m/b.vmdk is the parent of /m/.*[xy].vmdk" err || die "$how: $(cat err)"
		[ "$how" = "${how/consolidate/}" ] || vd delete /m/b-000001.vmdk
	done
	is "what a linked clone names" "$("$TOOLS/vmfs" cat vol.img /x/x.vmdk | grep Hint)" 'parentFileNameHint="../m/b.vmdk"'
	vd snapshot create /x/x.vmdk >/dev/null
	vd snapshot delete /x/x.vmdk --top /x/x-000001.vmdk >/dev/null 2>err && die "folded into others' parent"
	grep -q "/x/x.vmdk is its linked clone" err || die "$(cat err)"
	is "its own base" "$(vd snapshot consolidate /x/x-000001.vmdk)" /x/x.vmdk
	for d in x y; do
		vd convert /$d/$d.vmdk back.img
		cmp raw.img back.img || die "linked clone $d"
		vd delete /$d/$d.vmdk
		rm back.img
	done

	# One that others made has no UUID of its own: then machines tell that it's another disk, templates, too.
	vd clone --linked /m/b.vmdk /m/z.vmdk
	"$TOOLS/vmfs" cat vol.img /m/z.vmdk | sed '/ddb.uuid/d' >z.vmdk
	"$TOOLS/vmfs" rm vol.img /m/z.vmdk
	"$TOOLS/vmfs" put vol.img z.vmdk /m/z.vmdk
	vd snapshot create /m/z.vmdk >/dev/null
	for vmx in /m/b.vmx /x/far.vmtx; do
		printf 'scsi0:0.present = "TRUE"\nscsi0:0.fileName = "../m/b.vmdk"\n' >b.vmx
		"$TOOLS/vmfs" put vol.img b.vmx $vmx
		vd snapshot consolidate /m/z-000001.vmdk 2>err && die "folded into the disk of $vmx"
		grep -q "/m/b.vmdk is the disk of $vmx" err || die "$(cat err)"
		"$TOOLS/vmfs" rm vol.img $vmx
	done
	sed 's|b.vmdk|z.vmdk|' b.vmx >z.vmx
	"$TOOLS/vmfs" put vol.img z.vmx /x/z.vmx
	vd snapshot delete /m/z.vmdk --top /m/z-000001.vmdk 2>err && die "removed the disk of /x/z.vmx"
	grep -q "/m/z.vmdk is the disk of /x/z.vmx" err || die "$(cat err)"
	"$TOOLS/vmfs" rm vol.img /x/z.vmx
	vd delete /m/z-000001.vmdk
	vd delete /m/z.vmdk

	# Somebody opens a parent for writing: no longer by itself, but when it's said that that is well.
	vd snapshot create /m/b.vmdk >/dev/null
	vd snapshot create /m/b-000001.vmdk >/dev/null
	vd track on /m/b-000002.vmdk
	id=$(vd info --json /m/b-000002.vmdk | jq -r .change_id)
	vd changes /m/b-000002.vmdk "$id" >/dev/null || die "changes since $id"
	"$TOOLS/vmfs" cat vol.img /m/b.vmdk | sed 's/^CID=.*/CID=12345678/' >b.vmdk
	"$TOOLS/vmfs" rm vol.img /m/b.vmdk
	"$TOOLS/vmfs" put vol.img b.vmdk /m/b.vmdk
	vk -x check /m/b-000002.vmdk >/dev/null 2>&1 && die "a parent that was opened for writing"
	vk -x repair /m/b-000001.vmdk >/dev/null 2>&1 && die "repaired below a child"
	is repair "$(vk -x repair /m/b-000002.vmdk | tail -1)" "Disk was successfully repaired."
	is "second repair" "$(vd check --repair --json /m/b-000002.vmdk | jq -c '[.problems, .repaired]')" "[0,0]"
	vd changes /m/b-000002.vmdk "$id" >/dev/null 2>&1 && die "a change id from before the repair"
	vd convert /m/b-000002.vmdk back.img
	cmp raw.img back.img || die "the repaired chain shows something else"
	rm back.img
	vd snapshot consolidate /m/b-000002.vmdk >/dev/null

	is clone "$(vk -i /m/b.vmdk -d zeroedthick /m/c.vmdk | tail -1)" "Clone: 100% done."
	is grow "$(vk -X 40m /m/c.vmdk)" "Grow: 100% done."
	is zero "$(vk -k /m/c.vmdk)" "Eagerly zeroing: 100% done."
	is "map of eager" "$(vk -t0 /m/c-flat.vmdk | grep -c 'NOMP\|Z-')" 0
	is punch "$(vk -K /m/c.vmdk)" "Hole Punching: 100% done."
	is "map of punched" "$(vk -t0 /m/c-flat.vmdk | grep -c NOMP)" 2
	vk -E /m/c.vmdk /m/d.vmdk
	is check "$(vk -e /m/d.vmdk)" "Disk chain is consistent."
	uuid=$(vk -J getuuid /m/d.vmdk)
	[[ $uuid =~ ^UUID\ is\ 60\ 00\ C2\ 9[0-9a-f](\ [0-9a-f]{2}){4}-([0-9a-f]{2}\ ){7}[0-9a-f]{2}$ ]] || die "UUID: $uuid"
	new=$(vk -J setuuid /m/d.vmdk)
	is "new UUID" "$(vk -J getuuid /m/d.vmdk)" "$new"
	[ "$new" != "$uuid" ] || die "the UUID is the same"
	vd track on /m/d.vmdk
	is "capacity" "$(vd info --json /m/d.vmdk | jq .capacity_bytes)" $((40 << 20))
	vk -D /m/d-flat.vmdk | grep >/dev/null 'len 41943040, nb 20' || die "dump: $(vk -D /m/d-flat.vmdk)"
	used=$(stat -c %b vol.img)
	vk -U /m/b.vmdk
	"$TOOLS/vmkfstools" -y vol.img --reclaimBlocksUnit 100 | grep >/dev/null "^Reclaimed free blocks of vol.img: .* MB.$" || die "reclaim"
	[ "$(stat -c %b vol.img)" -lt $((used - 40000)) ] || die "reclaimed: $used blocks before, $(stat -c %b vol.img) now"
	is "break lock" "$("$TOOLS/vmkfstools" -B vol.img)" "It was not locked."
	"$TOOLS/vmkfstools" -L reserve vol.img 2>err && die "reserved a file"
	grep -q "no block device that speaks SCSI" err || die "$(cat err)"
	"$TOOLS/vmkfstools" -P vol.img | grep >/dev/null "^VMFS-$version\." || die "queryfs"
	is "resources" "$("$TOOLS/vmkfstools" -P -h -v 10 vol.img | sed -n 's|^Files (max/free): [0-9]*/||p')" \
		"$("$TOOLS/vmfs" df --json vol.img | jq .files_free)"
	for d in a d; do vk -U /m/$d.vmdk || die "delete $d"; done
	is "left" "$("$TOOLS/vmfs" ls vol.img /m)" ""
	"$TOOLS/vmfs-fsck" -n vol.img >/dev/null || die "fsck"
	rm vol.img raw.img
done

# Where files can share blocks, a copy is made of them, and is still one.
xfs=$DIR/xfs
mkdir "$xfs"
truncate -s 320M xfs.img
if command -v mkfs.xfs >/dev/null && mkfs.xfs -q -m reflink=1 xfs.img && mount -o loop xfs.img "$xfs" 2>/dev/null; then
	trap 'umount "$xfs"; rm -rf "$DIR"' EXIT
	noise 10M >"$xfs/raw.img"
	"$TOOLS/vdisk" convert "$xfs/raw.img" "$xfs/a.vmdk"
	is shared "$("$TOOLS/vdisk" clone --verify --json "$xfs/a.vmdk" "$xfs/b.vmdk" | jq -c '[.data_bytes, .shared_bytes]')" \
		"[0,$((10 << 20))]"
	is "a thick copy" "$("$TOOLS/vdisk" clone --json --format zeroedthick "$xfs/a.vmdk" "$xfs/c.vmdk" |
		jq .shared_bytes)" 0
	printf 'not what was there' | dd of="$xfs/a-flat.vmdk" bs=1 seek=5000000 conv=notrunc status=none
	cmp "$xfs/raw.img" "$xfs/b-flat.vmdk" || die "the copy changes with its source"
	# a volume in an image there: the filesystem is the device that copies
	truncate -s 1G "$xfs/vol.img"
	"$TOOLS/mkfs.vmfs" "$xfs/vol.img" >/dev/null
	on="--volume $xfs/vol.img"
	# copied by us, by the device
	by='[.data_bytes, .offloaded_bytes]'
	# shellcheck disable=SC2086
	{
		"$TOOLS/vdisk" convert $on "$xfs/raw.img" /a.vmdk
		is "by the device" "$("$TOOLS/vdisk" clone $on --verify --json /a.vmdk /b.vmdk | jq -c "$by")" "[0,$((10 << 20))]"
		is "to a thick disk" "$("$TOOLS/vdisk" clone $on --verify --json --format zeroedthick /a.vmdk /c.vmdk |
			jq -c "$by")" "[0,$((10 << 20))]"
		is "a thick disk, which may have zeroes" "$("$TOOLS/vdisk" clone $on --json /c.vmdk /d.vmdk | jq -c "$by")" \
			"[$((10 << 20)),0]"
		"$TOOLS/vmkfstools" $on -i /a.vmdk -d thin -N /e.vmdk >/dev/null
	}
	for d in b c d e; do
		"$TOOLS/vmfs" cat "$xfs/vol.img" "/$d-flat.vmdk" | cmp - "$xfs/raw.img" || die "copy $d"
	done
	"$TOOLS/vmfs-fsck" -n "$xfs/vol.img" >/dev/null || die "fsck"
else
	echo "without shared blocks: no XFS"
fi
echo "cli-vdisk.sh: VMFS-5 and VMFS-6"
