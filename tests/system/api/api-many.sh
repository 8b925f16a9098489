#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci
# Commands on many VMs, schedules that are run by hand, and the shutdown of a site, on one host.
# shellcheck source=tests/system/api/lib.sh
. "$(dirname "$0")/lib.sh"

# results EXPECTED HV-ARGUMENT...: EXPECTED has NAME=STATE for each VM.
results()
{
	local code=0 expected=0

	hv "${@:2}" --json >"$T/result" 2>"$T/err" || code=$?
	equal "$(jq -r '[.vms[] | .name + "=" + (.state // "")] | join(" ")' "$T/result")" "$1" \
		"hv ${*:2}: $(cat "$T/err")"
	[[ $1 != *=@(failed|cancelled|not-begun)* ]] || expected=1
	equal $code $expected "the exit status of hv ${*:2}"
}

snapshots() { hv snapshot list "$1" --json | jq -r '[.snapshots[].id] | join(" ")'; }
running_task() { hv task list --running --json | jq -e ".tasks[] | select(.operation == \"$1\").id"; }

mkdir "$T/bin" "$T/local"
printf '#!/bin/sh\necho "$*" >>"%s"\n' "$T/systemctl.log" >"$T/bin/systemctl"
chmod +x "$T/bin/systemctl"
PATH=$T/bin:$PATH
start_api 2G
hv folder add lab/inner
hv pool add team
hv tag category add env
hv tag add env/test
hv create a --dir ds -m 16 --disk 1M:thin --register --folder lab
hv create b --dir ds -m 16 --disk 1M:thin --register --folder lab/inner --pool team
hv create c --dir "$T/local" -m 16 --register
hv tag attach env/test c

echo "selectors"
results "a= b=" start --folders lab --list
results "b= c=" start --pools team --tags env/test --list
results "a= web=" start --datastores ds --exclude b --list
results "c= web=" start --all --exclude a,b --list
results "a= b=" start --vms '?' --datastores ds --list
refused 1 'no VM is registered as "bb"' hv stop --all --exclude bb
hv rename c 'c, a'
refused 1 'give "c, a" by its ID' hv start --vms 'c, a'
results "b= c, a=" start --vms 'c\, a,b' --list
hv rename 'c, a' c
refused 1 nowhere hv start --folders nowhere
refused 1 'no VM is selected' hv start --exclude a
for list in vms folders pools tags hosts exclude; do
	refused 1 "\--$list is empty" hv delete --datastores ds --$list '' --yes
done
refused 1 'tags is empty' hv schedule add wide --schedule manual --datastores ds --tags '' -- stop --hard
refused 1 'no datastore' hv schedule add astray --schedule manual --all -- move sd
refused 2 'either a VM or' hv start web --all
refused 2 'too few arguments' hv start
refused 2 'too few arguments' hv move --all
refused 2 'waits until each is off' hv stop --all --timeout 0
refused 2 'a is a VM' hv update guest scan web a

echo "results"
results "a=done b=done" set --folders lab --memory 32 guestinfo.x=1
has b .memory_bytes $((32 << 20))
results "a=done b=done" snapshot create --folders lab --name one
results "a=done b=done" check --folders lab
results "a=skipped c=done" move --vms a,c ds
results "a=failed" snapshot delete --vms a 1 --yes
grep 'taken as a name, not as an ID' "$T/err"
results "a=done b=done c=failed" snapshot delete --vms '?' one --yes
hv task list --json | jq -e '[.tasks[] | select(.operation == "batch")][-1] |
	.state == "failed" and .result.vms[2].state == "failed"'
results "web=done" start --vms web
results "a=done web=skipped" start --vms a,web
results "a=failed b=done web=failed" stop --vms a,b,web --timeout 1

echo "a destructive command shows its list"
refused 3 'nothing was changed' hv stop --hard --all </dev/null
has web .state on

echo "a cancellation, beside another batch"
results "a=cancelled web=not-begun" stop --vms a,web --parallel 1 &
stopping=$!
await running_task stop
hv set --vms b,c guestinfo.x=2
hv task cancel "$(running_task batch)"
wait $stopping

echo "the daemon is killed"
hv stop --vms a,web --parallel 1 &
stopping=$!
await running_task stop
id=$(running_task batch)
kill -KILL "$HOSTD"
! wait $stopping || fail "an interrupted batch has succeeded"
wait "$HOSTD" || true
start_hostd --users "$T/users"
await shows '"state": "failed"' hv task list "$id" --json >/dev/null
has web .state on

echo "the site"
hv autostart web --order 1 --stop poweroff
refused 3 'nothing was changed' hv site shutdown </dev/null
results "a=failed web=not-begun" site shutdown --timeout 1 --yes
[ ! -e "$T/systemctl.log" ]
results "a=done web=done" site shutdown --timeout 1 --force --yes
grep poweroff "$T/systemctl.log"
results "web=done a=done" site start
results "" site start
results "a=done web=done" site shutdown --timeout 1 --force --vms-only --yes
hv start a
hv stop --hard a
results "web=done a=skipped" site start
equal "$(wc -l <"$T/systemctl.log")" 1 "shutdowns of the host"

echo "snapshots expire"
hv schedule add nightly --schedule manual --folders lab --keep 2 -- snapshot create --no-quiesce
refused 3 'cannot remove VMs' hv schedule add bad --schedule manual --all -- delete
refused 1 'not a schedule' hv schedule add bad --schedule sometimes --all -- start
refused 2 'not a subcommand that' hv schedule add bad --schedule manual --all -- clone copy
! hv folder remove lab/inner || fail "a folder in use was removed"
hv folder rename lab bench
hv schedule list --vms b,c --json | jq -e '[.schedules[].selected_uids | length] == [1]'
hv schedule list --vms c --json | jq -e '.schedules == []'
hv snapshot create a --name mine
for run in 1 2 3 4; do
	results "a=done b=done" schedule run nightly
	[ $run != 1 ] || hv snapshot rename b "$(snapshots b)" --name kept
	sleep 1 # the name of a snapshot has its time
done
equal "$(snapshots a)/$(snapshots b)" "2 5 6/2 4 5" "the remaining snapshots"
hv schedule set nightly --folders '' --vms a --datastores ds
hv rename a renamed
hv schedule list --json | jq -e '.schedules[0] | .vms == ["renamed"] and .keep == 2 and .datastores == ["ds"]'
hv schedule list --json | jq -e '.schedules[0].state == "done"'
hv schedule remove nightly

echo "schedules know things by their IDs"
hv schedule add nightly --schedule manual --vms renamed --keep 1 -- snapshot create --no-quiesce
hv schedule list --json | jq -e '.schedules[0] | has("state") | not'
results "renamed=done" schedule run nightly
equal "$(snapshots renamed)" "2 5 6 7" "the snapshots of two schedules with one name"
hv schedule remove nightly
hv schedule add home --schedule manual --vms b -- move ds
hv datastore rename ds store
hv schedule list --json | jq -e '.schedules[0].arguments.dir == "store"'
results "b=skipped" schedule run home
hv datastore rename store ds
hv schedule remove home

echo "records name a datastore that was given by its ID"
uuid=$(hv datastore list --json | jq -r '.datastores[0].uuid')
! hv datastore evacuate "$uuid" --to ds --dry-run || fail "a datastore was evacuated to itself"
hv audit --json | jq -e '[.records[] | select(.action == "datastore.evacuate").target] == ["ds", "ds"]'
hv task list --json | jq -e '[.tasks[] | select(.operation == "datastore.evacuate").target] == ["ds"]'

python3 "$HERE/many.py" -v
results "b=done c=done" delete --vms b,c --yes

echo "a datastore does not answer"
hv create z --dir "$T/local" -m 16 --register
daemon=$(hv datastore list --json | jq '.datastores[0].pid')
stop_process "$daemon"
hv set --vms renamed,z guestinfo.x=3 --json >"$T/result" || true
kill -CONT "$daemon"
jq -e '[.vms[].state] == ["failed", "done"]' "$T/result"
