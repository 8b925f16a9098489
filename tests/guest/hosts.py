#!/usr/bin/env python3
# SPDX-License-Identifier: LGPL-2.1-or-later
"""Guests as hosts: an array (LIO) and two hosts with the kernel's initiator and multipath.

usage: hosts.py SCRATCH-DIRECTORY IMAGES-DIRECTORY [all | SCENARIO...]
Each scenario begins with what the one before it left: guests that run, and nobody who has anything mounted.
"""
import json
import os
import re
import sys
import time
import traceback

sys.path.insert(0, os.path.dirname(os.path.abspath(__file__)))
import array_faults  # noqa: E402
from cluster import ARRAY, HERE, MOUNT, NETS, Cluster, equal, pause, say  # noqa: E402
from machine import Failed, wait_for  # noqa: E402
from torture import torture  # noqa: E402


# ---- devices ----

def devices(c):
    """vmfs san, compare-writes and fencing on the paths and on the map."""
    c.login_all()
    say("logged in: " + c.host[1].dev)
    a, b = c.host[1], c.host[2]
    print(a.sh("CK_FORK=no LUNETTE_SCSI_A=%s LUNETTE_SCSI_B=%s bio_block" % tuple(a.paths)))
    equal(a.sh("bio_block info " + a.dev).split(",")[:2],
          ["compare and write", " can fence"], "the map")
    a.sh("bio_block write %s 0x100000 0" % a.dev)
    c.both(lambda m: m.sh("bio_block count %s 0x100000 200" % m.dev))
    equal(a.sh("bio_block number %s 0x100000" % a.dev), "400\n", "counted by both")
    say("no compare-write was lost")
    partition(a)
    equal(c.target.sh("bio_block info /dev/vdb"), "file lock, can't fence, sectors of 512\n",
          "a disk that speaks no SCSI")


def partition(m):
    """Of a map: addresses of compare-writes are those of the disk."""
    m.sh("dmsetup create --noudevsync --noudevrules -u part1-mpath-test p1"
         " --table '0 1048576 linear %s 2048'" % m.dev)
    part = "/dev/" + m.sh("dmsetup info -c --noheadings -o blkdevname p1").strip()
    m.sh("bio_block write %s 0x100000 5" % part)
    m.sh("bio_block count %s 0x100000 1" % part)
    equal(m.sh("bio_block number %s 0x200000" % m.dev), "6\n", "through a partition")
    m.sh("udevadm settle && dmsetup remove --retry --noudevsync p1")  # udev opens it after a write


def reserve(c):
    """SCSI-2 reservations: one has the unit alone until it gives it back, or somebody resets it."""
    a, b = c.host[1], c.host[2]
    c.login_all()
    path = a.paths[0]
    for end in (lambda: a.sh("bio_block release " + path), lambda: b.sh("bio_block reset " + b.dev)):
        a.sh("bio_block reserve " + path)
        a.sh("bio_block write %s 0x100000 1" % path)
        b.fails("bio_block reserve " + b.paths[0], "RESERVATION")
        b.fails("dd if=/dev/zero of=%s bs=4096 count=1 seek=300 oflag=direct 2>&1" % b.paths[0], "error")
        b.fails("bio_block info " + b.dev, "reservation conflict")
        end()
        b.sh("bio_block write %s 0x100000 2" % b.dev)
    a.fails("bio_block reserve " + a.dev, "UNSUPPORTED")
    say("reserved, released, reset")


CROWD = 40              # names that each host makes
COPIED = 24 << 20       # bytes of a disk
DESCRIPTOR = ('# Disk DescriptorFile\\nversion=1\\nCID=12345678\\nparentCID=ffffffff\\ncreateType="vmfs"\\n'
              'RW %d VMFS "a-flat.vmdk"\\nddb.thinProvisioned = "1"\\n')
KEY = {1: "5646000000000001", 2: "5646000000000002"}


def fence(c):
    """Registration goes to all paths; who is thrown out writes no more, over none of them."""
    a, b = c.host[1], c.host[2]
    c.login_all()
    for n, m in c.host.items():
        m.sh("bio_block register %s 0x%s" % (m.dev, KEY[n]))
    keys = sorted(a.sh("bio_block keys " + a.dev).split())
    equal(keys, sorted([KEY[1]] * len(a.paths) + [KEY[2]] * len(b.paths)), "keys")
    b.sh("bio_block write %s 0x100000 7" % b.dev)
    a.sh("bio_block fence %s 0x%s 0x%s" % (a.dev, KEY[1], KEY[2]))
    equal(a.sh("bio_block keys " + a.dev).split(), [KEY[1]] * len(a.paths), "keys left")
    for dev in [b.dev, *b.paths]:
        b.fails("bio_block write %s 0x100000 8" % dev, "RESERVATION")
        b.fails("bio_block count %s 0x100000 1" % dev, "RESERVATION")
    equal(b.sh("bio_block number %s 0x100000" % b.dev), "7\n", "what a fenced host reads")
    for dev in [a.dev, *a.paths]:
        a.sh("bio_block count %s 0x100000 1" % dev)
    say("fenced")


def fence_busy(c):
    """LIO survives the fencing of the host that reserved the LUN, by a host that has reads in flight."""
    def limit_reads(iops):
        c.target.qmp("block_set_io_throttle", device="disk0", bps=0, bps_rd=0, bps_wr=0, iops=0, iops_rd=iops, iops_wr=0)

    a, b = c.host[1], c.host[2]
    c.login_all()
    limit_reads(20)
    for dev in (a.dev, a.paths[0], "iscsi://10.0.0.1/%s/0" % ARRAY):
        b.sh("bio_block register %s 0x%s" % (b.dev, KEY[2]))
        a.sh("bio_block fence-busy %s 0x%s 0x%s" % (dev, KEY[1], KEY[2]))
        equal(a.sh("bio_block keys " + a.dev), "", "keys left")
        say("fenced through " + dev)
    limit_reads(0)


def fence_reopen(c):
    """A fenced host can register again at once, while its paths still have to report the fence."""
    a, b = c.host[1], c.host[2]
    c.login_all()
    b.stop_process("$(pidof multipathd)")  # its path checks would consume the reports
    b.sh("bio_block register %s 0x%s" % (b.dev, KEY[2]))
    for _ in range(2):
        b.sh("udevadm settle")  # so would udev's reads after a close
        a.sh("bio_block fence %s 0x%s 0x%s" % (a.dev, KEY[1], KEY[2]))
        a.sh("bio_block unregister %s 0x%s" % (a.dev, KEY[1]))
        b.sh("bio_block register %s 0x%s" % (b.dev, KEY[2]))
        equal(a.sh("bio_block keys " + a.dev).split(), [KEY[2]] * len(b.paths), "keys after the return")
    b.sh("bio_block unregister %s 0x%s" % (b.dev, KEY[2]))
    b.sh("kill -CONT $(pidof multipathd)")
    say("registered again")


def restart(c):
    """After fence: the array is switched off and on: who was fenced stays it (APTPL), who wasn't goes on."""
    a, b = c.host[1], c.host[2]
    c.restart_array()
    a.sh("bio_block count %s 0x100000 1" % a.dev)
    equal(a.sh("bio_block keys " + a.dev).split(), [KEY[1]] * len(a.paths), "keys after a restart")
    b.fails("bio_block write %s 0x100000 9" % b.dev, "RESERVATION")
    b.fails("bio_block count %s 0x100000 1" % b.dev, "RESERVATION")
    b.fails("bio_block copy %s 0x100000 0x200000" % b.dev, "RESERVATION")
    b.sh("bio_block register %s 0x%s" % (b.dev, KEY[2]))
    b.sh("bio_block count %s 0x100000 1" % b.dev)
    for n, m in c.host.items():
        m.sh("bio_block unregister %s 0x%s" % (m.dev, KEY[n]))
    equal(a.sh("bio_block keys " + a.dev), "", "keys in the end")
    say("registrations were kept")


def crowd(c):
    """Both make names in one directory, on LIO whose compare-and-writes aren't atomic any more: a fence does that."""
    fence(c)
    c.make(5)
    c.both(c.mount)
    c.both(lambda m: m.sh("for i in $(seq %d); do mkdir %s/%s-$i || exit 1; done" % (CROWD, MOUNT, m.name)))
    for m in c.host.values():
        equal(len(m.sh("ls " + MOUNT).split()), 2 * CROWD, "names that %s sees" % m.name)
    c.both(c.leave)
    c.clean(c.host[1])
    say("all %d names are there" % (2 * CROWD))


def copy(c):
    """The array copies a disk.  Linux's does so only where nobody is registered: hosts fence by time, which is
    not safe in guests, and doesn't matter here."""
    a = c.host[1]
    c.make(5)
    c.mount(a, "fence=time,force_time,watchdog=/dev/watchdog")
    a.sh("cd %s && head -c %d /dev/urandom >a-flat.vmdk && printf '%s' >a.vmdk" %
         (MOUNT, COPIED, DESCRIPTOR % (COPIED / 512)))
    told = json.loads(a.sh("cd %s && vmfs clone --json --verify a.vmdk b.vmdk" % MOUNT))
    equal((told["data_bytes"], told["offloaded_bytes"]), (0, COPIED), "copied by hand, and by the array")
    a.sh("cmp %s/a-flat.vmdk %s/b-flat.vmdk" % (MOUNT, MOUNT))
    c.leave(a)
    a.sh("vmfs cat %s /b-flat.vmdk >/tmp/b && vmfs cat %s /a-flat.vmdk | cmp - /tmp/b && rm /tmp/b" % (a.dev, a.dev))
    c.clean(a)
    say("the array has copied %d bytes" % COPIED)


def san(c):
    """Sessions end and begin, with the devices that belong to them."""
    c.login_all()
    c.both(c.logout)
    c.login_all()
    say("out and in again")


# ---- two that write ----

def writing(c, version=5, options=""):
    """Both have a new volume mounted and write."""
    c.make(version)
    c.both(lambda m: c.mount(m, options))
    c.both(c.write)
    c.both(c.goes_on)
    for m in c.host.values():
        equal(sorted(m.sh("ls " + MOUNT).split()), ["host1", "host2"], "names")
    say("both write")


def rest(c):
    """They stop, see all of each other's, and leave nothing behind."""
    ends = {m.name: c.stop(m) for m in c.host.values()}
    for m in c.host.values():
        for name, n in ends.items():
            c.check(m, name, n)
    c.both(c.leave)
    c.clean(c.host[1])
    say("fsck is silent; pages: %s" % ends)


def kill(c, version=5):
    """One is switched off; the other takes over, and all that was acknowledged is there."""
    a, b = c.host[1], c.host[2]
    writing(c, version)
    a.kill()
    last = a.acknowledged()
    say("host1 is off after %d pages" % last)
    c.alone(b)
    c.check(b, "host1", last)
    say("host2 has all of them and goes on")
    c.pages = {"host1": last, "host2": c.stop(b)}
    c.leave(b)
    c.clean(b)
    say("fsck is silent")


def back(c):
    """After kill: the one that was switched off comes back; both see everything."""
    c.login_all()
    c.both(c.mount)
    for m in c.host.values():
        for name, n in c.pages.items():
            c.check(m, name, n)
    c.both(c.leave)
    c.clean(c.host[1])
    say("back: %s" % c.pages)


def process(c):
    """The process of one's mount is killed; the other takes over; the first mounts again."""
    a, b = c.host[1], c.host[2]
    writing(c)
    a.sh("kill -KILL $(pidof vmfs-fuse)")
    last = a.acknowledged()
    c.alone(b)
    c.check(b, "host1", last)
    c.over(a)
    c.mount(a)
    c.pages = {"host1": last, "host2": c.stop(b)}
    for name, n in c.pages.items():
        c.check(a, name, n)
    c.both(c.leave)
    c.clean(b)
    say("fsck is silent")


def fenced(c, a, b, end):
    """a is out of reach until end(); b takes over and makes a's files its own; a finds out and writes nothing."""
    c.alone(b)
    last = a.acknowledged()
    full = last | 15        # to the end of the file that a was at
    c.check(b, a.name, last)
    b.sh("writer over %s/%s %d %d >/tmp/over" % (MOUNT, a.name, b.number, full))
    say("%s has taken over, and %s's files (%d pages)" % (b.name, a.name, full))
    end()
    a.until("kill -0 $(cat /tmp/writer) 2>/dev/null && exit 1; true")
    wait_for(a.name + " says why", a.complaint)
    equal(a.acknowledged(), last, "acknowledged by who was fenced")
    say("%s: %s" % (a.name, a.complaint()))
    c.goes_on(b)
    c.over(a)
    c.mount(a)
    pages = {b.name: c.stop(b), a.name: full}
    for m in (a, b):
        for name, n in pages.items():
            c.check(m, name, n, b.number)
    c.both(c.leave)
    c.clean(a)
    say("nothing of it came later")


def freeze(c):
    """One stands still, its clock too, for longer than the lease."""
    a, b = c.host[1], c.host[2]
    writing(c)
    a.qmp("stop")
    fenced(c, a, b, lambda: a.qmp("cont"))


def cut(c):
    """One loses both networks, for longer than the lease; its commands wait in its kernel."""
    a, b = c.host[2], c.host[1]
    writing(c)
    for net in NETS:
        a.link(net, False)
    fenced(c, a, b, lambda: [a.link(net, True) for net in NETS])


def nap(c):
    """One stands still for less than the lease."""
    writing(c)
    c.host[1].qmp("stop")
    pause(5)
    c.host[1].qmp("cont")
    c.both(c.goes_on)
    rest(c)


def blink(c):
    """One loses both networks, for less than the lease: it waits, and nobody takes it for dead."""
    b = c.host[2]
    writing(c, options="lease_ms=60000")
    who = c.slots()
    for net in NETS:
        b.link(net, False)
    b.until("multipath -ll | grep -c failed | grep -qx 2")
    say("host2 has no path")
    for net in NETS:
        b.link(net, True)
    c.both(c.goes_on)
    equal(c.slots(), who, "hosts")
    rest(c)


def stall(c):
    """The array stands still for longer than the lease: nobody can tell who is dead, and all go on."""
    writing(c)
    who = c.slots()
    c.target.qmp("stop")
    pause(20)
    c.target.qmp("cont")
    c.both(c.goes_on)
    equal(c.slots(), who, "hosts")
    rest(c)


def reset(c):
    """Resets of the unit, by one of them, while both write."""
    writing(c)
    a = c.host[1]
    for n in range(4):
        a.sh("sg_reset -d " + a.paths[n % 2])
        c.both(c.goes_on)
    say("four resets")
    rest(c)


def path(c):
    """One of two networks of one host goes away, and comes back; then the other."""
    writing(c)
    b = c.host[2]
    for net in NETS:
        b.link(net, False)
        b.until("multipath -ll | grep -q failed")
        c.goes_on(b)
        say("host2 writes without network %d" % net)
        b.link(net, True)
        b.until("multipath -ll | grep -c 'active ready' | grep -qx 2")
        c.both(c.goes_on)
    say("and with both")
    rest(c)


def outage(c, version=5):
    """The array is switched off and on under both, for longer than the lease."""
    writing(c, version)
    who = c.slots()
    c.target.qmp("stop")
    pause(13)
    c.restart_array()
    c.both(c.goes_on)
    equal(c.slots(), who, "hosts")
    rest(c)


def reformat(c):
    """A multipath LUN with a map of its partition can be formatted, unless something uses that map."""
    a = c.host[1]
    c.make(5)
    part = "$(ls /dev/mapper/*-part1)"
    map_partition = "kpartx -a -p -part %s; udevadm settle; test -b /dev/mapper/*-part1" % a.dev
    format_again = "mkfs.vmfs --force -L again "
    a.until(map_partition)
    a.fails(format_again + a.paths[0], "is in use")
    a.sh("dmsetup create --noudevsync --noudevrules user --table \"0 8 linear %s 0\"" % part)
    a.fails(format_again + a.dev, "is in use")
    a.sh("udevadm settle && dmsetup remove --retry --noudevsync user")
    for device, mode in (a.dev, "rw"), (a.dev, "ro"), (part, "rw"), (part, "ro"):
        a.sh("mkdir -p {0}; vmfs-fuse -o {2} {1} {0}".format(MOUNT, device, mode))
        a.fails(format_again + a.dev, "mounted")
        a.sh("vmfs-fuse -u " + MOUNT)
    equal(json.loads(a.sh("vmfs info --json " + a.dev))["label"], "guests", "label after the refusals")
    a.until(map_partition)
    a.sh("timeout -s KILL 0.3 %s || true" % (format_again + a.dev))
    a.until(map_partition)
    # Of two at once, one may be refused.
    a.sh("{0} & other=$!; status=0; {0} || status=$?; wait $other || test $status = 0".format(format_again + a.dev))
    equal(json.loads(a.sh("vmfs info --json " + a.dev))["label"], "again", "label")
    c.clean(a)


def enlarge(c):
    c.target.qmp("block_resize", device="disk0", size=os.path.getsize(c.lun) + (1 << 30))
    c.target.until("test $(blockdev --getsize64 /dev/vda) = %d" % os.path.getsize(c.lun))


def free_blocks(m):
    return int(m.sh("stat -f -c %f " + MOUNT))


def grow(c):
    """The LUN and the volume grow without a rescan.  A host with a dead path follows when the path is back."""
    a, b = c.host[1], c.host[2]
    writing(c)
    before = free_blocks(a)
    b.link(1, False)
    b.until("multipath -ll | grep -q failed")
    enlarge(c)
    a.sh("vmfs grow " + a.dev)
    b.until("df %s; grep 'does not report the new size' /tmp/vmfs.log" % MOUNT)
    equal(free_blocks(b) < before + 512, True, "host2 counts only the old space")
    c.goes_on(b)
    b.link(1, True)
    for m in a, b:
        wait_for(m.name + " has the new space", lambda: free_blocks(m) > before + 512, pause=1)
        m.fails("grep totalResources /tmp/vmfs.log")
        c.goes_on(m)
    say("longer")
    rest(c)


def grow_partition(c):
    """A read-only mount follows, on a partition of a map or a path.  The writer mounts after the LUN grew."""
    a, b = c.host[1], c.host[2]
    c.login_all()
    a.sh("vmfs format --force --whole-disk --version 5 " + a.dev)
    for partition, prepare in (("/dev/mapper/*-part1", "kpartx -a -p -part " + b.dev),
                               (b.paths[0] + "1", "multipath -F; blockdev --rereadpt " + b.paths[0])):
        b.until("%s; udevadm settle; test -b %s" % (prepare, partition))
        b.sh("mkdir -p {0}; vmfs-fuse -o ro {1} {0}".format(MOUNT, partition))
        enlarge(c)
        c.mount(a, "rw,fence=pr")
        name = "%s/%d" % (MOUNT, os.path.getsize(c.lun))
        a.sh("fallocate -l %dM %s.filler" % (free_blocks(a) - 2, name))
        a.sh("vmfs grow --partition " + MOUNT)
        digest = a.sh("head -c 3000000 /dev/urandom | tee /tmp/data | md5sum").split()[0]
        a.sh("dd if=/tmp/data of=%s bs=1M conv=fsync" % name)
        b.until("dd if=%s bs=1M | md5sum | grep %s" % (name, digest))
        c.both(c.leave)
        say("followed on " + partition)
    c.end()


def guide(c):
    """Step 2 of the guide as it is printed: with a portal unreachable, then repeated with both."""
    a = c.host[1]
    with open(os.path.join(HERE, "../../doc/shared-datastore.md")) as f:
        step = f.read().split("## 2. Log in")[1].split("\n#")[0]
    commands = "set -e\n" + "".join(re.findall(r"^    (.*\n)", step, re.M))
    commands = commands.replace("iqn.2026-01.org.example:array", ARRAY)

    def automatic():
        return a.sh("iscsiadm -m node -T " + ARRAY).count("node.startup = automatic")

    c.end()
    c.start()
    c.target.sh("lio two_ports_with_chap")
    a.sh("mkdir -p /etc/lunette; echo wrong-secret-1 >/etc/lunette/chap.lunette")
    a.fails(commands, "iscsiadm")
    a.sh("echo guest-secret-1 >/etc/lunette/chap.lunette")
    for paths in 1, 2, 2:
        a.link(1, paths == 2)
        output = a.sh(commands)
        equal([output.count(text) for text in ("dm-uuid-mpath-", "active ready", "warning")],
              [paths, paths, 2 - paths], output)
        equal(automatic(), paths, "logins at boot")
    login = next(line for line in commands.splitlines() if "san login" in line).replace("$TARGET", ARRAY)
    for delay in 0.5, 2, 4:
        a.sh("vmfs san logout " + ARRAY)
        a.run(f"timeout -s KILL {delay} {login}")
        output = a.sh(f"{login} >/tmp/other & {login} && wait $! && cat /tmp/other")
        equal(output.count("dm-uuid-mpath-"), 4, "two logins at once, after a killed one: " + output)
        equal(a.sh("iscsiadm -m session").count(ARRAY), 2, "sessions")
        equal(a.sh("iscsiadm -m node -T " + ARRAY).count("initial_login_retry_max = 8"), 2, "restored settings")
    a.sh("vmfs san discover 10.0.0.1; vmfs san logout " + ARRAY)
    equal(a.sh("vmfs san login " + ARRAY).count("dm-uuid-mpath-"), 2, "paths after another discovery")
    equal(automatic(), 2, "logins at boot")
    c.end()


def watchdog(c):
    """Datastores share the watchdog, a crash of one daemon resets the host, and nowayout is refused."""
    m = c.host[2]
    mount = "vmfs-fuse -o rw,shared,fence=time,force_time,watchdog=/dev/watchdog,pidfile=/tmp/{0}.pid /tmp/{0} /mnt/{0}"
    fired = "dmesg | grep 'softdog: Triggered'"
    m.sh("for v in a b; do mkdir /mnt/$v; mkfs.vmfs --size 600M /tmp/$v || exit; done")
    m.sh("rmmod softdog && insmod /modules/*softdog.ko nowayout=1")
    equal(m.run(mount.format("a"))[0], 3, "status with nowayout")
    m.sh("rmmod softdog && insmod /modules/*softdog.ko soft_noboot=1")
    for v in "ab":
        m.sh(mount.format(v))
    for v, state in ("a", "active"), ("b", "inactive"):
        m.sh("vmfs-fuse -u /mnt/%s && sleep 6" % v)
        equal(m.sh("cat /sys/class/watchdog/watchdog0/state").strip(), state, "the watchdog")
    for v in "ab":
        m.sh(mount.format(v))
    m.fails(fired)
    m.sh("kill -9 $(cat /tmp/b.pid)")
    m.until(fired)
    m.sh("vmfs-fuse -u /mnt/a && umount /mnt/b && rm /tmp/a /tmp/b")


def late_path(c):
    """With CHAP and two target ports: a path that appears after the mount is registered, unless the host is fenced."""
    a, b = c.host[1], c.host[2]
    login = "vmfs san login --user lunette --password-file /etc/lunette/chap.lunette " + ARRAY

    def paths(m, n):
        m.until("udevadm settle; multipath -ll | grep -c 'active ready' | grep -qx %d" % n)

    def keys():
        return len(json.loads(a.sh("vmfs san reservations --json " + a.dev))["registrations"])

    c.both(lambda m: m.dev and c.logout(m))
    c.target.sh("lio two_ports_with_chap")
    for m in a, b:
        m.sh("mkdir -p /etc/lunette; echo guest-secret-1 >/etc/lunette/chap.lunette; vmfs san discover 10.0.0.1")
        m.sh(login + " --portal 10.0.0.1:3260")
        paths(m, 1)
        m.until("ls /dev/disk/by-id/dm-uuid-mpath-*")
        m.dev = json.loads(m.sh("vmfs san list --json"))["sessions"][0]["devices"][0]["device"]
    c.make(6)
    for m in a, b:
        c.mount(m, "rw,fence=pr")
    c.write(a)
    a.sh(login + " --portal 10.1.0.1:3260")
    paths(a, 2)
    a.sh("vmfs san logout --portal 10.0.0.1:3260 " + ARRAY)
    c.goes_on(a, 64)
    equal(keys(), 3, "registrations")
    print(a.sh("vmfs hosts --quick %s && vmfs info %s" % (MOUNT, MOUNT)))

    b.stop_process("$(pidof vmfs-fuse)")
    a.until("grep 'no path to one of its portal groups' /tmp/vmfs.log")
    a.sh(login + " --portal 10.0.0.1:3260")
    c.alone(a)
    b.sh(login + " --portal 10.1.0.1:3260")
    paths(b, 2)
    b.sh("kill -CONT $(pidof vmfs-fuse)")
    b.fails("mkdir %s/late" % MOUNT)
    equal(json.loads(b.sh("vmfs info --json " + MOUNT))["host_state"], "fenced", "state")
    equal(len(array_faults.keys(a)), 1, "keys after fencing")
    c.over(b)
    c.mount(b, "rw,fence=pr")
    c.check(b, a.name, c.stop(a))
    for m in a, b:
        c.leave(m)
    c.clean(a)
    c.end()                             # other scenarios expect one port and no CHAP


SCENARIOS = {"devices": devices, "reserve": reserve, "fence_busy": fence_busy, "fence_reopen": fence_reopen,
             "fence": fence, "restart": restart, "crowd": crowd, "copy": copy, "san": san,
             "kill": kill, "back": back, "process": process, "freeze": freeze, "cut": cut, "nap": nap,
             "blink": blink, "stall": stall, "reset": reset, "path": path, "outage": outage, "grow": grow,
             "kill6": lambda c: kill(c, 6), "back6": back, "outage6": lambda c: outage(c, 6),
             "torture": torture, "watchdog": watchdog, "late_path": late_path, "guide": guide,
             "grow_partition": grow_partition, "reformat": reformat, **array_faults.SCENARIOS}
ALONE = ["restart", "back", "back6"]     # these go on where the one before them ended
FRESH = ["guide", *array_faults.SCENARIOS]       # these start the guests themselves
DEFAULT = ["devices", "fence_busy", "fence_reopen", "crowd", "kill"]


def troubles(c):
    """What may say why."""
    for m in c.all():
        if m.process:
            m.where()
        log = m.last_words("tail -n 60 /tmp/vmfs.log")
        if log:
            print("---- log of %s\n%s" % (m.name, log))
        if os.path.exists(m.console):
            lines = [x for x in m.said().splitlines() if not x.startswith("ack [")]
            print("---- console of %s, without acknowledgements\n%s" %
                  (m.name, "\n".join(lines)[-6000:]))


def run(c, name):
    """One scenario.  What it can't go on with after a failure begins anew."""
    t, cpu = time.monotonic(), c.cpu()
    say("--- " + name)
    try:
        if not c.up and name not in FRESH:
            c.start()
        SCENARIOS[name](c)
        result = "ok"
    except Exception as e:
        if not isinstance(e, Failed):
            traceback.print_exc()
        say("FAILED: %s" % e)
        troubles(c)
        c.end()
        result = "FAILED: " + str(e).splitlines()[0]
    return (name, time.monotonic() - t, max(0, c.cpu() - cpu), result)


def main(argv):
    names = list(SCENARIOS) if argv[3:] == ["all"] else argv[3:] or DEFAULT
    done = []
    c = Cluster(argv[1], argv[2])
    try:
        for name in names:
            if name in ALONE and done and done[-1][3] != "ok":
                done.append((name, 0, 0, "not tried"))
                continue
            done.append(run(c, name))
    finally:
        c.end()
    print("%-16s %8s %8s" % ("scenario", "wall s", "CPU s"))
    for name, wall, cpu, result in done:
        print("%-16s %8.1f %8.1f  %s" % (name, wall, cpu, result))
    return any(d[3] != "ok" for d in done)


if __name__ == "__main__":
    sys.exit(main(sys.argv))
