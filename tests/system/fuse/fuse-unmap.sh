#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci
# Freed space returns to a sparse image, and to a thin LUN of a SCSI target. A LUN that is full pauses its hosts.
# shellcheck source=tests/system/fuse-lib.sh
. "$(dirname "$0")/../fuse-lib.sh"
# shellcheck source=tests/system/san-lib.sh
. "$(dirname "$0")/../san-lib.sh"
need_fuse
need jq

A=$T/mnt-a B=$T/mnt-b
noise 16M >"$T/data"
info() { "$VMFS" info --control-dir "$T/ctl-$1" --json "$T/mnt-$1" | jq -r "$2"; }
used() { sync "$IMG" && du -m "$IMG" | cut -f1; }
put() { cp "$T/data" "$1" && sync "$1" && before=$(used); }
shrank() { [ "$(used)" -le $((before - 14)) ]; }
shows() { [ "$(info "$1" "$2")" = true ]; }
# returned HOST MIB: the host has unmapped that much since it mounted, and the image shows it
returned()
{
	await shows "$1" ".unmap.unmapped_bytes >= $2 * 1048576" && { shrank || fail "the image did not shrink"; }
}

status 0 "$MKFS" --size 1G --version 6 "$IMG"
host_mount a "$IMG" rw
equal "$(info a .unmap.priority)" low "the default priority"
put "$A/file"
truncate -s 0 "$A/file"
returned a 16
put "$A/file"
fallocate --punch-hole -l 16M "$A/file"
returned a 32
"$VMFS" stats --control-dir "$T/ctl-a" --prometheus "$A" >"$T/out"
grep -q 'unmapped_bytes_total.* 33554432$' "$T/out" || fail "$(grep unmap "$T/out")"
put "$A/file"
rm "$A/file"
host_unmount a
shrank || fail "the queue was not drained at unmount"

status 0 "$VMFS" put "$IMG" "$T/data" /file
before=$(used)
status 0 "$VMFS" rm "$IMG" /file
shrank || fail "vmfs rm did not unmap"

for option in unmap=off unmap=auto; do
	[ $option = unmap=off ] || status 0 "$VMFS" unmap "$IMG" none
	host_mount a "$IMG" "rw,$option"
	equal "$(info a .unmap.rate_mib_s)" 0 "the rate"
	put "$A/file"
	rm "$A/file"
	host_unmount a
	! shrank || fail "unmapped with $option"
done
equal "$("$VMFS" unmap --json "$IMG" | jq -r .priority)" none "the priority"
status 1 "$VMFS" unmap "$IMG" fast
status 2 "$FUSE" -o unmap=fast "$IMG" "$A"
status 0 "$FSCK" -n "$IMG"

rm "$IMG"
status 0 "$MKFS" --size 1G --version 6 "$IMG"
start_tgt "$IMG"
host_mount a "$URL/1" rw,force_time
equal "$(info a .unmap.supported)" false "a thick LUN"
host_unmount a
tgt --op update --mode logicalunit --tid 1 --lun 1 --params thin_provisioning=1
start_proxy
host_mount a "$PROXY_URL/1" rw,force_time
host_mount b "$URL/1" rw,force_time
put "$B/kept"
put "$A/file"
rm "$A/file"
returned a 16
grep -q 'command 42' "$T/proxy.log" || fail "no UNMAP command was sent"

# A copy-on-write array refuses even the journal.
mkdir "$A/dir"
touch "$T/full"
{ chmod 700 "$A/dir" && sync "$A/dir"; } &
writer=$!
await shows a '.lun_full and .host_state == "suspended"'
"$VMFS" stats --control-dir "$T/ctl-a" --prometheus "$A" >"$T/out"
grep -q 'host_state.*suspended.* 1$' "$T/out" || fail "$(grep host_state "$T/out")"
"$VMFS" info --control-dir "$T/ctl-a" "$A" >"$T/out"
grep -q "the LUN is full" "$T/out" || fail "$(cat "$T/out")"
rm "$T/full"
wait "$writer"
await shows a '.host_state == "ok"'
cmp "$T/data" "$A/kept"
equal "$(stat -c %a "$B/dir")" 700 "the change that waited"
host_unmount a
host_unmount b
status 0 "$FSCK" -n "$URL/1"
