#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci
# Hosts of release 0.2.0 are upgraded under a guest that makes first writes, and under one with 4 KiB sectors.
# shellcheck source=tests/system/cluster/lib.sh
. "$(dirname "$0")/lib.sh"

OLD=$("$SRC/scripts/build-release" 66986379)
NEW=$PWD/tools

prepare_host()
{
	install_on "$1" "$OLD"
	name_initiator "$1"
}

# upgrade N: as NEWS describes.  The supervisors stay old.
upgrade()
{
	local pid

	install_on "$1" "$NEW"
	stop_hostd "$1"
	start_hostd "$1"
	lab_settle
	for pid in $(on "$1" hv datastore list --json | jq '.datastores[].pid'); do
		on "$1" sh -c "kill -KILL $pid"
		await shows "$1" "all(.datastores[]; .state == \"online\" and .pid != $pid)" datastore list
	done
}

# has_sectors N DATASTORE VM SIZES: of the VM's second and third disk.
has_sectors()
{
	on "$1" vmfs exports --json "/run/$2" |
		jq -e "[.exports | sort_by(.path)[] | select(.path | test(\"/$3/.*_[12]\")).block] == $4"
}

add_lun_with_large_sectors()
{
	local port url=iscsi://198.51.100.254 iqn=iqn.2026-01.org.lunette.test:array n

	truncate -s 4G "$LAB/big.img"
	on 0 ip address add 198.51.100.254/24 dev san
	on 0 setsid -f python3 -B "$SRC/tests/array/target.py" --address 198.51.100.254 --block 4096 "$LAB/big.img" \
		</dev/null >"$LAB/ports" 2>"$LAB/array.log"
	await test -s "$LAB/ports"
	read -r port _ <"$LAB/ports"
	on 1 vmfs format --version 6 -L big "$url:$port/$iqn:host1/0" >>"$LAB/format.log"
	for n in 1 2; do
		on $n hv datastore add big "$url:$port/$iqn:host$n/0" --mountpoint /run/big -o rw,shared
	done
}

PATH=/run/bin:$OLD:$PATH
lab_cluster 2
add_lun_with_large_sectors
guest_create virtio
tiny_vm large idle --disk-bus ide
for _ in partitioned blank; do on 1 hv set large --bus virtio --add-disk 16M; done
on 1 sh -c "printf 'EFI PART' | dd of=/run/ds/large/large_1-flat.vmdk bs=4096 seek=1 conv=notrunc status=none"
on 1 hv move large big
on 1 hv start large --host host1
has_sectors 1 big large '[4096, 4096]'
on 1 hv start web --host host1
guest_runs 1

step "the daemons are replaced under the VMs"
on 1 hv snapshot create web --name old
upgrade 1
guest_runs 1
await has_sectors 1 big large '[4096, 4096]'
on 1 hv snapshot delete web old

step "migration to the old release and back"
on 1 hv migrate web host2
on 1 hv migrate large host2
on 1 hv migrate large host1
has_sectors 1 big large '[4096, 4096]'
refused 1 host2 folder add prod
refused 1 host2 cluster set --ha-default on
expect 1 'any(.tasks[]; .operation == "migrate")' task list
upgrade 2
await on 1 hv folder add prod
expect 2 '.ha_default | not' cluster status
await shows 2 'any(.tasks[]; .host == "host1" and .operation == "snapshot.create")' task list
await shows 2 '.state == "on"' status web
guest_runs 1
on 1 hv migrate web host1
guest_runs 1

step "a running guest keeps its sectors, and a partitioned disk keeps them permanently"
on 1 hv snapshot create large
on 1 hv move large ds
has_sectors 1 ds large '[4096, 4096]'
on 1 hv stop --hard large
on 1 hv clone large copy --register
on 1 hv set copy sched.virtio0:0.throughputCap=1000
on 1 hv start copy --host host1
has_sectors 1 ds copy '[4096, 512]'
on 1 grep -a logical_block_size=4096 "/proc/$(field 1 copy .pid)/cmdline" >/dev/null
PATH=${PATH#/run/bin:"$OLD":}
lab_check
