#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full
# A target that stands still for longer than a command lives: the mount waits, and nothing has failed.
# shellcheck source=tests/system/fuse-lib.sh
. "$(dirname "$0")/../fuse-lib.sh"
# shellcheck source=tests/system/san-lib.sh
. "$(dirname "$0")/../san-lib.sh"
[ "$(id -u)" = 0 ] && [ -w /dev/fuse ] || skip "needs root and /dev/fuse"
need fio

truncate -s 1500M "$T/a.img"
start_istgt "$T/a.img"
"$MKFS" "$URL/0" >/dev/null
mkdir -p "$T/mnt"
"$FUSE" -f -o "pidfile=$T/pid,shared,beat_ms=300,lease_ms=3000,allow_volatile_pr" "$URL/0" "$MNT" >"$T/log" 2>&1 &
SERVER=$!
until mountpoint -q "$MNT"; do
	kill -0 "$SERVER" 2>/dev/null || fail "no mount: $(cat "$T/log")"
	sleep 0.05
done
noise 3000000 >"$T/f"
cp "$T/f" "$MNT/before"
sync "$MNT/before"
# Many small requests at once take another path through the daemon.
head -c 8M /dev/zero >"$MNT/queued"
fio --name=queued --filename="$MNT/queued" --size=8M --rw=randwrite --bs=4k --direct=1 --ioengine=libaio --iodepth=32 \
	--verify=crc32c --verify_backlog=64 --verify_state_save=0 --time_based --runtime=20 >"$T/fio.log" &
QUEUED=$!
sleep 2
stop_process "$ISTGT"
(cp "$T/f" "$MNT/data" && sync "$MNT/data") &
DATA=$!
(for i in $(seq 20); do echo "$i" >"$MNT/x$i" || exit 1; done; sync "$MNT/x20") &
NAMES=$!
(cmp -s "$T/f" "$MNT/before") &
READ=$!
sleep 14
kill -CONT "$ISTGT"
for job in "$DATA" "$NAMES" "$READ" "$QUEUED"; do
	wait "$job" || fail "something failed while the target stood still: $(cat "$T/log" "$T/fio.log")"
done
same "$T/f" "$MNT/data"
equal "$(cat "$MNT/x20")" 20 "contents"
grep -q "nothing is written any more" "$T/log" && fail "$(cat "$T/log")"
"$FUSE" -u "$MNT"
wait "$SERVER" || fail "unmounting: $(cat "$T/log")"
[ -z "${SHOWLOG:-}" ] || cat "$T/log"
status 0 "$FSCK" "$URL/0"
