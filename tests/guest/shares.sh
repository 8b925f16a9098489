#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full
# NFS and SMB targets against the kernel's NFS server and Samba, in an emulated host that runs shares-host.sh.
HOST_SCRIPT=$(dirname "$0")/shares-host.sh
HOST_PROGRAMS=(mount.nfs mount.cifs rpc.nfsd smbd restic rclone)
# shellcheck source=tests/guest/emulated-host.sh
. "$(dirname "$0")/emulated-host.sh"
