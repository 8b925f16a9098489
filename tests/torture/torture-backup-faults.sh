#!/bin/sh
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci, long
# Three weeks of the simulated year, for B1 and B4: a target fills up, a target hangs, and a host dies during a run.
unset LUNETTE_SLOW
LUNETTE_TORTURE_KINDS='full_target unnoticed_hang host_death' exec "$(dirname "$0")/torture-backup.sh"
