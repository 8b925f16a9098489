#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full
# The recovery of a host with several datastores, of which all or some are lost.
# shellcheck source=tests/system/admin/site-lib.sh
. "$(dirname "$0")/site-lib.sh"
RECOVER=(backup site recover nas --map-datastore 'ds=fast,data=slow')

attach() { hv datastore add "$1" "$T/$1.lun" --mountpoint "$T/mnt-$1" "${@:2}"; }
format() { "$MKFS" --size 2G -L "$1" "$T/$1.lun" >/dev/null; }
waits_for_settings() { hv task list --running | grep network.add >/dev/null; }
no_tasks() { hv task list --running --json | jq -e '.tasks == []' >/dev/null; }

new_host()
{
	reinstall
	hv backup target add nas "$T/nas" --local </dev/null
}

# has_disk VM INDEX DATASTORE IMAGE
has_disk()
{
	local path

	path=$(field "$1" ".drives[$2].path")
	[[ $path = "$T/mnt-$3"/* ]] || fail "$path is not on $3"
	same_disk "$path" "$T/$4"
}

misses_disk()
{
	! hv backup site recover nas "$@" >"$T/report" || fail "a VM without its disk counts as recovered"
	shows 'web +failed .*data.vmdk' cat "$T/report"
}

# Starts a recovery that waits after its plan, until descriptor 8 is closed.
start_held()
{
	exec 8<"$T/state"
	flock 8
	hv "${RECOVER[@]}" >"$T/held" 2>&1 8<&- &
	HELD=$!
	await waits_for_settings
}

start_api
for name in data images fast slow; do format $name; done
attach data
attach images -o ro
noise 2M >"$T/data.img"
mkdir "$T/mnt-data/web"
vdisk convert --as thin "$T/data.img" "$T/mnt-data/web/data.vmdk" >/dev/null
hv set web --attach-disk "$T/mnt-data/web/data.vmdk"
mkdir -p "$T/home/data"
(cd "$T/home" && hv create db --dir data -i "$T/data.img" -m 16 --register)
has_disk db 0 data data.img
hv backup job add nightly "$T/nas" --all --schedule manual --local
hv backup job take-over nightly
hv backup run nightly

echo "== the datastore of a second disk is lost"
new_host
hv datastore add ds "$IMG" --mountpoint "$MNT"
misses_disk --dir ds
same_disk "$(field db '.drives[0].path')" "$T/data.img"
misses_disk
attach data
expect "$(item VMs web present)" backup site recover nas

echo "== the datastore of the .vmx is lost"
new_host
attach data
echo newer | dd of="$T/mnt-data/web/data-flat.vmdk" conv=notrunc status=none
expect "$(item VMs web restored) and $(item VMs db restored)" backup site recover nas --map-datastore ds=data
has_disk web 1 data data.img
cmp -n 5 "$T/mnt-data/web/data-flat.vmdk" <<<newer

echo "== both are lost; a recovery excludes a second one, and is killed"
new_host
attach fast
attach slow
attach images -o ro
expect 'any(.warnings[]; contains("not mapped"))' backup site recover nas --dir fast --dry-run
start_held
refused 3 'already running' hv "${RECOVER[@]}"
kill -KILL "$HOSTD"
wait "$HOSTD" "$HELD" || true
exec 8<&-
start_hostd
await no_tasks

echo "== the target is lost during a recovery"
start_held
mv "$T/nas" "$T/away"
exec 8<&-
! wait "$HELD" || fail "the recovery has succeeded without its target"
shows 'incomplete.*not mounted' cat "$T/held"
refused 1 'not mounted' hv "${RECOVER[@]}"
mv "$T/away" "$T/nas"

echo "== each disk follows the mapping"
expect "$(item VMs web restored) and $(item VMs db restored) and (.warnings | length) == 0" "${RECOVER[@]}"
has_disk web 0 fast counter.img
has_disk web 1 slow data.img
has_disk db 0 slow data.img
hv start web
hv stop --hard web

echo "== a VM has moved since the last run"
hv backup job take-over nightly
hv backup run nightly
hv move db fast
moved=$(field db .vmx) uid=$(field db .uid)
new_host
attach fast
attach slow
config=$(hv backup site list nas --json | jq -r '.configs | max_by(.time).config')
! hv backup site recover nas --config "$config" >"$T/report" || fail "a backup has replaced newer files"
shows "db +failed +$moved.*$uid" cat "$T/report"
hv register "$moved" --uid "$uid"
expect "$(item VMs db present)" backup site recover nas --config "$config"
