# SPDX-License-Identifier: LGPL-2.1-or-later
"""What each file may contain and which host may write it, judged only by requests and their answers."""
import threading

from lab import Violation


class Block:
    def __init__(self):
        self.possible = {0}  # the last synced value, and all that were sent since
        self.latest = 0
        self.writer = None  # of the latest value, until it is synced


class Ledger:
    def __init__(self, name, blocks):
        self.name = name
        self.blocks = [Block() for _ in range(blocks)]
        self.holder = None
        self.lock = threading.Lock()

    def opened(self, mount):
        """Returns False if the answer may be outdated."""
        with self.lock:
            if mount.doomed:
                return False
            if self.holder:
                mount.lab.report_error(self.holder, f"two writers: {mount.name} also opened {self.name}")
                mount.lab.counts["takeovers"] += 1
            self.holder = mount
            return True

    def closing(self, mount):
        with self.lock:
            if self.holder is mount and not mount.doomed:
                self.holder = None

    def writing(self, mount, index, value):
        """Returns False if another host has the file, so that the write must fail."""
        with self.lock:
            if self.holder is not mount:
                return False
            block = self.blocks[index]
            block.possible.add(value)
            block.latest = value
            block.writer = mount
            return True

    def synced(self, mount):
        with self.lock:
            for block in self.blocks:
                if block.writer is mount and self.holder is mount:
                    block.possible = {block.latest}
                    block.writer = None

    def check(self, mount, index, sectors):
        with self.lock:
            block = self.blocks[index]
            if self.holder is not mount:
                return
            found = f"{mount.name} reads {sorted(sectors)} in block {index} of {self.name}"
            if not sectors <= block.possible:
                raise Violation(f"a synced write is lost: {found}, not {sorted(block.possible)}")
            if block.writer and (block.writer is mount or not block.writer.doomed):
                if sectors != {block.latest}:
                    raise Violation(f"an acknowledged write of {block.writer.name} is lost: {found}, "
                                    f"not {block.latest}")
            else:
                # What a dead host has left must not change after its successor has seen it.
                block.possible = sectors
                block.writer = None
