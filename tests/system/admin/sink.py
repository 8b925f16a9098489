# SPDX-License-Identifier: LGPL-2.1-or-later
"""usage: sink.py ADDRESS PORT FILE.  A webhook that appends bodies to FILE, and answers 503 while FILE.down exists."""
import http.server
import os
import sys


class Handler(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        body = self.rfile.read(int(self.headers["Content-Length"]))
        down = os.path.exists(sys.argv[3] + ".down")
        with open(sys.argv[3] + ".refused" * down, "ab") as log:
            log.write(body + b"\n")
        self.send_response(503 if down else 204)
        self.end_headers()

    def log_message(self, *args):
        pass


server = http.server.HTTPServer((sys.argv[1], int(sys.argv[2])), Handler)
open(sys.argv[3], "a").close()
server.serve_forever()
