#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci, long
# torture-disks.sh on each kind of local storage.  With LUNETTE_SLOW=1, the power fails during and after each operation.
set -eu
options=()
[ "${LUNETTE_SLOW:-0}" = 0 ] || options=(--all-cuts)
for storage in image device directory; do
	"$(dirname "$0")/torture-disks.sh" --storage $storage "${options[@]}"
done
