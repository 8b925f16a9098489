#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci
# Disks change whose machines lie elsewhere, or are several: each .vmx goes on naming its disk, or the change fails and
# all name the old one.
# shellcheck source=tests/system/fuse-lib.sh
. "$(dirname "$0")/../fuse-lib.sh"
need_fuse
command -v jq >/dev/null || skip "no jq"
VDISK=$PWD/tools/vdisk
HV=$PWD/tools/hv

# make_volume VERSION: with a disk that has some bytes of its own
make_volume()
{
	rm -f "$IMG"
	"$MKFS" --version "$1" --size 2G "$IMG" >/dev/null 2>&1
	mount_volume
	mkdir -p "$MNT/vm" "$MNT/other" "$MNT/deep/er/twin"
	"$VDISK" create "$MNT/vm/disk.vmdk" 2M --format thin >/dev/null
	echo "some bytes" | dd of="$MNT/vm/disk-flat.vmdk" conv=notrunc status=none
	machine vm/vm.vmx disk.vmdk
}

# machine VMX DISK
machine()
{
	printf '.encoding = "UTF-8"\nscsi0:0.fileName = "%s"\n' "$2" >"$MNT/$1"
}

# names VMX DISK: that is the disk it names, with its bytes.
names()
{
	local disk

	disk=$(sed -n 's/^scsi0:0.fileName = "\(.*\)"$/\1/p' "$MNT/$1")
	[[ $disk = /* ]] || disk=/$(dirname "$1")/$disk
	equal "$(realpath -sm "$disk")" "/$2" "the disk of $1"
	"$VDISK" convert "$MNT/$2" "$T/disk.raw" >/dev/null || fail "$2 can't be read"
	equal "$(head -c 10 "$T/disk.raw")" "some bytes" "content of $2"
	rm -f "$T/disk.raw"
}

change()
{
	"$VMFS" disk "$IMG" "$@" >/dev/null
}

for version in 5 6; do
	echo "VMFS-$version: to and fro"
	make_volume "$version"
	change move /vm/disk.vmdk /other
	names vm/vm.vmx other/disk.vmdk
	change snapshot /other/disk.vmdk
	names vm/vm.vmx other/disk-000001.vmdk
	change consolidate /other/disk-000001.vmdk
	names vm/vm.vmx other/disk.vmdk
	machine deep/er/twin/twin.vmx ../../../other/disk.vmdk
	change move /other/disk.vmdk /deep
	names vm/vm.vmx deep/disk.vmdk
	names deep/er/twin/twin.vmx deep/disk.vmdk
	change move /deep/disk.vmdk /vm
	names vm/vm.vmx vm/disk.vmdk

	echo "VMFS-$version: a template"
	mv "$MNT/vm/vm.vmx" "$MNT/vm/vm.vmtx"
	echo 'scsi0:0.present = "TRUE"' >>"$MNT/vm/vm.vmtx"
	"$HV" snapshot create "$MNT/vm/vm.vmtx" >/dev/null
	names vm/vm.vmtx vm/disk-000001.vmdk
	"$HV" snapshot delete-all "$MNT/vm/vm.vmtx"
	names vm/vm.vmtx vm/disk.vmdk
	rm "$MNT/vm/vm.vmtx" "$MNT/vm/vm.vmsd"
	machine vm/vm.vmx disk.vmdk

	echo "VMFS-$version: a machine on the disk of another one"
	"$VDISK" clone --linked "$MNT/vm/disk.vmdk" "$MNT/vm/clone.vmdk"
	sed -i '/ddb.uuid/d' "$MNT/vm/clone.vmdk"       # as others make them
	machine deep/clone.vmx ../vm/clone.vmdk
	machine other/vm.vmx ../vm/disk.vmdk
	rm "$MNT/vm/vm.vmx"
	status 3 "$VMFS" disk "$IMG" consolidate /vm/clone.vmdk
	grep -q '/vm/disk.vmdk is the disk of /other/vm.vmx' "$T/err" || fail "$(cat "$T/err")"
	names deep/clone.vmx vm/clone.vmdk
	"$VDISK" delete "$MNT/vm/clone.vmdk"
	rm "$MNT/deep/clone.vmx" "$MNT/other/vm.vmx"
	machine vm/vm.vmx disk.vmdk

	echo "VMFS-$version: a linked clone elsewhere that nobody has noted"
	change snapshot /vm/disk.vmdk
	"$VDISK" clone --linked "$MNT/vm/disk.vmdk" "$MNT/other/clone.vmdk"
	machine other/clone.vmx clone.vmdk
	rm "$MNT/vm/disk.vmdk.clones"
	status 3 "$VMFS" disk "$IMG" consolidate /vm/disk-000001.vmdk
	grep -q 'is the parent of .*/other/clone.vmdk' "$T/err" || fail "$(cat "$T/err")"
	rm "$MNT/vm/disk.vmdk.clones"
	change move /vm/disk-000001.vmdk /deep
	names other/clone.vmx other/clone.vmdk
	names vm/vm.vmx deep/disk-000001.vmdk
	"$VDISK" delete "$MNT/other/clone.vmdk"
	"$VDISK" delete "$MNT/vm/disk.vmdk"
	rm "$MNT/other/clone.vmx"
	change consolidate /deep/disk-000001.vmdk
	change move /deep/disk.vmdk /vm

	echo "VMFS-$version: what a machine's snapshots have frozen"
	echo 'scsi0:0.present = "TRUE"' >>"$MNT/vm/vm.vmx"
	"$HV" snapshot create "$MNT/vm/vm.vmx" >/dev/null
	equal "$(head -n 3 "$MNT/vm/vm.vmsd")" $'.encoding = "UTF-8"\nsnapshot.lastUID = "1"\nsnapshot.current = "1"' "the .vmsd"
	# one that was interrupted before it counted isn't there
	cp "$MNT/vm/vm.vmsd" "$T/vmsd"
	printf 'lunette.pending%s\n' ' = "create"' '.uid = "1"' '.numDisks = "1"' '.disk0.node = "scsi0:0"' \
		'.disk0.from = "disk-000001.vmdk"' '.disk0.to = "disk-000002.vmdk"' >>"$MNT/vm/vm.vmsd"
	equal "$("$HV" snapshot list --json "$MNT/vm/vm.vmx" | jq '.snapshots | length')" 0 "snapshots"
	cp "$T/vmsd" "$MNT/vm/vm.vmsd"
	equal "$("$HV" snapshot list --json "$MNT/vm/vm.vmx" | jq '.snapshots | length')" 1 "snapshots"
	status 3 "$VMFS" disk "$IMG" consolidate /vm/disk-000001.vmdk
	status 3 "$VDISK" snapshot consolidate "$MNT/vm/disk-000001.vmdk"
	grep -q 'snapshot 1 of' "$T/err" || fail "which one isn't said: $(cat "$T/err")"
	change move /vm/disk-000001.vmdk /other
	grep -q '^snapshot0.disk0.fileName = "../other/disk.vmdk"$' "$MNT/vm/vm.vmsd" || fail "$(cat "$MNT/vm/vm.vmsd")"
	status 3 "$VMFS" disk "$IMG" consolidate /other/disk-000001.vmdk
	"$HV" snapshot create "$MNT/vm/vm.vmx" >/dev/null
	"$VDISK" clone --linked "$MNT/other/disk-000001.vmdk" "$MNT/deep/clone.vmdk"
	rm "$MNT/other/disk-000001.vmdk.clones"         # as ESX makes them
	"$HV" snapshot revert "$MNT/vm/vm.vmx" 1
	"$HV" snapshot delete "$MNT/vm/vm.vmx" 2
	machine deep/clone.vmx clone.vmdk
	names deep/clone.vmx deep/clone.vmdk
	rm "$MNT/deep/clone.vmx"
	"$VDISK" delete "$MNT/deep/clone.vmdk"
	"$VDISK" delete "$MNT/other/disk-000001.vmdk"
	"$HV" snapshot revert "$MNT/vm/vm.vmx" 1
	names vm/vm.vmx other/disk-000001.vmdk
	"$HV" snapshot delete "$MNT/vm/vm.vmx" 1
	names vm/vm.vmx other/disk.vmdk
	change move /other/disk.vmdk /vm

	echo "VMFS-$version: one of them can't be read"
	machine vm/zz.vmx disk.vmdk
	truncate -s 2M "$MNT/vm/long.vmx"
	machine vm/a.vmx disk.vmdk
	for action in "move /vm/disk.vmdk /other" "snapshot /vm/disk.vmdk"; do
		# shellcheck disable=SC2086
		status 1 "$VMFS" disk "$IMG" $action
		grep -q long.vmx "$T/err" || fail "which one isn't said: $(cat "$T/err")"
		for vmx in vm zz a; do
			names "vm/$vmx.vmx" vm/disk.vmdk
		done
	done
	"$FUSE" -u "$MNT"
	"$FSCK" -n "$IMG" >"$T/fsck.log" || { cat "$T/fsck.log"; fail "vmfs-fsck"; }
done
size()
{
	"$VDISK" info --json "$MNT/$1" | jq .capacity_bytes
}

echo "the name that a machine's disk had is another disk's"
make_volume 6
"$VMFS" export "$IMG" /vm/disk.vmdk --vhost-user "$T/sock" >/dev/null
change move /vm/disk.vmdk /other
change snapshot /vm/disk.vmdk                   # nobody else's yet
names_now()
{
	"$VMFS" exports --json "$IMG" | jq -r '.exports[].disk'
}
equal "$(names_now)" /other/disk-000001.vmdk "the exported disk"
"$VDISK" create "$MNT/vm/disk.vmdk" 3M --format thin >/dev/null
change extend /vm/disk.vmdk 4M
equal "$(size vm/disk.vmdk)" $((4 << 20)) "the size of the new one"
change move /vm/disk.vmdk /deep
equal "$(size deep/disk.vmdk)" $((4 << 20)) "the size of the new one"
equal "$(names_now)" /other/disk-000001.vmdk "the exported disk"

echo "it is called by other names"
mkdir "$MNT/links"
ln -s ../other/disk-000001.vmdk "$MNT/links/disk.vmdk"
ln -s other "$MNT/another"
for name in /other/../other/disk-000001.vmdk /links/disk.vmdk /another/disk-000001.vmdk /other//disk.vmdk; do
	status 3 "$VMFS" export "$IMG" "$name" --vhost-user "$T/second"
	grep -q "is exported at" "$T/err" || fail "$name: $(cat "$T/err")"
done
change snapshot /links/disk.vmdk
equal "$(names_now)" /other/disk-000002.vmdk "the exported disk"
"$VMFS" unexport "$IMG" /another/disk-000002.vmdk >/dev/null
names vm/vm.vmx other/disk-000002.vmdk
"$FUSE" -u "$MNT"
"$FSCK" -n "$IMG" >"$T/fsck.log" || { cat "$T/fsck.log"; fail "vmfs-fsck"; }

echo "it is renamed"
make_volume 6
"$VMFS" export "$IMG" /vm/disk.vmdk --vhost-user "$T/sock" >/dev/null
status 1 "$VDISK" rename "$MNT/vm/disk.vmdk" "$MNT/vm/new.vmdk"
names_are()
{
	equal "$(cd "$MNT/vm" && echo *)" "$1" "names"
}
names_are "disk-flat.vmdk disk.vmdk vm.vmx"
mv "$MNT/vm" "$MNT/old"
mkdir "$MNT/vm"
"$VDISK" create "$MNT/vm/disk.vmdk" 2M --format thin >/dev/null
change extend /vm/disk.vmdk 3M
equal "$(size vm/disk.vmdk)" $((3 << 20)) "the size of the new one"
status 3 "$VMFS" disk "$IMG" snapshot /old/disk.vmdk
rm -r "$MNT/vm"
mv "$MNT/old" "$MNT/vm"
change snapshot /vm/disk.vmdk
mv "$MNT/vm" "$MNT/old"
status 1 "$VMFS" disk "$IMG" snapshot /old/disk-000001.vmdk
mv "$MNT/old" "$MNT/vm"
change consolidate /vm/disk-000001.vmdk
"$VMFS" unexport "$IMG" "$T/sock" >/dev/null
names vm/vm.vmx vm/disk.vmdk
names_are "disk-flat.vmdk disk.vmdk vm.vmx"
"$FUSE" -u "$MNT"
"$FSCK" -n "$IMG" >"$T/fsck.log" || { cat "$T/fsck.log"; fail "vmfs-fsck"; }

echo "another disk in use lives on the one below"
make_volume 6
change snapshot /vm/disk.vmdk
"$VDISK" clone --linked "$MNT/vm/disk.vmdk" "$MNT/other/linked.vmdk"
"$VMFS" export "$IMG" /other/linked.vmdk --vhost-user "$T/linked" >/dev/null
"$VMFS" export "$IMG" /vm/disk-000001.vmdk --vhost-user "$T/sock" >/dev/null
status 3 "$VMFS" disk "$IMG" consolidate /vm/disk-000001.vmdk
change snapshot /vm/disk-000001.vmdk
change consolidate /vm/disk-000002.vmdk --link /vm/disk-000002.vmdk
change move /vm/disk-000001.vmdk /deep
"$VMFS" unexport "$IMG" "$T/sock" >/dev/null
"$VMFS" unexport "$IMG" "$T/linked" >/dev/null
names vm/vm.vmx deep/disk-000001.vmdk
names_are "disk-flat.vmdk disk.vmdk disk.vmdk.clones vm.vmx"
machine other/linked.vmx linked.vmdk
names other/linked.vmx other/linked.vmdk
"$FUSE" -u "$MNT"
"$FSCK" -n "$IMG" >"$T/fsck.log" || { cat "$T/fsck.log"; fail "vmfs-fsck"; }
echo "all as expected"
