#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full
# Saved memory and uploads take few round trips, and fail if the LUN refuses their last writes.
# shellcheck source=tests/system/api/lib.sh
. "$(dirname "$0")/../system/api/lib.sh"
# shellcheck source=tests/system/san-lib.sh
. "$SRC/tests/system/san-lib.sh"
# shellcheck source=tests/array/array-lib.sh
. "$SRC/tests/array/array-lib.sh"
need jq curl

upload()
{
	curl -sSf -k -u admin:secret -o "$T/reply" -T "$T/data" "https://127.0.0.1:8443/folder/$1?dsName=ds"
}

refuse_marked() { array fail code=07/27/07 host=a ops=write text=MARKMARK; }

printf 'admin:admin:%s\n' "$(openssl passwd -6 secret)" >"$T/users"
"$MKFS" --size 4G -L ds "$IMG" >/dev/null
start_array "$IMG"
start_hostd --users "$T/users"
hv datastore add ds "$(array_url a)" --mountpoint "$MNT"

{ noise 16M; echo MARKMARK; } >"$T/data"
array_costs 60 upload file
same "$T/data" "$MNT/file"
refuse_marked
status 22 upload refused
array heal
[ ! -e "$MNT/refused" ] || fail "an incomplete upload has its name"

assemble_disk "$SRC/tests/array/fill_memory.S" "$T/fill.img"
hv create vm --dir ds -i "$T/fill.img" -m 32 --register
hv start vm
await console_shows vm 'F$'
refuse_marked
status 1 hv suspend vm
grep -q 'no space for .*vmstate' "$T/err" || fail "$(cat "$T/err")"
array heal
has vm .state on || fail "a failed suspend has stopped the VM"
array_costs 100 hv suspend vm
hv start vm
hv stop --hard vm
hv datastore remove --force ds
