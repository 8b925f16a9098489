#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full
# Counts the commands of a host with 100 idle disks.  A slow machine only lowers the rates.
# shellcheck source=tests/system/fuse-lib.sh
. "$(dirname "$0")/../system/fuse-lib.sh"
# shellcheck source=tests/system/san-lib.sh
. "$SRC/tests/system/san-lib.sh"
# shellcheck source=tests/array/array-lib.sh
. "$SRC/tests/array/array-lib.sh"
need_fuse
need jq
VDISK=$PWD/tools/vdisk
export LUNETTE_CONTROL_DIR=$T/ctl-a
A=$T/mnt-a B=$T/mnt-b

commands() { array state | jq '[.counts.a | to_entries[] | select(.key | endswith("_good")).value] | add'; }
bytes() { "$VMFS" stats --prometheus "$A" | awk '/^[a-z_]*device_bytes_total/ { n += $NF } END { printf "%d", n }'; }

# is_quiet COMMAND...: whether host a sends at most 10 commands and 256 KiB a second, from the command on.
is_quiet()
{
	local start=${EPOCHREALTIME/./} sent moved ms

	sent=$(commands)
	moved=$(bytes)
	"$@" >"$T/out" || fail "$*"
	sleep 4
	sent=$(($(commands) - sent))
	moved=$(($(bytes) - moved))
	ms=$(((${EPOCHREALTIME/./} - start) / 1000))
	echo "$*: $sent commands and $moved bytes in $ms ms"
	((moved > 0 && sent * 1000 <= 10 * ms && moved * 1000 <= 262144 * ms))
}

look_around() { stat "$B"/vm{1..5}/* && mkdir "$B/new"; }

for setup in "5 lio=1" "6 lio=0"; do
	rm -f "$IMG"
	truncate -s 8G "$IMG"
	"$VMFS" format --version "${setup% *}" "$IMG"
	start_array "$IMG" "${setup#* }"
	host_mount a "$(array_url a)" rw
	mkdir "$A"/vm{1..100}
	"$VDISK" create --format thin "$A/vm1/d.vmdk" 1M
	for n in {2..100}; do
		cp "$A"/vm1/* "$A/vm$n"
	done
	host_mount b "$(array_url b)" rw
	files=()
	for n in {1..100}; do
		"$VMFS" export --vhost-user "$T/socket$n" "$A" "/vm$n/d.vmdk" >"$T/out"
		exec {fd}<>"$A/vm$n/open"
		files+=("$fd")
	done
	# After a join, a host reads the heartbeat region once: at the next df, or else within 10 seconds.
	df "$A"
	array_await is_quiet true
	is_quiet look_around || fail "another host's commands make the idle host poll"

	# The files are still held, and can grow.
	status 1 truncate -s 0 "$B/vm100/open"
	grep -q busy "$T/err"
	echo grown >&"$fd"
	[ "$(cat "$B/vm100/open")" = grown ]

	# With FUA, a commit needs no flush.
	array reset_counts
	for n in {1..20}; do
		touch "$A/vm1"
		sync "$A/vm1"
	done
	array_is '.counts.a | .write >= 20 and .flush < 5'

	for n in {1..100}; do
		"$VMFS" unexport "$A" "$T/socket$n"
	done
	for fd in "${files[@]}"; do
		exec {fd}>&-
	done
	array_await rm -r "$B/vm99"
	host_unmount b
	host_unmount a
	status 0 "$FSCK" -n "$IMG"
	kill "$ARRAY"
done
