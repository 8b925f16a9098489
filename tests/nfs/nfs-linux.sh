#!/bin/sh
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full, exclusive
# The tests of the mount and of fencing, with Linux's NFS server in QEMU.
set -eu
export LUNETTE_NFS_SERVER=kernel
"$(dirname "$0")/nfs-mount.sh"
"$(dirname "$0")/nfs-fence.sh"
