#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci
# The volume's process is killed and started again, many times, while a client reads and writes an exported
# file: no request is lost or answered twice, and nothing that is read is stale.  LUNETTE_KILLS: how often.
# shellcheck source=tests/system/fuse-lib.sh
. "$(dirname "$0")/../fuse-lib.sh"
need_fuse
command -v jq >/dev/null || skip "no jq"
KILLS=${LUNETTE_KILLS:-6}
SOCK=$T/disk.sock
LOAD=$PWD/bench/vhost-load

answered()
{
	"$VMFS" exports --json "$IMG" | jq '[.exports[].requests] | add'
}

# Until the process has answered some more.
some_more()
{
	local from i

	from=$(answered)
	for ((i = 0; i < 500; i++)); do
		[ "$(answered)" -lt $((from + 200)) ] || return 0
		kill -0 "$PID" 2>/dev/null || { cat "$T/load"; fail "the client has ended"; }
	done
	"$VMFS" exports "$IMG"
	fail "nothing goes on"
}

for version in 5 6; do
	for mode in "" "-o shared"; do
		rm -f "$IMG"
		"$MKFS" --version "$version" --size 2G "$IMG" >/dev/null 2>&1
		# shellcheck disable=SC2086
		mount_volume $mode
		truncate -s 256M "$MNT/disk"
		"$VMFS" export "$IMG" /disk --vhost-user "$SOCK" --queues 2
		"$LOAD" --verify --reconnect --rw mix --queues 2 --depth 24 --block 8192 --seconds 100000 \
			--seed "$RANDOM" "$SOCK" >"$T/load" 2>&1 &
		PID=$!
		for ((k = 0; k < (KILLS + 3) / 4; k++)); do
			some_more
			pid=$(server_pid)
			kill_daemon "$pid"
			umount -l "$MNT" 2>/dev/null || true
			# shellcheck disable=SC2086
			mount_volume $mode
			"$VMFS" export "$IMG" /disk --vhost-user "$SOCK" --queues 2
		done
		some_more
		kill -TERM "$PID"
		rc=0
		wait "$PID" || rc=$?
		[ "$rc" = 0 ] || { cat "$T/load"; "$VMFS" exports "$IMG"; fail "the client ended with $rc"; }
		echo "VMFS-$version$mode, $k kills: $(jq -c '{requests, connects, max_ms}' "$T/load")"
		equal "$(jq .connects "$T/load")" $((k + 1)) "connections"
		"$FUSE" -u "$MNT"
		"$FSCK" -n "$IMG" >"$T/fsck.log" || { cat "$T/fsck.log"; fail "vmfs-fsck"; }
	done
done
echo "all as expected"
