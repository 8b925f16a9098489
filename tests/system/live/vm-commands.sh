#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci
# Bounds the reads of VM operations on a shared datastore, by path and through the host daemon.  Each operation must
# see what another host has changed just before it, or while it was queued.
# shellcheck source=tests/system/vm-lib.sh
. "$(dirname "$0")/../vm-lib.sh"
# shellcheck source=tests/system/san-lib.sh
. "$SRC/tests/system/san-lib.sh"
# shellcheck source=tests/array/array-lib.sh
. "$SRC/tests/array/array-lib.sh"
need jq
VMX=$MNT/vm/vm.vmx
OTHER=$T/mnt-b
MS_PER_IDLE_READ=20 # a host polls the locks that it has just used, and views expire

# reads_at_most LIMIT ARGUMENT...: runs hv.
reads_at_most()
{
	local begun=${EPOCHREALTIME//[^0-9]/} ms reads

	array reset_counts
	hv "${@:2}" >/dev/null
	reads=$(array state | jq '.counts.a.read // 0')
	ms=$(((${EPOCHREALTIME//[^0-9]/} - begun) / 1000))
	echo "$reads reads in $ms ms: ${*:2}"
	[ "$reads" -le $(($1 + ms / MS_PER_IDLE_READ)) ] || fail "more than $1 reads"
}

count_operations()
{
	reads_at_most 90 start "$1"
	reads_at_most 65 snapshot create "$1"
	reads_at_most 130 snapshot delete-all "$1"
	reads_at_most 40 stop --hard "$1"
	reads_at_most 50 set "$1" --memory 32
}

sees_changes()
{
	local mib

	for mib in 36 40; do
		sed "s/^memsize = .*/memsize = \"$mib\"/I" "$VMX" >"$T/new"
		hv status "$1" >/dev/null
		dd if="$T/new" of="$OTHER/vm/vm.vmx" conv=notrunc status=none
		has "$1" .memory_bytes $((mib << 20)) || fail "an overwritten .vmx is not seen"
	done
	mv "$OTHER/vm" "$OTHER/renamed"
	! hv set "$1" --memory 32 2>"$T/err" || fail "a renamed directory is not seen"
	mv "$OTHER/renamed" "$OTHER/vm"
	hv set "$1" --memory 32 >/dev/null
}

# A snapshot that was taken from an old .vmsd would replace the other host's.
snapshots_from_both_hosts()
{
	local other

	for _ in 1 2 3; do
		LUNETTE_CONTROL_DIR=$T/ctl-b hv snapshot create --wait "$OTHER/vm/vm.vmx"
	done >/dev/null &
	other=$!
	for _ in 1 2 3; do
		hv snapshot create --wait "$VMX"
	done >/dev/null
	wait $other
	grep -qx 'snapshot.numSnapshots = "6"' "${VMX%x}sd" || fail "a snapshot is lost"
}

"$MKFS" --version 6 --size 16G "$IMG" >/dev/null
start_array "$IMG"
host_mount b "$(array_url b)" rw
"$FUSE" -f -o rw,shared,unmap=off "$(array_url a)" "$MNT" &
await mountpoint -q "$MNT"
hv create vm --dir "$MNT" --disk 16M:thin --memory 32 >/dev/null
printf 'annotation = "%02000d"\n' 0 >>"$VMX" # too large to be resident, as most are
ls "$OTHER" >/dev/null                        # host a releases the root directory
count_operations "$VMX"
sees_changes "$VMX"
# shellcheck disable=SC2119
start_hostd
hv register "$VMX" >/dev/null
count_operations vm
sees_changes vm
snapshots_from_both_hosts
"$FUSE" -u "$MNT"
host_unmount b
status 0 "$FSCK" -n "$IMG"
