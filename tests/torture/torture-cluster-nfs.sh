#!/bin/sh
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci, long
# torture-cluster.sh with both datastores, and so the cluster's own state, on NFS.  Without LUNETTE_SLOW=1, the only
# faults are a power loss and a crash of the server.
[ "${LUNETTE_SLOW:-0}" != 0 ] || export LUNETTE_TORTURE_KINDS="${LUNETTE_TORTURE_KINDS:-server_crashed}"
LUNETTE_TORTURE_STORAGE=nfs exec "$(dirname "$0")/torture-cluster.sh"
