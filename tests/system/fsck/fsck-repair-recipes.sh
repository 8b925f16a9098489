#!/bin/sh
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci
# Every corruption recipe is repaired, checked again and undone.
CK_RUN_CASE=recipes exec tests/unit/fsck/check_fsck_repair
