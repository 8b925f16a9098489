# SPDX-License-Identifier: LGPL-2.1-or-later
"""Moves, restores and removes local and shared VMs while hosts die, leave and return.  Checks M8 against a record."""
import itertools
import os
import random
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass

import sharing
from lab import Lab, Violation, setting

LOCAL = "/run/local"
KEPT = "uid", "id", "folder", "pool", "home", "ha", "tags", "attributes"
EVENTS = {}
serial = itertools.count(1)


@dataclass
class VM:
    name: str
    kept: dict
    vmx: str
    host: int = 0  # of a local VM
    exists: bool = True
    stamp: str = ""
    backup: str = ""

    @property
    def uid(self):
        return self.kept["uid"]


class Site:
    def __init__(self, lab, rnd):
        self.lab, self.rnd = lab, rnd
        self.hv(1, "folder", "add", "prod")
        self.hv(2, "pool", "add", "teams/web", "--cpu-shares", "high")
        self.hv(1, "tag", "category", "add", "tier")
        self.hv(2, "tag", "add", "tier/gold")
        self.hv(3, "attribute", "add", "owner")
        self.vms = [self.create(name) for name in ("a", "b")]
        self.hv(1, "drs", "rule", "add", "apart", "anti-affinity", "a", "b", "--soft")
        self.hv(1, "user", "add", "olga", "--vms", "a,b", "--password-file", f"{lab.dir}/password")
        self.hv(1, "backup", "job", "add", "job", f"{lab.dir}/jobs", "--all", "--keep", "1", "--schedule", "manual")
        self.back_up()

    def host(self):
        return self.rnd.choice(self.lab.healthy())

    def hv(self, host, *args):
        self.lab.note(f"host{host}: hv {' '.join(args)}")
        return self.lab.must(host, *args)

    def create(self, name):
        self.hv(1, "create", name, "-d", "ds", "-m", "16", "--disk", "1M:thin", "--register", "--folder", "prod",
                "--pool", "teams/web")
        self.hv(2, "ha", "enable", name, "--priority", "high")
        self.hv(3, "cluster", "home", "host1", name)
        self.hv(2, "tag", "attach", "tier/gold", name)
        self.hv(3, "attribute", "set", "owner", name, name)
        status = self.hv(1, "status", name)
        return VM(name, {key: status.get(key) for key in KEPT}, status["vmx"])

    def arrived(self, vm, vmx, host):
        vm.vmx, vm.exists = vmx, True
        vm.host = host if vmx.startswith(LOCAL) else 0

    def new_directory(self, host, root):
        directory = f"{root}/{next(serial)}"
        self.lab.run(host, "mkdir", directory)
        return directory

    def move(self, vm, root):
        host = vm.host or self.host()
        asked = self.host() if vm.host else host
        self.arrived(vm, self.hv(asked, "move", vm.name, self.new_directory(host, root))["vmx"], host)

    def restore(self, vm, host):
        where = self.new_directory(host, self.rnd.choice([LOCAL, "/run/ds"]))
        self.arrived(vm, self.hv(host, "backup", "restore", vm.backup, "--replace", "--dir", where)["vmx"], host)

    def stamp_of(self, host, vmx):
        return self.lab.run(host, "sh", "-c", f"head -c 8 {os.path.dirname(vmx)}/*-flat.vmdk").output

    def back_up(self, host=None):
        """B1: each VM's only backup must hold its current data."""
        for vm in self.vms:
            vm.stamp = f"{next(serial):08}"
            self.lab.run(vm.host or 1, "sh", "-c", f"printf {vm.stamp} | "
                         f"dd of=$(ls {os.path.dirname(vm.vmx)}/*-flat.vmdk) conv=notrunc,fsync")
        backups = self.hv(host or self.host(), "backup", "run", "job")["backups"]
        if sorted((b["uid"], b["vmx"]) for b in backups) != sorted((vm.uid, vm.vmx) for vm in self.vms):
            raise Violation("M8", f"the job has backed up other files than the VMs': {backups}")
        for vm in self.vms:
            vm.backup = next(b["backup"] for b in backups if b["uid"] == vm.uid)

    def check_row(self, host, vm, rows):
        found = [row for row in rows if row.get("uid") == vm.uid]
        expected = vm.kept | {"registered": vm.name, "vmx": vm.vmx, "host": f"host{vm.host}"}
        expected["state"] = "inaccessible" if vm.host in self.lab.impaired else "off"
        if vm.host in (0, host):
            del expected["host"]
        if [{key: row.get(key) for key in expected} for row in found] != [expected]:
            raise Violation("M8", f"host{host} should list {expected}, not {found}")

    def check(self):
        vms = [vm for vm in self.vms if vm.exists]
        names = sorted(vm.name for vm in vms)
        for host in self.lab.healthy():
            rows = self.lab.hv(host, "list").json["machines"]
            for vm in vms:
                self.check_row(host, vm, rows)
            lists = {"registry": [row["registered"] for row in rows if "copy_of" not in row],
                     "rule": self.lab.must(host, "drs", "rule", "list")["rules"][0]["vms"],
                     "operator": self.lab.must(host, "user", "list")["users"][0]["vms"]}
            for kind, listed in lists.items():
                if sorted(listed) != names:
                    raise Violation("M8", f"on host{host}, the {kind} has {listed}, not {names}")
        for vm in vms:
            if vm.host not in self.lab.impaired and self.stamp_of(vm.host or self.host(), vm.vmx) != vm.stamp:
                raise Violation("M8", f"{vm.name} does not have its latest data")

    def await_agreement(self):
        """For changes that had to wait."""
        def paths(host):
            return {row["vmx"] for row in self.lab.hv(host, "ha", "status").json["vms"]}
        self.lab.wait("M8", "the hosts do not agree",
                      lambda: all(paths(host) == {vm.vmx for vm in self.vms} for host in self.lab.hosts))


def event(function):
    EVENTS[function.__name__] = function
    return function


@event
def move(site, vm):
    site.move(vm, "/run/ds2" if vm.host else LOCAL)


@event
def rename(site, vm):
    old, vm.name = vm.name, f"vm{next(serial)}"
    site.hv(site.host(), "rename", old, vm.name)


@event
def restore_in_place(site, vm):
    site.restore(vm, vm.host or site.host())


@event
def delete_and_restore(site, vm):
    site.hv(site.host(), "delete", "-y", vm.name)
    vm.exists = False
    site.check()
    site.restore(vm, site.host())


@event
def restore_twice_at_once(site, vm):
    site.hv(site.host(), "unregister", vm.name)
    with ThreadPoolExecutor() as pool:
        outcomes = {host: pool.submit(site.lab.hv, host, "backup", "restore", vm.backup, "--replace", "--dir",
                                      site.new_directory(host, "/run/ds")) for host in (1, 2)}
    vmx = site.hv(3, "status", vm.uid)["vmx"]
    if vmx not in [outcome.result().json["vmx"] for outcome in outcomes.values() if outcome.result().ok]:
        raise Violation("M8", f"no restore has reported {vmx}")
    site.arrived(vm, vmx, 0)


@event
def move_without_daemon(site, vm):
    host = vm.host or site.host()
    site.lab.do(f"stop_hostd {host} KILL")
    where = site.new_directory(host, "/run/ds" if vm.host else LOCAL)
    site.arrived(vm, site.hv(host, "move", vm.name, where)["vmx"], host)
    site.lab.do(f"start_hostd {host}; settle_datastores")
    site.await_agreement()


@event
def move_is_killed(site, vm):
    host = vm.host or site.host()
    with ThreadPoolExecutor() as pool:
        pool.submit(site.lab.hv, host, "move", vm.name, site.new_directory(host, "/run/ds" if vm.host else LOCAL))
        time.sleep(site.rnd.uniform(0, 0.2))
        site.lab.do(f"stop_hostd {host} KILL")
    site.lab.do(f"start_hostd {host}; settle_datastores")
    site.lab.wait("M7", "a task stays", lambda: not site.lab.must(host, "task", "list", "--running")["tasks"])
    site.hv(host, "set", vm.name, "annotation=moved")
    site.arrived(vm, site.hv(host, "status", vm.name)["vmx"], host)
    site.await_agreement()


@event
def host_returns(site, vm):
    """Its local VM was restored meanwhile."""
    lab = site.lab
    if not vm.host:
        site.move(vm, LOCAL)
    dead, former = vm.host, vm.vmx
    site.hv(dead, "autostart", vm.name)
    lab.impaired = {dead}
    lab.do(f"power_off {dead}")
    for host in lab.healthy():
        lab.do(f"await shows {host} 'any(.hosts[]; .state == \"offline\") and .quorum' cluster status")
    site.restore(vm, site.host())
    lab.do(f"power_on {dead}; settle_datastores; await on {dead} test -e /run/lunette/autostart.done")
    lab.impaired = set()
    rows = lab.hv(dead, "list").json["machines"]
    if len([row for row in rows if row.get("uid") == vm.uid]) != 1:
        raise Violation("M8", f"two VMs have the ID of {vm.name}")
    if not lab.hv(dead, "start", former).refused or site.hv(dead, "status", former)["state"] != "off":
        raise Violation("M8", f"the former copy of {vm.name} runs")
    lab.hv(dead, "stop", "--hard", vm.name)
    site.hv(dead, "autostart", vm.name, "--disable")
    site.back_up(dead)
    site.restore(vm, vm.host or site.host())


def leave_and_rejoin(site, vm, *options):
    """The host takes its local VMs along, and the cluster deletes or moves the shared ones meanwhile."""
    lab, host = site.lab, vm.host or site.host()
    site.hv(host, "cluster", "leave", *options)
    lab.impaired = {host}
    if options:
        lab.wait("M2", "the host is not removed", lambda: lab.hv(site.host(), "cluster", "remove", f"host{host}").ok)
    for other in lab.healthy():
        lab.do(f"await shows {other} '.quorum and all(.hosts[]; .state == \"online\")' cluster status")
    for shared in [other for other in site.vms if not other.host]:
        shared.exists = site.rnd.random() < 0.5
        if shared.exists:
            site.move(shared, "/run/ds")
        else:
            site.hv(site.host(), "unregister", shared.name)
    lab.must(host, "cluster", "join", site.hv(site.host(), "cluster", "token")["token"], "--address", f"192.0.2.{host}")
    lab.do("settle_datastores")
    lab.impaired = set()
    site.check()
    for removed in [other for other in site.vms if not other.exists]:
        site.restore(removed, site.host())


@event
def forced_leave(site, vm):
    leave_and_rejoin(site, vm, "--force")


@event
def leave(site, vm):
    leave_and_rejoin(site, vm)


@event
def shared_disks(site, vm):
    sharing.shared_disks(site.lab, site.rnd)


@event
def datastore_names(site, vm):
    sharing.datastore_names(site.lab, site.rnd)


def run_seed(seed, names):
    lab, rnd = Lab(3, settings={"HOST_MEMORY_MB": "4096"}), random.Random(seed)
    try:
        site = Site(lab, rnd)
        for name in rnd.sample(names, len(names)):
            lab.note(f"event: {name}")
            EVENTS[name](site, rnd.choice(site.vms))
            site.check()
        site.back_up()
        print(f"seed {seed}: {len(names)} events", flush=True)
        return True
    except Violation as failure:
        lab.print_history(None)
        print(f"FAILED: {failure}\nto repeat: LUNETTE_SEED={seed} LUNETTE_SEEDS=1", flush=True)
        return False
    finally:
        lab.close()


def main():
    repeats, first = 3 if setting("SLOW", "") else 1, int(setting("SEED", 1))
    names = setting("TORTURE_KINDS", " ".join(EVENTS)).split() * repeats
    return all(run_seed(seed, names) for seed in range(first, first + int(setting("SEEDS", repeats))))


sys.exit(0 if main() else 1)
