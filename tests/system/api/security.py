# SPDX-License-Identifier: LGPL-2.1-or-later
"""Run by api-security.sh.  Routes and methods are read from the server's own tables, so new ones are covered."""
import base64
import json
import os
import re
import socket
import subprocess
import time
import unittest
from pathlib import Path
from typing import Callable

from client import ADDRESS, Reply, call, connect, envelope, login, request, soap, soap_login, try_login

SRC, MNT, T = (Path(os.environ[name]) for name in ("SRC", "MNT", "T"))
UPGRADE = {"Connection": "Upgrade", "Upgrade": "websocket", "Sec-WebSocket-Version": "13",
           "Sec-WebSocket-Key": "AAAAAAAAAAAAAAAAAAAAAA=="}
PUBLIC = {("GET", "/"), ("GET", "/ui*"), ("POST", "/api/session"), ("GET", "/sdk/vimServiceVersions.xml"),
          ("GET", "/sdk/vimService.wsdl"), ("POST", "/sdk*"), ("POST", "/pbm*"),
          ("POST", "/api")}  # JSON-RPC has the session in its body; tags.py checks the refusals
QUERIES = r"check|.*(status|list)|metrics|events|top|datastore\.(heartbeats|locks)|disk\.(info|changes)|drs\.plan"
QUERIES = rf"(?!(user|token|storage|import|schedule)\.list)({QUERIES}|history|watch|host\.certificate)"
QUERIES += r"|backup\.(disks|limits\.show)|host\.resources|ha\.capacity|pool\.usage"
OPERATORS = {"start", "stop", "reset", "reboot", "pause", "resume", "suspend", "status", "history", "log", "list",
             "watch", "task.list"}
WITHOUT_VM = r"list|watch|task\.(list|cancel)|batch.*|schedule\..*"
SOAP_QUERIES = ".*(Retrieve|Property|Filter|Updates|View)|Log|Session|Current|Fetch|Find|Search|Query|Refresh|Reload"
SOAP_QUERIES += "|.*(Collector|Events|Descriptor)|AcquireClone|CloneSession|Browse|ValidateHost|CreateImportSpec"
SOAP_QUERIES += "|HttpNfcLease(Progress|GetManifest)|PbmQuery|(Does|Get)CustomizationSpec"


def wait_for(condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + 120
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.1)


class Case(unittest.TestCase):
    def setUp(self) -> None:
        self.admin, self.viewer = login("admin"), login("viewer")

    def expect(self, status: int, reply: Reply, text: str = "") -> None:
        self.assertEqual(reply.status, status, reply.body[:1000])
        self.assertIn(text.encode(), reply.body)


class Accounts(Case):
    def token(self, name: str, **arguments: object) -> dict[str, str]:
        reply = call(self.admin, "token.create", name=name, **arguments)
        self.expect(200, reply)
        self.addCleanup(call, self.admin, "token.revoke", name=name)
        return {"Authorization": "Bearer " + json.loads(reply.body)["token"]}

    def test_operator(self) -> None:
        self.expect(200, call(self.admin, "create", name="private", dir="[ds]", memory=16, register=True))
        operator = self.token("operator", vms=["web"])
        for name in json.loads(request("GET", "/api/operations", operator).body)["operations"]:
            for route in ("call", "task"):
                with self.subTest(name):
                    for vm in ("private", "[ds] private/private.vmx"):
                        status = request("POST", f"/api/{route}/{name}", operator, json.dumps({"vm": vm})).status
                        self.assertEqual(status, 400 if re.fullmatch(WITHOUT_VM, name) else 403)
                    if name not in OPERATORS and not re.fullmatch(WITHOUT_VM, name):
                        self.expect(403, request("POST", f"/api/{route}/{name}", operator, '{"vm": "web"}'))
        for name in ("list", "watch", "task.list"):
            reply = call(operator, name)
            self.expect(200, reply, "" if name == "task.list" else '"web"')
            self.assertNotIn(b"private", reply.body)
        for name, arguments in (("history", {}), ("list", {"dirs": ["[ds]"]}), ("log", {"vm": "web"}),
                                ("status", {"vm": "web", "config": True})):
            self.expect(403, call(operator, name, **arguments))
        for name in ("pause", "resume"):
            self.expect(200, call(operator, name, vm="web"))
        for status, url in ((101, "/api/screen?vm=web"), (403, "/api/screen?vm=private")):
            self.expect(status, request("GET", url, UPGRADE | operator))
        for vm in call(self.admin, "backup.status").json["vms"]:
            reply = request("GET", "/api/screen?vm=" + vm["uid"], UPGRADE | operator)
            self.expect(101 if vm["name"] == "web" else 403, reply)
        for url in ("/folder/web/web.vmx?dsName=ds", "/api/download/host.bundle", "/metrics"):
            self.expect(403, request("GET", url, operator))

        granted = self.token("follower", vms=["private"])
        self.expect(200, call(self.admin, "rename", vm="private", name="renamed"))
        self.expect(200, call(granted, "status", vm="renamed"))
        self.expect(200, call(self.admin, "delete", vm="renamed"))
        self.expect(200, call(self.admin, "create", name="renamed", dir="[ds]", memory=16, register=True))
        self.expect(403, call(granted, "status", vm="renamed"))
        self.expect(200, call(self.admin, "delete", vm="renamed"))

    def test_operator_has_no_vsphere_api(self) -> None:
        def log_in() -> Reply:
            return soap({}, "Login", "SessionManager", "ha-sessionmgr",
                        "<userName>olga</userName><password>long enough</password>")

        def read_tasks(cookie: str) -> Reply:
            return soap({"Cookie": cookie}, "Fetch", "TaskManager", "ha-taskmgr", "<prop>recentTask</prop>")

        self.expect(200, call(self.admin, "user.add", name="olga", password="long enough"))
        self.addCleanup(call, self.admin, "user.remove", name="olga")
        earlier = log_in().headers["Set-Cookie"].split(";")[0]
        self.expect(200, read_tasks(earlier))
        self.expect(200, call(self.admin, "user.set", name="olga", role="operator", vms=["web"]))
        self.expect(500, log_in(), "NoPermission")
        for cookie in earlier, "vmware_soap_session=" + try_login("olga", "long enough").json["token"]:
            self.expect(500, read_tasks(cookie), "an operator cannot use")

    def test_token(self) -> None:
        reader, writer = self.token("reader"), self.token("writer", role="admin")
        self.expect(200, call(reader, "list"))
        self.expect(403, call(reader, "token.create", name="more", role="admin"))
        self.expect(400, request("POST", "/api/task/token.create", writer, '{"name": "more"}'), "secret")
        for path in Path(os.environ["LUNETTE_STATE_DIR"]).glob("*.[jl][so]*"):
            self.assertNotIn(writer["Authorization"][-64:].encode(), path.read_bytes(), path)
        headers = "".join(f"{name}: {value}\r\n" for name, value in (UPGRADE | writer).items())
        with connect() as s, s.makefile("rb") as stream:
            s.sendall(f"GET /api/screen?vm=web HTTP/1.1\r\nHost: localhost\r\n{headers}\r\n".encode())
            self.assertTrue(any(b"RFB 003" in line for line in stream))
            self.expect(200, call(self.admin, "token.revoke", name="writer"))
            self.assertLess(len(stream.read()), 8)
        self.expect(401, call(writer, "list"), "revoked")

    def test_user(self) -> None:
        def log_in(password: str) -> Reply:
            return request("POST", "/api/session", {}, json.dumps({"user": "carol", "password": password}))

        self.expect(400, call(self.admin, "user.add", name="carol", password="short"))
        self.expect(200, call(self.admin, "user.add", name="carol", password="planted one", role="admin"))
        self.expect(401, log_in("planted two"))
        carol = {"Authorization": "Bearer " + json.loads(log_in("planted one").body)["token"]}
        self.assertNotIn(b"$", call(carol, "user.list").body)
        self.expect(200, call(self.admin, "user.set", name="carol", role="read-only"))
        self.expect(403, call(carol, "user.list"))
        self.expect(200, call(self.admin, "user.set", name="carol", password="planted two"))
        self.expect(401, call(carol, "list"))
        self.expect(200, log_in("planted two"))
        self.expect(200, call(self.admin, "user.remove", name="carol"))
        self.expect(401, log_in("planted two"))
        for path in Path(os.environ["LUNETTE_STATE_DIR"]).glob("*.[jl][so]*"):
            self.assertNotIn(b"planted", path.read_bytes(), path)

    def test_host_paths(self) -> None:
        scratch = os.environ["T"]
        for target in (scratch, "/mnt/.." + scratch):
            self.expect(403, call(self.admin, "backup.job.add", name="job", target=target, all=True))
        for device in (scratch + "/counter.img", "/dev/disk/by-id/../../.." + scratch):
            self.expect(403, call(self.admin, "datastore.add", name="other", device=device))
        self.expect(403, call(self.admin, "datastore.add", name="other", device="[ds] a.img",
                              options=f"rw,pidfile={scratch}/pid"))
        self.expect(400, request("GET", f"/api/download/host.bundle?file={scratch}/bundle", self.admin))
        self.expect(400, request("GET", "/api/download/list", self.admin))
        self.expect(403, request("GET", "/api/download/host.bundle", self.viewer))
        self.assertEqual(request("GET", "/api/download/host.bundle", self.admin).body[:2], b"\x1f\x8b")

    def test_download_name(self) -> None:
        url = "/folder/a%22%3Cb%3E%20%C3%BC.html?dsName=ds"
        self.expect(201, request("PUT", url, self.admin, "<script>"))
        reply = request("GET", url, self.admin)
        self.assertEqual(reply.headers["Content-Disposition"],
                         "attachment; filename*=UTF-8''a%22%3Cb%3E%20%C3%BC.html")
        self.assertEqual(reply.headers["Content-Type"], "application/octet-stream")


class Access(Case):
    def test_routes(self) -> None:
        routes = re.findall(r'\{ "([A-Z]+)", "(/.*?)"', (SRC / "api/http/routes.c").read_text())
        self.assertGreater(len(routes), 10)
        self.expect(404, request("GET", "/rest/com/vmware/cis/session", self.admin))
        self.expect(200, call(self.admin, "api.set", mode="vcenter"))
        self.addCleanup(call, self.admin, "api.set", mode="esxi")
        for method, pattern in set(routes) - PUBLIC:
            for who in ({}, {"Authorization": "Bearer " + "0" * 32}):
                with self.subTest(pattern):
                    self.expect(401, request(method, pattern.replace("*", "list"), who))
        for method in ("GET", "HEAD", "PUT", "DELETE"):
            self.expect(403, request(method, "/folder/web/web.vmx?dsName=ds", self.viewer))
        self.expect(403, request("GET", "/screen?id=1", self.viewer))

    def test_operations(self) -> None:
        operations = request("GET", "/api/operations", self.viewer).json["operations"]
        self.assertGreater(len(operations), 50)
        for name in operations:
            for url in ("/api/call/" + name, "/api/task/" + name):
                with self.subTest(url):
                    self.expect(401, request("POST", url, {}))
                    if not re.fullmatch(QUERIES, name):
                        self.expect(403, request("POST", url, self.viewer), "administrator role")
        self.expect(200, call(self.viewer, "list"), '"[ds] web/web.vmx"')
        for name in ("task.start", "host.call", "backup.vm", "restore.new", "screenshot", "guest", "peer.alarms"):
            self.expect(400, call(self.admin, name), "no operation")

    def test_soap_methods(self) -> None:
        methods = re.findall(r'^\t\{ "(\w+)"', (SRC / "api/vim/methods.c").read_text(), re.M)
        documented = (SRC / "doc/vsphere-api.md").read_text()
        viewer = soap_login("viewer")
        self.assertGreater(len(methods), 70)
        for name in methods:
            with self.subTest(name):
                self.assertTrue(f"`{name}`" in documented)
                self.expect(500, soap({}, name, "VirtualMachine", "1"), "NotAuthenticated")
                if not re.match(SOAP_QUERIES, name):
                    self.expect(500, soap(viewer, name, "VirtualMachine", "1"), "NoPermission")
        self.assertEqual(re.findall(r'"(\w+)", "\w+", ANONYMOUS', (SRC / "api/vim/methods.c").read_text()),
                         ["RetrieveServiceContent", "Login", "CloneSession", "PbmRetrieveServiceContent"])

    def test_websockets(self) -> None:
        for url in ("/api/screen?vm=web", "/api/serial?vm=web"):
            for status, who in ((401, {}), (403, self.viewer), (101, self.admin),
                                (403, self.admin | {"Origin": "https://other.invalid"})):
                self.expect(status, request("GET", url, UPGRADE | who))

    def test_logout_closes_the_console(self) -> None:
        headers = "".join(f"{name}: {value}\r\n" for name, value in (UPGRADE | self.admin).items())
        with connect() as s, s.makefile("rb") as stream:
            s.sendall(f"GET /api/screen?vm=web HTTP/1.1\r\nHost: localhost\r\n{headers}\r\n".encode())
            self.assertTrue(any(b"RFB 003" in line for line in stream))
            self.expect(200, request("DELETE", "/api/session", self.admin))
            self.assertLess(len(stream.read()), 8)
        self.expect(401, call(self.admin, "list"))

    def test_metrics(self) -> None:
        basic = {"Authorization": "Basic " + base64.b64encode(b"viewer:secret").decode()}
        self.expect(200, request("GET", "/metrics", basic), 'lunette_vm_cpus{name="web"')

    def test_audit(self) -> None:
        self.expect(401, try_login("admin", "hidden"))
        self.expect(200, call(self.admin, "set", vm="web", settings={"guestinfo.key": "hidden"}))
        log = (T / "state/audit.log").read_text()
        self.assertNotRegex(log, "hidden|secret")
        self.assertEqual([(r.get("user"), r["action"], r["outcome"]) for r in map(json.loads, log.splitlines()[-3:])],
                         [(None, "login", "denied"), ("admin", "set", "started"), ("admin", "set", "ok")])


class Files(Case):
    def test_transfers(self) -> None:
        data, url = os.urandom(5_000_001), "/folder/new/a%20%2B%26%C3%A4.bin?dsName=ds"
        self.expect(201, request("PUT", url, self.admin, b""))
        self.expect(200, request("PUT", url, self.admin, iter([data[:7], data[7:]])))
        self.assertTrue((MNT / "new/a +&ä.bin").read_bytes() == data == request("GET", url, self.admin).body)
        for wanted, part in (("3-9", data[3:10]), ("-4", data[-4:]), ("4999999-", data[-2:])):
            reply = request("GET", url, self.admin | {"Range": "bytes=" + wanted})
            self.assertEqual((reply.status, reply.body), (206, part))
        self.expect(416, request("GET", url, self.admin | {"Range": "bytes=5000001-"}))
        with connect() as s:
            s.sendall(f"PUT {url} HTTP/1.1\r\nAuthorization: {self.admin['Authorization']}\r\n"
                      "Content-Length: 9\r\n\r\nhalf".encode())
            wait_for(lambda: list(MNT.glob("new/.upload-*")))
        wait_for(lambda: not list(MNT.glob("new/.upload-*")))
        self.assertTrue(request("GET", url, self.admin).body == data)

    def test_files_of_a_running_vm_stay(self) -> None:
        for path in ("web", "web/web.vmx", "web/web-flat.vmdk"):
            self.expect(409, call(self.admin, "file.delete", path="[ds] " + path))
            self.expect(409, call(self.admin, "file.move", path="[ds] " + path, to="[ds] moved"))
        self.expect(409, request("PUT", "/folder/web/web.vmdk?dsName=ds", self.admin, b"x"))
        self.expect(403, call(self.admin, "file.delete", path="[ds] ./"))

    def test_paths_stay_on_the_datastore(self) -> None:
        (T / "outside").write_text("private")
        for name, target in (("up", ".."), ("link.vmx", T / "outside"), ("dangling.vmx", T / "new")):
            (MNT / name).symlink_to(target)
        for path in ("../outside", "web/../../outside", "up/outside", "up/new", "link.vmx", "dangling.vmx"):
            for operation, name in (("file.list", "path"), ("file.delete", "path"), ("file.copy", "to"),
                                    ("disk.create", "path"), ("register", "vm"), ("create", "dir"),
                                    ("set", "cdrom"), ("set", "attach_disk")):
                self.expect(403, call(self.admin, operation, **{name: "[ds] " + path}))
                self.expect(400, call(self.admin, operation, **{name: str(T / "outside")}), "not a datastore path")
            for method in ("GET", "PUT"):
                for form in (path, path.replace(".", "%2e").replace("/", "%2f")):
                    self.assertIn(request(method, f"/folder/{form}?dsName=ds", self.admin).status, (403, 404))
        for name in ("qemu", "overlay", "net"):
            self.expect(400, call(self.admin, "start", vm="web", **{name: str(T)}), "no argument")
        self.expect(400, call(self.admin, "update.baseline", health_check="true"), "no argument")
        self.expect(403, call(self.admin, "create", set={"settings": {"WORKINGDIR": str(T)}}))
        self.expect(400, call(self.admin, "set", vm="web", settings={"ide0:0.filename": str(T / "outside")}))
        self.assertEqual(((T / "outside").read_text(), (T / "new").exists()), ("private", False))

    def test_references_stay_on_the_datastore(self) -> None:
        (MNT / "x.vmdk").write_text((MNT / "web/web.vmdk").read_text().replace("web-flat.vmdk", "x-flat.vmdk"))
        (MNT / "x-flat.vmdk").symlink_to(T / "counter.img")
        self.expect(403, call(self.admin, "disk.copy", path="[ds] x.vmdk", to="[ds] y.vmdk"), "not on a datastore")
        for kind, file in (("cdrom-image", T / "counter.img"), ("disk", "x.vmdk")):
            (MNT / "x.vmx").write_text(f'config.version = "8"\nmemSize = "16"\nide0:0.present = "TRUE"\n'
                                       f'ide0:0.deviceType = "{kind}"\nide0:0.fileName = "{file}"\n')
            self.expect(403, call(self.admin, "start", vm="[ds] x.vmx"), "not on a datastore")


class Limits(Case):
    def test_bodies(self) -> None:
        for status, body in ((413, b" " * (2**20 + 1)), (413, iter([b" " * 2**19] * 3)), (400, b"{"), (400, b"[]"),
                             (400, b'{"a":' * 40 + b"1" + b"}" * 40), (400, b"[" * 100000)):
            self.expect(status, request("POST", "/api/session", {}, body))

    def test_xml(self) -> None:
        valid = envelope("RetrieveServiceContent", "ServiceInstance", "ServiceInstance", "%s")
        self.expect(200, request("POST", "/sdk", {}, valid % ""))
        for body in ("<!DOCTYPE a>" + valid % "", '<!DOCTYPE a [<!ENTITY x "y">]>' + valid % "&x;", valid[:-3], "",
                     valid % ("<a>" * 40 + "</a>" * 40), valid % ("<a/>" * 20001),
                     valid % ("<a " + " ".join(f'a{n}=">"' for n in range(65)) + "/>")):
            self.expect(500, request("POST", "/sdk", {}, body), "InvalidRequest")

    def test_malformed_http(self) -> None:
        post = b"POST /api/session HTTP/1.1\r\n"
        for text in (post + b"Content-Length: -1\r\n\r\n", post + b"Transfer-Encoding: chunked\r\n\r\nzz\r\n",
                     (post + b"Content-Length: 2\r\n\r\n{}") * 2, b"GET /x HTTP/1.1\r\n\r\n" + post, b"\0\1\2\r\n\r\n",
                     b"GET / HTTP/1.1\r\nCookie: " + b"x" * 9000 + b"\r\n\r\n", b"CONNECT / HTTP/1.1\r\n\r\n"):
            with self.subTest(text[:60]), connect() as s:
                s.sendall(text)
                self.assertRegex(s.recv(100), rb"^$|^HTTP/1.. 4")
        self.expect(200, call(self.admin, "list"))

    def test_limits_are_answered(self) -> None:
        self.expect(200, request("GET", "/api/operations", self.admin | {"X-Padding": "x" * 7000}))
        self.expect(431, request("GET", "/api/operations", self.admin | {"X-Padding": "x" * 9000}))
        upload = ("head -c 110M /dev/zero | curl -sk -u admin:secret -o /dev/null -w '%{http_code}' -T - "
                  f"'https://{ADDRESS[0]}:{ADDRESS[1]}/folder/pipe.iso?dsName=ds'")
        self.assertEqual(subprocess.run(upload, shell=True, capture_output=True, check=False).stdout, b"411")
        wait_for(lambda: not list(MNT.glob(".upload-*")))
        self.assertFalse((MNT / "pipe.iso").exists())

    def test_connections(self) -> None:
        idle = [socket.create_connection(ADDRESS, 15, ("127.0.0.2", 0)) for _ in range(65)]
        self.assertEqual(idle[-1].recv(1), b"")
        self.expect(200, call(self.admin, "list"))
        for s in idle:
            s.close()


unittest.main()
