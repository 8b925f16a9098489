#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full
# A cluster has either NFS datastores or hosts of the previous release.
# shellcheck source=tests/system/cluster/lib.sh
. "$(dirname "$0")/../system/cluster/lib.sh"
# shellcheck source=tests/nfs/cluster-lib.sh
. "$SRC/tests/nfs/cluster-lib.sh"

INSTALLED=([1]=$PWD/tools [2]=$("$SRC/scripts/build-release" 17d5c2a3))
prepare_host() { install_on "$1" "${INSTALLED[$1]}"; }

lab_nas 64M
PATH=/run/bin:$PATH
lab_cluster 2
refused 1 'host host2 runs an earlier release' cluster datastore add nas "$(nfs_url)" --mountpoint /run/nas
expect 1 '.datastores | length == 1' datastore list
on 2 hv cluster leave
on 1 hv cluster datastore add nas "$(nfs_url)" --mountpoint /run/nas
on 1 hv cluster token >"$LAB/token"
refused 2 'host2 runs an earlier release.*datastores' cluster join - --address 192.0.2.2 <"$LAB/token"
