# SPDX-License-Identifier: LGPL-2.1-or-later
"""One seed of the storage torture test.  Twelve consecutive seeds cover all configurations."""
import argparse
import json
import pathlib
import sys

from faults import Faults
from lab import Lab, Violation
from multi_writer import MultiWriter
from saturation import saturate
from workload import Workload

CACHE_MODES = ["FUA", "no FUA", "write_back"]
LOG_LINES = 150


def check_at_rest(lab, workload, multi_writer):
    """After the hosts have left and the array has lost its cache, a new host finds all data."""
    for mount in lab.current.values():
        lab.unmount(mount)
    lab.array("restart", lose=1)
    lab.mount("z")
    workload.verify_all(lab.current["z"])
    if multi_writer:
        multi_writer.verify(lab.current["z"])
    lab.unmount(lab.current["z"])
    lab.check_volume()
    if not lab.counts["faults"] and any("still referenced" in line for line in lab.lines):
        raise Violation("a daemon has leaked a reference")


def torture(lab, args, version):
    lab.format_and_mount(version)
    workload = Workload(lab, args.seed)
    if args.saturate:
        saturate(lab, workload, args.saturate, args.seed)
    else:
        workload.start()
    multi_writer = MultiWriter(workload) if args.multi_writer else None
    if multi_writer:
        multi_writer.start()
    faults = Faults(lab, args.seed, args.kinds.split())
    while lab.counts["faults"] < args.faults:
        faults.inject()
    faults.finish()
    before = lab.counts.copy()
    lab.wait("progress of each job", lambda: all(lab.counts[name] > before[name]
                                                 for name in ("file sessions", "export sessions", "created files")))
    workload.stop()
    faults.stop_keepers()
    check_at_rest(lab, workload, multi_writer)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("directory", type=pathlib.Path)
    parser.add_argument("--tools", type=pathlib.Path, default="tools")
    parser.add_argument("--seed", type=int, required=True)
    parser.add_argument("--faults", type=int, required=True)
    parser.add_argument("--kinds", default="")
    parser.add_argument("--saturate", type=float, default=0, metavar="SECONDS",
                        help="first fill a slow link for so long; needs a network namespace of its own")
    parser.add_argument("--multi-writer", action="store_true", help="add such a disk, which needs FUA")
    parser.add_argument("--verbose", action="store_true")
    args = parser.parse_args()
    version = 5 + args.seed % 2
    mode = "FUA" if args.multi_writer else CACHE_MODES[args.seed % 3]
    lio = args.seed % 4 < 2

    args.directory.mkdir()
    lab = Lab(args.directory.resolve(), args.tools, ",write_back" if mode == "write_back" else "", args.saturate > 0)
    try:
        # On LIO, a host cannot wait for its own writes in a portal group that is unreachable.
        lab.array("set", fua=int(mode != "no FUA"), lio=int(lio), groups=1 if lio else 2)
        if args.seed % 4 == 0:  # LIO with emulate_tas=0, and commands in flight for its resets to drop
            lab.latency = 0.002
            lab.array("set", tas=0, latency=lab.latency)
        lab.guard(torture, lab, args, version)
    finally:
        lab.close()
    if args.verbose or lab.failure:
        print("\n".join(lab.lines if args.verbose else lab.lines[-LOG_LINES:]))
    print(f"seed {args.seed} (VMFS-{version}, {mode}, {'LIO' if lio else 'generic'}):",
          json.dumps(lab.counts, sort_keys=True))
    if lab.failure and args.saturate:
        sys.exit(f"FAILED: {lab.failure}\nagain: LUNETTE_SEED={args.seed} LUNETTE_TORTURE_SECONDS={args.saturate:g} "
                 "make check TESTS=tests/torture/torture-storage-link.sh")
    if lab.failure:
        test = "multi-writer" if args.multi_writer else "storage"
        sys.exit(f"FAILED: {lab.failure}\nagain: LUNETTE_SEED={args.seed} LUNETTE_SEEDS=1 "
                 f"LUNETTE_TORTURE_FAULTS={args.faults} make check TESTS=tests/torture/torture-{test}.sh")


if __name__ == "__main__":
    main()
