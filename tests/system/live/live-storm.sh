#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci
# Several clients at once change the disks of machines, by seeds: live_storm.py has what they do and what must come of it.
# LUNETTE_SEEDS: how many (default 4), LUNETTE_SEED: the first one; LUNETTE_OPS: what each client does (default 25).
# shellcheck source=tests/system/fuse-lib.sh
. "$(dirname "$0")/../fuse-lib.sh"
need_fuse
first=${LUNETTE_SEED:-1}
for version in 5 6; do
	rm -f "$IMG"
	"$MKFS" --version "$version" --size 2G "$IMG" >/dev/null 2>&1
	mount_volume
	for ((seed = first + version - 5; seed < first + ${LUNETTE_SEEDS:-4}; seed += 2)); do
		"$SRC/tests/system/live/live_storm.py" "$MNT" "$(ls "$T"/ctl/*.sock)" "$T" "$seed" "${LUNETTE_OPS:-25}" ||
			fail "VMFS-$version: LUNETTE_SEED=$seed LUNETTE_SEEDS=1"
	done
	"$FUSE" -u "$MNT"
	"$FSCK" -n "$IMG" >"$T/fsck.log" || { cat "$T/fsck.log"; fail "vmfs-fsck"; }
done
echo "all as expected"
