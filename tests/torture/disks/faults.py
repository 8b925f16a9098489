# SPDX-License-Identifier: LGPL-2.1-or-later
"""The faults.  prepare() precedes an operation, strike() comes while it runs, and heal() follows."""
import errno
import os
import signal
import time

from hosts import LEASE_SECONDS
from lab import COMMAND_LIMIT


class Fault:
    precedes_operation = False

    def __init__(self, world, hosts, datastores):
        """hosts and datastores are those that the operation uses."""
        self.world = world
        self.lab = world.lab
        self.host = world.rnd.choice(hosts)
        self.datastore = world.rnd.choice(datastores)
        self.datastores = datastores

    def prepare(self):
        pass

    def strike(self):
        pass

    def heal(self, call):
        raise NotImplementedError


class DaemonKilled(Fault):
    def prepare(self):
        self.process = self.lab.daemon_of(self.host, self.datastore)

    def strike(self):
        descriptor = os.open(self.process, os.O_RDONLY)
        signal.pidfd_send_signal(descriptor, signal.SIGKILL)
        os.close(descriptor)

    def heal(self, call):
        """The host daemon mounts the datastore again."""
        self.lab.wait("M7", f"{self.datastore} is not mounted again", self._is_mounted)

    def _is_mounted(self):
        return not self.process.exists() and os.path.ismount(self.lab.path(self.host, f"/run/{self.datastore}"))


class HostCrashed(Fault):
    """All processes of the host end, and its /run and the caches of its local storage are lost."""

    def strike(self):
        self.lab.crash(self.host, self.world.rnd.choice([0, self.world.rnd.getrandbits(32)]))

    def heal(self, call):
        self.lab.do(f"power_on {self.host}")


class CrashedAfter(HostCrashed):
    """The host crashes as soon as the operation has answered.  The guest only reads, so it flushes nothing."""
    precedes_operation = True

    def prepare(self):
        self.world.guest.workload.read_only()

    def strike(self):
        pass

    def heal(self, call):
        if call:
            call.ends_within(COMMAND_LIMIT)
        self.lab.crash(self.host, 0)
        super().heal(call)


class ArrayStalled(Fault):
    """Either only the writes wait, or all commands do, for so long that the leases lapse."""

    def strike(self):
        self.seconds, commands = self.world.rnd.choice([(1.5, "write"), (LEASE_SECONDS, "")])
        self.lab.array(self.datastore, f"stall seconds={self.seconds} ops={commands}")

    def heal(self, call):
        time.sleep(self.seconds)


class ServerStalled(Fault):
    """For a moment, or for so long that the leases lapse."""
    failure, recovery = "nfs_stall", "nfs_resume"

    def strike(self):
        self.lab.do(self.failure)

    def heal(self, call):
        time.sleep(self.world.rnd.choice([1.5, LEASE_SECONDS]))
        self.lab.do(self.recovery)


class ServerCrashed(ServerStalled):
    failure, recovery = "nfs_kill", "nfs_start"


class DatastoreFull(Fault):
    """A few MiB may stay free, so that the space ends in the middle of the operation."""
    precedes_operation = True

    def prepare(self):
        for datastore in self.datastores:
            spare_mib = self.world.rnd.choice([0, 0, 1, 4])
            if datastore in self.lab.shares:
                self._fill_share(self.lab.shares[datastore], spare_mib)
                continue
            with open(self._filler(datastore), "wb") as filler:
                size = self._fill(filler.fileno())
                filler.truncate(size - (spare_mib << 20))

    def _fill_share(self, export, spare_mib):
        spare = f"/srv/{export}/spare"
        self.lab.do(f"nfs_shell 'fallocate -l {(spare_mib << 20) + 1} {spare}'; nfs_fill {export}")
        self.lab.do(f"nfs_shell 'rm {spare}'")

    def _filler(self, datastore):
        return self.lab.path(self.host, f"/run/{datastore}/filler")

    def _fill(self, descriptor):
        size = 0
        for mib in 1024, 128, 16, 1:
            try:
                while True:
                    os.posix_fallocate(descriptor, size, mib << 20)
                    size += mib << 20
            except OSError as error:
                if error.errno != errno.ENOSPC:
                    raise
        return size

    def heal(self, call):
        time.sleep(0.5)
        call.ends_within(4)
        for datastore in self.datastores:
            if datastore in self.lab.shares:
                self.lab.do("nfs_unfill")
            else:
                self._filler(datastore).unlink()


FAULTS = {"daemon_killed": DaemonKilled, "host_crashed": HostCrashed, "array_stalled": ArrayStalled,
          "datastore_full": DatastoreFull}
POWER_CUTS = {"host_crashed": HostCrashed, "crashed_after": CrashedAfter}
NFS_FAULTS = {"daemon_killed": DaemonKilled, "host_crashed": HostCrashed, "server_stalled": ServerStalled,
              "server_crashed": ServerCrashed, "datastore_full": DatastoreFull}
ALL_FAULTS = FAULTS | POWER_CUTS | NFS_FAULTS
