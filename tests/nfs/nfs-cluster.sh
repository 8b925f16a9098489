#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full, long
# A cluster with only a NAS follows doc/nfs.md to a failover.  A running guest then moves to a SAN and back.
# shellcheck source=tests/system/cluster/tutorial-lib.sh
. "$(dirname "$0")/../system/cluster/tutorial-lib.sh"
# shellcheck source=tests/nfs/cluster-lib.sh
. "$SRC/tests/nfs/cluster-lib.sh"
lab_require tgtd
NAS=/vmfs/volumes/nas

prepare_host()
{
	name_initiator "$1"
	on "$1" sh -c 'mkdir -p /vmfs && mount -t tmpfs vmfs /vmfs && mkdir /vmfs/volumes'
}

has_alarm() { shows "$1" "any(.alarms[]; .type == \"$2\")" alarm list; }

lab_nas 2G
SHARE=$(nfs_url vm) IMAGE=$LAB/halt.img
export SHARE IMAGE
printf '\xf4\xeb\xfd%507s\x55\xaa' '' >"$IMAGE"
truncate -s 1M "$IMAGE"
for n in 1 2 3; do power_on $n; done

MANUAL=nfs follow Run
lab_settle
runs_on 2 web
check_host 1 | jq -e 'any(.checks[]; .status == "ok" and (.topic | test("^nfs:")))'

step "failover"
power_off 2
died=$EPOCHREALTIME
await shows 3 '.state == "on" and .host != "host2"' status web
awk -v died="$died" -v now="$EPOCHREALTIME" 'BEGIN { printf "the VM runs again after %.1f s\n", now - died }'
power_on 2
lab_settle
on 1 hv stop --hard web
on 1 hv delete -y web

step "a running guest moves to the SAN and back"
iscsi_datastore
on 1 hv cluster network add 'VM Network' --bridge br0
guest_disks
on 1 hv create web -d nas --memory 128 --adapter pvscsi --system-image "$PWD/guest/guest.img" --add-nic 'VM Network' \
	--nic-model virtio --register
on 1 vdisk convert --as thin "$LAB/data.img" $NAS/web/data.vmdk
on 1 hv set web --attach-disk $NAS/web/data.vmdk --bus virtio
on 1 hv set web --add-disk 256M --bus scsi
on 1 hv start web --host host1
guest_runs 1
for datastore in ds2 nas; do
	on 1 hv move web $datastore
	guest_runs 1
done
empty=$(field 1 web '.drives[] | select(.path | test("_1")).path')
empty=/srv/vm${empty#"$NAS"}
[ "$(allocated_kib "${empty%.vmdk}-flat.vmdk")" -lt 1024 ] || fail "the thin disk has become thick"
on 1 hv migrate web host3
guest_runs 1

step "the server restarts after an outage"
nfs_kill
await shows 3 'any(.datastores[]; .name == "nas" and .state == "unavailable")' datastore list
await has_alarm 3 datastore-lost
nfs_start 2G
guest_runs 1
lab_settle

step "a share is added, adopted, renamed and removed on all hosts"
on 1 hv cluster datastore add second "$NFS_ADDRESS:/srv/vm2"
expect 3 'any(.datastores[]; .name == "second" and .needs_adoption)' datastore list
on 2 hv datastore adopt second
on 3 hv datastore rename second other
for n in 1 2 3; do expect $n 'any(.datastores[]; .name == "other" and .writable)' datastore list; done
on 1 hv cluster datastore remove other
expect 2 'all(.datastores[]; .name != "other")' datastore list
check_owners vm2
