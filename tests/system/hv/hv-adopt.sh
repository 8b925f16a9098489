#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci
# A datastore that ESXi has used stays untouched, also by a VM with an overlay, until it is adopted.
# shellcheck source=tests/system/vm-lib.sh
. "$(dirname "$0")/../vm-lib.sh"

esx_image 5 "$T/esx.img" || skip "no ESXi sample volume"
start_hostd
"$FSCK" --release-hosts "$T/esx.img" >/dev/null || [ $? = 1 ]
mkdir "$T/mnt-esx"
"$FUSE" -o rw "$T/esx.img" "$T/mnt-esx"
# Increments its own letter, writes the boot sector back and prints the letter.
boot_sector "$T/writer.img" \
	'\xfe\x06\x15\x7c\xb8\x01\x03\xbb\x00\x7c\xb9\x01\x00\xb6\x00\xcd\x13\xba\xf8\x03\xb0A\xee\xfa\xf4'
VMX=$(hv create old --dir "$T/mnt-esx" -i "$T/writer.img" -m 16 --network)
hv snapshot create "$VMX"
unmount "$T/mnt-esx"
LAST_SLOT=$((2047 * 512))
esxi_visits "$T/esx.img" $LAST_SLOT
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
hv datastore remove --force esx
"$VMFS" mkdir "$T/esx.img" /adopted

# The adoption ends when ESXi uses the datastore again.
esxi_visits "$T/esx.img" $LAST_SLOT
hv datastore add esx "$T/esx.img" --mountpoint "$T/mnt-esx" -o rw
refused 3 'hv datastore adopt' hv start old --net none
hv datastore adopt esx
mkdir "$T/mnt-esx/again"
hv datastore remove --force esx
"$FSCK" -n "$T/esx.img"
