# SPDX-License-Identifier: LGPL-2.1-or-later
"""Run by api-owners.sh.  The team red has the VM mine.  All that belongs to the other team has "zeta" in its name."""
import http.client
import json
import os
import random
import re
import subprocess
import time
import unittest
from pathlib import Path
from xml.sax.saxutils import escape

from client import ADDRESS, PATIENCE, TLS, Reply, envelope, login, request, try_login

VIM = Path(os.environ["SRC"]) / "api/vim"
DATASTORE = Path(os.environ["MNT"])
MACROS = dict(re.findall(r'#define (\w+) "(.*)"', (VIM / "methods.c").read_text() + (VIM / "vim.h").read_text()))
METHODS = re.findall(r'^\t\{ "(\w+)", (\S+), (\w+),\s+(?:"([\w ]*)"|(\w+))', (VIM / "methods.c").read_text(), re.M)
COLLECTOR = ("PropertyCollector", "ha-property-collector")
MIB = 1 << 20
# Not taken from the product: an operation is closed to owners until it is entered here, and so tested.
OPEN = set("""
    attribute.list attribute.set backup.list backup.restore backup.status clone cluster.status counters.list create
    datastore.list delete disk.create disk.delete disk.info disk.track drs.rule.list events extend file.list folder.list
    folder.put guestinfo history host.autostart.status host.certificate host.status host.system.status list log
    network.list network.options.list pause pool.list pool.put pool.usage properties reboot rename reset resume screen
    sendkey set snapshot.consolidate snapshot.create snapshot.delete snapshot.delete-all snapshot.list snapshot.rename
    snapshot.revert start status stop suspend tag.attach tag.category.list tag.detach tag.list task.cancel task.list
    delete.plan template watch batch batch.list schedule.add schedule.list schedule.remove schedule.run
    schedule.set
""".split())
SEED = int(os.environ.get("LUNETTE_SEED", 1))
connection = http.client.HTTPSConnection(*ADDRESS, context=TLS, timeout=PATIENCE)


def sample(cases, share):
    """All with LUNETTE_SLOW=1.  Otherwise the first, and that share of the others."""
    if os.environ.get("LUNETTE_SLOW"):
        return cases
    return cases[:1] + [case for case in cases[1:] if sample.random.random() < share]


sample.random = random.Random(SEED)


def post(who, url, body):
    """Uses one connection, because thousands of handshakes would take most of the time."""
    if time.monotonic() - post.used > 1:
        connection.close()
    connection.request("POST", url, body.encode(), who)
    response = connection.getresponse()
    reply = Reply(response.status, response.headers, response.read())
    post.used = time.monotonic()
    return reply


post.used = 0


def call(who, operation, /, **args):
    return post(who, "/api/call/" + operation, json.dumps(args))


def must(who, operation, /, **args):
    reply = call(who, operation, **args)
    assert reply.status == 200, (operation, args, reply.body)
    return reply.json


def soap(who, method, kind, moid, arguments=""):
    return post(who, "/sdk", envelope(method, kind, moid, arguments))


def references(reply):
    return set(re.findall(r' type="(\w+)"[^>]*>([^<]+)<', reply.body.decode()))


def read_all(who, kind, moid):
    return soap(who, "RetrieveProperties", *COLLECTOR, f"<specSet><propSet><type>{kind}</type><all>true</all></propSet>"
                f"<objectSet><obj type='{kind}'>{moid}</obj></objectSet></specSet>")


def reachable(who):
    found, pending = {}, {("ServiceInstance", "ServiceInstance")}
    while pending:
        ref = pending.pop()
        found[ref] = read_all(who, *ref)
        pending |= references(found[ref]) - found.keys()
    return found


def finished(who, reply):
    """Returns the reply, or the outcome of its task."""
    task = re.search(rb'<returnval type="Task"[^>]*>([^<]+)<', reply.body)
    while task:
        reply = soap(who, "Fetch", "Task", task[1].decode(), "<prop>info</prop>")
        if b"<state>running<" not in reply.body:
            break
        time.sleep(0.01)
    return reply


def account(name, *grants):
    """Returns the headers of a session for both APIs."""
    must(admin, "user.add", name=name, role="none", password="long enough")
    for grant in grants:
        must(admin, "grant.add", user=name, **grant)
    return {"Cookie": "vmware_soap_session=" + try_login(name, "long enough").json["token"]}


def create(who, name, **more):
    return must(who, "create", name=name, dir="[ds]", memory=16, disks=[{"bytes": MIB, "thin": True}], **more)


def usage(pool):
    return next(row for row in must(admin, "pool.usage")["pools"] if row["name"] == pool)


def latest_backup(name):
    return must(admin, "backup.list", name=name)["backups"][-1]["backup"]


admin = login("admin")
admin_soap = {"Cookie": "vmware_soap_session=" + try_login("admin").json["token"]}
for path in ("teams/red/sub", "teams/zeta-pool"):
    must(admin, "pool.add", name=path)
must(admin, "folder.add", name="red")
must(admin, "folder.add", name="zeta-folder")
must(admin, "tag.category.add", name="env")
must(admin, "tag.add", name="env/prod")
must(admin, "attribute.add", name="cost")
create(admin, "gold", register=True)
must(admin, "set", vm="gold", add_nic="VM Network")
must(admin, "template", vm="gold")
must(admin, "pool.quota", name="teams", templates=["gold"])
red = account("red", {"role": "owner", "pool": "teams/red"}, {"role": "owner", "folder": "red"})
other = account("zeta-user", {"role": "owner", "pool": "teams/zeta-pool"}, {"role": "owner", "folder": "zeta-folder"})
must(other, "clone", vm="gold", name="zeta-vm", folder="zeta-folder")
must(other, "set", vm="zeta-vm", settings={"guestinfo.key": "zeta-secret", "annotation": "zeta-note"})
must(other, "snapshot.create", vm="zeta-vm", name="zeta-snapshot")
must(other, "tag.attach", name="env/prod", vms=["zeta-vm"])
must(other, "attribute.set", name="cost", value="zeta-value", vms=["zeta-vm"])
must(admin, "clone", vm="gold", name="zeta-linked", linked=True, register=True, pool="teams/zeta-pool")
MINE = create(red, "mine")["uid"]
for name in ("iso/linux.iso", "zeta-vm/zeta-image.iso", "zeta-orphan/zeta-orphan.iso"):
    (DATASTORE / name).parent.mkdir(exist_ok=True)
    (DATASTORE / name).write_bytes(bytes(4096))
must(admin, "disk.create", path="[ds] zeta-orphan/zeta-orphan.vmdk", bytes=MIB)
subprocess.run(["hv", "backup", "job", "add", "nightly", os.environ["T"] + "/backups", "--vms",
                "mine,zeta-vm"], check=True)
must(admin, "backup.run", name="nightly")
must(other, "start", vm="zeta-vm")
finished(other, soap(other, "ResetVM_Task", "VirtualMachine", must(admin, "status", vm="zeta-vm")["id"]))

THEIRS = must(admin, "status", vm="zeta-vm")
THEIR_TASK = must(other, "task.list")["tasks"][-1]["id"]
NAMES = ["zeta-vm", THEIRS["uid"], THEIRS["vmx"], THEIRS["drives"][0]["path"], "[ds] zeta-vm", "[ds] zeta-vm/new.vmdk",
         "[ds] zeta-vm/zeta-image.iso", "[ds] mine/../zeta-vm/zeta-vm.vmdk", "[ds] zeta-orphan/zeta-orphan.vmdk",
         "[ds] zeta-orphan/new.vmx", str(DATASTORE / "zeta-vm/zeta-vm.vmdk"), "teams/zeta-pool", "zeta-folder",
         latest_backup("zeta-vm"), THEIRS["nics"][0]["mac"]]
MARKS = re.compile("|".join([r"zeta-[a-z]+", THEIRS["uid"], THEIRS["uuid"], THEIRS["nics"][0]["mac"]]).encode())
OWN, EVERYTHING = reachable(red), reachable(admin_soap)
IN_USE = re.compile(r"-(flat|delta|sesparse|ctk)\.|\.lck")
KEYS = ("scsi0:1.fileName", "ide0:0.fileName", "serial0.fileName", "floppy0.fileName", "nvram", "workingDir",
        "ethernet0.address", "uuid.bios")


def their_state():
    """All that the owner of mine must not change."""
    state = {name: must(admin, name) for name in ("grant.list", "user.list", "token.list", "network.list")}
    for name in ("zeta-vm", "zeta-linked", "gold", "web"):
        vm = must(admin, "status", vm=name, config=True)
        state[name] = [vm.get(key) for key in ("state", "pid", "config", "pool", "folder", "tags", "attributes")]
        state[name].append(must(admin, "snapshot.list", vm=name))
    state["backups"] = must(admin, "backup.list", name="zeta-vm")
    state["pools"] = [(row["name"], row["quota"]) for row in must(admin, "pool.usage")["pools"]]
    state["folders"] = [row["name"] for row in must(admin, "folder.list")["folders"]]
    state["files"] = {str(path): None if IN_USE.search(path.name) else path.read_bytes()
                      for name in ("zeta-vm", "zeta-linked", "zeta-orphan", "gold", "web", "iso")
                      for path in (DATASTORE / name).iterdir()}
    return state


class Case(unittest.TestCase):
    def assert_refused(self, reply, text):
        self.assertNotEqual(reply.status, 200, reply.body)
        self.assertRegex(reply.body.decode(), text)

    def assert_no_leak(self, reply, sent=""):
        leaked = {mark for mark in MARKS.findall(reply.body) if mark.decode() not in sent}
        self.assertFalse(leaked, reply.body[:2000])

    def remove_new_vms(self):
        """Also checks that the VMs of red have only their own files and addresses."""
        for vm in must(red, "list")["machines"]:
            if vm["access"] != "owner":
                continue
            for drive in must(admin, "status", vm=vm["uid"])["drives"]:
                self.assertEqual(os.path.dirname(drive.get("path", vm["vmx"])), os.path.dirname(vm["vmx"]))
            self.assertNotIn(THEIRS["nics"][0]["mac"], [nic["mac"] for nic in vm.get("nics", [])])
            if vm["uid"] != MINE:
                must(admin, "delete", vm=vm["uid"])
            elif vm["name"] != "mine":
                must(admin, "rename", vm=vm["uid"], name="mine")


class A_Reading(Case):
    """These come first: later, the tasks and events of red repeat what it has sent."""

    def test_queries_show_nothing_of_others(self):
        operations = request("GET", "/api/operations", admin).json["operations"]
        self.assertEqual({name for name, operation in operations.items() if operation["owner"]}, OPEN)
        seen_by_admin = 0
        for name in sorted(OPEN):
            arguments = operations[name]["arguments"]
            if operations[name]["changes"]:
                continue
            for vm in ("mine", "gold") if "vm" in arguments else (None,):
                args = {"vm": vm, "config": True, "path": "[ds]", "serial": True}
                args = {key: value for key, value in args.items() if key in arguments}
                with self.subTest(name, vm=vm):
                    self.assert_no_leak(call(red, name, **args))
                seen_by_admin += bool(MARKS.search(call(admin, name, **args).body))
        self.assertGreaterEqual(seen_by_admin, 14)
        self.assertEqual({vm["name"]: vm["access"] for vm in must(red, "list")["machines"]},
                         {"mine": "owner", "gold": "template"})
        self.assertEqual({file["name"] for file in must(red, "file.list", path="[ds]")["files"]},
                         {"mine", "gold", "iso"})
        self.assertEqual([row["name"] for row in must(red, "pool.usage")["pools"]],
                         ["teams", "teams/red", "teams/red/sub"])
        self.assertEqual({row["name"] for row in must(red, "backup.list")["backups"]}, {"mine"})

    def test_objects_show_nothing_of_others(self):
        self.assertLessEqual({"VirtualMachine", "ResourcePool", "Datastore", "Network", "HostSystem"},
                             {kind for kind, _ in OWN})
        for ref, reply in OWN.items():
            with self.subTest(ref):
                self.assertNotIn(b"missingSet", reply.body)
                self.assert_no_leak(reply)
        for ref in EVERYTHING.keys() - OWN.keys():
            with self.subTest(ref):
                self.assert_no_leak(read_all(red, *ref))
        events = ("QueryEvents", "EventManager", "ha-eventmgr", "<filter/>")
        self.assertIn(b"zeta-vm", soap(admin_soap, *events).body)
        self.assertIn(b"mine", soap(red, *events).body)
        self.assert_no_leak(soap(red, *events))

    def test_other_urls(self):
        upgrade = {"Connection": "Upgrade", "Upgrade": "websocket", "Sec-WebSocket-Version": "13",
                   "Sec-WebSocket-Key": "AAAAAAAAAAAAAAAAAAAAAA=="}
        for url in ("/api/screen?vm=zeta-vm", "/api/serial?vm=zeta-vm"):
            self.assertEqual(request("GET", url, upgrade | red).status, 403)
        for method, url in (("GET", "/metrics"), ("GET", "/folder/zeta-vm/zeta-vm.vmx?dsName=ds"),
                            ("PUT", "/folder/mine/new.vmdk?dsName=ds"), ("GET", "/api/download/host.bundle"),
                            ("DELETE", "/folder/zeta-orphan/zeta-orphan.iso?dsName=ds")):
            self.assertEqual(request(method, url, red, "text" if method == "PUT" else None).status, 403, url)
        self.assertEqual(request("GET", f"/screen?id={THEIRS['id']}", red).status, 404)


class B_Generated(Case):
    # With these, a call reaches the check of the argument that is varied.
    USUAL = {"vm": "mine", "vms": ["mine"], "name": "new", "dir": "[ds]", "path": "[ds] mine/new.vmdk", "bytes": MIB,
             "size": MIB, "disk": "scsi0:0", "id": 1, "keys": ["a"], "value": "x", "on": True}
    SPECIAL = {"backup.restore": {"name": "new"}, "pool.put": {"name": "teams/red"}, "folder.put": {"name": "red"},
               "tag.attach": {"name": "env/prod"}, "tag.detach": {"name": "env/prod"},
               "attribute.set": {"name": "cost"}, "log": {"serial": True}}
    # Text that goes only to the owner's own guest or notes.
    FREE_TEXT = {"hostname", "ssh_key", "user_data", "property_file", "description", "guest_os", "value"}

    def setUp(self):
        self.before = their_state()

    def tearDown(self):
        self.assertEqual(their_state(), self.before, f"LUNETTE_SEED={SEED}")

    @staticmethod
    def values(argument, kind, names):
        if kind == "s":
            return names
        if kind == "a":
            return [[name] for name in names] + [["mine", name] for name in names[:2]]
        if kind == "i":
            return [THEIRS["id"], THEIR_TASK] if argument == "id" else []
        if kind != "o":
            return []
        objects = [{key: name, key.split(".")[0] + ".present": "TRUE"} for key in KEYS for name in names]
        if argument == "set":
            objects = [{"settings": settings} for settings in objects]
            objects += [{key: name} for key in ("vm", "attach_disk", "cdrom") for name in names]
        if argument == "disks":
            objects = [{"scsi0:0": {"datastore": name}} for name in names]
        return objects if argument in ("settings", "set", "disks", "expect") else objects[:1]

    def test_operations(self):
        operations = request("GET", "/api/operations", admin).json["operations"]
        for name, operation in sorted(operations.items(), key=lambda item: item[1]["changes"]):
            arguments = operation["arguments"]
            usual = self.USUAL | {"backup": latest_backup("mine") if "backup" in arguments else None}
            base = {key: usual.get(key, "x") for key, kind in arguments.items() if kind.isupper()}
            base |= self.SPECIAL.get(name, {})
            if name not in OPEN:
                self.assertEqual(call(red, name, **base).status, 403, name)
            for argument, kind in sample(list(arguments.items()), 1 if name in OPEN else 0.1):
                few = name not in OPEN or argument in self.FREE_TEXT
                for value in sample(self.values(argument, kind.lower(), NAMES[:1] if few else NAMES), 0.06):
                    args = base | {argument: value}
                    reply = call(red, name, **args)
                    with self.subTest(name, args=args):
                        if name not in ("task.list", "events", "watch"):
                            self.assert_no_leak(reply, json.dumps(args))
                        if name == "batch.list" and args == {"vms": [THEIRS["uid"]]}:
                            self.assertEqual(reply.json, {"vms": []})  # as for the ID of a VM that is gone
                        elif name not in OPEN or (argument in ("vm", "vms", "pool", "folder", "dir") and value):
                            self.assertIn(reply.status, (400, 403), reply.body)
                    if reply.status == 200 and operation["changes"]:
                        self.remove_new_vms()
                        must(admin, "snapshot.delete-all", vm="mine")

    def test_a_refusal_does_not_tell_what_exists(self):
        for operation, argument, present, absent in (
                ("status", "vm", "zeta-vm", "nothing"), ("file.list", "path", "[ds] zeta-vm", "[ds] nothing"),
                ("disk.info", "path", "[ds] zeta-vm/zeta-vm.vmdk", "[ds] nothing/nothing.vmdk"),
                ("backup.list", "name", "zeta-vm", "nothing")):
            first, second = (call(red, operation, **{argument: value}).body.replace(value.encode(), b"")
                             for value in (present, absent))
            self.assertEqual(first, second)

    def test_methods(self):
        foreign = [ref for ref, reply in EVERYTHING.items() if ref not in OWN and MARKS.search(reply.body)]
        foreign = list({kind: (kind, moid) for kind, moid in sorted(foreign)}.values())
        foreign.append(("VirtualMachine", str(THEIRS["id"])))
        self.assertLessEqual({"VirtualMachineSnapshot", "Task", "Folder", "ResourcePool"},
                             {kind for kind, _ in foreign})
        mine = ("VirtualMachine", str(must(red, "status", vm="mine")["id"]))
        receivers = {kind: (kind, moid) for kind, moid in sorted(OWN)} | {"VirtualMachine": mine}
        self.assertGreater(len(METHODS), 130)
        for name, kind, flags, parameters, macro in METHODS:
            if name == "Logout" or "WaitFor" in name or flags == "ANONYMOUS":
                continue
            kind = MACROS.get(kind, kind.strip('"'))
            calls = [(ref, "") for ref in sorted(foreign, key=lambda ref: ref[0] != kind)]
            receiver = receivers.get(kind)
            for parameter in (parameters or MACROS.get(macro, "")).split() if receiver else ():
                texts = NAMES[:5] if re.search("(?i)name|path|uuid|id$", parameter) else []
                calls += [(receiver, f"<{parameter}>{escape(text)}</{parameter}>") for text in texts]
                if not texts and re.search("(?i)pool|folder|list|entity|obj|vm|snapshot|container|add", parameter):
                    calls += [(receiver, f"<{parameter} type='{ref[0]}'>{ref[1]}</{parameter}>") for ref in foreign]
            for ref, arguments in sample(calls, 0.08):
                reply = finished(red, soap(red, name, *ref, arguments))
                with self.subTest(name, ref=ref, arguments=arguments):
                    self.assert_no_leak(reply, arguments)
                    self.assertTrue(ref not in foreign or reply.status != 200)
                if flags != "QUERY" and reply.status == 200:
                    self.remove_new_vms()
        must(admin, "template", vm="mine", undo=True)
        must(admin, "snapshot.delete-all", vm="mine")
        call(admin, "stop", vm="mine", hard=True)

    def test_devices_of_a_spec(self):
        mine = ("VirtualMachine", must(red, "status", vm="mine")["id"])
        spec = ("<spec xmlns:xsi='http://www.w3.org/2001/XMLSchema-instance'><deviceChange><operation>add</operation>{}"
                "<device xsi:type='VirtualDisk'><key>-1</key><backing xsi:type='VirtualDiskFlatVer2BackingInfo'>{}"
                "<diskMode>persistent</diskMode></backing><controllerKey>1000</controllerKey>"
                "<capacityInKB>1024</capacityInKB></device></deviceChange></spec>")
        creates = "<fileOperation>create</fileOperation>"
        for name in sample(NAMES[3:10], 0.2):
            for how, backing in (("", f"<fileName>{name}</fileName>"), (creates, f"<fileName>{name}</fileName>"),
                                 (creates, f"<fileName>[ds]</fileName><parent><fileName>{name}</fileName></parent>")):
                reply = finished(red, soap(red, "ReconfigVM_Task", *mine, spec.format(how, backing)))
                self.assertIn(b"<state>error<", reply.body, backing)
                self.assert_no_leak(reply, backing)
        reply = finished(red, soap(red, "ReconfigVM_Task", *mine, spec.format(creates, "<fileName>[ds]</fileName>")))
        self.assertIn(b"<state>success<", reply.body)
        self.remove_new_vms()


class C_Work(Case):
    def setUp(self):
        self.pool = "teams/" + self.id().split(".")[-1]
        must(admin, "pool.add", name=self.pool)
        self.who = account(self.pool[6:30], {"role": "owner", "pool": self.pool})

    def test_life_of_a_vm(self):
        who = self.who
        must(who, "clone", vm="gold", name="life", hostname="life")
        must(who, "set", vm="life", cpus=2, cdrom="[ds] iso/linux.iso", device="new", add_disk=MIB,
             settings={"guestinfo.a": "b"})
        self.assertEqual(must(who, "status", vm="life", config=True)["config"]["guestinfo.a"], "b")
        for key in ("uuid.bios", "sched.cpu.affinity", "ethernet0.allowGuestMacs", "vendor.key", "serial0.present"):
            self.assert_refused(call(who, "set", vm="life", settings={key: "1"}), "an owner cannot set " + key)
        self.assert_refused(call(who, "set", vm="life", attach_disk="[ds] life/life-flat.vmdk"), "only a disk")
        for operation in ("start", "delete", "snapshot.create"):
            self.assert_refused(call(who, operation, vm="gold"), "does not allow this")
        must(admin, "backup.job.set", name="nightly", vms=["life"])
        must(admin, "backup.run", name="nightly")
        backup = must(who, "backup.list")["backups"][0]["backup"]
        must(who, "backup.restore", backup=backup, replace=True)
        must(who, "backup.restore", backup=backup, name="copy")
        must(who, "delete", vm="life")
        must(who, "backup.restore", backup=backup, replace=True)
        self.assertEqual({vm["name"]: vm.get("pool") for vm in must(who, "list")["machines"]},
                         {"life": self.pool, "copy": self.pool, "gold": None})
        self.assertEqual([usage(self.pool)[key] for key in ("cpus", "disk_bytes")], [4, 4 * MIB])
        must(admin, "pool.quota", name=self.pool, cpus=4)
        must(who, "set", vm="life", cpus=1)
        must(who, "set", vm="copy", cpus=3)
        directories = set(DATASTORE.iterdir())
        self.assert_refused(call(who, "backup.restore", backup=backup, replace=True), "uses 4 of 4")
        self.assert_refused(call(who, "backup.restore", backup=backup, name="third"), "uses 4 of 4")
        self.assertEqual(set(DATASTORE.iterdir()), directories)

    def test_each_way_to_grow(self):
        who, pool = self.who, self.pool
        create(who, "grow", cpus=2)
        must(who, "snapshot.create", vm="grow", name="large")
        must(who, "set", vm="grow", cpus=1)
        create(admin, "outside", register=True)
        must(admin, "pool.quota", name=pool, cpus=1, memory=16, disk=MIB, snapshots=1, networks=[])
        directories, used = set(DATASTORE.rglob("*")), usage(pool)
        for user, operation, args, text in (
                (who, "set", {"cpus": 3}, "vCPUs: it uses 1 of 1, and this needs 2 more"),
                (who, "set", {"settings": {"memSize": "32"}}, "memory: it uses 16 MiB of 16 MiB"),
                (who, "set", {"add_disk": MIB}, "disk space"), (who, "set", {"add_nic": "VM Network"}, "may not use"),
                (who, "extend", {"disk": "scsi0:0", "size": 2 * MIB}, "disk space"),
                (who, "snapshot.create", {}, "snapshots: it uses 1 of 1"), (who, "snapshot.revert", {"id": 1}, "vCPUs"),
                (who, "clone", {"name": "second"}, "vCPUs"),
                (admin, "set", {"attach_disk": "[ds] outside/outside.vmdk"}, "disk space")):
            self.assert_refused(call(user, operation, vm="grow", **args), text)
        self.assert_refused(call(who, "create", name="second", dir="[ds]"), "vCPUs")
        self.assert_refused(call(who, "disk.create", path="[ds] grow/more.vmdk", bytes=MIB), "disk space")
        self.assert_refused(call(admin, "pool.put", name=pool, vms=["outside"]), "vCPUs")
        must(admin, "pool.add", name="apart")
        must(admin, "pool.put", name="apart", vms=["outside"])
        self.assert_refused(call(admin, "pool.rename", name="apart", to=pool + "/apart"), "vCPUs")
        must(admin, "unregister", vm="outside")
        self.assert_refused(call(admin, "register", vm="[ds] outside/outside.vmx", pool=pool), "vCPUs")
        self.assertEqual((set(DATASTORE.rglob("*")), usage(pool)), (directories, used))

        self.assertIn("keep what they have", str(must(admin, "pool.quota", name=pool, cpus=0)))
        must(who, "start", vm="grow")
        must(who, "stop", vm="grow", hard=True)
        must(who, "snapshot.delete-all", vm="grow")
        must(who, "set", vm="grow", remove="scsi0:0")
        self.assertEqual([usage(pool)[key] for key in ("snapshots", "disk_bytes")], [0, MIB])
        must(who, "disk.delete", path="[ds] grow/grow.vmdk")
        self.assertEqual(usage(pool)["disk_bytes"], 0)
        must(admin, "pool.quota", name=pool, unlimited=["cpus", "memory"], datastores=[])
        self.assert_refused(call(who, "create", name="second", dir="[ds]"), 'may not use the datastore \\\\"ds')
        must(admin, "network.add", name="spare", user=True)
        must(admin, "pool.quota", name=pool, datastores=["ds"], networks=["spare"])
        self.assert_refused(call(admin, "network.remove", name="spare"), "pool " + pool)
        must(who, "delete", vm="grow")
        self.assertEqual(usage(pool)["cpus"], 0)

    def test_a_quota_judges_the_wanted_vm(self):
        who, pool = self.who, self.pool
        must(admin, "network.add", name="allowed", user=True)
        create(admin, "large", register=True, cpus=4)
        must(admin, "set", vm="large", memory=64, add_nic="VM Network")
        must(admin, "pool.add", name=pool + "/sub")
        must(admin, "pool.quota", name=pool, cpus=8, memory=48, networks=["allowed"], templates=["large"])
        source = ("VirtualMachine", must(admin, "status", vm="large")["id"])
        (folder,) = references(soap(who, "Fetch", *source, "<prop>parent</prop>"))
        xsi = "xmlns:xsi='http://www.w3.org/2001/XMLSchema-instance'"
        change = ("<deviceChange><operation>{}</operation><device xsi:type='VirtualVmxnet3'><key>{}</key><backing "
                  "xsi:type='VirtualEthernetCardNetworkBackingInfo'><deviceName>{}</deviceName></backing></device>"
                  "</deviceChange>").format

        def clone(name, changes):
            return finished(who, soap(who, "CloneVM_Task", *source, f"<folder type='Folder'>{folder[1]}</folder>"
                                      f"<name>{name}</name><spec {xsi}><location/><config><numCPUs>1</numCPUs>"
                                      f"<memoryMB>16</memoryMB>{changes}</config></spec>")).body

        directories = set(DATASTORE.iterdir())
        self.assertIn(b"may not use the network", clone("kept", ""))
        self.assert_refused(call(who, "clone", vm="large", name="bad", set={"cpus": 3, "cores": 2}), "cores")
        self.assert_refused(call(who, "clone", vm="large", name="ISO"), "directory for CD images")
        self.assertEqual(set(DATASTORE.iterdir()), directories)
        self.assertIn(b"<state>success<", clone("edited", change("edit", 4000, "allowed")))
        self.assertIn(b"<state>success<",
                      clone("replaced", change("remove", 4000, "VM Network") + change("add", -1, "allowed")))
        for name in ("edited", "replaced"):
            vm = must(who, "status", vm=name)
            self.assertEqual([vm["cpus"], [nic["network"] for nic in vm["nics"]]], [1, ["allowed"]])
        spec = "<name>small</name><files><vmPathName>[ds]</vmPathName></files><memoryMB>16</memoryMB>"
        reply = finished(who, soap(who, "CreateVM_Task", *folder, f"<config>{spec}</config>"))
        self.assertIn(b"<state>success<", reply.body)
        self.assertEqual(usage(pool)["memory_bytes"], 48 * MIB)

        must(who, "delete", vm="small")
        must(who, "pool.put", name=pool + "/sub", vms=["edited"])
        must(who, "clone", vm="edited", name="sibling")
        self.assertEqual(must(who, "status", vm="sibling")["pool"], pool + "/sub")
        self.assertLessEqual(must(who, "pool.usage")["pools"][0].keys(), {"name", "id", "quota"})
        self.assert_refused(call(admin, "user.set", name=pool[6:30], role="read-only"), "has grants")

    def test_permissions(self):
        manager = ("AuthorizationManager", "ha-authmgr")
        create(self.who, "permitted")
        vm = must(admin, "status", vm="permitted")["id"]
        (_, pool), = references(soap(self.who, "Fetch", "VirtualMachine", vm, "<prop>resourcePool</prop>"))
        entity = f"<entity type='ResourcePool'>{pool}</entity>"
        grant = {"role": "owner", "pool": self.pool, "group": "staff"}
        change = (f"{entity}<permission><principal>staff</principal><group>true</group><roleId>-102</roleId>"
                  "<propagate>true</propagate></permission>")
        self.assertIn(b"NoPermission", soap(self.who, "SetEntityPermissions", *manager, change).body)
        self.assertEqual(soap(admin_soap, "SetEntityPermissions", *manager, change).status, 200)
        self.assertIn(grant, must(admin, "grant.list")["grants"])
        query = f"<entity type='VirtualMachine'>{vm}</entity><inherited>true</inherited>"
        for who, owners in ((admin_soap, [b"staff", b"test_permissions"]), (self.who, [b"test_permissions"])):
            found = soap(who, "RetrieveEntityPermissions", *manager, query).body
            found = re.findall(rb"<principal>([^<]*)</principal><group>\w+</group><roleId>-102", found)
            self.assertEqual(sorted(found), owners)
        soap(admin_soap, "RemoveEntityPermission", *manager, f"{entity}<user>staff</user><isGroup>true</isGroup>")
        self.assertNotIn(grant, must(admin, "grant.list")["grants"])

    def test_grants(self):
        who, pool = self.who, self.pool
        create(who, "granted")
        token = {"Authorization": "Bearer " + must(admin, "token.create", name="robot", role="none")["token"]}
        self.assertEqual(must(token, "list")["machines"], [])
        allowed = {"read-only": "status history", "power": "status stop", "operator": "status history stop pause",
                   "owner": "status history stop pause snapshot.list template"}
        for role, operations in allowed.items():
            must(admin, "grant.add", role=role, token="robot", pool=pool)
            for operation in allowed["owner"].split():
                self.assertEqual(call(token, operation, vm="granted").status != 403, operation in operations.split())
                self.assertEqual(call(token, operation, vm="zeta-vm").status, 403)
        must(admin, "pool.rename", name=pool, to="renamed")
        must(admin, "pool.add", name=pool)
        must(token, "status", vm="granted")
        self.assert_refused(call(token, "create", name="stray", dir="[ds]", pool=pool), "do not own")
        must(admin, "token.revoke", name="robot")
        token = {"Authorization": "Bearer " + must(admin, "token.create", name="robot", role="none")["token"]}
        self.assertEqual(call(token, "status", vm="granted").status, 403)
        must(admin, "pool.put", name="/", vms=["granted"])
        self.assertEqual(call(who, "status", vm="granted").status, 403)
        self.assert_refused(call(admin, "pool.remove", name="renamed"), r"the grant\W+test_grants\W+uses it")
        must(admin, "user.add", name="reader", password="long enough")
        self.assert_refused(call(admin, "grant.add", role="owner", user="reader", pool=pool), "--role none")
        self.assert_refused(call(admin, "grant.add", role="owner", group="staff"), "needs --pool or --folder")


unittest.main()
