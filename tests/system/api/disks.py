# SPDX-License-Identifier: LGPL-2.1-or-later
"""Run by api-disks.sh: disks keep their data when they change their address, or are cloned to several datastores."""
import os
import signal
import subprocess
import unittest
from pathlib import Path

from inventory import MNT, Device, content, create, disk_of, done, folder
from pyVmomi import vim, vmodl

Change = Device.VirtualDeviceSpec
ROOTS = {"ds": MNT, "other": Path(os.environ["T"]) / "mnt-other"}
other = content.searchIndex.FindByInventoryPath("ha-datacenter/datastore/other")


def disks(vm):
    return sorted((d for d in vm.config.hardware.device if isinstance(d, Device.VirtualDisk)), key=lambda d: d.key)


def extent(disk):
    datastore, path = disk.backing.fileName[1:].split("] ")
    return ROOTS[datastore] / path.replace(".vmdk", "-flat.vmdk")


def stamps(vm):
    return b"".join(extent(disk).read_bytes()[:1] for disk in disks(vm))


def reconfigure(vm, *changes):
    done(vm.Reconfigure(vim.vm.ConfigSpec(deviceChange=list(changes))))


class Disks(unittest.TestCase):
    def setUp(self):
        self.vm = create("two")
        self.addCleanup(lambda: done(self.vm.Destroy()))
        backing = Device.VirtualDisk.FlatVer2BackingInfo(diskMode="persistent", thinProvisioned=True)
        second = Device.VirtualDisk(key=-1, controllerKey=1000, unitNumber=1, capacityInKB=8192, backing=backing)
        reconfigure(self.vm, Change(operation="add", fileOperation="create", device=second))
        for disk, stamp in zip(disks(self.vm), (b"A", b"B")):
            with extent(disk).open("r+b") as file:
                file.write(stamp)

    def renumber(self, *units):
        changes = [Change(operation="edit", device=disk) for disk in disks(self.vm)]
        for change, unit in zip(changes, units):
            change.device.unitNumber = unit
        reconfigure(self.vm, *changes)

    def clone(self, **more):
        thick = Device.VirtualDisk.FlatVer2BackingInfo(diskMode="persistent", thinProvisioned=False)
        place = vim.vm.RelocateSpec.DiskLocator(diskId=2001, datastore=other, diskBackingInfo=thick)
        return self.vm.Clone(folder, "copy", vim.vm.CloneSpec(location=vim.vm.RelocateSpec(disk=[place]), **more))

    def check_and_destroy(self, copy):
        self.assertEqual([(d.backing.datastore.name, d.backing.thinProvisioned) for d in disks(copy)],
                         [("ds", True), ("other", False)])
        self.assertEqual(stamps(copy), b"AB")
        done(copy.Destroy())
        self.assertEqual([file for root in ROOTS.values() for file in root.glob("copy/*")], [])

    def test_swapped_addresses(self):
        self.renumber(1, 0)
        self.assertEqual(stamps(self.vm), b"BA")
        self.assertRaises(vmodl.MethodFault, self.renumber, 1, 1)
        self.assertEqual(stamps(self.vm), b"BA")
        done(self.vm.CreateSnapshot("one", "", False, False))
        self.assertRaises(vmodl.fault.NotSupported, self.renumber, 1, 0)

    def test_relocation_of_single_disks(self):
        def relocate(home, **places):
            locators = [vim.vm.RelocateSpec.DiskLocator(diskId=2000 + int(name[-1]), datastore=datastore)
                        for name, datastore in places.items()]
            done(self.vm.Relocate(vim.vm.RelocateSpec(datastore=home, disk=locators)))
            self.assertEqual(stamps(self.vm), b"AB")
            files = [self.vm.config.files.vmPathName, *(disk.backing.fileName for disk in disks(self.vm))]
            return " ".join(name.split()[0] for name in files)

        first = disks(self.vm)[0].backing.datastore
        self.assertEqual(relocate(None, disk1=other), "[ds] [ds] [other]")
        self.assertEqual(relocate(other, disk0=first, disk1=first), "[other] [ds] [ds]")
        self.assertEqual(relocate(other, disk0=first), "[other] [ds] [other]")
        self.assertRaises(vmodl.fault.InvalidArgument, relocate, None, disk7=other)
        self.assertEqual(relocate(first), "[ds] [ds] [ds]")
        self.assertEqual(relocate(first), "[ds] [ds] [ds]")

    def test_only_the_clone_grows(self):
        disk = disk_of(self.vm)
        disk.capacityInKB, disk.capacityInBytes = 16384, 16 << 20
        copy = done(self.clone(config=vim.vm.ConfigSpec(deviceChange=[Change(operation="edit", device=disk)])))
        self.assertEqual([disk_of(vm).capacityInKB for vm in (self.vm, copy)], [8192, 16384])
        self.check_and_destroy(copy)

    def test_two_clones_of_a_running_vm_with_one_name(self):
        done(self.vm.PowerOn())
        self.addCleanup(lambda: done(self.vm.PowerOff()))
        copies = []
        for task in (self.clone(), self.clone()):
            try:
                copies.append(done(task))
            except vmodl.MethodFault as fault:
                print(fault.msg)
        self.assertEqual(len(copies), 1)
        self.assertIsNone(self.vm.snapshot)
        self.check_and_destroy(copies[0])

    def test_a_foreign_directory_is_kept(self):
        foreign = ROOTS["other"] / "copy/copy_1.vmdk"
        foreign.parent.mkdir(exist_ok=True)
        foreign.write_text("mine")
        copy = done(self.clone())
        self.assertEqual([stamps(copy), extent(disks(copy)[1]).parent.name], [b"AB", "copy_1"])
        done(copy.Destroy())
        self.assertEqual(foreign.read_text(), "mine")
        foreign.unlink()

    def test_the_second_datastore_dies(self):
        def shell(script):
            return subprocess.check_output(["timeout", "180", "sh", "-c", script])

        query = '.datastores[] | select(.name == "other" and .state == "online").pid'
        find_pid = f"hv datastore list --json | jq '{query}'"
        pid = int(shell(find_pid))
        os.kill(pid, signal.SIGSTOP)
        task = self.clone()
        os.kill(pid, signal.SIGKILL)
        shell(f"until {find_pid} | grep -vx {pid}; do sleep 0.5; done")
        try:
            copy = done(task)
        except vmodl.MethodFault:
            copy = done(self.clone())
        self.check_and_destroy(copy)


unittest.main()
