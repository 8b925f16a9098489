#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci
# With Debian 13's pyVmomi: both ways to read a property agree, and writing back what was read changes nothing.
PYTHONPATH=$("$(dirname "$0")/../../../scripts/fetch-pyvmomi") || exit
export PYTHONPATH
# shellcheck source=tests/system/api/lib.sh
. "$(dirname "$0")/lib.sh"

/usr/bin/python3 -c 'import six' || skip "no python3-six"
start_api
hv api set --mode vcenter
/usr/bin/python3 "$HERE/readback.py" -v
