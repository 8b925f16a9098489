# SPDX-License-Identifier: LGPL-2.1-or-later
"""The two hosts and their arrays.  Operations go to the host daemon's socket, as those of hv do."""
import json
import os
import select
import socket
import time
from pathlib import Path

from lab import COMMAND_LIMIT, Lab, Violation

DATASTORES = ("a", "b")  # the cluster keeps its own files on a third one
NFS = "nfs"  # in place of a LUN
LEASE_SECONDS = 4
RECOVERY_SECONDS = 45


class Failed(Violation):
    def __init__(self, operation, kind, text):
        super().__init__("failed", f"{operation}: {text} ({kind})")
        self.kind = kind


def connect(path):
    connection = socket.socket(socket.AF_UNIX)
    connection.settimeout(COMMAND_LIMIT)
    connection.connect(str(path))
    return connection


class Call:
    """An operation in progress."""

    def __init__(self, hosts, host, operation, arguments):
        self.operation = operation
        self.connection = connect(hosts.path(host, "/run/lunette/hostd"))
        self.stream = self.connection.makefile("rw")
        self.stream.readline()  # the greeting
        print(json.dumps({"execute": operation, "arguments": arguments}), file=self.stream, flush=True)

    def ends_within(self, seconds):
        return bool(select.select([self.connection], [], [], seconds)[0])

    def result(self):
        try:
            with self.connection, self.stream:
                line = self.stream.readline()
        except ConnectionError:
            line = ""
        except TimeoutError:
            raise Violation("M3", f"{self.operation} gave no answer in {COMMAND_LIMIT} s") from None
        if not line:
            raise Failed(self.operation, "GONE", "the host daemon has ended")
        reply = json.loads(line)
        if "error" in reply:
            raise Failed(self.operation, reply["error"]["class"], reply["error"]["desc"])
        return reply["return"]


class Hosts(Lab):
    has_vmfs = True

    def __init__(self, count=2):
        super().__init__(count, os.path.dirname(__file__))
        self.mounted = set()  # the hosts that have the datastores
        self.shares = {}  # the export of each datastore that is on NFS

    def create(self, luns):
        self.do(f"LAB_MOUNT+=,beat_ms=700,lease_ms={LEASE_SECONDS * 1000}; lab_cluster 2 >/dev/null")
        for name, lun in zip(DATASTORES, luns):
            self.create_datastore(name, lun)

    def create_datastore(self, name, lun):
        version, sector_size = lun
        self.do(f"create_lun {name} {version} {sector_size}")
        self.array(name, "set cache=0")

    def crash(self, host, seed):
        """The seed chooses the writes that survive in a local cache; 0: none."""
        self.do(f"power_off {host}")

    def location(self, datastore):
        """How the "dir" of an operation names it."""
        return datastore

    def mount(self, host):
        if host not in self.mounted:
            for name in DATASTORES:
                self.do(f"mount_lun {host} {name}")
            self.mounted.add(host)
            self.settle()

    def unmount(self, host):
        if host in self.mounted:
            for name in DATASTORES:
                self.insist(lambda: self.call(host, "datastore.remove", name=name, force=True))
            self.mounted.remove(host)
            self.settle()

    def check_datastores(self):
        for host in self.hosts:
            self.unmount(host)
        for name in DATASTORES:
            self.check_datastore(name)

    def check_datastore(self, name):
        self.do(f"check_lun {name}")

    def insist(self, action, kind=None):
        """Repeats an action that may fail for a while, with any error or with one kind."""
        deadline = time.monotonic() + RECOVERY_SECONDS
        while True:
            try:
                return action()
            except Failed as failure:
                if time.monotonic() > deadline or kind not in (None, failure.kind):
                    raise
                self.note(f"  {failure}")
            time.sleep(1)

    def note(self, text, subject=None):
        print(f"{time.monotonic() - self.begun:7.2f} {text}", flush=True)

    def path(self, host, path):
        return Path(f"/proc/{self.init[host]}/root{path}")

    def call(self, host, operation, /, **arguments):
        return Call(self, host, operation, arguments).result()

    def output(self, host, *argv):
        outcome = self.run(host, *argv)
        if not outcome.ok:
            raise Failed(" ".join(argv), outcome.status, outcome.error)
        return outcome.output

    def array(self, datastore, request):
        with connect(self.path(0, f"/run/{datastore}.control")) as connection:
            connection.sendall(request.encode() + b"\n")
            verdict, result = connection.makefile().readline().split(" ", 1)
        if verdict != "ok":
            raise ValueError(f"{request}: {result}")

    def daemon_of(self, host, datastore):
        """The directory of a vmfs-fuse daemon in the host's own /proc."""
        pid = self.output(host, "pgrep", "--newest", "--full", f"vmfs-fuse .*/run/{datastore}( |$)")
        return self.path(host, f"/proc/{int(pid)}")

    def settle(self):
        """Waits until all hosts have their datastores, see each other, and have recovered their tasks."""
        for host in self.hosts:
            self.wait("M7", f"host{host} does not recover", lambda: self._is_settled(host))

    def _is_settled(self, host):
        try:
            datastores = self.call(host, "datastore.list")["datastores"]
            tasks = self.call(host, "task.list", running=True)["tasks"]
            return all(entry["state"] == "online" for entry in datastores) and not tasks and self._sees_cluster(host)
        except Failed:
            return False

    def _sees_cluster(self, host):
        cluster = self.call(host, "cluster.status")
        reported = {peer["name"]: len(peer.get("datastores", ())) for peer in cluster["hosts"]}
        expected = {f"host{n}": 1 + len(DATASTORES) * (n in self.mounted) for n in self.hosts}
        return cluster["quorum"] and reported == expected

    def print_logs(self):
        for host in self.powered():
            command = f"tail -v -n 40 {self.dir}/host{host}.log $(find /run/lunette -name '*.log')"
            print(self.run(host, "sh", "-c", command).output)
