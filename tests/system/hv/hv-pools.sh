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

# So do those of running VMs.
hv create a --dir "$T" -i "$T/counter.img" -m 16 --register
hv set a sched.cpu.min=400
hv start a
refused 3 'would reserve 400 MHz' hv pool put team/web a
hv set a sched.cpu.min=250
hv pool put team/web a
equal "$(pool team '.cpu | [.reserved_mhz, .unreserved_mhz]')" '[250,50]'
hv pool list | grep -E '^team +high +300 '
