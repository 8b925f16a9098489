#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci
# Update Manager on a single apt host: baseline, scan, failures, and resuming.
# shellcheck source=tests/system/update/hosts.sh
. "$(dirname "$0")/hosts.sh"
lab_switch
power_on 1

step "bad input"
refused 1 'is not a package' update baseline 'demo; true'
refused 1 'is not a package' update baseline demo-
refused 1 'cannot read the bundle' update baseline --bundle "$LAB/missing"
refused 1 'no host "other"' update scan other
refused 1 'no remediation' update cancel

step "an unreachable repository is not compliance"
on 1 hv update baseline demo --health-check 'cat /run/root/healthy' --health-timeout 1
refused 1 'cannot scan host1, so no host was changed' update remediate
expect 1 '.state == "idle" and .hosts[0].compliance == "unknown"' update status

step "a scan waits for another apt"
publish "$LAB/repository" 1 'exit 1'
on 1 setsid -f python3 -c 'import fcntl, time
lock = open("/run/root/var/lib/apt/lists/lock", "w")
fcntl.lockf(lock, fcntl.LOCK_EX)
open("/run/apt-daily", "w")
time.sleep(3)'
await on 1 test -e /run/apt-daily
expect 1 '.hosts[0].updates == [{name: "demo", installed: "none", available: "1"}]' update scan

step "a failed installation leaves the host in maintenance mode"
refused 1 'stopped at host1 \(install\)' update remediate
expect 1 '.hosts[0].maintenance' cluster status
on 1 test ! -e /run/reboot

step "the run survives a package that restarts the daemon, and the reboot"
publish "$LAB/repository" 2 'touch /run/installing; until [ -e /run/restarted ]; do sleep 0.1; done'
expect 1 '.state == "running"' update remediate --no-wait
await on 1 test -e /run/installing
refused 1 'remediation is running' update remediate
refused 1 'remediation is running' update baseline --reset
stop_hostd 1
start_hostd 1
on 1 touch /run/restarted
reboots 1
await shows 1 '.state == "failed"' update status
expect 1 '.run[0] | .phase == "health check" and (.error | test("healthy: No such file"))' update status
expect 1 '.hosts[0].maintenance' cluster status

step "resuming repeats only the health check"
touch "$LAB/root1/healthy"
expect 1 '.state == "idle" and .run[0].phase == "done" and .hosts[0].compliance == "compliant"' update remediate
expect 1 '.hosts[0].maintenance | not' cluster status
versions 2
on 1 hv update status
expect 1 '.run == []' update remediate
