# SPDX-License-Identifier: LGPL-2.1-or-later
# shellcheck shell=bash
# Sourced after vm-lib.sh.  An iSCSI target on 127.0.0.1, which ends with the test.
command -v tgtd >/dev/null || skip "no tgtd"
IQN=iqn.2026-01.org.lunette.test:array
# shellcheck disable=SC2034
URL=iscsi://127.0.0.1/$IQN
export TGT_IPC_SOCKET=$RUN/tgt

tgt()
{
	tgtadm --lld iscsi "$@"
}

# start_target IMAGE...
start_target()
{
	local n=0 image

	setpriv --pdeathsig KILL tgtd -f --iscsi portal=127.0.0.1:3260 >"$T/tgt.log" 2>&1 &
	await tgt --op new --mode target --tid 1 -T $IQN 2>/dev/null
	for image; do tgt --op new --mode logicalunit --tid 1 --lun $((++n)) -b "$image"; done
	tgt --op bind --mode target --tid 1 -I ALL
}
