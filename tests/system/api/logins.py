# SPDX-License-Identifier: LGPL-2.1-or-later
"""Run by api-logins.sh, with a new daemon for each class."""
import fcntl
import os
import time
import unittest
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from client import call, login, try_login

T = Path(os.environ["T"])


class Pam(unittest.TestCase):
    def test_roles(self) -> None:
        self.assertEqual([try_login(user).json.get("role") for user in ("root", "alice", "bob", "carol", "dave")],
                         ["admin", "admin", "read-only", None, None])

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
            self.assertEqual(try_login("remote").status, 401)
        (T / "pam-waits").unlink()
        self.assertIn("lunette-login did not finish", (T / "hostd.log").read_text())

    def test_a_dying_module_fails_only_its_login(self) -> None:
        session = login("alice")
        for user in "crashes", "exits":
            self.assertEqual((try_login(user).status, call(session, "list").status), (401, 200))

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
        self.assertEqual([try_login("bob", "wrong").status for _ in range(6)], [401] * 5 + [429])
        self.assertEqual((try_login("bob").status, try_login("alice").status), (429, 200))


class Expiry(unittest.TestCase):
    def test_sessions_expire(self) -> None:
        session = login("alice")
        time.sleep(1.2)
        self.assertEqual(call(session, "list").status, 401)


unittest.main()
