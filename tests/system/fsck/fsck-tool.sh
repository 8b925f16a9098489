#!/bin/sh
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: quick
# vmfs-fsck as a program: exit statuses, what goes where, options of fsck(8)'s callers.
# shellcheck source=tests/system/fsck-lib.sh
. "$(dirname "$0")/../fsck-lib.sh"
mkimg=$here/tests/interop/mkimg

"$mkimg" good.img 286261248 good > /dev/null || fail "mkimg"
cp --sparse=always good.img before.img
status 0 "$fsck" good.img
grep -q '^good.img: clean, 0 files' out || fail "summary: $(cat out)"
[ ! -s err ] || fail "standard error: $(cat err)"
status 0 "$fsck" -n good.img
status 0 "$fsck" -a -C0 -T good.img
grep -q 'does not repair' err || fail "-a says nothing"
status 0 "$fsck" -f -y good.img
status 0 "$fsck" -v good.img
grep -q 'file blocks *13 of 256' out || fail "-v: $(cat out)"
ln -s "$fsck" fsck.vmfs
status 0 ./fsck.vmfs good.img

# one lost block: FB 100's bit in .fbb.sf's first cluster (block 6, header at 0x10000), and its counter
printf '\000' | dd of=good.img bs=1 seek=$((0x1100000 + 0x610000 + 0x210 + 12)) conv=notrunc 2> /dev/null
status 4 "$fsck" good.img
grep -q '^warning: LOST: 8 FB (96 to 103' out || fail "LOST: $(cat out)"
grep -q '^error: CLUSTER_FREE: ' out || fail "CLUSTER_FREE: $(cat out)"
grep -q 'PROBLEMS LEFT' out || fail "summary: $(cat out)"
status 4 "$fsck" --max-problems 1 good.img
[ "$(wc -l < out)" -eq 3 ] && grep -q '1 more' out || fail "--max-problems: $(cat out)"
status 4 "$fsck" --json good.img
if command -v jq > /dev/null; then
	[ "$(jq -r '.schema, .clean, .exit_status, .by_code.LOST, .usage.file_blocks.total' out |
		tr '\n' ' ')" = "1 false 4 1 256 " ] || fail "--json: $(cat out)"
fi
status 4 "$fsck" --progress=json good.img
grep -q '^{"what":' err || fail "--progress=json: $(cat err)"

head -c 4000000 /dev/zero > zero.img
status 8 "$fsck" zero.img
[ ! -s out ] && grep -q 'no VMFS volume' err || fail "no volume: $(cat out err)"
status 8 "$fsck" --json zero.img
grep -q '"failure": .*no VMFS volume' out || fail "--json failure: $(cat out)"
status 8 "$fsck" nonexistent.img
status 12 sh -c "head -c 30000000 before.img > short.img; exec '$fsck' short.img"
grep -q "^error: LVM_MISSING: " out && grep -q "(check incomplete)" out || fail "short: $(cat out)"
status 16 "$fsck"
status 16 "$fsck" --bad
status 16 "$fsck" --explain NONE
status 16 "$fsck" --max-problems x good.img
status 0 "$fsck" --explain LOST
grep -q '^## LOST' out || fail "--explain: $(cat out)"
status 0 "$fsck" --help
status 0 "$fsck" -V
grep -q '^vmfs-fsck (' out || fail "-V: $(cat out)"

# nothing was written
printf '\377' | dd of=good.img bs=1 seek=$((0x1100000 + 0x610000 + 0x210 + 12)) conv=notrunc 2> /dev/null
cmp good.img before.img || fail "the image has changed"
exit 0
