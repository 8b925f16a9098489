# SPDX-License-Identifier: LGPL-2.1-or-later
"""Weeks in which hosts, datastores or a second site meet the nightly job and its off-site copies."""
import hashlib
from contextlib import contextmanager
from datetime import timedelta
from pathlib import Path
from typing import Iterator

from lab import Outcome, Violation
from weeks import ordinary
from world import BLOCK, DISK_BYTES, REPOSITORY, World

TEST_HOST = 3
FRIDAY, SATURDAY = 5, 6
VERIFY_WEEKS = 5


def nights(w: World) -> None:
    """They end on Friday, because the main job is due on Saturday in some time zones."""
    w.schedule_nightly("daily 02:30")
    while w.now.isoweekday() not in (FRIDAY, SATURDAY):
        w.write(w.rnd.choice(w.vms), w.rnd.randint(1, 16))
        w.advance(1)
        w.finish_jobs(by_hand=w.rnd.random() < 0.8, job=w.nightly)
    w.schedule_nightly("manual")
    ordinary(w)


def moved_vm(w: World) -> None:
    vm = w.rnd.choice(w.vms)
    w.write(vm, 4)
    if w.rnd.random() < 0.5:
        w.start(vm, w.rnd.choice(w.lab.hosts))
    w.move(vm, "ds" if vm.disk.startswith("/run/far/") else "far")
    w.write(vm, 4)
    ordinary(w)


def host_leaves(w: World) -> None:
    for vm in w.vms:
        w.stop(vm)
    w.lab.must(2, "cluster", "leave")
    if w.lab.must(2, "backup", "job", "list")["jobs"]:
        raise Violation("B5", "a host that has left still has the cluster's jobs")
    ordinary(w)
    w.lab.do("rejoin 2")


def stored_files(w: World) -> dict[Path, bytes]:
    files = [*Path(w.nightly.target).rglob("*"), *(w.dir / "remote").rglob("*")]
    return {file: hashlib.sha256(file.read_bytes()).digest() for file in files if file.is_file()}


@contextmanager
def second_site(w: World) -> Iterator[None]:
    before = stored_files(w)
    w.lab.do(f"install_alone {TEST_HOST}")
    yield
    w.lab.do(f"discard {TEST_HOST}")
    if changed := before.items() ^ stored_files(w).items():
        raise Violation("B5", f"a second site has changed {sorted({str(file) for file, _ in changed})}")


def attach(w: World, host: int, directory: str) -> None:
    w.lab.must(host, "backup", "target", "add", "night", directory, *w.password)


def fetch(w: World, *options: str) -> Outcome:
    attach(w, TEST_HOST, f"{w.dir}/host{TEST_HOST}/fetched")
    w.lab.must(TEST_HOST, "backup", "offsite", "add", "cloud", REPOSITORY, *w.password)
    return w.lab.hv(TEST_HOST, "backup", "offsite", "fetch", "cloud", "night", *options)


def recover(w: World, host: int, *options: str) -> Outcome:
    return w.lab.hv(host, "backup", "site", "recover", "night", "--no-cluster", "--dir", "ds", *options)


def check_recovered(w: World, host: int, outcome: Outcome, disks: dict[str, bytes], lost: str = "") -> None:
    failed = [item["name"] for item in outcome.json["items"] if item["state"] == "failed"]
    if failed != lost.split() or outcome.ok == bool(lost):
        raise Violation("B6", f"the recovery should fail for {lost or 'nothing'}: {outcome.json}")
    for name in disks.keys() - {lost}:
        if w.read_disk(host, w.lab.must(host, "status", name)["vmx"]) != disks[name]:
            raise Violation("B6", f"{name} was recovered with other data")


def back_up(w: World) -> dict[str, bytes]:
    w.wait("B1", "the nightly job does not run", lambda: w.run_job("nightly"))
    w.note_backups()
    return {vm.name: bytes(vm.data) for vm in w.vms}


def rehearse(w: World, *options: str) -> None:
    disks = back_up(w)
    at = []
    if w.rnd.random() < 0.5:
        at = ["--at", f"{w.now + timedelta(hours=1):%F %R}"]
        ordinary(w)
        back_up(w)
    with second_site(w):
        if w.rnd.random() < 0.5:
            attach(w, TEST_HOST, w.nightly.target)
        elif not (fetched := fetch(w, *at)).ok:
            raise Violation("B3", f"cannot fetch the copies: {fetched.error}")
        check_recovered(w, TEST_HOST, recover(w, TEST_HOST, *options, *at), disks)
        if w.lab.hv(TEST_HOST, "backup", "run", "nightly").ok:
            raise Violation("B5", "the job runs at a second site without a takeover")
        w.lab.hv(TEST_HOST, "backup", "offsite", "send", "cloud", "nightly")
    if not at:
        ordinary(w)


def rehearsal(w: World) -> None:
    rehearse(w, "--rehearsal")


def undeclared_rehearsal(w: World) -> None:
    rehearse(w)


def damaged_repository(w: World) -> None:
    packs = w.dir / "remote/data"
    back_up(w)
    old = set(packs.glob("*/*"))
    w.write(w.rnd.choice(w.vms), DISK_BYTES // BLOCK - 1)
    disks = back_up(w)
    pack = max(set(packs.glob("*/*")) - old, key=lambda file: file.stat().st_size)
    intact = pack.read_bytes()
    middle = len(intact) // 2
    pack.write_bytes(intact[:middle] + b"damage" + intact[middle + 6:])
    with second_site(w):
        fetched = fetch(w, "--salvage")
        named = [name for name in disks if f"of {name}:" in fetched.error]
        if fetched.ok or len(named) != 1:
            raise Violation("B7", f"the fetch does not name one damaged copy: {fetched.error}")
        check_recovered(w, TEST_HOST, recover(w, TEST_HOST, "--rehearsal"), disks, lost=named[0])
    for _ in range(VERIFY_WEEKS):
        ordinary(w)
        w.lab.hv(1, "backup", "run", "nightly")
        w.note_backups()
    w.wait("B7", "no alarm names the damaged pack", lambda: pack.name[:8] in (w.dir / "hook").read_text())
    pack.write_bytes(intact)


def lose_site(w: World) -> None:
    """Only the datastore "far" survives.  One VM is moved there and changed after its last backup."""
    survivor = w.rnd.choice(w.vms)
    if survivor.disk.startswith("/run/far/"):
        w.move(survivor, "ds")
    disks = back_up(w)
    w.move(survivor, "far")
    w.write(survivor, 1)
    vmx = w.hv("status", survivor.name)["vmx"]
    w.lab.do("replace_site")
    attach(w, 1, w.nightly.target)
    first = recover(w, 1)
    if first.ok or not any(vmx in item.get("note", "") for item in first.json["items"]):
        raise Violation("B6", f"the recovery does not name the surviving {vmx}: {first.json}")
    w.hv("register", vmx, "--name", survivor.name, "--uid", survivor.uid)
    check_recovered(w, 1, recover(w, 1), disks | {survivor.name: bytes(survivor.data)})


WEEKS = [nights, nights, moved_vm, moved_vm, host_leaves, rehearsal, undeclared_rehearsal, damaged_repository]
