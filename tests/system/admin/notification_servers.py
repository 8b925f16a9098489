# SPDX-License-Identifier: LGPL-2.1-or-later
"""usage: notification_servers.py DIR

Mail servers (aiosmtpd) with STARTTLS, with TLS and without, and a mock of Slack's and Teams' webhooks.
Each message becomes a line of JSON in DIR/NAME.received, where NAME is the mailbox or the URL's path.
"""
import email
import email.policy
import json
import ssl
import sys
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from typing import Any

from aiosmtpd.controller import Controller
from aiosmtpd.smtp import AuthResult, Envelope, LoginPassword

DIR = Path(sys.argv[1])


def record(name: str, message: Any) -> None:
    with open(DIR / f"{name}.received", "a") as out:
        out.write(json.dumps(message) + "\n")


class Mailbox:
    async def handle_DATA(self, server: Any, session: Any, envelope: Envelope) -> str:
        mail = email.message_from_bytes(envelope.content, policy=email.policy.strict)
        if b"\n" in envelope.content.replace(b"\r\n", b"") or any(value.defects for value in mail.values()):
            return "550 malformed message"
        record(envelope.rcpt_tos[0].split("@")[0], {**mail, "sender": envelope.mail_from, "body": mail.get_content(),
                                                    "greeting": session.host_name})
        return "250 OK"


def log_in(server: Any, session: Any, envelope: Envelope, mechanism: str, given: LoginPassword) -> AuthResult:
    return AuthResult(success=(given.login, given.password) == (b"me@example.org", b"mail secret"), handled=False)


class Webhook(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        refused = (DIR / "outage").exists() or (self.path == "/slack" and "text" not in body)
        if not refused:
            record(self.path[1:], body)
        self.send_response(400 if refused else 202)
        self.end_headers()


tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
tls.load_cert_chain(DIR / "tls.crt", DIR / "tls.key")
for port, options in {
    587: {"tls_context": tls, "require_starttls": True, "auth_required": True, "authenticator": log_in},
    465: {"ssl_context": tls},
    25: {},
}.items():
    Controller(Mailbox(), "127.0.0.1", port, ready_timeout=60, server_hostname="localhost", **options).start()
HTTPServer(("127.0.0.1", 8000), Webhook).serve_forever()
