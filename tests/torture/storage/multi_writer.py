# SPDX-License-Identifier: LGPL-2.1-or-later
"""All hosts write to one disk.  They take turns at each block, as the nodes of a guest cluster do."""
import contextlib
import errno
import itertools
import threading
import time

from lab import HOSTS, Violation
from workload import REFUSED, Busy, Client

DISK = "multi.vmdk"
BLOCKS = 4
BLOCK_BYTES = 4096


class Expired(Exception):
    """A write has failed because it could not be sent in time.  It must never land afterwards."""


class Block:
    """Its values grow, so a write that lands late or twice shows as an older one."""

    def __init__(self, index):
        self.offset = index * BLOCK_BYTES
        self.acknowledged = 0
        self.sent = {0}
        self.writer = None  # the mount whose write has not ended


class MultiWriter:
    def __init__(self, workload):
        self.workload = workload
        self.lab = workload.lab
        self.blocks = [Block(index) for index in range(BLOCKS)]
        self.values = itertools.count(1)
        self.lock = threading.Lock()

    def start(self):
        mount = self.lab.current[HOSTS[0]]
        self.lab.must_run("vdisk", "create", "--control-dir", mount.control, "--format", "eagerzeroedthick",
                          mount.path / DISK, "1M")
        for host in HOSTS:
            self.workload.threads.append(self.lab.spawn(self.workload.repeat, host, self.session))

    @contextlib.contextmanager
    def join(self, mount):
        path = mount.control / "multi"
        result = mount.vmfs("export", f"/{DISK}", "--multi-writer", "--vhost-user", path, "--queues", "1")
        if result.returncode == REFUSED:
            raise Busy()
        if not result.returncode:
            with contextlib.closing(Client(mount, "export", path)) as client:
                client.answer("open")
                yield client
            result = mount.vmfs("unexport", path)
        if result.returncode:
            raise OSError(result.stdout + result.stderr)

    def read(self, client, block):
        oldest = block.acknowledged
        sectors = client.ask(f"r {block.offset}")
        if not sectors <= block.sent or min(sectors) < oldest:
            raise Violation(f"{client.mount.name} reads {sorted(sectors)} at {block.offset} of {DISK}, "
                            f"after {oldest} was acknowledged")
        self.lab.counts["multi-writer reads"] += 1

    def take_turn(self, mount, block):
        """The write of a dead host has ended once that host has the disk again.  Returns the next value, or None."""
        with self.lock:
            if block.writer and block.writer.host != mount.host:
                return None
            block.writer = mount
            value = next(self.values)
            block.sent.add(value)
            return value

    def write(self, client, block):
        value = self.take_turn(client.mount, block)
        if not value:
            return
        try:
            client.ask(f"w {block.offset} {value}")
        except OSError as error:
            if error.errno != errno.EIO or client.mount.doomed:
                raise
            block.writer = None
            raise Expired() from error
        block.acknowledged = value
        block.writer = None
        self.lab.counts["multi-writer writes"] += 1

    def exercise(self, client, rng):
        for _ in range(rng.randrange(20, 200)):
            if self.workload.stopping:
                break
            rng.choice([self.read, self.write])(client, rng.choice(self.blocks))
            time.sleep(rng.uniform(0, 0.1))

    def session(self, mount, rng):
        with self.join(mount) as client:
            try:
                self.exercise(client, rng)
            except Expired:
                self.lab.counts["expired multi-writer writes"] += 1
        self.lab.counts["multi-writer sessions"] += 1

    def verify(self, mount):
        if not self.lab.counts["multi-writer writes"]:
            raise Violation(f"no host has written to {DISK}")
        with self.join(mount) as client:
            for block in self.blocks:
                self.read(client, block)
