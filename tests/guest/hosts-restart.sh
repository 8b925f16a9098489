#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full
# The array restarts, and loses its write cache or its keys, under a running VM; see array_faults.py.
LUNETTE_GUEST="cache cache_no_fua cache_write_back keys_kept keys_lost" exec "$(dirname "$0")/hosts.sh"
