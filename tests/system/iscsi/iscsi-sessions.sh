#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci, long
# iSCSI sessions that are cut, stopped and fenced, on two targets at once.
# shellcheck source=tests/system/fuse-lib.sh
. "$(dirname "$0")/../fuse-lib.sh"
# shellcheck source=tests/system/san-lib.sh
. "$(dirname "$0")/../san-lib.sh"
TEST=$PWD/tests/system/iscsi/bio_iscsi
[ -x "$TEST" ] || skip "no $TEST"
truncate -s 8M "$T/tgt.img" "$T"/istgt{0..3}.img
PORTS=2 start_istgt "$T"/istgt{0..3}.img
LUNETTE_ISCSI_PID=$ISTGT LUNETTE_ISCSI_PORT=$PORT LUNETTE_ISCSI_PORT2=$PORT2 LUNETTE_ISCSI_IQN=$IQN:disk LUNETTE_ISCSI_LUN=0 \
	"$TEST" >"$T/over-istgt" 2>&1 &
over_istgt=$!
export LATE_WRITE=$T/late
mkdir "$LATE_WRITE"
TGT_PRELOAD=$PWD/tests/system/late_write.so start_tgt "$T/tgt.img"
LUNETTE_LATE_WRITE=$LATE_WRITE LUNETTE_ISCSI_PID=$TGT LUNETTE_ISCSI_PORT=$PORT LUNETTE_ISCSI_IQN=$IQN:tgt LUNETTE_ISCSI_LUN=1 \
	"$TEST" || fail "over tgt"
wait "$over_istgt" || { cat "$T/over-istgt"; fail "over istgt"; }
