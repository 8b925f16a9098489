# SPDX-License-Identifier: LGPL-2.1-or-later
"""Checks the disk contract, D1 to D5 of doc/design.md, under a guest that keeps writing.

A seed fixes the choices, not the timing.
"""
import argparse
import os
import sys
import traceback

import checks
import local
import plan
import table
from faults import ALL_FAULTS
from lab import Violation
from refusals import independent, refuse
from steps import STEPS, Step, cut_after_stream, cut_after_zeroes, fence
from world import BUSES, LAYOUTS, NFS_LAYOUTS, World

SHORT = {
    "iscsi": ["backup", "backup", "snapshot", "reset_cbt", "delete_snapshot", "backup", "suspend", "suspend",
              "extend", "move:move:datastore_full", "memory_snapshot", "revert:snapshot.revert:array_stalled",
              "delete_all:snapshot.delete-all:daemon_killed", "backup:backup.run:host_crashed", "migrate", "fence"],
    "nfs": ["backup", "snapshot:snapshot.create:server_crashed", "backup", "move:move:datastore_full",
            "delete_all:snapshot.delete-all:daemon_killed", "extend:extend:server_stalled",
            "backup:backup.run:host_crashed", "migrate", "fence"],
    "image": ["independent", "cut_after_stream", "refuse", "backup", "cut_after_zeroes", "move_disk", "backup",
              "delete_all:snapshot.delete-all:host_crashed"],
    "device": ["cut_after_zeroes", "extend:extend:crashed_after", "move:move:host_crashed",
               "export:ova.export:crashed_after"],
    "directory": ["cut_after_zeroes", "cut_after_stream", "refuse", "move:move:crashed_after", "move"],
}
# The added ones take no fault, and are not part of the pairs.
ALL_STEPS = STEPS | {step.__name__: Step(step, ())
                     for step in (refuse, independent, cut_after_stream, cut_after_zeroes, fence)}
FAULT_ATTEMPTS = 10


def parse_arguments():
    parser = argparse.ArgumentParser(prog="torture-disks.sh", description=__doc__,
                                     epilog=f"steps: {' '.join(ALL_STEPS)}; faults: {' '.join(ALL_FAULTS)}")
    parser.add_argument("entries", nargs="*", metavar="STEP[:OPERATION:FAULT]",
                        help="what to run (default: a short sequence)")
    parser.add_argument("--seed", type=int, default=os.environ.get("LUNETTE_SEED", 1),
                        help="default: LUNETTE_SEED, or 1")
    parser.add_argument("--layout", type=int, choices=range(len(LAYOUTS)),
                        help="LUNs and disks; see world.py (default: by the seed and the part)")
    parser.add_argument("--storage", choices=SHORT, default="iscsi",
                        help="all but iscsi and nfs are local, with one host and a volatile cache "
                             "(default: iscsi)")
    parser.add_argument("--adapter", choices=BUSES, default="virtio", help="of the guest's disks (default: virtio)")
    parser.add_argument("--blkio-hosts", type=int, choices=(0, 1, 2), default=0,
                        help="run pvscsi on Debian 13's QEMU, with libblkio on this many hosts and NBD on the other")
    parser.add_argument("--all-cuts", action="store_true",
                        help="cut the power during and after each operation; on NFS, run each with each fault")
    parser.add_argument("--part", type=int, choices=range(1, plan.PARTS + 1), help="run a part of the full coverage")
    parser.add_argument("--record", default=os.devnull, metavar="FILE",
                        help="append what has passed to this file; a part skips what is already there")
    parser.add_argument("--report", action="store_true", help="only print the coverage, and fail if it is incomplete")
    parser.add_argument("--ignore-space", action="store_true", help="do not check provisioning and allocation")
    parser.add_argument("--hold", action="store_true", help="after a failure, keep the hosts until the input ends")
    options = parser.parse_args()
    if options.blkio_hosts and options.adapter != "pvscsi":
        parser.error("--blkio-hosts needs --adapter pvscsi")
    options.layouts = NFS_LAYOUTS if options.storage == "nfs" else LAYOUTS
    if (options.layout or 0) >= len(options.layouts):
        parser.error(f"this storage has only {len(options.layouts)} layouts")
    return options


def run_step(w, name):
    step = ALL_STEPS[name]
    w.begin_step(step.operations)
    step.function(w)
    omitted = set(step.operations) - w.operations_run
    if omitted and not w.struck:
        raise Violation("coverage", f"{name} has not run {omitted}")
    w.end_step()
    checks.after_step(w)


def run_entry(w, entry):
    """Repeats the step until its fault has struck while the operation was running."""
    name, *w.armed = entry.split(":")
    for _ in range(FAULT_ATTEMPTS):
        w.lab.note(entry)
        run_step(w, name)
        if not w.armed:
            return
    raise Violation("coverage", f"{entry}: the operation always ended before the fault")


def run(lab, options, record, begun):
    w = World(lab, options.seed, options.layouts[options.layout], not options.ignore_space, options.adapter,
              options.blkio_hosts)
    for entry in options.entries:
        begun.append(entry)
        run_entry(w, entry)
        record.add(entry)
        record.add(",".join(map(plan.step_of, begun[-2:])))
    w.guest.read_back(share=1)
    w.stop()
    w.guest.check()
    lab.check_datastores()
    if (options.part or 0) > plan.PAIR_PARTS and w.counts["incremental backups"] < len(STEPS) // 3:
        raise Violation("coverage", f"too few backups were incremental: {dict(w.counts)}")
    if options.part:
        record.add(f"part{options.part}")
    lab.note(f"passed: {len(begun)} steps, {w.guest.answers} requests, {dict(w.counts)}")


def main():
    options = parse_arguments()
    record = plan.Record(options.record)
    if problems := table.problems():
        sys.exit("\n".join(problems))
    if options.report:
        return 0 if record.report() else 1
    if options.part:
        if f"part{options.part}" in record.passed():
            return 0
        options.entries = plan.part(options.seed, options.part, record.passed()) + ["refuse", "fence", "backup"]
        options.seed += options.part - 1
    elif options.all_cuts and options.storage == "nfs":
        options.entries += plan.all_nfs_faults(options.seed)
    elif options.all_cuts:
        options.entries += plan.all_cuts(options.seed, options.storage)
    options.entries = options.entries or SHORT[options.storage]
    if options.layout is None:
        options.layout = (options.seed - 1) % len(options.layouts)
    lab = local.open_lab(options.storage)
    lab.note(options.layouts[options.layout])
    begun = []
    try:
        run(lab, options, record, begun)
    except Exception as error:
        traceback.print_exc(file=sys.stdout)
        lab.print_logs()
        print(f"FAILED: {error}")
        print(f"to repeat: torture-disks.sh --storage {options.storage} --seed {options.seed}",
              f"--layout {options.layout} --adapter {options.adapter} --blkio-hosts {options.blkio_hosts}", *begun,
              flush=True)
        if options.hold:
            lab.note(f"holding {lab.dir}; the first processes of the hosts are {lab.init}")
            sys.stdin.read()
        return 1
    finally:
        lab.close()
    return 0


if __name__ == "__main__":
    sys.exit(main())
