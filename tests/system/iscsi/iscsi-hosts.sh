#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci
# What an administrator sees when a LUN's target stops answering: at once, with the reason, by the mount point;
# and that it heals.
# shellcheck source=tests/system/fuse-lib.sh
. "$(dirname "$0")/../fuse-lib.sh"
# shellcheck source=tests/system/san-lib.sh
. "$(dirname "$0")/../san-lib.sh"
need jq
need_fuse

state()
{
	"$VMFS" stats --json "$MNT" | jq -r '.metrics.host_state.values[] | select(.value == 1) | .labels.state'
}

truncate -s 1500M "$T/a.img"
start_istgt "$T/a.img"
"$VMFS" format -L san "$URL/0" >/dev/null
"$FUSE" -f -o "shared,beat_ms=200,lease_ms=4000,allow_volatile_pr,pidfile=$T/pid" "$URL/0" "$MNT" 2>"$T/log" &
until [ -s "$T/pid" ]; do
	kill -0 $! || { cat "$T/log"; fail "no mount"; }
done
pid=$(server_pid)
"$VMFS" hosts --json "$MNT" >"$T/out"
equal "$(jq -c '.hosts[0] | [.state, .lunette.fence_mode, (.lunette.key | startswith("0x5646"))]' "$T/out")" \
	'["self","pr",true]' "fenced by reservations"

stop_process "$ISTGT"
until [ "$(state)" = suspended ]; do :; done
"$VMFS" hosts "$MNT" >"$T/out" 2>"$T/err"
grep -q '^this host (slot .*) is suspended for .*: the device does not answer$' "$T/out" || fail "hosts: $(cat "$T/out" "$T/err")"
equal "$("$VMFS" hosts --json "$MNT" | jq -c '[.cut_off, .self.state, .hosts[0].journal]')" \
	'[true,"suspended","not read"]' "hosts"
"$VMFS" info "$MNT" | grep >/dev/null '^heartbeat slot .*, this host is suspended: the device does not answer' || fail "info"
"$VMFS" heartbeats "$MNT" | grep >/dev/null 'this process, suspended for' || fail "heartbeats"
grep -q 'suspended: no heartbeat has landed for [0-9]* ms.*the device does not answer' "$T/log" || fail "log: $(cat "$T/log")"
kill -CONT "$ISTGT"
until [ "$(state)" = ok ]; do :; done
echo healed >"$MNT/x"
equal "$(cat "$MNT/x")" healed "after that"
[ "$("$VMFS" stats --json "$MNT" | jq '.metrics.suspends_total.value')" -ge 1 ] || fail "suspensions"
"$FUSE" -u "$MNT"
tail --pid="$pid" -f /dev/null
status 0 "$FSCK" "$T/a.img"
kill -KILL "$ISTGT"
