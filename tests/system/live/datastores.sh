#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci
# A machine as ESX makes it, with disks on two datastores: both lie in a directory of the machine's name, are called the
# same, and the .vmx names the second one by its volume's label.
# shellcheck source=tests/system/fuse-lib.sh
. "$(dirname "$0")/../fuse-lib.sh"
need_fuse
for p in jq qemu-img; do command -v "$p" >/dev/null || skip "no $p"; done
VDISK=$PWD/tools/vdisk
HV=$PWD/tools/hv
WRITE=$PWD/tests/interop/snapwrite
ONE=$T/mnt-one
TWO=$T/mnt-two
VMX=$ONE/web/web.vmx

# What the .vmx names at scsi0:$1, on this host.
disk()
{
	local name

	name=$(sed -n "s/^scsi0:$1.fileName = \"\(.*\)\"$/\1/p" "$VMX")
	case $name in
	/vmfs/volumes/two/*) echo "$TWO${name#/vmfs/volumes/two}" ;;
	/*) fail "scsi0:$1 is called $name" ;;
	*) echo "$ONE/web/$name" ;;
	esac
}

guest_write()
{
	dd if=<(noise) iflag=fullblock of="$T/now$1" bs=4096 seek="$2" count=16 conv=notrunc status=none
	"$WRITE" "$T/now$1" "$(disk "$1")" || fail "writing to scsi0:$1"
}

shows()
{
	qemu-img compare -q -f raw -F vmdk "$T/$1" "$2" || fail "$2 isn't $1"
}

lists()
{
	equal "$(cd "$1/web" && ls -- *.vmdk | paste -sd' ')" "$2" "$1"
}

for v in one two; do
	"$MKFS" --size 1G -L $v "$T/$v.img" >/dev/null 2>&1
	mkdir "$T/mnt-$v"
	"$FUSE" "$T/$v.img" "$T/mnt-$v"
	mkdir "$T/mnt-$v/web"
done

# No device copies between two datastores, although copy_file_range(2) would succeed.
noise 4M >"$T/random.raw"
"$VDISK" convert "$T/random.raw" "$ONE/random.vmdk"
equal "$("$VDISK" clone --json "$ONE/random.vmdk" "$TWO/random.vmdk" | jq -c '[.data_bytes, .offloaded_bytes]')" \
	"[$((4 << 20)),0]" "bytes copied and offloaded"

# The writes of a merge bypass the kernel's cache, which must not keep the old data.
shows random.raw "$TWO/random.vmdk"
"$VDISK" snapshot create "$TWO/random.vmdk" >/dev/null
for block in $(seq 0 40 1000); do
	dd if=<(noise) iflag=fullblock of="$T/random.raw" bs=4096 seek="$block" count=1 conv=notrunc status=none
done
"$WRITE" "$T/random.raw" "$TWO/random-000001.vmdk"
"$VDISK" snapshot delete "$TWO/random-000001.vmdk" >/dev/null
shows random.raw "$TWO/random.vmdk"
rm "$ONE"/random*.vmdk "$TWO"/random*.vmdk

"$VDISK" create "$ONE/web/web.vmdk" 4M
"$VDISK" create "$TWO/web/web.vmdk" 6M
truncate -s 4M "$T/now0"
truncate -s 6M "$T/now1"
printf '%s\n' 'config.version = "8"' 'scsi0.present = "TRUE"' 'scsi0:0.present = "TRUE"' 'scsi0:0.fileName = "web.vmdk"' \
	'scsi0:1.present = "TRUE"' 'scsi0:1.fileName = "/vmfs/volumes/two/web/web.vmdk"' >"$VMX"
equal "$("$HV" list --json "$ONE" | jq -c '[.machines[].drives[].bytes]')" "[$((4 << 20)),$((6 << 20))]" "disks"
guest_write 0 0
guest_write 1 100
cp "$T/now0" "$T/was0"
cp "$T/now1" "$T/was1"
id=$("$HV" snapshot create "$VMX")
lists "$ONE" "web-000001-delta.vmdk web-000001.vmdk web-flat.vmdk web.vmdk"
lists "$TWO" "web-000001-delta.vmdk web-000001.vmdk web-flat.vmdk web.vmdk"
guest_write 0 50
guest_write 1 50
"$HV" snapshot revert "$VMX" "$id"
for d in 0 1; do
	shows was$d "$(disk $d)"
	cp "$T/was$d" "$T/now$d"
	guest_write $d 200
done
equal "$("$VMFS" backup run "$VMX" "$T/bk")" 1
"$HV" snapshot delete-all "$VMX"
lists "$ONE" "web-flat.vmdk web.vmdk"
lists "$TWO" "web-flat.vmdk web.vmdk"
"$VMFS" backup restore "$T/bk" 1 "$T/back" >/dev/null
for d in 0 1; do
	shows now$d "$(disk $d)"
	shows now$d "$T/bk/B0001-scsi0-$d.vmdk"
done
shows now1 "$T/back/web_1.vmdk"

# while it runs
"$VMFS" export "$ONE" /web/web.vmdk --vhost-user "$T/0.sock" --vmx /web/web.vmx >/dev/null
"$VMFS" export "$TWO" /web/web.vmdk --vhost-user "$T/1.sock" --vmx-elsewhere "$VMX" >/dev/null
"$HV" snapshot create "$VMX" >/dev/null 2>&1 || fail "a snapshot of a running machine"
lists "$TWO" "web-000001-delta.vmdk web-000001.vmdk web-flat.vmdk web.vmdk"
"$HV" snapshot delete-all "$VMX" 2>/dev/null
lists "$TWO" "web-flat.vmdk web.vmdk"
"$VMFS" unexport "$ONE" "$T/0.sock" >/dev/null
"$VMFS" unexport "$TWO" "$T/1.sock" >/dev/null

# A datastore that isn't there: what is called the same on the other one isn't its disk.
"$FUSE" -u "$TWO"
sed -i '/^scsi0:0/d' "$VMX"
status 1 "$HV" snapshot create "$VMX"
grep -q "/vmfs/volumes/two/web/web.vmdk is missing" "$T/err" || { cat "$T/err"; fail "it isn't said what is missing"; }
"$FUSE" -u "$ONE"
status 1 "$VMFS" backup run --volume "$T/one.img" /web/web.vmx "$T/bk2"
grep -q "/vmfs/volumes/two/web/web.vmdk is missing" "$T/err" || { cat "$T/err"; fail "it isn't said what is missing"; }

echo "two datastores of one label, as each host calls its own: by that a file means its own volume's, or nobody knows which"
uuids=
for v in left right third; do
	label=datastore1
	[ $v != third ] || label=$v
	"$MKFS" --size 1G -L $label "$T/$v.img" >/dev/null 2>&1
	mkdir "$T/mnt-$v"
	"$FUSE" "$T/$v.img" "$T/mnt-$v"
	mkdir "$T/mnt-$v/web" "$T/mnt-$v/app"
	"$VDISK" create "$T/mnt-$v/web/web.vmdk" 1M
	noise 1M >"$T/is-$v"
	"$WRITE" "$T/is-$v" "$T/mnt-$v/web/web.vmdk"
	"$VDISK" clone --linked "$T/mnt-$v/web/web.vmdk" "$T/mnt-$v/app/clone.vmdk"
	sed -i 's,^parentFileNameHint=.*,parentFileNameHint="/vmfs/volumes/datastore1/web/web.vmdk",' "$T/mnt-$v/app/clone.vmdk"
	rm "$T/mnt-$v/web/web.vmdk.clones"
	printf '%s\n' 'config.version = "8"' 'scsi0.present = "TRUE"' 'scsi0:0.present = "TRUE"' \
		'scsi0:0.fileName = "/vmfs/volumes/datastore1/web/web.vmdk"' >"$T/mnt-$v/app/app.vmx"
	[ $v = third ] || uuids="$uuids $("$VMFS" info --json "$T/$v.img" | jq -r .uuid)"
done
for v in left right; do
	"$VDISK" convert "$T/mnt-$v/app/clone.vmdk" "$T/clone.raw" >/dev/null
	same "$T/is-$v" "$T/clone.raw"
	rm "$T/clone.raw"
	"$HV" snapshot create "$T/mnt-$v/app/app.vmx" >/dev/null
	lists "$T/mnt-$v" "web-000001-delta.vmdk web-000001.vmdk web-flat.vmdk web.vmdk"
done
echo "  also while a machine runs that has a disk of one name on each"
VMX=$T/mnt-left/app/app.vmx
printf '%s\n' 'scsi0:1.present = "TRUE"' "scsi0:1.fileName = \"/vmfs/volumes/${uuids##* }/web/data.vmdk\"" \
	'scsi0:2.present = "TRUE"' 'scsi0:2.fileName = "/vmfs/volumes/datastore1/web/data.vmdk"' >>"$VMX"
for v in left right; do "$VDISK" create "$T/mnt-$v/web/data.vmdk" 1M; done
"$VMFS" export "$T/mnt-right" /web/data.vmdk --vhost-user "$T/1.sock" --vmx-elsewhere "$VMX" >/dev/null
"$VMFS" disk "$T/mnt-right" snapshot /web/data.vmdk >/dev/null
equal "$(named 1)" "/vmfs/volumes/${uuids##* }/web/data-000001.vmdk"
equal "$(named 2)" /vmfs/volumes/datastore1/web/data.vmdk
"$VMFS" unexport "$T/mnt-right" "$T/1.sock" >/dev/null
for name in "datastore1 (1)" datastore1; do
	sed -i "s,/vmfs/volumes/[^/]*/,/vmfs/volumes/$name/," "$T/mnt-third/app/"{app.vmx,clone.vmdk}
	for ask in "$HV snapshot create $T/mnt-third/app/app.vmx" "$VDISK convert $T/mnt-third/app/clone.vmdk $T/clone.raw"; do
		# shellcheck disable=SC2086
		status 1 $ask
		for uuid in $uuids; do
			grep -q "$uuid" "$T/err" || { cat "$T/err"; fail "it isn't said which volumes are called $name"; }
		done
	done
done
for v in left right third; do
	"$FUSE" -u "$T/mnt-$v"
done
echo "  also where none is mounted"
# shellcheck disable=SC2086
set -- $uuids
status 1 "$VDISK" convert --volume "$T/third.img" --volume "$T/left.img" --volume "$T/right.img" /app/clone.vmdk "$T/clone.raw"
grep -q "$1 or $2" "$T/err" || { cat "$T/err"; fail "it isn't said which volumes are called datastore1"; }
"$VDISK" convert --volume "$T/left.img" --volume "$T/right.img" "/vmfs/volumes/$2/app/clone.vmdk" "$T/clone.raw" >/dev/null
same "$T/is-right" "$T/clone.raw"
echo "PASSED"
