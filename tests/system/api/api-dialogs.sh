#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci
# The console's confirmations, errors, selections and downloads.
# shellcheck source=tests/system/api/lib.sh
. "$(dirname "$0")/lib.sh"

[ -f tools/console/main.js ] || skip "built without the web console"
CHROMIUM=$(command -v chromium) || skip "no chromium"
start_api
node "$HERE/dialogs.mjs" "$CHROMIUM"

echo "a template does not wait to start with its host"
hv autostart web
hv template web
kill "$HOSTD"
wait "$HOSTD"
rm -r "$LUNETTE_CONTROL_DIR"/autostart.done
find "$LUNETTE_CONTROL_DIR" -name exit.json -delete
start_hostd --users "$T/users"
await test -e "$LUNETTE_CONTROL_DIR/autostart.done"
