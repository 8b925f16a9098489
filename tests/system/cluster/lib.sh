# SPDX-License-Identifier: LGPL-2.1-or-later
# shellcheck shell=bash
# Sourced by the cluster tests and the cluster benchmark.
# shellcheck source=scripts/cluster-lab.sh
. "$(dirname "${BASH_SOURCE[0]}")/../../../scripts/cluster-lab.sh"
lab_require python3

step()
{
	echo "[$SECONDS s] $*"
}

# expect N JQ-CONDITION HV-ARGUMENT...
expect()
{
	on "$1" hv "${@:3}" --json >"$LAB/out" && jq -e "$2" "$LAB/out" >/dev/null ||
		fail "host$1: hv ${*:3}: expected $2 in: $(cat "$LAB/out")"
}

# refused N PATTERN HV-ARGUMENT...
refused()
{
	! on "$1" hv "${@:3}" >"$LAB/out" 2>&1 || fail "host$1: hv ${*:3} succeeded"
	grep -E -- "$2" "$LAB/out" || fail "host$1: hv ${*:3}: expected \"$2\" in: $(cat "$LAB/out")"
}

# hold_locks N FILE...: until release_locks.
hold_locks()
{
	on "$1" python3 -c 'import fcntl, os, sys, time
locks = [open(path, "w") for path in sys.argv[2:]]
for lock in locks:
    fcntl.flock(lock, fcntl.LOCK_EX)
    fcntl.lockf(lock, fcntl.LOCK_EX)
open(sys.argv[1], "w")
while os.path.exists(sys.argv[1]):
    time.sleep(0.2)' "$LAB/held" "${@:2}" &
	LOCK_HOLDER=$!
	await test -e "$LAB/held"
}

release_locks()
{
	rm "$LAB/held"
	wait "$LOCK_HOLDER"
}

# field N VM JQ-FILTER
field()
{
	on "$1" hv status --json "$2" | jq -r "$3"
}

# in_guest VM COMMAND: runs it through the guest agent.
in_guest()
{
	local pid

	pid=$(on 1 hv guest "$1" guest-exec \
		"$(jq -nc --arg c "$2" '{path: "/bin/bash", arg: ["-ec", $c], "capture-output": true}')")
	until on 1 hv guest "$1" guest-exec-status "$pid" >"$LAB/reply" || exit
		jq -e .exited "$LAB/reply" >/dev/null; do
		sleep 0.5
	done
	jq -j '."out-data", ."err-data" | . // "" | @base64d' "$LAB/reply"
	[ "$(jq .exitcode "$LAB/reply")" = 0 ]
}

# host_of N VM, coordinator N: a host's number, as host N sees it.
host_of() { field "$1" "$2" '.host[4:]'; }
coordinator() { on "$1" hv cluster status --json | jq -r '.hosts[] | select(.coordinator).name[4:]'; }

# runs_on N VM: according to that host's own supervisor.
runs_on()
{
	shows "$1" "any(.machines[]; .name == \"$2\" and .state == \"on\")" top
}

# tiny_vm NAME idle|busy [CREATE-OPTION...]: a boot sector.  The idle one powers off when it receives a byte on COM1.
tiny_vm()
{
	# 1: sti; hlt; mov dx,3fd; in; test al,1; jz 1; mov dx,604; mov ax,2000; out; jmp $
	local idle='\xfb\xf4\xba\xfd\x03\xec\xa8\x01\x74\xf6\xba\x04\x06\xb8\x00\x20\xef'

	[ "$2" = idle ] || idle=''
	printf '%b\xeb\xfe' "$idle" >"$LAB/boot.img"
	truncate -s 510 "$LAB/boot.img"
	printf '\x55\xaa' >>"$LAB/boot.img"
	truncate -s 1M "$LAB/boot.img"
	on 1 hv create "$1" -d ds --memory 16 --system-image "$LAB/boot.img" --register "${@:3}" >/dev/null
}

# silent_vm NAME MAC [NETWORK]: its guest only answers the probes of tests/lib/lan.py.
silent_vm()
{
	stepping_image "$LAB/silent.img"
	truncate -s 1M "$LAB/silent.img"
	on 1 hv create "$1" -d ds -m 16 -i "$LAB/silent.img" --disk-bus ide --add-nic "${3:-VM Network}" \
		--nic-model vlance --register >/dev/null
	on 1 hv set "$1" ethernet0.addressType=static "ethernet0.address=$2" ethernet0.allowGuestMACs=any >/dev/null
}

# lan ARGUMENT...: runs that program on the switch.
lan()
{
	nsenter -t "${LAB_INIT[0]}" -n python3 "$SRC/tests/lib/lan.py" "$@"
}

# hv_command N ARGUMENT...: prints a shell command that runs hv on that host.
hv_command()
{
	printf '%q ' env LUNETTE_CONTROL_DIR=/run/lunette "LUNETTE_STATE_DIR=$LAB/host$1" \
		nsenter -t "${LAB_INIT[$1]}" -n -m -u -p -i --wdns=/run/empty hv "${@:2}"
}

# set_memory N TOTAL-MB AVAILABLE-MB: what that host believes it has.
set_memory()
{
	printf 'MemTotal: %s kB\nMemAvailable: %s kB\n' $(($2 << 10)) $(($3 << 10)) >"$LAB/meminfo$1"
	on "$1" mount --bind "$LAB/meminfo$1" /proc/meminfo
}

# install_on N DIR: each host finds its programs in /run/bin, as it would in /usr.
install_on()
{
	on "$1" sh -c \
		"mkdir -p /run/bin && for p in '$2'/*; do [ -d \$p ] || cp -a --remove-destination \$p /run/bin; done"
}

# stop_hostd N [SIGNAL]
stop_hostd()
{
	# shellcheck disable=SC2016
	on "$1" sh -c 'kill -"$1" $(cat /run/hostd.pid)' - "${2:-TERM}"
	await on "$1" flock -n "$LAB/host$1/hostd.lock" true
}

# shut_down N: runs the stop commands of the systemd units in their order, and cuts the power.
shut_down()
{
	local script=(env PATH="$LAB/stopping:$PATH" SHUTDOWN_TIMEOUT="${SHUTDOWN_TIMEOUT:-10}"
		bash "$PWD/tools/systemd/lunette-shutdown")

	mkdir -p "$LAB/stopping"
	printf '#!/bin/sh\necho stopping\n' >"$LAB/stopping/systemctl"
	chmod +x "$LAB/stopping/systemctl"
	on "$1" "${script[@]}" --evacuate >>"$LAB/host$1.log" 2>&1 || true
	stop_hostd "$1"
	on "$1" "${script[@]}" >>"$LAB/host$1.log" 2>&1 || true
	power_off "$1"
}

# For prepare_host: gives the host an iSCSI name of its own.
name_initiator()
{
	[ -d /etc/iscsi ] || return 0
	on "$1" mount -t tmpfs iscsi /etc/iscsi
	on "$1" sh -c "echo InitiatorName=iqn.2026-01.org.lunette.test:host$1 >/etc/iscsi/initiatorname.iscsi"
}

# Adds "ds2" to the hosts that are on.  "unplug N san" cuts a host off it.  tgt has no persistent reservations.
iscsi_datastore()
{
	local n iqn=iqn.2026-01.org.lunette.test:ds2

	lab_require tgtd
	vmfs format --size 2G -L ds2 "$LAB/lun2.img" >>"$LAB/format.log" 2>&1
	on 0 ip address add 198.51.100.254/24 dev san
	on 0 setsid -f tgtd -f --iscsi portal=198.51.100.254:3260 </dev/null >"$LAB/tgt.log" 2>&1
	await on 0 tgtadm --op new --mode target --tid 1 -T $iqn
	on 0 tgtadm --op new --mode logicalunit --tid 1 --lun 1 -b "$LAB/lun2.img"
	on 0 tgtadm --op bind --mode target --tid 1 -I ALL
	for n in "${!LAB_INIT[@]}"; do
		[ "$n" = 0 ] || on "$n" hv datastore add ds2 "iscsi://198.51.100.254/$iqn/1" --mountpoint /run/ds2 \
			-o rw,shared,fence=time,force_time,lease_ms=16000 >/dev/null
	done
}

# lab_clock, before the hosts start: their daemons add the 64-bit number in $LAB/clock to the time.
lab_clock()
{
	${CC:-cc} -O2 -shared -fPIC -D_GNU_SOURCE -o "$LAB/clock.so" "$SRC/tests/lib/shifted_clock.c"
	truncate -s 8 "$LAB/clock"
	export LUNETTE_TEST_CLOCK=$LAB/clock
	LAB_PRELOAD=$LAB/clock.so
}

# lab_serve FD: runs the commands of tests/torture/cluster/lab.py, and answers on FD.
lab_serve()
{
	local command hosts n

	while read -r command; do
		eval "$command" </dev/null
		hosts=$(for n in "${!LAB_INIT[@]}"; do echo "$n=${LAB_INIT[n]}"; done)
		echo "$LAB ${hosts//$'\n'/ }" >&"$1"
	done
}
