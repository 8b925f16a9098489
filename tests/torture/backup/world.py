# SPDX-License-Identifier: LGPL-2.1-or-later
"""A site with three jobs, as its administrator sees it."""
import json
import os
import random
import struct
import time
from contextlib import contextmanager
from datetime import datetime, timedelta, timezone
from pathlib import Path
from typing import Any, Callable, Iterator, Optional
from zoneinfo import ZoneInfo

from lab import COMMAND_LIMIT, Lab, Violation
from ledger import KEEP_DELETED, Backup, Job, Vm

DISK_BYTES = 1 << 20
BLOCK = 4096
HALT = b"\xfa\xf4\xeb\xfd".ljust(510, b"\0") + b"\x55\xaa"
REPOSITORY = "rest:http://192.0.2.254:8000/"
START = datetime(2031, 1, 5, 13, 20, tzinfo=timezone.utc)  # Sunday 02:00 has passed in all zones that are used


class World:
    def __init__(self, lab: Lab, seed: int) -> None:
        self.lab, self.rnd, self.dir = lab, random.Random(seed), Path(lab.dir)
        self.now, self.error = START, timedelta()
        self.all_vms: list[Vm] = []
        self.serial = 0
        self.main = Job("main", f"{lab.dir}/nas", "sun 02:00", self.rnd.randint(2, 4), self.rnd.randint(0, 5),
                        self.rnd.randint(2, 8))
        self.spare = Job("spare", f"{lab.dir}/usb", "monthly", 1, 0, 2)
        self.nightly = Job("nightly", f"{lab.dir}/night", "manual", 2, 2, 0, 3, ZoneInfo("Europe/Berlin"))
        self.jobs = [self.main, self.spare, self.nightly]
        self.zone = ZoneInfo("UTC")
        self.password = ("--password-file", f"{lab.dir}/password")

    @property
    def vms(self) -> list[Vm]:
        return [vm for vm in self.all_vms if not vm.deleted]

    def hv(self, *args: object) -> Any:
        return self.lab.must(self.lab.powered()[0], *map(str, args))

    def path(self, on_host: str) -> Path:
        return Path(f"/proc/{self.lab.init[self.lab.powered()[0]]}/root{on_host}")

    def wait(self, invariant: str, complaint: str, condition: Callable[[], object]) -> None:
        """Asks less and less often, because a seed mostly waits."""
        deadline, pause = time.monotonic() + COMMAND_LIMIT, 0.1
        while not condition():
            if time.monotonic() > deadline:
                raise Violation(invariant, complaint)
            time.sleep(pause)
            pause = min(2 * pause, 2)

    def advance(self, days: int) -> None:
        self.now += timedelta(days=days)
        with open(self.dir / "clock", "r+b") as clock:
            clock.write(struct.pack("q", int((self.now + self.error).timestamp() - time.time())))

    def next_sunday(self) -> None:
        self.advance(7 - self.now.isoweekday() % 7)

    def new_name(self) -> str:
        """Often one that another VM has had."""
        return self.rnd.choice([f"vm{n}" for n in range(6) if all(vm.name != f"vm{n}" for vm in self.vms)])

    def enter(self, name: str, data: bytes) -> None:
        uid = next(row["uid"] for row in self.hv("backup", "status")["vms"] if row["name"] == name)
        self.all_vms.append(Vm(name, uid, self.hv("status", name)["drives"][0]["path"], bytearray(data)))

    def create(self) -> None:
        self.serial += 1
        name, data = self.new_name(), (HALT + self.rnd.randbytes(16 * BLOCK)).ljust(DISK_BYTES, b"\0")
        (self.dir / "image").write_bytes(data)
        self.hv("create", f"new{self.serial}", "-d", "ds", "-m", 16, "-i", self.dir / "image", "--register")
        self.hv("rename", f"new{self.serial}", name)
        self.enter(name, data)

    def start(self, vm: Vm, host: int) -> None:
        self.hv("start", vm.name, "--host", f"host{host}")
        vm.running = True

    def stop(self, vm: Vm) -> None:
        if vm.running:
            self.hv("stop", "--hard", vm.name)
        vm.running = False

    def move(self, vm: Vm, datastore: str) -> None:
        self.hv("move", vm.name, datastore)
        vm.disk = self.hv("status", vm.name)["drives"][0]["path"]

    def read_disk(self, host: int, vmx: str) -> bytes:
        disk, = Path(f"/proc/{self.lab.init[host]}/root{vmx}").parent.glob("*-flat.vmdk")
        return disk.read_bytes()

    def write(self, vm: Vm, blocks: int) -> bytes:
        """As a guest would, so that the changes are tracked."""
        self.stop(vm)
        at, data = self.rnd.randint(1, DISK_BYTES // BLOCK - blocks) * BLOCK, self.rnd.randbytes(blocks * BLOCK)
        (self.dir / "data").write_bytes(data)
        done = self.lab.run(1, "nbdkit", "-U", "-", f"{os.getcwd()}/tools/nbdkit-lunette-chain-plugin.so", "write=true",
                            "control-dir=/run/lunette", f"disk={vm.disk}", "--run",
                            f"qemu-io -f raw -c 'write -s {self.dir}/data {at} {len(data)}' \"$uri\"")
        if not done.ok:
            raise Violation("lab", f"cannot write to {vm.name}: {done.error}")
        vm.data[at:at + len(data)] = data
        return data

    def add_job(self, job: Job) -> None:
        self.hv("backup", "job", "add", job.name, job.target, "--all", "--schedule", job.schedule, "--keep", job.keep,
                "--keep-weekly", job.weekly, "--keep-monthly", job.monthly, "--keep-deleted", KEEP_DELETED.days,
                "--keep-daily", job.daily, "--verify-days", 90)

    def add_jobs(self) -> None:
        self.hv("backup", "target", "add", "night", self.nightly.target, *self.password)
        for job in self.jobs:
            self.add_job(job)
        self.hv("backup", "job", "set", "nightly", "--time-zone", self.nightly.zone)

    @contextmanager
    def repository(self) -> Iterator[None]:
        """Only for some weeks, because every run of every job then derives a key from its password."""
        self.hv("backup", "offsite", "add", "cloud", REPOSITORY, *self.password, "--keep", 8)
        self.hv("backup", "job", "set", "nightly", "--offsite", "cloud")
        yield
        self.hv("backup", "job", "set", "nightly", "--offsite", "")
        self.hv("backup", "offsite", "remove", "cloud")

    def schedule_nightly(self, schedule: str) -> None:
        self.nightly.schedule = schedule
        self.hv("backup", "job", "set", "nightly", "--schedule", schedule)
        self.wait("B1", "the jobs do not complete", lambda: all(map(self.run_job, self.unfinished())))
        self.note_backups()

    def set_main(self, *options: object) -> None:
        self.hv("backup", "job", "set", "main", *options)

    def job_states(self) -> dict[str, dict]:
        return {job["name"]: job for job in self.hv("backup", "job", "list")["jobs"]}

    def unfinished(self) -> list[str]:
        soon = (self.now + self.error + timedelta(minutes=30)).timestamp()
        return [name for name, job in self.job_states().items()
                if job["schedule"] != "manual" and (job.get("state") != "done" or job["next_time"] < soon)]

    def run_job(self, name: str) -> bool:
        """False if the scheduler was first."""
        done = self.lab.hv(self.lab.powered()[0], "backup", "run", name)
        if not done.ok and "already running" not in done.error:
            raise Violation("B1", f"the job {name} fails without a fault: {done.error}")
        return done.ok

    def note_backups(self) -> None:
        rows = self.hv("backup", "list")["backups"]
        for job in self.jobs:
            job.compare(rows, self.all_vms, self.now.astimezone(job.zone or self.zone), bool(self.error))

    def finish_jobs(self, by_hand: bool = True, job: Optional[Job] = None) -> None:
        """Afterwards no run starts until the clock is moved, so the VMs can be changed."""
        self.wait("B1", "the jobs do not complete", lambda: all(by_hand and self.run_job(j) for j in self.unfinished()))
        self.note_backups()
        for vm in self.vms:
            if not any(b.kept and not b.damaged and b.time == self.now for b in (job or self.main).of(vm)):
                raise Violation("B1", f"{vm.name} has no good backup of {self.now:%F}")

    def alarms(self, kind: str) -> dict[str, dict]:
        return {alarm["subject"]: alarm for alarm in self.hv("alarm", "list")["alarms"] if alarm["type"] == kind}

    def notices(self, kind: str, subject: str) -> list[dict]:
        received = map(json.loads, (self.dir / "hook").read_text().split("\n")[:-1])
        return [n for n in received if (n.get("type"), n.get("subject"), n.get("event")) == (kind, subject, "raised")]

    def has_snapshot(self, vm: Vm) -> bool:
        return bool(self.hv("snapshot", "list", vm.name)["snapshots"])

    def check_restore(self, backup: Backup, name: str) -> None:
        if backup.damaged and not backup.may_be_damaged:
            raise Violation("B1", f"{name} is listed as damaged")
        done = self.lab.hv(1, "backup", "restore", name, "--name", "check", "--dir", "ds")
        if not done.ok and backup.damaged:
            return
        if not done.ok:
            raise Violation("B3", f"cannot restore {name}: {done.error}")
        if self.read_disk(1, done.json["vmx"]) != backup.data:
            raise Violation("B1", f"{name} is not the disk that {backup.vm.name} had on {backup.time:%F}")
        self.hv("delete", "--yes", "check")
