# SPDX-License-Identifier: LGPL-2.1-or-later
"""usage: lying_target.py IMAGE

The target of tests/array, with defects that vmfs-qualify must find.
"""
import asyncio
import itertools
import sys

import target
from medium import BLOCK, Medium
from reservations import Reservations


class LyingMedium(Medium):
    sector_writes = itertools.count(1)

    def write(self, offset, data, durable):
        """Ignores FUA, and loses every tenth ATS."""
        if len(data) > BLOCK or next(self.sector_writes) % 10:
            super().write(offset, data, False)

    def flush(self):
        """Leaves everything in the cache."""

    def zero(self, offset, length, durable):
        super().zero(offset, length + BLOCK, durable)


target.Medium = LyingMedium
Reservations.allows_writes = lambda self, nexus: True
asyncio.run(target.main(sys.argv[1]))
