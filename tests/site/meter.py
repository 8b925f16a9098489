# SPDX-License-Identifier: LGPL-2.1-or-later
"""A site, and what its hosts send to its arrays."""
import contextlib
import json
import os
import socket
import sys
import time
from dataclasses import dataclass, field

HERE = os.path.dirname(os.path.abspath(__file__))
sys.path.append(f"{HERE}/../torture/cluster")
from lab import Lab, Violation  # noqa: E402

IDLE_COMMANDS, IDLE_BYTES = 10, 256 << 10  # a second, for each host and datastore


@dataclass
class Cost:
    seconds: float = 0
    commands: dict = field(default_factory=dict)  # by host and datastore
    bytes: dict = field(default_factory=dict)
    threads: dict = field(default_factory=dict)  # threads and processes that were created, by host


class Site(Lab):
    def __init__(self, hosts=4, datastores=8, **sizes):
        """sizes: the variables of site-lib.sh, such as vms=50.  The defaults give the reference site."""
        self.datastores = ["ds"] + [f"ds{n}" for n in range(2, datastores + 1)]
        sizes["datastores"] = datastores
        super().__init__(hosts, HERE, {f"SITE_{name.upper()}": str(value) for name, value in sizes.items()})

    def array(self, datastore, request):
        with socket.socket(socket.AF_UNIX) as control:
            control.connect(f"/proc/{self.init[0]}/root/run/{datastore}.array")
            control.sendall(request.encode() + b"\n")
            return json.loads(control.makefile().readline().removeprefix("ok "))

    def output(self, host, *argv, **options):
        outcome = self.run(host, *argv, **options)
        if not outcome.ok:
            raise Violation("lab", f"host{host}: {' '.join(argv)}: {outcome.error}")
        return outcome.output

    def totals(self):
        now = Cost(threads={host: int(self.output(host, "sh", "-c", "echo $$")) for host in self.powered()})
        now.seconds = time.monotonic()
        for datastore in self.datastores:
            traffic = self.array(datastore, "state")["traffic"]
            for host in self.hosts:
                now.commands[host, datastore] = traffic[f"host{host}"]["commands"]
                now.bytes[host, datastore] = traffic[f"host{host}"]["bytes"]
        return now

    @contextlib.contextmanager
    def measure(self):
        cost, before = Cost(), self.totals()
        yield cost
        after = self.totals()
        with open("/proc/sys/kernel/pid_max") as pid_max:
            pids = int(pid_max.read())
        cost.seconds = after.seconds - before.seconds
        cost.commands = {key: value - before.commands[key] for key, value in after.commands.items()}
        cost.bytes = {key: value - before.bytes[key] for key, value in after.bytes.items()}
        cost.threads = {key: (value - before.threads[key]) % pids for key, value in after.threads.items()}

    def idle(self, seconds):
        with self.measure() as cost:
            time.sleep(seconds)
        return cost

    def calm_down(self):
        """Waits until the hosts have read what has changed, which they start within five seconds."""
        def is_calm():
            cost = self.idle(6)
            return (max(cost.commands.values()) < 2 * IDLE_COMMANDS * cost.seconds and
                    max(cost.bytes.values()) < 2 * IDLE_BYTES * cost.seconds)
        self.wait("S1", "the site does not become idle", is_calm)

    def create_vm(self, name, disks):
        """On "ds".  Its guest halts."""
        self.must(1, "create", name, "-d", "ds", "--memory", "16", "--system-image", f"{self.dir}/luns/halt.img",
                  "--register")
        for n in range(1, disks):
            self.output(1, "vdisk", "create", "--format", "thin", f"/run/ds/{name}/data{n}.vmdk", "1G")
        settings = {}
        for n in range(1, disks):
            adapter, unit = f"scsi{n // 15}", n % 15 + (n % 15 >= 7)
            settings |= {f"{adapter}.present": "TRUE", f"{adapter}.virtualDev": "pvscsi",
                         f"{adapter}:{unit}.present": "TRUE", f"{adapter}:{unit}.fileName": f"data{n}.vmdk"}
        if settings:
            self.must(1, "set", name, *(f"{key}={value}" for key, value in settings.items()))

    def count_starts(self, vm):
        count = 0
        for host in self.hosts:
            with open(f"{self.dir}/host{host}.log") as log:
                count += sum("vm.on" in line and f"/{vm}.vmx" in line for line in log)
        return count

    def crash(self, host, vm, together_with=":"):
        """Kills the VM's QEMU after a command of the lab, and returns the seconds until it runs again."""
        pid, starts = self.must(host, "status", vm)["pid"], self.count_starts(vm)
        self.do(together_with)
        begun = time.monotonic()
        self.output(host, "kill", "-KILL", str(pid))
        self.wait("S3", f"{vm} is not restarted", lambda: self.count_starts(vm) > starts, pause=0.05)
        return time.monotonic() - begun
