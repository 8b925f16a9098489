#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci, long
# Limits are refused by name (S4), and two alarms see what other hosts cause.
# shellcheck source=tests/system/cluster/lib.sh
. "$(dirname "$0")/../system/cluster/lib.sh"
SITE_DATASTORES=1 SITE_GIB=400 SITE_VMS=1 SITE_RUNNING=0
# shellcheck source=tests/site/site-lib.sh
. "$SRC/tests/site/site-lib.sh"

prepare_host() { site_prepare_host "$1"; }
lab_ended() { site_ended; }
has_alarm() { shows 1 "any(.alarms[]; .type == \"$1\") == $2" alarm list; }

# outside N COMMAND...: on a host that only mounts the datastore.
outside() { on 0 env LUNETTE_CONTROL_DIR="/run/control$1" "${@:2}"; }

mount_outside()
{
	on 0 mkdir -p "/run/mount$1"
	name_initiator 0
	outside "$1" vmfs-fuse -o "shared,pidfile=/run/pid$1" "$(site_url "$1" ds)" "/run/mount$1"
}

ulimit -Sn 1024
site_up 2
# shellcheck disable=SC2016
on 1 sh -c 'cat /proc/$(cat /run/hostd.pid)/limits' | awk '/open files/ { exit $4 != $5 }'

step "an array without room for another key"
site_control ds fail code=05/55/04 host=host11 ops=pr_out
! mount_outside 11 2>"$LAB/out" || fail "the mount succeeded"
grep 'limit of reservation keys' "$LAB/out" || fail "$(cat "$LAB/out")"
site_control ds heal

step "eight hosts have a base disk"
tiny_vm base idle
for n in 1 2; do on 1 hv clone base "clone$n" --linked --register >/dev/null; done
on 1 hv start clone1 --host host1
for n in $(seq 11 17); do
	mount_outside "$n"
	outside "$n" vmfs export --read-only --vhost-user "/run/socket$n" "/run/mount$n" /base/base-flat.vmdk
done
refused 1 'base-flat.vmdk is open on 8 other hosts' start clone2 --host host2
refused 1 'base-flat.vmdk is open on 8 other hosts' migrate clone1 host2 --check
! on 2 vmfs export --read-only --vhost-user /run/socket /run/ds /base/base-flat.vmdk 2>"$LAB/out" || fail "a ninth host"
grep 'limit of VMFS' "$LAB/out" || fail "$(cat "$LAB/out")"
expect 2 '.host == "host1"' start clone2
for n in $(seq 12 17); do outside "$n" vmfs-fuse -u "/run/mount$n"; done
on 1 hv migrate clone1 host2

step "a host without a daemon fills the datastore"
has_alarm datastore-space false
outside 11 fallocate -l 30G /run/mount11/filler
await has_alarm datastore-space true

step "its recovery keeps failing"
site_control ds fail code=05/24/00 ops=pr_out
on 0 pkill -KILL -F /run/pid11
await has_alarm recovery-failed true
site_control ds heal
await has_alarm recovery-failed false
site_check
