# SPDX-License-Identifier: LGPL-2.1-or-later
"""What the full run must cover, its division into parts, and the record of what has passed.

An item is "FIRST,SECOND" for two consecutive steps, "STEP:OPERATION:FAULT", or "partN".
"""
import itertools
import random

from faults import FAULTS, NFS_FAULTS, POWER_CUTS
from steps import STEPS

PAIR_PARTS = 8
PARTS = PAIR_PARTS + 2
KEEP_CHANGE_IDS = ("cut_after_stream", "cut_after_zeroes", "snapshot", "delete_snapshot", "delete_all", "extend",
                   "move", "move_disk")
NEED_SAN = ("migrate", "grow_datastore")
IN_DIRECTORY = ("snapshot", "delete_snapshot", "delete_all", "revert", "pause", "suspend", "reset", "restart", "move",
                "move_disk", "clone", "backup")


def all_pairs():
    return [f"{first},{second}" for first, second in itertools.product(STEPS, STEPS)]


def all_faults():
    return [f"{name}:{operation}:{fault}" for name, step in STEPS.items() for operation in step.operations
            for fault in FAULTS]


def eulerian_walk(rnd):
    """A sequence of steps that has each ordered pair once (Hierholzer's algorithm)."""
    successors = {name: rnd.sample(list(STEPS), len(STEPS)) for name in STEPS}
    stack = [rnd.choice(list(STEPS))]
    walk = []
    while stack:
        if successors[stack[-1]]:
            stack.append(successors[stack[-1]].pop())
        else:
            walk.append(stack.pop())
    return walk


def step_of(entry):
    return entry.partition(":")[0]


def between_backups(entries):
    """In the walk, some step nearly always invalidates the change IDs before the next backup.  Here only one can."""
    return [item for entry in entries for item in ("backup", entry)] + ["backup"]


def part(seed, number, passed):
    """The entries, "STEP" or "STEP:OPERATION:FAULT", that cover what is left of a part.  The first part is 1."""
    rnd = random.Random(seed)
    names = rnd.sample(list(STEPS), len(STEPS))
    if number == PAIR_PARTS + 1:
        return between_backups(names)
    if number == PAIR_PARTS + 2:
        return between_backups(rnd.choice([fault for fault in all_faults() if step_of(fault) == name])
                               for name in names)
    rnd.seed(seed)
    walk = eulerian_walk(rnd)
    for fault in all_faults():
        places = [index for index in range(1, len(walk)) if walk[index] == step_of(fault)]
        walk[rnd.choice(places)] = fault
    pairs = list(itertools.pairwise(walk))
    entries = []
    for previous, entry in pairs[len(pairs) * (number - 1) // PAIR_PARTS:len(pairs) * number // PAIR_PARTS]:
        first, second = step_of(previous), step_of(entry)
        if f"{first},{second}" in passed and (entry == second or entry in passed):
            continue
        if not entries or step_of(entries[-1]) != first:
            entries.append(first)
        entries.append(entry)
    return entries


def all_nfs_faults(seed):
    entries = [f"{name}:{operation}:{fault}" for name, step in STEPS.items() for operation in step.operations
               for fault in NFS_FAULTS if name != "grow_datastore"]
    entries += ["refuse", "independent", "fence"] * 3
    random.Random(seed).shuffle(entries)
    return entries


def all_cuts(seed, storage):
    """For local storage.  The backups check CBT."""
    names = IN_DIRECTORY if storage == "directory" else [name for name in STEPS if name not in NEED_SAN]
    entries = [f"{name}:{operation}:{cut}" for name in names for operation in STEPS[name].operations
               for cut in POWER_CUTS]
    entries += ["cut_after_stream", "cut_after_zeroes", "cut_after_zeroes", "refuse", "independent"] * 3
    random.Random(seed).shuffle(entries)
    tracked = [entry for entry in entries if step_of(entry) in KEEP_CHANGE_IDS]
    return ["cut_after_stream"] + between_backups(tracked) + [entry for entry in entries if entry not in tracked]


class Record:
    """A file with a line for each item that has passed.  Several processes can append to it."""

    def __init__(self, path):
        self.file = open(path, "a+", buffering=1)

    def add(self, item):
        self.file.write(item + "\n")

    def passed(self):
        self.file.seek(0)
        return set(self.file.read().split())

    def report(self):
        """Prints the coverage, and returns whether it is complete."""
        passed = self.passed()
        missing = []
        for title, items in (("ordered pairs of steps", all_pairs()), ("operations with a fault", all_faults()),
                             ("parts with a clean fsck", [f"part{number + 1}" for number in range(PARTS)])):
            print(f"{len(passed.intersection(items))} of {len(items)} {title}")
            missing += [item for item in items if item not in passed]
        if missing:
            print("missing:", *missing[:30], "..." if missing[30:] else "")
        return not missing
