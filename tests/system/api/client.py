# SPDX-License-Identifier: LGPL-2.1-or-later
"""A minimal client for the test's own host daemon.  It verifies the generated certificate."""
import http.client
import json
import os
import socket
import ssl
from typing import Any, NamedTuple

ADDRESS = ("127.0.0.1", 8443)
TLS = ssl.create_default_context(cafile=os.environ["LUNETTE_STATE_DIR"] + "/https.pem")
TLS.set_ecdh_curve("prime256v1")    # a host may prefer P-384, which doubles the CPU time of a test
PATIENCE = int(os.environ.get("PATIENCE", 180))
Headers = dict[str, str]


class Reply(NamedTuple):
    status: int
    headers: Any
    body: bytes

    @property
    def json(self) -> Any:
        return json.loads(self.body)


def connect() -> ssl.SSLSocket:
    return TLS.wrap_socket(socket.create_connection(ADDRESS, PATIENCE), server_hostname=ADDRESS[0])


def request(method: str, url: str, headers: Headers, body: Any = None) -> Reply:
    connection = http.client.HTTPSConnection(*ADDRESS, context=TLS, timeout=PATIENCE)
    connection.request(method, url, json.dumps(body) if isinstance(body, dict) else body, headers)
    response = connection.getresponse()
    reply = Reply(response.status, response.headers, response.read())
    connection.close()
    return reply


def try_login(user: str, password: str = "secret") -> Reply:
    return request("POST", "/api/session", {}, {"user": user, "password": password})


def login(user: str) -> Headers:
    return {"Authorization": "Bearer " + try_login(user).json["token"]}


def call(who: Headers, operation: str, /, **args: Any) -> Reply:
    return request("POST", "/api/call/" + operation, who, args)


def envelope(method: str, kind: str, moid: str, arguments: str) -> str:
    return (f'<Envelope xmlns="http://schemas.xmlsoap.org/soap/envelope/"><Body><{method} xmlns="urn:vim25">'
            f'<_this type="{kind}">{moid}</_this>{arguments}</{method}></Body></Envelope>')


def soap(who: Headers, method: str, kind: str, moid: str, arguments: str = "") -> Reply:
    return request("POST", "/sdk", who, envelope(method, kind, moid, arguments))


def soap_login(user: str) -> Headers:
    reply = soap({}, "Login", "SessionManager", "ha-sessionmgr",
                 f"<userName>{user}</userName><password>secret</password>")
    return {"Cookie": reply.headers["Set-Cookie"].split(";")[0]}
