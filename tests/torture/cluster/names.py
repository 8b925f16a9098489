# SPDX-License-Identifier: LGPL-2.1-or-later
"""Renames VMs and hosts, reuses their names, and chooses names that look like patterns or IDs.

After each event, every host must show what this test has recorded: a command has touched only what it named.
"""
import itertools
import random
import sys
import uuid
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass

from lab import Lab, Violation, setting

VM_NAMES = ["*", "*old*", "web?", "[a-z]*", "web1", "host1", "2", "web@host2"]
HOST_NAMES = ["host-1", "host-3", "2", "3", "web", "192.0.2.2"]
EVENTS = {}
RENAMES_MAX = 100
serial = itertools.count(1)


@dataclass
class VM:
    name: str
    uid: str
    vmx: str
    host: int = 0  # of a local VM, or where it runs
    running: bool = False
    note: str = ""
    jobs: tuple = ("all",)
    home: int = 0
    in_rule: bool = False
    granted: bool = False


def address_of(host):
    """The number of a host in the lab."""
    return int(host["address"].split(".")[-1])


class Site:
    def __init__(self, lab, rnd):
        self.lab, self.rnd = lab, rnd
        self.host_names = {n: f"host{n}" for n in lab.hosts}
        self.used_names, self.used_host_names, self.removed = [], [], []
        self.vms = [self.create(name, host) for name, host in
                    (("web", 0), ("scratch", 0), ("gold-db", 0), ("own", 2), ("runner", 0))]
        web, scratch, _, own, runner = self.vms
        self.hv(1, "backup", "job", "remove", "offsite")
        self.hv(1, "backup", "job", "add", "all", f"{lab.dir}/jobs", "--all", "--exclude", "scratch", "--schedule",
                "manual")
        self.hv(2, "backup", "job", "add", "some", f"{lab.dir}/jobs", "--vms", "web,own", "--schedule", "manual")
        self.hv(3, "drs", "rule", "add", "licence", "avoid", "web", "runner", "--hosts", "host3")
        self.hv(1, "user", "add", "olga", "--vms", "web,own", "--password-file", f"{lab.dir}/password")
        self.hv(2, "cluster", "home", "host2", "scratch")
        self.hv(1, "start", "runner", "--host", "host1")
        web.jobs = own.jobs = ("all", "some")
        scratch.jobs, scratch.home = (), 2
        web.in_rule = runner.in_rule = web.granted = own.granted = True
        runner.running, runner.host = True, 1

    def host(self):
        return self.rnd.choice(self.lab.hosts)

    def hv(self, host, *args):
        self.lab.note(f"host{host}: hv {' '.join(args)}")
        return self.lab.must(host, *args)

    def refuse(self, host, *args):
        self.lab.note(f"host{host}: hv {' '.join(args)} (to be refused)")
        if self.lab.hv(host, *args).ok:
            raise Violation("M8", f"host{host}: hv {' '.join(args)} has succeeded")

    def create(self, name, host):
        directory = f"/run/{'local' if host else 'ds'}/{next(serial)}"
        self.lab.run(host or 1, "mkdir", directory)
        vmx = self.hv(host or 1, "create", "vm", "-d", directory, "-m", "16", "-i", f"{self.lab.dir}/guest.img",
                      "--disk-bus", "ide")["vmx"]
        return VM(name, self.hv(host or 1, "register", vmx, "--name", name)["uid"], vmx, host)

    def given(self, vm):
        return self.rnd.choice([vm.name, vm.uid])

    def given_host(self, number):
        rows = self.lab.must(1, "cluster", "status")["hosts"]
        row = next(row for row in rows if address_of(row) == number)
        return self.rnd.choice([row["name"], row["uid"]])

    def new_name(self):
        taken = [vm.name for vm in self.vms]
        return self.rnd.choice([name for name in VM_NAMES + self.used_names + [str(uuid.uuid4())] if name not in taken])

    def rename(self, vm, name):
        self.hv(self.host(), "rename", self.given(vm), name)
        self.used_names.append(vm.name)
        vm.name = name

    def rename_host(self, number, name):
        self.hv(self.host(), "host", "rename", self.given_host(number), name)
        self.used_host_names.append(self.host_names[number])
        self.host_names[number] = name

    def replace(self, old, new):
        """A job goes on with the name of a VM that it has lost.  Nothing else passes to the successor."""
        new.jobs = old.jobs
        self.vms[self.vms.index(old)] = new
        self.removed.append(old)

    def runner(self):
        return next(vm for vm in self.vms if vm.running)

    def vacate_second_host(self):
        if self.runner().host == 2:
            migrate(self)

    def expected_row(self, vm, host):
        """A host does not name itself in its list."""
        row = {"name": vm.name, "registered": vm.name, "annotation": vm.note or None,
               "state": "on" if vm.running else "off", "home": self.host_names.get(vm.home)}
        return row | ({"host": self.host_names[vm.host]} if vm.host not in (0, host) else {})

    def check_host(self, host):
        def compare(what, found, expected):
            if found != expected:
                raise Violation("M8", f"on host{host}, {what} should be {expected}, not {found}")

        def names(wanted):
            return sorted(vm.name for vm in self.vms if wanted(vm))

        compare("the jobs", {row.get("uid"): tuple(sorted(row["jobs"])) for row in
                             self.lab.must(host, "backup", "status")["vms"]}, {vm.uid: vm.jobs for vm in self.vms})
        rows = {row["uid"]: row for row in self.lab.must(host, "list")["machines"]}
        compare("the IDs", sorted(rows), sorted(vm.uid for vm in self.vms))
        for vm in self.vms:
            expected = self.expected_row(vm, host)
            compare(vm.uid, {key: rows[vm.uid].get(key) or None for key in expected}, expected)
        compare("the hosts", {address_of(row): (row["name"], row["state"]) for row in
                              self.lab.must(host, "cluster", "status")["hosts"]},
                {number: (name, "online") for number, name in self.host_names.items()})
        rule = self.lab.must(host, "drs", "rule", "list")["rules"][0]
        compare("the rule", (sorted(rule["vms"]), rule["hosts"]), (names(lambda vm: vm.in_rule), [self.host_names[3]]))
        compare("the operator's VMs", sorted(self.lab.must(host, "user", "list")["users"][0]["vms"]),
                names(lambda vm: vm.granted))

    def check(self):
        with ThreadPoolExecutor() as pool:
            list(pool.map(self.check_host, self.lab.hosts))
        for vm in self.vms:
            if not self.lab.run(vm.host or 1, "test", "-e", vm.vmx).ok:
                raise Violation("M8", f"the files of {vm.name} are gone")


def event(function):
    EVENTS[function.__name__] = function
    return function


@event
def rename_all(site):
    for vm in site.vms:
        site.rename(vm, site.new_name())


@event
def excluded_vm_becomes_a_pattern(site):
    if all(vm.name != "*" for vm in site.vms):
        site.rename(next(vm for vm in site.vms if not vm.jobs), "*")


@event
def exchange_names(site):
    first, second = site.rnd.sample(site.vms, 2)
    names = second.name, first.name
    site.rename(first, f"passing{next(serial)}")
    site.rename(second, names[1])
    site.rename(first, names[0])


@event
def change_each(site):
    for vm in site.vms:
        vm.note = f"note {next(serial)}"
        site.hv(site.host(), "set", site.given(vm), f"annotation={vm.note}")


@event
def delete_and_create(site):
    """The exclusion of a name ends with the next rename, so the excluded VM stays."""
    old = site.rnd.choice([vm for vm in site.vms if vm.jobs and not vm.running])
    site.hv(site.host(), "delete", "-y", site.given(old))
    site.replace(old, site.create(old.name, old.host))
    site.refuse(site.host(), "delete", "-y", old.uid)


@event
def names_that_are_ids(site):
    vm, other = site.rnd.sample(site.vms, 2)
    for taken in [other] + site.removed[-1:]:
        site.refuse(site.host(), "rename", vm.uid, taken.uid)


@event
def replace_unnoticed(site):
    """The datastore of the cluster hangs on a host, so the others do not learn that it has renamed its own VM."""
    lab = site.lab
    site.vacate_second_host()  # it can be fenced
    old = site.create(f"old{next(serial)}", 2)
    daemon = next(row["pid"] for row in site.hv(2, "datastore", "list")["datastores"] if row["name"] == "ds")
    lab.run(2, "kill", "-STOP", str(daemon))
    lab.do("await shows 2 '.hosts[] | select(.local).datastores | index(\"/run/ds\") | not' cluster status")
    site.hv(2, "rename", old.name, f"{old.name}-kept")
    site.vms.append(site.create(old.name, 2))
    site.hv(1, "delete", "-y", old.uid)
    lab.run(2, "kill", "-CONT", str(daemon))
    if lab.run(2, "test", "-e", old.vmx).ok:
        raise Violation("M8", f"the deletion of {old.uid} has taken another VM")
    lab.do("settle_datastores")
    lab.wait("M8", "the hosts do not agree", lambda: all(
        site.vms[-1].uid in [row["uid"] for row in lab.must(host, "backup", "status")["vms"]] for host in (1, 3)))


@event
def rename_hosts(site):
    """The console gets only the VMs that have changed, which must include those whose host has another name."""
    runner = site.runner()
    cursor = site.lab.api(runner.host, "watch").json["cursor"]
    for number in site.lab.hosts:
        names = HOST_NAMES + site.used_host_names + [str(uuid.uuid4())]
        site.rename_host(number, site.rnd.choice([name for name in names if name not in site.host_names.values()]))
    site.refuse(site.host(), "host", "rename", site.given_host(1), site.given_host(2))
    rows = site.lab.api(runner.host, "watch", since=cursor).json["vms"]
    if [row["host"] for row in rows if row["uid"] == runner.uid] != [site.host_names[runner.host]]:
        raise Violation("M8", f"the console is not told the new name of the host of {runner.name}: {rows}")


@event
def hosts_exchange_names_unnoticed(site):
    """The daemon of the third host is stopped meanwhile.  Its copies of the others' tasks must follow their hosts."""
    absent, first, second = site.rnd.sample(site.lab.hosts, 3)
    names = site.host_names[second], site.host_names[first]
    task = f"folder{next(serial)}"
    site.hv(first, "folder", "add", task)
    site.hv(absent, "task", "list")
    site.lab.do(f"stop_hostd {absent}")
    site.lab.do(f"await shows {first} '.quorum and any(.hosts[]; .state != \"online\")' cluster status")
    for old, name in ((names[1], "passing"), (names[0], names[1]), ("passing", names[0])):
        site.hv(first, "host", "rename", old, name)
    site.host_names[first], site.host_names[second] = names
    site.lab.do(f"start_hostd {absent}; settle_datastores")
    hosts = [row["host"] for row in site.hv(absent, "task", "list")["tasks"] if row.get("target") == task]
    if hosts != [site.host_names[first]]:
        raise Violation("M8", f"the task of {site.host_names[first]} is shown for {hosts}")


@event
def rename_a_host_twice_at_once(site):
    number, names = site.host(), [f"twin{next(serial)}" for _ in range(2)]
    with ThreadPoolExecutor() as pool:
        outcomes = list(pool.map(lambda n: site.lab.hv(n + 1, "host", "rename", site.host_names[number], names[n]),
                                 range(2)))
    if [outcome.ok for outcome in outcomes].count(True) != 1:
        raise Violation("M2", f"exactly one rename should succeed: {outcomes}")
    site.host_names[number] = names[outcomes[1].ok]


@event
def migrate(site):
    vm = site.runner()
    site.refuse(site.host(), "migrate", site.given(vm), site.given_host(3))
    vm.host = 3 - vm.host
    site.hv(site.host(), "migrate", site.given(vm), site.given_host(vm.host))
    tasks = [row for row in site.hv(site.host(), "task", "list")["tasks"] if row["operation"] == "migrate"]
    if {row.get("uid") for row in tasks} != {vm.uid}:
        raise Violation("M8", f"the migrations should be those of {vm.uid}: {tasks}")


@event
def rejoin_under_another_name(site):
    """A rule keeps its host in the cluster.  A VM's home is the same computer under any name."""
    site.refuse(3, "cluster", "leave")
    site.vacate_second_host()
    keys = key_changes(site)
    site.hv(2, "cluster", "leave")
    site.lab.do("await shows 1 '.quorum and (.hosts | length) == 2' cluster status")
    name = f"back{next(serial)}"
    site.hv(2, "cluster", "join", site.hv(1, "cluster", "token")["token"], "--address", "192.0.2.2",
            "--host-name", name)
    site.host_names[2] = name
    site.lab.do("settle_datastores")
    rename_during_change_of_key(site, keys)


def key_changes(site):
    return {row["id"] for row in site.lab.must(1, "events")["events"] if row["type"] == "cluster.key"}


def rename_during_change_of_key(site, keys):
    """Corosync gets a new key some seconds after a host has left.  No rename may disconnect a host meanwhile."""
    for _ in range(RENAMES_MAX):
        has_changed = key_changes(site) - keys
        for number in site.lab.hosts:
            site.hv(1, "host", "rename", site.host_names[number], name := f"keyed{next(serial)}")
            site.host_names[number] = name
        if has_changed:
            return
    raise Violation("P1", "the host that has left still knows Corosync's key")


def run_seed(seed, names):
    lab, rnd = Lab(3, settings={"HOST_MEMORY_MB": "4096"}), random.Random(seed)
    try:
        site = Site(lab, rnd)
        for name in rnd.sample(names, len(names)):
            lab.note(f"event: {name}")
            EVENTS[name](site)
            site.check()
        backups = site.hv(site.host(), "backup", "run", "all")["backups"]
        if sorted(row["uid"] for row in backups) != sorted(vm.uid for vm in site.vms if vm.jobs):
            raise Violation("B1", f"the job has backed up other VMs than it selects: {backups}")
        print(f"seed {seed}: {len(names)} events", flush=True)
        return True
    except Violation as failure:
        if setting("TORTURE_DUMP", ""):
            lab.do(f"save_logs {setting('TORTURE_DUMP', '')}")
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
