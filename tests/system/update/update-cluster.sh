#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full
# A rolling update of three hosts, while a guest checks its disk and memory.
# shellcheck source=tests/system/update/hosts.sh
. "$(dirname "$0")/hosts.sh"
lab_cluster 3
APT_CONFIG=/dev/null DPKG_ROOT='' guest_create virtio
on 2 hv start web --host host2
guest_runs 1
publish "$LAB/repository" 1
for n in 1 2 3; do on $n lunette-update-apt scan && on $n lunette-update-apt install demo; done
expect 3 '[.hosts[].compliance] == ["compliant", "compliant", "compliant"]' update scan

step "the run stops at the first failure"
publish "$LAB/repository" 2 '[ ! -e /run/root/broken ]'
touch "$LAB/root3/broken"
on 1 hv update scan
on 1 hv update remediate 2>"$LAB/remediate" &
follower=$!
reboots 2
! wait $follower || fail "the remediation succeeded"
grep 'stopped at host3 (install)' "$LAB/remediate"
versions '1 2 2'
expect 2 '[.hosts[].maintenance] == [false, false, true]' cluster status
guest_runs 1

step "it resumes, and ends with the host that started it"
rm "$LAB/root3/broken"
expect 1 '[.run[].name] == ["host3", "host1"]' update remediate --no-wait
for n in 3 1; do
	shuts_down $n
	expect 2 'all(.hosts[]; .maintenance and .name != "host'$n'" | not)' cluster status
	guest_runs 1
	power_on $n
done
await shows 2 '.state != "running"' update status
expect 2 '.state == "idle" and all(.hosts[]; .compliance == "compliant")' update status
expect 2 'all(.hosts[]; .state == "online" and (.maintenance | not))' cluster status
versions '2 2 2'
guest_runs 1

step "cancelling; a host that was in maintenance mode stays in it"
publish "$LAB/repository" 3
on 2 hv host maintenance enter
on 1 hv update remediate --no-wait
shuts_down 2
expect 3 '[.run[].phase] == ["reboot", "cancelled", "cancelled"]' update cancel
power_on 2
await shows 1 '.state == "idle"' update status
expect 1 '[.hosts[].maintenance] == [false, true, false]' cluster status
versions '2 3 2'

step "a host that does not come back stops the run, and the others keep quorum"
on 1 hv host maintenance enter host3
on 1 hv update baseline --timeout 30
on 1 hv update remediate --no-wait
shuts_down 3
await shows 1 '.state == "failed" and (.run[0].error | test("no progress"))' update status
refused 1 'cannot scan host3' update remediate
refused 1 'keep quorum' update remediate host1
versions '2 3 3'
guest_runs 1
lab_check
