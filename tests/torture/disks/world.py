# SPDX-License-Identifier: LGPL-2.1-or-later
"""The VM under test, what is known about it, and how an operation runs on it, with or without a fault."""
import collections
import contextlib
import functools
import random
import time
from typing import NamedTuple

from faults import ALL_FAULTS, CrashedAfter, HostCrashed
from guest import BUSY, POSTED_BATCHES, SLOW, STEADY, Guest
from hosts import DATASTORES, NFS, Call, Failed
from lab import Violation
from memory import BOOTED, CURRENT, DISKS, MEMORY_MIB, Memory
from model import MIB
from workload import BOOT_DISK, SLOW_MARK

VM = "vm"
JOB = "job"
SMALL_MIB = 4
KEPT_BACKUPS = 3
SLOW_WRITE_SECONDS = 0.5
# These stop the guest's queues at one instant, at which requests should be in flight.
STOPS_QUEUES = {"migrate", "suspend", "snapshot.create", "pause", "reset", "stop"}
# Outside a datastore, the VM must be off for these.
NEEDS_VMFS = {"snapshot.create", "snapshot.delete", "snapshot.delete-all", "move", "clone", "backup.run"}


class Layout(NamedTuple):
    luns: tuple  # the VMFS version and sector size of each datastore, or NFS
    latency: float  # seconds per command
    sparse_mib: int  # the size of disk 0
    thick: tuple  # the numbers of the thick disks
    relayed: tuple  # those served through QEMU and NBD, as on an emulated adapter; under TCG, the boot disk always is


LAYOUTS = [
    Layout(((5, 512), (6, 4096)), 0.001, 256 << 10, (1,), (2,)),
    Layout(((6, 512), (5, 512)), 0.002, 8 << 10, (), (2,)),
    Layout(((6, 4096), (6, 512)), 0.001, 1 << 10, (1, 2), (0, 2)),
    Layout(((6, 512), (5, 512)), 0.001, 4 << 20, (2,), (2,)),
]
# NFS cannot report holes, so each copy reads the whole sparse disk.
NFS_LAYOUTS = [
    Layout((NFS, NFS), 0, 128, (1,), (2,)),
    Layout((NFS, (6, 512)), 0.001, 128, (1, 2), (0, 2)),
]
BUSES = {"virtio": "virtio", "pvscsi": "scsi"}  # by adapter


class World:
    def __init__(self, lab, seed, layout, checks_space, adapter, blkio_hosts):
        self.lab = lab
        self.bus = BUSES[adapter]
        self.blkio_hosts = blkio_hosts
        self.rnd = random.Random(seed)
        self.layout = layout
        self.checks_space = checks_space
        self.guest = Guest(random.Random(f"guest {seed}"), [layout.sparse_mib * MIB, SMALL_MIB * MIB, SMALL_MIB * MIB])
        self.host = 1  # where the VM runs, or ran last
        self.running = False  # whether it is meant to run
        self.thick = set(layout.thick)
        self.snapshots = {}  # ID: Moment
        self.backups = {}  # name: Image
        self.change_ids = []  # (disk, change ID, Image)
        self.serial = 0
        self.armed = None  # the operation and the name of the fault that is to strike it
        self.struck = None  # the fault that has struck in this step
        self.durations = {}
        self.counts = collections.Counter()
        self.under_test = ()
        self.operations_run = set()
        lab.do(f"build_guest {adapter}")
        if blkio_hosts:
            lab.do(f"use_blkio {blkio_hosts}")
        lab.create(layout.luns)
        lab.mount(self.host)
        lab.do("mkdir $LAB/target $LAB/restored")
        self._create_vm()

    def _create_vm(self):
        self.lab.must(1, "create", VM, "--dir", self.lab.location(DATASTORES[0]), "--memory", str(MEMORY_MIB),
                      "--disk-bus", self.bus, "--system-image", f"{self.lab.dir}/guest.img", "--register")
        self.call("extend", vm=VM, disk=self.node(BOOT_DISK), size=SMALL_MIB << 20)
        for disk in reversed(range(BOOT_DISK)):
            self.call("set", vm=VM, add_disk=self.guest.model.sizes[disk] * 512, bus=self.bus, thick=disk in self.thick)
        if BOOT_DISK in self.thick:
            self.call("disk.fill", path=self.disks()[BOOT_DISK], how="inflate")
        limits = {f"sched.{self.node(disk)}.throughputCap": "1000000" for disk in self.layout.relayed}
        self.call("set", vm=VM, settings={"scsi0.present": "TRUE", "scsi0.virtualDev": "pvscsi", **limits})
        self.call("backup.job.add", name=JOB, target=f"{self.lab.dir}/target", vms=[VM], schedule="manual",
                  keep=KEPT_BACKUPS)
        self.start()

    # ---- queries ----

    def call(self, operation, /, **arguments):
        """After a fault, the host daemon can hold the VM's lock for a moment to complete its records."""
        call = functools.partial(self.lab.call, self.host, operation, **arguments)
        return self.lab.insist(call, "BUSY") if self.struck else call()

    def node(self, disk):
        """The numbers count down, as in the guest, because the firmware boots from the first node."""
        return f"{self.bus}0:{BOOT_DISK - disk}"

    def path(self, path):
        return self.lab.path(self.host, path)

    def status(self, vm=VM):
        return self.call("status", vm=vm)

    def state(self):
        return self.status()["state"]

    def disks(self, vm=VM):
        """The descriptor at the top of each chain."""
        paths = {drive["node"]: drive["path"] for drive in self.status(vm)["drives"]}
        return [paths[self.node(disk)] for disk in range(DISKS)]

    def listed_snapshots(self):
        return {entry["id"]: entry for entry in self.call("snapshot.list", vm=VM, partial=True)["snapshots"]}

    def home(self):
        return self.status()["vmx"].split("/")[2]

    def other_datastore(self):
        return DATASTORES[1 - DATASTORES.index(self.home())]

    def other_host(self):
        return 3 - self.host

    def new_name(self):
        self.serial += 1
        return f"copy{self.serial}"

    # ---- operations ----

    def begin_step(self, operations):
        """The other host leaves the datastores after a few steps, because single-host mode is much faster."""
        if self.rnd.random() < 0.4:
            self.lab.unmount(self.other_host())
        self.under_test = operations
        self.struck = None
        self.operations_run.clear()
        self.guest.begin_step()

    def end_step(self):
        """Deletes the snapshot of an interrupted backup or clone.  The host daemon would do so after a minute."""
        if self.struck:
            for number in self.listed_snapshots().keys() - self.snapshots.keys():
                self.lab.insist(lambda: self.call("snapshot.delete", vm=VM, id=number, if_there=True))

    @contextlib.contextmanager
    def slow_commits(self, chance):
        """Makes the guest wait for first writes and flushes, so that QEMU saves it with requests in flight."""
        datastore = self.home()
        if self.rnd.random() < chance and not self.armed:
            self.guest.workload.commit_only()
            self.lab.array(datastore, f"delay by={SLOW_WRITE_SECONDS} text={SLOW_MARK * 4} count=1000000")
            self.guest.advance(POSTED_BATCHES + 1)
        yield
        self.lab.array(datastore, "heal")

    @contextlib.contextmanager
    def preparing(self):
        """No operation in this context is under test."""
        operations, self.under_test = self.under_test, ()
        yield
        self.under_test = operations

    def run(self, operation, /, done=lambda: False, **arguments):
        """Runs an operation under the busy guest.  Without a fault, it must succeed.

        If a fault makes it fail, it is repeated until it succeeds or done() says that it has had its effect.
        """
        if self.running and operation in NEEDS_VMFS and not self.lab.has_vmfs:
            self.stop()
            self.run(operation, done, **arguments)
            self.start()
            return
        if arguments.get("dir") in DATASTORES:
            arguments["dir"] = self.lab.location(arguments["dir"])
        self.lab.note(f"  {operation} {arguments}")
        if operation not in self.under_test:
            self.call(operation, **arguments)
            return
        self.operations_run.add(operation)
        self._set_load(BUSY if operation in STOPS_QUEUES or self.armed else STEADY, self.layout.latency)
        if self.armed and self.armed[0] == operation:
            self._run_with_fault(operation, arguments, done)
        else:
            begun = time.monotonic()
            self.call(operation, **arguments)
            self.durations[operation] = time.monotonic() - begun
        self._set_load(SLOW, 0)

    def _set_load(self, pace, latency):
        """Preparations and checks have a slow guest and no latency, to save time."""
        self.guest.pace = pace
        for name in DATASTORES:
            self.lab.array(name, f"set latency={latency}")

    def _run_with_fault(self, operation, arguments, done):
        """The fault stays armed if the operation has ended before it could strike."""
        hosts = self.lab.hosts if operation == "migrate" else [self.host]
        datastores = sorted({self.home(), arguments.get("dir", self.home())})
        fault = ALL_FAULTS[self.armed[1]](self, hosts, datastores)
        delay = self.rnd.random() * self.durations.get(operation, 0.3)
        fault.prepare()
        begun = time.monotonic()
        call = Call(self.lab, self.host, operation, arguments)
        if not fault.precedes_operation and call.ends_within(delay):
            self.durations[operation] = (time.monotonic() - begun) / 2
            call.result()
            return
        fault.strike()
        self.lab.note(f"  FAULT {self.armed[1]} after {delay:.3f} s: host{fault.host}, {fault.datastore}")
        self.armed = None
        self.struck = fault
        self._set_load(STEADY, 0)
        fault.heal(call)
        try:
            call.result()
        except Failed as failure:
            self.lab.note(f"  {failure}")
            self._recover()
            self.lab.insist(lambda: done() or self.call(operation, **arguments))
        else:
            self._recover()

    def _recover(self):
        self.lab.settle()
        if self.running:
            self.lab.insist(self.follow)

    # ---- power ----

    def start(self):
        self.run("start", vm=VM, host=f"host{self.host}", done=lambda: self.state() == "on")
        self.follow(boots=True)

    def stop(self):
        self.running = False
        self.run("stop", vm=VM, hard=True, done=lambda: self.state() == "off")

    def cut_power(self):
        self.struck = CrashedAfter(self, [self.host], [self.home()])
        self.struck.heal(None)
        self._recover()

    def revive(self):
        """Starts the VM if a host crash has ended it.  Nothing else may end it."""
        status = self.status()
        if status["state"] != "off":
            return
        if not isinstance(self.struck, HostCrashed):
            raise Violation("D2", f"the VM has ended: {status.get('last_exit')}")
        self.host = self.rnd.choice(sorted(self.lab.mounted))
        self.call("start", vm=VM, host=f"host{self.host}")

    def follow(self, boots=False):
        """Finds the guest, which may be in another QEMU process by now."""
        self.running = True
        self.lab.wait("D2", "the VM does not run", self._find_host)
        process = self.path(f"/proc/{self.status()['pid']}")
        memory = Memory(process)
        if self.blkio_hosts and (b"vhost-user" in (process / "cmdline").read_bytes()) != self._has_blkio():
            raise Violation("coverage", f"the VM uses the wrong block driver on host{self.host}")
        self.lab.wait("D3", "the guest does not boot",
                      lambda: memory.word(BOOTED) or (memory.word(CURRENT) and not boots), pause=0.02)
        if self.guest.attach(memory) and not boots and not isinstance(self.struck, HostCrashed):
            raise Violation("D2", "the guest has restarted")

    def _has_blkio(self):
        return self.lab.has_vmfs and self.host <= self.blkio_hosts

    def _find_host(self):
        self.revive()
        status = self.status()
        if status["state"] != "on" or "pid" not in status:
            return False
        self.host = int(status.get("host", "host1").removeprefix("host"))
        return True
