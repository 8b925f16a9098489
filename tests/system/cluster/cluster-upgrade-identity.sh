#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full
# A cluster of release cbbbaaf, which has no VM IDs, is upgraded one host at a time under running VMs.
# shellcheck source=tests/system/cluster/lib.sh
. "$(dirname "$0")/lib.sh"

OLD=$("$SRC/scripts/build-release" cbbbaaf)

# Each host finds its programs in /run/bin, as it would in /usr.
prepare_host() { install_on "$1" "$OLD"; }
upgrade()
{
	install_on "$1" "$PWD/tools"
	stop_hostd "$1"
	start_hostd "$1"
	lab_settle
	guest_runs 1
}
uids() { on "$1" hv backup status --json | jq -cS '.vms | map({(.name): .uid}) | add'; }
is_incremental() { expect "$1" '[.backups[].full] == [false, false]' backup run job; }

PATH=/run/bin:$OLD:$PATH
lab_cluster 3
guest_create scsi
tiny_vm idle idle
tiny_vm twin1 idle
on 1 cp -r /run/ds/twin1 /run/ds/twin2
on 1 hv register /run/ds/twin2/twin1.vmx --name twin2
on 1 hv ha enable web
on 1 hv start web --host host1
on 1 hv start idle --host host3
on 1 hv drs rule add apart anti-affinity web idle --soft
on 1 hv backup job add job "$LAB/nas" --vms web,idle --schedule manual
on 1 hv backup job add twins "$LAB/nas" --vms 'twin*' --schedule manual --enabled off
guest_runs 1
on 1 hv backup run job
on 1 hv backup run twins
await shows 1 '.samples[0]' history web
sample=$(on 1 hv history web --json | jq '.samples[0].time')
pid=$(field 1 web .pid) number=$(field 1 web .id)

step "the first host is upgraded"
upgrade 1
expect 1 ".state == \"on\" and .pid == $pid" status web
web=$(uids 1 | jq -r .web) idle=$(uids 1 | jq -r .idle)
expect 1 '.state == "on" and .host == "host3"' status "$idle"
expect 1 '[.vms[] | select(.error and .backup == null).name] == ["twin1", "twin2"]' backup status

step "old hosts change the inventory, and both releases continue the backups"
on 3 hv rename idle renamed
on 3 hv create late -d ds -m 16 --register
late=$(uids 1 | jq -r .late)
is_incremental 1
on 1 hv migrate "$web" host2
web_vmx=$(on 1 hv status "$web" --json | jq -r .vmx)
for _ in full incremental; do
	on 1 vmfs backup run "$web_vmx" "$LAB/by-hand"
done
is_incremental 2
on 2 hv delete -y late
on 2 hv create late -d ds -m 16 --register
refused 1 'no VM is registered' status "$late"
tiny_vm new idle
expected=$(uids 1)

step "an old host's backup of the wrong VM is not a success"
on 1 hv start twin2 --host host3
refused 1 'twin2: its host takes it for another VM' backup run twins

step "an old host gets no chance to prune the backups of an earlier job"
on 1 hv backup job add again "$LAB/nas" --vms new --schedule manual
on 1 hv backup run again
on 1 hv backup job remove again
refused 1 'would prune' backup job add again "$LAB/nas" --vms new

step "an old host that cannot save the configuration raises an alarm"
mkdir "$LAB/host3/cluster/member.json~"
on 1 hv ha enable new
await shows 1 'any(.alarms[]; .type == "host-outdated" and .subject == "host3")' alarm list
rmdir "$LAB/host3/cluster/member.json~"

step "the other hosts follow"
upgrade 2
upgrade 3
for n in 1 2 3; do
	[ "$(uids $n)" = "$expected" ] || fail "host$n has the IDs $(uids $n), not $expected"
done
expect 3 ".id == $number and .ha" status "$web"
expect 2 '.registered == "renamed" and .state == "on"' status "$idle"
expect 3 '.rules[0].vms == ["web", "renamed"]' drs rule list
expect 3 ".samples[0].time == $sample" history web
is_incremental 3
expect 3 '[.backups[].full] == [false, true]' backup run twins
await shows 1 'any(.alarms[]; .type == "backup-mixed") and all(.alarms[]; .type != "host-outdated")' alarm list

step "the guest finds its disk intact in the chain that both releases wrote"
guest_runs 1
on 1 hv stop --hard web
on 1 hv backup restore "$(on 1 hv backup list web --json | jq -r '.backups[3].backup')" --replace
on 1 hv start "$web"
await grep -q '^2 ' "$LAB/steps"
PATH=${PATH#/run/bin:"$OLD":}
lab_check
