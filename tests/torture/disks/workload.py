# SPDX-License-Identifier: LGPL-2.1-or-later
"""Chooses the guest's requests.  The changes of one batch never overlap, so their order does not matter."""
import itertools

from memory import BATCH_REQUESTS, DISCARD, DISKS, FLUSH, READ, WRITE, ZEROES, Request
from model import MIB

BOOT_DISK = DISKS - 1  # its first MiB has the guest's code
FRONT_BLOCKS = 4  # used at the start of the sparse disk
SLOW_MARK = "SLOW"  # the stamp by which the array knows the writes to delay
FOCUS_BLOCKS = 2
WINDOW = 256  # sectors of each of those blocks that get the small requests
AHEAD_MIB = 32  # how far the product may allocate in front of a sequential writer
UNUSED = range(256 * MIB, 768 * MIB)  # sectors of disk 0 that are only ever discarded
UNUSED_IF_SMALL = range(48 * MIB, 96 * MIB)


def without_overlaps(requests):
    kept = []
    for new in requests:
        if not any(old.disk == new.disk and -new.count < new.sector - old.sector < old.count for old in kept):
            kept.append(new)
    return kept


def read_back(discard):
    """A discard may leave data in place.  This read decides what its sectors contain from then on."""
    return discard._replace(kind=READ, barrier=True)


def discard_block(disk, block):
    discard = Request(DISCARD, disk, block, MIB)
    return [discard, read_back(discard)]


class Workload:
    def __init__(self, rnd, sizes):
        self.rnd = rnd
        self.first_sizes = list(sizes)
        self.next_stamp = 1
        self.refocus(sizes)

    def blocks(self, disk, sizes):
        """The first sector of each MiB that the guest uses.

        On the sparse disk 0, they are at both ends, and around 4 GiB and 2 TiB.
        """
        if disk:
            return list(range(MIB if disk == BOOT_DISK else 0, sizes[disk], MIB))
        last = self.first_sizes[0] - MIB
        starts = [*range(0, FRONT_BLOCKS * MIB, MIB), 2**23 - MIB, 2**23, 2**32 - MIB, 2**32]
        return [start for start in starts if start < last] + list(range(last, sizes[0], MIB))

    def refocus(self, sizes):
        """Turns to other blocks.  If the guest kept rewriting all of them, it would hide lost writes and CBT marks."""
        self.focus = []
        for disk in range(DISKS):
            blocks = self.blocks(disk, sizes)
            first = self.rnd.randrange(len(blocks))
            self.focus.append((blocks + blocks)[first:first + FOCUS_BLOCKS])
        self.window = self.rnd.randrange(0, MIB, WINDOW)
        self.batches = self._generate([self._stream, self._scattered, self._scattered, self._neighbours, self._mixed,
                                       self._mixed, self._release, self._unused])

    def commit_only(self):
        """Until the next refocus()."""
        self.batches = self._generate([self._commit])

    def read_only(self):
        """Until the next refocus()."""
        self.batches = itertools.repeat([Request(READ, BOOT_DISK, MIB, 1)])

    def fill(self, disk, sectors):
        """Batches that write a range in order, one request at a time."""
        return [[self._write(disk, sector, 128)] for sector in sectors[::128]]

    def sweep(self, sizes, writing, share=1):
        """Batches that read the blocks in focus, and a share of the others."""
        for disk in range(DISKS):
            for block in self.blocks(disk, sizes):
                if block not in self.focus[disk] and self.rnd.random() >= share:
                    continue
                requests = [Request(READ, disk, block, MIB)]
                if writing:
                    requests.append(self._somewhere(WRITE, (disk + 1) % DISKS, 1))
                yield requests

    def _generate(self, styles):
        while True:
            for style in self.rnd.sample(styles, len(styles)):
                yield from style(self.rnd.randrange(DISKS))

    def _write(self, disk, sector, count, barrier=False):
        stamp = self.next_stamp if self.rnd.random() < 0.97 else 0
        self.next_stamp += count
        return Request(WRITE, disk, sector, count, stamp, barrier)

    def _position(self, disk, count):
        block = self.rnd.choice(self.focus[disk])
        may_cross = block + MIB in self.focus[disk]
        offset = self.window + self.rnd.randrange(WINDOW)
        if not may_cross:
            offset = min(offset, MIB - count)
        return block + offset - offset % self.rnd.choice([1, 8])

    def _somewhere(self, kind, disk, count):
        sector = self._position(disk, count)
        if kind == WRITE:
            return self._write(disk, sector, count)
        return Request(kind, disk, sector, count, unmap=kind == ZEROES and self.rnd.random() < 0.5)

    def _clear(self, disk, block):
        """Makes the next write to a block a first write, if the disk can release space."""
        if self.rnd.random() < 0.4:
            return [Request(ZEROES, disk, block, MIB, unmap=self.rnd.random() < 0.7)]
        return discard_block(disk, block)

    def _release(self, disk):
        yield self._clear(disk, self.rnd.choice(self.focus[disk]))

    def _stream(self, disk):
        """Sequential writes without flushes, which end somewhere in the focus."""
        blocks = self.focus[disk]
        if self.rnd.random() < 0.5:
            for block in blocks:
                yield self._clear(disk, block)
        count = self.rnd.choice([3, 8, 32, 128, 256])
        depth = self.rnd.choice([1, 8, 8])
        sectors = [sector for block in blocks for sector in range(block, block + MIB - count + 1, count)]
        for first in range(0, min(len(sectors), self.rnd.randint(9, 32)), 8):
            yield [self._write(disk, sector, count, barrier=depth == 1) for sector in sectors[first:first + 8]]

    def _scattered(self, disk):
        writes = [self._somewhere(WRITE, disk, 8) for _ in range(BATCH_REQUESTS - 1)]
        flushes = [Request(FLUSH, disk, barrier=True)] if self.rnd.random() < 0.5 else []
        yield without_overlaps(writes) + flushes

    def _commit(self, _):
        """First writes to the sparse disk, and flushes that wait for them."""
        yield [Request(ZEROES, 0, 0, FRONT_BLOCKS * MIB, unmap=True)]
        for block in self.rnd.sample(range(FRONT_BLOCKS), FRONT_BLOCKS):
            writes = [self._write(0, block * MIB + offset, 8) for offset in self.rnd.sample(range(0, MIB, 8), 4)]
            writes[0] = writes[0]._replace(count=1, stamp=int.from_bytes(SLOW_MARK.encode(), "little"))
            yield writes + [Request(FLUSH, 0, barrier=True)]

    def _neighbours(self, disk):
        """Concurrent writes that share grains, and the sectors of a 4 KiB LUN."""
        counts = [self.rnd.choice([1, 1, 2, 3, 7, 9]) for _ in range(8)]
        first = self._position(disk, sum(counts))
        writes = [self._write(disk, first + sum(counts[:i]), count) for i, count in enumerate(counts)]
        self.rnd.shuffle(writes)
        yield writes + [Request(READ, disk, first, sum(counts), barrier=True)]

    def _mixed(self, _):
        kinds = self.rnd.choices([WRITE, READ, ZEROES, DISCARD], [4, 2, 1, 1], k=BATCH_REQUESTS // 2)
        requests = without_overlaps(self._somewhere(kind, self.rnd.randrange(DISKS), self.rnd.choice([1, 8, 21, 150]))
                                    for kind in kinds)
        yield requests + [read_back(request) for request in requests if request.kind == DISCARD]

    def _unused(self, _):
        """Discards space that was never written, and reads some that may have been allocated ahead."""
        unused = UNUSED if self.first_sizes[0] > UNUSED.stop else UNUSED_IF_SMALL
        yield [Request(DISCARD, 0, self.rnd.choice(unused), 16 * MIB),
               Request(READ, 0, FRONT_BLOCKS * MIB + self.rnd.randrange(AHEAD_MIB * MIB), 64)]
