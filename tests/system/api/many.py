# SPDX-License-Identifier: LGPL-2.1-or-later
"""Run by api-many.sh.  A batch or a schedule has the rights of its user.  The team has only the VM b."""
import time
import unittest
from typing import Any

from client import Headers, call, login, try_login

admin = login("admin")


def must(who: Headers, name: str, /, **args: Any) -> Any:
    reply = call(who, name, **args)
    assert reply.status == 200, (name, args, reply.body)
    return reply.json


def states(who: Headers, name: str, /, **args: Any) -> dict[str, str]:
    return {row["name"]: row["state"] for row in must(who, name, **args)["vms"]}


def account(name: str, role: str, **more: Any) -> Headers:
    must(admin, "user.add", name=name, role=role, password="long enough", **more)
    return {"Authorization": "Bearer " + try_login(name, "long enough").json["token"]}


OTHER = must(admin, "status", vm="c")["uid"]
owner, operator = account("owner", "none"), account("operator", "operator", vms=["b"])
must(admin, "grant.add", user="owner", role="owner", pool="team")
NOTE = {"settings": {"annotation": "changed"}}


class Rights(unittest.TestCase):
    def refused(self, status: int, who: Headers, name: str, /, **args: Any) -> bytes:
        reply = call(who, name, **args)
        self.assertEqual(reply.status, status, reply.body)
        return reply.body

    def test_each_step_is_checked(self) -> None:
        self.assertEqual(states(owner, "batch", operation="set", arguments=NOTE, all=True), {"b": "done"})
        self.assertEqual(states(owner, "batch", operation="set", arguments=NOTE, vms=[OTHER]), {OTHER: "failed"})
        self.assertEqual(states(owner, "batch", operation="ha.enable", all=True), {"b": "failed"})
        self.assertEqual(states(operator, "batch", operation="set", arguments=NOTE, all=True), {"b": "failed"})
        self.assertEqual(states(operator, "batch", operation="stop", datastores=["ds"]), {"b": "done"})
        self.assertEqual(states(admin, "batch", operation="start", arguments={"qemu": "true"}, vms=["c"]),
                         {"c": "failed"})
        self.assertNotIn("annotation", must(admin, "status", vm="c", config=True)["config"])
        self.refused(403, login("viewer"), "batch", operation="start", all=True)
        self.refused(400, admin, "batch", operation="start", all=True, caller={})

    def test_a_refusal_does_not_tell_what_exists(self) -> None:
        for argument, present, absent in (("vms", "web", "xyz"), ("exclude", "web", "xyz"),
                                          ("tags", "env/test", "env/none")):
            first, second = (self.refused(403, owner, "batch.list", pools=["team"], **{argument: [value]})
                             .replace(value.encode(), b"") for value in (present, absent))
            self.assertEqual(first, second)

    def test_a_deletion_keeps_to_its_plan(self) -> None:
        uid = must(admin, "status", vm="b")["uid"]
        victims = must(owner, "delete.plan", vm="b")["victims"]
        snapshot = must(admin, "snapshot.create", vm="b", name="later")["id"]
        for operation, only in (("delete", victims), ("snapshot.delete-all", [])):
            self.assertEqual(call(owner, operation, vm="b", only=only).json["error"]["class"], "STALE")
        for given in ({uid: victims}, {}, {uid: "all"}):
            self.assertEqual(states(owner, "batch", operation="delete", vms=[uid], victims=given), {"b": "failed"})
        self.refused(400, owner, "delete", vm="b", only=victims, all_disks=True)
        self.refused(400, owner, "batch", operation="stop", vms=[uid], victims={})
        must(owner, "snapshot.delete", vm="b", id=snapshot)

    def test_destruction_needs_ids(self) -> None:
        self.assertIn(b"by their IDs", call(admin, "batch", operation="delete", all=True).body)
        self.assertEqual(len(must(admin, "batch.list", all=True)["vms"]), 4)

    def test_a_schedule_follows_its_author(self) -> None:
        author = account("author", "admin")
        must(author, "schedule.add", name="notes", schedule="manual", operation="set", arguments=NOTE, vms=["b", "web"])
        self.assertEqual(states(admin, "schedule.run", name="notes"), {"b": "done", "web": "done"})
        must(admin, "user.set", name="author", role="operator", vms=["b"], password="another password")
        must(admin, "schedule.set", name="notes", all=True)
        self.assertEqual(states(admin, "schedule.run", name="notes"), {"b": "failed"})
        must(admin, "user.remove", name="author")
        self.assertIn(b"is gone", self.refused(403, admin, "schedule.run", name="notes"))
        must(admin, "schedule.remove", name="notes")

    def test_a_run_keeps_to_the_vms_that_its_check_has_listed(self) -> None:
        must(admin, "schedule.add", name="few", schedule="manual", operation="check", vms=["b"])
        listed = must(admin, "schedule.run", name="few", check=True)["vms"]
        self.assertEqual([vm["name"] for vm in listed], ["b"])
        self.assertNotIn("state", must(admin, "schedule.list")["schedules"][0])
        must(admin, "schedule.set", name="few", all=True)
        self.assertEqual(states(admin, "schedule.run", name="few", only=[listed[0]["uid"]]), {"b": "done"})
        must(admin, "schedule.remove", name="few")

    def test_a_run_deletes_only_the_snapshots_that_its_check_has_listed(self) -> None:
        def expiring() -> list[int]:
            return [row["id"] for row in must(owner, "schedule.run", name="brief", check=True)["vms"][0]["expiring"]]

        def run(**limits: Any) -> Any:
            time.sleep(1)  # the name of a snapshot has its time
            return must(owner, "schedule.run", name="brief", **limits)["vms"][0]

        must(owner, "schedule.add", name="brief", schedule="manual", operation="snapshot.create", all=True, keep=2)
        first = run()
        self.assertEqual(expiring(), [])
        second = run()
        self.assertEqual(expiring(), [first["id"]])
        must(owner, "schedule.set", name="brief", keep=1)
        third = run(only_snapshots=[f"{first['uid']}/{first['id']}"])
        self.assertEqual(expiring(), [second["id"], third["id"]])
        must(owner, "schedule.remove", name="brief")

    def test_schedules_of_others_are_hidden(self) -> None:
        must(admin, "schedule.add", name="theirs", schedule="manual", operation="check", vms=["web"])
        self.assertEqual(states(admin, "schedule.run", name="theirs"), {"web": "done"})
        must(owner, "schedule.add", name="mine", schedule="manual", operation="snapshot.create", all=True, keep=1)
        self.refused(403, operator, "schedule.add", name="x", schedule="manual", operation="snapshot.create", all=True)
        self.assertEqual(states(owner, "schedule.run", name="mine"), {"b": "done"})
        self.assertEqual([row["name"] for row in must(owner, "schedule.list")["schedules"]], ["mine"])
        self.refused(403, owner, "schedule.list", vms=["web"])
        self.assertEqual([row["name"] for row in must(owner, "schedule.list", vms=["*"])["schedules"]], ["mine"])
        for name in ("schedule.run", "schedule.set", "schedule.remove"):
            self.refused(403, owner, name, name="theirs")
        self.refused(403, owner, "schedule.run", name="theirs", check=True)
        for name in ("mine", "theirs"):
            must(admin, "schedule.remove", name=name)

    def test_an_operator_cancels_only_its_own_tasks(self) -> None:
        must(admin, "set", vm="b", **NOTE)
        self.assertIn(b"you have no such task",
                      call(operator, "task.cancel", id=must(admin, "task.list")["tasks"][-1]["id"]).body)


unittest.main()
