# SPDX-License-Identifier: LGPL-2.1-or-later
"""Guests that hv runs: disks on iSCSI beside QEMU's own iSCSI driver, and each model of disk adapter and NIC."""
import argparse
import base64
import contextlib
import ctypes
import json
import os
import shlex
import socket
import subprocess
import threading
import time
from collections.abc import Iterator
from pathlib import Path

from load_fio import MIB
from load_guest import PREFIX, Guest
from places import Bench, Failed, run
from report import Report

CLONE_NEWNET = 0x40000000
DISK_BYTES = 128 * MIB
TARGET = "iqn.2000-01.test:bench"
ACCEL = "kvm" if Guest._kvm_runs_linux() else "tcg"
# name: (node, model of the SCSI adapter)
ADAPTERS = {"virtio": ("virtio0:0", ""), "pvscsi": ("scsi1:0", "pvscsi"), "LSI SAS": ("scsi2:0", "lsisas1068"),
            "LSI Parallel": ("scsi3:0", "lsilogic"), "IDE": ("ide0:0", "")}
NICS = ("virtio", "vmxnet3", "e1000")


@contextlib.contextmanager
def private_network() -> Iterator[None]:
    libc = ctypes.CDLL(None)
    with open("/proc/self/ns/net") as before:
        if libc.unshare(CLONE_NEWNET):
            raise Failed("cannot create a network namespace")
        try:
            run("ip", "link", "set", "lo", "up")
            yield
        finally:
            libc.setns(before.fileno(), CLONE_NEWNET)


def retry(*argv: str) -> None:
    deadline = time.monotonic() + 600
    while subprocess.run(argv, capture_output=True).returncode:
        if time.monotonic() > deadline:
            raise Failed(f"{shlex.join(argv)}: still fails after ten minutes")
        time.sleep(1)


def disk_image(b: Bench, args: argparse.Namespace, name: str) -> str:
    """A raw image that starts with the load program and its own name; see guest-load.c."""
    program, image = Path(b.path("guest-load")), Path(b.path(name + ".raw"))
    if not program.exists():
        run("cc", "-O2", "-static", "-pthread", "-o", program, f"{b.src}/bench/guest-load.c")
    code = program.read_bytes()
    line = f"LUNETTE-PROGRAM {len(code)} {args.seconds} {args.repeats} [14]*"
    head = (line.ljust(512, "\0") + name).ljust(4096, "\0").encode() + code
    image.write_bytes(head + os.urandom(DISK_BYTES - len(head)))
    return str(image)


def create_vm(b: Bench, args: argparse.Namespace, adapters: list[str], *options: str) -> str:
    vmx = str(run(b.prog("hv"), "create", "-d", b.mnt, "-m", 512, *options, "vm")).strip()
    for name in adapters:
        node, model = ADAPTERS[name]
        bus = node.split(":")[0]
        run(b.prog("vdisk"), "convert", disk_image(b, args, name), f"{b.mnt}/vm/{bus}.vmdk")
        run(b.prog("hv"), "set", vmx, f"{node}.present=TRUE", f"{node}.fileName={bus}.vmdk",
            *([f"{bus}.present=TRUE"] if name != "IDE" else []), *([f"{bus}.virtualDev={model}"] if model else []))
    return vmx


def rates(output: str, disks: list[str]) -> dict[str, dict[str, list[float]]]:
    """Requests per second, by load and disk."""
    found: dict[str, dict[str, list[float]]] = {}
    for line in output.splitlines():
        if line.startswith(PREFIX):
            x = json.loads(line.removeprefix(PREFIX))
            found.setdefault(x["load"], {disk: [] for disk in disks})[x["disk"]].append(x["requests"] / x["seconds"])
    if not found:
        raise Failed(f"the guest ran no load: {output[-400:]}")
    return found


def start_target(stack: contextlib.ExitStack, images: list[str]) -> list[str]:
    """Serves each image as a target of one tgtd; returns the URLs."""
    control = ["-C", str(os.getpid() % 30000 + 1)]
    admin = ["tgtadm", *control, "--lld", "iscsi"]
    stack.callback(stack.enter_context(subprocess.Popen(["tgtd", "-f", *control], stderr=subprocess.DEVNULL)).kill)
    retry(*admin, "--op", "show", "--mode", "target")
    for tid, image in enumerate(images, 1):
        run(*admin, "--tid", tid, "--op", "new", "--mode", "target", "-T", f"{TARGET}{tid}")
        run(*admin, "--tid", tid, "--op", "new", "--mode", "logicalunit", "--lun", 1, "-b", image)
        run(*admin, "--tid", tid, "--op", "bind", "--mode", "target", "-I", "ALL")
    return [f"iscsi://127.0.0.1/{TARGET}{tid + 1}/1" for tid in range(len(images))]


def iscsi_guest(rep: Report, args: argparse.Namespace, b: Bench) -> None:
    guest, volume, wrapper = Path(b.build).parent / "guest", b.path("iscsi.img"), Path(b.path("qemu"))
    run(f"{b.src}/scripts/build-guest-image", guest)
    b.format(volume, "4G")
    with private_network(), contextlib.ExitStack() as stack:
        urls = start_target(stack, [volume, disk_image(b, args, "QEMU virtio"), disk_image(b, args, "QEMU pvscsi")])
        stack.enter_context(b.ours(urls[0]))
        vmx = create_vm(b, args, ["virtio", "pvscsi"], "-i", str(guest / "guest.img"))
        # Like Lunette, directsync completes a write only when it is durable.
        drives = " ".join(f"-drive file={urls[n]},format=raw,if=none,cache=directsync,id=peer{n}" for n in (1, 2))
        wrapper.write_text(f'#!/bin/sh\nexec qemu-system-x86_64 "$@" {drives} -object iothread,id=peerio '
                           "-device virtio-blk-pci,drive=peer1,iothread=peerio "
                           "-device pvscsi,id=peer -device scsi-hd,bus=peer.0,drive=peer2\n")
        wrapper.chmod(0o755)
        output = run(b.prog("hv"), "run", "--accel", ACCEL, "--qemu", wrapper, vmx, stdin=subprocess.DEVNULL)
    for load, values in rates(output, ["QEMU virtio", "virtio", "QEMU pvscsi", "pvscsi"]).items():
        goals = (1.0, 0.9) if "MiB" in load else (1.15, 1.05) if "32" in load else (0.8, 0.8)
        rep.compare(f"guest on iSCSI, {ACCEL}: {load}", "per second", values,
                    [(disk, f"QEMU {disk}", least) for disk, least in zip(("virtio", "pvscsi"), goals)])


def in_guest(b: Bench, vmx: str, script: str) -> str:
    agent = [b.prog("hv"), "guest", vmx]
    pid = run(*agent, "guest-exec", json.dumps({"path": "/bin/bash", "arg": ["-ec", script], "capture-output": True}))
    while not (reply := json.loads(run(*agent, "guest-exec-status", pid)))["exited"]:
        time.sleep(2)
    if reply.get("exitcode") != 0:
        raise Failed(f"in the guest: {script}: {base64.b64decode(reply.get('err-data', '')).decode()}")
    return base64.b64decode(reply.get("out-data", "")).decode()


def stream(listener: socket.socket, to_guest: bool, seconds: float, results: list[float]) -> None:
    with listener.accept()[0] as peer:
        buffer, moved, begun = bytearray(MIB // 4), 0, time.monotonic()
        while (elapsed := time.monotonic() - begun) < seconds:
            moved += peer.send(buffer) if to_guest else peer.recv_into(buffer)
        results.append(moved * 8e-6 / elapsed)


def nics(rep: Report, args: argparse.Namespace, b: Bench, vmx: str) -> None:
    in_guest(b, vmx, "".join(f"n=$(cd /sys/bus/*/drivers/{'virtio_net' if nic == 'virtio' else nic}; ls */net);"
                             f"ip link set $n up; ip addr add 198.18.{n}.2/24 dev $n;" for n, nic in enumerate(NICS)))
    with socket.create_server(("", 5001)) as listener:
        for title, redirect in (("from", "if=/dev/zero >"), ("to", "of=/dev/null <")):
            values: dict[str, list[float]] = {nic: [] for nic in NICS}
            for n, nic in list(enumerate(NICS)) * args.repeats:
                host = threading.Thread(target=stream, args=(listener, title == "to", args.seconds, values[nic]),
                                        daemon=True)
                host.start()
                in_guest(b, vmx, f"exec 3<>/dev/tcp/198.18.{n}.1/5001; dd bs=256k {redirect}&3 || true")
                host.join()
            rep.compare(f"NICs, {ACCEL}: one TCP stream {title} the guest", "Mbit/s", values)


def adapters(rep: Report, args: argparse.Namespace, b: Bench) -> None:
    hv, volume = b.prog("hv"), b.path("adapters.img")
    system = run(f"{b.src}/scripts/build-debian-guest").strip()
    os.environ["LUNETTE_STATE_DIR"] = b.path("state")
    b.format(volume, "8G")
    with private_network(), b.ours(volume), contextlib.ExitStack() as stack:
        vmx = create_vm(b, args, list(ADAPTERS), "-i", system, "--firmware", "efi")
        for n, nic in enumerate(NICS):
            run("ip", "link", "add", nic, "up", "type", "bridge")
            run("ip", "address", "add", f"198.18.{n}.1/24", "dev", nic)
            run(hv, "network", "add", nic, "--bridge", nic)
            run(hv, "set", vmx, "--add-nic", nic, "--nic-model", nic)
        run(hv, "start", "--accel", ACCEL, vmx)
        stack.callback(run, hv, "stop", "--hard", vmx)
        retry(hv, "guest", vmx, "guest-ping")
        output = in_guest(b, vmx, "udevadm settle; dd if=/dev/vda of=/root/load bs=4k skip=1 count=1024;"
                          f"chmod +x /root/load; sync; /root/load {args.seconds} {args.repeats} '[14]*' /dev/vda")
        for load, values in rates(output, list(ADAPTERS)).items():
            rep.compare(f"disk adapters, {ACCEL}: {load}", "per second", values)
        nics(rep, args, b, vmx)
