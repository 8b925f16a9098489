#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# The array loses its write cache under a running VM; see array_faults.py.
LUNETTE_GUEST="cache cache_no_fua cache_write_back" exec "$(dirname "$0")/hosts.sh"
