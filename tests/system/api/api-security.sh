#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full
# The HTTPS port: roles, paths, limits, transfers and the unprivileged process.
# shellcheck source=tests/system/api/lib.sh
. "$(dirname "$0")/lib.sh"

refused 1 'expected ADDRESS:PORT' lunette-hostd -f --listen 443
refused 1 'expected NAME:admin:HASH' lunette-hostd -f --users "$0"
refused 1 'not a matching PEM' lunette-hostd -f --certificate "$0"
start_api
hv start web

echo "the server is unprivileged, and is restarted"
server=$(pgrep -P "$HOSTD" -x lunette-api)
shows '^Uid:(.[1-9][0-9]*){4}$' cat "/proc/$server/status"
shows '^CapPrm:.0+$' cat "/proc/$server/status"
kill -KILL "$server"
await gone "$server"
# Access searches the audit log for the word "secret", which an error message in Accounts contains.
python3 "$HERE/security.py" -v Access Files Accounts Limits
server=$(pgrep -P "$HOSTD" -x lunette-api)
shows '^1$' grep -c api.failed "$T/hostd.log"
kill "$HOSTD"
wait "$HOSTD"
await gone "$server"
