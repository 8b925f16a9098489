#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci
# A plain mount of an ESXi datastore writes only on request, and never while ESXi is active.
# shellcheck source=tests/interop/esxi-lib.sh
. "$(dirname "$0")/esxi-lib.sh"

need_fuse

info()
{
	"$VMFS" info --json "$1" | jq -c "$2"
}

fresh 2G
equal "$(info "$IMG" .esxi_used)" false "esxi_used after Lunette alone"
esxi left
before=$(fingerprint "$IMG")
status 0 mount_volume
reported "idle ESXi host is invisible"
same "$MNT/data" "$T/data"
ls -l "$MNT"
for command in df hosts locks stats; do
	status 0 "$VMFS" "$command" "$MNT"
done
equal "$(info "$MNT" '[.esxi_used, .read_only, .slot]')" "[true,false,null]"
unmount "$MNT"
equal "$(fingerprint "$IMG")" "$before" "the image after inspection"

# Each kind of first write.
while read -r command; do
	status 0 mount_volume
	(cd "$MNT" && eval "$command")
	equal "$(info "$MNT" .host_state)" '"ok"' "$command"
	unmount "$MNT"
done <<'END'
echo one >file
echo two >>file
chmod 600 file
mv file moved
rm moved
ln -s data link
"$VMFS" mkdir "$MNT" /dir
rmdir dir
"$VMFS" export "$MNT" /data --vhost-user "$T/socket"
END

# ESXi is active at the first write. Then another host writes, while this one still only reads.
status 0 mount_volume
"$VMFS" put "$MNT" "$T/data" /base
unmount "$MNT"
status 0 mount_volume
"$VMFS" export --read-only "$MNT" /base --vhost-user "$T/socket"
esxi heartbeat:2
status 1 mkdir "$MNT/dir"
reported "Read-only"
esxi heartbeat:1
LUNETTE_CONTROL_DIR=$T/elsewhere "$VMFS" put "$IMG" "$T/data" /theirs
pids=()
for i in 1 2 3 4; do
	cp "$MNT/theirs" "$MNT/copy$i" &
	pids+=($!)
done
for pid in "${pids[@]}"; do
	wait "$pid"
done
"$VMFS" locks --names "$MNT" >"$T/locks"
grep -q /base "$T/locks" || fail "the exported file was not locked at the join: $(cat "$T/locks")"
unmount "$MNT"
for name in theirs copy{1..4}; do
	intact "/$name"
done
status 0 "$FSCK" -n "$IMG"

for mode in shared exclusive; do
	fresh 2G
	mount_volume -o "$mode"
	mkdir "$MNT/before"
	sync "$MNT"
	slot=$((0x300000 + ($(info "$MNT" .slot) ^ 1) * 4096))
	esxi "heartbeat:2:$slot"
	for ((i = 0; i < 240; i++)); do
		[ "$(info "$MNT" .host_state)" = '"ok"' ] || break
		sleep 0.5
	done
	status 1 mkdir "$MNT/after"
	"$FUSE" -u "$MNT" || true # it cannot release its slot
	esxi "heartbeat:1:$slot"
	"$VMFS" rm -r "$IMG" /before
	status 0 "$FSCK" -n "$IMG"
	equal "$(info "$IMG" .esxi_used)" true "esxi_used after a write"
done
