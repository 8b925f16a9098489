# SPDX-License-Identifier: LGPL-2.1-or-later
# shellcheck shell=bash
# Measures the memory that is allocated for a guest.  Sourced after lib.sh, with two hosts and one running VM.

# watch_memory HV-ARGUMENT...: runs the command.  Sets PEAK to the most MiB that one QEMU's guest had meanwhile, and
# AFTER to what it has a second later.
watch_memory()
{
	local figures

	figures=$(python3 "$SRC/tests/system/cluster/watch_memory.py" "${LAB_INIT[@]}" < <(
		on 1 hv "$@" >/dev/null && sleep 1 && echo ok
	)) || fail "hv $* failed"
	# shellcheck disable=SC2034  # for the caller
	read -r PEAK AFTER <<<"$figures"
}

# use_qemu DIRECTORY: VMs that start from now on run on the QEMU of scripts/fetch-qemu10.
PATH=/run/qemu/bin:$PATH
use_qemu()
{
	on 1 mount --mkdir --bind "$1" /run/qemu
	on 2 mount --mkdir --bind "$1" /run/qemu
}
