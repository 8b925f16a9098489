# SPDX-License-Identifier: LGPL-2.1-or-later
"""Run by api-readback.sh."""
import json
import os
import re
import subprocess
import unittest
from pathlib import Path
from xml.etree import ElementTree

from client import soap, soap_login
from inventory import Device, content, create, done, folder, select, web
from pyVmomi import vim, vmodl
from reads import compare_all

T = Path(os.environ["T"])
OVF = Path(__file__).with_name("sizes.ovf")
Info, Manager = vim.vApp.PropertyInfo, vim.OvfManager
DEFAULTS = {"hostname": "unnamed", "password": "", "ssh_password_login": "no", "pin": "0000", "firewall": "True",
            "workers": "1", "gateway": "192.0.2.1"}


def hv(*words):
    return json.loads(subprocess.run(["hv", *words, "--json"], stdout=subprocess.PIPE, check=True).stdout)


def vmx(vm):
    return Path(hv("status", vm.name)["vmx"]).read_text()


def for_guest(vm):
    return dict(re.findall(r'^guestinfo\.ovfProperty\.(\S+) = "(.*)"', vmx(vm), re.M))


def import_spec(name, **params):
    params = Manager.CreateImportSpecParams(entityName=name, **params)
    return content.ovfManager.CreateImportSpec(OVF.read_text(), web.resourcePool, web.datastore[0], params)


def deploy(name, **params):
    lease = web.resourcePool.ImportVApp(import_spec(name, **params).importSpec, folder)
    vm = lease.info.entity
    lease.Complete()
    return vm


def edits(infos):
    return [vim.vApp.PropertySpec(operation="edit", info=info) for info in infos]


def terraform_reads(vm):
    """The state of the vSphere provider 2.16.1."""
    return {p.id: p.value for p in vm.config.vAppConfig.property
            if p.userConfigurable and p.value not in ("", p.defaultValue)}


def terraform_applies(vm, wanted):
    """An unlisted property gets its default, or else a space."""
    infos = [Info(key=p.key, id=p.id, userConfigurable=True, value=wanted.get(p.id, p.defaultValue or " "))
             for p in vm.config.vAppConfig.property if p.userConfigurable]
    done(vm.Reconfigure(vim.vm.ConfigSpec(vAppConfig=vim.vApp.VmConfigSpec(property=edits(infos)))))


def members_as_read(config):
    """Each member of a spec that the configuration has too."""
    vapp = config.vAppConfig
    members = {m.name: getattr(config, m.name, None) for m in vim.vm.ConfigSpec._GetPropertyList()}
    members |= {"numCPUs": config.hardware.numCPU, "memoryMB": config.hardware.memoryMB,
                "numCoresPerSocket": config.hardware.numCoresPerSocket,
                "deviceChange": [Device.VirtualDeviceSpec(operation="edit", device=d) for d in config.hardware.device]}
    if vapp:
        same = {m.name: getattr(vapp, m.name, None) for m in vim.vApp.VmConfigSpec._GetPropertyList()}
        members["vAppConfig"] = vim.vApp.VmConfigSpec(**same | {"property": edits(vapp.property), "product": [],
                                                                "ovfSection": []})
    return {name: value for name, value in members.items() if value is not None and value != []}


class Reads(unittest.TestCase):
    def test_fetch_and_retrieve_agree(self):
        done(web.CreateSnapshot("one", "", False, False))
        folder.CreateFolder("team")
        hv("pool", "add", "team")
        lease = web.resourcePool.ImportVApp(import_spec("leased").importSpec, folder)
        self.addCleanup(lease.Abort)
        spec = select(vim.Datacenter, "name")
        found = compare_all(lease, spec.objectSet[0].obj, content.viewManager.CreateListView([web]),
                            content.propertyCollector.CreateFilter(spec, False),
                            content.eventManager.CreateCollector(vim.event.EventFilterSpec()))
        table = (Path(os.environ["SRC"]) / "api/vim/objects.c").read_text().split("vim_type types[]")[1]
        types = set(re.findall(r'^\t\{ "(\w+)"', table, re.M))
        self.assertEqual({t for t in types - found if not t.startswith("Pbm")}, {"ClusterComputeResource"})


class WriteBack(unittest.TestCase):
    def assert_unchanged(self, vm):
        before, members = vmx(vm), members_as_read(vm.config)
        alone = [{name: value} for name, value in members.items() if os.environ.get("LUNETTE_SLOW")]
        for part in [members] + alone:
            with self.subTest(vm=vm.name, members=list(part)[:2]):
                done(vm.Reconfigure(vim.vm.ConfigSpec(**part)))
                self.assertEqual(vmx(vm), before)

    def test_properties(self):
        vm = deploy("kept")
        hv("set", "kept", "--property", "password=Secret-1", "--property", "pin=1234")
        done(vm.Reconfigure(vim.vm.ConfigSpec(extraConfig=[
            vim.option.OptionValue(key="guestinfo.ovfProperty.hostname", value=" "),
            vim.option.OptionValue(key="guestinfo.ovfProperty.undefined", value="x")])))
        self.assert_unchanged(vm)

    def test_hardware(self):
        vm = create("hardware", annotation="a note", firmware="efi")
        hv("set", "hardware", "bios.bootOrder=cdrom,hdd", "sched.cpu.shares=high", "guestinfo.db.password=x")
        self.assert_unchanged(vm)


class Packages(unittest.TestCase):
    def test_terraform(self):
        vm = deploy("applied", ipAllocationPolicy="STATIC_MANUAL", ipProtocol="IPV4")
        wanted = {"hostname": "one", "password": "Secret-1"}
        terraform_applies(vm, wanted | {"pin": "1234", "firewall": "true"})
        self.assertEqual(terraform_reads(vm), wanted)
        terraform_applies(vm, wanted | {"hostname": "two"})
        self.assertEqual(for_guest(vm), DEFAULTS | {"hostname": "two", "password": "Secret-1", "pin": "1234"})
        self.assertNotRegex(str(vm.config.vAppConfig), "1234|0000")
        viewed = soap(soap_login("viewer"), "Fetch", "VirtualMachine", vm._moId, "<prop>config</prop>").body
        self.assertIn(b"ssh_password_login", viewed)
        self.assertNotIn(b"Secret-1", viewed)

        terraform_applies(vm, {"ssh_password_login": "yes"})
        self.assertEqual(for_guest(vm), DEFAULTS | {"ssh_password_login": "yes", "pin": "1234"})
        hv("set", "applied", "--property", "ssh_password_login=", "--property", "pin=")
        self.assertEqual(for_guest(vm), DEFAULTS)

    def test_import_parameters(self):
        parsed = content.ovfManager.ParseDescriptor(OVF.read_text(), Manager.ParseDescriptorParams())
        self.assertEqual([(o.key, o.label) for o in parsed.deploymentOption], [("large", "Large"), ("small", "Small")])
        self.assertEqual((parsed.defaultDeploymentOption, parsed.warning), ("small", []))
        spec = import_spec("x", deploymentOption="small", ipAllocationPolicy="fixedPolicy").importSpec.configSpec
        self.assertEqual(spec.numCPUs, 1)
        self.assertEqual(sum(isinstance(c.device, Device.VirtualIDEController) for c in spec.deviceChange), 2)
        vm = deploy("large", deploymentOption="large", propertyMapping=[vim.KeyValue(key="firewall", value="FALSE")])
        self.assertEqual(vm.config.hardware.numCPU, 2)
        self.assertEqual(for_guest(vm), DEFAULTS | {"workers": "8", "firewall": "False"})
        self.assertIn("choose one of large, small", import_spec("x", deploymentOption="huge").error[0].msg)
        for policy in "transientPolicy", "fixedAllocatedPolicy":
            self.assertRaisesRegex(vmodl.fault.NotSupported, "IP pools", import_spec, "x", ipAllocationPolicy=policy)

    def test_hv(self):
        listed = hv("ova", "properties", OVF, "--deployment-option", "large")
        self.assertEqual([(o["id"], o["default"]) for o in listed["deployment_options"]],
                         [("large", False), ("small", True)])
        self.assertIn(("workers", "8"), [(p["key"], p["value"]) for p in listed["properties"]])
        self.assertRaises(subprocess.CalledProcessError, hv, "import", OVF, "-d", "ds", "--deployment-option", "huge")
        hv("import", OVF, "-d", "ds", "--deployment-option", "large", "--property", "hostname=a\nb")
        table = subprocess.check_output(["hv", "properties", "sizes"], text=True)
        self.assertEqual(len(table.splitlines()), 1 + len(DEFAULTS))

        self.assertRaises(subprocess.CalledProcessError, hv, "set", "sizes", "--property", "hostname=\uffff")
        hv("set", "sizes", "annotation=a\uffffb")
        hv("ova", "export", "sizes", T / "out.ovf")
        self.assertEqual(ElementTree.parse(T / "out.ovf").findtext(".//{*}Annotation"), "a?b")

        hv("start", "sizes")
        self.addCleanup(hv, "stop", "--hard", "sizes")
        status = hv("status", "sizes")
        self.assertEqual(status["cpus"], 2)
        process = Path(f"/proc/{status['pid']}")
        fd = re.search(r"node-name=seed[^\0]*/fd/(\d+)", (process / "cmdline").read_text())[1]
        document = re.search(rb"<Environment.*</Environment>", (process / "fd" / fd).read_bytes(), re.S)[0]
        adapter, = ElementTree.fromstring(document).find("{http://www.vmware.com/schema/ovfenv}EthernetAdapterSection")
        self.assertEqual(list(adapter.attrib.values()), [status["nics"][0]["mac"], "VM Network", "7"])


unittest.main()
