#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci
# The CPU shares and limit of a running VM reach its cgroup, which ends with the VM.
# shellcheck source=tests/system/vm-lib.sh
. "$(dirname "$0")/../vm-lib.sh"

ROOT=/sys/fs/cgroup
if [ -w $ROOT/cpu/cpu.shares ]; then
	version=1
elif [ -w $ROOT/cgroup.subtree_control ] && grep -qw cpu $ROOT/cgroup.subtree_control; then
	version=2
else
	skip "no writable cgroup with the cpu controller"
fi
counter_image "$T/counter.img"
hv create vm --dir "$T" -i "$T/counter.img" -m 16 --register
hv start vm
hv set vm sched.cpu.shares=high sched.cpu.max=500
membership=/proc/$(field vm .pid)/cgroup
if [ $version = 1 ]; then
	group=$ROOT/cpu$(awk -F: '$2 ~ /^cpu(,|$)/ { print $3 }' "$membership")
	equal "$(<"$group/cpu.shares")" 2000
	quota=$(<"$group/cpu.cfs_quota_us")
else
	group=$ROOT$(sed -n 's/^0:://p' "$membership")
	# Under systemd, the weight is that of the scope above.
	equal "$(<"${group%/vm}/cpu.weight")" 200
	read -r quota _ <"$group/cpu.max"
fi
[ "$quota" -gt 0 ] || fail "no CPU quota"
hv stop --hard vm
await test ! -d "$group"
