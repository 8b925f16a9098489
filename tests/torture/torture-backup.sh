#!/bin/sh
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci, long
# A simulated year of backup jobs with faults, checked against the invariants B1 to B7.
here=$(dirname "$0")
PYTHONPATH=$here/cluster exec python3 -B "$here/backup/main.py"
