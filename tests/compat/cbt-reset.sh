#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci
# CBT files and backups that a reset by an earlier release may have spoiled (see make-cbt-reset).
# shellcheck source=tests/system/fuse-lib.sh
. "$(dirname "$0")/../system/fuse-lib.sh"
PATH=$PWD/tools:$PATH
export LUNETTE_CONTROL_DIR=$T/ctl LUNETTE_STATE_DIR=$T/state
cd "$T"
tar -xf "$SRC/tests/compat/cbt-reset.tar.gz"

# backs_up VM FULL READS
backs_up()
{
	vmfs backup run --json "$1/$1.vmx" "$1/backups" >result 2>warnings
	equal "$(jq -c '[.full, .read_bytes > 0]' result)" "[$2,$3]" "backup of $1"
	rm -rf restored
	vmfs backup restore "$1/backups" "$(jq .id result)" restored 2>>warnings
	cmp "restored/$1-flat.vmdk" "$1/$1-flat.vmdk"
}

vdisk changes healthy/healthy.vmdk "$(cat healthy/change-id)"
backs_up healthy false true
[ ! -s warnings ] || fail "a healthy set causes a warning: $(cat warnings)"
backs_up healthy false false

hv snapshot delete-all unmerged/unmerged.vmx
backs_up unmerged true true
backs_up unmerged false false

status 1 vdisk changes spoiled/spoiled.vmdk "$(cat spoiled/change-id)"
backs_up spoiled true true
grep "backups 2 to 4 .* may lack data" warnings
backs_up spoiled false false
[ ! -s warnings ] || fail "the warning is repeated: $(cat warnings)"
status 1 vdisk changes spoiled/spoiled.vmdk "$(cat spoiled/change-id)"
vmfs backup verify spoiled/backups 2>&1 | grep "backup 4 .* may lack data"
vmfs backup restore spoiled/backups 3 old 2>&1 | grep "backup 3 .* may lack data"
