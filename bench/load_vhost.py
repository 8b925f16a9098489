# SPDX-License-Identifier: LGPL-2.1-or-later
"""A file served as a machine's disk over vhost-user, beside qemu-storage-daemon, the raw file and the mount."""
import json
import os
import subprocess
import time

from load_fio import MIB, find_in_image, fio
from places import Failed, end, run

CASES = (("4 KiB random read, depth 1", 4096, "read", 1, False),
         ("4 KiB random read, depth 32", 4096, "read", 32, False),
         ("4 KiB random write, depth 1", 4096, "write", 1, False),
         ("4 KiB random write, depth 32", 4096, "write", 32, False),
         ("256 KiB sequential read, depth 4", 262144, "read", 4, True),
         ("256 KiB sequential write, depth 4", 262144, "write", 4, True))


def place(pid, cpus):
    """All threads of a process run on these CPUs; those that they start, too."""
    for tid in os.listdir("/proc/%d/task" % pid):
        try:
            os.sched_setaffinity(int(tid), cpus)
        except ProcessLookupError:
            pass


class Vhost:
    """A volume with a thick and a thin file, both written, and a raw file beside it; all on the same disk.  Or
    @devices: the block devices of the volume and of what is beside it."""

    def __init__(self, bench, size, seconds, devices=None, same_bytes=False):
        self.b, self.size, self.seconds = bench, size, seconds
        self.load = os.path.join(os.path.dirname(bench.build), "bench", "vhost-load")
        if not os.access(self.load, os.X_OK):
            raise Failed("no %s: make bench/vhost-load" % self.load)
        self.img, self.raw = devices or (bench.path("vhost.img"), bench.path("vhost.raw"))
        self.driver = "host_device" if devices else "file"
        self.qsd, self.fresh = None, 0
        bench.format(self.img, None if devices else "16G")
        self.pid = bench.mount_ours(self.img)
        for path in (self.raw, self._in("thick"), self._in("fuse")):
            self._fill(path)
        self.peer_file, self.peer_window, self.fio_file, self.offset = self.raw, "", self.raw, 0
        if same_bytes:                  # the peers use the blocks of the thick file
            with open(self._in("thick"), "rb") as f:
                self.fio_file, self.offset = self.img, find_in_image(self.img, f, size)
            self.peer_window = ",offset=%d,size=%d" % (self.offset, size)
            self.peer_file = self.img + ",locking=off"
        with open(self._in("thin"), "wb") as f:
            f.truncate(size)
        for name in ("thick", "thin"):
            self._export(name)
        run(self.load, "--rw", "write", "--seq", "--block", MIB, "--depth", 4, "--requests", size // MIB,
            self._sock("thin"))
        self._start_qsd()

    def close(self):
        if self.qsd:
            end(self.qsd)
        self.b.unmount_ours()

    def _in(self, name):
        return os.path.join(self.b.mnt, name)

    def _sock(self, name):
        return self.b.path(name + ".vhost")

    def _fill(self, path):
        with open(path, "wb") as f:
            for _ in range(self.size // MIB):
                f.write(os.urandom(MIB))
            f.flush()
            os.fsync(f.fileno())

    def _export(self, name):
        run(self.b.prog("vmfs"), "export", self.img, "/" + name, "--vhost-user", self._sock(name))

    def _unexport(self, name):
        run(self.b.prog("vmfs"), "unexport", self.img, "/" + name)

    def _start_qsd(self):
        try:
            self.qsd = subprocess.Popen(
                ["qemu-storage-daemon", "--object", "iothread,id=t0", "--blockdev",
                 "driver=%s,node-name=f0,filename=%s,cache.direct=on,aio=io_uring" % (self.driver, self.peer_file),
                 "--blockdev", "driver=raw,node-name=n0,file=f0" + self.peer_window, "--export",
                 "type=vhost-user-blk,id=e0,node-name=n0,addr.type=unix,addr.path=%s,writable=on,writethrough=on,"
                 "num-queues=1,iothread=t0" % self._sock("qsd")], stdin=subprocess.DEVNULL)
        except OSError as e:
            raise Failed("qemu-storage-daemon: %s" % e)
        self._wait_for(self._sock("qsd"), self.qsd)

    @staticmethod
    def _wait_for(sock, server):
        deadline = time.monotonic() + 10
        while not os.path.exists(sock):
            if server.poll() is not None or time.monotonic() > deadline:
                raise Failed("%s doesn't serve" % server.args[0])
            time.sleep(0.02)

    def _vhost(self, case, name, pid):
        """Client and server have a CPU each.  With one request at a time, whether they share one, and which of them
        has the disk's interrupts, decides more than what they do: left to the scheduler, ratios of the same two
        programs scatter from 0.6 to 1.6."""
        cpus = sorted(os.sched_getaffinity(0))
        place(pid, {cpus[-1]})
        client = ["taskset", "-c", str(cpus[0])]
        try:
            return self._load(client, case, name, pid)
        finally:
            place(pid, set(cpus))

    def _load(self, client, case, name, pid):
        _, block, rw, depth, seq = case
        for again in (True, True, False):
            try:
                out = run(*client, self.load, "--block", block, "--rw", rw, "--depth", depth, "--seconds",
                          self.seconds, "--pid", pid, *(["--seq"] if seq else []), self._sock(name))
                break
            except Failed:              # qemu-storage-daemon 7.2 hangs up now and then: "vu_panic"
                if not again or pid == self.pid or not os.path.exists("/proc/%d" % pid):
                    raise
        r = json.loads(out)
        return r["iops"], r["requests"] / max(r["server_cpu_s"], 0.01)

    def _fio(self, case, path, engine, *more):
        _, block, rw, depth, seq = case
        r = fio("--filename=" + path, "--ioengine=" + engine, "--direct=1", "--bs=%d" % block,
                "--iodepth=%d" % depth, "--rw=%s%s" % ("" if seq else "rand", rw), "--size=%d" % self.size,
                "--time_based", "--runtime=%dms" % (1000 * self.seconds), *more, cold=False)
        return r["iops"], r["iops"] / max(r["cpu"], 0.001)

    def peers(self, case):
        """Each gives (requests per second, requests per second of the CPU of who talks to the disk: the server, or
        where there is none the client)."""
        return [("qemu-storage-daemon", lambda: self._vhost(case, "qsd", self.qsd.pid)),
                ("our export, thick", lambda: self._vhost(case, "thick", self.pid)),
                ("our export, thin", lambda: self._vhost(case, "thin", self.pid)),
                ("raw file, io_uring", lambda: self._fio(case, self.fio_file, "io_uring", "--offset=%d" % self.offset,
                                                         "--sync=dsync")),
                ("our mount", lambda: self._fio(case, self._in("fuse"), "libaio"))]

    def first_write(self):
        """MiB/s of 1 MiB writes into a file that is all holes."""
        self.fresh += 1
        name = "new%d" % self.fresh
        with open(self._in(name), "wb") as f:
            f.truncate(self.size)
        self._export(name)
        r = json.loads(run(self.load, "--rw", "write", "--seq", "--block", MIB, "--depth", 4, "--requests",
                           self.size // MIB, self._sock(name)))
        self._unexport(name)
        os.unlink(self._in(name))
        return r["mib_s"]
