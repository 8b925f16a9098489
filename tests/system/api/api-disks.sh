#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full
# The addresses of disks, and clones on two datastores, through the vSphere API.
# shellcheck source=tests/system/api/lib.sh
. "$(dirname "$0")/lib.sh"
/usr/bin/python3 -c 'import pyVmomi' || skip "no pyvmomi"

start_api
"$MKFS" --size 1G -L other "$T/other.img" >/dev/null
hv datastore add other "$T/other.img" --mountpoint "$T/mnt-other"
/usr/bin/python3 "$HERE/disks.py" -v
