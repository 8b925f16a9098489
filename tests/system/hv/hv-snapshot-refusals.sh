#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci
# A refused operation on a VM's snapshots changes nothing, now or at the next operation.
# shellcheck source=tests/system/vm-lib.sh
. "$(dirname "$0")/../vm-lib.sh"

# new_vm NAME [DIRECTORY]: it has two snapshots, and its second disk in DIRECTORY.
new_vm()
{
	DIR=$MNT/$1 VMX=$MNT/$1/$1.vmx DATA=${2:-$MNT/$1}/data
	hv create "$1" --dir "$MNT" --memory 16 --system-image "$T/counter.img"
	vdisk create "$DATA.vmdk" 4M
	hv set "$VMX" --attach-disk "$DATA.vmdk"
	hv snapshot create "$VMX"
	hv snapshot create "$VMX"
}

describe()
{
	field "$VMX" '.state, .pid'
	cat "$VMX" "$DIR"/*.vmsd "$DATA.vmdk"
	ls "$DIR"/*.vm* "$DATA"* "$MNT/other"
}

# changes_nothing STATUS PATTERN HV-ARGUMENT...
changes_nothing()
{
	describe >"$T/before"
	refused "$1" "$2" hv "${@:3}"
	describe | diff "$T/before" - || fail "hv ${*:3} has changed the VM"
}

snapshots() { hv snapshot list --json "$VMX" | jq -c "[.snapshots[].$1]"; }

reverts()
{
	hv snapshot revert "$VMX" 1
	equal "$(snapshots id)" '[1,2]'
}

# read_disk VMDK: until $READER is killed.
read_disk()
{
	rm -f "$RUN"/reader.*
	nbdkit --exit-with-parent -U "$RUN/reader.sock" -P "$RUN/reader.pid" \
		"$PWD/tools/nbdkit-lunette-chain-plugin.so" "disk=$1" &
	READER=$!
	await test -s "$RUN/reader.pid"
}

# hold FILE: has it open with a shared lock, until $READER is killed.
hold()
{
	rm -f "$RUN/held"
	python3 -c 'import fcntl, signal, sys
signal.signal(signal.SIGTERM, lambda *_: sys.exit())
file = open(sys.argv[1])
fcntl.lockf(file, fcntl.LOCK_SH)
open(sys.argv[2], "w")
signal.pause()' "$1" "$RUN/held" &
	READER=$!
	await test -e "$RUN/held"
}

write_disk()
{
	nbdkit -U - "$PWD/tools/nbdkit-lunette-chain-plugin.so" "disk=$1" write=true \
		--run "qemu-io -f raw -c 'write 0 4k' \"\$uri\""
}

stop_reader()
{
	kill "$READER"
	wait "$READER"
}

# As release 0.3.0 left it after a refusal.
record_deletion()
{
	printf 'lunette.pending%s\n' ' = "delete"' '.uid = "1"' '.numDisks = "1"' '.disk0.node = "scsi0:1"' \
		'.disk0.from = "data-000001.vmdk"' '.disk0.to = "data.vmdk"' >>"${VMX%x}sd"
}

counter_image "$T/counter.img"
"$MKFS" --size 2G "$IMG" >/dev/null
mount_volume -o rw
mkdir "$MNT/other"

echo "saved memory survives a crash right after it was saved"
for save in suspend 'snapshot create --memory'; do
	VMX=$MNT/other/crashed/crashed.vmx
	hv create crashed --dir "$MNT/other" --memory 16 --system-image "$T/counter.img"
	hv start "$VMX"
	# shellcheck disable=SC2086  # several words
	hv $save "$VMX"
	daemon=$(server_pid)
	kill -KILL "$daemon"
	await gone "$daemon"
	[ "$save" = suspend ] || hv stop-all --hard
	umount -l "$MNT"
	mount_volume -o rw
	[ "$save" = suspend ] || hv snapshot revert "$VMX" 1
	equal "$(field "$VMX" .state)" suspended
	hv resume "$VMX"
	hv stop --hard "$VMX"
	rm -r "$MNT/other/crashed"
done

echo "an option of another subcommand"
new_vm vm
changes_nothing 2 description snapshot delete-all "$VMX" --description temporary
changes_nothing 2 name snapshot delete "$VMX" 1 --name other
changes_nothing 2 memory snapshot revert "$VMX" 1 --memory

echo "an overlay reads the disks"
hv start --overlay "$T/overlay" "$VMX"
changes_nothing 3 'stop the VM, overlay or program' snapshot delete "$VMX" 1
hv stop --hard "$T/overlay/vm.vmx"
reverts

echo "a program reads the second disk of a VM that is off or suspended"
new_vm read
read_disk "$DATA-000001.vmdk"
for state in off suspended; do
	[ $state = off ] || { hv start "$VMX" && hv suspend "$VMX"; }
	changes_nothing 3 'data.* is in use' snapshot delete "$VMX" 1
	changes_nothing 3 'data.* is in use' snapshot delete "$VMX" 2
	changes_nothing 3 'data.* is in use' snapshot delete-all "$VMX"
done
stop_reader

echo "a refused revert or move keeps the memory"
read_disk "$DATA-000002.vmdk"
changes_nothing 3 'data.* is in use' snapshot revert "$VMX" 1
changes_nothing 3 'data.* is in use' move "$VMX" "$MNT/other"
stop_reader
hv resume "$VMX"

echo "no merge changes a running VM's base disk under its reader"
read_disk "$DATA.vmdk"
changes_nothing 3 'data.vmdk is being read' snapshot delete "$VMX" 1
stop_reader

echo "a revert that cannot work leaves the VM on"
rm "$DIR/read-Snapshot1.vmsn"
mkdir "$DIR/read-Snapshot1.vmsn"
changes_nothing 1 Snapshot1.vmsn snapshot revert "$VMX" 1
rmdir "$DIR/read-Snapshot1.vmsn"
hv suspend "$VMX"
reverts
equal "$(field "$VMX" .state)" off

echo "only the newer snapshot cannot be deleted"
echo 'snapshot1.numClones = "1"' >>"$DIR/read.vmsd"
changes_nothing 3 'linked clones' snapshot delete-all "$VMX"

echo "the second disk of a running VM is outside a datastore"
mkdir "$T/plain"
new_vm outside "$T/plain"
hv start "$VMX"
changes_nothing 3 'power off' snapshot create "$VMX" --memory
changes_nothing 3 'power off' move "$VMX" "$MNT/other"
changes_nothing 3 'power off' snapshot delete "$VMX" 1
reverts

echo "it is on a read-only filesystem"
mount --bind -o ro "$T/plain" "$T/plain"
changes_nothing 1 Read-only snapshot delete "$VMX" 2
umount "$T/plain"

echo "a deletion that has not begun gives way to a revert"
new_vm recorded
record_deletion
reverts

echo "one that has begun is listed, and the VM keeps running"
new_vm begun
record_deletion
echo 'ddb.incompleteWithout = "data-000001.vmdk"' >>"$DATA.vmdk"
hv start "$VMX"
equal "$(snapshots deleting)" '[true,false]'
changes_nothing 3 'its deletion has begun' snapshot revert "$VMX" 1
hv stop --hard "$VMX"
read_disk "$DATA-000002.vmdk"
refused 1 'cannot finish an interrupted operation' hv clone "$VMX" copy --snapshot 1
refused 1 'cannot finish an interrupted operation' hv clone "$VMX" copy --snapshot 1 --linked
refused 1 'is incomplete' hv snapshot delete "$VMX" 1
stop_reader
hv snapshot delete "$VMX" 1
equal "$(snapshots id)" '[2]'

echo "a clone of the next snapshot completes it"
new_vm next
record_deletion
hv clone "$VMX" copy --snapshot 2 --linked
equal "$(snapshots id)" '[2]'

echo "a consolidation that fails after the deletion is no refusal"
new_vm spare
hv snapshot delete-all "$VMX"
vdisk snapshot create "$DATA.vmdk"
hv set "$VMX" scsi0:1.fileName=data-000001.vmdk
hv snapshot create "$VMX"
echo 'snapshot.needConsolidate = "TRUE"' >>"$DIR/spare.vmsd"
read_disk "$DATA.vmdk"
refused 1 'the snapshots are deleted' hv snapshot delete-all "$VMX"
changes_nothing 3 'data.* is in use' snapshot consolidate "$VMX"
stop_reader

echo "a move is killed after the .vmx names the new disk"
new_vm moved
calls=rename,renameat,renameat2,unlink,unlinkat
! strace -f -o /dev/null -P "$DATA-000002.vmdk" -e trace=$calls -e inject=$calls:signal=KILL \
	hv move "$VMX" "$MNT/other" || fail "the move was not killed"
echo "  without its record, as on a full datastore, the snapshots wait for the rest of the move"
rm "$VMX.pending"
refused 3 'repeat that move' hv snapshot delete "$VMX" 1
changes_nothing 3 'repeat that move' snapshot revert "$VMX" 1
VMX=$(hv move "$VMX" "$MNT/other")
test ! -e "$DIR"
hv snapshot delete "$VMX" 1
hv snapshot revert "$VMX" 2

echo "a live move is killed after the disks have moved, but before a branch of the snapshots"
new_vm live
hv snapshot revert "$VMX" 1
hv start "$VMX"
! strace -f -o /dev/null -P "$MNT/other/live/live-000001.vmdk" -e trace=access -e inject=access:signal=KILL \
	hv move "$VMX" "$MNT/other" || fail "the move was not killed"
hv snapshot delete "$VMX" 1
VMX=$(hv move "$VMX" "$MNT/other")
test ! -e "$DIR"
hv snapshot revert "$VMX" 2

echo "a delta disk that another VM has attached is neither discarded nor merged"
new_vm lender
borrower=$(hv create borrower --dir "$MNT" --memory 16)
hv set "$borrower" --attach-disk "$DATA-000002.vmdk"
changes_nothing 3 'in use by VM .*borrower' snapshot revert "$VMX" 1
changes_nothing 3 'in use by VM .*borrower' snapshot delete "$VMX" 2
changes_nothing 3 'in use by VM .*borrower' snapshot delete-all "$VMX"
changes_nothing 3 'in use by VM .*borrower' snapshot create "$VMX"
changes_nothing 3 'in use by VM .*lender' snapshot create "$borrower"
hv delete "$borrower"
reverts

echo "nothing is merged into the disk of another VM, however that names it"
new_vm stranding
hv snapshot delete-all "$VMX"
id=$(hv snapshot create "$VMX" --description "temporary, for 'hv clone'")
borrower=$(hv create stranded --dir "$MNT" --memory 16)
cp "$borrower" "$T/stranded.vmx"
for name in ../stranding/data.vmdk "$DATA.vmdk"; do
	printf 'scsi0:1.%s\n' 'present = "TRUE"' "fileName = \"$name\"" | cat "$T/stranded.vmx" - >"$borrower"
	changes_nothing 3 'in use by VM .*stranded' snapshot delete-all "$VMX"
done
echo "  a temporary snapshot goes, and reports the delta disk that stays"
hv snapshot delete "$VMX" "$id" 2>"$T/err"
grep -q 'needs consolidation: .*stranded.vmx' "$T/err" || fail "no warning: $(cat "$T/err")"
hv set "$borrower" --remove scsi0:1
hv snapshot consolidate "$VMX"
equal "$(field "$VMX" '.drives[1].path')" "$DATA.vmdk"

echo "a deletion is complete or refused while a program has a file of the second disk open without a lock"
new_vm unlocked
for state in off on; do
	[ $state = off ] || hv start "$VMX"
	for file in flat.vmdk '00000?-*.vmdk' '00000?.vmdk'; do
		hv snapshot delete-all "$VMX"
		id=$(hv snapshot create "$VMX")
		hv snapshot create "$VMX"
		describe >"$T/before"
		exec {held}<"$(compgen -G "$DATA-$file" | sort | sed -n 1p)"
		if hv snapshot delete "$VMX" "$id"; then
			hv snapshot list --json "$VMX" >"$T/snapshots"
			equal "$(jq -c '[.needs_consolidation, .snapshots[].deleting]' "$T/snapshots")" \
				'[false,false]'
		else
			describe | diff "$T/before" - || fail "$state, $file: the failed deletion has changed the VM"
		fi
		exec {held}<&-
	done
done
hv stop --hard "$VMX"

echo "a program has only the extent of the second delta disk open"
new_vm extent
hold "$DATA"-000001-*.vmdk
changes_nothing 3 'data.* (is in use|is open)' snapshot delete "$VMX" 1
stop_reader

echo "a disk below a snapshot is neither attached nor taken for the current one"
changes_nothing 3 'is the parent of' set "$borrower" --attach-disk "$DATA.vmdk"
write_disk "$DATA-000002.vmdk"
for below in "$DATA.vmdk" "$DATA-000001.vmdk"; do
	refused 3 'use .*data-000002.vmdk' vdisk convert "$below" "$T/earlier.raw"
	refused 3 'use .*data-000002.vmdk' vdisk clone --linked "$below" "$MNT/other/earlier.vmdk"
	refused 3 'use .*data-000002.vmdk' vmkfstools -i "$below" "$T/earlier.vmdk"
done
refused 3 'state of a snapshot' vdisk convert --from raw "$DATA-flat.vmdk" "$T/earlier.vmdk"
vdisk convert --earlier-state "$DATA.vmdk" "$T/earlier.raw"
cmp -n 4M "$T/earlier.raw" /dev/zero

echo "a word that stands for two snapshots"
hv snapshot rename "$VMX" 2 --name 1
changes_nothing 2 'id:1 or id:2' snapshot delete "$VMX" 1
hv snapshot delete "$VMX" id:1
equal "$(snapshots id)" '[2]'

echo "a revert names the disk that it detaches"
hv set "$VMX" --add-disk 4M
hv snapshot revert "$VMX" 2 2>&1 | grep 'scsi0:2 .* is now detached'

echo "a copy of a VM's directory does not start on the original's disk"
new_vm original
hv snapshot delete-all "$VMX"
hv set "$VMX" "scsi0:1.fileName=$DATA.vmdk"
cp -r "$DIR" "$MNT/duplicate"
refused 3 'names the disk of .*original/original.vmx' hv start "$MNT/duplicate/original.vmx"
rm -r "$MNT/duplicate"
echo "saved memory survives what keeps the contents of its disks"
vdisk track on "$DATA.vmdk"
hv start "$VMX"
id=$(hv snapshot create "$VMX" --memory)
hv snapshot revert "$VMX" "$id"
equal "$(field "$VMX" .state)" on
hv snapshot delete "$VMX" "$id"
hv suspend "$VMX"
hv snapshot delete "$VMX" "$(hv snapshot create "$VMX" --memory)"
hv resume "$VMX"
id=$(hv snapshot create "$VMX" --memory)
hv suspend "$VMX"
VMX=$(hv move "$VMX" "$MNT/other")
hv resume "$VMX"
hv snapshot revert "$VMX" "$id"
equal "$(field "$VMX" .state)" on
hv stop --hard "$VMX"

echo "it does not run on a disk that was written or replaced"
new_vm changed
hv snapshot delete-all "$VMX"
for change in write replace flat; do
	hv start "$VMX"
	hv suspend "$VMX"
	case $change in
	write) write_disk "$DATA.vmdk" ;;
	replace) vdisk delete "$DATA.vmdk" && vdisk create "$DATA.vmdk" 4M ;;
	flat) echo changed | dd of="$DATA-flat.vmdk" conv=notrunc status=none ;;
	esac
	refused 3 'after the memory was saved' hv resume "$VMX"
	refused 3 'after the memory was saved' hv snapshot create "$VMX" --memory
	hv stop --hard "$VMX"
done

echo "no snapshot, merge or move hides a write to a flat file"
scribble() { echo changed | dd of="$(dirname "$VMX")/data-flat.vmdk" conv=notrunc status=none; }
hv start "$VMX"
hv snapshot create "$VMX"
hv suspend "$VMX"
changes_nothing 3 'is suspended' extend "$VMX" scsi0:1 8M
hv snapshot create "$VMX"
scribble
refused 3 'after the memory was saved' hv resume "$VMX"
hv snapshot delete-all "$VMX"
refused 3 'is suspended' vdisk extend "$DATA.vmdk" 8M
refused 3 'is suspended' vmfs disk "$IMG" extend "${DATA#"$MNT"}.vmdk" 8M
VMX=$(hv move "$VMX" "$MNT/other")
refused 3 'after the memory was saved' hv resume "$VMX"
hv stop --hard "$VMX"

echo "the memory of a snapshot survives a merge below it and a move, but no such write"
id=$(hv snapshot create "$VMX")
write_disk "$(field "$VMX" '.drives[1].path')"
hv start "$VMX"
memory=$(hv snapshot create "$VMX" --memory)
hv snapshot delete "$VMX" "$id"
VMX=$(hv move "$VMX" "$MNT")
hv snapshot revert "$VMX" "$memory"
equal "$(field "$VMX" .state)" on
hv stop --hard "$VMX"
scribble
hv snapshot revert "$VMX" "$memory" 2>&1 | grep 'memory is not restored'

echo "a revert names the disk that has become independent since"
hv set "$VMX" scsi0:1.mode=independent-persistent
hv snapshot revert "$VMX" "$memory" 2>&1 | grep "scsi0:1 has the snapshot's contents again"

echo "a VM does not start on a delta disk that has lost a grain table"
new_vm damaged
hv snapshot delete-all "$VMX"
hv set "$VMX" "scsi0:1.fileName=$(vdisk snapshot create --format vmfssparse "$DATA.vmdk")"
write_disk "$DATA-000001.vmdk"
directory=$(od -An -tu4 -j20 -N4 "$DATA-000001-delta.vmdk")
table=$(od -An -tu4 -j$((directory * 512)) -N4 "$DATA-000001-delta.vmdk")
dd if=/dev/zero of="$DATA-000001-delta.vmdk" seek=$((table)) count=1 conv=notrunc status=none
refused 1 'scsi0:1: damaged disk' hv start "$VMX"
hv set "$VMX" --remove scsi0:1

echo "free space is checked before anything is written, beside other claims and the reserve for running VMs"
free_mib=$(($(stat -f -c '%a * %S' "$MNT") >> 20))
refused 1 'not enough space' vdisk create --format zeroedthick "$MNT/other/large.vmdk" $((free_mib + 32))M
echo "1 $(((free_mib - 100) << 20)) other/elsewhere" >"$MNT/.lunette-claim-0"
hold "$MNT/.lunette-claim-0"
refused 1 'other copies need' vdisk create --format zeroedthick "$MNT/other/large.vmdk" 200M
echo "  a disk that another copy is writing is not taken for that of a running VM"
vdisk create "$MNT/other/elsewhere.vmdk" 4M
exec {held}<>"$MNT/other/elsewhere-flat.vmdk"
python3 -c 'import fcntl, struct, sys
fcntl.fcntl(int(sys.argv[1]), fcntl.F_OFD_SETLK, struct.pack("hhqqi4x", fcntl.F_WRLCK, 0, 0, 0, 0))' "$held"
refused 1 'other copies need [0-9]+ MiB;' vdisk create --format zeroedthick "$MNT/other/large.vmdk" 200M
exec {held}<&-
stop_reader
hv start "$VMX"
refused 1 'stay free for running VMs' vdisk create --format zeroedthick "$MNT/other/large.vmdk" $((free_mib - 60))M
test ! -e "$MNT/.lunette-claim-0"
hv stop --hard "$VMX"

echo "saved memory does not run on an independent disk that has changed since"
new_vm independent
hv snapshot delete-all "$VMX"
hv set "$VMX" scsi0:1.mode=independent-persistent
hv start "$VMX"
changes_nothing 3 'exclude the disk scsi0:1' snapshot create "$VMX" --memory
id=$(hv snapshot create "$VMX")
hv suspend "$VMX"
cp "$DIR"/*.vmstate "$DIR/independent-Snapshot$id.vmstate"
hv stop --hard "$VMX"
write_disk "$DATA.vmdk"
hv snapshot revert "$VMX" "$id" 2>&1 | grep 'memory is not restored'
equal "$(field "$VMX" .state)" off

echo "the delta disks of two branches are merged when the last snapshot goes"
for state in off on; do
	new_vm "branches-$state"
	hv snapshot revert "$VMX" 1
	write_disk "$(field "$VMX" '.drives[1].path')"
	vdisk convert "$(field "$VMX" '.drives[1].path')" "$T/$state.raw"
	[ $state = off ] || hv start "$VMX"
	hv snapshot delete "$VMX" 1 2>&1 | grep 'needs consolidation'
	hv snapshot delete "$VMX" 2
	equal "$(hv snapshot list --json "$VMX" | jq .needs_consolidation)" false
	equal "$(field "$VMX" '.drives[1].path')" "$DATA.vmdk"
	[ $state = off ] || hv stop --hard "$VMX"
	cmp "$T/$state.raw" "$DATA-flat.vmdk"
done

echo "a chain that is too long for ESXi gets a warning"
hv create long -d "$T" -m 16 --disk 1M:thin
for _ in {1..31}; do hv snapshot create "$T/long/long.vmx" 2>>"$T/warnings"; done
! grep ESXi "$T/warnings" || fail "a warning for 31 snapshots"
hv snapshot create "$T/long/long.vmx" 2>&1 | grep 'ESXi accepts only 31'
