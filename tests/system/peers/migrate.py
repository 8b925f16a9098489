# SPDX-License-Identifier: LGPL-2.1-or-later
"""usage: migrate.py DIRECTORY MIGRATIONS KILLS (part of qemu-migrate.sh)"""
import atexit
import itertools
import json
import os
import random
import re
import socket
import subprocess
import sys
import time
from pathlib import Path

from hosts import Host, acknowledged, verify, wait_until

T, MIGRATIONS, KILLS = Path(sys.argv[1]), int(sys.argv[2]), int(sys.argv[3])
# Options of the file node.  Proxmox VE 9 uses the first set, and its build of QEMU turns the locks off.
STYLES = {
    "locks": {"aio": "io_uring", "cache": {"direct": True, "no-flush": False}},
    "no locks": {"aio": "io_uring", "cache": {"direct": True, "no-flush": False}, "locking": "off"},
    "auto-read-only": {"auto-read-only": True, "cache": {"direct": False}},
}
serial = itertools.count()


class Qemu:
    def __init__(self, host, disk, style, *more, write_cache="on"):
        self.host = host
        self.console, self.log = (T / f"{next(serial)}.{kind}" for kind in ("console", "log"))
        common = {"read-only": False, "detect-zeroes": "on", "discard": "ignore"}
        file = {"driver": "file", "filename": str(host.dir / disk), **common, **STYLES[style]}
        node = {"driver": disk.split(".")[1], "cache": file["cache"], "file": file, **common}
        top = {"driver": "throttle", "node-name": "drive", "throttle-group": "limits", "file": node}
        self.sock, theirs = socket.socketpair()
        with theirs, self.log.open("w") as log:
            self.process = subprocess.Popen(
                ["qemu-system-x86_64", "-accel", "tcg", "-m", "16", "-nodefaults", "-display", "none",
                 "-chardev", f"socket,id=qmp,fd={theirs.fileno()}", "-mon", "qmp,mode=control",
                 "-serial", f"file:{self.console}", "-object", "throttle-group,id=limits,x-iops-total=3000",
                 "-blockdev", json.dumps(top), "-object", "iothread,id=io", "-device", "virtio-scsi-pci,iothread=io",
                 "-device", f"scsi-hd,drive=drive,write-cache={write_cache}", *more],
                pass_fds=[theirs.fileno()], stderr=log)
        atexit.register(self.process.kill)
        self.lines = self.sock.makefile()

    def attempt(self, name, **args):
        """The reply, or {} if QEMU has ended."""
        try:
            self.sock.sendall(json.dumps({"execute": name, "arguments": args}).encode())
            return next((r for r in map(json.loads, self.lines) if "return" in r or "error" in r), {})
        except OSError:
            return {}

    def call(self, name, **args):
        reply = self.attempt(name, **args)
        assert "return" in reply, f"{name}: {reply} {self.log.read_text()} {self.host.log.read_text()}"
        return reply["return"]

    def connect(self):
        self.call("qmp_capabilities")
        return self

    def state(self):
        return self.attempt("query-status").get("return", {}).get("status", "ended")

    def migration(self):
        return self.call("query-migrate").get("status")

    def writes(self):
        def count():
            assert self.process.poll() is None, self.log.read_text()
            return acknowledged(self.console)

        wait_until(count, "the guest's first write")
        start = count()
        wait_until(lambda: count() >= start + 60, "the guest's writes")

    def quit(self):
        self.attempt("quit")
        self.process.wait()

    def kill(self):
        self.process.kill()
        self.process.wait()


def new_disk(host, form):
    """A qcow2 disk is a linked clone."""
    name = f"disk{next(serial)}.{form}"
    if form == "raw":
        subprocess.run(["qemu-img", "convert", T / "guest.img", host.dir / name], check=True)
    else:
        subprocess.run(["qemu-img", "create", "-qf", form, "-F", form, "-b", "base.qcow2", host.dir / name], check=True)
    return name


def begin_migration(source, host, disk, style, **options):
    uri = f"unix:{T}/migration"
    target = Qemu(host, disk, style, "-S", "-incoming", "defer", **options).connect()
    target.call("migrate-incoming", uri=uri)
    source.call("migrate", uri=uri)
    return target


def check_disk(host, disk, vms, leaks=False):
    count = max(acknowledged(vm.console) for vm in vms)
    verify(host.dir / disk, count, T, leaks)
    os.unlink(host.dir / disk)
    return count


def migrations(hosts, form, style, count):
    disk = new_disk(hosts[0], form)
    vm = Qemu(hosts[0], disk, style).connect()
    vm.writes()
    for i in range(1, count + 1):
        target = begin_migration(vm, hosts[i % 2], disk, style)
        wait_until(lambda: vm.migration() in ("completed", "failed") and target.state() != "inmigrate", "migration")
        target.call("cont")
        target.writes()
        vm.quit()
        vm = target
    vm.quit()
    print(f"{form}, {style}: {count} migrations, {check_disk(hosts[0], disk, [vm])} writes", flush=True)


def second_start(hosts):
    """It fails for the same disk, but not for another clone of the same base image."""
    disks = [new_disk(host, "qcow2") for host in hosts]
    vms = [Qemu(host, disk, "locks").connect() for host, disk in zip(hosts, disks)]
    for vm in vms:
        vm.writes()
    second = Qemu(hosts[1], disks[0], "locks")
    assert second.process.wait() == 1 and "lock" in second.log.read_text()
    assert re.search(f"cannot lock {hosts[1].dir / disks[0]}: host [0-9.]+ is using it", hosts[1].log.read_text())
    for host, disk, vm in zip(hosts, disks, vms):
        vm.writes()
        vm.quit()
        check_disk(host, disk, [vm])


def survivor(vm):
    """Lets it run if it has the whole guest.  It may have to wait for the dead side's lock."""
    wait_until(lambda: vm.state() not in ("inmigrate", "finish-migrate"), "the end of the migration")
    if vm.state() == "ended":
        return False
    wait_until(lambda: "error" not in vm.attempt("cont") and vm.state() == "running", "cont")
    vm.writes()
    vm.quit()
    return True


def kill_at_switchover(hosts, rng, form, style, side, whole_host):
    """Without a write cache, every write that the guest saw complete must survive."""
    disk = new_disk(hosts[0], form)
    source = Qemu(hosts[0], disk, style, write_cache="off").connect()
    source.writes()
    source.call("migrate-set-capabilities", capabilities=[{"capability": "pause-before-switchover", "state": True}])
    vms = [source, begin_migration(source, hosts[1], disk, style, write_cache="off")]
    wait_until(lambda: source.migration() == "pre-switchover", "pre-switchover")
    source.call("migrate-continue", state="pre-switchover")
    delay = rng.choice([0.002, 0.02, 0.06]) * rng.random()
    time.sleep(delay)
    if whole_host:
        hosts[side].daemon.kill()
    vms[side].kill()
    if whole_host:
        hosts[side].kill()
    ran = survivor(vms[1 - side])
    if whole_host:
        hosts[side].mount()
    count = check_disk(hosts[side], disk, vms, leaks=True)
    print(f"{form}, {style}: killed the {('source', 'target')[side]}'s {('QEMU', 'host')[whole_host]} after "
          f"{delay * 1000:.1f} ms; the guest {'ran on' if ran else 'ended'}; {count} writes", flush=True)


def main():
    hosts = [Host(T, name, "qemu_locks=60,yield_locks") for name in "ab"]
    subprocess.run(["qemu-img", "convert", "-O", "qcow2", T / "guest.img", hosts[0].dir / "base.qcow2"], check=True)
    for style, form in itertools.product(STYLES, ("raw", "qcow2")):
        migrations(hosts, form, style, max(MIGRATIONS // 5, 2) if style == "auto-read-only" else MIGRATIONS)
    rng = random.Random(int(os.environ.get("LUNETTE_SEED", 1)))
    for i in range(KILLS):
        kill_at_switchover(hosts, rng, rng.choice(["raw", "qcow2"]), rng.choice(list(STYLES)), i % 2, i // 2 % 2)
    hosts[1].unmount()
    hosts[1] = Host(T, "b", "qemu_locks=1")
    second_start(hosts)
    for host in hosts:
        host.unmount()


main()
