#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci
# dbench: the file traffic of office clients.  LUNETTE_STOCK_SECONDS: for how long each (default 3).
# shellcheck source=tests/system/fuse-lib.sh
. "$(dirname "$0")/../fuse-lib.sh"
need_fuse
command -v dbench >/dev/null || skip "no dbench"
LOAD=/usr/share/dbench/client.txt
[ -r "$LOAD" ] || skip "no $LOAD"

# Every client has some hundred files at a time.
"$MKFS" --size 32G "$IMG" >/dev/null
mount_volume
for clients in 1 6; do
	dbench -t "${LUNETTE_STOCK_SECONDS:-3}" -c "$LOAD" -D "$MNT" --stat-check "$clients" >"$T/log" 2>&1 ||
		{ tail -n 30 "$T/log"; fail "dbench with $clients clients"; }
	# its semaphore's number is 0, which it takes for an error, if it's the first since the machine started
	! grep -v '^failed to create barrier semaphore' "$T/log" | grep >/dev/null -iE 'fail|error|unexpected' || { cat "$T/log"; fail "dbench complains"; }
	tail -n 1 "$T/log"
done
"$FUSE" -u "$MNT"
"$PWD/tools/vmfs-fsck" -n "$IMG" || fail "fsck"
