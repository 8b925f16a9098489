#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci, long
# torture-files.sh on mounts with qemu_locks.  Writers take QEMU's image locks, or write without them.
export LUNETTE_VERSION=${LUNETTE_VERSION:-6}
MOUNT_OPTIONS=qemu_locks=0 "$(dirname "$0")/torture-files.sh" &&
	MOUNT_OPTIONS=qemu_locks=1,yield_locks "$(dirname "$0")/torture-files.sh"
