#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# usage: lab.sh HOSTS   (as root, in the build directory)
# A cluster with the image datastore "ds" and the iSCSI datastore "ds2".  Runs each line of the standard input as a
# shell command, and answers with the lab's directory and each host's number and init process.
# With LUNETTE_TORTURE_SITE=1, the cluster is the reference site.
# With LUNETTE_TORTURE_STORAGE=nfs, both are shares.  "ds" then has the network "nas", which no fault cuts.
# shellcheck source=tests/system/cluster/lib.sh
. "$(dirname "$0")/../../system/cluster/lib.sh"
# shellcheck source=tests/nfs/cluster-lib.sh
. "$SRC/tests/nfs/cluster-lib.sh"
exec {answers}>&1 1>&2

lab_require tgtd openssl curl restic rclone
echo "admin:admin:$(openssl passwd -6 secret)" >"$LAB/users"
LAB_OPTIONS=(--users "$LAB/users")
mkdir "$LAB/converter"
ln -s /bin/false "$LAB/converter/virt-v2v-in-place"
PATH=$LAB/converter:$PATH
ON_SITE=${LUNETTE_TORTURE_SITE:-} STORAGE=${LUNETTE_TORTURE_STORAGE:-}
if [ "$ON_SITE" ]; then
	export SITE_RESTARTS=100
	# shellcheck source=tests/site/site-lib.sh
	. "$SRC/tests/site/site-lib.sh"
fi

prepare_host()
{
	mkdir -p "$LAB/local$1"
	on "$1" mount --bind --mkdir "$LAB/local$1" /run/local
	set_memory "$1" "$HOST_MEMORY_MB" "$HOST_MEMORY_MB"
	if [ "$ON_SITE" ]; then site_prepare_host "$1"; else name_initiator "$1"; fi
	[ "$STORAGE" = nfs ] || return 0
	lab_add_nic "$1" nas
	on "$1" sh -c "ip address add 198.18.0.$1/24 dev nas && ip link set nas up"
}

# Under systemd, the host's services weigh as much as all its VMs.  Here Linux gives each session an equal share, so a
# daemon that has just become the coordinator of 500 VMs would have no CPU time left for queries.
hostd_started()
{
	[ "$ON_SITE" ] || return 0
	# shellcheck disable=SC2016
	on "$1" sh -c 'echo -10 >"/proc/$(cat /run/hostd.pid)/autogroup"'
}

nfs_cluster()
{
	local n

	lab_nas 2G
	on 0 ip link add nas address 02:00:00:00:00:fe up type bridge
	on 0 ip address add 198.18.0.254/24 dev nas
	on 0 ip address add 198.51.100.254/24 dev san
	adopt_export vm
	adopt_export vm2
	LAB_DEVICE=nfs://198.18.0.254/srv/vm LAB_MOUNT=rw
	lab_cluster "$HOSTS"
	for n in $(seq "$HOSTS"); do
		on "$n" hv datastore add ds2 "$(nfs_url vm2)" --mountpoint /run/ds2 >/dev/null
	done
}

HOSTS=$1
# The system disks are small enough to fill, and outlast a power loss.
lab_ended() { umount -l "$LAB"/host*/; [ -z "$ON_SITE" ] || site_ended; }
for n in $(seq "$HOSTS"); do
	mkdir "$LAB/host$n"
	mount -t tmpfs -o size=$((ON_SITE ? 96 : 32))M,mode=755 system "$LAB/host$n"
done
if [ "$ON_SITE" ]; then
	site_up "$HOSTS"
elif [ "$STORAGE" = nfs ]; then
	nfs_cluster
else
	lab_cluster "$HOSTS"
	iscsi_datastore
fi
on 0 setsid -f rclone --config /dev/null serve restic --append-only --addr 198.51.100.254:8000 "$LAB/remote" \
	</dev/null >"$LAB/rclone.log" 2>&1
"$SRC/tests/lib/quick-repository" "$LAB/remote" >"$LAB/password"
await on 1 hv backup offsite add vault rest:http://198.51.100.254:8000/ --password-file "$LAB/password" --timeout 20
on 1 hv backup job add offsite "$LAB/jobs" --vms 'vm-*' --schedule manual --keep 1
vmfs format --size 2G -L spare "$LAB/spare.img" >/dev/null
stepping_image "$LAB/guest.img"

settle_datastores()
{
	local n

	for n in $(seq "$HOSTS"); do
		await shows "$n" 'all(.datastores[]; .state == "online")' datastore list
	done
	lab_settle
}

# save_logs DIRECTORY
save_logs()
{
	local n

	mkdir -p "$1"
	cp "$LAB"/host?.log "$1"
	for n in "${!LAB_INIT[@]}"; do
		on "$n" sh -c 'ps -eLo pid,stat,wchan:20,args; tail -v -n 50 /run/lunette/vm/*/supervisor.log*' \
			>"$1/vms$n.log" 2>&1 || true
	done
}

# The hosts shut down in order, so they restore the owners of their files.
check_shares()
{
	local n

	for n in $(seq "$HOSTS"); do shut_down "$n"; done
	check_owners vm
	check_owners vm2
}

check_datastores()
{
	[ "$STORAGE" != nfs ] || { check_shares; return; }
	lab_check
	await on 1 vmfs-fuse -o exclusive "$LAB/lun2.img" /run/ds
	on 1 vmfs-fuse -u /run/ds
	vmfs-fsck -n "$LAB/lun2.img"
}

lab_serve "$answers"
