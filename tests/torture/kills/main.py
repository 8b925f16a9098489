#!/usr/bin/env python3
# SPDX-License-Identifier: LGPL-2.1-or-later
"""Kills an operation on a VM before each rename and removal, runs another one, and compares the VM with a record.

A state is the contents of both disks and of the TPM's file.  The record has that of the VM and of each snapshot.
"""
import argparse
import itertools
import json
import os
import random
import shutil
import signal
import subprocess
import sys
from pathlib import Path

DISK_BYTES = 2 << 20
PIECE_BYTES = 64 << 10


class Wrong(Exception):
    pass


def run(*command, env=None, accepted=(0,)):
    done = subprocess.run([str(word) for word in command], text=True, capture_output=True, check=False,
                          env=os.environ | (env or {}))
    if done.returncode not in accepted:
        raise Wrong(f"{' '.join(done.args)}: status {done.returncode}: {done.stderr.strip()}")
    return done


def query(*command):
    return json.loads(run("hv", *command, "--json").stdout)


def disks_of(vmx):
    return [drive["path"] for drive in query("status", vmx)["drives"]]


def snapshots_of(vmx):
    return [snapshot["name"] for snapshot in query("snapshot", "list", vmx)["snapshots"]]


class Record:
    """What is known about the VM.  A killed operation leaves alternatives."""

    def __init__(self, states):
        self.current = {states["now"]}
        self.certain = {name: {state} for name, state in states.items() if name != "now"}
        self.possible = {}
        self.clones = {}

    def create(self, name, killed):
        (self.possible if killed else self.certain)[name] = set(self.current)

    def delete(self, names, killed):
        for name in names:
            states = self.certain.pop(name, None) or self.possible.pop(name, None)
            if killed and states:
                self.possible[name] = states

    def revert(self, name, killed):
        self.current = self.states_of(name) | (self.current if killed else set())

    def states_of(self, name):
        return self.certain.get(name) or self.possible.get(name, set())


class Lab:
    def __init__(self, options):
        self.options = options
        self.scratch = Path(options.scratch)
        self.home, self.away = Path(options.home), Path(options.away)
        self.states = {}
        self.record = None
        self.leaves_parents = False  # a move leaves the disks that a linked clone reads
        self.environment = None  # of the operation that is to be killed
        self.build_template()

    # ---- the template: the snapshots one -> two, and one -> three -> four -> now ----

    def write(self, name, contents):
        """Each state overwrites a part of the one before, and a piece of its own."""
        number = len(self.states) + 1
        for index, disk in enumerate(disks_of(self.vmx)):
            pattern = 16 * index + number
            commands = ""
            for offset in 0, number * PIECE_BYTES:
                contents[index][offset:offset + PIECE_BYTES] = bytes([pattern]) * PIECE_BYTES
                commands += f" -c 'write -P {pattern} {offset} {PIECE_BYTES}'"
            run("nbdkit", "-U", "-", self.options.plugin, f"disk={disk}", "write=true",
                "--run", f'qemu-io -f raw{commands} "$uri"')
        self.vmx.with_suffix(".tpm").write_text(name)
        self.states[name] = (*map(bytes, contents), name)

    def build_template(self):
        self.clear()
        run("hv", "create", "vm", "--dir", self.home, "--memory", 16, "--disk", DISK_BYTES)
        run("hv", "set", self.vmx, "--add-disk", DISK_BYTES)
        contents = [bytearray(DISK_BYTES), bytearray(DISK_BYTES)]
        for name in "one", "two", "three", "four":
            self.write(name, contents)
            run("hv", "snapshot", "create", self.vmx, "--name", name)
            if name == "two":
                run("hv", "snapshot", "revert", self.vmx, "one")
                contents = [bytearray(disk) for disk in self.states["one"][:2]]
        self.write("now", contents)
        shutil.rmtree(self.scratch / "template", ignore_errors=True)
        run("cp", "-r", self.vmx.parent, self.scratch / "template")

    def clear(self):
        for directory in self.home, self.away:
            shutil.rmtree(directory, ignore_errors=True)
            directory.mkdir()

    def begin(self):
        self.clear()
        run("cp", "-r", "--sparse=always", self.scratch / "template", self.home / "vm")
        self.record = Record(self.states)
        self.leaves_parents = False
        if self.options.running:
            run("hv", "start", "--paused", self.vmx)

    @property
    def vmx(self):
        """The VM stays at its source until a move removes that file."""
        places = [self.home / "vm/vm.vmx", *sorted(self.away.glob("vm*/vm.vmx")), *self.home.glob("vm_*/vm.vmx")]
        return next((place for place in places if place.exists()), places[0])

    # ---- the operations ----

    def hv(self, *command):
        """Returns whether it was killed."""
        environment, self.environment = self.environment, None
        accepted = (0, -signal.SIGKILL) if environment else (0,)
        return run("hv", *command, env=environment, accepted=accepted).returncode != 0

    def on_snapshot(self, name, *command):
        """Returns None if an earlier operation has taken the snapshot with it."""
        try:
            return self.hv(*command)
        except Wrong:
            if name in self.record.certain:
                raise
        self.record.delete([name], killed=True)
        return None

    def create(self, turn):
        self.record.create(f"new{turn}", self.hv("snapshot", "create", self.vmx, "--name", f"new{turn}"))

    def delete(self, name):
        if (killed := self.on_snapshot(name, "snapshot", "delete", self.vmx, name)) is not None:
            self.record.delete([name], killed)

    def delete_all(self, _):
        killed = self.hv("snapshot", "delete-all", self.vmx)
        self.record.delete([*self.record.certain, *self.record.possible], killed)

    def revert(self, name):
        if (killed := self.on_snapshot(name, "snapshot", "revert", self.vmx, name)) is not None:
            self.record.revert(name, killed)

    def move(self, _, *options, away_from=None):
        self.leaves_parents |= any(name.startswith("Base of clone") for name in self.record.certain)
        at_home = self.home in Path(away_from or self.vmx).resolve().parents
        self.hv("move", self.vmx, self.away if at_home else self.home, *options)

    def move_disk(self, turn):
        self.move(turn, "--disks", "scsi0:1", away_from=disks_of(self.vmx)[1])

    def move_disk_back(self, turn):
        killer, self.environment = self.environment, None
        self.move_disk(turn)
        self.environment = killer
        self.move_disk(turn)

    def clone(self, turn, *options, snapshot=None):
        name = f"copy{turn}"
        command = ["clone", self.vmx, name, "--dir", self.away, *options]
        killed = self.on_snapshot(snapshot, *command, "--snapshot", snapshot) if snapshot else self.hv(*command)
        if killed is None:
            return
        vmx = self.away / name / f"{name}.vmx"
        if vmx.exists() or not killed:
            self.record.clones[vmx] = self.record.states_of(snapshot) if snapshot else set(self.record.current)
        if vmx.exists() and "--linked" in options:
            self.record.create(f"Base of clone {name}", killed=False)

    def restart(self, _):
        self.stop()
        self.hv("start", "--paused", self.vmx)

    def stop(self):
        run("hv", "stop-all", "--hard")

    # ---- the comparison ----

    def read(self, vmx):
        raw = self.scratch / "disk.raw"
        contents = []
        for disk in disks_of(vmx):
            raw.unlink(missing_ok=True)
            run("vdisk", "convert", disk, raw)
            contents.append(raw.read_bytes())
        return (*contents, vmx.with_suffix(".tpm").read_text())

    def compare(self, what, vmx, expected):
        found = self.read(vmx)
        if found not in expected:
            parts = [next((name for name, state in self.states.items() if state[index] == part), "no state")
                     for index, part in enumerate(found)]
            raise Wrong(f"{what} has the disks and the TPM of {parts} instead of {[state[2] for state in expected]}")

    def verify(self):
        record = self.record
        self.stop()
        self.compare("the VM", self.vmx, record.current)
        for vmx, states in record.clones.items():
            self.compare(vmx.name, vmx, states)
            run("hv", "delete", vmx)
        run("hv", "snapshot", "consolidate", self.vmx)
        self.compare("the consolidated VM", self.vmx, record.current)
        listed = set(snapshots_of(self.vmx))
        if not record.certain.keys() <= listed <= {*record.certain, *record.possible}:
            raise Wrong(f"the snapshots are {sorted(listed)} instead of {sorted(record.certain)}")
        for name in sorted(listed):
            run("hv", "snapshot", "revert", self.vmx, name)
            self.compare(f"the snapshot {name}", self.vmx, record.states_of(name))
        run("hv", "delete", "--all-disks", self.vmx)
        left = [str(path) for place in (self.home, self.away) for path in place.glob("*/*.vmdk")]
        if left and not self.leaves_parents:
            raise Wrong(f"files of disks are left: {left}")

    # ---- trials ----

    def count_points(self, operation):
        self.begin()
        self.environment = {"LD_PRELOAD": self.options.killer, "KILL_COUNT": str(self.scratch / "count")}
        OPERATIONS[operation](self, 1)
        self.verify()
        return int((self.scratch / "count").read_text())

    def trial(self, first, point, second):
        self.begin()
        self.environment = {"LD_PRELOAD": self.options.killer, "KILL_AT": str(point)}
        OPERATIONS[first](self, 1)
        (OPERATIONS | FOLLOWERS)[second](self, 2)
        if first == "move-repeated" and self.home in self.vmx.parents:
            if not self.options.running:  # a running VM cannot move between plain directories
                self.stop()
            self.move(3)
        self.verify()


OPERATIONS = {
    "create": Lab.create,
    "delete-root": lambda lab, _: lab.delete("one"),
    "delete-branch": lambda lab, _: lab.delete("two"),
    "delete-middle": lambda lab, _: lab.delete("three"),
    "delete-last": lambda lab, _: lab.delete("four"),
    "delete-all": Lab.delete_all,
    "revert-branch": lambda lab, _: lab.revert("two"),
    "revert-last": lambda lab, _: lab.revert("four"),
    "move": Lab.move,
    "move-repeated": Lab.move,  # as the first operation, it is repeated after the second
    "move-disk": Lab.move_disk,
    "move-disk-back": Lab.move_disk_back,
    "move-without-disk": lambda lab, turn: lab.move(turn, "--disks", "scsi0:0", "--with-config"),
    "clone": Lab.clone,
    "clone-linked": lambda lab, turn: lab.clone(turn, "--linked"),
    "clone-snapshot": lambda lab, turn: lab.clone(turn, snapshot="four"),
}
FOLLOWERS = {
    "consolidate": lambda lab, _: lab.hv("snapshot", "consolidate", lab.vmx),
    "set": lambda lab, _: lab.hv("set", lab.vmx, "guestinfo.note=changed"),
    "start": Lab.restart,
}


def parse_options():
    parser = argparse.ArgumentParser(description=__doc__)
    for name in "scratch", "home", "away", "killer", "plugin":
        parser.add_argument(name)
    parser.add_argument("--running", action="store_true", help="start the VM before each trial")
    parser.add_argument("--first", nargs="+", choices=OPERATIONS, default=list(OPERATIONS))
    parser.add_argument("--second", nargs="+", choices=OPERATIONS | FOLLOWERS, default=[*OPERATIONS, *FOLLOWERS])
    parser.add_argument("--point", type=int)
    parser.add_argument("--sample", type=int, help="run only this many trials")
    parser.add_argument("--seed", type=int, default=1)
    return parser.parse_args()


def main():
    options = parse_options()
    lab = Lab(options)
    trials = []
    for first in options.first:
        points = [options.point] if options.point else range(1, lab.count_points(first) + 1)
        trials += itertools.product([first], points, options.second)
    total = len(trials)
    if options.sample:
        trials = sorted(random.Random(options.seed).sample(trials, min(options.sample, total)))
    failures = 0
    for first, point, second in trials:
        try:
            lab.trial(first, point, second)
        except Wrong as wrong:
            failures += 1
            print(f"--first {first} --point {point} --second {second}: {wrong}", flush=True)
            lab.stop()
    print(f"{len(trials)} of {total} trials, {failures} wrong")
    return failures != 0 or not trials


if __name__ == "__main__":
    sys.exit(main())
