#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci
# One damaged metadata sector in a volume, a delta disk or a backup: see damage.py.
SPARSE=1
. "${srcdir:-.}/tests/system/fuse-lib.sh"
command -v python3 >/dev/null || skip "no python3"
command -v qemu-img >/dev/null || skip "no qemu-img"
mount=
! can_mount || mount=--mount
python3 "$SRC/tests/system/cli/damage.py" $mount "$PWD" "$T" || exit 1
