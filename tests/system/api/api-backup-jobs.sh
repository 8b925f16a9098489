#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full
# The options of a backup job, the limits, and the removal of a set in the web console.
# shellcheck source=tests/system/admin/offsite-lib.sh
. "$(dirname "$0")/../admin/offsite-lib.sh"

[ -f tools/console/main.js ] || skip "built without the web console"
CHROMIUM=$(command -v chromium) || skip "no chromium"
serve_rest 8000
start_site 1
hv backup offsite add vault rest:http://127.0.0.1:8000/site --password-file "$T/password"
node "$HERE/backup-jobs.mjs" "$CHROMIUM"
