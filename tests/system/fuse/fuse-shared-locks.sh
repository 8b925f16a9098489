#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci
# Two hosts: flock, lock holders, signals, mappings, the descriptor limit.
# shellcheck source=tests/system/fuse-lib.sh
. "$(dirname "$0")/../fuse-lib.sh"
# shellcheck source=tests/system/san-lib.sh
. "$(dirname "$0")/../san-lib.sh"
need_fuse

A=$T/mnt-a B=$T/mnt-b
status 0 "$MKFS" --size 600M --version 5 "$IMG"
ulimit -Sn 256
host_mount a "$IMG" threads=2
until [ -s "$T/pid-a" ]; do sleep 0.05; done
read -r _ _ _ soft hard _ < <(grep "open files" "/proc/$(host_pid a)/limits")
equal "$soft" "$hard" "descriptor limit"

# A lock taken in single-host mode also excludes a host that joins later.
touch "$A/early"
exec 7<"$A/early"
flock 7
host_mount b "$IMG" stale_mmap 7<&-
status 1 flock -n "$B/early" true
exec 7<&-
flock "$B/early" true

python3 "$SRC/tests/system/fuse/shared_locks.py" "$T"

host_unmount b
host_unmount a
status 0 "$FSCK" -n "$IMG"
