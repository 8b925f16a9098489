#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci, long
# vmfs-qualify passes a correct array, fails one that lies, and writes only to a blank LUN.
# shellcheck source=tests/system/iscsi/qualify-lib.sh
. "$(dirname "$0")/qualify-lib.sh"

start_array "$IMG"
A=$(array_url a) B=$(array_url b)
status 2 "$QUALIFY" --hosts 1 "$A"

echo "a LUN with data is refused"
for mib in 0 7 9 17 23; do
	echo data | dd of="$IMG" bs=1M seek=$mib conv=notrunc status=none
	before=$(fingerprint "$IMG")
	status 3 "$QUALIFY" "${A/\/\//\/\/user%topsecret1234@}"
	! grep topsecret "$T/out" "$T/err" || fail "the secret is shown"
	status 3 "$QUALIFY" --clean "$A"
	equal "$(fingerprint "$IMG")" "$before"
	fallocate --punch-hole -l 24M "$IMG"
done

echo "a host that stays alone leaves nothing"
status 1 "$QUALIFY" --timeout 1 "$A"
grep -q 'of 2 hosts' "$T/err" || fail "$(cat "$T/err")"
is_blank "$A"

echo "a second run is refused, until the first is killed"
start_hosts 600 "$A" "$B"
status 3 "$QUALIFY" "$(array_url c)"
kill -KILL "${HOSTS[@]}"
wait "${HOSTS[@]}" || true

echo "a power cut that loses only unflushed writes"
start_hosts 4 "$A" "$B" "$(array_url c)"
array restart lose=1 seconds=1
verdict 0 passed
same "$T/report-0" "$T/report-2"
is_blank "$A"

echo "an array that lies"
kill "$ARRAY"
mkfifo "$T/ports"
PYTHONPATH=$SRC/tests/array python3 -B "$SRC/tests/system/iscsi/lying_target.py" "$IMG" >"$T/ports" &
read -r PORT PORT2 ARRAY_CONTROL <"$T/ports"
start_hosts 4 "$(array_url a)" "$(array_url b)"
array restart lose=1 forget_keys=1
verdict 1 "failed ats=failed zeroing=failed unmap=failed fencing=failed durability=failed keys=limited"
is_blank "$(array_url a)"
