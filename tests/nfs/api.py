# SPDX-License-Identifier: LGPL-2.1-or-later
"""Run by nfs-datastore.sh: NFS datastores in the vSphere and JSON APIs."""
import os
import unittest

from client import login, request
from inventory import content, done, web
from pyVmomi import vim, vmodl

SERVER = os.environ["SERVER"]
system = web.runtime.host.configManager.datastoreSystem


def spec(**changes):
    fields = {"remoteHost": SERVER, "remotePath": "/srv/vm2", "localPath": "second", "accessMode": "readWrite"}
    return vim.host.NasVolume.Specification(**(fields | changes))


class Nfs(unittest.TestCase):
    def test_description(self):
        datastore = web.datastore[0]
        self.assertEqual(datastore.summary.type, "NFS")
        self.assertIsInstance(datastore.info, vim.host.NasDatastoreInfo)
        self.assertEqual((datastore.info.nas.remoteHost, datastore.info.nas.remotePath), (SERVER, "/srv/vm"))
        self.assertFalse(datastore.capability.rawDiskMappingsSupported)
        self.assertEqual(web.runtime.host.config.fileSystemVolume.mountInfo[0].volume.type, "NFS")

    def test_create_adopt_and_remove(self):
        datastore = system.CreateNasDatastore(spec())
        self.assertEqual((datastore.name, datastore.host[0].mountInfo.accessMode), ("second", "readOnly"))
        self.assertEqual(request("POST", "/api/call/datastore.adopt", login("admin"), {"name": "second"}).status, 200)
        self.assertEqual(datastore.host[0].mountInfo.accessMode, "readWrite")
        system.RemoveDatastore(datastore)

    def test_refused_specifications(self):
        self.assertRaises(vmodl.fault.NotSupported, system.CreateNasDatastore, spec(type="NFS41"))
        self.assertRaises(vmodl.fault.InvalidArgument, system.CreateNasDatastore, spec(remoteHost="/etc"))

    def test_lazy_zeroed_disk(self):
        disk = vim.VirtualDiskManager.FileBackedVirtualDiskSpec(diskType="preallocated", adapterType="lsiLogic",
                                                                capacityKb=1024)
        with self.assertRaisesRegex(vmodl.MethodFault, "thin or eager-zeroed"):
            done(content.virtualDiskManager.CreateVirtualDisk("[ds] lazy.vmdk", None, disk))


unittest.main()
