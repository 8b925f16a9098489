#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full
# Late writes of a dead host and of a failed path; see array_faults.py.
LUNETTE_GUEST="late_tas0 late_tas1 late_closed late_own late_own_groups" exec "$(dirname "$0")/hosts.sh"
