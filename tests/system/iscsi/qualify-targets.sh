#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full
# The results of doc/shared-datastore.md for istgt and tgt, and runs that end early.
# shellcheck source=tests/system/iscsi/qualify-lib.sh
. "$(dirname "$0")/qualify-lib.sh"

echo "istgt is killed"
start_istgt "$IMG"
start_hosts 8 "$URL/0" "$URL/0"
kill -KILL "$ISTGT"
gone "$ISTGT"
restart_istgt
verdict 1 "failed unmap=limited fencing=failed keys=limited"
cmp -n 24M "$IMG" /dev/zero

echo "tgt loses its connections"
start_tgt "$IMG"
tgt --op update --mode logicalunit --tid 1 --lun 1 --params thin_provisioning=1
start_proxy
start_hosts 8 "$PROXY_URL/1" "$PROXY_URL/1"
touch "$T/cut"
sleep 3
rm "$T/cut"
verdict 0 "limited ats=limited fencing=limited keys=untested"
cmp -n 24M "$IMG" /dev/zero

start_array "$IMG"
A=$(array_url a) B=$(array_url b)
UNTESTED="durability=untested keys=untested identity=untested pause=untested"

echo "no fault"
start_hosts 1 "$A" "$B"
verdict 4 "incomplete fault=incomplete $UNTESTED"

echo "one host is interrupted"
start_hosts 600 "$A" "$B"
kill "${HOSTS[1]}"
verdict 4 "incomplete fault=untested $UNTESTED"
is_blank "$A"

echo "--clean"
start_hosts 600 "$A" "$B"
status 3 "$QUALIFY" --clean "$(array_url c)"
kill -KILL "${HOSTS[@]}"
wait "${HOSTS[@]}" || true
status 0 "$QUALIFY" --clean "$A"
is_blank "$A"

echo "one host returns much later than the other"
start_hosts 4 "$A" "$B"
array outage host=b seconds=20
verdict 0 "limited pause=limited"

echo "another LUN appears"
truncate -s 24M "$T/other.img"
start_hosts 600 "$A" "$B"
array remap path="$T/other.img"
verdict 1 "failed fault=untested ${UNTESTED/identity=untested/identity=failed}"
cmp -n 24M "$T/other.img" /dev/zero
