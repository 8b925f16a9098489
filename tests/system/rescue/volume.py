# SPDX-License-Identifier: LGPL-2.1-or-later
"""Find the structures of a volume, and give it the layout and the state of a dead ESXi host.

usage: volume.py IMAGE METHOD [ARGUMENT...]
"""
import struct
import sys
import time
from pathlib import Path

from patch_esxi import BLOCK, HOST, MIB, SLOT, EsxiPatch, transaction

HEARTBEATS = 0x300000
IN_USE = 0xABCDEF02
DIRECT_BLOCKS = 320


class Volume(EsxiPatch):
    def on_disk(self, at):
        return next(d.base + p + at - low for low, size, p, d in self.fs.volume.runs if low <= at < low + size)

    def descriptor(self, path):
        """The disk offset of the fields of a file descriptor."""
        return self.on_disk(self.find(path).at + self.md)

    def addresses(self, path):
        return self.on_disk(self.find(path).at + self.fs.lay.array_at)

    def first_block(self, path):
        """The volume offset of what the first address names: a pointer block, if the file has any."""
        return self.fs.block_offset(self.fs.lay.parse(self.find(path).array[0]), 0)

    def pointers(self, path):
        return self.on_disk(self.first_block(path))

    def data(self, path, offset):
        """The disk offset of a byte of a file, or None in a hole."""
        inode = self.find(path)
        n, rest = divmod(int(offset), inode.block_size)
        if not inode.blocks:
            return self.on_disk(inode.at + self.fs.lay.array_at + rest)
        address = dict(inode.entries()).get(n)
        return address and self.on_disk(self.fs.block_offset(address, n) + rest)

    def interleave(self, path, other):
        """Exchange every second block of two files."""
        inodes, layout = (self.find(path), self.find(other)), "Q" if self.fs.lay.six else "I"
        tables = self.first_block(path), self.first_block(other)
        for n in range(1, inodes[0].blocks, 2):
            ours, theirs = (table + n * struct.calcsize(layout) for table in tables)
            old, new = self.get(ours, layout), self.get(theirs, layout)
            self.put(ours, layout, new)
            self.put(theirs, layout, old)

    def used_slot(self):
        slots = range(HEARTBEATS, HEARTBEATS + (4 * MIB if self.fs.lay.six else MIB), self.md)
        return next((at for at in slots if self.get(at, "I") == IN_USE), None)

    def lock(self, path):
        slot = self.used_slot()
        owner = self.fs.volume.read(slot + 0x1C, len(HOST))
        self.write(self.find(path).at + 0x0C, struct.pack("<QQQI16s", slot, self.get(slot + 0x0C, "Q"), 100, 1, owner))

    def crash(self, path):
        """A host has died with the file open.  On VMFS-6, the last two blocks of the file are only in its journal."""
        inode = self.find(path)
        if not self.fs.lay.six:
            if not self.used_slot():
                self.heartbeat(2, SLOT)
            return self.lock(path)
        fields, slots = inode.at + self.md, []
        for n in sorted(dict(inode.entries()))[-2:]:
            at = self.slot(inode, n)
            record = (at % BLOCK, self.fs.volume.read(at, 8))
            slots.append(transaction(len(slots) + 1, inode.at, at - at % BLOCK, [record]))
            self.put(at, "Q", 0)
        counters = (0x24, 0x50)
        slots.append(transaction(3, inode.at, fields, [(at, self.fs.volume.read(fields + at, 4)) for at in counters]))
        for at in counters:
            self.add(fields + at, "I", -2)
        self.journal(slots)
        self.lock(path)

    def live(self, flag):
        """Create the file, and write the heartbeat until it is removed."""
        Path(flag).touch()
        while Path(flag).exists():
            self.put(SLOT + 0x14, "Q", time.time_ns() // 1000)
            time.sleep(0.1)

    def move_sub_blocks(self, spare, first):
        """Exchange the extension of .sbc.sf with the blocks of a lazy-zeroed file, from volume block FIRST on."""
        other, pool, table = self.find(spare), self.fs.of_kind["SB"], self.first_block("/.sbc.sf")
        position = {self.fs.block_offset(address, n) // MIB: n for n, address in other.entries()}
        headers = [pool.head_offset(cluster) for cluster in range(64)]
        for n in range(DIRECT_BLOCKS, pool.inode.blocks):
            block = int(first) + n - DIRECT_BLOCKS
            ours, theirs = table + 8 * n, self.slot(other, position[block])
            old, new = self.get(ours, "Q"), self.get(theirs, "Q")
            source, target = self.fs.block_offset(self.fs.lay.parse(old), 0), block * MIB
            for at in (offset % MIB for offset in headers if offset // MIB == n):
                self.write(target + at, self.fs.volume.read(source + at, 2 * BLOCK))
                self.put(target + at + 4, "Q", target + at)
                self.write(source + at, bytes(2 * BLOCK))
            self.put(ours, "Q", new & ~0x80)
            self.put(theirs, "Q", old | 0x80)

    def move_pointers(self, path, cluster):
        """Move the first block of a file from sub-block cluster 0 to an empty one."""
        old, new = self.find(path).array[0], 2 | int(cluster) << 6
        source, target = self.first_block(path), self.fs.block_offset(self.fs.lay.parse(new), 0)
        self.write(target, self.fs.volume.read(source, 65536))
        self.write(source, bytes(65536))
        self.put(self.find(path).at + self.fs.lay.array_at, "Q", new)
        for number, resource, change in (0, old >> 56, 1), (int(cluster), 0, -1):
            head = self.header("SB", number)
            self.add(head + 0x80, "Q", change << resource)
            self.add(head + 0x22, "H", change)
            self.put(head + 0x8E0 + 4 * resource, "I", 0 if change > 0 else self.find(path).addr)


if __name__ == "__main__":
    result = getattr(Volume(sys.argv[1]), sys.argv[2])(*sys.argv[3:])
    if isinstance(result, int):
        print(result)
