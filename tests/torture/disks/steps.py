# SPDX-License-Identifier: LGPL-2.1-or-later
"""The steps.  Each runs operations of the operation table, and begins and ends with a running guest.

A step first creates what it lacks, such as a snapshot to delete.
"""
import os
import shutil
from typing import Callable, NamedTuple

import checks
from guest import BUSY, Moment
from hosts import DATASTORES, Failed
from lab import Violation
from memory import DISKS, ZEROES, Request
from model import MIB
from world import JOB, VM

STEPS = {}


class Step(NamedTuple):
    function: Callable
    operations: tuple  # each is run with each fault


def step(*operations):
    def register(function):
        STEPS[function.__name__] = Step(function, operations)
        return function
    return register


def is_registered(w, name):
    return any(vm.get("registered") == name for vm in w.call("list")["machines"])


def is_created(w, name):
    """Registers a copy that a fault has left with its .vmx.  That must be a complete one."""
    for vmx in [f"/run/{datastore}/{name}/{name}.vmx" for datastore in DATASTORES]:
        if w.path(vmx).exists() and not is_registered(w, name):
            w.call("register", vm=vmx, name=name)
    return is_registered(w, name)


def take_image(w, name):
    """Reads the disks of a copy of the VM, and deletes it."""
    image = checks.read_image(w, w.disks(name))
    w.run("delete", vm=name, done=lambda: not is_registered(w, name))
    return image


# ---- snapshots ----

def create_snapshot(w, memory):
    name = w.new_name()

    def created():
        return [entry for entry in w.listed_snapshots().values() if entry["name"] == name]

    with w.slow_commits(chance=0.7 if memory else 0):
        w.run("snapshot.create", vm=VM, name=name, memory=memory, done=created)
    entry, = created()
    if entry["memory"] != memory and not w.struck:
        raise Violation("M2", f"the snapshot is not of the kind that was requested: {entry}")
    paths = [checks.chain(w, top)[1][0] for top in w.disks()]
    image = checks.read_image(w, paths)
    moment = w.guest.find_moment(image, "D1", "the snapshot")
    w.snapshots[entry["id"]] = moment if entry["memory"] else Moment(image, [])
    checks.changed_blocks(w, paths, image)
    if w.checks_space and not w.lab.shares:  # NFS reports everything as data
        checks.discards_take_no_space(w, paths[0])


def delete_snapshots(w):
    w.run("snapshot.delete-all", vm=VM)
    w.snapshots.clear()


def some_snapshot(w):
    if not w.snapshots:
        create_snapshot(w, memory=w.rnd.random() < 0.3 and w.lab.has_vmfs)
    return w.rnd.choice(sorted(w.snapshots))


@step("snapshot.create")
def snapshot(w):
    create_snapshot(w, memory=False)


@step("snapshot.create")
def memory_snapshot(w):
    create_snapshot(w, memory=True)


@step("snapshot.delete")
def delete_snapshot(w):
    number = some_snapshot(w)
    w.run("snapshot.delete", vm=VM, id=number, if_there=True)
    del w.snapshots[number]


@step("snapshot.delete-all")
def delete_all(w):
    some_snapshot(w)
    delete_snapshots(w)


def has_extended_delta(w, top):
    """Whether a delta disk is larger than another below it, as when a running VM's disk grows under a snapshot."""
    return len({info["bytes"] for _, info in checks.chain(w, top)[:-1]}) > 1


def consolidate_extended(w):
    """A running VM cannot merge such a disk into a delta disk.  This follows the remedy that the error gives."""
    try:
        w.call("snapshot.consolidate", vm=VM)
    except Failed as failure:
        w.lab.note(f"  {failure}")
        if "power off the VM to consolidate it" not in str(failure):
            raise
    w.guest.advance(8)
    w.stop()
    w.run("snapshot.consolidate", vm=VM)
    w.start()


@step("snapshot.consolidate")
def consolidate(w):
    """Merges a delta disk that belongs to no snapshot."""
    _, _, datastore, path = w.rnd.choice(w.disks()).split("/", 3)
    w.lab.output(w.host, "vmfs", "disk", f"/run/{datastore}", "snapshot", f"/{path}")
    w.guest.advance(8)
    if any(has_extended_delta(w, top) for top in w.disks()):
        consolidate_extended(w)
    else:
        w.run("snapshot.consolidate", vm=VM)
    if w.call("snapshot.list", vm=VM)["needs_consolidation"]:
        raise Violation("M2", "the VM still needs consolidation")


@step("snapshot.revert")
def revert(w):
    revert_to(w, some_snapshot(w))


def revert_to(w, number):
    """With memory, the guest must get the answers that it was waiting for at the time of the snapshot."""
    moment = w.snapshots[number]
    w.running = False
    w.run("snapshot.revert", vm=VM, id=number)
    w.guest.go_back(moment)
    if not moment.batches:
        w.start()
        return
    if w.struck and w.state() == "suspended":
        w.run("resume", vm=VM)
    w.follow()


# ---- power and location ----

@step("pause", "resume")
def pause(w):
    w.running = False
    w.run("pause", vm=VM, done=lambda: w.state() == "off")
    if w.state() != "off":
        w.run("resume", vm=VM, done=lambda: w.state() in ("on", "off"))
    w.follow()


@step("suspend", "resume")
def suspend(w):
    w.running = False
    with w.slow_commits(chance=0.7):
        w.run("suspend", vm=VM, done=lambda: w.state() in ("suspended", "off"))
    if w.state() != "off":
        w.guest.in_transit = True
        w.run("resume", vm=VM, done=lambda: w.state() in ("on", "off"))
    w.follow()


@step("reset")
def reset(w):
    w.running = False
    w.run("reset", vm=VM, done=lambda: w.state() == "off")
    w.follow(boots=True)


@step("stop", "start")
def restart(w):
    w.stop()
    w.host = w.rnd.choice(sorted(w.lab.mounted))
    w.start()


@step("migrate")
def migrate(w):
    destination = w.other_host()
    w.lab.mount(destination)
    w.guest.in_transit = True
    with w.slow_commits(chance=0.7):
        w.run("migrate", vm=VM, host=f"host{destination}", done=lambda: w.host == destination)
    w.follow()


@step("move")
def move(w):
    destination = w.other_datastore()
    w.run("move", vm=VM, dir=destination, done=lambda: w.home() == destination)


@step("move")
def move_disk(w):
    """The disk comes back, because the other steps expect the VM on one datastore."""
    disk = w.rnd.randrange(DISKS)
    for destination in w.other_datastore(), w.home():
        w.run("move", vm=VM, dir=destination, disks=[w.node(disk)],
              done=lambda there=destination: w.disks()[disk].split("/")[2] == there)


# ---- disks ----

@step("extend", "disk.extend")
def extend(w):
    sizes = w.guest.model.sizes
    disk = w.rnd.randrange(1, DISKS)
    paused = sizes[0] // MIB % 2 == 0 and not w.armed  # every other time

    def has_grown(number):
        return w.call("disk.info", path=w.disks()[number])["bytes"] > sizes[number] * 512

    if paused:
        w.run("pause", vm=VM)
    w.run("extend", vm=VM, disk=w.node(0), size=(sizes[0] + MIB) * 512, done=lambda: has_grown(0))
    if paused:
        w.run("resume", vm=VM)
    sizes[0] += MIB
    w.run("disk.extend", path=w.disks()[disk], bytes=(sizes[disk] + MIB) * 512, done=lambda: has_grown(disk))
    sizes[disk] += MIB


@step("disk.track")
def reset_cbt(w):
    paths = w.rnd.sample(w.disks(), 2)
    for on in False, True:
        for path in paths:
            w.run("disk.track", path=path, on=on)
        w.guest.advance(8)


@step("disk.create", "set", "disk.delete")
def hot_plug(w):
    """Another disk comes and goes.  It cannot be removed from a VM with snapshots."""
    path = f"{os.path.dirname(w.status()['vmx'])}/{w.new_name()}.vmdk"

    def attached():
        return [drive["node"] for drive in w.status()["drives"] if drive["path"] == path]

    w.run("disk.create", path=path, bytes=2 << 20, format="eagerzeroedthick", done=lambda: w.path(path).exists())
    w.run("set", vm=VM, attach_disk=path, bus="scsi", done=attached)
    delete_snapshots(w)
    w.run("set", vm=VM, remove=attached()[0], done=lambda: not attached())
    w.run("disk.delete", path=path, done=lambda: not w.path(path).exists())


@step("disk.copy", "disk.fill", "disk.move", "disk.link")
def replace_disk(w):
    """While the VM is off, a small disk is replaced by a copy.  The guest then reads that."""
    disk = w.rnd.randrange(1, DISKS)
    directory = os.path.dirname(w.status()["vmx"])
    copy, renamed, child = (f"{directory}/{w.new_name()}.vmdk" for _ in range(3))
    kind, how = w.rnd.choice([("thin", "inflate"), ("zeroedthick", "zero")]) if disk in w.thick else ("thin", "shrink")
    w.stop()
    delete_snapshots(w)
    original = w.disks()[disk]
    w.run("disk.copy", path=original, to=copy, format=kind, replace=True)
    w.run("disk.fill", path=copy, how=how)
    w.run("disk.move", path=copy, to=renamed, done=lambda: w.path(renamed).exists())
    w.run("disk.link", path=renamed, to=child, done=lambda: w.path(child).exists())
    paths = w.disks()
    paths[disk] = child
    image = checks.read_image(w, paths)
    w.call("disk.delete", path=child)
    w.call("set", vm=VM, settings={f"{w.node(disk)}.fileName": os.path.basename(renamed)})
    w.call("disk.delete", path=original)
    w.start()
    w.guest.find_moment(image, "D1", "the linked disk")


@step("datastore.grow")
def grow_datastore(w):
    name = w.home()
    mib = (w.path(f"{w.lab.dir}/{name}.img").stat().st_size >> 20) + 512

    def capacity():
        return os.statvfs(w.path(f"/run/{name}")).f_blocks

    before = capacity()
    w.lab.array(name, f"resize mib={mib}")
    w.run("datastore.grow", name=name, done=lambda: capacity() > before)


# ---- copies ----

@step("clone", "delete")
def clone(w):
    name = w.new_name()
    w.run("clone", vm=VM, name=name, dir=w.other_datastore(), register=True, done=lambda: is_created(w, name))
    w.guest.find_moment(take_image(w, name), "D1", "the clone")


@step("ova.export", "ova.import")
def export(w):
    name = w.new_name()
    package = f"/run/{w.home()}/{name}.ova"
    w.stop()
    w.run("ova.export", vm=VM, file=package, done=lambda: w.path(package).exists())
    w.start()
    w.run("ova.import", file=package, name=name, dir=w.home(), done=lambda: is_created(w, name))
    w.path(package).unlink()
    w.guest.find_moment(take_image(w, name), "D1", "the imported VM")


@step("trial")
def trial(w):
    """Reads the VM's disks through an overlay, which must leave neither a change nor a lock behind."""
    w.stop()
    w.run("trial", source=w.status()["vmx"], timeout=1)
    w.start()


# ---- backups ----

def listed_backups(w):
    return {entry["backup"]: entry for entry in w.call("backup.list", job=JOB)["backups"]}


def restored_image(w, backup, datastore=None):
    name = w.new_name()
    directory = datastore or f"{w.lab.dir}/restored"
    w.run("backup.restore", backup=backup, name=name, dir=directory, done=lambda: is_created(w, name))
    if w.checks_space:
        checks.provisioning(w, w.disks(name))
    return take_image(w, name)


def some_backup(w):
    if not w.backups:
        with w.preparing():
            backup(w)
    return w.rnd.choice(sorted(w.backups))


@step("backup.run")
def backup(w):
    """Restores every new backup, also that of an interrupted run, and the one that retention has merged into."""
    w.run("backup.run", name=JOB)
    if w.checks_space:
        checks.space(w)
    listed = listed_backups(w)
    known = w.backups
    if listed.keys() <= known.keys():
        raise Violation("M2", "the job has added no backup")
    w.backups = {name: image for name, image in known.items() if name in listed}
    if 0 < len(w.backups) < len(known):
        oldest = next(iter(w.backups))
        checks.same_image(restored_image(w, oldest), known[oldest], "D4", f"the merged backup {oldest}")
    for name in [name for name in listed if name not in known]:
        w.backups[name] = restored_image(w, name)
        w.guest.find_moment(w.backups[name], "D4", f"the backup {name}")
        w.counts["full backups" if listed[name]["full"] else "incremental backups"] += 1


@step("backup.restore", "backup.restore-disk")
def restore(w):
    """Restores the VM, and then its first disk, to the datastore on which it runs."""
    name = some_backup(w)
    image = w.backups[name]
    checks.same_image(restored_image(w, name, w.home()), image, "D4", f"the backup {name}")
    folder = w.new_name()
    directory = f"/run/{w.home()}/{folder}"
    w.run("backup.restore-disk", backup=name, node=w.node(0), name=folder, dir=w.home(),
          done=lambda: w.path(directory).exists())
    extent, = w.path(directory).glob("*-flat.vmdk")
    found = checks.read_image(w, [f"{directory}/{extent.name.replace('-flat', '')}"])
    checks.same_image(found, image.first_disk(), "D4", f"the first disk of the backup {name}")
    shutil.rmtree(w.path(directory))


@step("backup.restore", "backup.finish")
def instant_restore(w):
    """The guest runs from a backup, in place of the original."""
    name = some_backup(w)
    original = w.status()["vmx"]
    w.stop()
    w.guest.go_back(Moment(w.backups[name], []))
    w.snapshots.clear()
    w.run("backup.restore", backup=name, replace=True, instant=True, no_move=True,
          done=lambda: w.status()["vmx"] != original)
    if w.struck and w.state() == "off":
        w.start()
    else:
        w.follow(boots=True)
    shutil.rmtree(w.path(original).parent)
    w.run("backup.finish", vm=VM)


# ---- not an operation ----

def cut_after_stream(w):
    """The guest fills a new delta disk to its end, so no allocation follows the last one and flushes it.

    With CBT on, these writes do not take the direct path.
    """
    w.guest.finish_with([])
    create_snapshot(w, memory=False)
    w.guest.finish_with(w.guest.workload.fill(1, range(w.guest.model.sizes[1])))
    w.cut_power()


def cut_after_zeroes(w):
    """Nothing follows a request that zeroes data, in place or by releasing it."""
    disk = w.rnd.randrange(DISKS)
    zeroes = Request(ZEROES, disk, MIB, w.rnd.choice([1, 8, MIB]), unmap=w.rnd.random() < 0.5)
    w.guest.finish_with(w.guest.workload.fill(disk, range(MIB, MIB + 256)) + [[zeroes]])
    w.cut_power()


def fence(w):
    """The VM's host loses the SAN, and the other host takes a disk.  The guest must not write to it again."""
    paths = w.disks()
    extent = w.call("disk.info", path=paths[1])["extents"][0]["path"]
    victim = w.host
    w.lab.mount(w.other_host())
    w.guest.pace = BUSY
    w.lab.do(f"unplug {victim} san")
    w.host = w.other_host()
    w.lab.wait("D5", "the lock of the isolated host is not broken", lambda: checks.can_write(w, w.host, extent))
    with open(w.path(extent), "r+b", buffering=0):
        before = w.path(extent).read_bytes()
        w.lab.do(f"plug {victim} san")
        w.lab.wait("D5", "the VM of the fenced host does not end", lambda: w.state() == "off")
    w.lab.settle()
    if w.lab.path(victim, extent).read_bytes() != before:
        raise Violation("D5", f"the fenced host has written to {extent}")
    w.start()
