# SPDX-License-Identifier: LGPL-2.1-or-later
"""A thin LUN with a volatile write cache.

The image file always has what a reader sees.  The cache is kept as the earlier contents of unflushed blocks.
"""
import ctypes
import errno
import hashlib
import os
import subprocess

BLOCK = 512
CHUNK = 1 << 20
PUNCH_HOLE_KEEP_SIZE = 3
LIBC = ctypes.CDLL(None, use_errno=True)


class Medium:
    def __init__(self, path, block=BLOCK):
        self.block = block
        self.path = os.path.abspath(path)
        self.fd = os.open(path, os.O_RDWR)
        self.size = os.fstat(self.fd).st_size
        self.identifier = b"\x60" + hashlib.sha256(self.path.encode()).digest()[:15]
        self.earlier = {}  # offset of a block: its versions since the last durable one

    def read(self, offset, length):
        return os.pread(self.fd, length, offset)

    def write(self, offset, data, durable):
        if durable:
            self._harden(offset, len(data))
        else:
            self._remember(offset, data)
        os.pwrite(self.fd, data, offset)

    def zero(self, offset, length, durable):
        if durable:
            self._harden(offset, length)
        else:
            for start, count in self._allocated(offset, offset + length):
                self._remember(start, bytes(count))
        if length and LIBC.fallocate64(self.fd, PUNCH_HOLE_KEEP_SIZE, ctypes.c_int64(offset), ctypes.c_int64(length)):
            raise OSError(ctypes.get_errno(), "cannot punch a hole", self.path)

    def flush(self):
        self.earlier.clear()

    def lose_cache(self, rng, share):
        """Returns the number of blocks that went back.  With a share of 1, nothing unflushed survives."""
        lost = [offset for offset in self.earlier if rng.random() < share]
        for offset in lost:
            versions = self.earlier[offset]
            os.pwrite(self.fd, versions[0] if share == 1 else rng.choice(versions), offset)
        self.flush()
        return len(lost)

    def resize(self, size):
        self._harden(size, self.size - size)
        os.ftruncate(self.fd, size)
        self.size = size

    def save(self, path):
        subprocess.run(["cp", "--sparse=always", self.path, path], check=True)

    def restore(self, path):
        self.flush()
        subprocess.run(["cp", "--sparse=always", path, self.path], check=True)
        self.size = os.fstat(self.fd).st_size

    def _harden(self, offset, length):
        blocks = range(offset, offset + length, self.block)
        if len(blocks) > len(self.earlier):
            blocks = [at for at in self.earlier if at in blocks]
        for at in blocks:
            self.earlier.pop(at, None)

    def _remember(self, offset, new):
        old = self.read(offset, len(new))
        if old == new:
            return
        for at in range(0, len(old), self.block):
            if old[at:at + self.block] != new[at:at + self.block]:
                self.earlier.setdefault(offset + at, []).append(old[at:at + self.block])

    def _allocated(self, start, end):
        while start < end:
            try:
                start = os.lseek(self.fd, start, os.SEEK_DATA)
            except OSError as error:
                if error.errno == errno.ENXIO:
                    return
                raise
            stop = min(os.lseek(self.fd, start, os.SEEK_HOLE), start + CHUNK, end)
            if start < stop:
                yield start, stop - start
            start = stop
