#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full
# The limit and the reservation of a resource pool hold for the sum of all hosts.
# shellcheck source=tests/system/cluster/lib.sh
. "$(dirname "$0")/lib.sh"

# granted VM: its CPU limit, as its supervisor tells.  0: it does not run.
granted()
{
	local n

	for n in "${!LAB_INIT[@]}"; do
		[ "$n" = 0 ] || on "$n" hv top --json
	done | jq -s --arg vm "$1" \
		'[.[].machines[] | select(.name == $vm) | .usage.entitlement.cpu_limit_mhz // 1000000] | max // 0'
}

# has_about VM MHZ
has_about()
{
	local mhz

	mhz=$(granted "$1")
	echo "of $LIMIT MHz, a has $(granted a), b $(granted b) and c $(granted c)"
	[ "$mhz" -le $(($2 + 4)) ] && [ "$mhz" -ge $(($2 * 9 / 10)) ]
}

lab_cluster 3
on 1 hv cluster set --host-failures 0
LIMIT=$(($(on 1 hv host status --json | jq .cpu_mhz) * 3 / 10))
on 1 hv pool add team --cpu-limit $LIMIT --memory-reservation 24 --memory-expandable off
for vm in a b c; do tiny_vm $vm busy --pool team; done

step "the limit follows starts and stops on any host"
on 1 hv start a --host host1
await has_about a $LIMIT
on 1 hv start b --host host2
await has_about b $((LIMIT / 2))
has_about a $((LIMIT / 2)) || fail "a still has $(granted a) MHz"
expect 3 ".pools[0].cpu.entitled_mhz | . <= $LIMIT and . >= 0.9 * $LIMIT" pool list

step "a VM takes its part along"
on 1 hv migrate a host3
# Its demand is low while it is paused, so it can have less until the next measurement.
part=$(granted a)
((LIMIT / 4 <= part && part <= LIMIT / 2 + 4)) || fail "after the migration, a has $part MHz"
await has_about a $((LIMIT / 2))

step "a host without its daemon keeps its part"
await has_about b $((LIMIT / 2))
stop_hostd 2 KILL
await shows 1 'any(.hosts[]; .state != "online")' cluster status
on 1 hv start c --host host1
await has_about c $((LIMIT / 6))
await has_about a $((LIMIT / 3))
await shows 1 'any(.hosts[]; .state == "offline")' cluster status
sleep 12 # the hosts read its lock meanwhile
has_about c $((LIMIT / 6)) || fail "c has taken the part of b"
has_about b $((LIMIT / 2)) || fail "b has $(granted b) MHz"
start_hostd 2
await has_about c $((LIMIT / 3))
lab_settle

step "of two starts at once, one gets the last of the reservation"
for vm in a b c; do
	on 1 hv stop --hard $vm
	on 1 hv set $vm sched.mem.min=16
done
on 1 hv start a --host host1 2>"$LAB/start-a" &
starting=$!
on 2 hv start b --host host2 2>"$LAB/start-b" || true
wait $starting || true
[ "$(cat "$LAB"/start-? | grep -c 'would reserve 32 MB')" = 1 ] || fail "$(cat "$LAB"/start-?)"
if grep -q reserve "$LAB/start-a"; then on 1 hv stop --hard b; else on 1 hv stop --hard a; fi
on 3 hv start a --host host2

step "a full pool stops neither a migration nor an HA restart"
on 1 hv migrate a host3
on 1 hv ha enable a
power_off 3
await shows 1 '.pools[0].memory.reserved_mb == 0' pool list
on 1 hv start c --host host1
await shows 1 '.pools[0].memory.reserved_mb == 32' pool list
refused 1 'would reserve 48 MB' start b
on 1 hv pool set team --cpu-shares high
await has_about a $((LIMIT / 2))
await has_about c $((LIMIT / 2))

step "the part of a dead host returns"
on 1 hv ha disable a
[ "$(host_of 1 a)" = 2 ] || on 1 hv migrate a host2
sleep 3 # the report of host2 has it
power_off 2
await has_about c $LIMIT
