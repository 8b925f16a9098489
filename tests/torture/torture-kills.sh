#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci
# An interrupted operation is completed or undone before the next one.  LUNETTE_SLOW=1 tries every combination.
# With arguments, it runs once: "directory", "datastore" or "running", and options of kills/main.py.
# shellcheck source=tests/system/vm-lib.sh
. "$(dirname "$0")/../system/vm-lib.sh"
command -v nbdkit qemu-io >/dev/null || skip "no nbdkit or qemu-io"

export ASAN_OPTIONS=${ASAN_OPTIONS:-}:verify_asan_link_order=0
"${CC:-cc}" -D_GNU_SOURCE -shared -fPIC -o "$T/kill_at.so" "$SRC/tests/torture/kills/kill_at.c"
"$MKFS" --size 2G "$IMG" >/dev/null
mount_volume -o rw

# trials PLACE OPTION...
trials()
{
	local root=$MNT options=("${@:2}")
	[ "$1" != directory ] || root=$T
	[ "$1" != running ] || options+=(--running)
	python3 "$SRC/tests/torture/kills/main.py" "$T" "$root/home" "$root/away" "$T/kill_at.so" \
		"$PWD/tools/nbdkit-lunette-chain-plugin.so" --seed "${LUNETTE_SEED:-1}" "${options[@]}"
}

if [ $# != 0 ]; then
	trials "$@"
elif [ -n "${LUNETTE_SLOW:-}" ]; then
	for place in directory datastore running; do
		trials $place
	done
else
	trials directory --first delete-middle revert-branch move-repeated clone-linked --sample 12
	trials directory --first move-disk move-disk-back move-without-disk --sample 3
	trials running --first move --sample 1
fi
