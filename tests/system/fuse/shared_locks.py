# SPDX-License-Identifier: LGPL-2.1-or-later
"""usage: shared_locks.py DIRECTORY (part of fuse-shared-locks.sh)"""
import contextlib
import ctypes
import errno
import json
import mmap
import os
import signal
import socket
import subprocess
import sys
import threading
import time
import unittest
from fcntl import LOCK_EX, LOCK_NB, LOCK_SH, LOCK_UN, flock
from pathlib import Path

T = Path(sys.argv.pop())


def holder(host, path):
    with socket.socket(socket.AF_UNIX) as sock:
        sock.connect(str(next((T / f"ctl-{host}").glob("*.sock"))))
        request = {"execute": "holder", "arguments": {"path": path.name}}
        with sock.makefile() as replies:
            replies.readline()
            sock.sendall(json.dumps(request).encode() + b"\n")
            return json.loads(replies.readline())["return"]


def wait_until(condition):
    while not condition():
        time.sleep(0.02)


def is_stopped(pid):
    return set(subprocess.check_output(["ps", "-Lo", "state=", str(pid)]).split()) == {b"T"}


class TwoHosts(unittest.TestCase):
    def setUp(self):
        self.a, self.b = (T / m / self.id() for m in ("mnt-a", "mnt-b"))
        with self.a.open("a") as f:
            f.write("data")

    def conflicts(self, file, mode):
        self.assertRaises(BlockingIOError, flock, file, mode | LOCK_NB)

    def test_flock_modes(self):
        for path in self.a, self.b:
            with self.a.open() as first, path.open() as second:
                flock(first, LOCK_EX)
                self.conflicts(second, LOCK_EX)
                self.conflicts(second, LOCK_SH)
                flock(first, LOCK_SH)
                flock(second, LOCK_SH)
                self.conflicts(second, LOCK_EX)
                flock(first, LOCK_UN)
                flock(second, LOCK_EX)
                self.conflicts(first, LOCK_SH)

    def test_close_does_not_wait_for_the_page_cache(self):
        with self.a.open("r+b", buffering=0) as f:
            f.truncate(1 << 30)
            while f.read(1 << 20):
                pass
        with self.b.open("r+b") as f:
            f.write(b"news")
        with self.a.open("r+b") as f:
            self.assertEqual(f.read(4), b"news")

    def test_change_waits_for_a_close_on_another_host(self):
        changes = {
            "open": lambda: self.b.open("r+").close(),
            "truncate": lambda: self.b.open("w").close(),
            "chmod": lambda: self.b.chmod(0o600),
            "rename": lambda: self.b.rename(f"{self.b}.new"),
            "unlink": self.b.unlink,
        }
        for name, change in changes.items():
            with self.subTest(name):
                with self.a.open("w"):
                    start = time.monotonic()
                    with self.assertRaises(OSError) as refusal:
                        change()
                    self.assertEqual(refusal.exception.errno, errno.EBUSY)
                    self.assertGreaterEqual(time.monotonic() - start, 0.2)
                change()

    def test_export_waits_for_a_close(self):
        os.truncate(self.a, 1 << 20)
        env = {**os.environ, "LUNETTE_CONTROL_DIR": str(T / "ctl-a")}
        disk = [T / "volume.img", f"/{self.a.name}"]
        export = ["tools/vmfs", "export", *disk, "--vhost-user", T / "vhost"]
        for path in self.a, self.b:
            with self.subTest(path):
                with path.open("r+"):
                    start = time.monotonic()
                    self.assertEqual(subprocess.call(export, env=env), 3)
                    self.assertGreaterEqual(time.monotonic() - start, 0.2)
                subprocess.check_call(export, env=env)
                subprocess.check_call(["tools/vmfs", "unexport", *disk], env=env)

    def test_open_and_close_beside_a_write(self):
        """A page that is dropped from the cache during its write can be read back with the old data."""
        size, position, stop = mmap.PAGESIZE, 0, threading.Event()
        os.truncate(self.a, 300 * size)

        def reopen():
            while not stop.is_set():
                with self.a.open("r+b", buffering=0) as f:
                    os.pread(f.fileno(), size, position)

        with self.a.open("r+b", buffering=0) as f:
            threads = [threading.Thread(target=reopen) for _ in range(3)]
            for thread in threads:
                thread.start()
                self.addCleanup(thread.join)
                self.addCleanup(stop.set)
            for n in range(3000):
                position, data = n % 300 * size, b"%08d" % n * (size // 8)
                os.pwrite(f.fileno(), data, position)
                self.assertEqual(os.pread(f.fileno(), 8, position), data[:8])

    def test_only_the_main_thread_takes_sigterm(self):
        """Another thread would take the default action and end the daemon without unmounting."""
        pid = (T / "pid-a").read_text().strip()
        blocked = []
        for task in Path("/proc", pid, "task").iterdir():
            with contextlib.suppress(FileNotFoundError, ProcessLookupError):
                status = dict(line.split(":", 1) for line in (task / "status").read_text().splitlines())
                if task.name != pid and status["Threads"].strip() != "0":  # 0: it is exiting
                    blocked.append(int(status["SigBlk"], 16) >> (signal.SIGTERM - 1) & 1)
        self.assertEqual(set(blocked), {1})

    def test_more_waiters_than_workers(self):
        with self.b.open() as owner:
            flock(owner, LOCK_EX)
            waiters = [subprocess.Popen(["flock", self.a, "true"]) for _ in range(5)]
            self.assertEqual(subprocess.call(["flock", "-w", "0.5", self.a, "true"]), 1)
            self.assertEqual([w.poll() for w in waiters], [None] * 5)
        self.assertEqual([w.wait() for w in waiters], [0] * 5)

    def test_holder(self):
        with self.a.open("r+"):
            local = holder("a", self.a)
            self.assertTrue(local["local"] and local["alive"] and local["host"])
            self.assertEqual(holder("b", self.b), {**local, "local": False})
            self.assertEqual(self.b.read_text(), "data")  # the lock becomes multi-writer
            self.assertEqual(holder("b", self.b), {**local, "local": False})
        wait_until(lambda: not holder("a", self.a) and not holder("b", self.b))

    def test_long_wait_is_logged(self):
        pid = int((T / "pid-a").read_text())
        fd = os.open(self.a, os.O_RDWR)
        with open(fd):
            os.fsync(fd)
            os.kill(pid, signal.SIGSTOP)
            wait_until(lambda: is_stopped(pid))
            reader = subprocess.Popen(["grep", "-q", "data", self.b])
            try:
                wait_until(lambda: reader.poll() is not None or "still waiting" in (T / "log-b").read_text())
            finally:
                os.kill(pid, signal.SIGCONT)
        self.assertEqual(reader.wait(), 0)
        self.assertRegex((T / "log-b").read_text(), "still waiting .* heartbeat slot")

    def test_signal_does_not_fail_open(self):
        libc = ctypes.CDLL(None, use_errno=True)  # os.open() would retry
        signal.signal(signal.SIGALRM, lambda *_: None)
        signal.setitimer(signal.ITIMER_REAL, 0.002, 0.002)
        self.addCleanup(signal.setitimer, signal.ITIMER_REAL, 0)
        for _ in range(20):
            with self.a.open("a") as f:
                f.write("x")
            fd = libc.open(bytes(self.b), os.O_RDONLY)
            self.assertGreaterEqual(fd, 0, os.strerror(ctypes.get_errno()))
            os.close(fd)

    def test_shared_mapping_needs_the_option(self):
        with self.a.open() as f:
            self.assertRaises(OSError, mmap.mmap, f.fileno(), 0, prot=mmap.PROT_READ)
        if "stale_mmap has no effect" in (T / "log-b").read_text():
            self.skipTest("the kernel is older than 6.6")
        with self.b.open() as f, mmap.mmap(f.fileno(), 0, prot=mmap.PROT_READ) as view:
            self.assertEqual(view[:], b"data")


unittest.main()
