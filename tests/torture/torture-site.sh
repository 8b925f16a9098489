#!/bin/sh
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full, exclusive
# torture-cluster.sh on the reference site.
export LUNETTE_TORTURE_SITE=1
export LUNETTE_SEEDS="${LUNETTE_SEEDS:-5}" LUNETTE_TORTURE_SECONDS="${LUNETTE_TORTURE_SECONDS:-120}"
exec "$(dirname "$0")/torture-cluster.sh"
