# SPDX-License-Identifier: LGPL-2.1-or-later
"""Simulates a year for each seed, or a few weeks outside the full tier.  doc/HACKING.md lists the variables."""
import os
import sys
from contextlib import nullcontext
from datetime import timedelta

import sites
import weeks
from lab import Lab, Violation
from ledger import KEEP_DELETED
from world import START, World

SLOW = bool(os.environ.get("LUNETTE_SLOW"))
SPARE_PERIODS = 2
CALM_WEEKS = 9  # after these, retention trusts the clock again


def plan(w: World) -> list:
    if kinds := os.environ.get("LUNETTE_TORTURE_KINDS"):
        return [getattr(weeks, kind, None) or getattr(sites, kind) for kind in kinds.split()]
    if not SLOW:
        return [weeks.copy, weeks.rename, weeks.deletion, weeks.wrong_clock, weeks.cancelled_hang, weeks.damage,
                sites.rehearsal]
    year = weeks.FAULTS + weeks.CHANGES + sites.WEEKS + w.rnd.choices(weeks.CHANGES, k=5)
    w.rnd.shuffle(year)
    return year + [weeks.ordinary] * CALM_WEEKS


def check_pruned(w: World) -> None:
    """Keeping everything would satisfy B2.  Damage, and each error of the clock, may keep a few more backups."""
    for vm in w.all_vms:
        backups = w.main.of(vm)
        kept = [b.name for b in backups if b.kept and not b.misdated]
        if vm.deleted and kept and w.now - vm.deleted > KEEP_DELETED + timedelta(weeks=3):
            raise Violation("B2", f"the backups of the deleted {vm.name} have not expired")
        errors = sum(a.misdated and not b.misdated for a, b in zip(backups, backups[1:]))
        allowed = w.main.keep + w.main.weekly + w.main.monthly + 2 * SPARE_PERIODS + 2 * errors
        if not vm.deleted and not any(b.kept and b.damaged for b in backups) and len(kept) > allowed:
            raise Violation("B2", f"too many backups are kept: {kept}")


def restore_elsewhere(w: World) -> int:
    w.lab.do("discard 1; install_alone 1")
    restored = 0
    for job in w.jobs:
        w.hv("backup", "target", "add", job.name, job.target)
        for backup in (b for b in job.backups.values() if b.kept):
            w.check_restore(backup, f"{job.name}@{backup.name}")
            restored += 1
    return restored


def simulate(w: World) -> str:
    w.advance(0)
    w.create()
    w.create()
    w.add_jobs()
    w.finish_jobs()
    for week in plan(w):
        w.lab.note(f"{w.now:%F} {week.__name__}")
        with w.repository() if week in sites.WEEKS else nullcontext():
            week(w)
    while SLOW and (w.now - START).days < 364:
        weeks.ordinary(w)
    days = (w.now - START).days
    if days >= 364:
        check_pruned(w)
        weeks.expect_no_alarms(w)
    sites.lose_site(w)
    taken = sum(len(job.backups) for job in w.jobs)
    return f"{days} days, {len(w.all_vms)} VMs, {taken} backups, {restore_elsewhere(w)} kept and checked"


def run_seed(seed: int) -> None:
    lab = Lab(2, os.path.dirname(__file__))
    try:
        print(f"seed {seed}: {simulate(World(lab, seed))}", flush=True)
    except Violation as violation:
        for seconds, _, text in lab.history:
            print(f"[{seconds:.0f} s] {text}", flush=True)
        lab.do('tail -n 25 "$LAB"/host[12].log')
        sys.exit(f"{violation}\nrepeat with: {'LUNETTE_SLOW=1 ' * SLOW}LUNETTE_SEED={seed} torture-backup.sh")
    finally:
        lab.close()


first = int(os.environ.get("LUNETTE_SEED", 1))
for number in range(first, first + int(os.environ.get("LUNETTE_SEEDS", 1))):
    run_seed(number)
