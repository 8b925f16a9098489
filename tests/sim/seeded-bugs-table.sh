#!/bin/sh
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci
# Each seeded bug is still in the code, and CI still runs the test that finds it.
exec python3 -B "$(dirname "$0")/seeded_bugs.py" --table
