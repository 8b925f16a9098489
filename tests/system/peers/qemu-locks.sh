#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci
# The qemu_locks mount option, without QEMU.
# shellcheck source=tests/system/peers/lib.sh
. "$(dirname "$0")/lib.sh"

for other in ro exclusive writeback_cache; do
	status 2 "$FUSE" -o "qemu_locks,$other" "$IMG" "$MNT"
	grep -q "qemu_locks cannot be used with $other" "$T/err"
done
for seconds in soon '' 601; do
	status 2 "$FUSE" -o "qemu_locks=$seconds" "$IMG" "$MNT"
done
status 2 "$FUSE" -o yield_locks "$IMG" "$MNT"
python3 "$PEERS/locks.py" "$T"
status 0 "$FSCK" -n "$IMG"
