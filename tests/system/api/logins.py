# SPDX-License-Identifier: LGPL-2.1-or-later
"""Run by api-logins.sh, with a new daemon for each class."""
import fcntl
import os
import subprocess
import time
import unittest
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from client import Headers, Reply, call, login, request, try_login

T = Path(os.environ["T"])
SPELLINGS = ("alice", "Alice", "ALICE", "staff.alice@example.org", "mapped")


class Pam(unittest.TestCase):
    def test_roles(self) -> None:
        self.assertEqual([try_login(user).json.get("role") for user in ("root", "alice", "bob", "carol", "dave")],
                         ["admin", "admin", "read-only", None, None])

    def test_a_schedule_ends_with_the_role_or_the_account(self) -> None:
        added = call(login("alice"), "schedule.add", name="s", schedule="manual", operation="start", all=True)
        self.assertEqual(added.status, 200, added.body)
        root = login("root")
        for name, old, new in ("group", ":alice", ":"), ("shadow", "7:::", "7::1:"):
            self.assertIn(b"selects no VM", call(root, "schedule.run", name="s").body)
            before = (T / "etc" / name).read_text()
            (T / "etc" / name).write_text(before.replace(old, new))
            reply = call(root, "schedule.run", name="s")
            (T / "etc" / name).write_text(before)
            self.assertIn(b"the account alice is gone, has expired, or has no role", reply.body)

    def test_a_waiting_module_delays_no_other_login(self) -> None:
        with ThreadPoolExecutor(1) as pool, open(T / "pam-server", "w") as server:
            fcntl.flock(server, fcntl.LOCK_EX)
            slow = pool.submit(try_login, "remote")
            while not slow.done() and not (T / "pam-waits").exists():
                time.sleep(0.05)
            self.assertEqual((try_login("root").status, slow.done()), (200, False))
        self.assertEqual(slow.result().status, 401)

    @unittest.skipUnless(os.environ.get("LUNETTE_SLOW"), "it waits for a minute")
    def test_a_hung_module_is_ended(self) -> None:
        with open(T / "pam-server", "w") as server:
            fcntl.flock(server, fcntl.LOCK_EX)
            self.assertEqual(try_login("remote").status, 503)
        (T / "pam-waits").unlink()
        self.assertIn("lunette-login did not finish", (T / "hostd.log").read_text())

    def test_a_dying_module_fails_only_its_login(self) -> None:
        session = login("alice")
        for user in "crashes", "exits":
            self.assertEqual((try_login(user).status, call(session, "list").status), (503, 200))

    def test_csrf(self) -> None:
        session = try_login("alice")
        cookie = {"Cookie": session.headers["Set-Cookie"].split(";")[0]}
        self.assertIn("HttpOnly; Secure; SameSite=Strict", session.headers["Set-Cookie"])
        for token in {}, {"X-CSRF-Token": "0" * 32}:
            reply = call(cookie | token, "list")
            self.assertEqual(reply.status, 403)
            self.assertIn(b"CSRF", reply.body)
        cookie["X-CSRF-Token"] = session.json["csrf"]
        self.assertEqual(call(cookie, "list").status, 200)
        self.assertEqual(call(cookie | {"Origin": "https://other.invalid"}, "list").status, 403)

    def test_throttling(self) -> None:
        self.assertEqual([try_login(user, "wrong").status for user in ("bob", "Bob") * 3], [401] * 5 + [429])
        self.assertEqual([try_login(user).status for user in ("bob", "BOB", "alice")], [429, 429, 200])

    def test_an_account_has_one_name(self) -> None:
        self.assertEqual({try_login(user).json.get("user") for user in SPELLINGS}, {"alice"})

    def test_a_name_has_one_account(self) -> None:
        root = login("root")
        call(root, "user.add", name="alice", password="long-enough")
        self.addCleanup(call, root, "user.remove", name="alice")
        self.assertEqual([try_login("alice", password).json["user"] for password in ("long-enough", "secret")],
                         ["alice", "system:alice"])


class OwnPassword(unittest.TestCase):
    def test_the_session_lasts_throughout_the_change(self) -> None:
        call(login("root"), "user.add", name="erin", password="password-0")
        session, other = ({"Authorization": "Bearer " + try_login("erin", "password-0").json["token"]} for _ in "12")
        statuses = set()
        with ThreadPoolExecutor(1) as pool:
            for n in range(3):
                change = pool.submit(request, "POST", "/api/account/password", session,
                                     {"password": f"password-{n}", "new_password": f"password-{n + 1}"})
                while not change.done():
                    statuses.add(request("GET", "/api/session", session).status)
                statuses.add(change.result().status)
        self.assertEqual((statuses, call(other, "list").status), ({200}, 401))


class Expiry(unittest.TestCase):
    def test_sessions_expire(self) -> None:
        session = login("alice")
        time.sleep(1.2)
        self.assertEqual(call(session, "list").status, 401)


def codes(secret: str) -> list[str]:
    """The present one and the next."""
    return subprocess.check_output(["oathtool", "--totp", "--base32", "--window=1", secret], text=True).split()


def try_code(user: str, code: str) -> Reply:
    return request("POST", "/api/session", {}, {"user": user, "password": "secret", "code": code})


class CodeCase(unittest.TestCase):
    def expect_question(self, *users: str) -> None:
        for user in users:
            reply = try_login(user)
            self.assertEqual(reply.status, 401, user)
            self.assertIn(b"needs a one-time code", reply.body)

    def open_session(self, user: str, code: str) -> Headers:
        session = {"Authorization": "Bearer " + try_code(user, code).json["token"]}
        self.assertEqual(call(session, "list").status, 200)
        return session

    def change(self, session: Headers, action: str, **arguments: str) -> Reply:
        reply = request("POST", "/api/account/" + action, session, {"password": "secret", **arguments})
        self.assertEqual(reply.status, 200, reply.body)
        return reply

    def disable(self, user: str) -> None:
        for release, refused in ("0.3.0", True), ("0.4.0", False):
            check = subprocess.run([os.environ["SRC"] + "/scripts/check-upgrade", "release", release],
                                   stderr=subprocess.PIPE, check=False)
            self.assertEqual((check.returncode, b"one-time codes" in check.stderr), (refused, refused))
        self.assertEqual(call(login("root"), "user.disable-totp", name=user).status, 200)
        self.assertEqual(try_login(user).status, 200)


class Codes(CodeCase):
    def test_every_spelling_needs_a_new_code(self) -> None:
        session, other = login("Alice"), login("ALICE")
        secret = self.change(session, "totp-secret").json["secret"]
        first, second = codes(secret)
        self.change(session, "enable-totp", secret=secret, code=first)
        self.expect_question(*SPELLINGS)
        self.assertEqual((call(session, "list").status, call(other, "list").status), (200, 401))
        self.assertEqual([try_code("alice", code).status for code in (first, "", "abcdef")], [401] * 3)
        self.open_session("ALICE", second)
        self.disable("Alice")


class StoredCodes(CodeCase):
    def test_one(self) -> None:
        self.expect_question(*SPELLINGS)
        self.assertEqual(try_login("bob").status, 200)
        self.open_session("alice", codes("A" * 32)[0])
        self.disable("alice")

    def test_several(self) -> None:
        self.assertEqual(try_code("alice", codes("C" * 32)[0]).status, 401)
        self.open_session("Alice", codes("A" * 32)[0])
        first, second = codes("B" * 32)
        self.change(self.open_session("alice", first), "disable-totp", code=second)
        self.assertEqual(try_login("Alice").status, 200)
        self.expect_question("bob")


unittest.main()
