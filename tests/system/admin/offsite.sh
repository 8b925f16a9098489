#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: check
# Off-site copies to an append-only REST server stay small although every run merges, and come back intact.
# shellcheck source=tests/system/admin/offsite-lib.sh
. "$(dirname "$0")/offsite-lib.sh"

URL=rest:http://127.0.0.1:8000/site
serve_rest 8000 --append-only
start_site 32 --keep 1

refused 1 'S3 needs the access key' hv backup offsite add s3 s3:http://127.0.0.1:9/b --password-file "$T/password"
refused 1 'separately' hv backup offsite add vault rest:http://me:hidden@127.0.0.1:8000/ --password-file "$T/password"
expect .created backup offsite add new $URL-new --password-file "$T/password"
add_quick_repository vault
refused 1 'wrong password' hv backup offsite add again $URL --password-file - <<<'another password'

echo "== the first copy skips the holes"
expect '.read_bytes > 32 * 1048576 and .read_bytes < 33 * 1048576' backup offsite send vault nightly
cp "$T/db.img" "$T/first.img"

echo "== 1% of scattered changes"
night 0 15 200 300 511
before=$(du -sb "$T/remote" | cut -f1)
expect '.read_bytes < 0.03 * 32 * 1048576' backup offsite send vault nightly
[ $(($(du -sb "$T/remote" | cut -f1) - before)) -lt $((3 * 32 * 1048576 / 100)) ] || fail "too much was sent"

echo "== the history comes back without the target"
rm -r "$T/nas"
expect '[.backups[] | select(.backup | contains("@NAME/")).vm] == ["db", "db"]' \
	backup offsite fetch vault "$T/fetched" --all
holds "$T/fetched" 1 "$T/first.img"
holds "$T/fetched" 2 "$T/db.img"
hv backup target add spare "$T/fetched" >/dev/null
fetched=$(hv backup offsite fetch vault spare --json | jq '.backups[0].backup')
expect "[.backups[].backup | select(contains(\"@spare/\"))][-1] == $fetched" backup list
hv backup target remove spare

hv backup offsite list --json >"$T/list"
! grep -rlE 'repository password|hidden' --exclude host.json "$T/state" "$T/hostd.log" "$T/list" "$T/fetched" ||
	fail "a secret was recorded"
! grep -rl displayName "$T/remote" || fail "the repository is not encrypted"

echo "== a copy has the date of its backup"
hv backup offsite copies vault --json >"$T/copies"
TZ=UTC restic -r "$T/remote/site" -p "$T/password" --no-cache snapshots --json >"$T/snapshots"
equal "$(jq -c 'map(.time) | sort' "$T/snapshots")" \
	"$(jq -c '[.copies[] | select(.vm).time | todate]' "$T/copies")" dates

echo "== an older copy does not pass for the newest"
newest=$(jq -r '.copies | map(select(.vm))[-1].snapshot' "$T/copies")
echo damaged | tee "$T/remote/site/snapshots/$newest"* >/dev/null
refused 1 'may be older or missing' hv backup offsite fetch vault "$T/older"
holds "$T/older" 1 "$T/first.img"
