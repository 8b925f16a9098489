# SPDX-License-Identifier: LGPL-2.1-or-later
"""What the disks must contain, now and at each moment of the current step.

Contents are a dictionary from the address of a sector to its stamp.  A sector of zeroes has no entry.
"""
import itertools
from typing import NamedTuple

from lab import Violation
from memory import DISCARD, NOT_SENT, OK, READ, WRITE

MIB = 2048  # sectors
DISK_SPAN = 1 << 40  # the address of a sector is disk * DISK_SPAN + sector


class Image(NamedTuple):
    sizes: list  # in sectors
    contents: dict

    def first_disk(self):
        contents = {address: stamp for address, stamp in self.contents.items() if address < DISK_SPAN}
        return Image(self.sizes[:1], contents)


def addresses(request):
    first = request.disk * DISK_SPAN + request.sector
    return range(first, first + request.count)


def differences(one, other):
    return {address for address, _ in one.items() ^ other.items()}


def describe(wrong, found, expected):
    first, last = min(wrong), max(wrong)
    return (f"{len(wrong)} wrong sectors, from (disk, sector) {divmod(first, DISK_SPAN)} to {divmod(last, DISK_SPAN)}; "
            f"the first has the stamp {found.get(first, 0)} instead of {expected.get(first, 0)}")


def apply(contents, changes):
    for address, stamp in changes.items():
        if stamp:
            contents[address] = stamp
        else:
            contents.pop(address, None)


class Model:
    def __init__(self, image):
        self.sizes = list(image.sizes)
        self.contents = dict(image.contents)
        self.undecided = {}  # address: {another stamp that the next read may find: the changes of its batch}
        self.forget_history()

    def forget_history(self):
        self.base = dict(self.contents)
        self.history = []  # each batch since then, with its changes

    def complete(self, batch, stamps):
        changes = {}
        self.history.append((batch, changes))
        for request, found in zip(batch.requests, stamps):
            if request.kind == READ:
                self._check_read(request, found)
            else:
                self._change(request, changes, certain=True)

    def interrupt(self, batch, statuses):
        """The guest has died.  A request without an answer may have changed any of its sectors."""
        changes = {}
        self.history.append((batch, changes))
        for request, status in zip(batch.requests, statuses):
            if request.kind != READ and status != NOT_SENT:
                self._change(request, changes, certain=status == OK)

    def _change(self, request, changes, certain):
        span = addresses(request)
        if request.kind == WRITE and request.stamp:
            new = dict(zip(span, itertools.count(request.stamp)))
        else:
            smaller, larger = sorted((span, self.contents), key=len)
            new = {address: 0 for address in smaller if address in larger}
        if certain and request.kind != DISCARD:
            changes.update(new)
            apply(self.contents, new)
        else:
            for address, stamp in new.items():
                self.undecided.setdefault(address, {})[stamp] = changes

    def _check_read(self, request, found):
        span = addresses(request)
        for address in [address for address in self.undecided if address in span]:
            stamp = found[address - span.start]
            changes = self.undecided.pop(address).get(stamp)
            if changes is not None:
                changes[address] = stamp
                apply(self.contents, {address: stamp})
        expected = list(map(self.contents.get, span, itertools.repeat(0)))
        if found != expected:
            wrong = [address for address, one, other in zip(span, found, expected) if one != other]
            raise Violation("D1", f"the guest's {request}: {describe(wrong, dict(zip(span, found)), self.contents)}")

    def find_moment(self, image, invariant, what):
        """Finds the batch during which all disks were as in image.

        Returns the contents before that batch, and the batches from it on.
        """
        if image.sizes != self.sizes:
            raise Violation(invariant, f"{what} has disks of {image.sizes} sectors instead of {self.sizes}")
        contents = dict(self.base)
        wrong = differences(image.contents, contents)
        near_misses = []
        for index, (_, changes) in enumerate(self.history):
            matching = {address for address, stamp in changes.items() if image.contents.get(address, 0) == stamp}
            wrong -= matching
            if not wrong:
                return contents, [batch for batch, _ in self.history[index:]]
            near_misses.append((len(wrong), describe(wrong, image.contents, contents)))
            apply(contents, changes)
            wrong |= changes.keys() - matching
        raise Violation(invariant, f"{what} matches the disks at no moment; at best it has {min(near_misses)[1]}")
