# SPDX-License-Identifier: LGPL-2.1-or-later
"""Run by tools-api.sh: a client that waits as Terraform does sees a route that the guest reports after its address."""
import socket
import struct
import subprocess

from guest import PATIENCE, Port, Service
from inventory import content
from pyVmomi import vim, vmodl

Collector = vmodl.query.PropertyCollector
collector = content.propertyCollector
vm = content.searchIndex.FindByInventoryPath("ha-datacenter/vm/scripted")


def numbers(*values):
    return struct.pack(f">{len(values)}I", *values)


def address(text):
    return numbers(1, 4) + socket.inet_aton(text)


def report(*gateways):
    """Sends one NIC and its default routes, in the format that vmtools/parse_network.c reads."""
    nic = numbers(17) + b"00:0c:29:78:9a:bc\0\0\0" + numbers(1) + address("192.0.2.7") + numbers(24, 0, 0, 0, 0, 0, 0)
    routes = [address("0.0.0.0") + numbers(0, 1) + address(gateway) + numbers(0, 4, 0) for gateway in gateways]
    assert port.request(b"SetGuestInfo  10 " + numbers(3, 1, 1) + nic + numbers(len(routes)) + b"".join(routes)) == "1 "


def follow_changes():
    spec = Collector.FilterSpec(
        objectSet=[Collector.ObjectSpec(obj=vm)],
        propSet=[Collector.PropertySpec(type=vim.VirtualMachine, pathSet=["guest.net", "guest.ipStack"])])
    collector.CreateFilter(spec, False)
    version = ""
    for _ in range(PATIENCE):
        if service.receive():  # the Tools count as running only while they poll
            service.send("OK ")
        if update := collector.WaitForUpdatesEx(version, Collector.WaitOptions(maxWaitSeconds=1)):
            version = update.version
            yield update.filterSet[0].objectSet[0].changeSet


def next_changes_with(text):
    return next(changes for changes in updates if text in str(changes))


subprocess.run(["hv", "start", "scripted", "--paused"], check=True)
port = Port()
subprocess.run(["hv", "resume", "scripted"], check=True)
port.await_boot()
service = Service(port)
updates = follow_changes()
report()
next_changes_with("192.0.2.7")
report("192.0.2.1")
names = [change.name for change in next_changes_with("192.0.2.1")]
assert names == ["guest.ipStack", "guest.net"], names
