#!/bin/sh
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full, exclusive
QEMU10=1 exec "$(dirname "$0")/tools-debian.sh"
