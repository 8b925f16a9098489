#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci
# A damaged off-site copy costs only its damaged ranges, and a recovery never takes an older backup silently.
# shellcheck source=tests/system/admin/offsite-lib.sh
. "$(dirname "$0")/offsite-lib.sh"

disk_of()
{
	echo "$(dirname "$(field "$1" .vmx)")"/*-flat.vmdk
}

serve_rest 8000
start_site 32
add_quick_repository vault
hv backup job set nightly --offsite vault
cp "$T/db.img" "$T/older.img"
night 5

echo "== the newest copy is missing"
ids=$(hv backup offsite copies vault --json | jq -r '[.copies[] | select(.vm).id][0]')
hv backup offsite fetch vault "$T/older" --ids "$ids"
cp -r "$T/nas/nightly/.site" "$T/older/nightly/"
hv backup target add older "$T/older"
hv delete --yes db
refused 1 'allow-older' sh -c 'hv backup site recover older --no-secrets >&2'
hv backup site recover older --no-secrets --allow-older
cmp "$(disk_of db)" "$T/older.img"

echo "== one pack is damaged"
pack=$(find "$T/remote/site/data" -type f -size +8M | sed -n 1p)
cp "$pack" "$T/pack"
echo damage | dd of="$pack" bs=1M seek=4 conv=notrunc status=none
refused 1 "$(basename "$pack" | cut -c-8)" hv backup offsite verify vault --read 100
refused 1 'salvage takes what is readable' hv backup offsite fetch vault "$T/resumed"
refused 1 'only what was readable' hv backup offsite fetch vault "$T/salvaged" --salvage
hv backup target add salvaged "$T/salvaged"
backup=nightly@salvaged/$(basename "$T"/salvaged/nightly/db-*)/2
refused 1 'damaged|checksum' hv backup restore "$backup" --name whole --dir ds
expect .damaged backup restore "$backup" --name 'db #2' --dir ds --salvage
jq -r '.warnings[] | scan("([0-9]+) bytes at ([0-9]+)") | @tsv' "$T/result" >"$T/lost"
cp "$(disk_of 'db #2')" "$T/patched.img"
lost=0
while read -r bytes offset; do
	dd if="$T/db.img" of="$T/patched.img" bs=1M skip="${offset}B" seek="${offset}B" count="${bytes}B" \
		conv=notrunc status=none
	lost=$((lost + bytes))
done <"$T/lost"
cmp "$T/patched.img" "$T/db.img" || fail "a wrong range is not listed"
[ $lost -le $((10 << 20)) ] || fail "$lost bytes are lost, but a blob of restic has at most 8 MiB"

echo "== the failed download continues after the repair"
cp "$T/pack" "$pack"
hv backup offsite fetch vault "$T/resumed"
holds "$T/resumed" 2 "$T/db.img"
