#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci
# The allocations of resource pools on a single host.
# shellcheck source=tests/system/vm-lib.sh
. "$(dirname "$0")/../vm-lib.sh"

# pool POOL JQ-FILTER
pool()
{
	hv pool list --json | jq -c --arg name "$1" ".pools[] | select(.name == \$name) | $2"
}

# shellcheck disable=SC2119
start_hostd
counter_image "$T/counter.img"

# A change writes only what was given, and a refused one nothing.
hv pool add team --cpu-shares high --cpu-reservation 300 --cpu-expandable off --memory-limit 1G
hv pool set team --memory-shares 500
settings='.allocation | [.cpu_shares, .cpu_reservation, .cpu_expandable, .memory_shares, .memory_limit]'
equal "$(pool team "$settings")" '["high",300,false,"500",1024]'
refused 1 'expected low, normal, high' hv pool set team --cpu-reservation 1 --memory-shares many
refused 1 'exceeds its limit' hv pool set team --cpu-limit 200
refused 1 'exceeds its limit' hv pool add other --memory-reservation 20 --memory-limit 10
equal "$(pool team "$settings")" '["high",300,false,"500",1024]'
equal "$(pool other .name)" ''

# Reservations fit the parent and the site.
hv pool add team/web --cpu-reservation 200
refused 3 '"team" would reserve 350 MHz of CPU .now: 200., but its reservation is 300 and not expandable' \
	hv pool add team/db --cpu-reservation 150
refused 3 'not expandable' hv pool set team --cpu-reservation 100
refused 3 'its limit is 1024' hv pool set team/web --memory-reservation 2G
refused 3 'but the hosts have' hv pool add huge --cpu-reservation 100000000
hv pool add other --cpu-reservation 150
refused 3 'not expandable' hv pool rename other team/other
equal "$(pool team/web '.cpu | [.reserved_mhz, .unreserved_mhz]')" '[0,300]'

# A name of one letter has children like any other.
hv pool add x/y
refused 3 'the pool "x/y" uses it' hv pool remove x
hv pool rename x z
for name in z/y z; do hv pool remove $name; done

# The reservations of running VMs also fit.
hv create a --dir "$T" -i "$T/counter.img" -m 16 --register
hv set a sched.cpu.min=400
hv start a
refused 3 'would reserve 400 MHz' hv pool put team/web a
hv set a sched.cpu.min=250
hv pool put team/web a
equal "$(pool team '.cpu | [.reserved_mhz, .unreserved_mhz]')" '[250,50]'
hv pool list | grep -E '^team +high +300 '

# Admission: a start, a resume and a change of a running VM.
hv create b --dir "$T" -i "$T/counter.img" -m 16 --register --pool team
hv set b sched.cpu.min=100
refused 3 'would reserve 350 MHz of CPU .now: 250.' hv start b
refused 3 'would reserve 301 MHz' hv set a sched.cpu.min=301
hv suspend a
hv start b
refused 3 'would reserve 350 MHz' hv resume a
hv set b sched.cpu.min=0
hv resume a
hv set a sched.cpu.min=0
hv pool set team/web --cpu-reservation 0
hv pool set team --cpu-reservation 0

ROOT=/sys/fs/cgroup
[ -w $ROOT/cpu/cpu.shares ] || [ -w $ROOT/cgroup.subtree_control ] || exit 0
mhz=$(hv host status --json | jq .cpu_mhz)

# The CPU limit that the kernel has for a VM, in MHz.  Empty: none.
limit_of()
{
	local membership quota

	membership=/proc/$(field "$1" .pid)/cgroup
	if [ -w $ROOT/cpu/cpu.shares ]; then
		quota=$(<"$ROOT/cpu$(awk -F: '$2 ~ /^cpu(,|$)/ { print $3 }' "$membership")/cpu.cfs_quota_us")
	else
		read -r quota _ <"$ROOT$(sed -n 's/^0:://p' "$membership")/cpu.max"
	fi
	[[ $quota == @(-1|max) ]] || echo $((quota * mhz / 100000))
}

# share_limit MHZ VM...: each has a useful part of the limit, and together they have nearly all of it.
share_limit()
{
	local vm part sum=0

	for vm in "${@:2}"; do
		part=$(limit_of "$vm")
		[ "${part:-0}" -ge $((mhz / 30)) ] || return
		sum=$((sum + part))
	done
	[ "$sum" -le "$1" ] && [ "$sum" -ge $(($1 * 9 / 10)) ]
}

is_unlimited()
{
	[ -z "$(limit_of "$1")" ]
}

# A limit follows the VMs that enter, leave, start and stop, also without the daemon.
limit=$((mhz / 2))
hv pool set team --cpu-limit $limit --memory-limit 24
await share_limit $limit a b
hv pool put team a
await has a .usage.entitlement.memory_limit_mb 12
hv pool put other b
await share_limit $limit a
await is_unlimited b
await has a .usage.entitlement.memory_limit_mb null
hv stop --hard b
hv pool put team b
kill -KILL "$HOSTD"
hv start b
share_limit $limit a b || fail "without the daemon, the limits are $(limit_of a) and $(limit_of b)"
# shellcheck disable=SC2119
start_hostd
hv stop --hard a
await share_limit $limit b
counts b B

# Without pools, nothing is left.
hv pool put / a b
for name in team/web team other; do hv pool remove $name; done
await has b .usage.entitlement null
is_unlimited b
