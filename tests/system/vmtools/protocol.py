# SPDX-License-Identifier: LGPL-2.1-or-later
"""Run by tools-protocol.sh.  Most cases need LUNETTE_SLOW=1."""
import json
import os
import signal
import socket
import subprocess
import time
import unittest
from pathlib import Path
from xml.etree import ElementTree

import guest
from guest import Channel, Port, Service, until

slow = unittest.skipUnless(os.environ.get("LUNETTE_SLOW") == "1", "slow")


def begin(*args):
    return subprocess.Popen(["hv", *args, "--json"], stdout=subprocess.PIPE, text=True)


def result(process):
    output = process.communicate(timeout=guest.PATIENCE)[0]
    assert process.returncode == 0, output
    return json.loads(output)


def hv(*args):
    return result(begin(*args))


def status():
    return hv("status", "vm")


class Case(unittest.TestCase):
    def setUp(self):
        self.vmx = Path(status()["vmx"])
        self.addCleanup(self.vmx.write_text, self.vmx.read_text())
        self.addCleanup(hv, "stop", "--hard", "vm")
        self.boot()

    def boot(self):
        hv("start", "vm", "--paused")
        self.connect()
        hv("resume", "vm")
        self.port.await_boot()

    def connect(self):
        self.port = Port()
        self.addCleanup(self.port.serial.close)

    def power_cycle(self, *settings):
        hv("stop", "--hard", "vm")
        hv("set", "vm", *settings)
        self.boot()

    def answers(self, request, reply):
        self.assertEqual(self.port.request(request), reply)


class Variables(Case):
    def test_both_directions(self):
        hv("set", "vm", "guestinfo.Role=a \"b\"\nü", "--hostname", "later")
        before = self.vmx.read_text()
        self.answers("info-get guestinfo.role", '1 a "b"\nü')
        self.answers("info-get displayName", "0 No value found")
        self.answers("info-set memSize 1", "0 Invalid key name")
        self.answers("info-set guestinfo.METADATA x", "0 Permission denied")
        self.answers("info-set guestinfo.userdata x", "0 Permission denied")
        self.answers("info-set guestinfo.a \x1b[2J", "0 Invalid arguments")
        self.answers("vmx.set_option synctime 0 1", "0 Unknown command")
        self.answers("info-set guestinfo.ROLE  two words", "1 ")
        expected = {"key": "guestinfo.Role", "value": " two words", "source": "guest"}
        until(lambda: expected in hv("guestinfo", "vm")["variables"])
        self.assertNotIn("two words", json.dumps([status(), hv("top")]))
        self.assertEqual(self.vmx.read_text(), before)
        hv("suspend", "vm")
        hv("resume", "vm")
        self.connect()
        self.answers("info-get guestinfo.role", "1  two words")
        hv("set", "vm", "guestinfo.role=new")
        self.answers("info-get guestinfo.role", "1 new")

    @slow
    def test_ovf_environment_time_and_switch(self):
        self.answers("info-get guestinfo.ovfEnv", "0 No value found")
        hv("set", "vm", 'guestinfo.ovfProperty.vami.Name=<a & "b">')
        document = ElementTree.fromstring(self.port.request("info-get guestinfo.ovfEnv")[2:])
        self.assertEqual([list(p.attrib.values()) for p in document.findall(".//{*}Property")],
                         [["vami.Name", '<a & "b">']])
        earlier = int(time.time())
        self.assertTrue(earlier <= self.port.call(guest.TIME).dx <= time.time())
        self.power_cycle("lunette.tools=off")
        self.assertRaises(AssertionError, Channel, self.port, b"RPCI")
        self.assertEqual(status()["options"]["hardware"]["version"], 1)

    def test_parser_and_supervisor_faults(self):
        self.answers("info-set guestinfo.a 1", "1 ")
        supervisor = status()["supervisor_pid"]
        parser = int(subprocess.check_output(["pgrep", "-P", str(supervisor), "lunette-tools"]))
        self.assertNotRegex(Path(f"/proc/{parser}/status").read_text(), r"[UG]id:.*\b0\b")
        self.assertNotEqual(os.readlink(f"/proc/{parser}/root"), "/")
        os.kill(parser, signal.SIGKILL)
        self.answers("info-get guestinfo.a", "1 1")
        channel = Channel(self.port, b"RPCI")
        os.kill(supervisor, signal.SIGSTOP)
        try:
            channel.send("info-get guestinfo.a")
            channel.step(guest.RECEIVE_SIZE)
            self.assertEqual(channel.step(guest.RECEIVE_DATA)[0], guest.RETRY)
        finally:
            os.kill(supervisor, signal.SIGCONT)
        self.assertEqual(channel.receive(), "1 1")

    @slow
    def test_limits(self):
        hv("set", "vm", "guestinfo.large=" + "x" * 70000)
        self.answers("info-get guestinfo.large", "1 " + "x" * 70000)
        for n in range(256):
            self.answers(f"info-set guestinfo.{n} 1", "1 ")
        self.answers("info-set guestinfo.more 1", "0 No space left for guestinfo")
        self.answers("info-set guestinfo.0 2", "1 ")
        self.power_cycle("guestinfo.large=")
        self.answers("info-get guestinfo.0", "0 No value found")


class Services(Case):
    def setUp(self):
        super().setUp()
        self.addCleanup(hv, "snapshot", "delete-all", "vm")
        self.service = Service(self.port)
        self.service.expect("OS_PowerOn")

    def freeze(self):
        snapshot = begin("snapshot", "create", "vm")
        self.service.expect("vmbackup.start 1")
        return snapshot

    def recorded(self, snapshot):
        reply = result(snapshot)
        self.assertEqual(hv("snapshot", "list", "vm")["snapshots"][-1]["consistency"], reply["consistency"])
        return reply["consistency"]

    @slow
    def test_power_and_strangers(self):
        strangers = [Channel(self.port, b"TCLO") for _ in range(40)]
        strangers[-1].receive()
        strangers[-1].send("OK ATR toolbox")
        reboot = begin("reboot", "vm")
        self.service.expect("OS_Reboot")
        self.assertEqual(result(reboot)["method"], "tools")
        self.assertEqual(strangers[-1].receive(), "")
        self.answers("tools.os.statechange.status 0 2", "1 ")
        self.assertIn("power-off script", status()["alert"]["message"])
        self.service.close()
        until(lambda: "guest_service" not in status())
        Service(self.port)
        hv("reset", "vm")
        self.assertNotIn("guest_service", status())

    def test_quiescing(self):
        self.assertFalse(self.service.event("prov.snapshotCommit"))
        snapshot = self.freeze()
        self.assertTrue(self.service.event("prov.snapshotCommit"))
        self.service.expect("vmbackup.snapshotDone")
        self.service.event("req.genericManifest", "/etc/vmware-tools/quiesce_manifest.xml")
        self.service.event("req.done")
        self.assertEqual(self.recorded(snapshot), "quiesced")
        self.assertFalse(self.service.event("req.keepAlive"))

        snapshot = self.freeze()
        self.service.event("req.error", "the script failed")
        self.service.event("req.done")
        self.assertEqual(self.recorded(snapshot), "crash-consistent")

        # Another program has claimed the freeze, or the guest has thawed by itself.
        snapshot = self.freeze()
        self.service.event("prov.snapshotCommit")
        self.service.expect("vmbackup.snapshotDone", "ERROR unexpected state")
        self.assertEqual(self.recorded(snapshot), "crash-consistent")
        self.assertFalse(self.service.event("prov.snapshotCommit"))

    def thaw_with(self, *events):
        snapshot = self.freeze()
        self.service.event("prov.snapshotCommit")
        self.service.expect("vmbackup.snapshotDone")
        for event in (*events, "req.done 0"):
            self.port.request(f"vmbackup.eventSet {event} text")
        return self.recorded(snapshot)

    def test_the_end_of_a_freeze_decides(self):
        self.assertEqual(self.thaw_with(), "crash-consistent")
        self.assertEqual(self.thaw_with("req.genericManifest 0", "req.error 3"), "crash-consistent")
        self.assertEqual(self.thaw_with("req.manifest 0", "req.error 2"), "quiesced")
        until(lambda: any(alarm["type"] == "thaw-failed" for alarm in hv("alarm", "list")["alarms"]))

    def test_a_freeze_is_cancelled(self):
        snapshot = self.freeze()
        hv("task", "cancel", str(hv("task", "list", "--running")["tasks"][0]["id"]))
        snapshot.communicate(timeout=guest.PATIENCE)
        self.assertNotEqual(snapshot.returncode, 0)
        self.assertEqual(hv("snapshot", "list", "vm")["snapshots"], [])
        self.assertFalse(self.service.event("prov.snapshotCommit"))

    @slow
    def test_caller_dies(self):
        with socket.socket(socket.AF_UNIX) as control:
            control.connect(str(Path(status()["log"]).with_name("control")))
            control.sendall(b'{"execute": "freeze", "arguments": {"quiesce": true}, "id": 1}\n')
            self.service.expect("vmbackup.start 1")
            self.service.event("prov.snapshotCommit")
            self.assertEqual(self.recorded(begin("snapshot", "create", "vm")), "crash-consistent")
        self.service.expect("vmbackup.snapshotDone")
        self.service.event("req.done")

    @slow
    def test_an_interrupted_customization_is_repeated(self):
        self.power_cycle("--hostname", "app")
        Service(self.port).expect("deployPkg.begin", "OK /run/x/")
        hv("reset", "vm")
        self.port.await_boot()
        self.assertIn("lunette.customization", self.vmx.read_text())
        Service(self.port).expect("deployPkg.begin", "ERROR Unknown Command")
        until(lambda: "Unknown Command" in status().get("alert", {}).get("message", ""))
        self.assertNotIn("lunette.customization", self.vmx.read_text())

    @slow
    def test_the_datastore_stalls_during_a_freeze(self):
        daemon = hv("datastore", "list")["datastores"][0]["pid"]
        snapshot = self.freeze()
        os.kill(daemon, signal.SIGSTOP)
        try:
            until(lambda: hv("top")["machines"][0]["state"] == "paused")
        finally:
            os.kill(daemon, signal.SIGCONT)
        self.service.event("prov.snapshotCommit")
        self.service.expect("vmbackup.snapshotDone")
        self.service.event("req.done")
        snapshot.communicate(timeout=guest.PATIENCE)
        self.assertNotIn("frozen", status())

    @slow
    def test_silence(self):
        snapshot = self.freeze()
        self.service.event("prov.snapshotCommit")
        result(snapshot)
        self.assertTrue(status()["frozen"])
        self.assertGreater(status()["agent_silent_s"], 0)
        self.assertFalse(self.service.event("req.keepAlive"))
        self.service.expect("vmbackup.snapshotDone", "ERROR no quiesce operation in progress")
        until(lambda: "frozen" not in status())
        hv("pause", "vm")
        time.sleep(20)
        self.assertNotIn("agent_silent_s", hv("resume", "vm"))
        hv("suspend", "vm")
        self.assertEqual(hv("resume", "vm")["guest_service"], "tools")
        until(lambda: time.sleep(1) or status().get("agent_silent_s"))


unittest.main(verbosity=2)
