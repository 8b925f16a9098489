# SPDX-License-Identifier: LGPL-2.1-or-later
"""usage: plain_migration.py LAB (downtime COUNT DISKS | throughput COUNT CHANNELS | fill PID).

Part of bench/migration.  Migrates guests between plain QEMUs over TCP, with their memory in huge pages."""
import json
import os
import socket
import subprocess
import sys
import time
from pathlib import Path

LAB = sys.argv[1]
MIB = 1 << 20
LARGE_MIB = 4096


class Qemu:
    def __init__(self, number: int, mib: int, disks: list[str]) -> None:
        ours, theirs = socket.socketpair()
        tap = f"p{os.getpid()}-{number}"
        argv = f"""qemu-system-x86_64 -nodefaults -display none -vga std -serial null -accel tcg,thread=multi
            -object memory-backend-file,id=ram,size={mib * 1024 + 8}k,mem-path=/dev/shm,share=on,align=2M
            -machine memory-backend=ram
            -cpu Westmere -chardev socket,id=qmp,fd={theirs.fileno()} -mon chardev=qmp,mode=control
            -netdev tap,id=net,ifname={tap},script=no,downscript=no -device virtio-net-pci,netdev=net,romfile=
            -device pvscsi -device virtio-balloon-pci -device virtio-serial-pci,max_ports=2""".split()
        for disk in disks:
            argv += ["-drive", f"if=none,id={disk},format=raw,cache=none,file={LAB}/{disk}.img",
                     "-device", f"scsi-hd,drive={disk}"]
        self.process = subprocess.Popen(argv + ["-incoming", "defer"] * bool(number), pass_fds=[theirs.fileno()])
        theirs.close()
        self.socket, self.lines = ours, ours.makefile()
        self.events: dict[str, float] = {}
        self.call("qmp_capabilities", {})
        subprocess.run(["ip", "link", "set", tap, "up", "master", "guests"], check=True)

    def receive(self) -> dict:
        message = json.loads(self.lines.readline())
        if "error" in message:
            sys.exit(message["error"]["desc"])
        if "event" in message:
            stamp = message["timestamp"]
            name = message.get("data", {}).get("status", message["event"])
            self.events[name] = stamp["seconds"] * 1e3 + stamp["microseconds"] / 1e3
        return message

    def call(self, command: str, arguments: dict) -> None:
        self.socket.sendall(json.dumps({"execute": command, "arguments": arguments}).encode())
        while "return" not in self.receive():
            pass

    def time_of(self, event: str) -> float:
        while event not in self.events:
            self.receive()
        return self.events[event]

    def enable(self, *names: str) -> None:
        self.call("migrate-set-capabilities", {"capabilities": [{"capability": c, "state": True} for c in names]})

    def end(self) -> None:
        self.process.kill()
        self.process.wait()


def wait_for_guest() -> None:
    goal = os.path.getsize(f"{LAB}/steps") + 150
    while os.path.getsize(f"{LAB}/steps") < goal:
        time.sleep(0.1)


def migrate(source: Qemu, destination: Qemu, number: int) -> None:
    address = {"uri": f"tcp:127.0.0.1:{4000 + number}"}
    destination.call("migrate-incoming", address)
    source.call("migrate-set-parameters", {"downtime-limit": 100, "max-bandwidth": 1 << 40})
    # Without this pause, QEMU aborts if a pvscsi request completes while it stops the guest.
    source.enable("events", "pause-before-switchover")
    source.call("migrate", address)
    source.time_of("pre-switchover")
    source.call("migrate-continue", {"state": "pre-switchover"})
    destination.time_of("RESUME")
    source.end()


def downtime(count: int, disk_count: int) -> None:
    """Prints the milliseconds from each STOP to the RESUME.  The disks are shared raw files, and there is no TLS."""
    disks = ["guest", "data", *(f"disk{n}" for n in range(3, disk_count + 1))]
    source = Qemu(0, 128, disks)
    for n in range(1, count + 1):
        wait_for_guest()
        destination = Qemu(n, 128, disks)
        migrate(source, destination, n)
        print(destination.time_of("RESUME") - source.time_of("STOP"))
        source = destination
    source.end()


def fill(pid: int) -> None:
    """Writes random bytes to the memory of a large guest, except where the BIOS keeps its data."""
    memory = next(fd for fd in Path(f"/proc/{pid}/fd").iterdir() if fd.stat().st_size >= LARGE_MIB * MIB)
    data = os.urandom(MIB)
    with memory.open("r+b") as file:
        for mib in set(range(LARGE_MIB)) - {0, 2047, 3071}:
            os.pwrite(file.fileno(), data, mib * MIB)


def throughput(count: int, channels: int) -> None:
    """Prints the MiB/s of each migration."""
    Path(LAB, "keys.psk").write_text(f"qemu:{os.urandom(32).hex()}\n")
    source = Qemu(0, LARGE_MIB, ["boot"])
    fill(source.process.pid)
    for n in range(1, count + 1):
        destination = Qemu(n, LARGE_MIB, ["boot"])
        for qemu, role in ((source, "client"), (destination, "server")):
            qemu.call("object-add", {"qom-type": "tls-creds-psk", "id": role, "endpoint": role, "dir": LAB})
            qemu.call("migrate-set-parameters", {"tls-creds": role, "multifd-channels": channels})
            if channels > 1:
                qemu.enable("multifd")
        migrate(source, destination, n)
        print(LARGE_MIB * 1e3 / (destination.time_of("RESUME") - source.time_of("setup")))
        source = destination
    source.end()


if sys.argv[2] == "fill":
    fill(int(sys.argv[3]))
else:
    {"downtime": downtime, "throughput": throughput}[sys.argv[2]](int(sys.argv[3]), int(sys.argv[4]))
