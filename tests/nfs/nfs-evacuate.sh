#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full
# An NFS datastore is emptied to another one and to VMFS.
OLD_ON_NFS=1 exec "$(dirname "$0")/../system/cluster/cluster-evacuate.sh"
