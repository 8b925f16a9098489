#!/usr/bin/env python3
# SPDX-License-Identifier: LGPL-2.1-or-later
"""Virtual disks change, by several clients at once, on one mounted volume.
Usage: live_storm.py MOUNTPOINT CONTROL-SOCKET SCRATCH-DIRECTORY SEED OPERATIONS

Each machine has a .vmx in a directory of its own and one disk; all disks have the same name, so that what one has left
is free for another.  A client reads and writes the first machine's disk all the time and checks what it reads; what the
others hold never changes.  Threads move, freeze, fold, extend, track and export disks, each named by what a .vmx said a
moment ago, and look at names through the mount.  After each seed every .vmx names a whole disk with its machine's bytes,
there are no other files, and the kernel sees the same names as the volume."""
import errno
import json
import os
import random
import re
import signal
import socket
import subprocess
import sys
import threading

MNT, CTL, SCRATCH, SEED, OPS = sys.argv[1], sys.argv[2], sys.argv[3], int(sys.argv[4]), int(sys.argv[5])
MIB = 1 << 20
THREADS = 3
# What a client may be told, as somebody else was faster: the disk is in use, has another name, another one has the name,
# is the parent of others, is exported to be read, or the export that it was changed under has ended.
FAIR = {errno.EBUSY, errno.ENOENT, errno.EEXIST, errno.EPERM, errno.EINTR, errno.EROFS}
story = []


def say(*what):
    story.append(" ".join(map(str, what)))


class Refused(Exception):
    pass


class Client:
    """One connection; 'call' returns the answer, or raises Refused for what is fair."""

    def __init__(self):
        self.sock = socket.socket(socket.AF_UNIX)
        self.sock.connect(CTL)
        self.lines = self.sock.makefile("r")
        self.lines.readline()

    def call(self, verb, **args):
        self.sock.sendall((json.dumps({"execute": verb, "arguments": args}) + "\n").encode())
        answer = json.loads(self.lines.readline())
        error = answer.get("error")
        say(threading.current_thread().name, verb, args, "->", error["desc"] if error else "done")
        if error and (error["errno"] in FAIR or "must be between the current" in error["desc"]):
            raise Refused(error["desc"])
        assert not error, f"{verb} {args}: {error}"
        return answer["return"]


class Machine:
    def __init__(self, top, i, mib, data):
        self.dir, self.data, self.mib = f"{top}/m{i}", data, mib
        self.vmx = self.dir + "/vm.vmx"
        os.mkdir(MNT + self.dir)
        run("create", MNT + self.dir + "/disk.vmdk", f"{mib}M", "--format", "thin")
        with open(MNT + self.dir + "/disk-flat.vmdk", "r+b") as f:
            f.write(data)
        with open(MNT + self.vmx, "w", encoding="utf-8") as f:
            f.write('.encoding = "UTF-8"\nscsi0:0.fileName = "disk.vmdk"\n')

    def disk(self):
        with open(MNT + self.vmx, encoding="utf-8") as f:
            name = re.search('^scsi0:0.fileName = "(.*)"$', f.read(), re.M).group(1)
        return os.path.normpath(os.path.join(self.dir, name))


def run(*args):
    return subprocess.run(["tools/vdisk", *args], check=True, stdout=subprocess.PIPE).stdout


def action(c, rng, machines, dirs, me):
    m = rng.choice(machines)
    disk = m.disk()
    what = rng.choice(["snapshot", "snapshot", "consolidate", "consolidate", "move", "move", "move", "extend", "track",
                       "changes", "freeze", "export", "end"])
    if what == "move":
        c.call("disk", action=what, path=disk, dir=rng.choice(dirs))
    elif what == "extend":
        c.call("disk", action=what, path=disk, size=(m.mib + rng.randrange(3)) * MIB)
    elif what == "track":
        c.call("disk", action=what, path=disk, on=rng.random() < 0.7)
    elif what == "freeze":
        child = f"{os.path.dirname(disk)}/frozen-{me}-{rng.randrange(1 << 30)}.vmdk"
        c.call("freeze", vmx=m.vmx, disks=[{"path": disk, "child": child}])
    elif what == "export":
        c.call("export", path=disk, vmx=m.vmx, socket=f"{SCRATCH}/{me}.sock", read_only=rng.random() < 0.2)
        if rng.random() < 0.5:
            return
        c.call("unexport", path=f"{SCRATCH}/{me}.sock")
    elif what == "end":
        c.call("unexport", path=f"{SCRATCH}/{rng.randrange(THREADS)}.sock")
    else:
        c.call("disk", action=what, path=disk)


def operator(me, machines, dirs, failed):
    rng = random.Random(f"{SEED} {me}")
    try:
        c = Client()
        for _ in range(OPS):
            try:
                action(c, rng, machines, dirs, me)
            except Refused:
                pass
        try:
            c.call("unexport", path=f"{SCRATCH}/{me}.sock")
        except Refused:
            pass
    except BaseException as e:          # pylint: disable=broad-except
        failed.append(f"client {me}: {e!r}")


def looker(dirs, machines, stop, failed):
    """Names and attributes, so that the kernel has something to keep."""
    try:
        while not stop.is_set():
            for d in dirs:
                with os.scandir(MNT + d) as it:
                    for e in it:
                        try:
                            e.stat()
                        except FileNotFoundError:
                            pass
                for name in ("disk.vmdk", "disk-flat.vmdk", "disk-000001.vmdk", "vm.vmx.new~"):
                    os.path.exists(f"{MNT}{d}/{name}")
            for m in machines:
                m.disk()
    except BaseException as e:          # pylint: disable=broad-except
        failed.append(f"looking: {e}")


def chain(disk):
    """All files of a disk."""
    links = json.loads(run("info", "--json", MNT + disk))["links"]
    files = {x[k] for x in links for k in ("descriptor", "extent")}
    return files | {x["descriptor"][:-5] + "-ctk.vmdk" for x in links if x["tracked"]}


def check(c, machines, dirs):
    owned = {MNT + m.vmx for m in machines}
    for i, m in enumerate(machines):
        disk = m.disk()
        owned |= chain(disk)
        run("check", MNT + disk)
        if i == 0:
            continue
        raw = f"{SCRATCH}/content.raw"
        run("convert", MNT + disk, raw)
        with open(raw, "rb") as f:
            data = f.read()
        os.unlink(raw)
        assert data[:len(m.data)] == m.data, f"{m.vmx}: {disk} has other bytes"
        assert not data[len(m.data):].strip(b"\0"), f"{m.vmx}: {disk} has more bytes"
    for d in dirs:
        there = {e["name"]: e["size"] for e in c.call("ls", path=d)["entries"]}
        seen = {e.name: e.stat().st_size for e in os.scandir(MNT + d)}
        assert there == seen, f"{d} has {there}, the kernel sees {seen}"
        more = {f"{MNT}{d}/{name}" for name in there} - owned
        assert not more, f"nobody's: {sorted(more)}"


def main():
    top = f"/seed-{SEED}"
    rng = random.Random(SEED)
    os.mkdir(MNT + top)
    machines = [Machine(top, i, 4, rng.randbytes(rng.randrange(1, 3 * MIB)) if i else b"") for i in range(4)]
    os.mkdir(f"{MNT}{top}/store")
    dirs = [m.dir for m in machines] + [top + "/store"]
    c = Client()
    c.call("export", path=machines[0].disk(), vmx=machines[0].vmx, socket=f"{SCRATCH}/load.sock")
    with open(f"{SCRATCH}/load", "wb") as out:
        load = subprocess.Popen(["bench/vhost-load", "--verify", "--rw", "mix", "--depth", "2", "--block", "8192",
                                 "--seconds", "100000", "--seed", str(SEED), f"{SCRATCH}/load.sock"], stdout=out,
                                stderr=subprocess.STDOUT)
    failed, stop = [], threading.Event()
    threads = [threading.Thread(target=operator, name=str(i), args=(i, machines, dirs, failed)) for i in range(THREADS)]
    eyes = threading.Thread(target=looker, args=(dirs, machines, stop, failed))
    for t in [eyes, *threads]:
        t.start()
    for t in threads:
        t.join()
    stop.set()
    eyes.join()
    load.send_signal(signal.SIGTERM)
    if load.wait():
        with open(f"{SCRATCH}/load", encoding="utf-8", errors="replace") as f:
            failed.append(f"the client of the first disk ended with {load.returncode}: {f.read()}")
    try:
        c.call("unexport", path=f"{SCRATCH}/load.sock")
        assert not c.call("exports")["exports"]
        check(c, machines, dirs)
        c.call("rm", path=top, recursive=True)
    except Exception as e:              # pylint: disable=broad-except
        failed.append(repr(e))
    if failed:
        print("\n".join(story), f"\nseed {SEED}:", "\n".join(failed), sep="\n")
        sys.exit(1)


main()
