#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full
# A VM outlasts a power cut of the array.  It outlasts its daemon too, unless that had the only safe copy of its writes.
GUESTS=small
# shellcheck source=tests/system/vm-lib.sh
. "$(dirname "$0")/../vm-lib.sh"
# shellcheck source=tests/system/san-lib.sh
. "$SRC/tests/system/san-lib.sh"
# shellcheck source=tests/array/array-lib.sh
. "$SRC/tests/array/array-lib.sh"

datastore() { hv datastore list --json | jq -r ".datastores[0].$1"; }
is_online() { [ "$(datastore state)" = online ]; }

# In each round the guest writes one place and verifies it and an earlier one.
does_rounds()
{
	local rounds

	rounds=$(hv console --log vm | grep -ac ' ok' || true)
	await console_shows vm "round $((rounds + 3)) ok|FAILED"
	! grep -a FAILED "$T/console" || fail "the guest lost data"
}

cut_power()
{
	local daemon

	daemon=$(datastore pid)
	array outage
	array restart lose=1 forget_keys=1
	await has vm .reason 'datastore unavailable'
	array heal
	does_rounds
	equal "$(datastore pid)" "$daemon" "the datastore's daemon"
}

"$MKFS" --size 4G -L ds "$IMG" >/dev/null
start_array "$IMG"
start_hostd
hv datastore add ds "$(array_url a)" --mountpoint "$MNT" -o "$SHORT_LEASE"
hv create vm --dir ds -i "$PWD/guest/guest.img" --disk 32M:thin --register
printf 'LUNETTE-ROUNDS 100000' | dd of="$MNT/vm/vm_1-flat.vmdk" conv=notrunc status=none
hv start vm
does_rounds

echo "write-through"
cut_power

echo "the daemon dies with the array, which returns without FUA"
daemon=$(datastore pid)
array outage
kill -KILL "$daemon"
array restart lose=1
array set fua=0
array heal
does_rounds
equal "$("$VMFS" info --json "$MNT" | jq -r '.devices[0].write_cache')" write-back "cache mode"

echo "write-back"
cut_power
kill -KILL "$(datastore pid)"
await has vm .last_exit.reason 'writes in doubt'
await is_online
await has vm .state off
hv start vm
hv stop --hard vm
hv unregister vm
hv datastore remove ds
"$FSCK" -n "$IMG"
