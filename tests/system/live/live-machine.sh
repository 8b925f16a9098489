#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: quick
# Snapshots and backups of a machine while clients read and write its two disks and check every block: all disks
# are frozen at one moment, .vmx and .vmsd agree with them, also after the volume's process was killed.
# shellcheck source=tests/system/fuse-lib.sh
. "$(dirname "$0")/../fuse-lib.sh"
need_fuse
for p in jq qemu-img; do command -v "$p" >/dev/null || skip "no $p"; done
VDISK=$PWD/tools/vdisk
HV=$PWD/tools/hv
LOAD=$PWD/bench/vhost-load
VMX=$MNT/vm/vm.vmx
PIDS=()
VERIFY=--verify

start()
{
	local i

	for i in 0 1; do
		"$VMFS" export "$IMG" "/vm/$(named $i)" --vhost-user "$T/$i.sock" --vmx /vm/vm.vmx >/dev/null
		[ "${1-}" = again ] && continue
		"$LOAD" ${VERIFY:+"$VERIFY"} --reconnect --rw mix --depth 1 --block 8192 --seconds 100000 --seed "$i" \
			"$T/$i.sock" >"$T/load$i" 2>&1 &
		PIDS[i]=$!
	done
}

some_more()
{
	local from i k

	from=$("$VMFS" exports --json "$IMG" | jq '[.exports[].requests] | add')
	for ((i = 0; i < 2000; i++)); do
		[ "$("$VMFS" exports --json "$IMG" | jq '[.exports[].requests] | add')" -lt $((from + 40)) ] || return 0
		for k in 0 1; do
			kill -0 "${PIDS[k]}" 2>/dev/null || { cat "$T/load$k"; fail "client $k has ended"; }
		done
	done
	fail "nothing goes on"
}

end()
{
	local k rc

	for k in 0 1; do
		rc=0
		kill -TERM "${PIDS[k]}"
		wait "${PIDS[k]}" || rc=$?
		[ "$rc" = 0 ] || { cat "$T/load$k"; fail "client $k ended with $rc"; }
		"$VMFS" unexport "$IMG" "$T/$k.sock" >/dev/null
	done
}

# The snapshots that there are.
state()
{
	"$HV" snapshot list --json "$VMX" | jq -r '[.snapshots[].id] | join(" ")'
}

"$MKFS" --size 2G "$IMG" >/dev/null 2>&1
mount_volume
mkdir "$MNT/vm"
for d in a b; do
	"$VDISK" create "$MNT/vm/$d.vmdk" 16M --format thin >/dev/null
done
cat >"$VMX" <<-'END'
	.encoding = "UTF-8"
	config.version = "8"
	virtualHW.version = "13"
	displayName = "vm"
	guestOS = "otherlinux-64"
	memSize = "64"
	scsi0.present = "TRUE"
	scsi0.virtualDev = "pvscsi"
	scsi0:0.present = "TRUE"
	scsi0:0.fileName = "a.vmdk"
	scsi0:1.present = "TRUE"
	scsi0:1.fileName = "b.vmdk"
END
start
some_more

echo "created, deleted"
one=$("$HV" snapshot create --name one "$VMX" 2>"$T/err") || { cat "$T/err"; fail "create"; }
grep -q 'disk I/O was paused' "$T/err" || fail "not as a machine that runs: $(cat "$T/err")"
equal "$(named 0) $(named 1)" "a-000001.vmdk b-000001.vmdk" "disks"
some_more
two=$("$HV" snapshot create --name two "$VMX" 2>/dev/null)
equal "$(state)" "$one $two" "snapshots"
status 3 "$HV" snapshot revert "$VMX" "$one"
some_more
"$HV" snapshot delete "$VMX" "$one" 2>"$T/err" || { cat "$T/err"; fail "delete"; }
equal "$(state)" "$two" "snapshots"
some_more
"$HV" snapshot delete-all "$VMX" 2>"$T/err" || { cat "$T/err"; fail "delete-all"; }
equal "$(state)|$(named 0) $(named 1)" "|a.vmdk b.vmdk" "snapshots and disks"
equal "$(ls "$MNT/vm")" "$(printf '%s\n' a-flat.vmdk a.vmdk b-flat.vmdk b.vmdk vm.vmsd vm.vmx)" "files"

echo "backed up"
"$VMFS" disk "$IMG" track /vm/a.vmdk on >/dev/null
"$VMFS" disk "$IMG" track /vm/b.vmdk on >/dev/null
"$VMFS" backup run "$VMX" "$T/backups" >/dev/null 2>"$T/err" || { cat "$T/err"; fail "backup"; }
some_more
"$VMFS" backup run "$VMX" "$T/backups" >/dev/null 2>"$T/err" || { cat "$T/err"; fail "backup"; }
equal "$(state)|$(named 0) $(named 1)" "|a.vmdk b.vmdk" "snapshots and disks"
equal "$("$VMFS" backup verify "$T/backups")" "0 problems" "the backups"

echo "the volume's process is killed in the middle of it"
for k in create delete-all; do
	"$HV" snapshot $k "$VMX" >"$T/out" 2>&1 &
	changer=$!
	pid=$(server_pid)
	kill_daemon "$pid"
	wait "$changer" || true
	umount -l "$MNT" 2>/dev/null || true
	mount_volume
	start again
	some_more
	"$HV" snapshot create "$VMX" >/dev/null 2>"$T/err" || { cat "$T/err"; fail "create"; }
	some_more
done
"$HV" snapshot delete-all "$VMX" 2>"$T/err" || { cat "$T/err"; fail "delete-all"; }
equal "$(state)|$(named 0) $(named 1)" "|a.vmdk b.vmdk" "snapshots and disks"
equal "$(find "$MNT/vm" -name '*-0000*')" "" "links that are left"
end

echo "reverted when it is off"
cp "$MNT/vm/a-flat.vmdk" "$T/a"
one=$("$HV" snapshot create "$VMX")
VERIFY=                                 # what the disks hold already is nothing that a new client knows
start
some_more
end
"$VMFS" disk "$IMG" extend "/vm/$(named 0)" 17M >/dev/null      # one more link, which no snapshot has
equal "$(named 0)" a-000002.vmdk "the disk"
"$VDISK" create "$MNT/vm/base.vmdk" 16M >/dev/null
"$VDISK" clone --linked "$MNT/vm/base.vmdk" "$MNT/vm/other.vmdk" >/dev/null    # nor this disk, which takes the place of another
sed -i 's/^scsi0:1.fileName = .*/scsi0:1.fileName = "other.vmdk"/' "$VMX"
"$HV" snapshot revert "$VMX" "$one"
[ -e "$MNT/vm/other.vmdk" ] || fail "a disk that isn't of the snapshots is gone"
"$VDISK" delete "$MNT/vm/other.vmdk"
"$VDISK" convert "$MNT/vm/$(named 0)" "$T/a.now" --format raw >/dev/null 2>&1 ||
	qemu-img convert -O raw "$MNT/vm/$(named 0)" "$T/a.now"
cmp "$T/a" "$T/a.now" || fail "not what it was"
"$HV" snapshot delete-all "$VMX"
equal "$(find "$MNT/vm" -name 'a-0000*')" "" "links that are left"

echo "a deletion that was interrupted goes on where the disk has moved to"
one=$("$HV" snapshot create "$VMX")
start
some_more
end
two=$("$HV" snapshot create "$VMX")
"$VDISK" convert "$MNT/vm/a-000001.vmdk" "$T/two.raw"
cat >>"$MNT/vm/vm.vmsd" <<-END
	lunette.pending = "delete"
	lunette.pending.uid = "$one"
	lunette.pending.numDisks = "1"
	lunette.pending.disk0.node = "scsi0:0"
	lunette.pending.disk0.from = "a-000001.vmdk"
	lunette.pending.disk0.to = "a.vmdk"
END
mkdir "$MNT/else"
"$VMFS" disk "$IMG" move /vm/a-000002.vmdk /else >/dev/null
"$HV" snapshot delete "$VMX" "$one"
equal "$(state)" "$two" "snapshots"
frozen=$("$HV" snapshot list --json "$VMX" | jq -r '.snapshots[0].disks[] | select(.node == "scsi0:0").file')
"$VDISK" convert "$frozen" "$T/now.raw"
same "$T/two.raw" "$T/now.raw"
"$HV" snapshot delete-all "$VMX"
equal "$(state)" "" "snapshots"
equal "$(ls "$MNT/else")" "$(printf '%s\n' a-ctk.vmdk a-flat.vmdk a.vmdk)" "files"

echo "a deletion that was interrupted, and somebody else lives on the link since"
one=$("$HV" snapshot create "$VMX")
two=$("$HV" snapshot create "$VMX")
cat >>"$MNT/vm/vm.vmsd" <<-END
	lunette.pending = "delete"
	lunette.pending.uid = "$one"
	lunette.pending.numDisks = "1"
	lunette.pending.disk0.node = "scsi0:0"
	lunette.pending.disk0.from = "../else/a-000001.vmdk"
	lunette.pending.disk0.to = "../else/a.vmdk"
END
"$VDISK" snapshot create "$MNT/else/a.vmdk" >/dev/null
"$HV" snapshot delete "$VMX" "$one"
equal "$("$HV" snapshot list --json "$VMX" | jq -c '[.snapshots[0].id, .needs_consolidation]')" "[$two,true]" "what is left"
"$VDISK" check "$MNT/else/a-000001.vmdk" >/dev/null
"$HV" snapshot revert "$VMX" "$two"
"$FUSE" -u "$MNT"
"$FSCK" -n "$IMG" >"$T/fsck.log" || { cat "$T/fsck.log"; fail "vmfs-fsck"; }
echo "all as expected"
