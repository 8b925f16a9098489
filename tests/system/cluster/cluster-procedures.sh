#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full
# The steps of doc/host-procedures.md.
# shellcheck source=tests/system/cluster/lib.sh
. "$(dirname "$0")/lib.sh"

lose_system_disk()
{
	power_off "$1"
	rm -r "${LAB:?}/host$1"
	mkdir -m 700 "$LAB/host$1"
}

add_datastore()
{
	on "$1" hv datastore add ds "$LAB_DEVICE" --mountpoint /run/ds -o "$LAB_MOUNT"
}

next_backup_is_incremental()
{
	expect 1 '[.backups[].full] == [false]' backup run nightly
}

lab_hosts 1
on 1 hv create web -d ds -m 16 --disk 8M:thin --register
on 1 hv backup job add nightly /run/ds/backups --all --schedule manual
on 1 hv backup run nightly

step "a single host, from a copy of its settings"
cp "$LAB/host1/host.json" "$LAB/saved.json"
lose_system_disk 1
install -m 600 "$LAB/saved.json" "$LAB/host1/host.json"
power_on 1
await shows 1 '.state == "off"' status web
next_backup_is_incremental

step "a single host, without a copy"
lose_system_disk 1
power_on 1
add_datastore 1
on 1 hv backup job add nightly /run/ds/backups --all --schedule manual
on 1 hv backup job take-over nightly
on 1 hv register /run/ds/web/web.vmx --uid "$(on 1 hv backup list --json | jq -r '.backups[0].uid')"
expect 1 '.backups | length == 2' backup list web
next_backup_is_incremental

step "a host of a cluster"
join_host2()
{
	power_on 2
	add_datastore 2
	on 1 hv cluster token | on 2 hv cluster join - --address 192.0.2.2
	lab_settle
}
on 1 hv cluster create ds --address 192.0.2.1
join_host2
on 1 hv start web --host host2
on 1 hv ha enable web
lose_system_disk 2
await runs_on 1 web
await on 1 hv cluster remove host2
join_host2
expect 2 '.jobs[0].name == "nightly"' backup job list
on 2 hv migrate web host2

step "the whole cluster stops and starts"
on 1 hv site shutdown --vms-only --force --timeout 1 --yes
power_off 1 2
power_on 2
power_on 1
lab_settle
await shows 1 '.state == "off"' status web
on 1 hv site start
runs_on 2 web
lab_check
