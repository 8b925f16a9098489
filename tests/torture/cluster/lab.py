# SPDX-License-Identifier: LGPL-2.1-or-later
"""Drives lab.sh, runs commands on its hosts, and keeps the history."""
import json
import os
import subprocess
import threading
import time
from dataclasses import dataclass


def setting(name, default):
    return os.environ.get(f"LUNETTE_{name}", default)


ON_SITE = bool(setting("TORTURE_SITE", ""))
COMMAND_LIMIT = 240
SCAN_LIMIT = 900 if ON_SITE else COMMAND_LIMIT  # for an import or an evacuation, which read every VM


class Violation(Exception):
    def __init__(self, invariant, text, subject=None):
        super().__init__(f"{invariant}: {text}")
        self.subject = subject


@dataclass
class Outcome:
    status: int
    output: str
    error: str
    seconds: float

    @property
    def ok(self):
        return self.status == 0

    @property
    def refused(self):
        """Failed without saying that it changed, or may have changed, anything."""
        return self.status == 3

    @property
    def json(self):
        return json.loads(self.output)


class Lab:
    def __init__(self, hosts, directory=os.path.dirname(__file__), settings=None):
        self.hosts = list(range(1, hosts + 1))
        self.impaired = set()  # hosts whose daemon may not answer
        self.fault = None
        self.history = []
        self.begun = time.monotonic()
        self.mutex = threading.Lock()
        self.shell = subprocess.Popen([os.path.join(directory, "lab.sh"), str(hosts)],
                                      env=os.environ | (settings or {}),
                                      stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, bufsize=1)
        self.do(":")

    def close(self):
        self.shell.stdin.close()
        self.shell.wait()

    def note(self, text, subject=None):
        self.history.append((time.monotonic() - self.begun, subject, text))

    def print_history(self, subject):
        for at, about, text in self.history:
            if subject is None or about in (None, subject):
                print(f"{at:7.1f} {about or '-'} {text}")

    def do(self, command):
        with self.mutex:
            print(command, file=self.shell.stdin)
            words = self.shell.stdout.readline().split()
            if not words:
                raise SystemExit(77) if self.shell.wait() == 77 else Violation("lab", f"{command} failed")
            self.dir = words[0]
            self.init = dict(map(int, word.split("=")) for word in words[1:])

    def healthy(self):
        return [n for n in self.hosts if n not in self.impaired]

    def powered(self):
        return [n for n in self.hosts if n in self.init] or self.hosts

    def run(self, host, *argv, limit=COMMAND_LIMIT):
        begun = time.monotonic()
        env = dict(os.environ, LUNETTE_CONTROL_DIR="/run/lunette", LUNETTE_STATE_DIR=f"{self.dir}/host{host}",
                   PATH=f"{os.getcwd()}/tools:{os.environ['PATH']}", no_proxy="*")
        enter = ["nsenter", "-t", str(self.init.get(host, 0)), "-n", "-m", "-u", "-p", "-i", "--wdns=/run/empty"]
        with subprocess.Popen(enter + list(argv), env=env, text=True, stdin=subprocess.DEVNULL,
                              stdout=subprocess.PIPE, stderr=subprocess.PIPE) as process:
            try:
                output, error = process.communicate(timeout=limit)
            except subprocess.TimeoutExpired:
                process.kill()
                raise Violation("M3", f"host{host}: {' '.join(argv)} gave no answer in {limit} s") from None
        return Outcome(process.returncode, output, error.strip(), time.monotonic() - begun)

    def hv(self, host, *args, **options):
        return self.run(host, "hv", *args, "--json", **options)

    def api(self, host, operation, limit=COMMAND_LIMIT, /, **arguments):
        reply = self.run(host, "curl", "-sSk", "--fail-with-body", "-u", "admin:secret", "-d", json.dumps(arguments),
                         f"https://127.0.0.1:8443/api/call/{operation}", limit=limit)
        if reply.status == 22:
            error = reply.json["error"]
            reply.status, reply.error = 3 if error["class"] in ("BUSY", "REFUSED") else 1, error["desc"]
        return reply

    def wait(self, invariant, complaint, condition, pause=0.3):
        deadline = time.monotonic() + COMMAND_LIMIT
        while not condition():
            if time.monotonic() > deadline:
                raise Violation(invariant, complaint)
            time.sleep(pause)

    def must(self, host, *args):
        outcome = self.hv(host, *args)
        if not outcome.ok:
            raise Violation("lab", f"host{host}: hv {' '.join(args)}: {outcome.error}")
        return outcome.json
