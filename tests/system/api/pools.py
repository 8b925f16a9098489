# SPDX-License-Identifier: LGPL-2.1-or-later
"""Resource pools in the vSphere API."""
import json
import subprocess
import unittest
from typing import Any

from inventory import PC, content, done, folder, select, web
from pyVmomi import vim, vmodl

root = web.resourcePool


def listed(*command: str) -> Any:
    return json.loads(subprocess.check_output(["hv", *command, "--json"]))


def allocations() -> dict[str, Any]:
    return {pool["name"]: pool["allocation"] for pool in listed("pool", "list")["pools"]}


def allocation(level: str = "normal", shares: int = 0, **settings: Any) -> Any:
    return vim.ResourceAllocationInfo(shares=vim.SharesInfo(level=level, shares=shares), **settings)


def spec(cpu: Any = None, entity: Any = None) -> Any:
    return vim.ResourceConfigSpec(entity=entity, cpuAllocation=cpu or vim.ResourceAllocationInfo(),
                                  memoryAllocation=vim.ResourceAllocationInfo())


class Pools(unittest.TestCase):
    def setUp(self) -> None:
        cpu = allocation("custom", 123, reservation=100, limit=900, expandableReservation=False)
        self.team = root.CreateResourcePool("team", spec(cpu))
        self.web = self.team.CreateResourcePool("web", spec())

    def tearDown(self) -> None:
        root.DestroyChildren()
        self.assertEqual((allocations(), web.resourcePool), ({}, root))

    def test_tree(self) -> None:
        self.assertEqual((self.web.parent, self.team.parent, self.web.owner), (self.team, root, root.owner))
        self.assertEqual((root.resourcePool, self.team.resourcePool), ([self.team], [self.web]))
        path = f"ha-datacenter/host/{root.owner.name}/Resources/team/web"
        self.assertEqual(content.searchIndex.FindByInventoryPath(path), self.web)
        self.web.MoveInto([web])
        self.assertEqual((web.resourcePool, self.web.vm, self.team.vm), (self.web, [web], []))
        self.assertNotIn(web, root.vm)
        view = content.viewManager.CreateContainerView(self.team, [vim.VirtualMachine], True)
        self.assertEqual(view.view, [web])
        self.assertEqual(len(content.propertyCollector.RetrieveContents([select(vim.ResourcePool)])), 3)
        self.assertRaises(vim.fault.DuplicateName, root.CreateResourcePool, "team", spec())
        self.assertRaises(vmodl.fault.InvalidArgument, self.web.MoveInto, [self.team])
        self.assertRaises(vmodl.fault.NotSupported, self.web.MoveInto, [root])
        done(self.team.Rename("crew"))
        root.MoveInto([self.web])
        self.assertEqual((sorted(allocations()), web.resourcePool), (["crew", "web"], self.web))

    def test_settings(self) -> None:
        cpu = self.team.config.cpuAllocation
        self.assertEqual((cpu.shares.level, cpu.shares.shares, cpu.reservation, cpu.limit, cpu.expandableReservation),
                         ("custom", 123, 100, 900, False))
        self.assertEqual((self.web.config.memoryAllocation.limit, self.web.runtime.cpu.unreservedForVm), (-1, 100))
        self.assertEqual((root.runtime.cpu.reservationUsed, self.web.summary.runtime.cpu.maxUsage), (100, 900))
        expected = allocations()
        self.team.UpdateConfig(None, spec(vim.ResourceAllocationInfo(limit=-1)))
        self.team.UpdateChildResourceConfiguration([spec(allocation("low"), self.web)])
        expected["team"]["cpu_limit"], expected["team/web"]["cpu_shares"] = 0, "low"
        self.assertEqual(allocations(), expected)
        self.web.MoveInto([web])
        self.web.UpdateChildResourceConfiguration([spec(allocation("high"), web)])
        self.assertEqual(web.config.cpuAllocation.shares.level, "high")
        self.web.UpdateChildResourceConfiguration([spec(allocation(), web)])

    def test_writing_back_changes_nothing(self) -> None:
        def changes() -> list[int]:
            return [task["id"] for task in listed("task", "list")["tasks"] if task["operation"].startswith("pool.")]

        before = changes()
        for pool in root, self.team, self.web:
            pool.UpdateConfig(pool.name, pool.config)
        self.team.UpdateChildResourceConfiguration(self.team.childConfiguration)
        self.assertEqual(changes(), before)

    def test_refusals_change_nothing(self) -> None:
        before = allocations()
        with self.assertRaisesRegex(vim.fault.InvalidState, "would reserve 101 MHz"):
            self.web.UpdateConfig("other", spec(allocation(reservation=101)))
        self.assertRaises(vim.fault.InvalidName, self.web.UpdateConfig, "a/b", spec(allocation("high")))
        for wrong in allocation(limit=0), allocation(reservation=-1), allocation("custom", 0):
            self.assertRaises(vmodl.fault.InvalidArgument, self.web.UpdateConfig, None, spec(wrong))
        self.assertRaises(vmodl.fault.NotSupported, root.UpdateConfig, None, spec(allocation(limit=5)))
        self.assertRaises(vmodl.fault.InvalidArgument, root.UpdateChildResourceConfiguration, [spec(entity=self.web)])
        self.assertRaises(vmodl.fault.InvalidArgument, done, root.Destroy())
        self.assertEqual(allocations(), before)

    def test_removal_keeps_the_vms(self) -> None:
        self.web.MoveInto([web])
        grant = ["--pool", "team/web", "--group", "developers"]
        subprocess.check_call(["hv", "grant", "add", "owner", *grant])
        self.assertRaises(vim.fault.InvalidState, done, self.team.Destroy())
        self.assertEqual(web.resourcePool, self.web)
        subprocess.check_call(["hv", "grant", "remove", *grant])
        done(self.web.Destroy())
        self.assertEqual(web.resourcePool, self.team)

    def test_new_vms(self) -> None:
        config = vim.vm.ConfigSpec(name="new", memoryMB=16, files=vim.vm.FileInfo(vmPathName="[ds]"))
        vm = done(folder.CreateVM_Task(config, self.web))
        copy = done(vm.Clone(folder, "copy", vim.vm.CloneSpec(location=vim.vm.RelocateSpec())))
        self.assertEqual((vm.resourcePool, copy.resourcePool), (self.web, self.web))
        done(copy.Destroy())
        copy = done(vm.Clone(folder, "copy", vim.vm.CloneSpec(location=vim.vm.RelocateSpec(pool=root))))
        self.assertEqual(copy.resourcePool, root)
        done(copy.Relocate(vim.vm.RelocateSpec(pool=self.team)))
        self.assertEqual(copy.resourcePool, self.team)
        done(copy.Migrate(self.web, None, "defaultPriority"))
        self.assertEqual(copy.resourcePool, self.web)
        copy.MarkAsTemplate()
        copy.MarkAsVirtualMachine(self.team)
        self.assertEqual((copy.resourcePool, copy.config.template), (self.team, False))
        path = vm.config.files.vmPathName
        vm.Unregister()
        vm = done(folder.RegisterVM_Task(path, None, False, self.team))
        self.assertEqual(vm.resourcePool, self.team)
        config.name = "imported"
        lease = self.web.ImportVApp(vim.vm.VmImportSpec(configSpec=config), folder)
        imported = lease.info.entity
        lease.Complete()
        self.assertEqual(imported.resourcePool, self.web)
        for each in vm, copy, imported:
            done(each.Destroy())

    def test_updates(self) -> None:
        collector = content.propertyCollector.CreatePropertyCollector()
        collector.CreateFilter(select(vim.ResourcePool, "config.cpuAllocation.limit", "vm"), False)
        version = collector.WaitForUpdatesEx("").version
        for command, value in (["set", "team/web", "--cpu-limit", "77"], 77), (["put", "team/web", "web"], [web]):
            subprocess.check_call(["hv", "pool", *command])
            update = collector.WaitForUpdatesEx(version, PC.WaitOptions(maxWaitSeconds=15))
            changes = {each.obj: each.changeSet[0].val for each in update.filterSet[0].objectSet}
            self.assertEqual(changes[self.web], value)
            version = update.version


unittest.main()
