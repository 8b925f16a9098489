# SPDX-License-Identifier: LGPL-2.1-or-later
"""Shows that CI notices a violation of each invariant in doc/design.md.  Run it in the build directory.

It builds the programs once more, in ./seeded, so that LUNETTE_MUTATION switches on the bug behind one MUTATED() guard.
The bug's test must pass without it, and fail with it at the expected check.
"""
import argparse
import os
import re
import subprocess
import sys
from pathlib import Path
from typing import NamedTuple

SOURCE = Path(__file__).resolve().parents[2]
BUILD = Path("seeded")
INVARIANTS = "D1 D2 D3 D4 D5 R1 R2 R3 R4 M1 M2 B2 B3 B5 B6".split()
HELPERS = ["tests/lib/run-test", "tests/interop/snapwrite", "tests/system/rescue/failing-disk", "bench/vhost-load"]
SKIPPED = 77


class Bug(NamedTuple):
    name: str  # starts with its invariant
    test: str
    failure: str  # a regular expression for the test's output


BUGS = [
    Bug("D1_ANSWER_BEFORE_COMMIT", "tests/unit/mount/check_contract", r"the sector at \d+ is wrong"),
    Bug("D1_NFS_ANY_VERIFIER", "tests/nfs/nfs-fence.sh",
        r"(a forgotten write was acknowledged|vhost-load: block .* is 0xeeeeeeee)"),
    Bug("D2_STOP_DROPS_REQUESTS", "tests/unit/hv/check_virtio_blk", r":F:.*unanswered_requests_move_with_the_memory"),
    Bug("D3_ZEROING_THINS_DISK", "tests/unit/mount/check_contract", r"keep_the_provisioning.*allocated\(\) == 0"),
    Bug("D4_MERGE_DROPS_MARKS", "tests/unit/snapshot/check_cbt", r"block \d+ is not reported"),
    Bug("D5_RDM_NEEDS_NO_FENCE", "tests/system/cluster/cluster-rdm.sh", r"--attach-disk \S+/lun.vmdk succeeded"),
    Bug("D5_NFS_KEEPS_OWNERS", "tests/nfs/nfs-fence.sh", r"takeover: a late unfollowed write has landed"),
    Bug("D5_NFS_NO_GUARD", "tests/nfs/nfs-fence.sh", r"reconnect: a late take has landed"),
    Bug("D5_NFS_SAME_USER", "tests/nfs/nfs-fence.sh", r"reconnect: a late write has landed"),
    Bug("R1_COPY_ONTO_SOURCE", "tests/system/rescue/rescue-copies.sh",
        r"not 3: vdisk convert --overwrite --from-volume"),
    Bug("R2_LOSS_NOT_LISTED", "tests/system/rescue/rescue-lost.sh", r"status 0, not 4: vmfs ls --json --mapfile"),
    Bug("R3_NBD_HIDES_LOSSES", "tests/system/rescue/rescue-damage.sh", r"the losses are not logged"),
    Bug("R4_FINAL_NAME_FIRST", "tests/system/rescue/rescue-copies.sh", r"an incomplete copy has its final name"),
    Bug("M1_SHARED_VM_LOCK", "tests/unit/hv/check_hv", r"hv_lock_take\(path, &second, &err\) == 0,"),
    Bug("M2_TIMEOUT_IS_SUCCESS", "tests/system/hv/hv-lifecycle.sh", r"status 0, not 1: hv stop vm --timeout"),
    Bug("B2_CLOCK_IS_TRUSTED", "tests/unit/snapshot/check_backup", r":F:.*a_jump_of_the_clock_removes_nothing_early"),
    Bug("B3_SECRETS_OMITTED", "tests/system/admin/backup-site.sh", r"site recover .*: expected .*alarm targets"),
    Bug("B5_TAKEOVER_UNASKED", "tests/system/admin/backup-site.sh", r"status 0, not 3: hv backup run nightly"),
    Bug("B6_OLDER_BACKUP_UNASKED", "tests/system/admin/offsite-recovery.sh", r"status 0, not 1: .*site recover older"),
]


def check_table() -> list[str]:
    in_ci = subprocess.check_output([SOURCE / "scripts/list-tests", "quick", "check", "ci"], text=True).split()
    files = [file for module in SOURCE.glob("*/module.am") for file in module.parent.rglob("*.c")]
    guards = {name for file in files for name in re.findall(r"MUTATED\(([A-Z]\d+_\w+)\)", file.read_text("latin-1"))}
    names = {bug.name for bug in BUGS}
    covered = {name.split("_")[0] for name in names}
    return ([f"{invariant} has no seeded bug" for invariant in INVARIANTS if invariant not in covered] +
            [f"{name} has no MUTATED() guard" for name in names - guards] +
            [f"{name} is not in the table" for name in guards - names] +
            [f"{bug.name}: CI does not run {bug.test}" for bug in BUGS if bug.test not in in_ci])


def build(tests: list[str]) -> None:
    BUILD.mkdir(exist_ok=True)
    if not (BUILD / "Makefile").exists():
        subprocess.run([SOURCE / "configure", "-q", "--without-web", "CFLAGS=-O0", "CPPFLAGS=-DMUTATIONS_FROM_ENV"],
                       cwd=BUILD, check=True)
    for targets in ["all"], HELPERS + tests:  # "all" starts a second make, which would race with other targets
        subprocess.run(["make", "-s", f"-j{os.cpu_count()}", *targets], cwd=BUILD, check=True,
                       stdout=subprocess.DEVNULL)


def run(test: str, mutation: str) -> tuple[int, Path]:
    """Returns the exit status and the log."""
    log = BUILD / f"{mutation or Path(test).name}.log"
    program = SOURCE / test if test.endswith(".sh") else test
    with open(log, "w") as out:
        status = subprocess.call(["tests/lib/run-test", SOURCE / "tests/lib/end-hung", program], cwd=BUILD,
                                 env=os.environ | {"LUNETTE_MUTATION": mutation}, stdout=out, stderr=out)
    return status, log


def plant(test: str, bugs: list[Bug]) -> list[str]:
    status, log = run(test, "")
    if status:
        return [f"{test} {'is skipped' if status == SKIPPED else 'fails'} without a bug; see {log}"]
    problems = []
    for bug in bugs:
        status, log = run(test, bug.name)
        if status in (0, SKIPPED):
            problems.append(f"{bug.name}: {test} does not find it; see {log}")
        elif line := re.search(f"^.*{bug.failure}.*", log.read_text("latin-1"), re.MULTILINE):
            print(f"{bug.name} is found: {line[0][:300]}", flush=True)
        else:
            problems.append(f"{bug.name}: {test} fails for another reason; see {log}")
    return problems


def plant_all(bugs: list[Bug]) -> list[str]:
    # The tests must have the sizes that they have in CI.
    for name in "LUNETTE_SLOW", "LUNETTE_PASSED", "MAKEFLAGS":
        os.environ.pop(name, None)
    os.environ["srcdir"] = str(SOURCE)
    tests = list(dict.fromkeys(bug.test for bug in bugs))
    build(tests)
    return [problem for test in tests for problem in plant(test, [bug for bug in bugs if bug.test == test])]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("invariants", nargs="*", default=INVARIANTS, help="default: all")
    parser.add_argument("--table", action="store_true", help="only check that each has a bug whose test CI runs")
    args = parser.parse_args()
    if unknown := set(args.invariants) - set(INVARIANTS):
        parser.error(f"no bug is seeded for {' '.join(unknown)}; choose from {' '.join(INVARIANTS)}")
    bugs = [bug for bug in BUGS if bug.name.split("_")[0] in args.invariants]
    problems = check_table() if args.table else plant_all(bugs)
    sys.exit("\n".join(problems) or 0)


if __name__ == "__main__":
    main()
