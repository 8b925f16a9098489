#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full
# Customization specs and OVF properties through the vSphere API: see specs.py.
# shellcheck source=tests/system/api/lib.sh
. "$(dirname "$0")/../api/lib.sh"

/usr/bin/python3 -c 'import pyVmomi' || skip "no python3-pyvmomi"
start_api 2G
for _ in 1 2; do hv set web --add-nic 'VM Network'; done
PYTHONPATH=$HERE /usr/bin/python3 "$SRC/tests/system/vmtools/specs.py" -v
