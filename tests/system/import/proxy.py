# SPDX-License-Identifier: LGPL-2.1-or-later
"""usage: proxy.py PORT UPSTREAM-PORT CERTIFICATE FAULTS-FILE

A proxy on loopback that behaves as badly as an ESXi host can.  FAULTS-FILE holds a JSON object, which may change:
  busy     every Nth request gets 503
  cut      each download ends after this many bytes
  stall    downloads stop for good at this offset of a file
  locked   a pattern of files that get 500, each "locks" times if that is given
  refused  a pattern of methods that the licence does not allow
  held     a pattern of methods that wait until this fault is removed
  whole    the header Range is ignored
  expire   the session ends with each cut
  twice    the datastore "old" is also found as "a+b", if that is encoded twice
  replace  pairs of a pattern and its replacement in replies of the API
  export   streamOptimized images by device key, for ExportSnapshot; "breaks" lists where its downloads end early
  off      ShutdownGuest powers the VM off, and these faults apply from then on
It appends each request to FAULTS-FILE.log, with the fault or the number of bytes.
"""
import collections
import http.client
import http.server
import io
import itertools
import json
import re
import ssl
import sys
import time

FAULT = b"""<e:Envelope xmlns:e="http://schemas.xmlsoap.org/soap/envelope/"><e:Body><e:Fault>
<faultstring>Current license or ESXi version prohibits execution of the requested operation.</faultstring>
</e:Fault></e:Body></e:Envelope>"""
port, upstream, certificate, faults_file = sys.argv[1:]
serial, locks = itertools.count(1), collections.Counter()
expired: set[str] = set()


def load() -> dict:
    with open(faults_file) as file:
        return json.load(file)


def store(faults: dict) -> None:
    with open(faults_file, "w") as file:
        json.dump(faults, file)


class Handler(http.server.BaseHTTPRequestHandler):
    def reply_with(self, status, body=b""):
        self.note(f"fault {status}")
        self.send_response(status)
        self.send_header("Content-Length", len(body))
        self.end_headers()
        self.wfile.write(body)

    def note(self, outcome):
        with open(faults_file + ".log", "a") as log:
            print(self.command, self.path.split("?")[0], outcome, file=log)

    def forward(self, body, faults):
        server = http.client.HTTPSConnection("127.0.0.1", int(upstream), context=upstream_tls)
        server.request(self.command, self.path, body, dict(self.headers))
        reply = server.getresponse()
        self.send_response_only(reply.status)
        whole = reply.chunked or bool(body)
        for name, value in reply.getheaders():
            if name.lower() not in ("connection", "transfer-encoding", "content-length" if whole else ""):
                self.send_header(name, value)
        if whole:
            data = reply.read()
            for pattern, replacement in faults.get("replace", []):
                data = re.sub(pattern.encode(), replacement.encode(), data)
            reply = io.BytesIO(data)
            self.send_header("Content-Length", len(reply.getvalue()))
        self.end_headers()
        offset = int(re.match(r"(bytes=)?(\d+)", self.headers.get("Range", "0"))[2])
        stall = max(faults.get("stall", 1 << 60) - offset, 0)
        limit, sent = min(faults.get("cut", 1 << 60), stall) if self.command == "GET" else 1 << 60, 0
        while sent < limit and (data := reply.read(min(limit - sent, 1 << 20))):
            self.wfile.write(data)
            sent += len(data)
        self.note("fault stall" if sent == stall else "fault cut" if sent == limit else sent)
        if sent == limit and faults.get("expire"):
            expired.add(self.headers["Cookie"])
        if sent == stall:
            self.rfile.read()

    def answer(self, text: str) -> None:
        envelope = f"<Envelope><Body><Response><returnval>{text}</returnval></Response></Body></Envelope>"
        self.reply_with(200, envelope.encode())

    def export(self, body: bytes, faults: dict) -> None:
        if self.command == "GET" and "vmware_soap_session" not in self.headers.get("Cookie", ""):
            self.reply_with(403)
        elif self.command == "GET":
            with open(faults["export"][self.path.split("/")[-1]], "rb") as image:
                data = image.read(faults["breaks"].pop(0) if faults.get("breaks") else -1)
            store(faults)
            self.send_response(200)
            self.end_headers()
            self.wfile.write(data)
        elif b">state<" in body:
            self.answer("<propSet><val>ready</val></propSet>")
        elif b">info<" in body:
            urls = "".join(f"<deviceUrl><key>/1/{key}</key><url>https://*/ha-nfc/{key}</url><disk>true</disk>"
                           "</deviceUrl>" for key in faults["export"])
            self.answer(f"<propSet><val>{urls}</val></propSet>")
        else:
            self.note(re.findall(r"Body><(\w+)", body.decode())[0])
            self.answer("lease")

    def serve(self):
        faults = load()
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        if re.search(faults.get("held", "^$.").encode(), body):
            self.note("fault held")
            while "held" in load():
                time.sleep(0.1)
        if next(serial) % faults.get("busy", 1 << 60) == 0:
            return self.reply_with(503)
        if re.search(faults.get("refused", "^$.").encode(), body):
            return self.reply_with(500, FAULT)
        if re.search(faults.get("locked", "^$"), self.path):
            locks[self.path] += 1
            if locks[self.path] <= faults.get("locks", 1 << 60):
                return self.reply_with(500)
        if self.headers.get("Cookie") in expired and not body:
            return self.reply_with(401)
        if "export" in faults and re.search(b"ExportSnapshot|HttpNfcLease|^/ha-nfc/", self.path.encode() + body):
            return self.export(body, faults)
        if "off" in faults and b"ShutdownGuest" in body:
            body = body.replace(b"ShutdownGuest", b"PowerOffVM_Task")
            self.headers.replace_header("Content-Length", str(len(body)))
            store(faults["off"])
        if faults.get("whole"):
            del self.headers["Range"]
        if faults.get("twice"):
            self.path = self.path.replace("dsName=a%252Bb", "dsName=old")
        return self.forward(body, faults)

    do_GET = do_HEAD = do_POST = serve

    def log_message(self, *args):
        pass


upstream_tls = ssl._create_unverified_context()
upstream_tls.set_ecdh_curve("prime256v1")   # a host may prefer the slower P-384
tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
tls.load_cert_chain(certificate)
proxy = http.server.ThreadingHTTPServer(("127.0.0.1", int(port)), Handler)
proxy.socket = tls.wrap_socket(proxy.socket, server_side=True)
proxy.handle_error = lambda *args: None
open(faults_file + ".log", "w").close()
proxy.serve_forever()
