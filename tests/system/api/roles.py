# SPDX-License-Identifier: LGPL-2.1-or-later
"""Run by api-roles.sh.  The limited accounts have the VM web; nothing that they receive may name the VM payroll."""
import contextlib
import os
import re
import stat
import subprocess
import unittest
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from client import Headers, Reply, call, login, request, soap, try_login

VIM = Path(os.environ["SRC"]) / "api/vim"
METHODS = re.findall(r'^\t\{ "(\w+)", (\S+), (\w+)', (VIM / "methods.c").read_text(), re.M)
MACROS = dict(re.findall(r'#define (\w+) "(.*)"', (VIM / "methods.c").read_text() + (VIM / "vim.h").read_text()))
POWER_METHODS = {"PowerOnVM_Task", "PowerOffVM_Task", "ResetVM_Task", "ShutdownGuest", "RebootGuest"}
POWER_OPERATIONS = {"start", "stop", "reset", "reboot", "resume", "status", "list", "watch", "task.list"}
# They name no single VM; many.py tests them.
BATCH_OPERATIONS = {"batch", "batch.list", "schedule.add", "schedule.list", "schedule.remove", "schedule.run",
                    "schedule.set", "task.cancel"}
# Not taken from the product, so that a wrong flag of an operation fails the test.
READ_ONLY_OPERATIONS = set("""
    alarm.list alarm.rule.list alarm.target.list api.status backup.disks backup.job.list backup.limits.show
    backup.list backup.offsite.list backup.site.list backup.status backup.target.list check cluster.status
    counters.list datastore.heartbeats datastore.list datastore.locks disk.changes disk.info drs.plan drs.rule.list
    events file.list folder.list ha.capacity ha.status history host.autostart.status host.certificate
    host.counters.list host.interface.list host.status host.system.status list metrics network.list
    network.options.list snapshot.list status task.list top host.memory.status host.resources host.switch.list
    update.status watch attribute.list tag.category.list tag.list pool.list pool.usage batch.list
""".split())
OPERATOR_OPERATIONS = POWER_OPERATIONS | BATCH_OPERATIONS | {"history", "log", "pause", "suspend"}
COLLECTOR = ("PropertyCollector", "ha-property-collector")
ALL_VMS = ("<propSet><type>VirtualMachine</type><pathSet>name</pathSet></propSet><objectSet><obj type='Folder'>"
           "ha-folder-vm</obj><selectSet><type>Folder</type><path>childEntity</path></selectSet></objectSet>")
admin = login("admin")


def must(reply: Reply) -> Reply:
    assert reply.status == 200, reply.body
    return reply


def account(name: str, role: str, **more: object) -> Headers:
    """Returns the headers of a session for both APIs."""
    must(call(admin, "user.add", name=name, role=role, password="long enough", **more))
    return {"Cookie": "vmware_soap_session=" + try_login(name, "long enough").json["token"]}


def references(reply: Reply) -> set[tuple[str, str]]:
    return set(re.findall(r' type="(\w+)"[^>]*>([^<]+)<', reply.body.decode()))


def read_all(who: Headers, kind: str, moid: str) -> Reply:
    return soap(who, "RetrieveProperties", *COLLECTOR, f"<specSet><propSet><type>{kind}</type><all>true</all></propSet>"
                f"<objectSet><obj type='{kind}'>{moid}</obj></objectSet></specSet>")


def reachable(who: Headers) -> dict[tuple[str, str], Reply]:
    found, pending = {}, {("ServiceInstance", "ServiceInstance")}
    while pending:
        ref = pending.pop()
        found[ref] = read_all(who, *ref)
        pending |= references(found[ref]) - found.keys()
    return found


ROLES = {role: account("a-" + role, role) for role in ("admin", "read-only")}
ROLES |= {role: account("a-" + role, role, vms=["web"]) for role in ("operator", "power")}
must(call(admin, "create", name="payroll", dir="[ds]", memory=16, register=True))
must(call(admin, "snapshot.create", vm="payroll", name="payroll"))
PAYROLL = call(admin, "status", vm="payroll").json
HIDDEN = ("VirtualMachine", str(PAYROLL["id"]))
must(soap(ROLES["admin"], "PowerOffVM_Task", *HIDDEN))
OBJECTS = reachable(ROLES["admin"])


class Roles(unittest.TestCase):
    def assert_hidden(self, reply: Reply) -> None:
        self.assertNotIn(b"payroll", reply.body)
        if reply.status == 200:
            self.assertNotIn(HIDDEN, references(reply))

    def test_objects(self) -> None:
        self.assertLessEqual({"VirtualMachine", "VirtualMachineSnapshot", "Task", "EventManager"},
                             {kind for (kind, _), reply in OBJECTS.items() if b"payroll" in reply.body})
        for ref, reply in OBJECTS.items():
            with self.subTest(ref):
                self.assertNotIn(b"missingSet", reply.body)
                seen = read_all(ROLES["read-only"], *ref)
                self.assertEqual(seen.status, reply.status)
                self.assertNotRegex(seen.body, b"missingSet|a-power")
                self.assertIn(b"NoPermissionFault", read_all(ROLES["operator"], *ref).body)
                self.assert_hidden(read_all(ROLES["power"], *ref))

    def test_methods(self) -> None:
        self.assertGreater(len(METHODS), 130)
        for name, kind, flags in METHODS:
            if name == "Logout" or flags == "ANONYMOUS":
                continue
            query = flags == "QUERY"
            allowed = {"admin": True, "read-only": query, "operator": False, "power": query or name in POWER_METHODS}
            for role, who in ROLES.items():
                with self.subTest(f"{name} as {role}"):
                    self.assertIn(b"ManagedObjectNotFoundFault" if allowed[role] else b"NoPermissionFault",
                                  soap(who, name, "VirtualMachine", "999").body)
            for ref in OBJECTS:
                if ref[0] == MACROS.get(kind, kind.strip('"')) and "WaitFor" not in name and name not in POWER_METHODS:
                    with self.subTest(f"{name} on {ref}"):
                        self.assert_hidden(soap(ROLES["power"], name, *ref))
        for name in POWER_METHODS:
            self.assertIn(b"ManagedObjectNotFoundFault", soap(ROLES["power"], name, *HIDDEN).body)

    def test_searches_and_events(self) -> None:
        index = ("SearchIndex", "ha-searchindex")
        for search in (("FindByUuid", *index, f"<uuid>{PAYROLL['uuid']}</uuid><vmSearch>true</vmSearch>"),
                       ("FindByDatastorePath", *index, f"<path>{PAYROLL['vmx']}</path>"),
                       ("FindByInventoryPath", *index, "<inventoryPath>ha-datacenter/vm/payroll</inventoryPath>"),
                       ("FindChild", *index, "<entity type='Folder'>ha-folder-vm</entity><name>payroll</name>"),
                       ("RetrieveProperties", *COLLECTOR, f"<specSet>{ALL_VMS}</specSet>"),
                       ("QueryEvents", "EventManager", "ha-eventmgr", "<filter/>")):
            with self.subTest(search[0]):
                self.assertIn(HIDDEN, references(must(soap(ROLES["read-only"], *search))))
                self.assert_hidden(soap(ROLES["power"], *search))

    def test_descriptions_need_no_role(self) -> None:
        for name in ("vimService.wsdl", "vimServiceVersions.xml"):
            self.assertIn(b"urn:vim25", must(request("GET", "/sdk/" + name, {})).body)

    def test_operations(self) -> None:
        """An unknown argument is refused after the role check, so nothing runs."""
        for name, operation in request("GET", "/api/operations", admin).json["operations"].items():
            allowed = {"admin": True, "read-only": name in READ_ONLY_OPERATIONS,
                       "operator": name in OPERATOR_OPERATIONS, "power": name in POWER_OPERATIONS | BATCH_OPERATIONS}
            self.assertEqual(operation["role"], "read-only" if allowed["read-only"] else "admin", name)
            self.assertEqual(operation["operator"], allowed["operator"], name)
            for role, who in ROLES.items():
                with self.subTest(f"{name} as {role}"):
                    reply = call(who, name, unknown=1, vm="web", serial=True)
                    self.assertEqual(reply.status, 400 if allowed[role] else 403)
        for name in POWER_OPERATIONS:
            if name in ("list", "watch", "task.list"):
                self.assert_hidden(must(call(ROLES["power"], name)))
            else:
                self.assertEqual(call(ROLES["power"], name, vm="payroll").status, 403)

    def test_the_power_role_has_no_console(self) -> None:
        upgrade = {"Connection": "Upgrade", "Upgrade": "websocket", "Sec-WebSocket-Version": "13",
                   "Sec-WebSocket-Key": "AAAAAAAAAAAAAAAAAAAAAA=="}
        for url in ("/api/screen?vm=web", "/api/serial?vm=web"):
            self.assertEqual(request("GET", url, upgrade | ROLES["power"]).status, 403)
        for url in ("/screen?id=1", "/metrics", "/folder/web/web.vmx?dsName=ds"):
            self.assertEqual(request("GET", url, ROLES["power"]).status, 403)

    def test_a_filter_follows_the_role(self) -> None:
        who = account("demoted", "read-only")
        must(soap(who, "CreateFilter", *COLLECTOR, f"<spec>{ALL_VMS}</spec>"))
        version, = re.findall("<version>.*</version>", soap(who, "WaitForUpdates", *COLLECTOR).body.decode())
        with ThreadPoolExecutor() as pool:
            waiting = pool.submit(soap, who, "WaitForUpdates", *COLLECTOR, version)
            must(call(admin, "user.set", name="demoted", role="power", vms=["web"]))
        self.assertIn(b"<kind>leave<", waiting.result().body)
        self.assert_hidden(must(soap(who, "WaitForUpdates", *COLLECTOR)))


class Secrets(unittest.TestCase):
    """Each place that takes a secret gets SECRET.  Nothing that another role or a local user can read may have it."""

    SECRET = "Zq7Jx4Wv"
    MARKS = re.compile(b"Zq7Jx4Wv|WnE3Sng0V3|pxN0p4NFd2|acTdKeDRXd")  # also in Base64, at each offset
    dir = Path(os.environ["T"])

    @classmethod
    def hv(cls, *args: object) -> str:
        return subprocess.run(["hv", *map(str, args)], input=cls.SECRET + "\n", text=True, check=True, umask=0o022,
                              stdout=subprocess.PIPE).stdout

    @classmethod
    def setUpClass(cls) -> None:
        secret, hv, image = cls.SECRET, cls.hv, cls.dir / "secret.img"
        for name, text in {"secret.img": secret.ljust(1 << 20, "\0"), "user-data": f"#cloud-config\n# {secret}\n",
                           "properties": f"licence={secret}\r\n"}.items():
            (cls.dir / name).touch(0o600)
            (cls.dir / name).write_text(text)
        hv("create", "vault", "--dir", "ds", "-m", 16, "-i", image, "--register", "--user-data", cls.dir / "user-data")
        hv("set", "vault", "--add-property", "licence=string", "--property-file", cls.dir / "properties")
        must(call(admin, "set", vm="vault", settings=dict.fromkeys(["guestinfo.token", "machine.id"], secret)))
        hv("set", "vault", f"vendor.apiKey={secret}", f"RemoteDisplay.vnc.password={secret}")
        hv("ova", "export", "vault", cls.dir / "vault.ova")
        must(call(admin, "snapshot.create", vm="vault", name="kept"))
        must(call(admin, "clone", vm="vault", name="vault2", dir="[ds]"))
        must(call(admin, "start", vm="vault"))
        cls.addClassCleanup(call, admin, "stop", vm="vault", hard=True)
        must(call(admin, "user.add", name="keeper", role="admin", password=secret))
        hv("backup", "target", "add", "safe", cls.dir / "safe", "--password-file", "-")
        hv("alarm", "target", "add", "hook", "http://127.0.0.1:1/" + secret)
        hv("alarm", "target", "add", "mail", "a@example.org", "--smtp", "smtp://127.0.0.1:1", "--user", "a",
           "--password-file", "-")
        assert request("PUT", "/folder/upload.bin?dsName=ds", admin, secret).status < 300
        cls.log_in_to_an_array()
        cls.add_an_offsite_repository()
        cls.give_secrets_that_are_refused()

    @classmethod
    def log_in_to_an_array(cls) -> None:
        for words in (f"new --password {cls.SECRET}-chap", "bind --tid 1"):
            subprocess.run(f"tgtadm --lld iscsi --mode account --user alice --op {words}".split(), check=True)
        found = must(call(admin, "storage.discover", name="127.0.0.1", user="alice", password=cls.SECRET + "-chap"))
        assert found.json["luns"], found.body

    @classmethod
    def add_an_offsite_repository(cls) -> None:
        server = subprocess.Popen(["rclone", "--config", "/dev/null", "serve", "restic", "--addr",
                                   "127.0.0.1:8000", "--user", "site", cls.dir / "remote"],
                                  env=os.environ | {"RCLONE_PASS": cls.SECRET}, stderr=subprocess.PIPE)
        cls.addClassCleanup(server.wait)
        cls.addClassCleanup(server.kill)
        assert any(b"Serving restic" in line for line in server.stderr)
        must(call(admin, "backup.offsite.add", name="copy", url="rest:http://127.0.0.1:8000/site", user="site",
                  secret=cls.SECRET, password=cls.SECRET + " of the repository"))

    @classmethod
    def give_secrets_that_are_refused(cls) -> None:
        """A request that fails leaves a task, an audit record and a line in the log."""
        secret = cls.SECRET
        for name, args in (
                ("backup.target.add", dict(name="nas", location="smb://127.0.0.1/s", user="a", share_password=secret)),
                ("backup.target.add", dict(name="nas", location=f"smb://a:{secret}@127.0.0.1/s")),
                ("backup.target.add", dict(name="nas", location="smb://127.0.0.1/s", options="password=" + secret)),
                ("backup.offsite.add", dict(name="other", url=f"rest:http://a:{secret}@127.0.0.1:1/", password=secret)),
                ("import", dict(source="esxi://127.0.0.1:1", password=secret)),
                ("backup.site.recover", dict(name="safe", password=secret)),
                ("cluster.join", dict(token=secret)),
                ("host.certificate.set", dict(certificate=secret, key=secret))):
            reply = call(admin, name, **args)
            assert reply.status != 200 and b"argument" not in reply.body, (name, reply.body)

    def results(self, who: Headers) -> dict[object, bytes]:
        found: dict[object, bytes] = {ref: reply.body for ref, reply in reachable(who).items()}
        for name in (READ_ONLY_OPERATIONS | OPERATOR_OPERATIONS) - {"start", "stop", "reset", "reboot", "pause",
                                                                    "suspend", "resume", "watch"}:
            more = {"config": True} if name == "status" else {}
            found[name] = call(who, name, **more).body + call(who, name, vm="vault", **more).body
        for name in "properties", "guestinfo":
            found[name] = call(who, name, vm="vault").body
        for url in "/metrics", "/folder/vault/vault.vmx?dsName=ds", "/folder/upload.bin?dsName=ds":
            found[url] = request("GET", url, who).body
        return found

    def test_other_roles(self) -> None:
        seen = {where for where, body in self.results(ROLES["admin"]).items() if self.MARKS.search(body)}
        self.assertLessEqual({"status", "properties"}, seen)
        for role in "read-only", "operator", "power":
            who = ROLES[role] if role == "read-only" else account("vault-" + role, role, vms=["vault"])
            self.assertEqual([where for where, body in self.results(who).items() if self.MARKS.search(body)], [], role)

    def test_local_users(self) -> None:
        def exposed(path: Path) -> list[Path]:
            """The test's own directories may be private only by chance, so their modes do not count."""
            try:
                mode = path.lstat().st_mode
                if stat.S_ISDIR(mode):
                    return [p for entry in path.iterdir() for p in exposed(entry)] if mode & 0o011 else []
                return [path] if stat.S_ISREG(mode) and mode & 0o044 and (
                    path.stat().st_size > 1 << 24 or self.MARKS.search(path.read_bytes())) else []
            except FileNotFoundError:
                return []

        tops = self.dir, Path(os.environ["LUNETTE_CONTROL_DIR"]), Path(os.environ["MNT"])
        self.assertEqual([p for top in tops for entry in top.glob("[!.]*") for p in exposed(entry)], [])
        for process in Path("/proc").glob("[0-9]*"):
            with contextlib.suppress(OSError):
                self.assertNotRegex((process / "cmdline").read_bytes(), self.MARKS)

    def test_a_metadata_image(self) -> None:
        """The copy is a volume after a crash: its journal is in use."""
        copy, image = self.dir / "crashed.lun", self.dir / "metadata.lun"
        subprocess.run(["cp", "--sparse=always", os.environ["IMG"], copy], check=True)
        subprocess.run(["vmfs", "image", copy, image], check=True, umask=0o022, stdout=subprocess.DEVNULL)
        copy.unlink()
        self.assertEqual(stat.S_IMODE(image.stat().st_mode), 0o600)
        packed = subprocess.run(["tar", "-Scf", "-", "-C", self.dir, image.name], check=True, stdout=subprocess.PIPE)
        self.assertIn(b"vault.vmx", packed.stdout)
        self.assertIsNone(self.MARKS.search(packed.stdout))

    def test_a_token_for_metrics(self) -> None:
        who = {"Authorization": "Bearer " + must(call(admin, "token.create", name="m", role="metrics")).json["token"]}
        self.assertIn(b"lunette_host_cpus", must(request("GET", "/metrics", who)).body)
        for name in READ_ONLY_OPERATIONS - {"metrics"}:
            self.assertEqual(call(who, name).status, 403, name)
        self.assertNotIn(b"vault", b"".join(reply.body for reply in reachable(who).values()))
        self.assertEqual(call(admin, "user.add", name="m", role="metrics", password="long enough").status, 400)


unittest.main()
