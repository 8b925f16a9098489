#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full
# Guests as hosts: an array and two hosts with Debian's kernel, its initiator and multipath; see hosts.py.
# LUNETTE_GUEST: names of scenarios, or "all".
# shellcheck source=tests/system/fuse-lib.sh
. "$(dirname "$0")/../system/fuse-lib.sh"
for p in qemu-system-x86_64 python3 mkfs.ext4 jq; do
	command -v $p >/dev/null || skip "no $p"
done
for lib in asan tsan; do
	if ldd "$VMFS" | grep >/dev/null "lib$lib"; then
		skip "sanitizers' programs don't fit into the guests"
	fi
done
"$SRC/tests/guest/build-initrd" "$PWD/guest" "$PWD" || exit $?
# shellcheck disable=SC2086  # words
PYTHONDONTWRITEBYTECODE=1 python3 "$SRC/tests/guest/hosts.py" "$T" "$PWD/guest" ${LUNETTE_GUEST:-} ||
	fail "with guests as hosts"
