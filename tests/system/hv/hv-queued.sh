#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci
# Commands that queue behind a move or a deletion follow the VM, and leave nothing at its former place.
# shellcheck source=tests/system/vm-lib.sh
. "$(dirname "$0")/../vm-lib.sh"

# among_changes COMMAND...: runs it beside six changes to the VM, and counts those that succeed.
among_changes()
{
	local pids=() pid i command

	"$@" 2>"$T/warnings" &
	command=$!
	for i in 1 2 3 4 5 6; do
		hv set vm "guestinfo.key$i=round-$round" >/dev/null &
		pids+=($!)
	done
	wait $command || fail "$*: $(cat "$T/warnings")"
	changed=0
	for pid in "${pids[@]}"; do
		if wait "$pid"; then
			changed=$((changed + 1))
		fi
	done
	equal "$(cat "$T/warnings")" '' warnings
}

is_queued()
{
	hv task list --json | jq -e 'any(.tasks[]; .phase == "wait for another change" and .state == "running")'
}

new_volume a
new_volume b
start_hostd
counter_image "$T/counter.img"

for round in $(seq "${LUNETTE_SEEDS:-3}"); do
	echo "round $round"
	hv create vm --dir a -i "$T/counter.img" -m 16 --register
	among_changes hv move vm b
	equal $changed 6 "changes during the move"
	equal "$(grep -c "round-$round" "$T/mnt-b/vm/vm.vmx")" 6 settings
	[ ! -e "$T/mnt-a/vm" ] || fail "the move has left the directory"
	among_changes hv delete -y vm
	[ ! -e "$T/mnt-b/vm" ] || fail "the deletion has left the directory"
done

echo "a command that waits for the lock does not act on another VM that has got the name and the path"
hv create vm --dir a -i "$T/counter.img" -m 16 --register
old=$(field vm .uid)
coproc HOLDER {
	python3 -c 'import fcntl, sys
with open(sys.argv[1], "w") as lock:
    fcntl.lockf(lock, fcntl.LOCK_EX)
    print(flush=True)
    input()' "$T/mnt-a/vm/vm.vmx.snapshot.lck"
}
read -r <&"${HOLDER[0]}"
hv set vm guestinfo.late=1 2>"$T/late" &
late=$!
await is_queued
hv unregister vm
hv register "$T/mnt-a/vm/vm.vmx"
echo >&"${HOLDER[1]}"
! wait $late || fail "the command has changed the VM's successor"
grep 'was vm, which was removed' "$T/late"
refused 1 'ID of a removed VM' hv rename vm "$old"
refused 1 'which was removed' hv delete -y "$old"
hv delete -y vm

# Leaves "hv start vm" queued behind a change that has taken the VM's lock after the start's checks.
# Sets $start to its pid.  A line to ${CHANGE[1]} ends the change.
queue_start()
{
	local inode

	install -d -m 700 "$LUNETTE_CONTROL_DIR/claims"
	# The admission's lock holds the start between its checks and its supervisor.
	# An operation's token has 33 bytes.
	coproc CHANGE {
		python3 -c 'import fcntl, os, sys
claims, vmx = sys.argv[1:]
admission = os.open(claims, os.O_RDONLY)
fcntl.flock(admission, fcntl.LOCK_EX)
print(os.fstat(admission).st_ino, flush=True)
input()
with open(vmx + ".snapshot.lck", "w") as changes, open(vmx + ".lck", "w") as power:
    for lock in changes, power:
        fcntl.lockf(lock, fcntl.LOCK_EX)
    print(" " * 32, file=power, flush=True)
    os.close(admission)
    input()' "$LUNETTE_CONTROL_DIR/claims" "$VMX"
	}
	read -r inode <&"${CHANGE[0]}"
	hv start vm 2>"$T/start" &
	start=$!
	await grep -E -- "-> FLOCK .*:$inode " /proc/locks
	echo >&"${CHANGE[1]}"
	await is_queued
}

echo "a start queues behind a change that takes the VM's lock after the start's checks"
hv create vm --dir a -i "$T/counter.img" -m 16 --register
VMX=$T/mnt-a/vm/vm.vmx
queue_start
refused 3 'another command is using' hv run "$VMX"
echo >&"${CHANGE[1]}"
wait $start || fail "the start has failed: $(cat "$T/start")"
equal "$(field vm .state)" on
hv stop --hard vm

echo "of two queued starts, one succeeds"
queue_start
hv start vm &
other=$!
echo >&"${CHANGE[1]}"
started=0
for pid in $start $other; do
	if wait "$pid"; then
		started=$((started + 1))
	fi
done
equal $started 1 "starts that succeeded"
equal "$(field vm .state)" on
hv stop --hard vm

echo "a queued start does not start another VM that has got the name and the path"
queue_start
hv unregister vm
hv register "$VMX"
echo >&"${CHANGE[1]}"
! wait $start || fail "the command has started the VM's successor"
grep 'moved or replaced' "$T/start"
equal "$(field vm .state)" off
hv delete -y vm

echo "a command that gets the lock after the VM is gone removes the directory, if that is empty"
hv create vm --dir a -i "$T/counter.img" -m 16 --register
rm "$T/mnt-a/vm/vm.vmx"
refused 1 'No such file' hv set vm --cpus 2
[ -e "$T/mnt-a/vm/vm.vmdk" ] || fail "the disk is gone"
rm "$T"/mnt-a/vm/*
refused 1 'No such file' hv set vm --cpus 2
[ ! -e "$T/mnt-a/vm" ] || fail "the directory is left"

echo "a user's file keeps the directory"
hv create other --dir a -i "$T/counter.img" -m 16 --register
echo text >"$T/mnt-a/other/notes.txt"
refused 0 'is kept: it still contains notes.txt' hv delete -y other
equal "$(ls -A "$T/mnt-a/other")" notes.txt
unmount_and_check a
unmount_and_check b
