#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci
# Array behaviour: high LUN numbers, missing and slow flushes, login redirects, CHAP secrets.
# shellcheck source=tests/system/fuse-lib.sh
. "$(dirname "$0")/../fuse-lib.sh"
# shellcheck source=tests/system/san-lib.sh
. "$(dirname "$0")/../san-lib.sh"
need jq
need_fuse

truncate -s 1500M "$T/44.img" "$T/300.img" "$T/2.img"
# shellcheck disable=SC2119  # the LUNs are added below
start_tgt
for n in 2 44 300; do
	tgt --op new --mode logicalunit --tid 1 --lun $n -b "$T/$n.img"
done
luns() { "$VMFS" san discover --own --json "127.0.0.1:$PORT" | jq -c '.targets[0].luns'; }

# 300 and 556 both equal 44 modulo 256.
equal "$(luns)" "[0,2,44,300]" "LUNs"
empty=$(fingerprint "$T/44.img")
status 0 "$MKFS" -L high "$URL/300"
status 1 "$MKFS" "$URL/556"
equal "$("$VMFS" info --json "$T/300.img" | jq -r .label)" high "label of LUN 300"
equal "$(fingerprint "$T/44.img")" "$empty" "LUN 44"

start_proxy
touch "$T/reject-91" "$T/slow-35"
status 0 "$VMFS" mkdir "$PROXY_URL/300" /slow-flush
[ ! -e "$T/slow-35" ] || fail "SYNCHRONIZE CACHE(10) was not used"
touch "$T/slow-8a"
status 0 "$MKFS" "$PROXY_URL/44?timeout=30"
[ ! -e "$T/slow-8a" ] || fail "no write was delayed"
! grep "abort\|logging in again" "$T/proxy.log" "$T/err" || fail "a slow command was aborted"
status 1 "$VMFS" info "$URL/44?timeout=0"
status 1 "$VMFS" info "$URL/44?other=1"
# Without any flush command, only a LUN that has no write cache is writable.
touch "$T/reject-35"
status 1 "$MKFS" --force "$PROXY_URL/44"
tgt --op update --mode logicalunit --tid 1 --lun 44 \
	--params mode_page=8:0:18:0x10:0:0xff:0xff:0:0:0xff:0xff:0xff:0xff:0x80:0x14:0:0:0:0:0:0
status 0 "$MKFS" --force "$PROXY_URL/44"

tgt --op new --mode portal --param "portal=127.0.0.2:$PORT"
backend=("$PORT" "$TGT_ID" "$URL")
# shellcheck disable=SC2119  # this target only redirects
start_tgt
for setting in Address=127.0.0.2 "Port=${backend[0]}" Reason=Temporary; do
	tgt --op update --mode target --tid 1 -n "Redirect${setting%=*}" -v "${setting#*=}"
done
status 0 "$VMFS" stat "$URL/300" /slow-flush
equal "$(luns)" "[0,2,44,300]" "LUNs behind a redirect"
tgt --op new --mode portal --param "portal=127.0.0.2:$PORT"
tgt --op update --mode target --tid 1 -n RedirectPort -v "$PORT"
status 1 "$VMFS" info "$URL/300"
grep -q "too many redirects" "$T/err" || fail "$(cat "$T/err")"
TGT_ID=${backend[1]} URL=${backend[2]}

tgt --op new --mode account --user host --password Hidden/secret@1
tgt --op bind --mode account --tid 1 --user host
WITH_SECRET=iscsi://host%Hidden/secret%401@${URL#iscsi://}
USER_ONLY=iscsi://host@${URL#iscsi://}
{
	"$MKFS" --force "$WITH_SECRET/44"
	"$FSCK" -n "$WITH_SECRET/44"
	"$VMFS" info "$WITH_SECRET/bad" || true
	mount_options=exclusive,fence=file
	host_mount a "$WITH_SECRET/44" "$mount_options"
	until grep -q "is mounted" "$T/log-a"; do sleep 0.05; done
	"$VMFS" grow --control-dir "$T/ctl-a" "$T/mnt-a" --extent "$WITH_SECRET/2"
	host_unmount a
	host_mount a "$WITH_SECRET/44" "device=$WITH_SECRET/2,$mount_options"
	until grep -q "is mounted" "$T/log-a"; do sleep 0.05; done
	cat "/proc/$(host_pid a)/cmdline" /proc/mounts "$T/log-a"
	host_unmount a
} > >(tee "$T/visible") 2>&1
until grep -aq "is mounted" "$T/visible"; do sleep 0.05; done
! grep -a Hidden "$T/visible" || fail "the secret is visible"

LUNETTE_SECRETS_DIR=$T status 1 "$VMFS" info "$USER_ONLY/300"
install -m 644 <(echo Hidden/secret@1) "$T/chap.host"
LUNETTE_SECRETS_DIR=$T status 1 "$VMFS" info "$USER_ONLY/300"
grep -q "chmod 600" "$T/err" || fail "$(cat "$T/err")"
chmod 600 "$T/chap.host"
LUNETTE_SECRETS_DIR=$T status 0 "$VMFS" info "$USER_ONLY/300"
CREDENTIALS_DIRECTORY=$T status 0 "$FSCK" -n "$USER_ONLY/300"
