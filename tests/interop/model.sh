#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci
# What thousands of random operations leave behind, held against every rule of the format by
# reader.py, which shares no code with us.
# shellcheck source=tests/system/fuse-lib.sh
. "$(dirname "$0")/../system/fuse-lib.sh"
command -v python3 >/dev/null || skip "no python3"

for version in 5 6; do
	for seed in ${LUNETTE_MODEL_SEEDS:-500 501 502}; do
		rm -f "$IMG"
		# No crashes: they leave stale locks, which are right, but which the reader does not want.
		./tests/model/vmfs-model --version "$version" --seed "$seed" --ops 2000 --size $((2 << 30)) \
			--no-crash --no-shrink --save "$IMG"
		if ! python3 "$SRC/tests/interop/reader.py" check "$IMG" >"$T/out"; then
			echo "FAIL: VMFS-$version, seed $seed: $(head -5 "$T/out")"
			exit 1
		fi
		echo "VMFS-$version, seed $seed: $(cat "$T/out")"
	done
done
