#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci
# A machine whose snapshots lie in its workingDir, on another datastore and in a directory that's called as its own: they are
# made there, and are its own, while a linked clone with the same names is none.
# shellcheck source=tests/system/fuse-lib.sh
. "$(dirname "$0")/../fuse-lib.sh"
need_fuse
for p in jq qemu-img; do command -v "$p" >/dev/null || skip "no $p"; done
VDISK=$PWD/tools/vdisk
HV=$PWD/tools/hv
WRITE=$PWD/tests/interop/snapwrite
LOAD=$PWD/bench/vhost-load
ONE=$T/mnt-one
TWO=$T/mnt-two
VMX=$ONE/web/web.vmx
MIB=$((1 << 20))
KILLS=${LUNETTE_LIVE_KILLS:-4}

# What the .vmx names, on this host.
disk()
{
	local name

	name=$(named 0)
	case $name in
	/vmfs/volumes/two/*) echo "$TWO${name#/vmfs/volumes/two}" ;;
	"/vmfs/volumes/$UUID/"*) echo "$TWO${name#"/vmfs/volumes/$UUID"}" ;;
	/*) fail "the disk is called $name" ;;
	*) echo "$(dirname "$VMX")/$name" ;;
	esac
}

guest_write()
{
	dd if=<(noise) iflag=fullblock of="$T/now" bs=4096 seek="$1" count=16 conv=notrunc status=none
	"$WRITE" "$T/now" "$(disk)" || fail "writing"
}

shows()
{
	"$VDISK" convert "$(disk)" "$T/shown.raw" >/dev/null
	same "$T/$1" "$T/shown.raw"
	rm "$T/shown.raw"
}

# All that there is of the disk on both volumes.
lists()
{
	equal "$(cd "$ONE/web" && ls | paste -sd' ')|$(cd "$TWO/web" && ls | paste -sd' ')" "$1" "files"
}

# By the process of the volume that the disk lies on.
start()
{
	local at

	at=$(disk)
	case $at in
	"$TWO"/*) "$VMFS" export "$TWO" "${at#"$TWO"}" --vhost-user "$T/0.sock" --vmx-elsewhere "$VMX" >/dev/null ;;
	*) "$VMFS" export "$ONE" "${at#"$ONE"}" --vhost-user "$T/0.sock" --vmx "${VMX#"$ONE"}" >/dev/null ;;
	esac
}

stop()
{
	"$VMFS" unexport "$TWO" "$T/0.sock" >/dev/null 2>&1 || "$VMFS" unexport "$ONE" "$T/0.sock" >/dev/null
}

# As who runs the machine does it: by what the .vmx says, again and again.
start_again()
{
	local i

	for ((i = 0; i < 100; i++)); do
		start 2>"$T/err" && return 0
		sleep 0.1
	done
	fail "export: $(<"$T/err")"
}

some_more()
{
	local i

	for ((i = 0; i < 20; i++)); do
		kill -0 $load 2>/dev/null || { cat "$T/load"; fail "the client has ended"; }
		sleep 0.01
	done
}

guest_sees()
{
	rm -f "$T/seen"
	"$LOAD" --rw read --seq --block 65536 --requests $((8 * MIB / 65536)) --out "$T/seen" "$T/0.sock" >/dev/null ||
		fail "reading as a machine"
	same "$T/now" "$T/seen"
}

for v in one two; do
	new_volume $v
done
UUID=$("$VMFS" info --json "$T/two.img" | jq -r .uuid)
"$VDISK" create "$ONE/web/web.vmdk" 8M --format thin >/dev/null
truncate -s 8M "$T/now"
printf '%s\n' 'config.version = "8"' 'workingDir = "/vmfs/volumes/two/web/"' 'snapshot.redoNotWithParent = "TRUE"' \
	'scsi0.present = "TRUE"' 'scsi0:0.present = "TRUE"' 'scsi0:0.fileName = "web.vmdk"' >"$VMX"
NONE="web-flat.vmdk web.vmdk web.vmsd web.vmx|"
guest_write 0

echo "made there, reverted, folded"
first=$("$HV" snapshot create "$VMX")
equal "$(disk)" "$TWO/web/web-000001.vmdk" "disk"
cp "$T/now" "$T/was1"
guest_write 100
second=$("$HV" snapshot create "$VMX")
equal "$(disk)" "$TWO/web/web-000002.vmdk" "disk"
cp "$T/now" "$T/was2"
guest_write 200
shows now
"$HV" snapshot revert "$VMX" "$first"
shows was1
"$HV" snapshot revert "$VMX" "$second"
shows was2
cp "$T/was2" "$T/now"
guest_write 300
equal "$("$VMFS" backup run "$VMX" "$T/bk")" 1
"$HV" snapshot delete "$VMX" "$first"
shows now
"$HV" snapshot delete-all "$VMX"
shows now
lists "$NONE"

echo "while it runs"
"$HV" snapshot create "$VMX" >/dev/null
guest_write 400
start
guest_sees
"$HV" snapshot create "$VMX" >/dev/null 2>&1 || fail "a snapshot of a running machine"
guest_sees
last=$("$HV" snapshot list --json "$VMX" | jq '.snapshots[-1].id')
"$HV" snapshot delete "$VMX" "$last" 2>/dev/null
guest_sees
"$HV" snapshot delete-all "$VMX" 2>"$T/err" || { cat "$T/err"; fail "deleting the last one of a running machine"; }
lists "$NONE"
guest_sees
echo "  its disk lies on the other volume than its process by now"
for ((k = 0; k < 2; k++)); do
	"$HV" snapshot create "$VMX" >/dev/null 2>"$T/err" || { cat "$T/err"; fail "another snapshot"; }
	equal "$(named 0)" web-000001.vmdk "disk"
	guest_sees
	"$HV" snapshot delete-all "$VMX" 2>"$T/err" || { cat "$T/err"; fail "deleting it"; }
	lists "$NONE"
	guest_sees
done
stop
shows now

echo "as ESX 4 leaves it: all new links are in the workingDir"
"$HV" snapshot create "$VMX" >/dev/null
guest_write 500
sed -i /redoNotWithParent/d "$VMX"
mv "$ONE/web/web-Snapshot"*.vmsn "$TWO/web"
"$HV" snapshot create "$VMX" >/dev/null
guest_write 600
shows now
"$HV" snapshot delete-all "$VMX"
shows now
lists "$NONE"

echo "a deletion was interrupted, and the delta disk's datastore is gone"
echo 'snapshot.redoNotWithParent = "TRUE"' >>"$VMX"
id=$("$HV" snapshot create "$VMX")
guest_write 650
printf 'lunette.pending%s\n' ' = "delete"' ".uid = \"$id\"" '.numDisks = "1"' '.disk0.node = "scsi0:0"' \
	".disk0.from = \"$(named 0)\"" '.disk0.to = "web.vmdk"' >>"$ONE/web/web.vmsd"
unmount "$TWO"
status 1 "$HV" snapshot delete "$VMX" "$id"
mount_one two
equal "$("$HV" snapshot list --json "$VMX" | jq '.snapshots[].id')" "$id" "snapshots"
"$HV" snapshot delete-all "$VMX"
shows now
lists "$NONE"

echo "nothing says that there was a snapshot, but where the link lies"
"$HV" snapshot create "$VMX" >/dev/null
guest_write 700
rm "$ONE/web/web.vmsd" "$ONE/web/"*.vmsn
"$HV" snapshot consolidate "$VMX"
shows now
lists "$NONE"

echo "a linked clone of what the snapshot froze, beside the machine's own link: ESX made it, and nobody has noted it"
mkdir "$TWO/clone"
for running in no yes; do
	"$HV" snapshot create "$VMX" >/dev/null
	"$VDISK" clone --linked "$ONE/web/web.vmdk" "$TWO/clone/clone.vmdk"
	cp "$T/now" "$T/cloned"
	rm "$ONE/web/web.vmdk.clones"
	guest_write 800
	[ $running = no ] || start
	"$HV" snapshot delete-all "$VMX" 2>"$T/err" || { cat "$T/err"; fail "delete-all"; }
	if [ $running = yes ]; then
		guest_sees
		stop
	fi
	shows now
	"$VDISK" convert "$TWO/clone/clone.vmdk" "$T/clone.raw" >/dev/null
	same "$T/cloned" "$T/clone.raw"
	rm "$T/clone.raw"
	"$VDISK" delete "$TWO/clone/clone.vmdk"
	"$HV" snapshot consolidate "$VMX"
	shows now
	lists "$NONE"
done

echo "a linked clone with the same names"
sed -i '/workingDir/d;/redoNotWithParent/d' "$VMX"
"$HV" snapshot create "$VMX" >/dev/null
"$VDISK" clone --linked "$ONE/web/web.vmdk" "$TWO/web/web-000001.vmdk"
cp "$VMX" "$TWO/web/web.vmx"
before=$(fingerprint "$ONE/web/"*.vmdk "$TWO/web/"*.vmdk)
"$HV" snapshot consolidate "$TWO/web/web.vmx"
status 0 "$HV" snapshot delete-all "$VMX"
equal "$(fingerprint "$ONE/web/"*.vmdk "$TWO/web/"*.vmdk)" "$before" "the disks"

echo "two disks of one name on two datastores, and their links in one directory"
VMX=$TWO/both/web.vmx
mkdir "$ONE/both" "$TWO/both"
"$VDISK" create "$ONE/both/web.vmdk" 1M >/dev/null
"$VDISK" create "$TWO/both/web.vmdk" 1M >/dev/null
noise 1M >"$T/a"
noise 1M >"$T/b"
"$WRITE" "$T/a" "$ONE/both/web.vmdk"
"$WRITE" "$T/b" "$TWO/both/web.vmdk"
printf '%s\n' 'config.version = "8"' 'snapshot.redoNotWithParent = "TRUE"' 'scsi0.present = "TRUE"' 'scsi0:0.present = "TRUE"' \
	'scsi0:0.fileName = "/vmfs/volumes/one/both/web.vmdk"' 'scsi0:1.present = "TRUE"' 'scsi0:1.fileName = "web.vmdk"' >"$VMX"
both()
{
	local d

	for d in 0 1; do
		"$VDISK" convert "$TWO/both/$(named $d)" "$T/shown.raw" >/dev/null
		if [ $d = 0 ]; then same "$T/a" "$T/shown.raw"; else same "$T/b" "$T/shown.raw"; fi
		rm "$T/shown.raw"
	done
}
id=$("$HV" snapshot create "$VMX")
equal "$(named 0) $(named 1)" "web-000001.vmdk web-000002.vmdk" "disks"
both
"$WRITE" "$T/b" "$TWO/both/web-000001.vmdk"
"$FUSE" -u "$ONE"
cp -r "$TWO/both" "$T/kept"
for verb in "revert $VMX $id" "delete $VMX $id" "create $VMX"; do
	# shellcheck disable=SC2086
	status 1 "$HV" snapshot $verb
	diff -r "$T/kept" "$TWO/both" || fail "the machine's files have changed"
done
mount_one one
"$HV" snapshot revert "$VMX" "$id"
both
"$HV" snapshot delete-all "$VMX"
equal "$(named 0) $(named 1)" "/vmfs/volumes/$("$VMFS" info --json "$T/one.img" | jq -r .uuid)/both/web.vmdk web.vmdk" "disks"
equal "$(cd "$ONE/both" && ls | paste -sd' ')|$(cd "$TWO/both" && ls | paste -sd' ')" \
	"web-flat.vmdk web.vmdk|web-flat.vmdk web.vmdk web.vmsd web.vmx" "files"

echo "written to while its links are merged, and who does that is killed"
VMX=$ONE/load/web.vmx
mkdir "$ONE/load" "$TWO/load"
"$VDISK" create "$ONE/load/web.vmdk" 8M --format thin >/dev/null
printf '%s\n' 'config.version = "8"' 'workingDir = "/vmfs/volumes/two/load"' 'snapshot.redoNotWithParent = "TRUE"' \
	'scsi0.present = "TRUE"' 'scsi0:0.present = "TRUE"' 'scsi0:0.fileName = "web.vmdk"' >"$VMX"
"$HV" snapshot create "$VMX" >/dev/null
start
"$LOAD" --verify --reconnect --rw mix --depth 4 --area $((2 * MIB)) --seconds 100000 "$T/0.sock" >"$T/load" 2>&1 &
load=$!
for ((k = 0; k < KILLS; k++)); do
	some_more
	"$HV" snapshot delete-all "$VMX" >"$T/out" 2>&1 &
	changer=$!
	sleep "$(printf '0.%02d' $((RANDOM % 30)))"
	case $((k % 4)) in
	0) wait $changer || { cat "$T/out"; fail "delete-all"; } ;;
	1) kill -KILL $changer 2>/dev/null || true; wait $changer 2>/dev/null || true ;;
	2) killed two; wait $changer || true; mount_one two; stop 2>/dev/null || true; start_again ;;
	3) killed one; wait $changer || true; mount_one one; stop 2>/dev/null || true; start_again ;;
	esac
	some_more
	until "$HV" snapshot delete-all "$VMX" >"$T/out" 2>&1; do       # a fold outlives who has asked for it
		grep -q 'vmdk: is being changed already' "$T/out" || { cat "$T/out"; fail "delete-all, again"; }
		some_more
	done
	some_more
	equal "$(named 0)" web.vmdk "disk"
	stop
	equal "$(cd "$ONE/load" && ls | paste -sd' ')|$(cd "$TWO/load" && ls | paste -sd' ')" "$NONE" "files"
	"$HV" snapshot create "$VMX" >/dev/null
	start
done
kill -TERM $load
wait $load || { cat "$T/load"; fail "the client has seen something else than it wrote"; }
stop
unmount_and_check one two
echo "PASSED"
