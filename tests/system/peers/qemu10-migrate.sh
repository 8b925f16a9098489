#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full
# qemu-migrate.sh with QEMU 10.
QEMU10=$("$(dirname "$0")/../../../scripts/fetch-qemu10") || exit
PATH=$QEMU10/bin:$PATH exec "$(dirname "$0")/qemu-migrate.sh"
