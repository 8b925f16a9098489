# SPDX-License-Identifier: LGPL-2.1-or-later
"""Virtual disks as files: copies beside qemu-img and cp, chains to raw bytes, snapshots."""
import os
import random
import shutil
import time

from places import run, timed

MIB, GIB = 1 << 20, 1 << 30


class Vdisks:
    def __init__(self, bench, size):
        self.dir, self.size = os.path.join(bench.dir, "vdisk"), size
        self.vdisk = os.path.join(bench.build, "vdisk")
        os.mkdir(self.dir)
        raw, rng = self.path("raw.img"), random.Random(1)
        with open(raw, "wb") as f:
            f.truncate(size)
            for at in range(0, size, 8 * MIB):          # half of it, in runs
                f.seek(at)
                f.write(rng.randbytes(4 * MIB))
        run(self.vdisk, "convert", raw, self.path("base.vmdk"))
        run("qemu-img", "convert", "-f", "raw", "-O", "qcow2", raw, self.path("base.qcow2"))

    def close(self):
        shutil.rmtree(self.dir)

    def path(self, name):
        return os.path.join(self.dir, name)

    def _copy(self, *args):
        took = timed(*args, self.path("copy.vmdk"))
        for n in os.listdir(self.dir):
            if n.startswith("copy"):
                os.unlink(self.path(n))
        return self.size / MIB / took

    def copies(self):
        """All durable when they end, as ours is."""
        flat = self.path("base-flat.vmdk")
        return {
            "vdisk clone": lambda: self._copy(self.vdisk, "clone", self.path("base.vmdk")),
            "qemu-img, VMDK": lambda: self._copy("qemu-img", "convert", "-t", "writeback", "-f", "vmdk", "-O", "vmdk", self.path("base.vmdk")),
            "qemu-img, qcow2": lambda: self._copy("qemu-img", "convert", "-t", "writeback", "-f", "raw", "-O", "qcow2", flat),
            "cp --sparse": lambda: self._copy("sh", "-c", 'cp --sparse=always --reflink=never "$0" "$1" && sync "$1"', flat),
        }

    def chain(self, links):
        """The top of a chain with so many deltas, which are empty."""
        top = self.path("base.vmdk")
        for _ in range(links):
            top = run(self.vdisk, "snapshot", "create", top).strip()
        return top

    def fold(self, top):
        run(self.vdisk, "snapshot", "consolidate", top)

    def reads(self, top):
        """All of it, to raw bytes, durable when it ends."""
        out = self.path("out.img")

        def one(*args):
            took = timed(*args, out)
            os.unlink(out)
            return self.size / MIB / took
        return {"vdisk": lambda: one(self.vdisk, "convert", "--as", "raw", top),
                "qemu-img": lambda: one("qemu-img", "convert", "-t", "writeback", "-f", "vmdk", "-O", "raw", top),
                "qemu-img, qcow2": lambda: one("qemu-img", "convert", "-t", "writeback", "-f", "qcow2", "-O", "raw",
                                               self.path("base.qcow2"))}

    def snapshot(self, size):
        """Seconds to take one of a disk of this size, and to delete it."""
        disk = self.path("sized.vmdk")
        run(self.vdisk, "create", disk, size)
        start = time.monotonic()
        top = run(self.vdisk, "snapshot", "create", disk).strip()
        taken = time.monotonic()
        run(self.vdisk, "snapshot", "consolidate", top)
        deleted = time.monotonic()
        run(self.vdisk, "delete", disk)
        return taken - start, deleted - taken
