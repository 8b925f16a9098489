#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full
# HA after crashes, host failures and partitions; then DRS with real load.
# shellcheck source=tests/system/cluster/lib.sh
. "$(dirname "$0")/lib.sh"

# restarted N VM OLD-START-TIME
restarted()
{
	await shows "$1" ".state == \"on\" and .started > $3" status "$2"
}

crash()
{
	on "$(host_of 1 "$1")" kill -KILL "$(field 1 "$1" .pid)"
}

lab_cluster 3
for vm in low high plain; do
	tiny_vm $vm idle --network
	on 2 hv start $vm --net none
done
on 1 hv ha enable low --priority low --max-restarts 20
on 1 hv ha enable high --priority high --max-restarts 20

step "a host is killed: restarts by priority, with the same network option"
[ "$(coordinator 1)" = 1 ]
now=$EPOCHSECONDS
power_off 2
restarted 1 low "$now"
expect 1 '[.events[] | select(.type == "ha.restart").subject[8:11]] == ["hig", "low"]' events
expect 3 '.state == "on" and .options.net == "none"' status high
expect 3 '.state == "off"' status plain
power_on 2
lab_settle

step "a guest that shuts down stays off; a crashed QEMU is restarted up to the limit"
printf x | on 2 hv console low
await shows 1 '.state == "off"' status low
on 1 hv start plain
on 1 hv ha enable plain --max-restarts 2
for _ in 1 2; do
	now=$(field 1 plain .started)
	sleep 1
	crash plain
	restarted 1 plain "$now"
done
crash plain
await shows 3 'any(.vms[]; .vm == "plain" and (.problem // "" | test("limit")))' ha status
expect 1 '[.events[] | select(.type == "ha.restart" and (.subject | test("plain"))).time] |
	length == 2 and .[1] - .[0] >= 5' events
expect 1 '.state == "off"' status low

step "a VM that keeps failing to start has a problem until it runs"
on 1 hv start plain
on 1 hv ha enable plain --max-restarts 20
on 1 mv /run/ds/plain/plain.vmdk /run/ds/plain/hidden
crash plain
has_problem='any(.vms[]; .vm == "plain" and (.problem // "" | test("plain.vmdk")))'
await shows 3 "$has_problem" ha status
for ((end = SECONDS + 20; SECONDS < end; )); do expect 3 "$has_problem" ha status; done
on 1 mv /run/ds/plain/hidden /run/ds/plain/plain.vmdk
await shows 3 'any(.vms[]; .vm == "plain" and .host and .problem == null)' ha status
on 1 hv stop --hard plain
on 1 hv ha disable plain

step "the coordinator loses the management network: its VM runs on, and the majority takes over"
runs_on 1 high || on 1 hv migrate high host1
pid=$(field 1 high .pid)
unplug 1 mgmt
await shows 2 '.hosts[0].state == "isolated" and any(.hosts[]; .coordinator)' cluster status
expect 2 '.host == "host1"' status high
refused 2 'running on' start high
refused 1 'no quorum' ha disable high
sleep 15
plug 1 mgmt
lab_settle
expect 3 ".host == \"host1\" and .pid == $pid and .state == \"on\"" status high

step "the host daemon restarts"
stop_hostd 1
start_hostd 1
lab_settle
expect 3 ".host == \"host1\" and .pid == $pid" status high

step "the coordinator is killed"
victim=$(coordinator 1)
on 1 hv migrate high "host$victim"
now=$EPOCHSECONDS
power_off "$victim"
restarted 1 high "$now"
power_on "$victim"
lab_settle

step "two of three are killed"
runs_on 3 high || on 1 hv migrate high host3
power_off 2 3
await runs_on 1 high
await on 1 hv cluster remove host3
power_on 2
lab_settle

step "two hosts are partitioned, then one of them is killed"
unplug 1 mgmt
await shows 2 '.hosts[0].state == "isolated" and .quorum' cluster status
runs_on 1 high
plug 1 mgmt
lab_settle
power_off 1
await runs_on 2 high
power_on 1
lab_settle
on 1 hv stop --hard high

step "DRS recommends moving a busy VM, and does so in automatic mode"
on 1 hv cluster set --drs-interval 10 --drs-threshold $((100 / $(getconf _NPROCESSORS_ONLN) + 1))
for vm in busy1 busy2; do
	tiny_vm $vm busy
	on 1 hv start $vm
done
await shows 2 '.moves | length == 1 and .[0].to == "host2" and (.[0].reason | test("CPU demand"))' drs plan
on 2 hv drs plan
on 1 hv cluster set --drs automatic
await shows 1 '[.hosts[] | .vms == 1 and .cpu_demand_mhz > .cpu_mhz / 2] | all' cluster status
expect 1 '.moves == []' drs plan
on 1 hv stop-all --hard
# Placement uses the hosts' last reports, which may be a second old.
for n in 1 2; do await shows $n '[.hosts[] | .vms + .reservations] == [0, 1]' cluster status; done
expect 2 '.host == "host1"' start low
lab_check
