#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full
# Unused guest memory stays free while a VM is saved, resumed and migrated, on the system's QEMU and on QEMU 10.
QEMU10=$("$(dirname "$0")/../../../scripts/fetch-qemu10") || exit
# shellcheck source=tests/system/cluster/lib.sh
. "$(dirname "$0")/lib.sh"
# shellcheck source=tests/system/cluster/memory-lib.sh
. "$SRC/tests/system/cluster/memory-lib.sh"

# stays_small HV-ARGUMENT...
stays_small()
{
	watch_memory "$@"
	step "$*: from $before to $AFTER MiB, with a peak of $PEAK"
	[ "$AFTER" -lt $((before + 64)) ] && [ "$PEAK" -lt $((before + 384)) ] || fail "the guest has grown"
}

# transfers VM: of one that runs on host1.
transfers()
{
	watch_memory status "$1"
	before=$AFTER
	[ "$PEAK" -gt 0 ] || fail "the guest's memory was not found"
	stays_small snapshot create --memory "$1"
	stays_small suspend "$1"
	stays_small start "$1" --host host1
	stays_small migrate "$1" host2 --channels 1
	stays_small migrate "$1" host1 --channels 2
}

has_limit()
{
	local groups file

	groups=$(on 1 cat "/proc/$(field 1 limited .pid)/cgroup")
	file=/sys/fs/cgroup/memory$(sed -n 's/^[0-9]*:memory://p' <<<"$groups")/memory.limit_in_bytes
	[ -e "$file" ] || file=/sys/fs/cgroup$(sed -n 's/^0:://p' <<<"$groups")/memory.high
	[ "$(<"$file")" = $((322 << 20)) ]
}

lab_cluster 2
step "a VM with a memory limit"
tiny_vm limited idle
on 1 hv set limited --memory 1G sched.mem.max=64
on 1 hv start limited
await on 1 sh -c 'grep -E "^RssShmem:\s+[0-9]{4}" /proc/$(pgrep qemu-system)/status'
transfers limited
await has_limit
refused 1 'stays on its host' migrate limited host2 --bandwidth 64K --timeout 5
has_limit
stays_small status limited
on 1 hv stop --hard limited

step "a guest that keeps writing, and checks its memory and its vhost disk"
guest_create virtio
on 1 hv set web --memory 1G
on 1 hv start web
guest_runs 1
transfers web
guest_runs 1
use_qemu "$QEMU10"
on 1 hv suspend web
on 1 hv start web --host host1
transfers web
guest_runs 1 512
