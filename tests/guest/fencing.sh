#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full
# Raw device mappings on the kernel's SCSI target, and VMs on NFS, in an emulated host that runs fencing-host.sh.
HOST_SCRIPT=$(dirname "$0")/fencing-host.sh
HOST_PROGRAMS=(iscsid sg_persist rpc.nfsd)
# shellcheck source=tests/guest/emulated-host.sh
. "$(dirname "$0")/emulated-host.sh"
