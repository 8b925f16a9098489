#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full
# The kinds of restore in Chromium.
# shellcheck source=tests/system/admin/restore-lib.sh
. "$(dirname "$0")/../admin/restore-lib.sh"
command -v chromium >/dev/null || skip "no chromium"
[ -f tools/console/main.js ] || skip "the console is not built"
start_api 2G
"$MKFS" --size 1G -L other "$T/other.img" >/dev/null
hv datastore add other "$T/other.img" --mountpoint "$T/mnt-other"
create_db 3
hv backup job add job "$T/nas" --vms db --schedule manual
hv backup run job
node "$HERE/restore.mjs" "$(command -v chromium)"
same_disk "$MNT/single/db.vmdk" "$T/db.img"
same_disk "$T/mnt-other/split/db.vmdk" "$T/db.img"
