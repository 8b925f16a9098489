# SPDX-License-Identifier: LGPL-2.1-or-later
"""usage: locks.py DIRECTORY (part of qemu-locks.sh)"""
import errno
import fcntl
import os
import random
import struct
import subprocess
import sys
import threading
import unittest
from concurrent.futures import ThreadPoolExecutor
from fcntl import F_RDLCK, F_UNLCK, F_WRLCK
from pathlib import Path

from hosts import Host

T = Path(sys.argv.pop())
FLOCK = struct.Struct("hhqqi4x")
WRITES, FORBIDS_WRITES = 101, 201


def lock(file, start, kind=F_RDLCK, length=1, command=fcntl.F_OFD_SETLK):
    return FLOCK.unpack(fcntl.fcntl(file, command, FLOCK.pack(kind, 0, start, length, 0)))


def granted(*args, **options):
    try:
        lock(*args, **options)
    except BlockingIOError:
        return False
    return True


class QemuLocks(unittest.TestCase):
    """Host a gives up at once, and host b is patient."""

    @classmethod
    def setUpClass(cls):
        cls.a, cls.b = Host(T, "a", "qemu_locks=0"), Host(T, "b", "qemu_locks=120,threads=2")

    @classmethod
    def tearDownClass(cls):
        cls.b.unmount()
        cls.a.unmount()

    def setUp(self):
        self.name = self.id().split(".")[-1]
        (self.b.dir / self.name).write_bytes(b"0" * 8192)

    def open(self, host, mode="r+b"):
        return self.enterContext(open(host.dir / self.name, mode, buffering=0))

    def busy(self, call, *args):
        with self.assertRaises(OSError) as caught:
            call(*args)
        self.assertEqual(caught.exception.errno, errno.EBUSY)

    def test_one_host_writes(self):
        a, b = self.open(self.a), self.open(self.b)
        lock(b, WRITES)
        b.write(b"b")
        self.assertFalse(granted(a, WRITES))
        self.assertFalse(granted(a, FORBIDS_WRITES))
        self.busy(a.write, b"a")
        self.busy(self.open(self.a, "ab").write, b"a")
        self.busy(a.truncate, 0)
        self.busy(os.posix_fallocate, a.fileno(), 0, 1 << 20)
        self.busy(os.copy_file_range, a.fileno(), a.fileno(), 4096, 0, 4096)
        self.busy(os.unlink, a.name)
        self.assertEqual(os.pread(a.fileno(), 2, 0), b"b0")
        self.assertRegex(self.a.log.read_text(), f"cannot write {a.name}: host [0-9.]+ is using it")
        lock(b, WRITES, F_UNLCK)
        lock(a, WRITES)
        os.pwrite(a.fileno(), b"a", 1)
        self.assertEqual(os.pread(b.fileno(), 2, 0), b"ba")

    def test_write_without_the_lock_takes_it(self):
        a, b = self.open(self.a), self.open(self.b)
        b.write(b"b")
        self.assertFalse(granted(a, WRITES))
        self.busy(a.write, b"a")

    def test_waiting_writes_block_nothing_else(self):
        a, b = self.open(self.a), self.open(self.b)
        lock(a, WRITES, command=fcntl.F_OFD_SETLKW)
        names = [f"{self.name}{i}" for i in range(6)]
        held = [self.enterContext(open(self.a.dir / name, "wb", buffering=0)) for name in names]
        for file in held:
            file.write(b"a")
        files = [b] + [self.enterContext(open(self.b.dir / name, "r+b", buffering=0)) for name in names]
        with ThreadPoolExecutor(len(files)) as pool:
            writes = [pool.submit(file.write, b"b") for file in files]
            for i in range(50):
                (self.b.dir / "other").write_text(str(i))
            self.assertFalse(any(write.done() for write in writes))
            for file in [a] + held:
                file.close()
        self.assertEqual([write.result() for write in writes], [1] * len(files))

    def test_next_writer_reads_what_was_added(self):
        a, b = self.open(self.a), self.open(self.b)
        lock(b, WRITES)
        os.pwrite(b.fileno(), b"x" * 4096, 1 << 20)
        lock(b, WRITES, F_UNLCK)
        lock(a, WRITES)
        self.assertEqual(os.pread(a.fileno(), 8192, 1 << 20), b"x" * 4096)
        self.assertEqual(os.fstat(a.fileno()).st_size, (1 << 20) + 4096)

    def test_unlock_is_durable_and_a_dead_host_is_succeeded(self):
        for unlocks in True, False:
            host = Host(T, "c", "qemu_locks=120")
            b, c = self.open(self.b), os.open(host.dir / self.name, os.O_RDWR)
            lock(c, WRITES)
            os.pwrite(c, b"c", 3 << 20)
            if unlocks:
                lock(c, WRITES, F_UNLCK)
            host.kill()
            self.assertRaises(OSError, os.close, c)
            lock(b, WRITES)
            self.assertEqual(os.pread(b.fileno(), 1, 3 << 20), b"c")
            b.close()

    def test_yield_locks(self):
        host = Host(T, "c", "qemu_locks=120,yield_locks")
        self.addCleanup(host.unmount)
        a, b, c = self.open(self.a), self.open(self.b), self.open(host)
        os.pwrite(c.fileno(), b"c", 3 << 20)
        lock(b, WRITES)
        self.assertEqual(os.pread(b.fileno(), 1, 3 << 20), b"c")
        lock(b, WRITES, F_UNLCK)
        lock(c, WRITES)
        for _ in range(5):
            self.assertFalse(granted(a, WRITES))

    def test_only_a_writer_takes_an_idle_disk(self):
        host = Host(T, "d", "qemu_locks=0,yield_locks")
        self.addCleanup(host.unmount)
        vm, reader = self.open(host), self.open(self.a, "rb")
        vm.write(b"1")
        for _ in range(2):
            self.assertFalse(granted(reader, FORBIDS_WRITES))
            for mode in fcntl.LOCK_SH, fcntl.LOCK_EX:
                self.assertRaises(BlockingIOError, fcntl.flock, reader, mode | fcntl.LOCK_NB)
            subprocess.run(["cp", reader.name, f"{reader.name}.copy"], check=True)
            self.assertEqual(os.pread(reader.fileno(), 1, 0), b"1")
            self.busy(os.chown, reader.name, 64055, 64055)
            self.busy(os.unlink, reader.name)
        self.assertEqual(vm.write(b"2"), 1)

    def test_base_image(self):
        a, b = self.open(self.a), self.open(self.b, "rb")
        lock(b, FORBIDS_WRITES)
        lock(a, FORBIDS_WRITES)
        self.assertFalse(granted(a, WRITES))
        self.busy(os.unlink, a.name)
        os.chown(a.name, 0, 0)
        self.busy(os.chown, a.name, 64055, 64055)
        lock(b, FORBIDS_WRITES, F_UNLCK)
        lock(a, WRITES)
        os.chown(a.name, 64055, 64055)
        self.assertEqual(os.stat(b.name).st_uid, 64055)

    def test_other_locks_apply_to_one_host(self):
        a, b = self.open(self.a), self.open(self.b)
        lock(a, 0, F_WRLCK, 0)
        lock(b, 0, F_WRLCK, 0)
        self.assertFalse(granted(self.open(self.a), 7))

    def test_ranges_behave_as_in_the_kernel(self):
        rng = random.Random(1)
        (T / "local").touch()
        pairs = [(self.open(self.a), self.enterContext(open(T / "local", "r+b"))) for _ in range(3)]
        refused = 0
        while refused < 12:
            request = rng.randrange(40), rng.choice([F_RDLCK] * 3 + [F_UNLCK] * 6 + [F_WRLCK]), rng.randrange(12)
            ours, local = rng.choice(pairs)
            expected = granted(local, *request)
            self.assertEqual(granted(ours, *request), expected)
            refused += not expected

    def test_process_locks(self):
        first, second = self.open(self.a), self.open(self.a)
        lock(first, 10, F_WRLCK, 20, fcntl.F_SETLK)
        lock(first, 15, F_UNLCK, 5, fcntl.F_SETLK)
        self.assertEqual(lock(second, 16, F_RDLCK, 0, fcntl.F_OFD_GETLK)[:4], (F_WRLCK, 0, 20, 10))
        child = [sys.executable, "-c", "import fcntl, sys; fcntl.lockf(open(sys.argv[1], 'r+'), fcntl.LOCK_EX)",
                 first.name]
        self.assertRaises(subprocess.TimeoutExpired, subprocess.run, child, timeout=1)
        threading.Timer(0.3, second.close).start()      # closing any descriptor ends them
        subprocess.run(child, check=True)
        self.assertTrue(granted(self.open(self.a), 0, F_WRLCK, 0))


unittest.main()
