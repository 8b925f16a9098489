#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci, long
# A few steps of torture-disks.sh on NFS.  With LUNETTE_SLOW=1, its whole short sequence, on both servers and layouts.
set -eu
torture=("$(dirname "$0")/torture-disks.sh" --storage nfs)
[ "${LUNETTE_SLOW:-0}" != 0 ] || exec "${torture[@]}" snapshot:snapshot.create:server_crashed migrate fence
"${torture[@]}" --layout 0
LUNETTE_NFS_SERVER=kernel "${torture[@]}" --layout 1
