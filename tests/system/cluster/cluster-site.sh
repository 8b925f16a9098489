#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci
# Follows doc/site-recovery.md: a cluster loses its hosts, and then its hosts, its LUN and its target.
# shellcheck source=tests/system/cluster/lib.sh
. "$(dirname "$0")/lib.sh"
lab_require restic rclone curl
export no_proxy='*' NO_PROXY='*'
URL=rest:http://192.0.2.254:8000/site
RECOVER=(backup site recover nas --map-datastore ds=new --map-bridge br0=br1 --address 192.0.2.1)

item() { echo "any(.items[]; [.kind, .name, .state] == [\"$1\", \"$2\", \"$3\"])"; }
last_step() { awk '/^[0-9]+ [0-9]+$/ { step = $2 } END { print step }' "$LAB/steps"; }
join() { on 1 hv cluster token | on 2 hv cluster join - --address 192.0.2.2 >/dev/null; }
add_datastore() { on "$1" hv datastore add "$2" "$LAB_DEVICE" --mountpoint "/run/${3:-$2}" -o "$LAB_MOUNT"; }

# What must be the same after a recovery.
settings()
{
	on 1 hv user list --json | jq -S .users
	on 1 hv token list --json | jq -S .tokens
	on 1 hv drs rule list --json | jq -S '.rules | map(del(.host_uids)) | sort_by(.name)'
	on 1 hv alarm target list --json | jq -S '.targets | map({name, address})'
	on 1 hv backup job list --json | jq -S '.jobs | map({name, vms, schedule, keep_monthly, offsite, enabled})'
	on 1 hv list --json | jq -S '.machines | map({name, uid, tags, attributes}) | sort'
	on 1 hv folder list --json | jq -S .folders
	on 1 hv pool list --json | jq -S '.pools | map({name, id, vms, allocation})'
	on 1 hv tag list --json | jq -S .tags
	on 1 hv attribute list --json | jq -S .attributes
	on 1 hv status web --json | jq -S .ha
	on 1 hv cluster status --json | jq -S '{name, drs_threshold}'
}

install_host()
{
	rm -rf "$LAB/host$1"
	power_on "$1"
}

step "a site with an off-site copy"
echo "admin:admin:$(openssl passwd -6 secret)" >"$LAB/users"
LAB_OPTIONS=(--users "$LAB/users")
lab_cluster 2
for name in target olga wrong; do echo "password of $name" >"$LAB/$name.txt"; done
"$SRC/tests/lib/quick-repository" "$LAB/remote/site" >"$LAB/cloud.txt"
on 0 ip address add 192.0.2.254/24 dev mgmt
on 0 setsid -f rclone --config /dev/null serve restic --addr 192.0.2.254:8000 "$LAB/remote" \
	</dev/null >"$LAB/rclone.log" 2>&1
on 0 setsid -f python3 "$SRC/tests/system/admin/sink.py" 192.0.2.254 8080 "$LAB/hook" </dev/null >/dev/null 2>&1
tiny_vm db idle
guest_create scsi
on 1 hv cluster network add 'VM Network' --bridge br0
on 1 hv cluster set --drs-threshold 35
on 1 hv folder add prod/data
on 1 hv folder put prod/data db
on 1 hv pool add teams/data --cpu-shares high --memory-reservation 32
on 1 hv pool put teams/data db
on 1 hv tag category add tier
on 1 hv tag add tier/gold
on 1 hv tag attach tier/gold db
on 1 hv attribute add owner
on 1 hv attribute set owner olga db
on 1 hv user add olga --role operator --vms web --folders prod --password-file "$LAB/olga.txt"
on 1 hv token create robot >/dev/null
on 1 hv alarm target add hook http://192.0.2.254:8080/
on 1 hv drs rule add apart anti-affinity web db --soft
on 1 hv drs rule add pinned run-on db --hosts host2
on 1 hv ha enable web --priority high
on 1 hv backup target add first "$LAB/first" --password-file "$LAB/target.txt"
await on 1 curl -s http://192.0.2.254:8000/
on 1 hv backup offsite add cloud $URL --password-file "$LAB/cloud.txt"
on 2 hv backup job add nightly first --all --schedule manual --keep-monthly 24 --offsite cloud
on 1 hv start web
guest_runs 1
on 2 hv backup run nightly
settings >"$LAB/settings"

step "the hosts are lost, and a new one adopts the cluster"
power_off 1
install_host 1
add_datastore 1 ds other
refused 1 'former mount points' cluster adopt ds --address 192.0.2.1
on 1 hv datastore remove --force ds
add_datastore 1 ds
refused 1 'cluster adopt' cluster create ds --address 192.0.2.1
refused 1 'still uses the datastore' cluster adopt ds --address 192.0.2.1
guest_runs 2
power_off 2
await on 1 hv cluster adopt ds --address 192.0.2.1
guest_runs 3
expect 1 '.rules[] | select(.name == "pinned") | .hosts == []' drs rule list
power_on 2
await shows 2 '.clustered == false' cluster status
join
lab_settle
settings | diff "$LAB/settings" -
on 2 hv autostart db
before=$(last_step)
on 1 hv backup run nightly
after=$(last_step)
ls "$LAB/remote/site/snapshots" >"$LAB/copies"

step "the hosts, the LUN and the target are lost"
power_off 1 2
rm -r "$LAB_DEVICE" "$LAB/first" "$LAB/target.txt"
prepare_host() { on "$1" ip -batch - <<<$'link set br0 down\nlink set br0 name br1\nlink set br1 up'; }
vmfs format --size 8G -L new "$LAB_DEVICE" >/dev/null
install_host 1
add_datastore 1 new
refused 1 'password' backup offsite add cloud $URL --password-file "$LAB/wrong.txt"
on 1 hv backup offsite add cloud $URL --password-file "$LAB/cloud.txt"
on 1 hv backup target add nas "$LAB/second" --password-file "$LAB/cloud.txt"
on 1 hv backup offsite fetch cloud nas
on 1 hv backup site list nas
refused 1 'password is wrong' "${RECOVER[@]}" --password-file "$LAB/wrong.txt"
refused 1 'with --address' backup site recover nas --dir new --dry-run
refused 1 'failed .*no bridge br0' backup site recover nas --dir new --no-cluster --dry-run
on 1 hv "${RECOVER[@]}" --dry-run
expect 1 '.clustered == false' cluster status

step "the recovery excludes a second one, is killed, and continues"
on 1 hv "${RECOVER[@]}" --vms db
# The datastore is stopped, so that the recovery cannot end.
# shellcheck disable=SC2016
on 1 sh -c 'daemon=$(pidof vmfs-fuse); hv "$@" & until [ -d /run/new/.new-web ]; do kill -0 $! || exit; done
	kill -STOP $daemon; echo $daemon >/run/stopped' - "${RECOVER[@]}"
refused 1 'already running' "${RECOVER[@]}"
# shellcheck disable=SC2016
on 1 sh -c 'kill -KILL $(cat /run/hostd.pid); kill -CONT $(cat /run/stopped)'
await flock -n "$LAB/host1/hostd.lock" true
start_hostd 1
await shows 1 '.tasks == []' task list --running
expect 1 "$(item VMs db present) and $(item VMs web restored) and $(item rules pinned skipped)" "${RECOVER[@]}"

step "the guest finds its disk as it had written it"
on 1 hv start web
await grep -q '^4 ' "$LAB/steps" # it checks all its blocks before this report
restored=$(awk '$1 == 4 { print $2; exit }' "$LAB/steps")
[ "$before" -le "$restored" ] && [ "$restored" -le $((after + 1)) ] ||
	fail "the restored disk has step $restored, but the backup was taken between $before and $after"

step "the second host, the accounts and the job"
install_host 2
add_datastore 2 new
join
lab_settle
await shows 2 '.networks[0].bridge == "br1"' network list
expect 2 "$(item rules pinned restored) and $(item autostart db restored)" backup site recover nas
on 1 hv backup job set nightly --enabled on
settings | diff "$LAB/settings" -
on 2 curl -fsSk -H 'Content-Type: application/json' -d '{"user": "olga", "password": "password of olga"}' \
	https://127.0.0.1:8443/api/session | grep operator
on 2 hv backup job take-over nightly
on 2 hv backup run nightly
expect 1 '[.configs[].own] | sort == [false, true]' backup site list nas
while read -r copy; do
	[ -f "$LAB/remote/site/snapshots/$copy" ] || fail "the new site has removed an off-site copy of the lost one"
done <"$LAB/copies"
lab_check
