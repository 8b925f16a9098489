#!/bin/sh
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci
# Every seeded defect of the cluster protocol's machines, and of the journal's code, must be found by the
# simulators.
./tests/sim/vmfs-sim --mutations && exec ./tests/sim/vmfs-sim-journal --mutations
