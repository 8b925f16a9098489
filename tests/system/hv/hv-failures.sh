#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full
# VMs survive the end of lunette-hostd and vmfs-fuse, a full datastore and a stalled one, and never run twice.
GUESTS=small
# shellcheck source=tests/system/vm-lib.sh
. "$(dirname "$0")/../vm-lib.sh"

"$MKFS" --size 1G -L ds "$IMG" >/dev/null
start_hostd
hv datastore add ds "$IMG" --mountpoint "$MNT" -o "$SHORT_LEASE"
hv create vm --dir ds -i "$PWD/guest/guest.img" --disk 32M:thin --register
printf 'LUNETTE-ROUNDS 100000' | dd of="$MNT/vm/vm_1-flat.vmdk" conv=notrunc status=none

daemon_pid()
{
	hv datastore list --json | jq '.datastores[0].pid'
}

# In each round the guest writes one place and verifies it and an earlier one.
does_rounds()
{
	local rounds

	rounds=$(hv console --log vm | grep -ac ' ok' || true)
	await console_shows vm "round $((rounds + $1)) ok|FAILED"
	! grep -a FAILED "$T/console" || fail "the guest lost data"
	equal "$(field vm .pid)" "$qemu" "QEMU process"
}

has_event()
{
	hv events >"$T/events" && grep -q "$1" "$T/events"
}

echo "a full datastore pauses the VM"
hv start --paused vm
qemu=$(field vm .pid)
fallocate -l $((($(stat -f -c '%a * %S' "$MNT") >> 20) - 4))M "$MNT/filler"
hv resume vm
await has vm .reason 'datastore full'
await has_event 'vm.paused.*datastore full'
rm "$MNT/filler"
does_rounds 2

echo "the daemons are killed"
kill -KILL "$HOSTD"
await gone "$HOSTD"
does_rounds 1
start_hostd
kill -KILL "$(daemon_pid)"
await has_event datastore.lost
does_rounds 16
refused 3 'running' hv run --serial none "$MNT/vm/vm.vmx"
hv metrics | python3 "$SRC/tests/system/fuse/prom_check.py" /dev/stdin
hv metrics | grep '^lunette_vm_disk_requests_total{name="vm".* [1-9]'
refused 3 'in use' hv datastore remove --force ds

echo "the daemon stalls"
daemon_pid >"$T/pid"
stop_process "$(server_pid)"
await bash -c 'hv top --json | grep "datastore unavailable"'
kill -CONT "$(server_pid)"
does_rounds 2

echo "another host sees the VM, and takes it over after this host's daemon has died"
mkdir "$T/mnt-other" "$RUN/other"
other()
{
	LUNETTE_CONTROL_DIR=$RUN/other "$@"
}
other vmfs-fuse -o "$SHORT_LEASE" "$IMG" "$T/mnt-other"
OTHER=$T/mnt-other/vm/vm.vmx
equal "$(other field "$OTHER" '"\(.state) \(.host != null)"')" "on true"
refused 3 'running on host' other hv start "$OTHER"
refused 3 'running on another host' other hv run "$OTHER"
kill -KILL "$HOSTD" "$(server_pid)"
await has vm .reason 'datastore unavailable'
await other hv start --paused "$OTHER" 2>/dev/null
other hv stop --hard "$OTHER"
start_hostd
await gone "$qemu"
await has vm .last_exit.reason 'lock lost'
other unmount "$T/mnt-other"

echo "deletions that a restart has interrupted"
id=9000
for name in whole half empty; do
	hv create $name -d ds --memory 16 --register
	jq -n --arg vm $name --argjson id $((++id)) \
		'{version: 1, task: {$id, operation: "delete", user: "root", state: "running"}, arguments: {$vm}}' \
		>"$T/state/tasks/$id.json"
done
half=$(field half .vmx)
rm -r "$half" "$(dirname "$(field empty .vmx)")"
kill -KILL "$HOSTD"
await gone "$HOSTD"
start_hostd
task_says() { hv task list --json | jq -r ".tasks[] | select(.id == $1) | .error.desc // .state" | grep -F "$2"; }
await task_says 9001 'repeat the command'
await task_says 9002 "${half%/*}/ is left"
await task_says 9003 'done'
equal "$(hv list --json | jq -c '[.machines[].registered] | sort')" '["vm","whole"]'
hv datastore remove --force ds
"$FSCK" -n "$IMG"
