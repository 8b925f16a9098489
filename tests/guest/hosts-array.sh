#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Array restarts and the late write of a dead host, under running VMs; see array_faults.py.
LUNETTE_GUEST="keys_kept keys_lost late_tas0 late_tas1 late_closed late_own" exec "$(dirname "$0")/hosts.sh"
