# SPDX-License-Identifier: LGPL-2.1-or-later
"""Scenarios in which the array forgets or delays something, under a VM that verifies its writes (vm.S)."""
import json
import struct
import subprocess
from functools import partial
from pathlib import Path

from cluster import ARRAY, MOUNT, equal, pause, say, together
from machine import Failed, wait_for

BLOCKS, BLOCK_BYTES = 32, 4096
WRITE = "yes {} | dd of=" + MOUNT + "/disk bs=4k count=1 iflag=fullblock oflag=direct conv=notrunc,fsync"
QEMU = ("QEMU_MODULE_DIR=/sbin qemu-system-x86_64 -L /bios -accel tcg,tb-size=16 -nodefaults -display none -m 16"
        " -serial file:/tmp/vm.out -object memory-backend-memfd,id=mem,size=16M,share=on -machine pc,memory-backend=mem"
        " -chardev socket,id=disk,path=/tmp/vm.sock -pidfile /tmp/vm.pid -daemonize"
        " -device vhost-user-blk-pci,chardev=disk,num-queues=1,queue-size=128,addr=5,bootindex=0")


class VM:
    def __init__(self, host):
        self.host, self.disk = host, f"/{host.name}.img"
        host.sh("cd / && cpio -id </dev/vda")
        host.sh(f"dd if=/vm.img of={MOUNT}{self.disk} bs=1M conv=sync,fsync")
        host.sh(f"vmfs export {MOUNT} {self.disk} --vhost-user /tmp/vm.sock")
        host.sh(QEMU)

    def writes(self):
        output = self.host.sh("cat /tmp/vm.out")
        if "!" in output:
            raise Failed(f"the VM on {self.host.name} has lost data or got an error after {len(output) - 1} writes")
        return len(output)

    def advance(self, writes):
        seen = self.writes()
        end = seen + writes
        while seen < end:
            pause(3)
            seen += wait_for(f"write {seen + 1} of the VM on {self.host.name}", lambda: self.writes() - seen, pause=2)

    def verify(self):
        """Waits until the VM has read back everything that it has written so far."""
        self.advance(BLOCKS + 2)

    def stored(self, lun):
        """The latest write in the array's backing store."""
        data = subprocess.check_output(["tools/vmfs", "cat", lun, self.disk])
        return max(struct.unpack_from("<I", data, (1 + n) * BLOCK_BYTES)[0] for n in range(BLOCKS))

    def stop(self):
        self.host.sh("kill $(cat /tmp/vm.pid)")
        self.host.until(f"vmfs unexport {MOUNT} {self.disk}")


def info(host):
    return json.loads(host.sh("vmfs info --json " + MOUNT))


def keys(host):
    return sorted(set(host.sh("bio_block keys " + host.dev).split()))


def begin(c, lio, options="rw,fence=pr", second_device=None):
    c.end()
    c.start(lio)
    c.make(5)
    if second_device:
        c.host[2].dev = second_device
    for host in c.host.values():
        c.mount(host, options)


def finish(c, hosts, vms):
    together(*[vm.verify for vm in vms])
    for host in hosts:
        wait_for(host.name + " is ok", lambda: info(host)["host_state"] == "ok", pause=1)
    for vm in vms:
        vm.stop()
    for host in hosts:
        c.leave(host)
    c.clean(hosts[0])
    c.end()


def power_cut(c, lio="", options="rw,fence=pr", cache=None, forget_keys=False):
    """Both hosts continue without a remount, and keep their data, locks and keys."""
    a, b = c.host.values()
    begin(c, lio, options)
    if cache:
        equal(info(a)["devices"][0]["write_cache"], cache, "the cache mode")
    vm = VM(a)
    before = keys(a)
    vm.verify()
    c.write(b)
    c.goes_on(b, 4)

    def stop_with_unflushed_writes():
        c.target.qmp("stop")
        unflushed = vm.writes() - vm.stored(c.lun)
        if unflushed > 0:
            say(f"{unflushed} acknowledged writes are only in the array's cache")
        else:
            c.target.qmp("cont")
        return unflushed > 0

    if cache == "write-back":
        b.stop_process("$(cat /tmp/writer)")  # its flushes would also save the VM's writes
        wait_for("unflushed writes", stop_with_unflushed_writes, pause=1)
    c.target.kill()
    b.sh("kill -CONT $(cat /tmp/writer)")
    for host in a, b:
        wait_for(host.name + " is suspended", lambda: info(host)["host_state"] == "suspended", pause=1)
    if forget_keys:
        c.format_var()
    c.start_array()
    say("the array is back")

    c.goes_on(b, 4)
    pages = c.stop(b)
    vm.advance(2)
    b.fails(f"echo x >>{MOUNT}{vm.disk}", "busy")
    equal(keys(a), before, "keys")
    equal(json.loads(a.sh("vmfs san reservations --json " + a.dev))["type"], 7, "the reservation")
    c.check(a, b.name, pages)
    finish(c, [a, b], [vm])


def hold_write(c, host, afterwards="true"):
    """Starts a write that the array's backing store delays (late_write.c)."""
    hold = Path(c.scratch, "hold")
    for name in "go", "done":
        Path(c.scratch, name).unlink(missing_ok=True)
    hold.touch()
    host.sh(f"({WRITE.format('LATE')} && {afterwards}) >/dev/ttyS0 2>&1 &")
    wait_for("the write arrives", lambda: not hold.exists())


def release_write(c):
    Path(c.scratch, "go").touch()
    wait_for("the late write lands", Path(c.scratch, "done").exists)
    say("the late write has landed")


def late_own(c, two_groups=False):
    """A host loses the path of a delayed write, which the kernel repeats on the other.  Its next write must stay.

    If the paths are in two portal groups, that write waits until the lost path is back."""
    a, b = c.host.values()
    begin(c, "&& lio two_ports" if two_groups else "")
    a.sh(f"dd if=/dev/zero of={MOUNT}/disk bs=1M count=1 conv=fsync")
    before = c.slots()
    networks = {Path(session["devices"][0]["path"]).name: int(session["portal"].split(".")[1])
                for session in json.loads(a.sh("vmfs san list --json"))["sessions"]}

    def only_busy_network():
        busy = [net for disk, net in networks.items() if int(a.sh(f"cat /sys/block/{disk}/device/device_busy"))]
        return len(busy) == 1 and busy

    hold_write(c, a, WRITE.format("NEW") + " && touch /tmp/written")
    lost = wait_for("the path of the write", only_busy_network)[0]
    a.link(lost, False)
    pause(30)
    release_write(c)
    if two_groups:
        a.until("grep 'I/O waits for a failed path' /tmp/vmfs.log")
        a.fails("test -e /tmp/written")
        a.link(lost, True)
    a.until("test -e /tmp/written")
    equal(b.sh(f"head -c 4096 {MOUNT}/disk | uniq"), "NEW\n", "the later write")
    equal(c.slots(), before, "hosts")
    for net in networks.values():
        a.link(net, True)
    a.until("multipath -ll | grep -c 'active ready' | grep -qx 2")
    finish(c, [a, b], [])


def late_write(c, tas, closed=False):
    """The backing store delays a write of a host that then dies.  Two other hosts run VMs.

    With closed, that host has the built-in initiator, whose connections close when its daemon is killed."""
    a, dead = c.host.values()
    begin(c, f"emulate_tas={tas}", second_device=f"iscsi://10.0.0.1/{ARRAY}/0" if closed else None)
    b = c.start_third()
    c.mount(b, "rw,fence=pr")
    vms = [VM(a), VM(b)]
    for vm in vms:
        vm.advance(2)
    dead.sh(f"dd if=/dev/zero of={MOUNT}/disk bs=1M count=1 conv=fsync")
    before = set(c.slots())

    hold_write(c, dead)
    if closed:
        dead.sh("kill -KILL $(pidof vmfs-fuse); sleep 1")
    dead.kill()
    a.sh(f"(until {WRITE.format('NEW')}; do sleep 1; done; touch /tmp/taken) >/dev/null 2>&1 &")
    pause(30)
    a.fails("test -e /tmp/taken")
    release_write(c)
    a.until("test -e /tmp/taken")
    say("host1 has taken over")
    equal(b.sh(f"head -c 4096 {MOUNT}/disk | uniq"), "NEW\n", "the successor's data")
    for host in a, b:
        host.fails("grep 'cannot end the sessions' /tmp/vmfs.log")
    equal(len(before & set(c.slots())), 2, "hosts that have kept their slots")
    finish(c, [a, b], vms)


SCENARIOS = {
    "cache": partial(power_cut, lio="buffered", cache="write-through"),
    "cache_no_fua": partial(power_cut, lio="buffered emulate_fua_write=0", cache="write-back"),
    "cache_write_back": partial(power_cut, lio="buffered", options="rw,fence=pr,write_back", cache="write-back"),
    "keys_kept": power_cut,
    "keys_lost": partial(power_cut, forget_keys=True),
    "late_tas0": partial(late_write, tas=0),
    "late_tas1": partial(late_write, tas=1),
    "late_closed": partial(late_write, tas=1, closed=True),
    "late_own": late_own,
    "late_own_groups": partial(late_own, two_groups=True),
}
