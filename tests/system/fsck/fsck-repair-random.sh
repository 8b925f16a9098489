#!/bin/sh
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full
# The random corruptions of check_fsck_repair, with many seeds for each of VMFS-5 and VMFS-6.
CK_RUN_CASE=random LUNETTE_SEEDS=${LUNETTE_SEEDS:-1050} exec tests/unit/fsck/check_fsck_repair
