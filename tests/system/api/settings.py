# SPDX-License-Identifier: LGPL-2.1-or-later
"""Run by api-clients.sh: each member of a config spec takes effect and reads back, or is a fault."""
import functools
import json
import os
import re
import subprocess
import unittest
from pathlib import Path

from inventory import MNT, Device, create, disk_of, done
from pyVmomi import vim, vmodl

Change, Boot = Device.VirtualDeviceSpec, vim.vm.BootOptions
UUID, OTHER_UUID = "564d1111-2222-3333-4444-555566667777", "52aaaaaa-bbbb-cccc-dddd-eeeeffff0000"
# The member of the spec, its values in turn, and where config has it if that is elsewhere.
MEMBERS = [
    ("name", ["a%25b <ü>", "table"]),
    ("version", ["vmx-11", "vmx-13"]),
    ("uuid", [UUID]),
    ("instanceUuid", [OTHER_UUID]),
    ("guestId", ["windows9Server64Guest", "otherGuest64", "rhel7_64Guest"]),
    ("alternateGuestName", ["Plan 9", ""]),
    ("annotation", ['two\nlines | "quoted" %22', ""]),
    ("numCPUs", [4], "hardware.numCPU"),
    ("numCoresPerSocket", [2, 1], "hardware.numCoresPerSocket"),
    ("memoryMB", [64], "hardware.memoryMB"),
    ("tools.toolsUpgradePolicy", ["upgradeAtPowerCycle", "manual"]),
    ("latencySensitivity.level", ["high", "normal"]),
    ("firmware", ["efi"]),
    ("bootOptions.efiSecureBootEnabled", [True, False]),
    ("firmware", ["bios"]),
    ("bootOptions.bootDelay", [1500, 0]),
    ("bootOptions.bootRetryDelay", [2000]),
    ("cpuAllocation.reservation", [100, 0]),
    ("cpuAllocation.limit", [500, -1]),
    ("memoryAllocation.reservation", [16, 0]),
    ("memoryAllocation.limit", [32, -1]),
] + [(name, [True, False, True]) for name in """memoryHotAddEnabled cpuHotAddEnabled memoryReservationLockedToMax
    nestedHVEnabled changeTrackingEnabled tools.afterPowerOn tools.afterResume tools.beforeGuestStandby
    tools.beforeGuestShutdown tools.beforeGuestReboot tools.syncTimeWithHost flags.enableLogging flags.diskUuidEnabled
    bootOptions.bootRetryEnabled cpuHotRemoveEnabled""".split()]
# The only value that is accepted, and one that is refused.
FIXED = [
    ("swapPlacement", "inherit", "hostLocal"), ("vPMCEnabled", False, True),
    ("flags.virtualMmuUsage", "automatic", "off"), ("flags.virtualExecUsage", "hvAuto", "hvOff"),
    ("bootOptions.enterBIOSSetup", False, True), ("bootOptions.networkBootProtocol", "ipv4", "ipv6"),
]


def spec_with(path, value):
    spec = part = vim.vm.ConfigSpec()
    *parents, last = path.split(".")
    for name in parents:
        setattr(part, name, part._GetPropertyInfo(name).type())
        part = getattr(part, name)
    setattr(part, last, value)
    return spec


def read(owner, path):
    return functools.reduce(getattr, path.split("."), owner)


class Settings(unittest.TestCase):
    def setUp(self):
        self.vm = create("table")
        self.addCleanup(lambda: done(self.vm.Destroy()))

    def change(self, operation, device, **more):
        done(self.vm.Reconfigure(vim.vm.ConfigSpec(deviceChange=[Change(operation=operation, device=device, **more)])))

    def devices(self, kind):
        return [d for d in self.vm.config.hardware.device if isinstance(d, kind)]

    def test_the_tables_are_complete(self):
        table = (Path(os.environ["SRC"]) / "api/vim/vm/config.c").read_text().split("nic_setting_table")[0]
        self.assertLessEqual(set(re.findall(r"""\{ "([\w.]+)", '""", table)), {row[0] for row in MEMBERS + FIXED})

    def test_members(self):
        for path, values, *where in MEMBERS:
            for value in values:
                with self.subTest(f"{path} = {value}"):
                    done(self.vm.Reconfigure(spec_with(path, value)))
                    config = self.vm.config
                    self.assertEqual(read(config, where[0] if where else path), value)
                    done(self.vm.Reconfigure(spec_with(path, value)))
                    self.assertEqual(self.vm.config.changeVersion, config.changeVersion)

    def test_refused_members(self):
        before = self.vm.config.changeVersion
        for path, only, other in FIXED:
            with self.subTest(path):
                done(self.vm.Reconfigure(spec_with(path, only)))
                self.assertEqual(read(self.vm.config, path), only)
                self.assertRaises(vmodl.fault.NotSupported, done, self.vm.Reconfigure(spec_with(path, other)))
        for path, value in (("guestId", "nonsenseGuest"), ("version", "vmx-99"), ("uuid", "12"), ("numCPUs", -1),
                            ("maxMksConnections", 2), ("changeVersion", "old"), ("bootOptions.bootDelay", 1 << 20)):
            with self.subTest(path):
                self.assertRaises(vmodl.MethodFault, done, self.vm.Reconfigure(spec_with(path, value)))
        self.assertEqual(self.vm.config.changeVersion, before)

    def test_multi_writer(self):
        disk = disk_of(self.vm)
        disk.backing.sharing = "sharingMultiWriter"
        self.assertRaisesRegex(vmodl.MethodFault, "it is thin", self.change, "edit", disk)
        backing = Device.VirtualDisk.FlatVer2BackingInfo(diskMode="independent_persistent", eagerlyScrub=True,
                                                         sharing="sharingMultiWriter")
        self.change("add", Device.VirtualDisk(key=-1, controllerKey=disk.controllerKey, unitNumber=1,
                                              capacityInKB=4096, backing=backing), fileOperation="create")
        own, shared = self.devices(Device.VirtualDisk)
        self.assertEqual([own.backing.sharing, shared.backing.sharing], ["sharingNone", "sharingMultiWriter"])
        done(self.vm.PowerOn())
        self.assertEqual(self.devices(Device.VirtualDisk)[1].backing.sharing, "sharingMultiWriter")
        done(self.vm.PowerOff())
        shared.backing.sharing = "sharingNone"
        self.change("edit", shared)
        self.assertEqual(self.devices(Device.VirtualDisk)[1].backing.sharing, "sharingNone")

    def test_lists(self):
        nic, = self.devices(Device.VirtualEthernetCard)
        order = [Boot.BootableEthernetDevice(deviceKey=nic.key), Boot.BootableFloppyDevice(),
                 Boot.BootableCdromDevice(),
                 Boot.BootableDiskDevice(deviceKey=disk_of(self.vm).key)]
        done(self.vm.Reconfigure(spec_with("bootOptions.bootOrder", order)))
        self.assertEqual(repr(list(self.vm.config.bootOptions.bootOrder)), repr(order))
        done(self.vm.Reconfigure(spec_with("cpuAllocation.shares", vim.SharesInfo(level="custom", shares=77))))
        self.assertEqual(self.vm.config.cpuAllocation.shares.shares, 77)
        for value, expected in (("1", ["1"]), ("", [])):
            done(self.vm.Reconfigure(spec_with("extraConfig", [vim.option.OptionValue(key="guestinfo.a",
                                                                                      value=value)])))
            self.assertEqual([o.value for o in self.vm.config.extraConfig if o.key == "guestinfo.a"], expected)

    def test_members_of_devices(self):
        nic, video = Device.VirtualEthernetCard, Device.VirtualVideoCard
        for kind, members in (
                (nic, {"addressType": "manual", "macAddress": "00:50:56:01:02:03"}),
                (nic, {"addressType": "assigned", "macAddress": "00:50:56:a1:02:04"}),
                (nic, {"wakeOnLanEnabled": True, "uptCompatibilityEnabled": True}),
                (nic, {"connectable.startConnected": False, "connectable.allowGuestControl": False}),
                (Device.VirtualDisk, {"backing.diskMode": "independent_persistent", "capacityInKB": 16384}),
                (Device.VirtualDisk, {"storageIOAllocation.limit": 100}), (video, {"videoRamSizeInKB": 32768})):
            with self.subTest(members):
                device, = self.devices(kind)
                for path, value in members.items():
                    parent, _, last = path.rpartition(".")
                    setattr(read(device, parent) if parent else device, last, value)
                self.change("edit", device)
                self.assertEqual({path: read(self.devices(kind)[0], path) for path in members}, members)

    def test_a_guest_gets_the_devices(self):
        (MNT / "boot.flp").write_bytes((Path(os.environ["T"]) / "counter.img").read_bytes()[:512].ljust(1474560, b"\0"))
        image, port = Device.VirtualFloppy.ImageBackingInfo(fileName="[ds] boot.flp"), Device.VirtualSerialPort
        self.change("add", Device.VirtualFloppy(key=-1, backing=image))
        self.change("add", port(key=-1, yieldOnPoll=True, backing=port.FileBackingInfo(fileName="[ds] table/com1.log")))
        self.change("add", Device.VirtualUSBXHCIController(key=-1))
        done(self.vm.Reconfigure(spec_with("bootOptions.bootOrder", [Boot.BootableFloppyDevice()])))
        done(self.vm.Reconfigure(vim.vm.ConfigSpec(cpuHotAddEnabled=True)))
        done(self.vm.PowerOn())
        self.addCleanup(lambda: done(self.vm.PowerOff()))
        subprocess.run(["timeout", "120", "sh", "-c", 'until grep -qs A "$0"; do sleep 0.2; done',
                        MNT / "table/com1.log"],
                       check=True)
        done(self.vm.Reconfigure(vim.vm.ConfigSpec(numCPUs=2)))
        self.assertEqual(json.loads(subprocess.check_output(["hv", "status", "--json", "table"]))["cpus"], 2)
        self.change("add", Device.ParaVirtualSCSIController(key=-1, busNumber=1, sharedBus="noSharing"))
        self.assertEqual(len(self.devices(Device.ParaVirtualSCSIController)), 2)
        for connected in (False, False, True):
            nic, = self.devices(Device.VirtualEthernetCard)
            nic.connectable.connected, nic.connectable.startConnected = connected, True
            self.change("edit", nic)
            self.assertEqual(self.devices(Device.VirtualEthernetCard)[0].connectable.connected, connected)


unittest.main()
