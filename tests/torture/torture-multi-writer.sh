#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full, exclusive
# The storage torture test, while all hosts also write to one multi-writer disk.
LUNETTE_SEEDS=${LUNETTE_SEEDS:-4} exec "$(dirname "$0")/torture-storage.sh" --multi-writer
