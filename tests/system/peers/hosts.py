# SPDX-License-Identifier: LGPL-2.1-or-later
"""Mounts that stand for hosts, and the checks of what guest.S prints and writes."""
import os
import re
import struct
import subprocess
import time
from pathlib import Path

PATIENCE = int(os.environ.get("PATIENCE", 180))


def wait_until(condition, what):
    end = time.monotonic() + PATIENCE
    while not condition():
        assert time.monotonic() < end, f"timed out: {what}"
        time.sleep(0.01)


class Host:
    def __init__(self, scratch, name, options="qemu_locks"):
        self.scratch, self.name, self.options = scratch, name, options
        self.dir, self.log = scratch / f"mnt-{name}", scratch / f"log-{name}"
        self.dir.mkdir(exist_ok=True)
        self.mount()

    def mount(self):
        with self.log.open("a") as log:
            self.daemon = subprocess.Popen(["tools/vmfs-fuse", "-f", "-o", self.options, "--control-dir",
                                            self.scratch / f"ctl-{self.name}", self.scratch / "volume.img", self.dir],
                                           stderr=log)
        wait_until(lambda: self.daemon.poll() is not None or os.path.ismount(self.dir), "mount")
        assert self.daemon.poll() is None, self.log.read_text()
        self.presence = subprocess.getoutput(
            f"grep -sho 'WRITE -1 [^ ]* 46116860184273.*' /proc/{self.daemon.pid}/fdinfo/*").splitlines()

    def kill(self):
        """Waits for the presence lock, as kill_daemon() in fuse-lib.sh does."""
        self.daemon.kill()
        self.daemon.wait()
        subprocess.run(["umount", "-l", self.dir], check=True)
        wait_until(lambda: not any(lock in Path("/proc/locks").read_text() for lock in self.presence), "its lock")

    def unmount(self):
        subprocess.run(["tools/vmfs-fuse", "-u", self.dir], check=True)
        assert self.daemon.wait() == 0, self.log.read_text()


def acknowledged(console):
    """The guest's last write that has completed, or 0."""
    text = console.read_text()
    assert "!" not in text, f"the guest has met an I/O error or a wrong sector: {console}: {text[-30:]}"
    return max((int(n, 16) for n in re.findall(r"([0-9A-F]{8})\n", text[-30:])), default=0)


def verify(disk, count, scratch, leaks=False):
    """The disk has the guest's first writes.  A QEMU that was killed may have leaked clusters."""
    assert count > 0
    form = disk.suffix[1:]
    if form == "qcow2":
        check = subprocess.run(["qemu-img", "check", "-f", form, disk], capture_output=True, text=True)
        assert check.returncode in ((0, 3) if leaks else (0,)), check.stdout + check.stderr
    copy = scratch / "copy.raw"
    subprocess.run(["qemu-img", "convert", "-f", form, disk, copy], check=True)
    with copy.open("rb") as f:
        for n in range(1, count + 1):
            sector = os.pread(f.fileno(), 512, (1 + 37 * n % (1 << 20)) * 512)
            assert sector == struct.pack("<I", n) * 128, f"write {n} of {count} is lost: {sector[:8]}"
    copy.unlink()
