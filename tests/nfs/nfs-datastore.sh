#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci
# NFS datastores of one host: adding, adopting, refusals, the reconciler, and both APIs.
# shellcheck source=tests/system/cluster/lib.sh
. "$(dirname "$0")/../system/cluster/lib.sh"
# shellcheck source=tests/nfs/cluster-lib.sh
. "$SRC/tests/nfs/cluster-lib.sh"
lab_require openssl
NFS_SERVER=ganesha
/usr/bin/python3 -c 'import pyVmomi' || exit 77

prepare_host() { on "$1" sh -c 'mkdir -p /vmfs && mount -t tmpfs vmfs /vmfs && mkdir /vmfs/volumes'; }

# row NAME JQ-CONDITION
row() { shows 1 "any(.datastores[]; .name == \"$1\" and ($2))" datastore list; }

echo "admin:admin:$(openssl passwd -6 secret)" >"$LAB/users"
LAB_OPTIONS=(--users "$LAB/users")
lab_nas 256M
power_on 1

step "a share is read-only until it is adopted"
refused 1 . datastore add bad nfs://
refused 1 /srv/missing datastore add bad "$(nfs_url missing)"
expect 1 '.kind == "nfs" and .needs_adoption and .export == "/srv/vm"' datastore add ds "$NFS_ADDRESS:/srv/vm" \
	--mountpoint /run/ds
uuid=$(jq -r .uuid "$LAB/out")
refused 1 'already has the volume' datastore add twin "$(nfs_url vm)"
refused 1 'ESXi may be using.*hv datastore adopt' create web -d ds -m 16
[ -z "$(nfs_shell 'ls -A /srv/vm')" ] || fail "the share was written before its adoption"
on 1 hv datastore adopt ds
row ds ".writable and .uuid == \"$uuid\" and .capacity_bytes > 0"

step "a server that cannot fence refuses the adoption"
on 1 hv datastore add squashed "$(nfs_url squash)"
refused 1 'cannot adopt squashed.*squash' datastore adopt squashed
row squashed '.state == "online" and .needs_adoption'
on 1 hv datastore remove squashed

step "what only VMFS has is refused, and a thick disk is written in full"
refused 1 'on the server' datastore grow ds
tiny_vm web idle
on 1 hv set web --add-disk 4M --thick
[ "$(allocated_kib /srv/vm/web/web_1-flat.vmdk)" -ge 4096 ] || fail "the thick disk is sparse"
on 1 hv set web --add-disk 32M
on 1 hv clone web copy --register
[ "$(allocated_kib /srv/vm/copy/copy_2-flat.vmdk)" -lt 1024 ] || fail "the clone of a thin disk is thick"

step "the APIs"
on 1 env MNT=/run/ds SERVER=$NFS_ADDRESS PYTHONPATH="$SRC/tests/system/api" /usr/bin/python3 -B "$SRC/tests/nfs/api.py"

step "a daemon that has ended is restarted"
on 1 hv datastore rename ds nas
pid=$(on 1 hv datastore list --json | jq '.datastores[0].pid')
on 1 kill -KILL "$pid"
await row nas ".writable and .pid != $pid"

step "a share whose file handles have changed is mounted again"
pid=$(on 1 hv datastore list --json | jq '.datastores[0].pid')
sed -i 's/Export_Id = /&1/' "$LAB/nfs/ganesha.conf"
nfs_restart
await row nas ".writable and .pid != $pid and .uuid == \"$uuid\""
on 1 hv start web
on 1 hv stop --hard web
on 1 hv datastore remove --force nas
check_owners vm

step "ESXi's locks are named"
on 1 hv datastore add ds "$(nfs_url vm)" --mountpoint /run/ds
nfs_shell 'touch /srv/vm/web/.lck-0d00c60a00000000'
refused 1 'ESXi host has locked.*lck-0d00' start /run/ds/web/web.vmx
nfs_shell 'rm /srv/vm/web/.lck-*'

step "a share that is lost for good can be removed when its VMs are off"
on 1 hv start /run/ds/web/web.vmx
nfs_kill
await row ds '.state == "unavailable"'
refused 1 'in use' datastore remove --force ds
on 1 hv stop --hard /run/ds/web/web.vmx
await on 1 hv datastore remove --force ds
