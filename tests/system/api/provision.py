# SPDX-License-Identifier: LGPL-2.1-or-later
"""Run by api-provision.sh.  Every password contains SECRET."""
import gzip
import json
import os
import re
import subprocess
import unittest
from pathlib import Path
from xml.etree import ElementTree

from client import call, login
from inventory import MNT, Device, content, create, done, folder, web
from pyVmomi import vim, vmodl

T = Path(os.environ["T"])
OVF = Path(__file__).with_name("cloud.ovf")
SECRET = "hunter2"


def run(*words, text=""):
    result = subprocess.run(words, input=text, text=True, capture_output=True)
    if result.returncode:
        raise RuntimeError(result.stderr)
    return result.stdout


def hv(*words, text=""):
    return json.loads(run("hv", *words, "--json", text=text))


def find(name):
    return content.searchIndex.FindByInventoryPath("ha-datacenter/vm/" + name)


def vmx(vm):
    return Path(hv("status", vm.name)["vmx"])


def begin_clone(source, name, **config):
    spec = vim.vm.CloneSpec(location=vim.vm.RelocateSpec(), config=vim.vm.ConfigSpec(**config))
    return source.Clone(folder, name, spec)


def configure(vm, **config):
    done(vm.Reconfigure(vim.vm.ConfigSpec(**config)))


def change(vm, *changes):
    members = "operation", "device", "fileOperation"
    configure(vm, deviceChange=[Device.VirtualDeviceSpec(**dict(zip(members, c))) for c in changes])


def devices(vm, kind):
    return [d for d in vm.config.hardware.device if isinstance(d, kind)]


def new_disk(unit, file):
    backing = Device.VirtualDisk.FlatVer2BackingInfo(fileName=file, diskMode="persistent", thinProvisioned=True)
    disk = Device.VirtualDisk(key=-unit, controllerKey=1000, unitNumber=unit, capacityInKB=1024 * unit, backing=backing)
    return "add", disk, "create"


def vapp(operation, *infos):
    return vim.vApp.VmConfigSpec(property=[vim.vApp.PropertySpec(operation=operation, info=i) for i in infos])


def values(vm):
    return {p.id: p.value for p in vm.config.vAppConfig.property}


def on_cd(name):
    """The properties in the image that QEMU has."""
    process = Path(f"/proc/{hv('status', name)['pid']}")
    fd = re.search(r"node-name=seed[^\0]*/fd/(\d+)", (process / "cmdline").read_text())[1]
    (T / "env.iso").write_bytes((process / "fd" / fd).read_bytes())
    run("xorriso", "-osirrox", "on", "-indev", T / "env.iso", "-extract", "/ovf-env.xml", T / "env.xml")
    return dict(p.attrib.values() for p in ElementTree.parse(T / "env.xml").findall(".//{*}Property"))


class Properties(unittest.TestCase):
    def test_from_import_to_guest_and_export(self):
        hv("folder", "add", "prod")
        hv("import", OVF, "-d", "ds", "--folder", "prod", "--property", 'hostname=<a, "ü">', "--property",
           "app.port.1=80", "--property-file", "-", text=f"password=first\n password = {SECRET}=x\r\n")
        vm = find("prod/cloud")
        hv("start", "cloud")
        self.assertEqual(on_cd("cloud"), {
            "hostname": '<a, "ü">', "pin": SECRET + "-default", "password": SECRET + "=x", "app.size.1": "",
            "app.port.1": "80", "app.ip.1": "", "app.debug.1": "False"})
        self.assertEqual(call(login("admin"), "set", vm="cloud", property={"pin": SECRET}).status, 200)
        configure(vm, vAppConfig=vapp("edit", vim.vApp.PropertyInfo(key=2, value=SECRET + "-soap")))
        hv("suspend", "cloud")
        hv("resume", "cloud")
        self.assertNotEqual(call(login("admin"), "set", vm="cloud", settings={"annotation": "x"},
                                 expect={"guestinfo.ovfProperty.pin": SECRET + "-old"}).status, 200)
        self.assertNotEqual(call(login("admin"), "set", vm="cloud",
                                 settings={"guestinfo.ovfDefinition.pin": None}).status, 200)
        self.assertNotEqual(call(login("admin"), "set", vm="cloud", add_property={"HOSTNAME": "string"}).status, 200)
        self.assertEqual([on_cd("cloud")[key] for key in ("pin", "password")], [SECRET, SECRET + "-soap"])
        hv("stop", "--hard", "cloud")
        hv("set", "cloud", "--property", "hostname=", "--property", "app.port.1=", f"guestinfo.ovfEnv={SECRET}")

        hv("ova", "export", "cloud", T / "out.ova")
        original = hv("ova", "properties", OVF)["properties"]
        self.assertEqual([p["type"] for p in original],
                         ["string", "password(6..)", "string", 'string["s", "l"]', "int(1..99)", "ip", "boolean"])
        original[1]["value"] = ""
        self.assertEqual(hv("ova", "properties", T / "out.ova")["properties"], original)

        hv("host", "bundle", T / "bundle.tgz")
        self.assertIn("ovfProperty.password", run("hv", "guestinfo", "cloud"))
        shown = [run("hv", *command.split(), "--json") for command in (
            "guestinfo cloud", "properties cloud", "status cloud", "log cloud", "task list", "audit", "events")]
        self.assertEqual(values(vm)["password"], SECRET + "-soap")  # the package declares it as a string
        config = vm.config
        config.vAppConfig.property = [p for p in config.vAppConfig.property if p.id != "password"]
        shown += [config, gzip.decompress((T / "bundle.tgz").read_bytes()), (T / "out.ova").read_bytes(),
                  call(login("viewer"), "status", vm="cloud", config=True).json["config"],
                  content.ovfManager.CreateDescriptor(vm, vim.OvfManager.CreateDescriptorParams())]
        shown += [f.read_bytes() for f in Path(os.environ["LUNETTE_STATE_DIR"]).rglob("*") if f.is_file()]
        for text in shown:
            self.assertNotIn(SECRET, str(text))

    def test_wrong_values(self):
        for wrong in "typo=1", "pin=short", "app.size.1=m", "app.port.1=100", "app.ip.1=x", "app.debug.1=True":
            with self.assertRaisesRegex(RuntimeError, f'OVF property "{wrong.split("=")[0]}"'):
                hv("import", OVF, "-d", "ds", "--name", "wrong", "--property", wrong)
        self.assertFalse((MNT / "wrong").exists())

    def test_specs(self):
        Info = vim.vApp.PropertyInfo
        added = vapp("add", Info(key=3, id="role", defaultValue="none", userConfigurable=True),
                     Info(key=4, id="pin", type="password", value=SECRET))
        source = create("specs", vAppConfig=added)
        edit = vapp("edit", Info(key=3, value="db"))
        vm = done(begin_clone(source, "specs2", vAppConfig=edit))
        self.assertEqual([values(source), values(vm)], [{"role": "none", "pin": ""}, {"role": "db", "pin": ""}])
        file = vmx(vm)
        before = file.read_text()
        for again in edit, added, vapp("edit", *vm.config.vAppConfig.property):
            configure(vm, vAppConfig=again, extraConfig=[o for o in vm.config.extraConfig if "ovf" in o.key])
        for wrong in Info(key=4, type="string"), Info(key=3, type="int"), Info(key=3, id="pin"), Info(key=9):
            self.assertRaises(vmodl.fault.InvalidArgument, configure, vm, vAppConfig=vapp("edit", wrong))
        self.assertEqual(file.read_text(), before)
        configure(vm, vAppConfig=vapp("edit", Info(key=3, value=" ")))
        removal = vim.vApp.PropertySpec(operation="remove", removeKey=4)
        configure(vm, vAppConfig=vim.vApp.VmConfigSpec(property=[removal]))
        self.assertEqual(values(vm), {"role": "none"})
        configure(vm, vAppConfigRemoved=True)
        self.assertIsNone(vm.config.vAppConfig)

    def test_import_spec(self):
        manager, text = content.ovfManager, OVF.read_text()
        parsed = manager.ParseDescriptor(text, vim.OvfManager.ParseDescriptorParams())
        params = vim.OvfManager.CreateImportSpecParams(entityName="leased",
                                                       propertyMapping=[vim.KeyValue(key="pin", value=SECRET)])
        spec = manager.CreateImportSpec(text, web.resourcePool, web.datastore[0], params).importSpec
        lease = web.resourcePool.ImportVApp(spec, folder)
        vm = lease.info.entity
        lease.Complete()
        self.assertEqual(str(vm.config.vAppConfig.property), str(parsed.property))
        self.assertEqual(vm.config.vAppConfig.ovfEnvironmentTransport, ["iso"])
        self.assertIn(f'pin = "{SECRET}"', vmx(vm).read_text())


class Machines(unittest.TestCase):
    def test_nic_keeps_its_place_and_address(self):
        vm = create("nics")
        old, = devices(vm, Device.VirtualEthernetCard)
        change(vm, ("add", Device.VirtualVmxnet3(key=-1, backing=old.backing)), ("remove", old))
        for stored, sent, network in ("generated", "assigned", "backend"), ("vpx", "generated", "VM Network"):
            hv("set", "nics", f"ethernet0.addressType={stored}")
            nic, = devices(vm, Device.VirtualVmxnet3)
            mac = nic.macAddress
            nic.addressType, nic.macAddress, nic.backing.deviceName = sent, None, network
            change(vm, ("edit", nic))
            nic, = devices(vm, Device.VirtualEthernetCard)
            self.assertEqual((nic.key, nic.macAddress, nic.backing.deviceName), (old.key, mac, network))

    def test_names(self):
        done(create("m_1").Rename("renamed"))
        made = [create("m_1"), create("m#1"), done(begin_clone(web, "m|1"))]
        self.assertEqual([vmx(vm).parent.name for vm in made], ["m_1_1", "m_1_2", "m_1_3"])
        self.assertEqual(len({u for vm in made + [web] for u in (vm.config.uuid, vm.config.instanceUuid)}), 8)
        self.assertRaises(vim.fault.DuplicateName, done, begin_clone(web, "m#1"))
        self.assertFalse((MNT / "m_1_4").exists())
        tasks = [begin_clone(vm, "twin") for vm in made]
        for task in tasks:
            try:
                done(task)
            except (vim.fault.DuplicateName, vim.fault.FileAlreadyExists):
                pass
        self.assertEqual([task.info.state for task in tasks].count("success"), 1)
        self.assertEqual(len(list(MNT.glob("twin*"))), 1)

    def test_new_disks_get_free_names(self):
        vm = create("db")
        self.assertRaises(vim.fault.FileAlreadyExists, change, vm, *[new_disk(n, "[ds] db/x.vmdk") for n in (1, 2)])
        change(vm, new_disk(1, "[ds2]"), new_disk(2, "[ds] db/db_1.vmdk"))
        hv("move", "db", "ds2")
        self.assertEqual([d.backing.fileName for d in devices(vm, Device.VirtualDisk)],
                         ["[ds2] db/db.vmdk", "[ds2] db/db_2.vmdk", "[ds2] db/db_1.vmdk"])

    def test_move_with_equal_disk_names(self):
        vm = create("same")
        change(vm, new_disk(1, "[ds2] same/same.vmdk"))
        for name in "trunk", "branch":
            hv("snapshot", "create", "same", "--name", name)
        hv("snapshot", "revert", "same", "trunk")
        hv("start", "same")
        for datastore in "ds2", "ds":
            hv("move", "same", datastore)
            if datastore == "ds2":
                hv("stop", "--hard", "same")
            for name in "branch", "trunk":
                hv("snapshot", "revert", "same", name)
                disks = [(d.backing.datastore.name, d.capacityInKB) for d in devices(vm, Device.VirtualDisk)]
                self.assertEqual(disks, [(datastore, 8192), (datastore, 1024)])
        self.assertEqual(list(T.glob("mnt-ds2/same*/*")), [])
        hv("snapshot", "delete-all", "same")

    def test_search_with_a_damaged_vm(self):
        vm, search = create("typo"), content.searchIndex.FindAllByUuid
        config, file = vm.config, vmx(vm)
        file.write_text(re.sub("(?i)memSize.*", 'memSize = "16 MB"', file.read_text()))
        self.assertRaises(RuntimeError, hv, "status", "typo")
        self.assertEqual(search(None, config.uuid, True, False), [vm])
        self.assertEqual(search(None, config.instanceUuid, True, True), [vm])
        self.assertEqual(search(None, config.uuid, True, True), [])
        file.unlink()
        self.assertRaises(RuntimeError, hv, "status", "typo")
        self.assertRaises(vmodl.fault.HostCommunication, search, None, config.uuid, True, False)
        self.assertEqual(search(None, web.config.uuid, True, False), [web])
        hv("unregister", "typo")

    def test_refusals_name_the_feature(self):
        pool = web.resourcePool
        with self.assertRaisesRegex(vmodl.fault.NotSupported, "vApps"):
            pool.CreateVApp("app", pool.config, vim.vApp.VAppConfigSpec())
        C = vim.vm.customization
        spec = C.Specification(identity=C.SysprepText(value="x"), globalIPSettings=C.GlobalIPSettings())
        with self.assertRaisesRegex(vmodl.fault.NotSupported, "customization of Windows"):
            done(web.Customize(spec))


unittest.main()
