#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full
# Backup targets and the recovery of a site in Chromium.
# shellcheck source=tests/system/api/lib.sh
. "$(dirname "$0")/lib.sh"
command -v chromium >/dev/null || skip "no chromium"
[ -f tools/console/main.js ] || skip "the console is not built"
start_api
node "$HERE/site.mjs" "$(command -v chromium)"
