#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci, long
# Three hosts under array faults and host deaths (storage/).  No acknowledged write may be lost, no file may have two
# writers, no healthy host may fail, and fsck must find nothing.
# shellcheck disable=SC2034  # for fuse-lib.sh: a short path for sockets, and no waiting for a real disk
SPARSE=1
# shellcheck source=tests/system/fuse-lib.sh
. "$(dirname "$0")/../system/fuse-lib.sh"
need_fuse
first=${LUNETTE_SEED:-1}

seq "$first" $((first + ${LUNETTE_SEEDS:-1} - 1)) |
	xargs -P 6 -I{} python3 -B "$SRC/tests/torture/storage/main.py" "$T/{}" --seed {} \
		--faults "${LUNETTE_TORTURE_FAULTS:-13}" --kinds "${LUNETTE_TORTURE_KINDS:-}" \
		${LUNETTE_TORTURE_VERBOSE:+--verbose} "$@"
