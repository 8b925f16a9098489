#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci
# Random load over iSCSI on two targets at once, in all kinds of trouble; LUNETTE_SEED, LUNETTE_OPS.
# shellcheck source=tests/system/fuse-lib.sh
. "$(dirname "$0")/../fuse-lib.sh"
# shellcheck source=tests/system/san-lib.sh
. "$(dirname "$0")/../san-lib.sh"
TEST=$PWD/tests/system/iscsi/bio_iscsi_storm
[ -x "$TEST" ] || skip "no $TEST"
truncate -s 8M "$T/istgt.img" "$T/tgt.img"
PORTS=2 start_istgt "$T/istgt.img"
LUNETTE_ISCSI_PID=$ISTGT LUNETTE_ISCSI_PORT=$PORT LUNETTE_ISCSI_PORT2=$PORT2 LUNETTE_ISCSI_IQN=$IQN:disk \
	LUNETTE_ISCSI_LUN=0 "$TEST" >"$T/over-istgt" 2>&1 &
over_istgt=$!
start_tgt "$T/tgt.img"
LUNETTE_ISCSI_PID=$TGT LUNETTE_ISCSI_PORT=$PORT LUNETTE_ISCSI_IQN=$IQN:tgt LUNETTE_ISCSI_LUN=1 "$TEST" ||
	fail "over tgt"
wait "$over_istgt" || { cat "$T/over-istgt"; fail "over istgt"; }
cat "$T/over-istgt"
