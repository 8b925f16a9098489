#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci, long
# Tasks, events and alarms tell what has happened: a check is no change, a lost VM is a fault, and a host that is cut
# off or has returned accuses no other.
# shellcheck source=tests/system/cluster/lib.sh
. "$(dirname "$0")/lib.sh"

has_alarm() { shows "$1" "any(.alarms[]; .type == \"$2\" and .subject == \"$3\")" alarm list; }
lacks_alarm() { shows "$1" "all(.alarms[]; .type != \"$2\" or .subject != \"$3\")" alarm list; }
is_lost() { shows "$1" ".machines[] | select(.name == \"$2\") | .state == \"off\" and .lost" list; }

clear_crash()
{
	local id

	id=$(on 1 hv alarm list --json |
		jq --arg vm "$1" '.alarms[] | select(.type == "vm-crashed" and .subject == $vm).id')
	on 1 hv alarm clear "$id"
}

lab_hosts 3
refused 1 'another network than the first' cluster create ds --address 192.0.2.1 --second-address 192.0.2.1
lab_join 3
for vm in web db crashing; do
	tiny_vm $vm idle
	on 1 hv start $vm --host host3
done

step "a check leaves no record"
on 1 hv migrate web host2 --check
expect 1 'all(.tasks[]; .operation != "migrate")' task list
expect 1 'all(.records[]; .action != "migrate")' audit
expect 1 'all(.events[]; .type != "vm.off" and .type != "vm.paused" or .host != "host2")' events
on 1 hv migrate web host2
expect 1 'any(.records[]; .action == "migrate" and .summary == "host host2")' audit
on 1 hv migrate web host3

step "an address that the host does not have"
refused 1 'host2 does not have the address' cluster address host2 192.0.2.22
refused 2 'host2 does not have the address' cluster address host2 192.0.2.77 --migration
refused 1 'host2 does not have the address' cluster address host2 127.0.0.1 --migration
on 2 ip address add 192.0.2.77/32 dev lo
on 1 hv cluster address host2 192.0.2.77 --migration
on 1 hv cluster address host2 none --migration

step "a host that is cut off reports only itself"
for host in 1 2; do
	tiny_vm side$host idle
	on 1 hv start side$host --host host$host
done
pids=([1]=$(field 1 side1 .pid) [2]=$(field 2 side2 .pid))
unplug 2 mgmt
for host in 1 2; do await has_alarm $host host-down host2; done
for host in 1 2; do
	on $host kill -KILL "${pids[host]}"
	await has_alarm $host vm-crashed side$host
done
plug 2 mgmt
lab_settle
await lacks_alarm 1 host-down host2
expect 1 '[.alarms[] | select(.type == "host-down").subject] == ["host2"]' alarm list --all

step "the alarms of both sides have IDs of their own"
await shows 1 '[.alarms[] | select(.type == "vm-crashed").id] | unique | length == 2' alarm list
clear_crash side1
has_alarm 1 vm-crashed side2
clear_crash side2

step "VMs without HA are lost with their host, but one that has crashed is not"
on 3 kill -KILL "$(field 3 crashing .pid)"
await has_alarm 1 vm-crashed crashing
await shows 1 '.machines[] | select(.name == "crashing").state == "off"' list
power_off 3
for vm in web db; do
	await has_alarm 2 vm-lost $vm
	is_lost 1 $vm
done
! is_lost 1 crashing || fail "a VM that has crashed counts as lost"
expect 2 '[.events[] | select(.type == "vm.off" and .message == "lost with its host" and .uid)] | length == 2' events
on 1 hv start web
on 2 hv stop db
for vm in web db; do await lacks_alarm 1 vm-lost $vm; done

step "the removed host returns under another name"
on 1 hv cluster remove host3
clear_crash crashing
power_on 3
await shows 3 '.clustered | not' cluster status
on 1 hv cluster token | on 3 hv cluster join - --address 192.0.2.3 --host-name esx-03 >/dev/null
lab_settle
expect 1 '[.events[] | select(.type == "vm.crashed")] | length == 3' events
on 1 hv start db --host esx-03
on 3 kill -KILL "$(field 3 db .pid)"
await has_alarm 1 vm-crashed db
expect 1 '[.alarms[] | select(.type == "vm-crashed").subject] == ["db"]' alarm list

step "a VM is listed on a host that can start it"
tiny_vm resting idle
on 1 hv cluster home host2 resting
on 1 hv host maintenance enter host2
await shows 1 '.machines[] | select(.name == "resting").host_id == 1' list
