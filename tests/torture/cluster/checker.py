# SPDX-License-Identifier: LGPL-2.1-or-later
"""The invariants M1 to M7, H1 and H2 of doc/design.md, checked through the guests' output and hv."""
import glob
import os
import re
import threading
import time

from lab import ON_SITE, Violation

QUERY_DEADLINE = 45
HOST_MEMORY = (2880 if ON_SITE else 1536) << 20
LAN = os.path.abspath(os.path.join(os.path.dirname(__file__), "../../lib/lan.py"))
FAULT_ALARMS = {"host-down", "datastore-lost", "network-down", "network-conflict", "resource-missing"}
APART = ("a", "b")


class VM:
    """What the commands that succeeded have promised.  None stands for a fact that a failed command left open."""

    def __init__(self, letter, datastore, protected):
        self.letter, self.name, self.datastore, self.protected = letter, f"vm-{letter}", datastore, protected
        self.wanted = False
        self.mac = f"00:50:56:00:00:{ord(letter):02x}"
        self.settings, self.snapshots, self.tokens, self.backup = {}, {}, {}, None
        self.least = {"cpus": 1, "memory_bytes": 0, "disk_bytes": 1 << 20}
        self.busy = threading.Lock()
        self.steps = {}
        self.last_step_at = 0

    def find(self, machines):
        return next((m for m in machines
                     if m["vmx"].endswith(f"/vm-{self.letter}.vmx") and "/restored" not in m["vmx"]), None)


class Checker:
    def __init__(self, lab, vms):
        self.lab, self.vms = lab, {vm.letter: vm for vm in vms}
        self.logs, self.networks, self.addresses, self.spare_datastore = {}, {}, {}, False
        self.mutex, self.changing_hosts = threading.Lock(), threading.Lock()
        self.first_site_states = self.site_states()

    def read_guests(self):
        """M1 and M5.  A step is printed after its flush, so no other boot or copy may print it again."""
        with self.mutex:
            for host, init in list(self.lab.init.items()):
                for path in glob.glob(f"/proc/{init}/root/run/lunette/vm/*/serial.log*"):
                    for line in self.new_lines(init, path):
                        self.check_step(host, line)

    def new_lines(self, init, path):
        try:
            log = open(path, "rb")
        except OSError:
            return []
        key = (init, os.fstat(log.fileno()).st_ino)
        with log:
            log.seek(self.logs.get(key, 0))
            data = log.read()
        self.logs[key] = self.logs.get(key, 0) + data.rfind(b"\n") + 1
        return re.findall(r"^([a-z]) ([0-9A-F]{4}) ([0-9A-F]{4})\n", data.decode("latin-1"), re.M)

    def check_step(self, host, line):
        vm, boot, step = self.vms[line[0]], int(line[1], 16), int(line[2], 16)
        if boot == 0xffff:
            raise Violation("M1", f"the guest read wrong data, or got an I/O error, at step {step}", vm.letter)
        if step in vm.steps:
            raise Violation("M1", f"step {step} was written by boot {boot} on host{host}, and before by "
                            f"boot {vm.steps[step][0]} on host{vm.steps[step][1]}", vm.letter)
        if vm.wanted is False:
            raise Violation("M5", f"the VM runs on host{host} after it was stopped", vm.letter)
        if vm.steps.get(step - 1) != (boot, host):
            self.lab.note(f"guest: boot {boot}, step {step} on host{host}", vm.letter)
        vm.steps[step], vm.last_step_at = (boot, host), time.monotonic()

    def check_reachable(self):
        """H1: a client on the switch reaches each guest that takes steps, also at a second address in a VLAN."""
        def is_done():
            running = [vm for vm in self.vms.values() if time.monotonic() - vm.last_step_at < 3]
            addresses = [address for vm in running for address in (vm.mac, f"06{vm.mac[2:]}@30")]
            if not addresses:
                return True
            outcome = self.lab.run(0, "python3", LAN, "guests", *addresses, "--seconds", "3")
            self.lab.note(f"client: {outcome.error or f'reaches {len(running)} guests'}")
            return outcome.ok
        self.lab.wait("H1", "a guest runs, but the client does not reach it", is_done)

    def query(self, rnd):
        """M3 and M6."""
        host = rnd.choice(self.lab.healthy() or self.lab.powered())
        name = rnd.choice(list(self.vms.values())).name or "unknown"
        args = rnd.choice([("list",), ("status", name), ("ha", "status"),
                           ("cluster", "status"), ("datastore", "list"), ("task", "list"), ("metrics",),
                           ("alarm", "list"), ("history", name), ("backup", "status")])
        for args in args, ("top",):
            try:
                outcome = self.lab.hv(host, *args, limit=QUERY_DEADLINE)
            except Violation:
                if host in self.lab.impaired:
                    return
                raise
        running = [m for m in outcome.json["machines"] if m["state"] == "on"] if outcome.ok else []
        if sum(m["memory_bytes"] + (64 << 20) for m in running) > HOST_MEMORY * 31 // 32 - (256 << 20):
            raise Violation("M6", f"host{host} runs more VMs than fit: {[m['vmx'] for m in running]}")
        if all(self.vms[letter].find(running) for letter in APART):
            raise Violation("M6", f"host{host} runs both VMs of a hard anti-affinity rule", APART[0])

    def check_promises(self, vm):
        """M2 and M7, once the faults have stopped."""
        lab = self.lab
        listed = vm.find(lab.must(1, "list")["machines"])
        if not listed or vm.name not in (None, listed["registered"]):
            raise Violation("M2", f"it should be registered as {vm.name}: {listed}", vm.letter)
        if vm.datastore and not listed["vmx"].startswith(f"/run/{vm.datastore}/"):
            raise Violation("M2", f"it should be on {vm.datastore}: {listed['vmx']}", vm.letter)
        if bool(listed.get("ha")) != vm.protected:
            raise Violation("M2", "its protection has changed", vm.letter)
        self.check_sizes(vm, listed)
        config = lab.run(1, "cat", listed["vmx"]).output
        snapshots = [s["name"] for s in lab.must(1, "snapshot", "list", listed["vmx"])["snapshots"]]
        tokens = [token["name"] for token in lab.must(1, "token", "list")["tokens"]]
        if vm.backup and not lab.hv(1, "backup", "verify", vm.backup).ok:
            raise Violation("M2", f"the backup {vm.backup} should be intact", vm.letter)
        for promised, present in (vm.settings, lambda key: f"{key} = " in config), \
                                 (vm.tokens, lambda name: name in tokens), \
                                 (vm.snapshots, lambda name: name in snapshots):
            for name, expected in promised.items():
                if expected not in (None, present(name)):
                    raise Violation("M2", f"{name} should be {'present' if expected else 'absent'}", vm.letter)
        if set(snapshots) - set(vm.snapshots):
            raise Violation("M7", f"temporary snapshots are left: {snapshots}", vm.letter)
        self.check_protection(vm, listed)

    def check_sizes(self, vm, listed):
        status = self.lab.must(1, "status", listed["vmx"])
        sizes = [dict(status, disk_bytes=next(d["bytes"] for d in status["drives"] if d["node"] == "ide0:0"))]
        if hardware := status.get("options", {}).get("hardware"):
            memory = hardware["base_mb"] + sum(hardware["dimm_mb"])
            sizes.append(dict(sizes[0], cpus=hardware["cpus"], memory_bytes=memory << 20))
        for name, least in vm.least.items():
            if any(found[name] < least for found in sizes):
                raise Violation("M2", f"{name} should be at least {least}: {status}", vm.letter)

    def check_protection(self, vm, listed):
        if not vm.protected or not vm.wanted or time.monotonic() - vm.last_step_at < 10:
            return
        problem = vm.find(self.lab.must(1, "ha", "status")["vms"]).get("problem", "")
        if "restart limit" not in problem and "waiting for a host" not in problem:
            raise Violation("M5", f"the VM does not run; it is {listed['state']}, and HA says: {problem}", vm.letter)

    def check_settings(self):
        """M2: all hosts have the cluster's settings."""
        lab = self.lab
        views = [lab.must(host, "cluster", "status") for host in lab.hosts]
        directories = {view["directory"] for view in views}
        if len(directories) > 1:
            raise Violation("M2", f"the hosts keep the cluster's state in {directories}")
        for (host, kind), expected in self.addresses.items():
            seen = {view["hosts"][host - 1].get(f"{kind}_address", "none") for view in views}
            if len(seen) > 1 or expected not in (None, *seen):
                raise Violation("M2", f"the {kind} address of host{host} should be {expected}: {seen}")
        shared = "spare" in views[0]["datastores"]
        for host in lab.hosts:
            present = any(found["name"] == "spare" for found in lab.must(host, "datastore", "list")["datastores"])
            if self.spare_datastore not in (None, present) or shared and not present:
                raise Violation("M2", f"host{host} should {'not ' * present}have the spare datastore")
        for host in lab.hosts:
            present = [network["name"] for network in lab.must(host, "network", "list")["networks"]]
            for name, expected in self.networks.items():
                if expected not in (None, name in present):
                    raise Violation("M2", f"network {name} should be {'on' if expected else 'off'} host{host}")

    def site_states(self):
        return {m["name"]: m["state"] for m in self.lab.must(1, "list")["machines"] if "/site-" in m["vmx"]}

    def check_site(self):
        """M5, for the VMs of the reference site, which no operation names."""
        changed = self.site_states().items() ^ self.first_site_states.items()
        if changed:
            raise Violation("M5", f"VMs of the site have changed their state: {sorted(changed)}")
        false_alarms = [alarm for alarm in self.lab.must(1, "alarm", "list")["alarms"]
                        if alarm["type"] == "ha-failed" and self.first_site_states.get(alarm["subject"]) == "off"]
        if false_alarms:
            raise Violation("M7", f"{len(false_alarms)} VMs that are off have an alarm of HA: {false_alarms[0]}")

    def check_leftovers(self):
        """M7."""
        lab = self.lab
        for host in lab.hosts:
            tasks = [t for t in lab.must(host, "task", "list")["tasks"] if t["state"] == "running"]
            machines = lab.must(host, "top")["machines"]
            processes = lab.run(host, "ps", "-e", "-o", "stat=,comm=").output
            counts = [len(re.findall(rf"^[^Z]\S* +{name}", processes, re.M)) for name in ("qemu", "lunette-superv")]
            if tasks or counts != [len(machines)] * 2 or any(m["state"] != "on" for m in machines):
                raise Violation("M7", f"host{host} has the tasks {tasks}, {counts} QEMUs and supervisors, and the VMs "
                                f"{[(m['vmx'], m['state'], m.get('reason')) for m in machines]}")
        alarms = [lab.must(host, "alarm", "list")["alarms"] for host in lab.hosts]
        if any(own != alarms[0] for own in alarms) or FAULT_ALARMS & {a["type"] for a in alarms[0]}:
            raise Violation("M7", f"alarms differ between the hosts, or have outlived their cause: {alarms}")
        for host in lab.must(1, "cluster", "status")["hosts"]:
            if host.get("reservations") or host["entering_maintenance"]:
                raise Violation("M7", f"{host['name']} still has a reservation or an evacuation: {host}")
