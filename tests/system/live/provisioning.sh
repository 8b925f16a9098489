#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci
# No management operation changes whether a disk is thin, lazy-zeroed or eager-zeroed, unless it is asked to.
# shellcheck source=tests/system/fuse-lib.sh
. "$(dirname "$0")/../fuse-lib.sh"
need_fuse
for program in jq nbdkit qemu-io; do command -v $program >/dev/null || skip "no $program"; done
PLUGIN=$PWD/tools/nbdkit-lunette-chain-plugin.so PATH=$PWD/tools:$PATH
export LUNETTE_CONTROL_DIR=$T/ctl LUNETTE_STATE_DIR=$T/state
cd "$T"
mkdir -p ctl

# write DISK ARGUMENTS
write()
{
	nbdkit -U - "$PLUGIN" disk="$1" write=true --run "qemu-io -f raw \"\$uri\" -c 'write $2'" >/dev/null
}

# is FORMAT DISK WHEN: only the first MiB has ever had data.
is()
{
	local -A want=([thin]="hole 1" [zeroedthick]="zero 0" [eagerzeroedthick]="data 0")
	local kinds

	kinds=$(vdisk map --json "$2" |
		jq -r '[.runs[] | select(.start + .length > 1048576).kind] | unique | join(",")')
	equal "$kinds $(grep -c 'thinProvisioned = "1"' "$2" || true)" "${want[$1]}" "$1 disk $3"
}

# add_zeroes DISK DELTA-FORMAT: a snapshot with data, written zeroes and zero grains.
add_zeroes()
{
	local delta=${1%.vmdk}-000001.vmdk

	vdisk snapshot create --format "$2" "$1" >/dev/null
	write "$delta" "-P 7 512k 512k"
	write "$delta" "-P 0 1M 1536k"
	write "$delta" "-z -u 3M 1M"
}

check_disk()
{
	local disk=$HERE/$1.vmdk

	vdisk create --format "$1" "$disk" 4M
	add_zeroes "$disk" vmfssparse
	vdisk extend "$HERE/$1-000001.vmdk" 5M
	vdisk snapshot consolidate "$HERE/$1-000001.vmdk"
	is "$1" "$disk" "after an offline merge"
	add_zeroes "$disk" sesparse
	vdisk extend "$HERE/$1-000001.vmdk" 6M
	vmfs disk "$HERE" consolidate "/$1-000001.vmdk"
	is "$1" "$disk" "after a live merge"
	vmfs disk "$HERE" extend "/$1.vmdk" 7M
	vdisk extend "$disk" 8M
	is "$1" "$disk" "after extensions"
	vmfs disk "$HERE" move "/$1.vmdk" "$THERE/web" --host
	disk=$THERE/web/$1.vmdk
	is "$1" "$disk" "after a live move"
	vmkfstools -j "$disk"
	is eagerzeroedthick "$disk" "after inflating $1"
	vmkfstools -K "$disk"
	is thin "$disk" "after punching $1"
}

check_vm()
{
	local name=$1-$version
	local vm=$HERE/$name/$name

	hv create "$name" --dir "$HERE" --disk 4M:thin
	vdisk delete "$vm.vmdk"
	vdisk create --format "$1" "$vm.vmdk" 4M
	vdisk track on "$vm.vmdk"
	hv clone "$vm.vmx" "$name-a"
	is "$1" "$HERE/$name-a/$name-a.vmdk" "of a clone"
	hv clone --thin "$vm.vmx" "$name-b"
	is thin "$HERE/$name-b/$name-b.vmdk" "of a thin clone"
	vmfs export "$HERE" "/$name/$name.vmdk" --vhost-user "$T/sock" --vmx "/$name/$name.vmx"
	for id in 1 2; do
		vmfs backup run "$vm.vmx" "$name"
		vmfs backup restore "$name" $id "$HERE/$name-$id"
		is "$1" "$HERE/$name-$id/$name.vmdk" "from backup $id"
	done
	vmfs unexport "$HERE" "$T/sock"

	# The middle delta disk has no snapshot, and is larger than its parent.
	hv snapshot create "$vm.vmx"
	vmfs disk "$HERE" extend "$vm-000001.vmdk" 6M
	hv snapshot create "$vm.vmx"
	hv snapshot consolidate "$vm.vmx"
	[ ! -e "$vm-000002.vmdk" ] || fail "the extended delta disk was not consolidated"

	# Only the snapshots have the disk now.
	sed -i '/^scsi0:0/d' "$vm.vmx"
	hv move "$vm.vmx" "$THERE"
	is "$1" "$THERE/$name/$name.vmdk" "of a snapshot after a move"
}

for version in 5 6; do
	mkfs.vmfs --version $version --size 2G $version.img >/dev/null
	mkdir mnt-$version
	mount_one $version
	mkdir mnt-$version/web
done
for version in 5 6; do
	HERE=$T/mnt-$version THERE=$T/mnt-$((11 - version))
	for format in thin zeroedthick eagerzeroedthick; do
		check_disk $format
		check_vm $format
	done
done
unmount_and_check 5 6

"$FUSE" -o writeback_cache 6.img mnt-6
vdisk create --format zeroedthick mnt-6/cached.vmdk 4M
vmkfstools -k mnt-6/cached.vmdk
"$FUSE" -u mnt-6
equal "$(vdisk map --json --volume 6.img /cached.vmdk | jq -r '.runs[].kind')" data "with writeback_cache"
