# SPDX-License-Identifier: LGPL-2.1-or-later
"""fio through our mount, the raw file, and what else serves a file over FUSE."""
import json
import os
import subprocess

from places import DEBIAN_VMFS_FUSE, Failed, drop_caches

MIB = 1 << 20
# vmfs-fuse does its I/O in huge pages, which can be several times faster.  To compare like with like, fio takes its
# buffers from the middle of a heap of transparent huge pages.
HUGE_HEAP = "glibc.malloc.hugetlb=1:glibc.malloc.top_pad=%d:glibc.malloc.mmap_max=0" % (64 * MIB)
HUGE_BUFFERS = "--iomem_align=%d" % (4 * MIB)


def fio(*args, cold=True):
    """Runs fio (if @cold, uncached): what it says of the reads, or of the writes, and "cpu", fio's own CPU time by the time
    that it took."""
    if cold:
        drop_caches()
    p = subprocess.run(["fio", "--name=bench", "--output-format=json", "--group_reporting",
                        "--ioengine=libaio", "--randrepeat=0", HUGE_BUFFERS] + [str(a) for a in args],
                       env={**os.environ, "GLIBC_TUNABLES": HUGE_HEAP},
                       stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
    start = p.stdout.find("{")
    if p.returncode or start < 0:
        raise Failed("fio: %s" % (p.stderr.strip().splitlines() or ["status %d" % p.returncode])[-1])
    job = json.loads(p.stdout[start:])["jobs"][0]
    if job["error"]:
        raise Failed("fio: error %d" % job["error"])
    r = job["write" if job["write"]["io_bytes"] else "read"]
    r["cpu"] = (job["usr_cpu"] + job["sys_cpu"]) / 100
    return r


def find_in_image(img, f, size):
    """The file's offset in the image, if it is in one piece."""
    first = f.read(4096)
    with open(img, "rb") as i:
        pos, end = 0, os.fstat(i.fileno()).st_size
        while pos < end:
            try:
                pos = os.lseek(i.fileno(), pos, os.SEEK_DATA) // MIB * MIB
            except OSError:
                break
            if os.pread(i.fileno(), 4096, pos) == first:
                if all(os.pread(i.fileno(), 4096, pos + o) == os.pread(f.fileno(), 4096, o)
                       for o in range(0, size, MIB)):
                    return pos
            pos += MIB
    raise Failed("the file isn't in one piece in the image")


class Reads:
    """A file of random bytes on a fresh volume, and where its bytes are in the image."""

    def __init__(self, bench, size):
        self.b, self.size = bench, size
        self.img = bench.path("read.img")
        bench.format(self.img, "16G")
        with bench.ours(self.img) as d, open(os.path.join(d, "data"), "wb") as f:
            for _ in range(size // MIB):
                f.write(os.urandom(MIB))
            f.flush()
            os.fsync(f.fileno())
        with bench.ours(self.img) as d, open(os.path.join(d, "data"), "rb") as f:
            self.offset = find_in_image(self.img, f, size)

    def peers(self):
        b, img = self.b, self.img

        def raw(args, offset):
            return fio("--filename=" + img, *offset(self.offset), *args, "--direct=1")

        def ours(args, offset):
            with b.ours(img) as d:
                return fio("--filename=" + os.path.join(d, "data"), *offset(0), *args)

        def passthrough(args, offset):
            with b.passthrough_ll(b.dir) as d:
                return fio("--filename=" + os.path.join(d, "read.img"), *offset(self.offset), *args)

        def debian(args, offset):
            with b.debian(DEBIAN_VMFS_FUSE, img) as d:
                return fio("--filename=" + os.path.join(d, "data"), *offset(0), *args)

        return [("raw file, O_DIRECT", raw), ("our mount", ours), ("passthrough_ll", passthrough),
                ("Debian's vmfs-fuse", debian)]

    def case(self, kind, depth, direct, seconds):
        """(title, unit, [(peer, function)], which ratios are wanted)"""
        args = ["--readonly", "--direct=%d" % direct, "--iodepth=%d" % depth]
        if kind == "seq":
            args += ["--rw=read", "--bs=1M", "--size=%d" % self.size]
            title, unit = "1 MiB sequential read, depth %d" % depth, "MiB/s"
            offset = lambda o: ["--offset=%d" % o]
            value = lambda r: r["bw_bytes"] / MIB
        else:
            # each job has its own quarter, no block twice: what is cached by one helps no other
            args += ["--rw=randread", "--bs=4k", "--numjobs=4", "--size=%d" % (self.size // 4),
                     "--offset_increment=%d" % (self.size // 4), "--runtime=%dms" % (1000 * seconds)]
            title, unit = "4 KiB random read, 4 jobs, depth %d" % depth, "IOPS"
            offset = lambda o: ["--offset=%d" % o]
            value = lambda r: r["iops"]
        title += ", direct=%d" % direct

        def bind(f):
            return lambda: value(f(args, offset))

        return title, unit, [(name, bind(f)) for name, f in self.peers()]


class Writes:
    """1 MiB writes, an fsync after each."""

    def __init__(self, bench, size):
        self.b, self.size = bench, size
        self.img = bench.path("write.img")
        self.count = 0
        bench.format(self.img, "16G")
        for d in (bench.dir,):
            with open(os.path.join(d, "old"), "wb") as f:
                self._fill(f)
        with bench.ours(self.img) as d, open(os.path.join(d, "old"), "wb") as f:
            self._fill(f)

    def _fill(self, f):
        for _ in range(self.size // MIB):
            f.write(os.urandom(MIB))
        f.flush()
        os.fsync(f.fileno())

    def case(self, new, direct):
        args = ["--rw=write", "--bs=1M", "--iodepth=1", "--fsync=1", "--fallocate=none",
                "--size=%d" % self.size]
        b = self.b

        def target(d):
            if not new:
                return os.path.join(d, "old")
            self.count += 1             # never written before, neither there nor below
            return os.path.join(d, "new%d" % self.count)

        def write(d, direct):
            path = target(d)
            return fio("--filename=" + path, *args, "--direct=%d" % direct)["bw_bytes"] / MIB

        def raw():
            return write(b.dir, 1)

        def ours():
            with b.ours(self.img) as d:
                return write(d, direct)

        def passthrough():
            with b.passthrough_ll(b.dir) as d:
                return write(d, direct)

        title = "1 MiB write, fsync each, %s, direct=%d" % ("new file" if new else "old file",
                                                           direct)
        return title, "MiB/s", [("raw file, O_DIRECT", raw), ("our mount", ours),
                                ("passthrough_ll", passthrough)]
