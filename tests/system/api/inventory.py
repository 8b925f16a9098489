# SPDX-License-Identifier: LGPL-2.1-or-later
"""A pyvmomi session on the test's own host daemon.  pyvmomi checks the name and type of everything that it receives."""
import os
from pathlib import Path
from typing import Any

from client import ADDRESS, TLS
from pyVim.connect import SmartConnect
from pyVim.task import WaitForTask
from pyVmomi import vim, vmodl

MNT = Path(os.environ["MNT"])
PC, Device = vmodl.query.PropertyCollector, vim.vm.device
service = SmartConnect(host=ADDRESS[0], port=ADDRESS[1], user="admin", pwd="secret", sslContext=TLS)
content = service.content
folder = content.rootFolder.childEntity[0].vmFolder
web = content.searchIndex.FindByInventoryPath("ha-datacenter/vm/web")


def done(task: Any) -> Any:
    WaitForTask(task, si=service)
    return task.info.result


def select(kind: Any, *paths: str) -> Any:
    view = content.viewManager.CreateContainerView(content.rootFolder, [kind], True)
    start = PC.ObjectSpec(obj=view, skip=True, selectSet=[PC.TraversalSpec(type=type(view), path="view")])
    return PC.FilterSpec(objectSet=[start], propSet=[PC.PropertySpec(type=kind, pathSet=list(paths), all=not paths)])


def disk_of(owner: Any) -> Any:
    return next(d for d in owner.config.hardware.device if isinstance(d, Device.VirtualDisk))


def create(name: str, **more: Any) -> Any:
    backing = Device.VirtualDisk.FlatVer2BackingInfo(diskMode="persistent", thinProvisioned=True)
    controller = Device.ParaVirtualSCSIController(key=-1, sharedBus="noSharing")
    disk = Device.VirtualDisk(key=-2, controllerKey=-1, unitNumber=0, capacityInKB=8192, backing=backing)
    nic = Device.VirtualE1000(key=-3, backing=Device.VirtualEthernetCard.NetworkBackingInfo(deviceName="VM Network"))
    changes = [Device.VirtualDeviceSpec(operation="add", device=d) for d in (controller, disk, nic)]
    changes[1].fileOperation = "create"
    spec = vim.vm.ConfigSpec(name=name, memoryMB=16, guestId="debian10_64Guest", deviceChange=changes,
                             files=vim.vm.FileInfo(vmPathName="[ds]"), **more)
    return done(folder.CreateVM_Task(spec, web.resourcePool))
