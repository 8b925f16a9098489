#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full
# Plain QEMU migrates a guest between two mounts with qemu_locks, and either side is killed at the switchover.
# shellcheck source=tests/system/peers/lib.sh
. "$(dirname "$0")/lib.sh"

qemu-system-x86_64 --version
if [ -n "${LUNETTE_SLOW:-}" ]; then
	python3 "$PEERS/migrate.py" "$T" 50 "${LUNETTE_KILLS:-24}"
else
	python3 "$PEERS/migrate.py" "$T" 2 "${LUNETTE_KILLS:-4}"
fi
status 0 "$FSCK" -n "$IMG"
