# SPDX-License-Identifier: LGPL-2.1-or-later
"""Guests, backups and moves fill a slow link to two LUNs, by turns from one host and from all."""
import contextlib
import itertools
import json
import os
import random
import re
import shutil
import subprocess
import threading
import time

from lab import HOSTS, Lab, Violation

MIB = 1 << 20
LINK = "rate 320mbit burst 512k latency 50ms"
ROUND_SECONDS = 60
VM_BYTES = 8 * MIB
HALT = b"\xfa\xf4\xeb\xfd".ljust(510, b"\0") + b"\x55\xaa"
DEEPEST = f"--block {MIB} --queues 2 --depth 128"
LOADS = [f"--rw {rw} {size}" for rw in ("read", "write", "mix")
         for size in (DEEPEST, "--block 65536 --queues 4 --depth 128", f"--block {4 * MIB} --depth 32 --seq")]
TROUBLE = re.compile("logging in again|suspended|lease|fenced|does not answer")


def shape(action):
    subprocess.run(f"tc qdisc {action}".split(), check=True)


def link_bytes():
    return json.loads(subprocess.check_output("tc -s -j qdisc show dev lo".split()))[0]["bytes"]


class Host:
    """Has disks for the loads, and a running VM that is backed up and moved."""

    def __init__(self, labs, name, rng):
        self.lab = labs[0]
        self.mounts = [lab.current[name] for lab in labs]
        self.dir = self.mounts[0].control
        self.vm = f"vm-{name}"
        self.data = HALT + rng.randbytes(VM_BYTES - len(HALT))
        self.vm_mount = self.mounts[0]
        self.disks = {}

    @property
    def vmx(self):
        return self.vm_mount.path / self.vm / f"{self.vm}.vmx"

    def run(self, program, *args):
        env = dict(os.environ, LUNETTE_CONTROL_DIR=self.dir, LUNETTE_STATE_DIR=self.dir / "state")
        result = subprocess.run([self.lab.tools / program, *args], env=env, capture_output=True, text=True)
        if result.returncode:
            raise Violation(f"{result.args}: status {result.returncode}: {result.stdout}{result.stderr}")
        return result.stdout

    def export(self, name, mount, size, *options):
        disk = f"{mount.host}-{name}.vmdk"
        # Through the mount, the zeroes would be sent as data.
        url = mount.lab.url(disk)
        mount.lab.must_run("vdisk", "create", "--format", "eagerzeroedthick", "--volume", url, disk, size)
        self.run("vmfs", "export", "--vhost-user", self.dir / name, *options, mount.path, f"/{disk}")
        self.disks[name] = mount

    def exported(self, mount, key, ending):
        exports = json.loads(self.run("vmfs", "exports", "--json", mount.path))["exports"]
        return next(export for export in exports if export[key].endswith(ending))

    def requests(self, name):
        return self.exported(self.disks[name], "socket", f"/{name}")["requests"]

    def start(self):
        first, second = self.mounts
        self.export("high", first, "256M", "--shares", "2000")
        self.export("normal", first, "256M")
        self.export("other", second, "256M")
        self.export("quiet", first, "1M")
        (self.dir / "data.raw").write_bytes(self.data)
        self.run("hv", "create", self.vm, "--dir", first.path, "--memory", "16", "-i", self.dir / "data.raw")
        self.run("hv", "set", self.vmx, "sched.scsi0:0.shares=low")
        self.run("hv", "start", self.vmx)
        self.expect_shares(500)
        self.run("hv", "set", self.vmx, "sched.scsi0:0.shares=3000")
        self.expect_shares(3000)

    def stop(self):
        self.run("hv", "stop-all", "--hard")
        for name, mount in self.disks.items():
            self.run("vmfs", "unexport", mount.path, self.dir / name)

    def expect_shares(self, expected):
        shares = self.exported(self.vm_mount, "vmx", self.vmx.name)["shares"]
        if shares != expected:
            raise Violation(f"the disk of {self.vm} has {shares} shares, not {expected}")

    def back_up(self):
        work = self.dir / "backup"
        work.mkdir()
        self.run("vmfs", "backup", "run", "--full", self.vmx, work / "set")
        self.run("vmfs", "backup", "restore", work / "set", "1", work / "restored")
        self.run("vdisk", "convert", work / "restored" / f"{self.vm}.vmdk", work / "data.raw")
        if (work / "data.raw").read_bytes() != self.data:
            raise Violation(f"the backup of {self.vm} has wrong data")
        shutil.rmtree(work)

    def move(self):
        target = next(mount for mount in self.mounts if mount is not self.vm_mount)
        self.run("hv", "move", self.vmx, target.path)
        self.vm_mount = target
        self.expect_shares(3000)

    @contextlib.contextmanager
    def guest(self, disk, options):
        """It is killed, which leaves the daemon with a full queue."""
        before = self.requests(disk)
        command = ["bench/vhost-load", "--seconds", "100000", *options.split(), self.dir / disk]
        with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as client:
            try:
                yield
                self.lab.wait(f"progress of {disk}", lambda: client.poll() is not None or self.requests(disk) > before)
                if client.poll() is not None:
                    raise Violation(f"the guest of {self.dir / disk} has ended: {client.stdout.read()}")
                if disk == "quiet":
                    client.terminate()
                    counts = self.lab.counts
                    counts["slowest quiet read (ms)"] = max(counts["slowest quiet read (ms)"],
                                                            json.load(client.stdout)["max_ms"])
            finally:
                client.kill()


def work(host, jobs, ended):
    for job in itertools.cycle(jobs):
        job()
        if ended.is_set():
            return
        host.lab.counts[f"{job.__name__} on a full link"] += 1


def check_shares(host, before):
    """The error of a few requests must not matter."""
    host.lab.wait("progress of the guests", lambda: host.requests("normal") >= before["normal"] + 30)
    high, normal = (host.requests(disk) - before[disk] for disk in ("high", "normal"))
    host.lab.log(f"requests with 2000 and 1000 shares: {high} and {normal}")
    if not 1.6 <= high / normal <= 2.4:
        raise Violation(f"disks with 2000 and 1000 shares got {high} and {normal} requests")


def run_round(hosts, busy, seconds, rng):
    lab = hosts[0].lab
    with contextlib.ExitStack() as guests:
        for host in hosts:
            guests.enter_context(host.guest("quiet", "--rw read"))
        for host in busy:
            pair, other = f"--rw {rng.choice(['read', 'write'])} {DEEPEST}", rng.choice(LOADS)
            lab.log(f"{host.dir.name}: twice {pair}; {other}")
            for disk, options in ("high", pair), ("normal", pair), ("other", other):
                guests.enter_context(host.guest(disk, options))
        lab.poll(lambda: False, seconds / 4)
        before = {disk: busy[0].requests(disk) for disk in ("high", "normal")}
        lab.poll(lambda: False, seconds * 3 / 4)
        if len(busy) == 1:
            check_shares(busy[0], before)


def fill_link(labs, hosts, seconds, rng):
    lab = labs[0]
    rounds = max(2, round(seconds / ROUND_SECONDS))
    ended = threading.Event()
    shape(f"add dev lo root tbf {LINK}")
    begun = time.monotonic()
    try:
        workers = [lab.spawn(work, host, (host.move, host.back_up)[::order], ended)
                   for host, order in zip(hosts, itertools.cycle((1, -1)))]
        for number in range(rounds):
            if number >= 2 and time.monotonic() > begun + seconds:
                break
            run_round(hosts, hosts if number % 2 else [rng.choice(hosts)], seconds / rounds, rng)
            for line in itertools.chain(*(each.lines for each in labs)):
                if TROUBLE.search(line):
                    raise Violation(f"a full link was taken for a fault: {line}")
        lab.counts["link (Mbit/s)"] = round(link_bytes() * 8e-6 / (time.monotonic() - begun))
    finally:
        ended.set()
        shape("del dev lo root")
    lab.wait("the last backups and moves", lambda: not any(worker.is_alive() for worker in workers))
    if rounds >= 10 and not (lab.counts["move on a full link"] and lab.counts["back_up on a full link"]):
        raise Violation("bulk work made no progress")


def saturate(lab, workload, seconds, seed):
    """Starts the workload after the set-up, which would compete with it for the root directory."""
    rng = random.Random(seed)
    (lab.dir / "2").mkdir()
    with contextlib.closing(Lab(lab.dir / "2", lab.tools, lab.mount_options, stock=True)) as second:
        second.controls = {host: mount.control for host, mount in lab.current.items()}
        second.format_and_mount(6 - seed % 2)
        hosts = [Host((lab, second), name, rng) for name in HOSTS]
        with contextlib.ExitStack() as running:
            for host in hosts:
                running.callback(lab.guard, host.stop)
            for thread in [lab.spawn(host.start) for host in hosts]:
                thread.join()
            workload.start()
            lab.guard(fill_link, (lab, second), hosts, seconds, rng)
            for host in hosts:
                host.back_up()
        for mount in second.current.values():
            second.unmount(mount)
        second.check_volume()
