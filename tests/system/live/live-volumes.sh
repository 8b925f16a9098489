#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full
# Snapshots of a machine whose two disks lie on two volumes.  Its clients write in turns, and what is frozen must be what was
# on both disks at one moment: no write misses that had been answered before one that is there.  Whoever is killed meanwhile,
# callers and volumes' processes, all disks have the snapshot, or none, and the .vmx and .vmsd agree with them.
# shellcheck source=tests/system/fuse-lib.sh
. "$(dirname "$0")/../fuse-lib.sh"
need_fuse
command -v jq >/dev/null || skip "no jq"
VDISK=$PWD/tools/vdisk
HV=$PWD/tools/hv
LOAD=$PWD/bench/vhost-load
VMX=$MNT/vm/vm.vmx
IMAGES=("$IMG" "$T/second.img")
MOUNTS=("$MNT" "$T/mnt2")
WHERE=(--vmx /vm/vm.vmx --vmx-elsewhere "$VMX")
PIDS=()
KILLS=${LUNETTE_LIVE_KILLS:-6}

# On its volume.
below()
{
	local at

	at=$(named "$1")
	if [ "$1" = 0 ]; then echo "/vm/$at"; else echo "${at#"$T/mnt2"}"; fi
}

mount_one()
{
	"$FUSE" --pidfile "$T/pid$1" "${IMAGES[$1]}" "${MOUNTS[$1]}"
}

# As who runs the machine does it: by what the .vmx says, again and again.
export_one()
{
	local i

	for ((i = 0; i < 100; i++)); do
		"$VMFS" export "${IMAGES[$1]}" "$(below "$1")" --vhost-user "$T/$1.sock" "${WHERE[@]:$((2 * $1)):2}" \
			>/dev/null 2>"$T/err" && return 0
		sleep 0.1
	done
	fail "export: $(<"$T/err")"
}

# Answered by volume K.
requests()
{
	"$VMFS" exports --json "${IMAGES[$1]}" | jq '[.exports[].requests] | add'
}

some_more()
{
	local from i k

	from=$(requests 1)
	for ((i = 0; i < 20000; i++)); do
		[ "$(requests 1)" -lt $((from + 20)) ] || return 0
		for k in 0 1; do
			kill -0 "${PIDS[k]}" 2>/dev/null || { cat "$T/load$k"; fail "client $k has ended"; }
		done
	done
	fail "nothing goes on"
}

# Of volume K.
stands_still()
{
	local before

	sleep 0.1                       # for what was under way
	before=$(requests "$1")
	sleep 0.3
	equal "$(requests "$1")" "$before" "requests of a disk that is held"
}

state()
{
	"$HV" snapshot list --json "$VMX" | jq -r '[.snapshots[].id] | join(" ")'
}

# What the .vmx names, and the snapshots.
all_or_none()
{
	case "$(named 0) $(named 1)" in
	"a.vmdk $T/mnt2/own/b.vmdk") equal "$(state)" "" "snapshots" ;;
	"a-000001.vmdk $T/mnt2/own/b-000001.vmdk") equal "$(state | wc -w)" 1 "snapshots" ;;
	*) fail "half a snapshot: $(grep fileName "$VMX")" ;;
	esac
}

clean()
{
	"$HV" snapshot delete-all "$VMX" 2>"$T/err" || { cat "$T/err"; fail "delete-all"; }
	equal "$(named 0) $(named 1)" "a.vmdk $T/mnt2/own/b.vmdk" "disks"
	equal "$(ls "$MNT/vm" "$T/mnt2/own")" \
		"$(printf '%s\n' "$MNT/vm:" a-flat.vmdk a.vmdk vm.vmsd vm.vmx "" "$T/mnt2/own:" b-flat.vmdk b.vmdk)" "files"
}

create()
{
	"$HV" snapshot create "$VMX" >/dev/null 2>"$T/err" || { cat "$T/err"; fail "create"; }
}

# The writes that the frozen disks have: a client writes block after block.
one_moment()
{
	python3 - "${1:-"$MNT/vm/a-flat.vmdk"}" "${2:-"$T/mnt2/own/b-flat.vmdk"}" <<-'END'
	import struct, sys
	BLOCK, BLOCKS, MAGIC = 4096, 64, 0x6c756e65
	def writes(path):
	    versions = []
	    with open(path, "rb") as f:
	        for i in range(BLOCKS):
	            magic, _, block, version = struct.unpack("<IIQQ", f.read(BLOCK)[:24])
	            assert (magic, block) == (MAGIC, i) or not version, f"{path}: block {i}"
	            versions.append(version)
	    assert versions == sorted(versions, reverse=True) and versions[0] - versions[-1] < 2, versions
	    return sum(versions)
	first, second = writes(sys.argv[1]), writes(sys.argv[2])
	print(f"{first} and {second} writes")
	assert first and first - second in (0, 1), "not what there was at one moment"
	END
}

# The process of volume K is asked to hold its disk, as `hv snapshot create' does, by somebody who stays until let_go.  $line: its
# answer.
ask_to_hold()
{
	local disk=(/vm/vm.vmx /vm/a.vmdk /vm/a-000001.vmdk)

	[ "$1" = 0 ] || disk=("$VMX" /own/b.vmdk /own/b-000001.vmdk)
	cat >"$T/hold.py" <<-'END'
	import glob, json, signal, socket, sys
	where, mount, elsewhere, vmx, path, child = sys.argv[1:]
	for name in glob.glob(where + "/*.sock"):
	    s = socket.socket(socket.AF_UNIX)
	    try:
	        s.connect(name)
	    except ConnectionRefusedError:
	        continue
	    f = s.makefile("rw")
	    if json.loads(f.readline())["lunette"]["mountpoint"] == mount:
	        break
	args = {"vmx": vmx, "vmx_elsewhere": elsewhere == "1", "hold": True, "disks": [{"path": path, "child": child}]}
	f.write(json.dumps({"execute": "freeze", "arguments": args}) + "\n")
	f.flush()
	line = f.readline()
	if '"ready"' in line:
	    f.write("{}\n")
	    f.flush()
	    line = f.readline()
	print(line.strip(), flush=True)
	signal.pause()
	END
	rm -f "$T/held"
	mkfifo "$T/held"
	python3 "$T/hold.py" "$LUNETTE_CONTROL_DIR" "${MOUNTS[$1]}" "$1" "${disk[@]}" >"$T/held" &
	HOLDER=$!
	read -r line <"$T/held"
}

hold()
{
	ask_to_hold "$1"
	[[ $line == *'"held"'* ]] || fail "not held: $line"
}

let_go()
{
	kill -KILL "$HOLDER"
	wait "$HOLDER" 2>/dev/null || true
}

killed()
{
	local pid

	pid=$(<"$T/pid$1")
	kill_daemon "$pid"
	umount -l "${MOUNTS[$1]}" 2>/dev/null || true
}

again()
{
	mount_one "$1"
	export_one "$1"
}

# After what was interrupted: the next one ends it.
next_one()
{
	some_more
	all_or_none
	create
	some_more
	clean
}

mkdir "$T/mnt2"
for k in 0 1; do
	"$MKFS" --size 1G "${IMAGES[k]}" >/dev/null 2>&1
	mount_one $k
done
mkdir "$MNT/vm" "$T/mnt2/own"
"$VDISK" create "$MNT/vm/a.vmdk" 16M --format thin >/dev/null
"$VDISK" create "$T/mnt2/own/b.vmdk" 16M --format thin >/dev/null
cat >"$VMX" <<-END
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
	scsi0:1.fileName = "$T/mnt2/own/b.vmdk"
END
mkfifo "$T/turn0" "$T/turn1"
exec 5<>"$T/turn0" 6<>"$T/turn1"
for k in 0 1; do
	export_one $k
	"$LOAD" --verify --reconnect --rw write --seq --depth 1 --block 4096 --area 262144 --seconds 100000 \
		--turns "$((5 + k)),$((6 - k))" "$T/$k.sock" >"$T/load$k" 2>&1 &
	PIDS[k]=$!
done
printf x >&5
some_more

echo "created, deleted"
for ((k = 0; k < 4; k++)); do
	create
	grep 'disk I/O was paused' "$T/err" || fail "not as a machine that runs: $(<"$T/err")"
	one_moment
	some_more
	one_moment
	all_or_none
	for d in 0 1; do                # what the snapshot has
		status 3 "$VMFS" disk "${IMAGES[d]}" consolidate "$(below $d)"
	done
	clean
	some_more
done

echo "disk after disk: that isn't one moment"
"$VMFS" disk "${IMAGES[0]}" snapshot /vm/a.vmdk >/dev/null
some_more
"$VMFS" disk "${IMAGES[1]}" snapshot /own/b.vmdk >/dev/null
if one_moment >"$T/out" 2>&1; then
	fail "nobody would see that writes are missing: $(<"$T/out")"
fi
for k in 0 1; do
	"$VMFS" disk "${IMAGES[k]}" consolidate "$(below $k)" >/dev/null
done

echo "moved: it is still served by the process of the volume where it was"
SECOND=$(portable "$T/mnt2")
# A move writes the portable path to the .vmx; the other steps expect the mount path.
use_mount_path() { sed -i "s|$SECOND|$T/mnt2|" "$VMX"; }
"$VMFS" disk "${IMAGES[0]}" move /vm/a.vmdk "$T/mnt2/own" --host >/dev/null
create
equal "$(named 0) $(named 1)" "$SECOND/own/a-000001.vmdk $SECOND/own/b-000001.vmdk" "disks"
some_more
one_moment "$T/mnt2/own/a-flat.vmdk"
create
some_more
"$HV" snapshot delete-all "$VMX" 2>/dev/null
equal "$(state)|$(named 0) $(named 1)" "|$SECOND/own/a.vmdk $SECOND/own/b.vmdk" "snapshots and disks"
"$VMFS" disk "${IMAGES[0]}" move "$T/mnt2/own/a.vmdk" "$MNT/vm" --host >/dev/null
use_mount_path
create
some_more
clean
"$VMFS" disk "${IMAGES[1]}" move /own/b.vmdk "$MNT/vm" --host >/dev/null        # beside the .vmx
create
equal "$(named 0) $(named 1)" "a-000001.vmdk b-000001.vmdk" "disks"
some_more
one_moment "$MNT/vm/a-flat.vmdk" "$MNT/vm/b-flat.vmdk"
"$HV" snapshot delete-all "$VMX" 2>/dev/null
equal "$(state)|$(named 0) $(named 1)" "|a.vmdk b.vmdk" "snapshots and disks"
some_more
"$VMFS" disk "${IMAGES[1]}" move "$MNT/vm/b.vmdk" "$T/mnt2/own" --host >/dev/null
equal "$(named 1)" "$SECOND/own/b.vmdk" "the disk that has moved back"
use_mount_path
create
some_more
clean

echo "backed up"
for k in 0 1; do
	"$VMFS" disk "${IMAGES[k]}" track "$(below $k)" on >/dev/null
done
for k in full incremental; do
	"$VMFS" backup run "$VMX" "$T/backups" >/dev/null 2>"$T/err" || { cat "$T/err"; fail "backup"; }
	equal "$(state)|$(named 0) $(named 1)" "|a.vmdk $T/mnt2/own/b.vmdk" "snapshots and disks"
	some_more
done
equal "$("$VMFS" backup verify "$T/backups")" "0 problems" "the backups"
for k in 0 1; do
	"$VMFS" disk "${IMAGES[k]}" track "$(below $k)" off >/dev/null
done

echo "held, and the caller goes"
for k in 0 1; do
	hold $k
	stands_still $k
	let_go
	next_one
done

echo "what is to be frozen isn't the disk any more"
"$VMFS" disk "${IMAGES[1]}" snapshot /own/b.vmdk --child /own/b-000009.vmdk >/dev/null
ask_to_hold 1
[[ $line == *"modified by another operation"* ]] || fail "held: $line"
let_go
"$VMFS" disk "${IMAGES[1]}" consolidate /own/b-000009.vmdk >/dev/null

echo "held, and the caller stands still"
hold 1
stands_still 1
some_more
let_go
next_one

echo "held, and the caller goes when it is decided"
hold 1
sed 's/b\.vmdk/b-000001.vmdk/' "$VMX" >"$VMX.new"
mv "$VMX.new" "$VMX"
let_go
some_more
"$VMFS" disk "${IMAGES[1]}" consolidate /own/b-000001.vmdk >/dev/null
clean

echo "held, and a process of the volumes is killed"
hold 1
killed 1
let_go
again 1
next_one
hold 1
killed 0
let_go
stands_still 1                          # nobody knows what the .vmx says
again 0
next_one
hold 1
killed 0
let_go
"$FUSE" -u "$T/mnt2"                    # it ends without knowing
again 0
again 1
next_one

echo "killed at any time"
for ((k = 0; k < KILLS; k++)); do
	who=$((k % 3))
	"$HV" snapshot create "$VMX" >"$T/out" 2>&1 &
	changer=$!
	sleep "$(printf '0.%02d' $((RANDOM % 40)))"
	if [ $who = 2 ]; then
		kill -KILL "$changer" 2>/dev/null || true
		wait "$changer" 2>/dev/null || true
	else
		killed $who
		again $who              # the other one may wait for what the .vmx says, and the caller for that
		wait "$changer" || true
	fi
	next_one
done

for k in 0 1; do
	kill -TERM "${PIDS[k]}"
done
for k in 0 1; do
	rc=0
	wait "${PIDS[k]}" || rc=$?
	[ "$rc" = 0 ] || { cat "$T/load$k"; fail "client $k ended with $rc"; }
	"$VMFS" unexport "${IMAGES[k]}" "$T/$k.sock" >/dev/null
done

echo "a volume isn't mounted"
one=$("$HV" snapshot create "$VMX")
"$FUSE" -u "$T/mnt2"
cp "$MNT/vm/vm.vmsd" "$T/vmsd"
for verb in "create $VMX" "revert $VMX $one" "delete $VMX $one"; do
	# shellcheck disable=SC2086
	status 1 "$HV" snapshot $verb
	same "$T/vmsd" "$MNT/vm/vm.vmsd"
done
mount_one 1

echo "the machine is off: its .vmx is found on the other volume"
status 3 "$VMFS" disk "${IMAGES[1]}" consolidate /own/b-000001.vmdk
status 3 "$VDISK" snapshot delete "$T/mnt2/own/b-000001.vmdk"
clean
"$VMFS" disk "${IMAGES[1]}" snapshot /own/b.vmdk >/dev/null
equal "$(named 1)" "$T/mnt2/own/b-000001.vmdk" "disk"
"$VMFS" disk "${IMAGES[1]}" consolidate /own/b-000001.vmdk >/dev/null
clean
"$FUSE" -u "$T/mnt2"
"$FUSE" -u "$MNT"
for k in 0 1; do
	"$FSCK" -n "${IMAGES[k]}" >"$T/fsck.log" || { cat "$T/fsck.log"; fail "vmfs-fsck"; }
done
echo "all as expected"
