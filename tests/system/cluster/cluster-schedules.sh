#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full, long
# A schedule runs once across a failover and changes of the clock.  Batches and the site's shutdown in a cluster.
# shellcheck source=tests/system/cluster/lib.sh
. "$(dirname "$0")/lib.sh"

DAY=86400
FIRST=$((($(date +%s) / DAY + 2) * DAY + 2 * 3600))

# set_clock SECONDS: relative to the schedule's first time.
set_clock()
{
	python3 -c 'import struct, sys, time
open(sys.argv[1], "r+b").write(struct.pack("q", int(sys.argv[2]) - int(time.time())))' "$LAB/clock" $((FIRST + $1))
}

# has_run N SECONDS: the run of that time is complete.
has_run()
{
	shows "$1" ".schedules[0] | .state == \"done\" and .next_time == $((FIRST + $2 + DAY))" schedule list
}

# snapshots N COUNT
snapshots()
{
	local vm

	for vm in a b c; do
		expect "$1" "[.snapshots[].name] | length == $2 and (unique | length) == $2" snapshot list $vm
	done
}

# probe N SECONDS: waits until the scheduler has seen a minute after that time.
probe()
{
	on "$1" hv schedule add probe --schedule 'every 1m' --vms a -- check
	set_clock $(($2 + 60))
	await shows "$1" '.schedules[1].state == "done"' schedule list
	on "$1" hv schedule remove probe
}

runs_task() { shows "$1" "any(.tasks[]; .operation == \"$2\" and .target == \"$3\")" task list --running; }

# interrupt PID: kills the daemon of host 1 under that command, and starts it again.
interrupt()
{
	stop_hostd 1 KILL
	! wait "$1" || fail "an interrupted command has succeeded"
	start_hostd 1
	lab_settle
}

site_is_busy()
{
	local n

	for n in 1 2; do
		refused $n 'being shut down or started' site start
		refused $n 'being shut down or started' site shutdown --force --yes
	done
}

# The start of the site waits after its first VM.
interrupt_start()
{
	local command

	on 1 hv site start &
	command=$!
	await shows 1 'any(.tasks[]; .state == "running" and .phase == "wait for the guests")' task list
	runs_on 3 a
	site_is_busy
	interrupt $command
}

mkdir "$LAB/bin"
printf '#!/bin/sh\nhostname >>"%s"\n' "$LAB/powered-off" >"$LAB/bin/systemctl"
chmod +x "$LAB/bin/systemctl"
PATH=$LAB/bin:$PATH
lab_clock
set_clock -600
lab_cluster 3
for vm in a b c; do tiny_vm $vm idle; done

step "a run, and a clock that is set back"
on 2 hv schedule add nightly --schedule 02:00 --time-zone UTC --all --parallel 1 --keep 9 -- snapshot create --wait
set_clock 0
await has_run 1 0
for back in 120 10800; do
	set_clock -$back
	probe 1 -$back
	set_clock 0
	probe 1 0
	snapshots 1 1
done
expect 1 '[.tasks[] | select(.operation == "schedule.run" and .target == "nightly")] | length == 1' task list

step "the coordinator fails in the middle of a run"
old=$(coordinator 1)
other=$((old % 3 + 1))
on "$other" hv start b --host "host$other"
hold_locks "$other" /run/ds/b/b.vmx.snapshot.lck
set_clock $DAY
await runs_task "$other" snapshot.create b
power_off "$old"
await shows "$other" ".schedules[0].host != \"host$old\"" schedule list
release_locks
await has_run "$other" $DAY
snapshots "$other" 2
expect "$other" 'all(.alarms[]; .subject != "nightly")' alarm list

step "a batch while a host is gone"
on "$other" hv create own -d "$(mktemp -d -p "$LAB")" -m 16 --register
expect "$other" '[.vms[].state] == ["done", "done", "done"]' ha enable --vms '?' --priority low
power_on "$old"
lab_settle
expect "$old" '[.vms[].priority] == ["low", "low", "low"]' ha status
refused "$old" 'not done for 1 of 4 VMs, such as own' ha enable --all --priority medium
expect "$old" '[.vms[].priority] == ["medium", "medium", "medium"]' ha status
expect "$old" '[.vms[].name] == ["b", "own"]' start --hosts "host$other" --list
expect "$old" '[.vms[].state] == ["skipped", "done", "skipped"]' migrate --vms '?' "host$old"
stop_hostd "$other"
refused "$old" 'not done for 1 of 4 VMs, such as own' set --all guestinfo.x=1
start_hostd "$other"
lab_settle

step "a missed run"
set_clock $((2 * DAY + 7200))
await shows 1 'any(.alarms[]; .type == "schedule-missed" and .subject == "nightly")' alarm list
snapshots 1 2

step "a window"
on 1 hv schedule add window --schedule 'every 1h' --window 1 --vms b,c --parallel 1 -- stop --timeout 30
set_clock $((2 * DAY + 10800 + 35))
await shows 1 '.schedules[1].state == "failed"' schedule list
expect 1 '[.tasks[] | select(.target == "window" and .result.vms)][-1].result.vms[1].state == "not-begun"' task list
await shows 1 'any(.alarms[]; .type == "schedule-failed" and .subject == "window")' alarm list
on 1 hv schedule remove window

step "another schedule with that name, and an interrupted run by hand"
on 1 hv schedule add window --schedule manual --vms b -- set guestinfo.y=1
expect 1 '.schedules[1] | has("state") | not' schedule list
await shows 1 'all(.alarms[]; .type != "schedule-failed")' alarm list
expect 1 '[.alarms[] | select(.type == "schedule-failed").subject] == ["window (removed)"]' alarm list --all
expect 1 'any(.alarms[]; .type == "schedule-missed" and .subject == "nightly")' alarm list
hold_locks 2 /run/ds/b/b.vmx.snapshot.lck
on 1 hv schedule run window &
command=$!
await shows 2 '.schedules[1].state == "running"' schedule list
refused 2 'already running' schedule run window
interrupt $command
release_locks
await shows 2 '.schedules[1].error // "" | test("interrupted")' schedule list
on 1 hv schedule remove window

step "a schedule keeps the host of its migration"
on 1 hv schedule add home --schedule manual --vms b -- migrate "host$old"
expect 1 ".schedules[] | select(.name == \"home\").arguments.host == \"host$old\"" schedule list
on 1 hv start b --host "host$other" || on 1 hv migrate b "host$other"
expect 1 '.vms[0].state == "done"' schedule run home
runs_on "$old" b
on 1 hv schedule remove home

step "a backup waits for the scheduler's probe"
on 1 hv backup job add manual "$LAB/backups" --vms a --schedule manual
on 1 hv backup run manual
hold_locks 1 "$LAB"/backups/manual/.{probe,run}.lck
on 1 hv backup run manual &
command=$!
await runs_task 1 backup.run manual
sleep 1
release_locks
wait $command

step "a shutdown and a start of the site are interrupted, beside others"
on 1 hv ha enable c --priority high
on 3 hv autostart a --order 1 --delay 600
on 1 hv start a --host host3
on 1 hv start c --host host2
on 1 hv site shutdown --vms-only --timeout 600 --yes &
command=$!
await runs_task 1 stop b
site_is_busy
interrupt $command
on 2 hv stop --hard b
expect 2 '[.vms[].name] == ["c", "a"]' site shutdown --vms-only --timeout 1 --force --yes
interrupt_start
on 2 hv stop --hard a
interrupt_start
on 3 hv autostart a --delay 0
expect 2 '[.vms[] | .name + " " + .state] == ["a skipped", "c done", "b done"]' site start
expect 1 '.vms == []' site start

step "the site shuts down, and starts in order"
expect 1 '[.vms[].name] == ["b", "c", "a"]' site shutdown --timeout 1 --force --yes
[ "$(sort "$LAB/powered-off" | xargs) $(tail -n 1 "$LAB/powered-off")" = "host1 host2 host3 host1" ] ||
	fail "powered off: $(cat "$LAB/powered-off")"
power_off 1 2 3
for n in 1 2 3; do power_on $n; done
lab_settle
await runs_on 3 a
expect 2 '[.vms[] | .name + " " + .state] == ["a skipped", "c done", "b done"]' site start
runs_on 2 c
runs_on "$old" b
lab_check
