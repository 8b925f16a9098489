# SPDX-License-Identifier: LGPL-2.1-or-later
"""A cluster of guests: an array (LIO) and two hosts; what a scenario does with them."""
import json
import os
import socket
import subprocess
import threading
import time

from machine import Failed, Machine, wait_for

ARRAY = "iqn.2026-01.org.lunette.guest:array"
NETS = (0, 1)
HOSTS = (1, 2, 3)               # the third runs only on request
LUN_BYTES = 2 << 30
SO_RCVBUFFORCE = 33             # as root: what the system's limit forbids others
WORLD_BYTES = 32 << 20          # actors.c has it as well
MOUNT = "/mnt/v"
HERE = os.path.dirname(os.path.abspath(__file__))
T0 = time.monotonic()


def say(text):
    print("%6.1f s  %s" % (time.monotonic() - T0, text), flush=True)


def equal(got, want, what):
    if got != want:
        raise Failed("%s: %r, not %r" % (what, got, want))


def together(*calls):
    """Each in a thread of its own; the first exception counts."""
    bad = []

    def guarded(call):
        try:
            call()
        except BaseException as e:      # noqa: B902
            bad.append(e)
    threads = [threading.Thread(target=guarded, args=(c,)) for c in calls]
    for t in threads:
        t.start()
    for t in threads:
        t.join()
    if bad:
        raise bad[0]


def pause(seconds):
    """How long something lasts that a scenario does to a machine."""
    time.sleep(seconds)


def wire():
    """Two sockets that belong to each other.  What one can't take is lost, as on a network; with a stream its
    other end would have to wait for a machine that stands still."""
    ends = [socket.socket(socket.AF_INET, socket.SOCK_DGRAM) for _ in range(2)]
    for s in ends:
        s.bind(("127.0.0.1", 0))
        s.setsockopt(socket.SOL_SOCKET, SO_RCVBUFFORCE, 4 << 20)
    for s, peer in zip(ends, reversed(ends)):
        s.connect(peer.getsockname())
    return ends


def dgram(name, sock):
    return "dgram,id=%s,local.type=fd,local.str=%d" % (name, sock.fileno())


class Cluster:
    def __init__(self, scratch, images):
        self.scratch, self.images, self.up, self.lio = scratch, images, False, ""
        self.lun, self.world = os.path.join(scratch, "lun.img"), os.path.join(scratch, "world")
        self.wires = {(n, h): wire() for n in NETS for h in HOSTS}
        self.target = Machine("target", scratch, images, "role=target", self.target_devices(),
                              [self.wires[n, h][0].fileno() for n in NETS for h in HOSTS], cpus=2,
                              env=dict(os.environ, LD_PRELOAD="tests/system/late_write.so", LATE_WRITE=scratch))
        self.host = {n: Machine("host%d" % n, scratch, images, "role=host host=%d" % n,
                                self.host_devices(n),
                                [self.wires[i, n][1].fileno() for i in NETS]) for n in HOSTS}
        for n, m in self.host.items():
            m.number, m.world = n, "$(dirname $(grep -l 0x1110 /sys/bus/pci/devices/*/device))/resource2"
        self.third = self.host.pop(3)

    def var(self):
        return os.path.join(self.scratch, "var.img")

    def target_devices(self):
        """Two networks, each a hub with the array and a wire to each host; the LUN and its memory.

        LIO writes to its disk when a read of it has ended for a compare-write that is being aborted.  With as many
        queues as processors virtio-blk tells it so with the queue locked, and it waits for itself (Linux 6.1).
        """
        d = []
        for n in NETS:
            d += ["-netdev", "hubport,id=hub%d,hubid=%d" % (n, n), "-device",
                  "virtio-net-pci,id=nic%d,netdev=hub%d,mac=52:54:00:00:0%d:01" % (n, n, n)]
            for h in HOSTS:
                d += ["-netdev", dgram("wire%d-%d" % (n, h), self.wires[n, h][0]),
                      "-netdev", "hubport,id=port%d-%d,hubid=%d,netdev=wire%d-%d" % (n, h, n, n, h)]
        for i, path in enumerate((self.lun, self.var())):
            d += ["-drive", "if=none,id=disk%d,format=raw,cache=writeback,discard=unmap,file=%s" %
                  (i, path), "-device", "virtio-blk-pci,drive=disk%d,num-queues=1" % i]
        return d

    def host_devices(self, h):
        d = []
        for n in NETS:
            d += ["-netdev", dgram("wire%d" % n, self.wires[n, h][1]), "-device",
                  "virtio-net-pci,id=nic%d,netdev=wire%d,mac=52:54:00:00:0%d:1%d" % (n, n, n, h)]
        d += ["-drive", "if=virtio,format=raw,readonly=on,file=" + os.path.join(self.images, "vm.cpio")]
        # memory that all hosts share, for the record of a torture
        return d + ["-object", "memory-backend-file,id=world,size=%d,share=on,mem-path=%s" %
                    (WORLD_BYTES, self.world), "-device", "ivshmem-plain,memdev=world"]

    def format_var(self):
        subprocess.run(["mkfs.ext4", "-q", "-F", self.var()], check=True)

    def start_array(self):
        self.target.start()
        self.target.ready()
        self.target.sh("lio up " + self.lio)

    def start_third(self):
        self.target.sh("lio admit_all")
        self.third.start()
        self.third.ready()
        self.login(self.third)
        return self.third

    def start(self, lio=""):
        def start_host(h):
            self.host[h].start()
            self.host[h].ready()
        self.up, self.lio = True, lio
        for path, size in ((self.lun, LUN_BYTES), (self.var(), 16 << 20), (self.world, WORLD_BYTES)):
            with open(path, "wb") as f:
                f.truncate(size)
        self.format_var()
        together(self.start_array, *[lambda h=h: start_host(h) for h in self.host])
        say("up")

    def all(self):
        return [self.target, *self.host.values()] + ([self.third] if self.third.process else [])

    def end(self):
        for m in self.all():
            m.kill()
        self.up = False

    def cpu(self):
        """Seconds of all guests."""
        return sum(m.cpu() for m in self.all())

    def restart_array(self):
        self.target.reset()
        self.target.ready()
        self.target.sh("lio up")
        say("the array is back")

    def both(self, call):
        together(*[lambda m=m: call(m) for m in self.host.values()])

    # ---- devices ----

    def login(self, m):
        """Both portals, by vmfs san; the device is the multipath map."""
        reply = json.loads(m.sh("vmfs san login --json --discover 10.0.0.1 --boot %s 2>/dev/ttyS0" % ARRAY))
        equal(reply.get("warnings"), None, "warnings")
        sessions = reply["sessions"]
        equal(len(sessions), 2, "sessions")
        devices = [d for s in sessions for d in s["devices"]]
        equal(len(devices), 2, "paths")
        equal(len({d["wwid"] for d in devices}), 1, "units")
        equal(len({d["device"] for d in devices}), 1, "devices for one unit")
        m.dev = devices[0]["device"]
        m.paths = [d["path"] for d in devices]
        if "mpath" not in m.dev or devices[0]["wwid"][4:] not in m.dev:
            raise Failed("%s: %s is no multipath map of %s" % (m.name, m.dev, devices[0]["wwid"]))

    def login_all(self):
        """Who is off is switched on; who isn't logged in yet does it."""
        def come(m):
            if not m.process:
                m.start()
                m.ready()
            if not m.dev:
                self.login(m)
        self.both(come)

    def logout(self, m):
        m.sh("vmfs san logout " + ARRAY)
        equal(json.loads(m.sh("vmfs san list --json"))["sessions"], [], "sessions")
        m.until("multipath -F; ! ls /dev/disk/by-id/dm-uuid-mpath-*")  # a map stays if udev had it open
        m.dev = None

    # ---- volumes ----

    def make(self, version):
        self.version = version
        self.login_all()
        self.host[1].sh("mkfs.vmfs --force --version %d -L guests %s" % (version, self.host[1].dev))

    def mount(self, m, options=""):
        """On a machine that is slow for as long as a lease it's tried again."""
        begin = ("(vmfs-fuse -f -o shared%s %s %s; echo vmfs-fuse: status $?) >>/tmp/vmfs.log 2>&1 &"
                 " echo $! >/tmp/mount" % ("," + options if options else "", m.dev, MOUNT))
        m.sh("mkdir -p %s; %s" % (MOUNT, begin))
        m.until("grep -q ' %s ' /proc/mounts && exit; kill -0 $(cat /tmp/mount) 2>/tmp/err && exit 1; %s\n"
                "tail -n 3 /tmp/vmfs.log; exit 1" % (MOUNT, begin))

    def leave(self, m):
        m.sh("cd / && vmfs-fuse -u " + MOUNT)

    def slots(self):
        """Slot, generation and owner of the hosts that are there, as the unit has them."""
        text = subprocess.run(["tools/vmfs", "heartbeats", "--direct", "--wait", "0", "--json", self.lun],
                              stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, check=True).stdout
        return sorted((h["slot"], h["generation"], h["owner"]) for h in json.loads(text)["heartbeats"])

    def alone(self, m):
        """Until it has taken over."""
        wait_for("one host is left", lambda: len(self.slots()) == 1, pause=0.5)
        equal(len(set(m.sh("bio_block keys " + m.dev).split())), 1, "keys")
        say("%s is alone" % m.name)
        self.goes_on(m)

    def over(self, m):
        """The end of a mount whose process is gone or was fenced."""
        m.sh("kill $(cat /tmp/writer) 2>/dev/null; vmfs-fuse -u %s || umount -l %s; true" % (MOUNT, MOUNT))
        m.until("! pidof vmfs-fuse")

    def clean(self, m):
        """Nothing is left on the volume, nor of the reservations; others see what we see."""
        text = m.sh("vmfs-fsck -n " + m.dev)
        if len(text.splitlines()) != 1 or ": clean," not in text:
            raise Failed("fsck isn't silent:\n" + text)
        equal(m.sh("bio_block keys " + m.dev), "", "keys")
        self.others()

    def others(self):
        """The checker, and Debian's tools, outside of the guests."""
        script = os.path.join(HERE, "..", "torture", "after-round")
        dirs = os.path.join(self.scratch, "look")
        os.makedirs(dirs, exist_ok=True)
        done = subprocess.run([script, self.lun, self.lun, dirs], stdin=subprocess.DEVNULL,
                              stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)
        if done.returncode:
            raise Failed("after-round: status %d\n%s" % (done.returncode, done.stdout))

    # ---- who writes ----

    def write(self, m):
        """Begin to write, where the console hears what is durable."""
        m.sh("mkdir -p %s/%s" % (MOUNT, m.name))
        m.heard = len(m.said())
        m.sh("writer write %s/%s %d >/dev/ttyS0 2>&1 & echo $! >/tmp/writer" % (MOUNT, m.name, m.number))

    def goes_on(self, m, pages=16):
        start = m.acknowledged()

        def more():
            m.alive()
            if m.complaint():
                raise Failed("%s: %s" % (m.name, m.complaint()))
            return m.acknowledged() > seen
        while (seen := m.acknowledged()) < start + pages:
            wait_for("%s writes on (from %d, now at %d)" % (m.name, start, seen), more)

    def stop(self, m):
        m.sh("kill $(cat /tmp/writer); while kill -0 $(cat /tmp/writer) 2>/dev/null; do usleep 50000; done")
        return m.acknowledged()

    def check(self, m, whose, pages, who=None):
        m.until("writer check %s/%s %d %d" % (MOUNT, whose, who or int(whose[-1]), pages))
