# SPDX-License-Identifier: LGPL-2.1-or-later
"""A host dies in the middle of a long truncation or deletion, and the others use the same file during the recovery."""
import os
import signal
import subprocess
import sys
import time

from lab import BEAT, PATIENCE, Violation

SIZE = 400 << 30
CUT = 100 << 30
OPEN_ORPHANS = 40  # these prolong the recovery
LATENCY = 0.005
MAX_LATENCY_SECONDS = 30

PREPARE = f"""
orphans = []
for n in range({OPEN_ORPHANS}):
    orphans.append(os.open(f"{{path}}.{{n}}", os.O_CREAT | os.O_RDWR))
    os.write(orphans[-1], bytes(100000))
    os.unlink(f"{{path}}.{{n}}")
subprocess.run(["fallocate", "-l", "{SIZE}", path], check=True)
with open(path, "r+b") as f:
    os.pwrite(f.fileno(), b"keptlost", {CUT} - 4)
    os.fsync(f.fileno())
print(flush=True)
sys.stdin.read()
"""
# What was cut off never comes back.  The dead host's operation may not have begun, though.
EXTEND = f"""
was_cut = os.stat(path).st_size == {CUT}
os.truncate(path, {SIZE})
with open(path, "rb") as f:
    found = os.pread(f.fileno(), 8, {CUT} - 4)
if found != (b"kept" + bytes(4) if was_cut else b"keptlost"):
    sys.exit(f"wrong data: {{found}}")
"""
TOUCH = "os.utime(path)"
REMOVE = "os.unlink(path)"
TRUNCATE = f"os.truncate(path, {CUT})"
EMPTY = "os.truncate(path, 0)"
# What the dying host does, and then a survivor.
CASES = [(TRUNCATE, REMOVE), (TRUNCATE, EXTEND), (REMOVE, REMOVE), (TRUNCATE, EMPTY)]


class Deletion:
    def __init__(self, faults, number):
        self.faults = faults
        self.lab = faults.lab
        self.name = f"deletion{number}"
        self.begun, self.meanwhile = CASES[number % len(CASES)]

    def start(self, mount, code):
        """A process of its own, since it may block in the kernel."""
        script = f"import os, subprocess, sys\npath = sys.argv[1]\n{code}"
        return subprocess.Popen([sys.executable, "-c", script, mount.path / self.name], text=True,
                                stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)

    def use(self, mount, code):
        """Returns whether the host survived."""
        def attempt():
            process = self.start(mount, code)
            try:
                output = process.communicate(timeout=PATIENCE)[0]
            except subprocess.TimeoutExpired:
                process.kill()
                raise Violation(f"{mount.name} cannot use the file of a dead host: {code}") from None
            if "wrong data" in output:
                raise Violation(f"{mount.name}: {output}")
            if "Device or resource busy" in output:
                return mount.doomed
            may_be_gone = REMOVE in (self.begun, self.meanwhile, code)
            if process.returncode and not (may_be_gone and "FileNotFoundError" in output):
                self.lab.report_error(mount, output)
            return True

        self.lab.wait(f"{self.name} on {mount.name}", attempt)
        return not mount.doomed

    def survive(self, survivors, first_line):
        """The recovering host usually gets the file's lock first, and the other one takes it from there.  Otherwise it
        waits while the other one frees the whole file, which would take minutes with latency."""
        def recoverers():
            lines = [line for line in self.lab.lines[first_line:] if "marked and fenced" in line]
            return [mount for mount in survivors if mount.doomed or any(f" {mount.name}: " in line for line in lines)]

        self.lab.wait("the fencing", recoverers)
        recoverer = recoverers()[0]
        threads = [self.lab.spawn(self.use, mount, TOUCH if mount is recoverer else self.meanwhile)
                   for mount in survivors]
        threads[survivors.index(recoverer)].join(MAX_LATENCY_SECONDS)
        time.sleep(2 * BEAT)
        self.lab.array("set", latency=0.0)
        for thread in threads:
            thread.join()

    def kill_midway(self, victim):
        def free():
            try:
                return os.statvfs(victim.path).f_bfree
            except OSError as error:
                self.lab.report_error(victim, error)
                return 0

        before = free()
        process = self.start(victim, self.begun)
        while process.poll() is None and free() < before + 1000:
            time.sleep(0.01)
        victim.vmfs("sync")
        self.lab.counts["deaths within a deletion"] += process.poll() is None
        self.faults.strike(victim, signal.SIGKILL, until_fenced=True)
        process.communicate()

    def run(self):
        self.faults.wait_for_all_hosts()
        victim = self.faults.choose_host()
        survivors = [mount for mount in self.lab.healthy() if mount is not victim]
        self.lab.array("set", latency=0.0)
        with self.start(victim, PREPARE) as holder:
            complaint = holder.stdout.readline().strip()
            if complaint:
                self.lab.report_error(victim, complaint + holder.stdout.read())
            else:
                self.lab.array("set", latency=LATENCY)
                first_line = len(self.lab.lines)
                self.kill_midway(victim)
                self.survive(survivors, first_line)
        self.lab.wait(f"the removal of {self.name}", lambda: self.use(self.faults.choose_host(), REMOVE))
        self.lab.array("set", latency=self.lab.latency)
