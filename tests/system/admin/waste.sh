#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci
# The report of waste calls no disk an orphan that anything may use.
# shellcheck source=tests/system/vm-lib.sh
. "$(dirname "$0")/../vm-lib.sh"
ONE=$T/mnt-one TWO=$T/mnt-two

disks() { hv waste --json | jq -r '[.items[] | "\(.kind) \(.name | sub(".*/mnt-"; ""))"] | sort | join(", ")'; }

# shellcheck disable=SC2119
start_hostd
for name in one two; do
	"$MKFS" --size 2G -L $name "$T/$name.img" >/dev/null
	hv datastore add $name "$T/$name.img" --mountpoint "$T/mnt-$name"
done
noise 4M >"$T/data.img"
hv create gold -d one -m 16 -i "$T/data.img" --register
hv clone gold child --linked --dir two --register
hv create web -d one -m 16 --disk 8M:thin --register
hv snapshot create web --name first
hv snapshot create web --name branch
hv snapshot revert web first
mkdir -p "$ONE/loose" "$TWO/a/b"
for disk in orphan borrowed absent; do vdisk convert --as thin "$T/data.img" "$ONE/loose/$disk.vmdk" >/dev/null; done
hv create hidden -d "$TWO/a/b" -m 16 --disk 1M:thin
HIDDEN=$TWO/a/b/hidden/hidden.vmx
hv set "$HIDDEN" --attach-disk "$ONE/loose/borrowed.vmdk"
echo "scsi1:0.fileName = \"$ONE/loose/absent.vmdk\"" >>"$HIDDEN"
hv backup job add nightly "$TWO/backups" --vms web --schedule manual
hv backup run nightly

echo "== an orphan, and snapshots"
equal "$(disks)" "orphan one/loose/orphan.vmdk" "the report"
hv waste --days 0 --json >"$T/report"
jq -e '[.items[] | select(.kind == "snapshot" and .bytes > 0).name] == ["gold", "web"] and
	.items[0].bytes == 4194304' "$T/report" >/dev/null || fail "$(cat "$T/report")"

echo "== the parent that a move has left"
hv move gold two
equal "$(disks)" "orphan one/loose/orphan.vmdk" "the report with a linked clone"
hv delete -y child 2>"$T/err"
grep 'gold.vmdk is kept, although this was its last linked clone' "$T/err"
equal "$(disks)" "orphan one/gold/gold.vmdk, orphan one/loose/orphan.vmdk" "the report without it"
vdisk delete "$ONE/gold/gold.vmdk"

echo "== doubts"
for damaged in "$HIDDEN" "$ONE/web/web.vmsd" "$ONE/web/web-000001.vmdk"; do
	cp "$damaged" "$T/intact"
	printf 'snapshot.numSnapshots = "1"\n\0\1"' >"$damaged"
	[[ $(disks) = *"unknown one/loose/orphan.vmdk"* && $(disks) != *"orphan "* ]] || fail "$damaged: $(disks)"
	cp "$T/intact" "$damaged"
done
mv "$ONE/web/web.vmsd" "$T/intact"
equal "$(disks)" "orphan one/loose/orphan.vmdk, unknown one/web/web-000001.vmdk" "the report without a snapshot list"
mv "$T/intact" "$ONE/web/web.vmsd"

echo "== the disks that a restore has replaced"
hv backup restore "$(hv backup list --json | jq -r '.backups[0].backup')" --replace
equal "$(disks)" "orphan one/loose/orphan.vmdk, $(cd "$ONE" && printf 'orphan one/%s\n' web/web-0*[0-9].vmdk |
	sed 's/$/, /' | tr -d '\n')orphan one/web/web.vmdk" "the report after a restore"
hv waste | grep 'web/web.vmdk .*a restore has replaced its VM'

echo "== a datastore that is gone"
hv datastore remove --force two
[[ $(disks) = "unknown one/loose/absent.vmdk, unknown "* ]] || fail "without a datastore: $(disks)"
