#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# The host daemon: autostart, tasks, and datastores that ESXi has used.  Also try-in-place with an overlay.
# shellcheck source=tests/system/vm-lib.sh
. "$(dirname "$0")/../vm-lib.sh"

counter_image "$T/counter.img"
"$MKFS" --size 1G -L ds "$IMG" >/dev/null
refused 1 'needs the host daemon' hv task list
start_hostd
refused 3 'another lunette-hostd' lunette-hostd --foreground
refused 1 'vmfs-fuse failed' hv datastore add bad "$T/counter.img" --mountpoint "$T/mnt-bad"
# An image file has no persistent reservations.
refused 1 'for writing.*persistent reservations' hv datastore add ds "$IMG" --mountpoint "$MNT" -o shared,fence=pr
equal "$(hv datastore add --json ds "$IMG" --mountpoint "$MNT" -o ro | jq .read_only)" true
hv datastore remove ds
hv datastore add ds "$IMG" --mountpoint "$MNT"
for vm in first manual second; do
	hv create $vm --dir ds -i "$T/counter.img" -m 16 --register
done
hv autostart second --order 1
hv autostart first --order 2

tasks_are()
{
	[ "$(hv task list --json | jq -r '[.tasks[] | select(.operation | IN("start", "stop")) | "\(.target):\(.state)"] | join(" ")')" = "$1" ]
}

echo "after a boot the datastore is mounted and VMs start in order"
kill "$HOSTD"
wait "$HOSTD"
unmount "$MNT"
rm "$LUNETTE_CONTROL_DIR/autostart.done"
start_hostd
await tasks_are "second:done first:done"
equal "$(cd "$RUN" && env -u LUNETTE_STATE_DIR hv list --json | jq -c '[.machines[].state]')" '["on","off","on"]'

echo "a task can be cancelled"
hv stop first &
await tasks_are "second:done first:done first:running"
hv task cancel "$(hv task list --json | jq '.tasks[-1].id')"
status 1 wait $!
await tasks_are "second:done first:done first:cancelled"
hv stop-all --hard
hv datastore remove ds

echo "an overlay leaves an ESXi datastore untouched"
esx_image 5 "$T/esx.img" || skip "no ESXi sample volume"
"$FSCK" --release-hosts "$T/esx.img" >/dev/null || [ $? = 1 ]
mkdir "$T/mnt-esx"
mount_one esx
# Increments its own letter, writes the boot sector back and prints the letter.
boot_sector "$T/writer.img" '\xfe\x06\x15\x7c\xb8\x01\x03\xbb\x00\x7c\xb9\x01\x00\xb6\x00\xcd\x13\xba\xf8\x03\xb0A\xee\xfa\xf4'
VMX=$(hv create old --dir "$T/mnt-esx" -i "$T/writer.img" -m 16 --network)
hv snapshot create "$VMX"
unmount "$T/mnt-esx"
before=$(fingerprint "$T/esx.img")

try_in_place()
{
	hv start --overlay "$T/overlay" "$1"
	await console_shows "$T/overlay/old.vmx" "$2"
	hv suspend "$1"
	hv stop --hard "$T/overlay/old.vmx"
}
mount_one esx
refused 3 'own datastore' hv start --overlay "$T/mnt-esx/overlay" "$VMX"
try_in_place "$VMX" B
unmount "$T/mnt-esx"
hv datastore add esx "$T/esx.img" --mountpoint "$T/mnt-esx"
hv register "$VMX"
refused 3 'hv datastore adopt' hv start old --net none
refused 3 'hv datastore adopt' hv create new --dir esx
try_in_place old C
hv delete --yes "$T/overlay/old.vmx"
equal "$(fingerprint "$T/esx.img")" "$before" "content of the LUN"

hv datastore adopt esx
hv start old --net none
await console_shows old B
hv stop --hard old
hv datastore remove esx
"$FSCK" -n "$T/esx.img"
