#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# The first process of the guest of numa.sh.  CPU N is the only one in its node N.
[ $$ = 1 ] || { echo "this runs only in the guest of numa.sh"; exit 2; }
set -eEuo pipefail
export PATH=/build/tools:/usr/sbin:/usr/bin LC_ALL=C.UTF-8
trap 'echo "FAILED: line $LINENO: $BASH_COMMAND"; hv console --log $VM; tail -n 30 /run/lunette/vm/*/*.log' ERR
trap 'sleep 1; echo b >/proc/sysrq-trigger' EXIT
VM=/tmp/vm/vm.vmx
# shellcheck source=tests/guest/host-lib.sh
. /host-lib.sh

equal() { [ "$1" = "$2" ] || { echo "\"$1\" is not \"$2\""; false; }; }

start()
{
	hv start $VM
	PID=$(hv status --json $VM | jq .pid)
}

# reports TEXT: the guest prints this line.
reports()
{
	local end=$((SECONDS + 120))

	until hv console --log $VM | grep -aF "nodes:$1."; do
		[ $SECONDS -lt $end ]
		sleep 2
	done
}

# The host's CPUs for each virtual one.
vcpus()
{
	local n comm

	for n in 0 1; do
		comm=$(grep -l "^CPU $n/" /proc/"$PID"/task/*/comm)
		sed -n 's/^Cpus_allowed_list:\t//p' "${comm%comm}status"
	done | xargs
}

# resides BACKEND NODE: at least the 8 MiB that the guest has written are on that node, and nothing is on the other.
resides()
{
	local line

	line=$(grep "qemu_back_mem.*$1" "/proc/$PID/numa_maps")
	echo "$line"
	[[ $line != *" N$((1 - $2))="* && $line =~ \ N$2=([0-9]+) ]] && [ "${BASH_REMATCH[1]}" -ge 2048 ]
}

is_bound()
{
	equal "$(vcpus)" '0 1'
	resides node0 0
	resides node1 1
}

boot
hv create vm --dir /tmp -m 64 --cpus 2 -i /numa.img --disk-bus ide
hv set $VM numa.vcpu.min=2 mem.hotadd=TRUE

step "a wide guest sees two nodes, which are on those of the host"
start
reports ' c0 c1 m0A m1A'
is_bound

step "an affinity overrides that until it is removed"
hv set $VM sched.cpu.affinity=1
equal "$(vcpus)" '1 1'
hv set $VM sched.cpu.affinity=
is_bound

step "added memory goes to the nodes in turn, and all is bound again after a resume"
for mb in 192 320; do hv set $VM --memory $mb; done
hv suspend $VM
start
printf x | hv console $VM >/dev/null
reports ' c0 c1 m0B m1B'
is_bound
for node in 0 1; do grep "prefer.*:$node .*qemu_back_mem.*ram$node" "/proc/$PID/numa_maps"; done
hv stop --hard $VM
echo "all steps passed"
