#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci
# A host that was cut off and fenced finds out, fails its I/O, and rejoins by remounting.
# shellcheck source=tests/system/fuse-lib.sh
. "$(dirname "$0")/../fuse-lib.sh"
# shellcheck source=tests/system/san-lib.sh
. "$(dirname "$0")/../san-lib.sh"
need jq
need_fuse

state() { "$VMFS" info --json --control-dir "$T/ctl-b" "$T/mnt-b" | jq -r .host_state; }

truncate -s 1500M "$IMG"
start_istgt "$IMG"
start_proxy
status 0 "$MKFS" "$URL/0"
# istgt rejects one INQUIRY page without sense data; that must not be retried until it times out.
status 0 "$VMFS" info "$PROXY_URL/0"
[ "$(grep -c "command 12" "$T/proxy.log")" -lt 100 ] || fail "INQUIRY is repeated without a limit"
OPTIONS=fence=pr,allow_volatile_pr,beat_ms=200,lease_ms=5000
host_mount a "$URL/0" $OPTIONS
# The timeout makes the pending heartbeat fail before the lease ends, so b is reading its slot.
host_mount b "$PROXY_URL/0?timeout=2" $OPTIONS
echo before >"$T/mnt-b/file"
sync "$T/mnt-b/file"

touch "$T/cut"
equal "$(cat "$T/mnt-a/file")" before "the file on the surviving host"
until grep -q "recovered in" "$T/log-a"; do sleep 0.1; done
rm "$T/cut"
status 1 timeout 120 mkdir "$T/mnt-b/late"
equal "$(state)" fenced "state"

host_unmount b
host_mount b "$PROXY_URL/0" $OPTIONS
echo after >"$T/mnt-b/file"
equal "$(cat "$T/mnt-a/file")" after "a write after rejoining"
equal "$(state)" ok "state after rejoining"
host_unmount a
host_unmount b
status 0 "$FSCK" -n "$URL/0"
