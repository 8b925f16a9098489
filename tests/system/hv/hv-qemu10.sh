#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full
# VMs run on QEMU 10, and one that the system's QEMU suspended resumes on it.
QEMU10=$("$(dirname "$0")/../../../scripts/fetch-qemu10") || exit
GUESTS=small
# shellcheck source=tests/system/vm-lib.sh
. "$(dirname "$0")/../vm-lib.sh"

counter_image "$T/counter.img"
hv create vm --dir "$T" -i "$T/counter.img" -m 32 --register
hv start vm
await console_shows vm A
hv suspend vm

# The unprivileged user of a VM must be able to reach the copy.
chmod 755 "$RUN"
cp -a "$QEMU10" "$RUN/qemu10"
PATH=$RUN/qemu10/bin:$PATH
qemu-system-x86_64 --version | grep 'version 10\.'
hv start vm
[[ $(readlink "/proc/$(field vm .pid)/exe") = "$RUN"/qemu10/* ]] || fail "another QEMU runs"
counts vm B
hv stop --hard vm
for test in hv-run hv-hardware hv-lifecycle; do
	"$SRC/tests/system/hv/$test.sh"
done
