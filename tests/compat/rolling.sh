#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci, long
# A cluster of the previous release is upgraded host by host, under a guest that checks its disk and memory, a backup
# job, a rule and an operator.  Both releases change them meanwhile, and one host falls back.
# shellcheck source=tests/system/cluster/lib.sh
. "$(dirname "$0")/../system/cluster/lib.sh"
lab_require curl

OLD=$("$SRC/scripts/build-release" 17d5c2a3)
NEW=$PWD/tools
INSTALLED=([1]=$OLD [2]=$OLD)

prepare_host() { install_on "$1" "${INSTALLED[$1]}"; }

# install N DIRECTORY: as a package does.  Supervisors and vmfs-fuse keep their release.
install()
{
	on "$1" "$SRC/scripts/check-upgrade" upgrade
	INSTALLED[$1]=$2
	install_on "$1" "$2"
	stop_hostd "$1"
	start_hostd "$1"
	lab_settle
}

# controls N VM: may the operator do something to it?
controls()
{
	[ "$(on "$1" curl -sk --noproxy '*' -u olga:long-enough -o /dev/null -w '%{http_code}' \
		https://127.0.0.1:8443/api/call/reboot --json "{\"vm\": \"$2\"}")" != 403 ]
}

# agree DB-NAME JOB-VMS: both hosts show the rules, the job and the operator with these VMs.
agree()
{
	local n

	for n in 1 2; do
		await shows $n ".rules | map({(.name): [(.vms | sort), .hosts // []]}) | add |
			.apart == [[\"$1\", \"web\"], []] and .near == [[\"$1\"], [\"host2\"]]" drs rule list
		await shows $n "[.vms[] | select(.jobs[0]).name] | sort == $2" backup status
		await shows $n ".users[0].vms | sort == [\"$1\", \"web\"]" user list
		expect $n '.home == "host2"' status "$1"
		controls $n "$1" || fail "host$n: the operator has lost $1"
		! controls $n scratch || fail "host$n: the operator has gained a VM"
	done
}

# backs_up N: web continues its chain.
backs_up() { expect "$1" '.backups[] | select(.backup | test("/web")) | .full == false' backup run nightly; }
has_no_backup_worker() { ! on "$1" pgrep -f lunette-backup-worker >/dev/null; }

migrate()
{
	on "$1" hv migrate web "$2"
	guest_runs 1
}

PATH=/run/bin:$OLD:$PATH
lab_cluster 2
guest_create virtio
for vm in db test1 scratch; do tiny_vm $vm idle; done
on 1 hv cluster set --host-failures 0 --drs manual
on 1 hv cluster home host2 db
on 1 hv ha enable web
on 1 hv drs rule add apart anti-affinity web db
on 1 hv drs rule add near run-on db --hosts host2 --soft
on 1 hv user add olga --vms web,db --password-file - <<<long-enough
on 1 hv backup job add nightly "$LAB/nas" --vms 'web,db,test*' --exclude test2 --schedule manual
on 1 hv start web --host host1
guest_runs 1
on 1 hv backup run nightly
on 1 hv snapshot create web --name old
web=$(field 1 web .uid) pid=$(field 1 web .pid)

step "a host that an exempt VM has taken over its memory limit is not upgraded"
tiny_vm exempt idle --memory 3700
on 2 sh -c 'echo lunette.powerState = \"on\" >>/run/ds/exempt/exempt.vmx'
on 2 hv start exempt --host host2
on 2 "$SRC/scripts/check-upgrade" upgrade
set_memory 2 4096 4096
! on 2 "$SRC/scripts/check-upgrade" upgrade 2>"$LAB/out" || fail "the upgrade is allowed"
grep 'memory limit' "$LAB/out"
on 2 hv stop --hard exempt
on 2 hv delete -y exempt

step "the first host is upgraded under the guest"
install 1 "$NEW"
expect 1 ".uid == \"$web\" and .pid == $pid and .ha" status web
on 1 hv snapshot delete web old
agree db '["db", "test1", "web"]'
backs_up 1
refused 1 'multi-writer disk is not possible while host host2' set scratch --add-disk 1M --multi-writer

step "the old host renames a VM, and reuses its name"
on 2 hv rename db ledger
on 2 hv create db -d ds -m 16 --disk 1M:thin --register
agree ledger '["ledger", "test1", "web"]'
! controls 1 db || fail "the new VM has inherited a grant"

step "the new host does the same, and changes the job"
on 1 hv rename ledger books
for vm in ledger test2 test3; do tiny_vm $vm idle; done
agree books '["books", "test1", "test3", "web"]'
on 1 hv backup job set nightly --vms 'web,books,db,test*'
agree books '["books", "db", "test1", "test3", "web"]'

step "the old host replaces what the new one has written"
on 2 hv backup job set nightly --vms web,books,test2 --exclude ''
on 2 hv user set olga --vms web,books,ledger
await controls 1 ledger
on 2 hv user set olga --vms web,books
on 2 hv drs rule remove near
on 2 hv drs rule add near run-on books --hosts host2 --soft
on 2 hv delete -y ledger
agree books '["books", "test2", "web"]'

step "the old host stores a mount option that no longer exists"
vmfs format --size 1G -L ds2 "$LAB/ds2.img" >>"$LAB/format.log" 2>&1
on 2 hv cluster datastore add ds2 "$LAB/ds2.img" --mountpoint /run/ds2 -o rw,no_write_log,shared
await shows 1 'any(.datastores[]; .name == "ds2" and .state == "online")' datastore list
# The scheduler of 0.4.0 probes the lock of a job that it has seen running, and meanwhile refuses another run.
await has_no_backup_worker 2
backs_up 2

step "the guest migrates between the releases, and both follow the rule"
migrate 2 host2
backs_up 1
refused 1 apart start books --host host2
migrate 1 host1
refused 2 apart start books --host host1

step "a host falls back, and is upgraded again"
migrate 1 host2
install 1 "$OLD"
on 1 hv rename books accounts
agree accounts '["accounts", "test2", "web"]'
install 1 "$NEW"

step "the second host is evacuated, upgraded and rebooted"
on 2 hv host maintenance enter
runs_on 1 web
install 2 "$NEW"
shut_down 2
power_on 2
lab_settle
on 2 hv host maintenance exit
migrate 2 host2
agree accounts '["accounts", "test2", "web"]'
on 2 hv rename accounts final
agree final '["final", "test2", "web"]'
backs_up 2
await shows 2 'any(.datastores[]; .name == "ds2" and .state == "online")' datastore list
! on 1 grep no_write_log "$LAB"/host?/host.json /run/ds/.lunette-cluster/config.json || fail "it is still stored"
await shows 1 'all(.alarms[]; .type != "host-outdated")' alarm list

step "a multi-writer disk needs a new vmfs-fuse, which host1 does not have yet"
on 1 hv set scratch --add-disk 1M --multi-writer
refused 1 'mount the datastore again' start scratch --host host1

step "the guest finds its disk intact in the backups that both releases wrote"
expect 1 ".uid == \"$web\" and .ha" status web
guest_runs 1
on 1 hv stop --hard web
on 1 hv backup restore "$(on 1 hv backup list web --json | jq -r '.backups[-1].backup')" --replace
on 1 hv start web
await grep -q '^2 ' "$LAB/steps"
PATH=${PATH#/run/bin:"$OLD":}
lab_check
