# SPDX-License-Identifier: LGPL-2.1-or-later
"""A single host whose storage loses its write cache when the host crashes.  See volatile_disk.c."""
from hosts import DATASTORES, LEASE_SECONDS, Hosts
from nas import NasHosts

# Only an image file has FUA.  For a loop device, Linux replaces it with a flush.
KINDS = ("image", "device", "directory")


class LocalHost(Hosts):
    """The datastores are in image files, or on block devices."""

    def __init__(self, kind):
        super().__init__(count=1)
        self.kind = kind

    def create(self, luns):
        self.do(f"LAB_MOUNT=rw,beat_ms=700,lease_ms={LEASE_SECONDS * 1000}")
        for name, (version, sector_size) in zip(DATASTORES, luns):
            self.do(f"create_{self.kind} {name} {version} {sector_size}")
        self.do("power_on 1")

    def crash(self, host, seed):
        self.do(f"power_off {host}; drop_caches {seed}")

    def array(self, datastore, request):
        """There is no array to slow down."""

    def _sees_cluster(self, host):
        return True


class DirectoryHost(LocalHost):
    """Directories on ext4 take the place of the datastores."""
    has_vmfs = False

    def mount(self, host):
        self.mounted.add(host)

    def check_datastores(self):
        """ext4 is not under test."""

    def location(self, datastore):
        return f"/run/{datastore}"


def open_lab(storage):
    if storage not in KINDS:
        return NasHosts() if storage == "nfs" else Hosts()
    return DirectoryHost(storage) if storage == "directory" else LocalHost(storage)
