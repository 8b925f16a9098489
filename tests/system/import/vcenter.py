# SPDX-License-Identifier: LGPL-2.1-or-later
"""Reads the inventory at GOVC_URL with govc.  "describe" prints it; "files DIR" writes the .vmx files that ESXi has."""
import json
import subprocess
import sys
from pathlib import Path


def govc(*argv):
    return subprocess.run(["govc", *argv], check=True, text=True, stdout=subprocess.PIPE).stdout


def lines(*argv):
    return govc(*argv).splitlines()


def below(path, top):
    return path.partition(top)[2].strip("/")


def machines():
    paths = lines("find", "/", "-type", "m")
    by_id = dict(zip(lines("find", "-i", "/", "-type", "m"), paths))
    folders = {path.rpartition("/")[0] + "/*" for path in paths}
    found = json.loads(govc("vm.info", "-json", *folders))["VirtualMachines"]
    return [(by_id["VirtualMachine:" + vm["Self"]["Value"]], vm) for vm in found]


def nics(vm):
    return [device for device in vm["Config"]["Hardware"]["Device"] if device.get("MacAddress")]


def files(directory):
    for _, vm in machines():
        vmx = Path(directory, vm["Config"]["Files"]["VmPathName"].split("] ")[1])
        digits = bytes.fromhex(vm["Config"]["Uuid"].replace("-", ""))
        keys = {"config.version": 8, "virtualHW.version": 13, "displayName": vm["Name"], "memSize": 16,
                "guestOS": "other", "uuid.bios": digits[:8].hex(" ") + "-" + digits[8:].hex(" ")}
        for n, nic in enumerate(nics(vm)):
            port = nic["Backing"].get("Port")
            own = {"present": "TRUE", "virtualDev": "e1000", "addressType": "vpx",
                   "generatedAddress": nic["MacAddress"]}
            if port:
                own |= {"dvs.switchId": port["SwitchUuid"], "dvs.portgroupId": port["PortgroupKey"], "dvs.portId": n}
            else:
                own["networkName"] = nic["Backing"]["DeviceName"]
            keys |= {f"ethernet{n}.{key}": value for key, value in own.items()}
        vmx.parent.mkdir(parents=True, exist_ok=True)
        vmx.write_text("".join(f'{key} = "{value}"\n' for key, value in keys.items()))


def allocation(config):
    return [config["Shares"]["Level"], config["Reservation"], config["Limit"], config["ExpandableReservation"]]


def describe():
    """One fact in each line.  A VM is known by its file, because its name may have to change."""
    vms = machines()
    file_of = {vm["Self"]["Value"]: vm["Config"]["Files"]["VmPathName"].split("] ")[1] for _, vm in vms}
    networks = dict(zip(lines("find", "-i", "/", "-type", "g"), lines("find", "/", "-type", "g")))
    fields = dict(line.split(maxsplit=1) for line in lines("fields.ls"))
    for path, vm in vms:
        file = file_of[vm["Self"]["Value"]]
        yield "vm", file, below(path, "/vm/"), vm["Config"]["Uuid"], vm["Runtime"]["PowerState"]
        for n, nic in enumerate(nics(vm)):
            key = nic["Backing"].get("Port", {}).get("PortgroupKey")
            name = networks["DistributedVirtualPortgroup:" + key] if key else nic["Backing"]["DeviceName"]
            yield "nic", file, n, name.split("/")[-1]
        for value in vm["CustomValue"] or []:
            yield "attribute", file, fields[str(value["Key"])], value["Value"]
    for path in lines("find", "/", "-type", "f"):
        if below(path, "/vm/"):
            yield "folder", below(path, "/vm/")
    for path in lines("find", "/", "-type", "p"):
        pool, = json.loads(govc("pool.info", "-json", path))["ResourcePools"]
        name = below(path, "/Resources")
        if name:
            yield "pool", name, [allocation(pool["Config"][kind + "Allocation"]) for kind in ("Cpu", "Memory")]
            yield from (("in pool", file_of[vm["Value"]], name) for vm in pool["Vm"] or [])
    categories = {category["name"]: category for category in json.loads(govc("tags.category.ls", "-json"))}
    for tag in json.loads(govc("tags.ls", "-json")):
        category = categories[tag["category_id"]]  # govc puts the name there
        yield "tag", category["name"], category["cardinality"], tag["name"], tag.get("description", "")
        for reference in lines("tags.attached.ls", tag["id"]):
            yield "tagged", file_of[reference.split(":")[1]], category["name"], tag["name"]
    cluster, = lines("find", "/", "-type", "c")
    config = json.loads(govc("object.collect", "-json", cluster, "configurationEx"))[0]["Val"]
    groups = {group["Name"]: group for group in config["Group"] or []}
    for rule in config["Rule"] or []:
        members = groups[rule["VmGroupName"]]["Vm"] if "VmGroupName" in rule else rule["Vm"]
        yield "rule", rule["Name"], bool(rule["Mandatory"]), sorted(file_of[vm["Value"]] for vm in members)


if sys.argv[1] == "files":
    files(sys.argv[2])
else:
    print("\n".join(sorted(" ".join(map(str, fact)) for fact in describe())))
