#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full
# Customization specs, OVF properties and a guest's routes through the vSphere API: see specs.py and routes.py.
# shellcheck source=tests/system/api/lib.sh
. "$(dirname "$0")/../api/lib.sh"

/usr/bin/python3 -c 'import pyVmomi' || skip "no python3-pyvmomi"
start_api 2G
for _ in 1 2; do hv set web --add-nic 'VM Network'; done
PYTHONPATH=$HERE${PYTHONPATH:+:$PYTHONPATH} /usr/bin/python3 "$SRC/tests/system/vmtools/specs.py" -v

assemble_disk "$SRC/tests/system/vmtools/port.S" "$T/port.img"
hv create scripted --dir ds -i "$T/port.img" -m 16 --register
hv set scripted serial0.present=TRUE serial0.fileType=network serial0.fileName=tcp://127.0.0.1:7000
PYTHONPATH=$HERE${PYTHONPATH:+:$PYTHONPATH} /usr/bin/python3 "$SRC/tests/system/vmtools/routes.py"
