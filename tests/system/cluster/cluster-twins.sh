#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci, long
# A stale copy of a host's own VM does not enter the backups of the current one.
# shellcheck source=tests/system/cluster/lib.sh
. "$(dirname "$0")/lib.sh"

lab_hosts 2
on 1 hv cluster create ds --address 192.0.2.1
for host in 1 2; do
	mkdir "$LAB/local$host"
	on $host hv create twin$host -d "$LAB/local$host" -m 16 --disk 1M:thin
	on $host hv register "$LAB/local$host/twin$host/twin$host.vmx" --uid 5f3a09c1-0000-4000-8000-000000000001
done
on 2 hv cluster join "$(on 1 hv cluster token)" --address 192.0.2.2
lab_settle

step "two VMs with one ID"
on 1 hv backup job add job "$LAB/nas" --all --schedule manual
refused 1 'same ID' backup run job
expect 1 '.backups == []' backup list
on 1 hv unregister twin1
await on 2 hv backup run job
backup=$(on 1 hv backup list --json | jq -r '.backups[0].backup')

step "its host is silent"
power_off 2
await shows 1 'any(.hosts[]; .state == "offline")' cluster status
refused 1 'host2 does not answer' backup restore "$backup" --replace --dir ds
await on 1 hv cluster remove host2
on 1 hv backup restore "$backup" --replace --dir ds
