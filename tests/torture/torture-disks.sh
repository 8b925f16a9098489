#!/bin/sh
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci, long
# Disk operations and faults under a writing guest, checked against the contract D1 to D5.  See --help.
here=$(dirname "$0")
PYTHONPATH=$here/cluster exec python3 -B "$here/disks/main.py" "$@"
