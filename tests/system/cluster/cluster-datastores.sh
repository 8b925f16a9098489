#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci
# The datastores of a cluster: their removal, their names, and their adoption.
# shellcheck source=tests/system/cluster/lib.sh
. "$(dirname "$0")/lib.sh"

names_are() { shows "$1" "[.datastores[] | select(.state == \"online\").name] | sort == $2" datastore list; }
member_of() { on "$1" hv datastore list --json | jq -r --arg n "$2" ".datastores[] | select(.name == \$n).$3"; }
prepare_host() { on "$1" sh -ec 'mkdir -p /vmfs; mount -t tmpfs volumes /vmfs'; }

# add_volume NAME IMAGE
add_volume()
{
	vmfs format --size 2G -L "$1" "$LAB/$2.img" >/dev/null
	on 1 hv cluster datastore add "$1" "$LAB/$2.img" -o rw,shared
}

lab_cluster 3
add_volume old first
first=$(member_of 1 old uuid)
tiny_vm db idle
on 1 hv move db old
on 1 hv start db --host host2

step "a removal is refused before any change, and names the users"
on 3 mkdir /run/own
on 3 hv create local -d /run/own -m 16 --disk 1M:thin --register
on 1 vdisk create /vmfs/volumes/old/data.vmdk 1M
on 1 hv cluster network add lab --user
on 3 hv set local --attach-disk /vmfs/volumes/old/data.vmdk --add-nic lab
on 1 hv backup target add vault /vmfs/volumes/old/backups
on 1 hv backup job add nightly vault --vms db --schedule manual
refused 1 'in use by VM db \(running\), VM local, backup target vault, backup job nightly' cluster datastore remove old
refused 1 'in use by VM db \(running\);' cluster datastore remove --force old
refused 3 'in use by VM db, VM local.*--force' datastore remove old
refused 3 "in use by the cluster's state" datastore remove ds
on 1 hv create helper -d ds -m 16 --disk 1M:thin --register
on 1 hv set helper --attach-disk /vmfs/volumes/old/data.vmdk
refused 1 'data.vmdk: it is in use by VM local' move helper old
on 1 hv delete --yes --all-disks helper
on 1 test -e /vmfs/volumes/old/data-flat.vmdk
for n in 1 2 3; do names_are $n '["ds", "old"]'; done

step "a rename reaches all hosts under a running VM, and nothing follows the name"
daemon=$(member_of 2 old pid)
refused 1 'in use' cluster datastore rename old ds
refused 1 'backup target' cluster datastore rename old vault
refused 1 'in use' datastore rename ds "$first"
stop_hostd 3
await shows 1 '.hosts[2].state != "online"' cluster status
# The local VM of the absent host still counts, also for a daemon that has never heard from that host.
stop_hostd 1
start_hostd 1
await shows 1 .quorum cluster status
refused 1 'in use by VM local' cluster network remove lab
refused 1 'in use by .*VM local' cluster datastore remove old
await on 1 hv create helper -d ds -m 16 --disk 1M:thin --register
on 1 hv set helper --attach-disk /vmfs/volumes/old/data.vmdk
refused 1 'data.vmdk: it is in use by VM local' move helper old
on 1 hv delete --yes --all-disks helper
on 1 test -e /vmfs/volumes/old/data-flat.vmdk
on 2 hv datastore rename old new
names_are 1 '["ds", "new"]'
[ "$(member_of 2 new pid)" = "$daemon" ] || fail "the rename has remounted the datastore"
refused 1 'neither a directory nor a datastore' create lost -d old -m 16
add_volume old second
on 1 hv cluster datastore rename ds spare
on 1 hv cluster datastore rename new ds
on 1 hv cluster datastore rename spare new
start_hostd 3
for n in 1 2 3; do
	await names_are $n '["ds", "new", "old"]'
	shows $n ".datastores | map({(.name): .mountpoint}) | add ==
		{new: \"/run/ds\", ds: \"/vmfs/volumes/old\", old: \"/vmfs/volumes/old_1\"}" datastore list
done
lab_settle
expect 3 '.state == "on" and .vmx == "/vmfs/volumes/old/db/db.vmx"' status db
expect 3 '.vmx == "/vmfs/volumes/old_1/web/web.vmx"' create web -d old -m 16 --disk 1M:thin --register
expect 3 '.vmx == "/vmfs/volumes/old/web/web.vmx"' move web "$first"
on 1 hv backup run nightly
on 1 test ! -e /vmfs/volumes/old_1/backups
expect 1 "any(.events[]; .type == \"datastore.renamed\" and .datastore == \"$first\")" events

step "neither user of a disk can take a snapshot of it"
on 1 hv create lender -d new -m 16 --disk 1M:thin --register
on 1 hv set web --attach-disk /run/ds/lender/lender.vmdk
refused 1 'lender.vmdk: it is in use by VM web' snapshot create lender
refused 1 'lender.vmdk: it is in use by VM lender' snapshot create web
on 1 hv backup job add lent vault --vms lender --schedule manual
refused 1 'in use by VM web' backup run lent
on 1 hv backup job remove lent
on 1 test ! -e /run/ds/lender/lender-000001.vmdk

step "a removal that one host cannot follow is taken back"
on 3 sh -c 'cd /vmfs/volumes/old_1; setsid sleep 600 </dev/null >/dev/null 2>&1 & echo $! >/run/holder'
refused 1 'host host3: .*the cluster keeps the datastore' cluster datastore remove old
for n in 1 2 3; do names_are $n '["ds", "new", "old"]'; done
# shellcheck disable=SC2016
on 3 sh -c 'kill $(cat /run/holder)'
await on 1 hv cluster datastore remove old
for n in 1 2 3; do names_are $n '["ds", "new"]'; done

step "VMs that outlast a forced removal wait for their own volume"
on 1 hv stop --hard db
await on 1 hv cluster datastore remove --force ds
refused 1 "see 'hv datastore list'" cluster datastore remove ds
on 1 hv delete --yes lender
on 1 test -e /run/ds/lender/lender-flat.vmdk
on 1 hv cluster datastore add old "$LAB/second.img" -o rw,shared
[ "$(member_of 2 old mountpoint)" = /vmfs/volumes/old_1 ] || fail "another volume is at the path of the VMs"
on 1 hv cluster datastore add back "$LAB/first.img" -o rw,shared
await shows 2 '.state == "off"' status db
record=$LAB/host1/uses/files/$(field 1 web .uid).json
[ -e "$record" ] || fail "host1 has no record of what web uses"
on 2 hv unregister web
await test ! -e "$record"

step "a datastore that only one host can write to is refused"
vmfs format --size 300M "$LAB/solo.img"
refused 3 'for this host alone' cluster datastore add solo "$LAB/solo.img" -o exclusive
shows 1 'all(.datastores[]; .name != "solo")' datastore list

step "a host stays connected if Corosync refuses a reload at first"
cp /usr/sbin/corosync-cfgtool "$LAB/cfgtool"
install /dev/stdin "$LAB/reluctant" <<END
#!/bin/sh
! mkdir "$LAB/refused" && "$LAB/cfgtool" "\$@" && touch "$LAB/reloaded"
END
on 2 mount --bind "$LAB/reluctant" /usr/sbin/corosync-cfgtool
on 3 hv cluster leave
await test -e "$LAB/reloaded"
await grep 'host.disconnected host3' "$LAB/host1.log"
await shows 1 '.quorum and ([.hosts[].state] == ["online", "online"])' cluster status
! grep cfgtool "$LAB/host2.log" || fail "host2 has restarted Corosync"

step "the adoption of a volume reaches all hosts, also one that joins later"
if ! sample=$("$SRC/tests/lib/unpack-testdata" vmfs6-esx.img); then
	echo "no ESXi sample volume, so this step is omitted"
	exit 0
fi
cp --sparse=always "$sample" "$LAB/esx.img"
truncate -s 2G "$LAB/esx.img"
vmfs adopt "$LAB/esx.img"
vmfs grow --partition "$LAB/esx.img"
esxi_visits "$LAB/esx.img" $((1023 * 4096))
await on 1 hv cluster datastore add esx "$LAB/esx.img"
await shows 2 'any(.resources[]; .name == "esx" and .state == "degraded")' host resources
on 1 hv datastore adopt esx
[ "$(member_of 2 esx writable)" = true ] || fail "host2 cannot write to the adopted datastore"
on 1 hv cluster token | on 3 hv cluster join - --address 192.0.2.3
await shows 3 'any(.datastores[]; .name == "esx" and .writable)' datastore list
await shows 3 'all(.resources[]; .state == "ok")' host resources
