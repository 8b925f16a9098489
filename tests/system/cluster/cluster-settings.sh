#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full
# Settings for all hosts, the second link, and moving and restoring the cluster's directory.
# shellcheck source=tests/system/cluster/lib.sh
. "$(dirname "$0")/lib.sh"

has_network() { shows "$1" "any(.networks[]; .name == \"$2\")" network list; }
has_datastore() { shows "$1" "any(.datastores[]; .name == \"$2\" and .state == \"online\")" datastore list; }
has_rule() { shows "$1" "any(.rules[]; .name == \"$2\")" drs rule list; }

lab_hosts 3
on 1 hv cluster create ds --address 192.0.2.1 --second-address 198.51.100.1
join() { on 1 hv cluster token | on "$1" hv cluster join - --address "192.0.2.$1" --second-address "198.51.100.$1"; }
join 2

step "strangers talk to an unprivileged process, which is started again"
[ "$(on 1 ps -o uid= -C lunette-peer)" -ne 0 ]
on 1 pkill -KILL -x lunette-peer
await on 2 hv host maintenance exit host1

step "datastores and networks for all hosts"
vmfs format --size 2G -L two "$LAB/two.img" >/dev/null
refused 1 'none.img' cluster datastore add none "$LAB/none.img" --mountpoint /run/none
on 1 hv cluster datastore add two "$LAB/two.img" --mountpoint /run/two -o rw,shared
has_datastore 2 two
{ on 1 hv cluster network add nat --user || exit; } &
first=$!
on 2 hv cluster network add nat --user && second=0 || second=1
if wait $first; then [ $second = 1 ]; else [ $second = 0 ]; fi
has_network 2 nat
join 3
await has_datastore 3 two
await has_network 3 nat
lab_settle
power_off 3
await shows 1 '.hosts[2].state != "online"' cluster status
on 2 hv cluster network remove nat
power_on 3
lab_settle
await shows 3 'all(.networks[]; .name != "nat")' network list

step "a datastore for all hosts: twice at once, with the daemon killed, and without a host"
vmfs format --size 2G -L three "$LAB/three.img" >/dev/null
add_three() { on "$1" hv cluster datastore add three "$LAB/three.img" --mountpoint /run/three -o rw,shared; }
lacks_three() { shows "$1" 'all(.datastores[]; .name != "three")' datastore list; }
{ add_three 1 || exit; } &
first=$!
add_three 2 && second=0 || second=1
wait $first || [ $second = 0 ] || fail "both additions failed"
for n in 1 2 3; do await has_datastore $n three; done
stop_hostd 3 KILL
{ on 1 hv cluster datastore remove three || exit; } &
first=$!
await on 2 jq -e '.datastores.three == null' /run/ds/.lunette-cluster/config.json
stop_hostd 1 KILL
wait $first || true
start_hostd 1
start_hostd 3
for n in 1 2 3; do await lacks_three $n; done
lab_settle

step "the daemon is killed while it adds a datastore"
{ add_three 1 || exit; } &
first=$!
until grep -q three.img "$LAB/host1/host.json"; do kill -0 $first; done
stop_hostd 1 KILL
wait $first || true
start_hostd 1
await has_datastore 1 three
await on 1 jq -e '.datastores.three.adding == null' "$LAB/host1/host.json"
lab_settle
shows 1 'any(.datastores[]; . == "three")' cluster status || add_three 1
for n in 2 3; do await has_datastore $n three; done
on 2 hv cluster datastore remove three
lacks_three 1

step "two hosts cannot get one address"
for n in 2 3; do on $n ip address add 198.51.100.9/32 dev lo; done
{ on 2 hv cluster address host2 198.51.100.9 --second || exit; } &
first=$!
on 3 hv cluster address host3 198.51.100.9 --second && second=0 || second=1
if wait $first; then [ $second = 1 ]; else [ $second = 0 ]; fi
for n in 2 3; do await on 1 hv cluster address "host$n" "198.51.100.$n" --second; done
lab_settle

step "a host gets another first address"
on 3 ip address add 192.0.2.33/24 dev mgmt
on 1 hv cluster address host3 192.0.2.33
on 3 sysctl -qw net.ipv4.conf.mgmt.promote_secondaries=1
on 3 ip address del 192.0.2.3/24 dev mgmt
await on 3 grep -q 'ring0_addr: 192.0.2.33' /run/lunette/corosync.conf
await on 1 hv host maintenance exit host3
lab_settle
on 3 ip address add 192.0.2.3/24 dev mgmt
await on 3 hv cluster address host3 192.0.2.3
await on 3 grep -q 'ring0_addr: 192.0.2.3$' /run/lunette/corosync.conf
await on 1 hv host maintenance exit host3
lab_settle

step "a rename reaches all hosts"
tiny_vm a idle
on 1 hv start a --host host2
on 3 hv rename a b
expect 1 '.name == "b" and .state == "on"' status b

step "the second link"
unplug 2 mgmt
await on 1 hv migrate b host3
await on 1 hv migrate b host2
await shows 2 '.quorum and all(.hosts[]; .state == "online")' cluster status
plug 2 mgmt

step "a lost directory is restored from the hosts' copies"
on 1 rm /run/ds/.lunette-cluster/config.json
await on 2 hv drs rule add first run-on b --hosts host1,host2,host3
expect 3 '.hosts | length == 3' cluster status
on 1 grep -q first /run/ds/.lunette-cluster/config.json

step "the directory moves, also for a host that is off"
power_off 3
await shows 1 '.hosts[2].state != "online"' cluster status
await on 1 hv cluster move two
power_on 3
await shows 3 '.directory == "/run/two/.lunette-cluster"' cluster status
lab_settle
on 3 hv drs rule add second run-on b --hosts host1,host2,host3
on 1 grep -q second /run/two/.lunette-cluster/config.json

step "and it moves back while its datastore is stalled; HA goes on"
on 1 hv ha enable b
for n in 1 2 3; do on $n pkill -STOP -f 'vmfs-fuse.*/run/two'; done
power_off 2
await shows 1 '.state == "on" and .host != "host2"' status b
await on 1 hv cluster move ds
on 3 hv drs rule add third run-on b --hosts host1,host3
has_rule 1 second
has_rule 1 third
