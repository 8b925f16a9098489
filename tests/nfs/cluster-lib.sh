# SPDX-License-Identifier: LGPL-2.1-or-later
# shellcheck shell=bash
# Sourced after tests/system/cluster/lib.sh: an NFS server on the switch, at 198.51.100.253 in the network "san".
# shellcheck source=tests/nfs/nfs-lib.sh
. "$SRC/tests/nfs/nfs-lib.sh"
NFS_ON=(on 0) NFS_ADDRESS=198.51.100.253

# lab_nas SIZE
lab_nas()
{
	nfs_require
	[ -n "${LAB_INIT[0]:-}" ] || lab_switch
	on 0 ip address add $NFS_ADDRESS/24 dev san
	nfs_start "$1"
}

# adopt_export EXPORT: before any host has it.
adopt_export()
{
	on 0 mkdir -p /run/lunette /run/share
	on 0 vmfs-fuse -o adopt "$(nfs_url "$1")" /run/share </dev/null >&2
	on 0 vmfs-fuse -u /run/share
}

# check_owners EXPORT: no host has the share mounted, so each file must have its original owner again.
check_owners()
{
	nfs_shell "find /srv/$1 -path '/srv/$1/.lunette*' -prune -o ! -user 0 -exec ls -lnd {} +" >"$LAB/owners"
	[ ! -s "$LAB/owners" ] || fail "owners were not restored: $(cat "$LAB/owners")"
}

# allocated_kib PATH: on the server.
allocated_kib() { nfs_shell "du -k '$1'" | cut -f 1; }
