#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full
# A cluster of release a07fbe8 is upgraded one host at a time, under a guest that checks its disk and memory.
# shellcheck source=tests/system/cluster/lib.sh
. "$(dirname "$0")/lib.sh"

OLD=$("$SRC/scripts/build-release" a07fbe8)
NEW=$PWD/tools

prepare_host() { install_on "$1" "$RELEASE"; }
upgrade()
{
	install_on "$1" "$NEW"
	stop_hostd "$1"
	start_hostd "$1"
	lab_settle
}
migrate_to()
{
	on "$1" hv migrate web "host$2"
	guest_runs 1
}

# first_nic N ID: of the VM "router" on that host, by the addresses in QEMU.
first_nic()
{
	on "$1" cat "/proc/$(field "$1" router .pid)/cmdline" | tr '\0' '\n' |
		sed -nE 's/.*netdev=(net.).*(,addr=0x.).*/\1\2/p' |
		sort -t , -k 2 >"$LAB/nics"
	[[ $(<"$LAB/nics") = "$2"* ]] || fail "$2 is not the first of: $(<"$LAB/nics")"
}

RELEASE=$OLD PATH=/run/bin:$OLD:$PATH
lab_cluster 3
guest_create scsi
on 1 hv network add nat --user
on 2 hv network add nat --user
tiny_vm nat idle --add-nic nat
tiny_vm saved idle
tiny_vm router idle --network --add-nic 'VM Network'
on 1 hv set router ethernet0.pciSlotNumber=192 ethernet1.pciSlotNumber=1184
on 1 hv start router --host host2
on 1 hv drs rule add apart anti-affinity web saved --soft
for vm in web nat saved; do
	on 1 hv ha enable $vm
	on 1 hv start $vm --host host1
done
on 1 hv suspend saved
on 1 hv snapshot create web --name old
guest_runs 1
pid=$(field 1 web .pid)

step "a host is upgraded under its VMs, whose supervisors stay old"
upgrade 1
expect 1 ".state == \"on\" and .pid == $pid and .ha" status web
expect 2 '[.machines[].state] | sort == ["on", "on", "on", "suspended"]' list
expect 1 '.rules[0].name == "apart"' drs rule list
on 1 hv snapshot delete web old
on 1 hv resume saved
guest_runs 1

step "migration in both directions, asked of both releases"
migrate_to 1 2
migrate_to 2 1
migrate_to 2 3
migrate_to 1 1
for n in 2 1 2; do on 1 hv migrate nat "host$n"; done
on 1 hv stop --hard nat

step "a VM keeps its device order until it is given ESXi's, which old hosts then follow"
on 1 hv migrate router host1
first_nic 1 net0
on 1 hv stop --hard router
on 1 hv start router --host host1
first_nic 1 net0
on 1 hv stop --hard router
on 1 hv set router lunette.pciOrder=esxi
on 1 hv start router --host host1
on 1 hv migrate router host2
first_nic 2 net1
on 1 hv stop --hard router

step "settings that old hosts cannot follow are refused, and edits of old hosts keep new ones"
refused 1 'earlier release' cluster address host1 198.51.100.1 --second
on 1 hv cluster network add later --user
on 2 hv drs rule remove apart
on 1 grep -q later /run/ds/.lunette-cluster/config.json

step "HA in the mixed cluster"
power_off 1
guest_runs 2
RELEASE=$NEW
power_on 1
lab_settle

step "the other hosts follow"
upgrade 2
upgrade 3
await shows 3 'any(.networks[]; .name == "later")' network list
on 1 hv migrate web host1
guest_runs 2
expect 1 '.state == "off"' status nat
PATH=${PATH#/run/bin:"$OLD":}
lab_check
