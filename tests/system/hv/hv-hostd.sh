#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci
# The host daemon: datastores, autostart and tasks.
# shellcheck source=tests/system/vm-lib.sh
. "$(dirname "$0")/../vm-lib.sh"

counter_image "$T/counter.img"
"$MKFS" --size 1G -L ds "$IMG" >/dev/null
refused 1 'needs the host daemon' hv task list
start_hostd
refused 3 'another lunette-hostd' lunette-hostd --foreground
refused 1 'counter.img.*VMFS' hv datastore add bad "$T/counter.img" --mountpoint "$T/mnt-bad"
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
	hv task list --json | jq -e --arg wanted "$1" '[.tasks[] | select(.operation | IN("start", "stop")) |
		"\(.target):\(.state)"] | join(" ") == $wanted' >/dev/null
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
hv datastore remove --force ds

echo "tables count columns, not bytes"
for name in Büro 東京 plain; do hv folder add "wide/$name"; done
equal "$(hv folder list | grep wide/ | sed 's/ü/u/; s/東京/abcd/' | awk '{ print length }' | uniq | wc -l)" 1
