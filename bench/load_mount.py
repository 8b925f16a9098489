# SPDX-License-Identifier: LGPL-2.1-or-later
"""The I/O of a guest's disk file through the mount, against the same blocks of the raw image."""
import contextlib
import os
from collections.abc import Callable, Iterator

from load_fio import MIB, Reads, fio
from places import run

Peer = tuple[str, Callable[[], float]]
RAW, ALONE, SHARED = "raw file, O_DIRECT", "our mount", "two hosts, qemu_locks"
RANDOM = ["--bs=4k", "--direct=1", "--time_based"]
# Title, fio's options, goal.
CASES = [
    ("4 KiB random read, direct, 4 jobs at depth 8", [*RANDOM, "--rw=randread", "--numjobs=4", "--iodepth=8"], 0.85),
    ("4 KiB random read, direct, depth 32", [*RANDOM, "--rw=randread", "--iodepth=32"], 0.8),
    ("4 KiB random write, direct, depth 32", [*RANDOM, "--rw=randwrite", "--iodepth=32"], 0.7),
    ("4 KiB random write, direct, 8 threads", [*RANDOM, "--rw=randwrite", "--numjobs=8", "--ioengine=psync"], 0.7),
    ("1 MiB write with fsync, direct", ["--bs=1M", "--direct=1", "--rw=write", "--fsync=1"], 0.85),
    ("1 MiB sequential read, buffered", ["--bs=1M", "--direct=0", "--rw=read"], 0.6),
]


class DiskFile:
    def __init__(self, file: Reads, seconds: float) -> None:
        self.file, self.bench, self.seconds = file, file.b, seconds

    @contextlib.contextmanager
    def shared(self) -> Iterator[str]:
        """A second host is mounted, and this one holds the file, as it does for QEMU."""
        other = self.bench.path("other")
        os.makedirs(other, exist_ok=True)
        run(self.bench.prog("vmfs-fuse"), "-o", "shared", "--control-dir", other + ".ctl", self.file.img, other)
        try:
            self.bench.mount_ours(self.file.img, "-o", "qemu_locks")
            try:
                with open(os.path.join(self.bench.mnt, "data"), "r+b", buffering=0) as holder:
                    holder.write(b"x")
                    yield self.bench.mnt
            finally:
                self.bench.unmount_ours()
        finally:
            run(self.bench.prog("vmfs-fuse"), "-u", other)

    def rate(self, path: str, *options: str) -> float:
        result = fio(f"--filename={path}", f"--size={self.file.size}", f"--runtime={int(self.seconds * 1000)}ms",
                     *options)
        return float(result["bw_bytes"] / MIB)

    def peers(self, options: list[str]) -> list[Peer]:
        def mounted(place: contextlib.AbstractContextManager[str]) -> float:
            with place as directory:
                return self.rate(os.path.join(directory, "data"), *options)

        def raw(*more: str) -> float:
            return self.rate(self.file.img, f"--offset={self.file.offset}", *options, *more)

        buffered: list[Peer] = [("raw file, buffered", raw)] if "--direct=0" in options else []
        return [(RAW, lambda: raw("--direct=1")), *buffered,
                (ALONE, lambda: mounted(self.bench.ours(self.file.img))),
                (SHARED, lambda: mounted(self.shared()))]
