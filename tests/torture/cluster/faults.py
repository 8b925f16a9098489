# SPDX-License-Identifier: LGPL-2.1-or-later
"""The faults.  Each is a generator that causes its fault, yields whether the VMs on "ds" are spared, and heals it."""
import os

from lab import Violation, setting

FAULTS = {}
ON_NFS = setting("TORTURE_STORAGE", "") == "nfs"
FILL = "cd /run/ds2; i=0; for s in 256M 16M 1M; do while fallocate -l $s filler$((++i)); do :; done; done"


def fault(function):
    FAULTS[function.__name__] = function
    return function


def some_vm(lab, rnd, host):
    outcome = lab.hv(host, "top")
    machines = [m for m in outcome.json["machines"] if m.get("pid")] if outcome.ok else []
    return rnd.choice(machines) if machines else {}


def signal(lab, host, name, pid):
    if pid:
        lab.run(host, "kill", f"-{name}", str(pid))


def daemon_pid(lab, host):
    return lab.run(host, "cat", "/run/hostd.pid").output.strip()


@fault
def power_loss(lab, rnd, host):
    lab.impaired = {host}
    lab.do(f"power_off {host}")
    yield False
    lab.do(f"power_on {host}")


@fault
def shutdown(lab, rnd, host):
    lab.impaired = {host}
    lab.do(f"shut_down {host}")
    yield False
    lab.do(f"power_on {host}")


@fault
def cold_start(lab, rnd, host):
    """The hosts, the array and the switches return in a random order."""
    networks = "mgmt", "san", "guests"
    starts = [f"power_on {n}" for n in lab.hosts] + [f"on 0 ip link set {name} up" for name in networks]
    rnd.shuffle(starts)
    early = starts.index(f"power_on {host}") + 1
    lab.impaired = set(lab.hosts)
    lab.note(f"fault: first {starts[:early]}, then {starts[early:]}")
    lab.do(f"power_off {' '.join(map(str, lab.hosts))}")
    lab.do("; ".join([f"on 0 ip link set {name} down" for name in networks] + starts[:early]))
    yield False
    for start in starts[early:]:
        lab.do(f"sleep {rnd.uniform(0, 2):.1f}; {start}")


def check_avoided(lab, rnd, host):
    """H1 and H2: an alarm names the fault, and no VM may migrate to the host."""
    lab.wait("H1", f"no alarm names the network of host{host}",
             lambda: "network-down" in lab.hv(host, "alarm", "list").output)
    vm = some_vm(lab, rnd, rnd.choice([n for n in lab.hosts if n != host]))
    if vm.get("taps") and lab.hv(host, "migrate", vm["vmx"], f"host{host}", "--check").ok:
        raise Violation("H2", f"{vm['vmx']} may migrate to host{host}, where its network is down")


@fault
def cable_pulled(lab, rnd, host):
    lab.do(f"on 0 ip link set guests{host} down")
    check_avoided(lab, rnd, host)
    yield True
    lab.do(f"on 0 ip link set guests{host} up")


@fault
def bridge_deleted(lab, rnd, host):
    lab.do(f"on {host} ip link delete br0")
    check_avoided(lab, rnd, host)
    yield False
    lab.do(f"on {host} ip link add br0 up type bridge; on {host} ip link set guests master br0")


@fault
def network_restarted(lab, rnd, host):
    lab.do(f"network_down {host}")
    yield False
    lab.do(f"network_up {host}")


@fault
def partition(lab, rnd, host):
    lab.do(f"unplug {host} mgmt")
    yield False
    lab.do(f"plug {host} mgmt")


@fault
def datastore_lost_on_one(lab, rnd, host):
    lab.do(f"unplug {host} san")
    yield True
    lab.do(f"plug {host} san")


@fault
def datastore_lost_on_all(lab, rnd, host):
    lab.do("; ".join(f"unplug {n} san" for n in lab.hosts))
    yield True
    lab.do("; ".join(f"plug {n} san" for n in lab.hosts))


def server_crashed(lab, rnd, host):
    lab.do("nfs_kill")
    yield False
    lab.do("nfs_start")


def server_stalled(lab, rnd, host):
    lab.do("nfs_stall")
    yield False
    lab.do("nfs_resume")


if ON_NFS:
    fault(server_crashed)
    fault(server_stalled)


@fault
def datastore_full(lab, rnd, host):
    if ON_NFS:
        lab.do("nfs_fill vm2")
        yield True
        lab.do("nfs_unfill")
        return
    lab.run(host, "bash", "-c", FILL)
    yield True
    outcome = lab.run(host, "sh", "-c", "rm -f /run/ds2/filler*")
    if not outcome.ok:
        raise Violation("M7", f"cannot free the datastore: {outcome.error}")


@fault
def system_disk_full(lab, rnd, host):
    filler = f"{lab.dir}/host{host}/filler"
    lab.run(host, "dd", "if=/dev/zero", f"of={filler}", "bs=64k")
    if os.statvfs(filler).f_bavail > 16:
        raise Violation("lab", f"cannot fill the system disk of host{host}")
    name = f"full{rnd.getrandbits(32)}"
    if lab.hv(rnd.choice(lab.hosts), "token", "create", name).ok:
        lab.wait("M2", f"host{host} does not follow the cluster", lambda: name in lab.hv(host, "token", "list").output)
    yield True
    os.unlink(filler)


@fault
def daemon_killed(lab, rnd, host):
    lab.impaired = {host}
    lab.do(f"stop_hostd {host} {rnd.choice(['KILL', 'TERM'])}")
    yield True
    lab.do(f"start_hostd {host}")


@fault
def daemon_stopped(lab, rnd, host):
    lab.impaired = {host}
    signal(lab, host, "STOP", daemon_pid(lab, host))
    yield True
    signal(lab, host, "CONT", daemon_pid(lab, host))


@fault
def vm_killed(lab, rnd, host):
    signal(lab, host, "KILL", some_vm(lab, rnd, host).get(rnd.choice(["pid", "supervisor_pid"])))
    yield True


@fault
def vm_stopped(lab, rnd, host):
    pid = some_vm(lab, rnd, host).get(rnd.choice(["pid", "supervisor_pid"]))
    signal(lab, host, "STOP", pid)
    yield True
    signal(lab, host, "CONT", pid)
