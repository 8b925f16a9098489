#!/bin/sh
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full, exclusive
# 1,008 faults, spread over all twelve configurations of torture-storage.sh.
LUNETTE_SEEDS=12 LUNETTE_TORTURE_FAULTS=84 exec "$(dirname "$0")/torture-storage.sh"
