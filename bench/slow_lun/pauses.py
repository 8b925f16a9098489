# SPDX-License-Identifier: LGPL-2.1-or-later
"""The longest time that a guest waits during an operation."""
import itertools
import json
import statistics
import subprocess
import time
from argparse import Namespace
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from . import table
from .lab import MOUNT_OPTIONS, SRC, Failed, Lab, background, exported, finish, load, sh
from .operations import settle

DISKS = {"32 GiB thin": "--format thin a/d/d.vmdk 32G", "2 TiB thick": "--format zeroedthick a/d/d.vmdk 2T"}
CLIENT = f"exec vhost-load --random-data --rw mix --area {16 << 20} --seconds 600 socket"
ARRAY_ADDRESS = "198.51.100.254"


def longest_request(lab: Lab, delay: float, command: str) -> float:
    with lab.measure(delay), background(CLIENT) as client:
        time.sleep(0.3)
        sh(command)
        time.sleep(0.1)
        client.terminate()
        return float(json.loads(finish(client))["max_ms"])


def pauses(args: Namespace) -> None:
    """A client reads and writes 4 KiB at depth 1, in 16 MiB of the disk.  Its longest request includes the pause."""
    table.head("Longest request", "Milliseconds", "Divided by the delay")
    for version in args.vmfs:
        with Lab(args, version) as lab:
            for disk in filter(args.rows.search, DISKS):
                sh(f"mkdir a/d; vdisk create {DISKS[disk]}")
                with exported("/d/d.vmdk"):
                    load(f"--rw write --seq --block {1 << 20} --requests 16 --flush-end")
                    settle(lab)
                    for delay in args.delay:
                        for name, command in (("Snapshot", "snapshot /d/d.vmdk"),
                                              ("Consolidation", "consolidate /d/d-000001.vmdk")):
                            longest = longest_request(lab, delay, f"vmfs disk a {command}")
                            table.row(f"{name}, {disk}", version, delay, round(longest), round(longest / delay))
                sh("rm -r a/d")


def answer(cluster: subprocess.Popen[str]) -> str:
    if cluster.stdout and (line := cluster.stdout.readline()):
        return line.strip()
    raise Failed(f"the cluster has ended: {finish(cluster)}")


def migrate(cluster: subprocess.Popen[str], steps: Path) -> tuple[float, float]:
    """Returns the longest interval between the guest's reports less the usual one, and hv's downtime, in ms."""
    seen: dict[int, float] = {}
    print(file=cluster.stdin, flush=True)
    with ThreadPoolExecutor() as pool:
        reply = pool.submit(answer, cluster)
        while not reply.done():
            seen.setdefault(steps.stat().st_size, time.monotonic())
            time.sleep(0.002)
    intervals = [1000 * (b - a) for a, b in itertools.pairwise(seen.values())]
    return max(intervals) - statistics.median(intervals), float(reply.result())


def migration(args: Namespace) -> None:
    """A Linux guest with two pvscsi disks reports each write over TCP.  Medians of three migrations."""
    table.head("Guest's pause", "Seen by its client (ms)", "Reported by `hv migrate` (ms)")
    for version in args.vmfs:
        with Lab(args, version, hosts="") as lab, background(
                f"cd {args.build}; exec {SRC}/bench/slow_lun/cluster {ARRAY_ADDRESS} "
                f"{lab.url('a', 0, ARRAY_ADDRESS)} {MOUNT_OPTIONS}") as cluster:
            steps = Path(answer(cluster))
            for delay in args.delay:
                with lab.measure(delay):
                    runs = [migrate(cluster, steps) for _ in range(3)]
                table.row("Migration", version, delay, *(round(statistics.median(values)) for values in zip(*runs)))
            finish(cluster)
