#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci, long
# D5 on NFS: a proxy delays each kind of request past a reconnect and past a takeover, and loses each kind of reply.
# shellcheck source=tests/nfs/nfs-lib.sh
. "$(dirname "$0")/nfs-lib.sh"
nfs_namespaces "$@"
# shellcheck source=tests/system/fuse-lib.sh
. "$(dirname "$0")/../system/fuse-lib.sh"

mkdir "$T"/{mnt-a,mnt-b,ctl-b}
nfs_start 128M
nfs_proxy_start a
"$FUSE" -o adopt,beat_ms=1000,lease_ms=8000 "${NFS_PROXY_URL[a]}" "$T/mnt-a"
"$FUSE" --control-dir "$T/ctl-b" -o beat_ms=1000,lease_ms=8000 "$(nfs_url)" "$T/mnt-b"

# The queue of a disk has its own connection.
tools/vdisk create "$T/mnt-a/disk.vmdk" 4M >/dev/null
"$VMFS" export --vhost-user "$T/disk" "$T/mnt-a" /disk.vmdk >/dev/null
nfs_proxy a hold WRITE uid=user nth=100 then=cut
bench/vhost-load --verify --rw mix --depth 8 --requests 1000 --seconds 600 "$T/disk" | jq -e '.failed == 0' >/dev/null
[ "$(nfs_proxy a release)" = ACCES ] || fail "reconnect: a late write has landed on a disk"
"$VMFS" unexport "$T/mnt-a" "$T/disk" >/dev/null

# D1: writes that share a COMMIT are repeated if the server has forgotten one, or if the COMMIT is lost.
tools/vdisk create "$T/mnt-a/shared.vmdk" 64M >/dev/null
"$VMFS" export --vhost-user "$T/disk" "$T/mnt-a" /shared.vmdk >/dev/null
nfs_proxy a forget
nfs_proxy a hold COMMIT nth=5 then=cut
bench/vhost-load --verify --rw write --depth 32 --requests 400 --seconds 600 "$T/disk" | jq -e '.failed == 0' >/dev/null
[ "$(nfs_proxy a forgotten) $(nfs_proxy a caught)" = "1 1" ] || fail "the writes have shared no COMMIT"
nfs_proxy a release >/dev/null
"$VMFS" unexport "$T/mnt-a" "$T/disk" >/dev/null
! LC_ALL=C grep -qaP '\xee{512}' "$T/mnt-b/shared-flat.vmdk" || fail "a forgotten write was acknowledged"

python3 -B "$SRC/tests/nfs/fence.py" "$T/mnt-a" "$T/mnt-b" "${NFS_PROXY_CONTROL[a]}"
"$FUSE" --control-dir "$T/ctl-b" -u "$T/mnt-b"
"$FUSE" -u "$T/mnt-a"
left=$(nfs_taken_files)
[ -z "$left" ] || fail "these still belong to a host: $left"
