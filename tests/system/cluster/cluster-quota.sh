#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci
# Quotas in a cluster: two hosts want the last of one, a daemon is killed or stopped, and HA restarts a VM beyond it.
# shellcheck source=tests/system/cluster/lib.sh
. "$(dirname "$0")/lib.sh"

used() { on "$1" hv pool usage --json | jq ".pools[0].$2"; }

# race 'ARGUMENTS' 'ARGUMENTS': runs hv on both hosts at once.  The quota must refuse exactly one.
race()
{
	local first status=0

	# shellcheck disable=SC2086 # they are several words
	on 1 hv $1 >"$LAB/race1" 2>&1 &
	first=$!
	# shellcheck disable=SC2086
	on 2 hv $2 >"$LAB/race2" 2>&1 || status=$((status + 1))
	wait $first || status=$((status + 1))
	[ $status = 1 ] && grep -h 'would exceed its quota' "$LAB"/race[12] ||
		fail "$status of \"$1\" and \"$2\" have failed: $(cat "$LAB"/race[12])"
}

lab_cluster 2
on 1 hv cluster set --host-failures 0
on 1 hv pool add teams/web
tiny_vm a idle --pool teams/web
tiny_vm b idle --pool teams/web
on 2 hv pool quota teams --cpus 3 --snapshots 1 --datastores ds

step "two hosts want the last of a quota"
race 'set a --cpus 2' 'set b --cpus 2'
[ "$(used 1 cpus) $(used 2 cpus)" = '3 3' ] || fail "the hosts count $(used 1 cpus) and $(used 2 cpus) vCPUs"
on 1 hv set a --cpus 1
on 2 hv set b --cpus 1
race 'snapshot create a' 'snapshot create b'
race 'clone a c1 --register --pool teams/web' 'clone b c2 --register --pool teams'
[ "$(on 1 sh -c 'ls -d /run/ds/c[12]' | wc -l)" = 1 ] || fail "the refused clone has left its files"
refused 1 'may not use a directory outside its datastores' move a "$LAB"

step "a backup and a clone of a running VM need no snapshot of the quota"
on 1 hv ha enable a
on 1 hv start a --host host2
on 1 vmfs backup run a "$LAB/backup"
on 1 hv clone a outside --register

step "the charge of an operation that is killed is not too low, and the next one settles it"
on 1 hv pool quota teams --snapshots 100
for delay in 0.02 0.1; do
	on 1 hv snapshot create b >/dev/null 2>&1 &
	sleep $delay
	stop_hostd 1 KILL
	wait $! || true
	start_hostd 1
	await on 1 hv pool quota teams --snapshots 100
	real=$(for vm in a b; do on 2 hv snapshot list $vm --json; done | jq -s 'map(.snapshots[]) | length')
	[ "$(used 2 snapshots)" -ge "$real" ] || fail "$real snapshots are charged as $(used 2 snapshots)"
done
on 2 hv snapshot delete-all a
on 2 hv snapshot delete-all b
[ "$(used 2 snapshots)" = 0 ] || fail "$(used 2 snapshots) snapshots are still charged"

step "without the daemon, a VM cannot grow"
stop_hostd 1
refused 1 'cannot check the quota.*needs the host daemon' set b --memory 32
on 1 hv set b guestinfo.note=unchanged
start_hostd 1

step "HA restarts a VM whose pool is beyond its quota"
await on 1 hv pool quota teams --cpus 0 --memory 0
pid=$(field 2 a .pid)
on 2 kill -KILL "$pid"
await shows 1 'any(.vms[]; .vm == "a" and .restarts == 1 and .host)' ha status
