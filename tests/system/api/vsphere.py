# SPDX-License-Identifier: LGPL-2.1-or-later
"""Run by api-clients.sh: the property collector, and the life of a VM."""
import fcntl
import json
import os
import re
import subprocess
import unittest
from concurrent.futures import ThreadPoolExecutor, wait
from typing import Any

from client import soap, soap_login
from inventory import MNT, PC, Device, content, create, disk_of, done, folder, select, web
from pyVmomi import vim, vmodl


def changes_of(updates: Any) -> dict[str, Any]:
    return {change.name: change.val for update in updates.filterSet[0].objectSet for change in update.changeSet}


class Collector(unittest.TestCase):
    def test_paging_over_all_properties(self) -> None:
        collector, spec = content.propertyCollector, select(vim.ManagedEntity)
        page = collector.RetrievePropertiesEx([spec], PC.RetrieveOptions(maxObjects=3))
        found, used = list(page.objects), page.token
        self.assertEqual(len(found), 3)
        while page.token:
            page = collector.ContinueRetrievePropertiesEx(page.token)
            found += page.objects
        self.assertEqual([c.obj for c in found], [c.obj for c in collector.RetrieveProperties([spec])])
        self.assertEqual(len({type(c.obj) for c in found}), 8)
        self.assertRaises(vmodl.fault.InvalidArgument, collector.ContinueRetrievePropertiesEx, used)

    def test_updates(self) -> None:
        collector = content.propertyCollector.CreatePropertyCollector()
        collector.CreateFilter(select(vim.VirtualMachine, "name", "summary.config.numCpu"), False)
        version = collector.WaitForUpdatesEx("").version
        self.assertIsNone(collector.WaitForUpdatesEx(version, PC.WaitOptions(maxWaitSeconds=0)))
        with ThreadPoolExecutor() as pool:
            for command, kind, values in (("create seen --dir ds --register", "enter", ["seen", 1]),
                                          ("set seen --cpus 2", "modify", [2]), ("unregister seen", "leave", [])):
                waiting = pool.submit(collector.WaitForUpdatesEx, version, PC.WaitOptions(maxWaitSeconds=120))
                subprocess.run(["hv", *command.split()], check=True)
                version, (update,) = waiting.result().version, waiting.result().filterSet[0].objectSet
                self.assertEqual((update.kind, [change.val for change in update.changeSet]), (kind, values))
            waiting = pool.submit(collector.WaitForUpdatesEx, version)
            while wait([waiting], 0.1).not_done:
                collector.CancelWaitForUpdates()
            self.assertIsInstance(waiting.exception(), vmodl.fault.RequestCanceled)
        self.assertRaises(vmodl.query.InvalidCollectorVersion, collector.WaitForUpdatesEx, "1")

    def watch(self, spec: Any) -> Any:
        collector = content.propertyCollector.CreatePropertyCollector()
        self.addCleanup(collector.Destroy)
        collector.CreateFilter(spec, False)
        return collector

    def test_several_waiters_and_older_versions(self) -> None:
        one, two = (f'config.extraConfig["guestinfo.{key}"].value' for key in ("one", "two"))
        collector = self.watch(select(vim.VirtualMachine, one, two))
        first = collector.WaitForUpdatesEx("").version
        with ThreadPoolExecutor(4) as pool:
            waiters = [pool.submit(collector.WaitForUpdatesEx, first) for _ in range(4)]
            subprocess.run(["hv", "set", "web", "guestinfo.one=1"], check=True)
        self.assertEqual([changes_of(w.result()) for w in waiters], [{one: "1"}] * 4)
        subprocess.run(["hv", "set", "web", "guestinfo.two=2"], check=True)
        latest = collector.CheckForUpdates(waiters[0].result().version)
        self.assertEqual(changes_of(latest), {two: "2"})
        self.assertEqual(changes_of(collector.CheckForUpdates(first)), {one: "1", two: "2"})
        done(web.Reconfigure(vim.vm.ConfigSpec(extraConfig=[vim.option.OptionValue(key="guestinfo.one", value="")])))
        self.assertEqual(changes_of(collector.CheckForUpdates(latest.version)), {one: None})

    def test_truncated_updates(self) -> None:
        spec, options = select(vim.ManagedEntity, "name"), PC.WaitOptions(maxObjectUpdates=3)
        collector = self.watch(spec)
        pages = [collector.WaitForUpdatesEx("", options)]
        while pages[-1].truncated:
            self.assertEqual(len(pages[-1].filterSet[0].objectSet), 3)
            pages.append(collector.WaitForUpdatesEx(pages[-1].version, options))
        self.assertGreater(len(pages), 2)
        self.assertEqual([update.obj for page in pages for update in page.filterSet[0].objectSet],
                         [found.obj for found in collector.RetrieveProperties([spec])])

    def test_updates_agree_with_retrieval(self) -> None:
        spec = select(vim.ManagedEntity, "name")
        spec.propSet += [PC.PropertySpec(type=vim.Network, pathSet=["vm"]), PC.PropertySpec(
            type=vim.VirtualMachine, pathSet=["config", "snapshot", "network", "runtime.powerState"])]
        collector, version, known = self.watch(spec), "", {}
        for command in ("create mirror --dir ds -m 16 --register", "network add lab --user",
                        "set mirror ethernet0.present=TRUE ethernet0.networkName=lab", "start mirror",
                        "stop mirror --hard", "rename mirror other", "network remove lab --force", "delete other",
                        "snapshot create web --name one", "snapshot delete-all web"):
            subprocess.run(["hv", *command.split()], check=True)
            updates = collector.CheckForUpdates(version)
            version = updates.version
            for update in updates.filterSet[0].objectSet:
                values = known.pop(update.obj, {}) | {c.name: str(c.val) for c in update.changeSet}
                if update.kind != "leave":
                    known[update.obj] = {name: value for name, value in values.items() if value != "None"}
            self.assertEqual(known, {found.obj: {p.name: str(p.val) for p in found.propSet}
                                     for found in collector.RetrieveProperties([spec])}, command)

    def test_keyed_paths(self) -> None:
        def read(kind: Any, path: str) -> list[Any]:
            return [p.val for p in content.propertyCollector.RetrieveProperties([select(kind, path)])[0].propSet]

        self.assertEqual(read(vim.Datastore, 'host["ha-host"].mountInfo.accessible'), [True])
        self.assertEqual(read(vim.Datastore, 'host["other"].mountInfo'), [])
        self.assertEqual(read(vim.VirtualMachine, "config.hardware.device[500].deviceInfo.label"), ["Video card"])
        for path in ('host["ha-host', "host[]", "host[1]x", "host."):
            self.assertRaises(vmodl.query.InvalidProperty, read, vim.Datastore, path)

    def test_missing_objects(self) -> None:
        gone, spec = vim.VirtualMachine("999"), select(vim.VirtualMachine, "name")
        spec.objectSet = [PC.ObjectSpec(obj=gone)]
        self.assertRaises(vmodl.fault.ManagedObjectNotFound, self.watch, spec)
        spec.reportMissingObjectsInResults = True
        collector = self.watch(spec)
        self.assertEqual(collector.WaitForUpdatesEx("").filterSet[0].missingSet[0].obj, gone)
        self.assertEqual(collector.RetrieveProperties([spec])[0].missingSet[0].fault.obj, gone)

    def test_invalid_numbers_and_times(self) -> None:
        session = soap_login("viewer")
        for member, text, status in (("maxCount", "010", 200), ("maxCount", "0x10", 500), ("maxCount", "5 events", 500),
                                     ("beginTime", "2026-02-28T10:00:00.5+01:00", 200), ("beginTime", "today", 500),
                                     ("beginTime", "2026-02-30T10:00:00Z", 500),
                                     ("endTime", "2026-02-28T10:00:00 CET", 500)):
            element = f"<{member}>{text}</{member}>"
            spec = f"<time>{element}</time>" if "Time" in member else element
            reply = soap(session, "QueryEvents", "EventManager", content.eventManager._moId, f"<filter>{spec}</filter>")
            self.assertEqual(reply.status, status, text)
            self.assertEqual(f"<invalidProperty>{member}<".encode() in reply.body, status == 500, text)

    def test_fetch(self) -> None:
        reply = soap(soap_login("viewer"), "Fetch", "VirtualMachine", web._moId, "<prop>name</prop>")
        self.assertIn(b'<returnval xsi:type="xsd:string">web<', reply.body)
        pool = web.resourcePool
        reply = soap(soap_login("viewer"), "Fetch", "ResourcePool", pool._moId, "<prop>name</prop>")
        self.assertIn(f'<returnval xsi:type="xsd:string">{pool.name}<'.encode(), reply.body)


class Operations(unittest.TestCase):
    def test_faults(self) -> None:
        self.assertRaises(vmodl.fault.MethodNotFound, web.MountToolsInstaller)
        self.assertRaises(vmodl.fault.ManagedObjectNotFound, vim.VirtualMachine("999", web._stub).PowerOn)
        self.assertRaises(vmodl.query.InvalidProperty, content.propertyCollector.RetrieveProperties,
                          [select(vim.VirtualMachine, "colour")])
        self.assertRaises(vim.fault.InvalidPowerState, done, web.PowerOff())
        self.assertRaises(vim.fault.InvalidLogin, content.sessionManager.Login, "admin", "wrong")
        self.assertRaises(vmodl.fault.NotSupported, create, "refused", vPMCEnabled=True)
        self.assertRaises(vmodl.MethodFault, create, "refused", firmware="other")
        self.assertFalse((MNT / "refused").exists())

    def test_queries_as_tasks(self) -> None:
        browser = web.datastore[0].browser
        failed = browser.Search("[ds] missing")
        self.assertRaises(vim.fault.FileNotFound, done, failed)
        tasks = [browser.Search("[ds] web") for _ in range(100)]
        self.assertIn("web.vmx", [file.path for file in done(tasks[0]).file])
        self.assertRaises(vmodl.fault.ManagedObjectNotFound, lambda: failed.info)

    def test_search_with_every_flag(self) -> None:
        kinds = vim.host.DatastoreBrowser
        disks = kinds.VmDiskQuery(details=kinds.VmDiskQuery.Details(
            diskType=True, capacityKb=True, hardwareVersion=False, controllerType=True, diskExtents=False, thin=True))
        details = kinds.FileInfo.Details(fileType=True, fileSize=True, modification=True, fileOwner=False)
        spec = kinds.SearchSpec(query=[disks], details=details, matchPattern=["web.vmdk"])
        found = done(web.datastore[0].browser.Search("[ds] web", spec))
        self.assertEqual([file.capacityKb for file in found.file], [disk_of(web).capacityInKB])

    def test_invalid_capacity(self) -> None:
        arguments = ('<name>[ds] invalid.vmdk</name><spec><diskType>thin</diskType><adapterType>lsiLogic</adapterType>'
                     '<capacityKb>true</capacityKb></spec>')
        reply = soap(soap_login("admin"), "CreateVirtualDisk_Task", "VirtualDiskManager",
                     content.virtualDiskManager._moId, arguments)
        task = re.search('type="Task">([^<]+)', reply.body.decode())
        assert task
        self.assertRaises(vmodl.fault.InvalidArgument, done, vim.Task(task[1], web._stub))
        self.assertFalse((MNT / "invalid.vmdk").exists())

    def test_life_of_a_vm(self) -> None:
        vm = create("a <&> b", annotation="two\nlines")
        self.assertEqual((vm.name, vm.config.guestId, vm.summary.config.annotation, vm.network[0].name),
                         ("a <&> b", "debian10_64Guest", "two\nlines", "VM Network"))
        self.assertEqual(content.searchIndex.FindByUuid(None, vm.config.uuid, True), vm)
        done(vm.PowerOn())
        disk = disk_of(vm)
        disk.capacityInKB *= 2
        done(vm.Reconfigure(vim.vm.ConfigSpec(deviceChange=[Device.VirtualDeviceSpec(operation="edit", device=disk)])))
        backing = Device.VirtualDisk.FlatVer2BackingInfo(thinProvisioned=True)
        locator = vim.vm.RelocateSpec.DiskLocator(diskId=disk.key, datastore=vm.datastore[0], diskBackingInfo=backing)
        spec = vim.vm.CloneSpec(location=vim.vm.RelocateSpec(disk=[locator]))
        clone = done(vm.Clone(folder, "copy", spec))
        self.assertEqual([f.size for f in clone.layoutEx.file[:2]],
                         [(MNT / "copy" / name).stat().st_size for name in ("copy.vmx", "copy.vmdk")])
        removal = Device.VirtualDeviceSpec(operation="remove", device=Device.ParaVirtualSCSIController(
            key=disk.controllerKey, sharedBus="noSharing"))
        self.assertRaises(vmodl.fault.NotSupported, done, clone.Reconfigure(vim.vm.ConfigSpec(deviceChange=[removal])))
        self.assertEqual(disk_of(clone).capacityInBytes, 16 << 20)
        done(vm.PowerOff())
        clone.Unregister()
        clone = done(folder.RegisterVm("[ds] copy/copy.vmx", "renamed", False))
        self.assertEqual(clone.name, "renamed")
        for each in (vm, clone):
            done(each.Destroy())
        self.assertFalse((MNT / "copy").exists() or (MNT / "a <&> b").exists())

    def test_cancel(self) -> None:
        with open(MNT / "web/web.vmx.snapshot.lck", "w") as lock:  # so that the task cannot finish first
            fcntl.lockf(lock, fcntl.LOCK_EX)
            task = web.CreateSnapshot("never", "", False, False)
            task.Cancel()
            self.assertRaises(vmodl.fault.RequestCanceled, done, task)
        self.assertIsNone(web.snapshot)

    def test_concurrent_reconfigurations(self) -> None:
        vm = create("busy")
        backing = Device.VirtualDisk.FlatVer2BackingInfo(diskMode="persistent", thinProvisioned=True)
        disk = Device.VirtualDisk(key=-1, controllerKey=disk_of(vm).controllerKey, capacityInKB=1024, backing=backing)
        spec = vim.vm.ConfigSpec(deviceChange=[Device.VirtualDeviceSpec(operation="add", fileOperation="create",
                                                                        device=disk)])
        for task in [vm.Reconfigure(spec) for _ in range(4)]:
            done(task)
        self.assertEqual(sum(isinstance(d, Device.VirtualDisk) for d in vm.config.hardware.device), 5)
        task = vm.Destroy()
        done(task)
        tasks = json.loads(subprocess.check_output(["hv", "task", "list", "--json"]))["tasks"]
        self.assertIn(("Destroy_Task", "busy", "done"), [(t["operation"], t.get("target"), t["state"]) for t in tasks])
        self.assertIn(task, content.taskManager.recentTask)
        self.assertIn((task.info.eventChainId, "Destroy_Task"), [(t["id"], t["operation"]) for t in tasks])
        self.assertRaises(vim.fault.InvalidState, task.Cancel)
        (MNT / "task").write_text(task.info.key)

    def test_changed_areas(self) -> None:
        vm = create("tracked", changeTrackingEnabled=True)
        first = done(vm.CreateSnapshot("first", "", False, False))
        subprocess.run(["nbdkit", "-U", "-", "tools/nbdkit-lunette-chain-plugin.so", "write=true",
                        "control-dir=" + os.environ["LUNETTE_CONTROL_DIR"],
                        f"disk={MNT / disk_of(vm).backing.fileName[5:]}",
                        "--run", 'qemu-io -f raw -c "write 2M 64k" "$uri"'], check=True)
        done(vm.PowerOn())
        second = done(vm.CreateSnapshot("second", "", False, False))
        info = vm.QueryChangedDiskAreas(second, 2000, 0, disk_of(first).backing.changeId)
        self.assertEqual((info.length, [(a.start, a.length) for a in info.changedArea]), (8 << 20, [(2 << 20, 65536)]))
        self.assertFalse(vm.QueryChangedDiskAreas(second, 2000, 0, disk_of(second).backing.changeId).changedArea)
        self.assertRaises(vim.fault.FileFault, vm.QueryChangedDiskAreas, second, 2000, 0, "unknown")
        done(first.Remove(True))
        self.assertIsNone(vm.snapshot)
        done(vm.PowerOff())


unittest.main()
