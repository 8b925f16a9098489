# SPDX-License-Identifier: LGPL-2.1-or-later
"""The two hosts, with NFS shares in place of some LUNs."""
from hosts import NFS, Hosts

EXPORTS = {"a": "vm", "b": "vm2"}


class NasHosts(Hosts):
    def create(self, luns):
        self.shares = {name: EXPORTS[name] for name, lun in zip(EXPORTS, luns) if lun == NFS}
        self.do("lab_nas 2G")
        super().create(luns)

    def create_datastore(self, name, lun):
        if name in self.shares:
            self.do(f"create_share {name} {self.shares[name]}")
        else:
            super().create_datastore(name, lun)

    def check_datastore(self, name):
        if name in self.shares:
            self.do(f"check_owners {self.shares[name]}")
        else:
            super().check_datastore(name)

    def array(self, datastore, request):
        """The NFS server cannot be slowed down."""
        if datastore not in self.shares:
            super().array(datastore, request)
