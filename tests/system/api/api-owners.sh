#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci
# Grants and quotas.  An owner calls every operation and method with the IDs, names and paths of another team:
# a sample of the combinations, or with LUNETTE_SLOW=1 all.
# shellcheck source=tests/system/api/lib.sh
. "$(dirname "$0")/lib.sh"

API_MODE=vcenter start_api 2G
mkdir "$T/backups"
python3 "$HERE/owners.py" -v
