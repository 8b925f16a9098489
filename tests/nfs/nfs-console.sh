#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full
# In Chromium: adding and adopting NFS datastores.
# shellcheck source=tests/system/cluster/lib.sh
. "$(dirname "$0")/../system/cluster/lib.sh"
# shellcheck source=tests/nfs/cluster-lib.sh
. "$SRC/tests/nfs/cluster-lib.sh"
lab_require chromium openssl
[ -f tools/console/main.js ] || exit 77

prepare_host()
{
	# Chromium aborts its requests when an interface gains an address.
	on "$1" sysctl -qe net.ipv6.conf.default.disable_ipv6=1
	on "$1" sh -c 'mkdir -p /vmfs && mount -t tmpfs vmfs /vmfs && mkdir /vmfs/volumes'
	# A listing must not probe the disks of the real host.
	on "$1" mount -t tmpfs disks /sys/block
}

echo "admin:admin:$(openssl passwd -6 secret)" >"$LAB/users"
LAB_OPTIONS=(--users "$LAB/users")
lab_nas 64M
power_on 1
on 1 env -C "$PWD" SERVER=$NFS_ADDRESS node "$SRC/tests/nfs/console.mjs" "$(command -v chromium)"
