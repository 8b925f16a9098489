#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci
# Guest memory is eligible for huge pages, and a VM continues with or without them.
GUESTS=small
# shellcheck source=tests/system/vm-lib.sh
. "$(dirname "$0")/../vm-lib.sh"
grep -qsF '[never]' /sys/kernel/mm/transparent_hugepage/shmem_enabled || skip "shmem_enabled is not Debian's default"

# eligible_mib PID: its shared memory that may get huge pages.  Whether it has them depends on the host's free memory.
eligible_mib()
{
	awk '$1 ~ /-/ { shared = $2 == "rw-s" && $1 ~ /[02468ace]00000-/ } $1 == "Size:" { kib = $2 }
		$1 == "THPeligible:" && $2 && shared { sum += kib } END { print int(sum / 1024) }' "/proc/$1/smaps"
}

counter_image "$T/counter.img"
hv create vm --dir "$T" -i "$T/counter.img" -m 32 --register
hv set vm mem.hotadd=TRUE
hv start vm
await console_shows vm A
equal "$(eligible_mib "$(field vm .pid)")" 32
hv set vm --balloon 24
equal "$(eligible_mib "$(field vm .pid)")" 0
hv set vm --balloon 0
hv set vm --memory 160
equal "$(eligible_mib "$(field vm .pid)")" 160
hv suspend vm

setpriv --bounding-set -sys_admin --inh-caps -sys_admin "$PWD/tools/hv" start vm 2>"$T/warnings"
grep 'without huge pages, because this process cannot mount a tmpfs' "$T/warnings"
equal "$(eligible_mib "$(field vm .pid)")" 0
counts vm B
hv suspend vm

hv start vm
equal "$(eligible_mib "$(field vm .pid)")" 160
counts vm C
hv stop --hard vm
