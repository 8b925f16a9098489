# SPDX-License-Identifier: LGPL-2.1-or-later
# shellcheck shell=bash
# Sourced, as root, in the build directory.  Runs the hosts host1, host2, ... in namespaces of their own, with the
# datastore "ds" at /run/ds.  Number 0 is the switch.  It has no route out, and three networks:
# mgmt 192.0.2.0/24, san 198.51.100.0/24 and guests 203.0.113.0/24.  Everything ends with the calling shell.
set -eEuo pipefail
SRC=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
PATH=$PWD/tools:$PATH:/usr/sbin:/sbin
mkdir -p tmp
LAB=$(mktemp -d "$PWD/tmp/cluster.XXXXXX")
# shellcheck source=tests/lib/helpers.sh
. "$SRC/tests/lib/helpers.sh"
AWAIT_LOG=$LAB/await
LAB_DEVICE=$LAB/lun.img
LAB_MOUNT=rw,shared
LAB_PRELOAD=''
declare -a LAB_INIT=() LAB_JOB=() LAB_OPTIONS=()

# Runs when all hosts are off.  Callers may replace it.
lab_ended() { :; }

lab_cleanup()
{
	local rc=$? n

	set +e
	trap - ERR
	for n in "${!LAB_INIT[@]}"; do
		[ "$rc" = 0 ] || on "$n" sh -c "tail -n 12 '$LAB/host$n.log' /run/lunette/vm/*/*.log" 2>/dev/null
		power_off "$n"
	done
	lab_ended
	rm -rf "$LAB"
	exit "$rc"
}
trap lab_cleanup EXIT
trap 'exit 1' INT TERM
trap 'echo "FAILED: ${BASH_SOURCE[0]}: line $LINENO: $BASH_COMMAND" >&2' ERR

fail()
{
	echo "FAILED: $*" >&2
	exit 1
}

lab_require()
{
	local program

	[ "$(id -u)" = 0 ] && [ -w /dev/fuse ] || { echo "this needs root and /dev/fuse" >&2; exit 77; }
	for program in corosync jq qemu-system-x86_64 "$@"; do
		command -v "$program" >/dev/null || { echo "this needs $program" >&2; exit 77; }
	done
}

# on N COMMAND...
on()
{
	LUNETTE_CONTROL_DIR=/run/lunette LUNETTE_STATE_DIR=$LAB/host$1 \
		nsenter -t "${LAB_INIT[$1]}" -n -m -u -p -i --wdns=/run/empty "${@:2}"
}

# shows N JQ-CONDITION HV-ARGUMENT...
shows()
{
	on "$1" hv "${@:3}" --json | jq -e "$2" >/dev/null
}

# SIGUSR1 replaces the first process with the script /run/init.
lab_spawn()
{
	rm -f "$LAB/init"
	# shellcheck disable=SC2016
	setpriv --pdeathsig KILL unshare -n -m -u -p -i --fork --kill-child bash -ec '
		read -r pid _ </proc/self/stat
		mount -t proc proc /proc
		# A private copy of a mount would keep its daemon running after another test unmounts it.
		findmnt -rn -t fuse.vmfs -o TARGET | xargs -r umount -cil || true
		mount -t tmpfs run /run
		mount -t tmpfs shm /dev/shm
		# The hosts must not log in to the targets of the real one.
		for nodes in /{etc,var/lib}/iscsi/nodes; do [ ! -d $nodes ] || mount -t tmpfs nodes $nodes; done
		mkdir /run/empty /run/lock
		hostname "host$1"
		ip link set lo up
		trap "exec bash -e /run/init" USR1
		echo "$pid" >"$2"
		while :; do sleep 3600 & wait || true; done' - "$1" "$LAB/init" </dev/null >>"$LAB/host$1.log" 2>&1 &
	LAB_JOB[$1]=$!
	await test -s "$LAB/init"
	LAB_INIT[$1]=$(<"$LAB/init")
}

power_off()
{
	local n

	for n; do kill -KILL "${LAB_INIT[$n]}"; done
	for n; do
		wait "${LAB_JOB[$n]}" 2>/dev/null || true
		unset "LAB_INIT[$n]"
	done
}

# Runs before the daemon of a host starts.  Callers may replace it.
prepare_host() { :; }

# Runs when the daemon of a host answers.  Callers may replace it.
hostd_started() { :; }

network_up()
{
	on "$1" ip -batch - <<-END
		address add 192.0.2.$1/24 dev mgmt
		address add 198.51.100.$1/24 dev san
		link set mgmt up
		link set san up
		link add br0 up type bridge
		link set guests up master br0
	END
}

# As ifdown does.
network_down()
{
	local net

	on "$1" ip link delete br0
	for net in mgmt san guests; do
		on "$1" ip address flush $net
		on "$1" ip link set $net down
	done
}

# lab_add_nic N NETWORK
lab_add_nic()
{
	on 0 ip link del "$2$1" 2>/dev/null || true
	nsenter -t "${LAB_INIT[0]}" -n ip link add "$2$1" up master "$2" type veth \
		peer name "$2" netns "${LAB_INIT[$1]}" address "02:00:00:00:00:0$1"
}

# Returns before the datastore is mounted.
power_on()
{
	local net

	lab_spawn "$1"
	for net in mgmt san guests; do lab_add_nic "$1" $net; done
	network_up "$1"
	prepare_host "$1"
	start_hostd "$1"
}

start_hostd()
{
	on "$1" env LD_PRELOAD="$LAB_PRELOAD" setsid -f \
		sh -c 'echo $$ >/run/hostd.pid; exec lunette-hostd --foreground "$@"' \
		- "${LAB_OPTIONS[@]}" \
		</dev/null >>"$LAB/host$1.log" 2>&1
	await on "$1" hv host status
	hostd_started "$1"
}

# unplug N NETWORK, plug N NETWORK
unplug() { on 0 ip link set "$2$1" nomaster; }
plug() { on 0 ip link set "$2$1" master "$2"; }

lab_switch()
{
	local net

	lab_spawn 0
	for net in mgmt san guests; do on 0 ip link add $net address 02:00:00:00:00:fe up type bridge; done
	on 0 ip address add 203.0.113.254/24 dev guests
}

# lab_hosts COUNT: hosts with the datastore and the network, not yet in a cluster.
lab_hosts()
{
	local n

	[ -n "${LAB_INIT[0]:-}" ] || lab_switch
	[ "$LAB_DEVICE" != "$LAB/lun.img" ] || vmfs format --size 8G -L ds "$LAB_DEVICE" >"$LAB/format.log" 2>&1
	for n in $(seq "$1"); do
		power_on "$n"
		on "$n" hv datastore add ds "$LAB_DEVICE" --mountpoint /run/ds -o "$LAB_MOUNT"
		on "$n" hv network add 'VM Network' --bridge br0
	done
}

# Waits until the hosts that are on see each other, the cluster's datastore and a coordinator.
lab_settle()
{
	local n

	for n in "${!LAB_INIT[@]}"; do
		[ "$n" = 0 ] || await shows "$n" ".quorum and any(.hosts[]; .coordinator) and
			([.hosts[].datastores[]? + \"/.lunette-cluster\" == .directory | select(.)] | length) ==
			$((${#LAB_INIT[@]} - 1))" cluster status
	done
}

# lab_cluster COUNT
lab_cluster()
{
	lab_hosts "$1"
	lab_join "$1"
}

# lab_join COUNT: forms a cluster of hosts that have the datastore.
lab_join()
{
	local n

	on 1 hv cluster create ds --address 192.0.2.1 >/dev/null
	for n in $(seq 2 "$1"); do
		on 1 hv cluster token | on "$n" hv cluster join - --address "192.0.2.$n" >/dev/null
	done
	lab_settle
}

# Powers all hosts off, recovers their journals, and checks the image.
lab_check()
{
	power_off "${!LAB_INIT[@]}"
	lab_spawn 1
	on 1 sh -c 'mkdir /run/ds /run/lunette'
	await on 1 vmfs-fuse -o exclusive "$LAB_DEVICE" /run/ds
	on 1 vmfs-fuse -u /run/ds
	vmfs-fsck -n "$LAB_DEVICE" >"$LAB/fsck.log" || fail "vmfs-fsck: $(cat "$LAB/fsck.log")"
}

# ---- a guest that checks its disk and memory, and reports each write over one TCP connection ----

guest_disks()
{
	"$SRC/scripts/build-guest-image" "$PWD/guest"
	${CC:-cc} -O2 -static -pthread -D_GNU_SOURCE -I"$SRC" -o "$LAB/program" "$SRC/tests/system/cluster/guest.c"
	printf 'LUNETTE-PROGRAM %s' "$(stat -c %s "$LAB/program")" >"$LAB/data.img"
	dd if="$LAB/program" of="$LAB/data.img" bs=4096 seek=1 status=none
	truncate -s 64M "$LAB/data.img"
	: >"$LAB/steps"
	on 0 setsid -f python3 "$SRC/tests/system/cluster/observer.py" </dev/null >>"$LAB/steps" 2>&1
}

# guest_create BUS: the VM "web", with its data disk on BUS.
guest_create()
{
	guest_disks
	on 1 hv create web -d ds --memory 128 --adapter pvscsi --system-image "$PWD/guest/guest.img" \
		--register >/dev/null
	on 1 vdisk convert --as thin "$LAB/data.img" /run/ds/web/data.vmdk >/dev/null
	on 1 hv set web --attach-disk /run/ds/web/data.vmdk --bus "$1" >/dev/null
	on 1 hv set web --add-nic 'VM Network' --nic-model virtio >/dev/null
}

guest_passed()
{
	grep -qv '^[0-9 ]*$' "$LAB/steps" || [ "$(grep -c "^$1 " "$LAB/steps")" -ge "$2" ]
}

# guest_runs BOOT [STEPS]: the guest makes progress, and has booted BOOT times.
guest_runs()
{
	await guest_passed "$1" $(($(grep -c "^$1 " "$LAB/steps" || true) + ${2:-20}))
	! grep -v '^[0-9 ]*$' "$LAB/steps" || fail "the guest's reports are wrong"
}
