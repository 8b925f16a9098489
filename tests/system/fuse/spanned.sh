#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci
# Linked clones whose parent lies on another datastore, as View and vCloud make them: they run, get and lose snapshots, are
# backed up, and never change what they lie on.  Directories and disks are called the same on both datastores.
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

disk()
{
	echo "$ONE/web/$(named 0)"
}

# What the machine sees: all of it is read as a machine does.
guest_sees()
{
	rm -f "$T/seen"
	"$LOAD" --rw read --seq --block 65536 --requests $((8 * MIB / 65536)) --out "$T/seen" "$T/0.sock" >/dev/null ||
		fail "reading as a machine"
	same "$T/now" "$T/seen"
}

shows()
{
	qemu-img compare -q -f raw "$T/$1" -F vmdk "$2" || fail "$2 isn't $1"
}

# Into the disk of the machine that is off.
guest_write()
{
	dd if=<(noise) iflag=fullblock of="$T/now" bs=4096 seek="$1" count=16 conv=notrunc status=none
	"$WRITE" "$T/now" "$(disk)" || fail "writing"
}

start()
{
	"$VMFS" export "$ONE" "/web/$(named 0)" --vhost-user "$T/0.sock" --vmx /web/web.vmx >/dev/null
}

stop()
{
	"$VMFS" unexport "$ONE" "$T/0.sock" >/dev/null
}

# The kernel knows nothing of what the parent holds.
anew()
{
	stop
	"$FUSE" -u "$TWO"
	mount_one two
	start
}

# Whatever was done, what the clone lies on is as it was.
parent_stays()
{
	equal "$(fingerprint "$TWO/web/web.vmdk" "$TWO/web/web-flat.vmdk")" "$BASE" "the parent"
}

for v in one two; do
	new_volume $v
done
"$VDISK" create "$TWO/web/web.vmdk" 8M --format thin >/dev/null
noise $((6 * MIB)) >"$T/now"
truncate -s 8M "$T/now"
"$WRITE" "$T/now" "$TWO/web/web.vmdk"
cp "$T/now" "$T/base"
for v in "$ONE" "$TWO"; do
	printf '%s\n' 'config.version = "8"' 'scsi0.present = "TRUE"' 'scsi0:0.present = "TRUE"' 'scsi0:0.fileName = "web.vmdk"' \
		>"$v/web/web.vmx"
done
"$HV" snapshot create "$TWO/web/web.vmx" >/dev/null     # which clones are made of
"$VDISK" clone --linked "$TWO/web/web.vmdk" "$ONE/web/web.vmdk"
uuid=$("$VMFS" info --json "$T/two.img" | jq -r .uuid)
grep -q "parentFileNameHint=\"/vmfs/volumes/$uuid/web/web.vmdk\"" "$ONE/web/web.vmdk" || fail "the parent is called otherwise"
rm "$TWO/web/web.vmdk.clones"           # as ESX leaves it
BASE=$(fingerprint "$TWO/web/web.vmdk" "$TWO/web/web-flat.vmdk")

for name in "$uuid" two; do
	echo "its parent is called by $name"
	sed -i "s,/vmfs/volumes/[^/]*/,/vmfs/volumes/$name/," "$ONE/web/web.vmdk"
	equal "$("$HV" list --json "$ONE" | jq -c '[.machines[].drives[].bytes]')" "[$((8 * MIB))]" "disks"
	start
	guest_sees
	echo "  snapshots while it runs"
	"$HV" snapshot create "$VMX" >/dev/null 2>&1 || fail "a snapshot of a running machine"
	equal "$(named 0)" web-000001.vmdk
	guest_sees
	"$HV" snapshot delete-all "$VMX" 2>/dev/null || fail "deleting it"
	equal "$(named 0)" web.vmdk
	guest_sees
	status 3 "$VMFS" disk "$ONE" consolidate /web/web.vmdk --link /web/web.vmdk
	stop
	parent_stays
	echo "  while it's off"
	guest_write 10
	id=$("$HV" snapshot create "$VMX")
	cp "$T/now" "$T/was"
	guest_write 30
	"$HV" snapshot revert "$VMX" "$id"
	cp "$T/was" "$T/now"
	guest_write 50
	rm -rf "$T/bk" "$T/back"
	"$VMFS" backup run "$VMX" "$T/bk" >/dev/null
	"$HV" snapshot delete-all "$VMX"
	equal "$(named 0)" web.vmdk
	start
	guest_sees
	stop
	"$VMFS" backup restore "$T/bk" 1 "$T/back" >/dev/null
	shows now "$T/back/web.vmdk"
	parent_stays
done

echo "the parent's own machine, whose snapshot can't be folded into what others read"
"$HV" snapshot delete-all "$TWO/web/web.vmx" 2>/dev/null
rm -f "$TWO/web/web.vmdk.clones"
status 3 "$VMFS" disk "$TWO" consolidate /web/web-000001.vmdk
status 3 "$VDISK" snapshot consolidate "$TWO/web/web-000001.vmdk"
status 3 "$VDISK" delete "$TWO/web/web.vmdk"
parent_stays

echo "each volume has a disk that the other one's lies on"
"$VDISK" create "$ONE/web/other.vmdk" 8M --format thin >/dev/null
"$WRITE" "$T/base" "$ONE/web/other.vmdk"
"$VDISK" clone --linked "$ONE/web/other.vmdk" "$TWO/web/other.vmdk"
start
"$VMFS" export "$TWO" /web/other.vmdk --vhost-user "$T/1.sock" >/dev/null
for ((k = 0; k < 5; k++)); do
	"$LOAD" --rw read --depth 8 --seq --block 65536 --requests $((8 * MIB / 65536)) --out "$T/other" "$T/1.sock" >/dev/null &
	other=$!
	guest_sees
	wait $other
	same "$T/base" "$T/other"
done
"$VMFS" unexport "$TWO" "$T/1.sock" >/dev/null

echo "the process of the parent's volume stands still: this one's mount and verbs don't"
anew
cp "$T/pid-two" "$T/pid"                # who is continued at the end in any case
stop_process "$(server_pid)"
rm -f "$T/seen"
"$LOAD" --rw read --seq --depth 8 --block 65536 --requests $((8 * MIB / 65536)) --out "$T/seen" "$T/0.sock" >"$T/load" 2>&1 &
load=$!
for ((k = 0; k < 20; k++)); do
	cp "$VMX" "$ONE/web/copy"
	"$VMFS" exports "$T/one.img" >/dev/null
done
kill -0 $load || fail "nobody waits"
kill -CONT "$(server_pid)"
wait $load || { cat "$T/load"; fail "the client has failed"; }
same "$T/now" "$T/seen"

echo "the process of the parent's volume is killed: requests wait for the next one"
anew
killed two
rm -f "$T/seen"
"$LOAD" --rw read --seq --block 65536 --requests $((8 * MIB / 65536)) --out "$T/seen" "$T/0.sock" >"$T/load" 2>&1 &
load=$!
until "$VMFS" exports --json "$ONE" | jq -e '[.exports[].waiting] | add > 0' >/dev/null; do
	kill -0 $load || { cat "$T/load"; fail "the client has ended"; }
	sleep 0.1
done
mount_one two
wait $load || { cat "$T/load"; fail "the client has failed"; }
same "$T/now" "$T/seen"

echo "the clone's volume isn't mounted, the parent's is, or isn't either"
stop
"$FUSE" -u "$ONE"
rm -rf "$T/bk" "$T/back"
"$VMFS" backup run --volume "$T/one.img" /web/web.vmx "$T/bk" >/dev/null
"$VMFS" backup restore "$T/bk" 1 "$T/back" >/dev/null
shows now "$T/back/web.vmdk"
"$FUSE" -u "$TWO"
status 1 "$VDISK" check --volume "$T/one.img" /web/web.vmdk
grep -q "the volume two isn't mounted on this host" "$T/err" || { cat "$T/err"; fail "it isn't said what is missing"; }
mount_one one
status 1 "$VMFS" export "$ONE" /web/web.vmdk --vhost-user "$T/0.sock" --vmx /web/web.vmx
grep -q "the volume two isn't mounted on this host" "$T/err" || { cat "$T/err"; fail "it isn't said what is missing"; }
mount_one two
start

echo "it has been written to meanwhile: an error, nothing else"
anew
killed two
"$VMFS" rm "$T/two.img" /web/web-000001.vmdk
status 3 "$VDISK" fill zero --volume "$T/two.img" /web/web.vmdk   # it sees the clone on the mounted volume
status 3 "$VDISK" fill zero --control-dir "$T/nowhere" --volume "$T/two.img" /web/web.vmdk        # and has noted it
"$VMFS" rm "$T/two.img" /web/web.vmdk.clones
"$VDISK" fill zero --control-dir "$T/nowhere" --volume "$T/two.img" /web/web.vmdk
mount_one two
if "$LOAD" --rw read --seq --block 65536 --requests $((8 * MIB / 65536)) "$T/0.sock" >"$T/load" 2>&1; then
	fail "a machine reads something else than it had"
fi
grep -q "status 1" "$T/load" || { cat "$T/load"; fail "no error of the disk"; }
stop
unmount_and_check one two
echo "PASSED"
