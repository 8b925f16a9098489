#!/bin/sh
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full, long
# Plants a bug against each invariant, which a test of CI must find.  See --help.
exec python3 -B "$(dirname "$0")/seeded_bugs.py" "$@"
