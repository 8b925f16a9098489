#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci
# The web console in Chromium.
# shellcheck source=tests/system/api/lib.sh
. "$(dirname "$0")/lib.sh"
# shellcheck source=tests/system/api/echo-iso.sh
. "$HERE/echo-iso.sh"
# shellcheck source=tests/system/update/repository.sh
. "$SRC/tests/system/update/repository.sh"

[ -f tools/console/main.js ] || skip "built without the web console"
CHROMIUM=$(command -v chromium) || skip "no chromium"
publish "$T/repository" 1
create_root "$T/root" "$T/repository"
use_root "$T/root" "$T" "$T/reboot"
start_api
hv create '<img src=x>' --dir ds -m 16
echo_iso "$T"
node "$HERE/browser.mjs" "$CHROMIUM"
cmp "$T/echo.iso" "$MNT/echo.iso"
shows 'before upgrade' hv snapshot list demo
has demo .state off || fail "the VM still runs"
