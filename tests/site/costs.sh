#!/bin/sh
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci, long
# Multiplies each dimension of a site in turn, and bounds what idling and everyday operations cost (S1 and S2).
exec python3 -B "$(dirname "$0")/costs.py" "$@"
