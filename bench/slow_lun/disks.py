# SPDX-License-Identifier: LGPL-2.1-or-later
"""The rates that a client of a virtual disk gets."""
import contextlib
import itertools
import json
import math
from argparse import Namespace
from pathlib import Path

from load_adapters import ACCEL
from load_guest import PREFIX

from . import qemu, table
from .lab import SRC, Lab, background, exported, finish, load, sh

SEQUENTIAL, RANDOM = "--block 65536 --seq", "--block 4096"
WRITES = {
    "64 KiB sequential, depth 1": f"{SEQUENTIAL} --depth 1",
    "64 KiB sequential, depth 8": f"{SEQUENTIAL} --depth 8",
    "4 KiB random, depth 1": f"{RANDOM} --depth 1",
    "4 KiB random, depth 16": f"{RANDOM} --depth 16",
    "64 KiB sequential, depth 8, CBT": f"{SEQUENTIAL} --depth 8",
    "4 KiB random, depth 16, CBT": f"{RANDOM} --depth 16",
    "64 KiB sequential, each flushed": f"{SEQUENTIAL} --flush-each",
    "4 KiB random, each flushed": f"{RANDOM} --flush-each",
}
GUEST_DISKS = ("thin", "delta", "qcow2", "overlay")
# The loads of guest-load.c
GUEST_WRITES = {"first: sequential, depth 1": "64 KiB sequential, depth 1",
                "first: sequential, depth 8": "64 KiB sequential, depth 8",
                "first: random, depth 16": "4 KiB random, depth 16"}


def rate(args: Namespace, lab: Lab, delay: float, options: str, patience: float = 300) -> float:
    sh("head -c 1G /dev/zero >warm; rm warm")    # in a VM, the first use of a page can be slow
    with lab.measure(delay):
        result = load(f"--seconds {args.seconds} {options}", args.seconds + patience)
    return result["requests"] / result["seconds"]


def peer_writes(args: Namespace, lab: Lab, delay: float, options: str, kind: str) -> float:
    qemu.create_qcow2(lab, 2, "raw" if kind == "overlay" else "")
    with qemu.served(lab, 2, "raw" if kind == "raw" else "qcow2", kind in ("qcow2", "overlay")):
        return rate(args, lab, delay, options, qemu.PATIENCE_S)


def our_writes(args: Namespace, lab: Lab, delay: float, options: str, kind: str, cbt: bool) -> float:
    sh(f"mkdir a/d; vdisk create --format {'thin' if kind == 'delta' else kind} a/d/d.vmdk 32G")
    if cbt:
        sh("vdisk track on a/d/d.vmdk")
    with exported("/d/d.vmdk"):
        if kind == "delta":
            sh("vmfs disk a snapshot /d/d.vmdk")
        result = rate(args, lab, delay, options)
    sh("rm -r a/d")
    return result


def writes(args: Namespace) -> None:
    """First writes to a new disk of 32 GiB, in IOPS.  The time includes a final flush."""
    peers: dict[tuple[float, str], list[float]] = {}
    table.head("First writes", "Raw LUN", "Write-back qcow2", "Write-through qcow2", "Write-through overlay", "Thin",
               "Lazy-zeroed", "Delta", "Worst / raw", "Worst / write-through")
    for delay, version, name in itertools.product(args.delay, args.vmfs, filter(args.rows.search, WRITES)):
        options = f"--rw write --flush-end {WRITES[name]}"
        with Lab(args, version) as lab:     # istgt does not release the space of deleted disks
            if (delay, options) not in peers:
                peers[delay, options] = [qemu.retried(lambda: peer_writes(args, lab, delay, options, kind))
                                         for kind in ("raw", "write-back", "qcow2", "overlay")]
                qemu.erase(2)
            thin, lazy, delta = (our_writes(args, lab, delay, options, kind, "CBT" in name)
                                 for kind in ("thin", "zeroedthick", "delta"))
        raw, _, qcow2, overlay = peers[delay, options]
        table.row(name, version, delay, *map(table.whole, (*peers[delay, options], thin, lazy, delta)),
                  min(thin, lazy, delta) / raw, min(thin / qcow2, lazy / qcow2, delta / overlay))


def rewrites(args: Namespace) -> None:
    """Writes to a disk of 2 GiB that is full of data, without and with a new snapshot, in IOPS."""
    table.head("Writes over data", "Raw LUN", "Overwrites / raw", "Delta / raw")
    for delay, version, name in itertools.product(args.delay, args.vmfs, filter(args.rows.search, WRITES)):
        if "CBT" in name:
            continue
        options = f"--rw write --flush-end {WRITES[name]}"
        one_pass = f"{options} --requests {(2 << 30) // 65536}"
        with Lab(args, version) as lab:
            sh("yes | head -c 2G >peer1.img; vdisk convert peer1.img a/d.vmdk; truncate -s 32G peer1.img")
            with qemu.served(lab, 1, f"raw,size={2 << 30}"):
                raw = rate(args, lab, delay, options)
            with exported("/d.vmdk"):
                flat = rate(args, lab, delay, options)
                sh("vmfs disk a snapshot /d.vmdk")
                delta = rate(args, lab, delay, one_pass)
        table.row(name, version, delay, table.whole(raw), flat / raw, delta / raw)


def guest_with_disks(args: Namespace, lab: Lab) -> None:
    """Creates a/vm/vm.vmx, and ./qemu, which adds the peers' disks.  Each disk begins as guest-load.c requires."""
    sh(f"cc -O2 -static -pthread -o program {SRC}/bench/guest-load.c")
    code = Path("program").read_bytes()
    line = f"LUNETTE-PROGRAM {len(code)} {args.seconds} 1 first:*"
    for name in GUEST_DISKS:
        Path(f"{name}.raw").write_bytes((line.ljust(512, "\0") + name).ljust(4096, "\0").encode() + code)
    sh(f"""dd if=overlay.raw of=peer1.img conv=notrunc
        truncate -s 32G {{thin,delta,qcow2}}.raw
        qemu-img convert -f raw -O qcow2 qcow2.raw head.qcow2
        dd if=head.qcow2 of=peer3.img conv=notrunc
        hv create vm --dir a --memory 256 --adapter pvscsi -i {args.build}/guest/guest.img
        for disk in thin delta; do vdisk convert --as thin $disk.raw a/vm/$disk.vmdk; done
        vmfs disk a snapshot /vm/delta.vmdk
        for disk in thin delta-000001; do hv set a/vm/vm.vmx --attach-disk a/vm/$disk.vmdk --bus scsi; done""")
    qemu.create_qcow2(lab, 2, "raw")
    drives = " ".join(f"-drive file={lab.url('peer', lun)},format=qcow2,if=none,cache=directsync,id=peer{lun} "
                      f"-device scsi-hd,bus=peer.0,drive=peer{lun}" for lun in (2, 3))
    Path("qemu").write_text(f'#!/bin/sh\nexec qemu-system-x86_64 "$@" -device pvscsi,id=peer {drives}\n')
    Path("qemu").chmod(0o755)


def pvscsi(args: Namespace) -> None:
    """First writes of a Linux guest that has all disks on pvscsi adapters.  The peers are write-through."""
    table.head("First writes through pvscsi", "qcow2 (IOPS)", "Overlay (IOPS)", "Thin / qcow2", "Delta / overlay")
    for delay, version in itertools.product(args.delay, args.vmfs):
        rates = {}
        with Lab(args, version) as lab, contextlib.ExitStack() as stack:
            guest_with_disks(args, lab)
            guest = stack.enter_context(background(
                f"timeout -k 5 {120 + 12 * args.seconds} hv run --accel {ACCEL} --qemu $PWD/qemu a/vm/vm.vmx"))
            for line in guest.stdout or ():
                if line.startswith("LUNETTE-GUEST: system="):
                    stack.enter_context(lab.measure(delay))
                if line.startswith(PREFIX):
                    result = json.loads(line.removeprefix(PREFIX))
                    rates[result["load"], result["disk"]] = result["requests"] / result["seconds"]
            finish(guest)
        for key, name in GUEST_WRITES.items():
            thin, delta, qcow2, overlay = (rates.get((key, disk), math.nan) for disk in GUEST_DISKS)
            table.row(name, version, delay, table.whole(qcow2), table.whole(overlay), thin / qcow2, delta / overlay)
