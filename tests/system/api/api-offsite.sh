#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full
# Off-site copies and notification targets in the web console.
# shellcheck source=tests/system/admin/offsite-lib.sh
. "$(dirname "$0")/../admin/offsite-lib.sh"

[ -f tools/console/main.js ] || skip "built without the web console"
CHROMIUM=$(command -v chromium) || skip "no chromium"
serve_rest 8000 --user me --pass 'login secret'
start_site 2
hv backup target add spare "$T/fetched"
node "$HERE/offsite.mjs" "$CHROMIUM"
holds "$T/fetched" 1 "$T/db.img"
! grep -rlE '(login|vault|mail) secret' --exclude host.json "$T/state" "$T/hostd.log" || fail "a secret was recorded"
