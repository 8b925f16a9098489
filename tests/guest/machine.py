# SPDX-License-Identifier: LGPL-2.1-or-later
"""Guests: QEMU processes that are told what to do over a virtio port (see init) and over QMP."""
import base64
import json
import os
import re
import signal
import socket
import subprocess
import time

# What hangs is given up: the test fails, nothing else depends on it.
PATIENCE = float(os.environ.get("LUNETTE_GUEST_PATIENCE", "180"))

TRACE = os.environ.get("LUNETTE_GUEST_TRACE")


class Failed(Exception):
    pass


def wait_for(what, condition, patience=PATIENCE, pause=0.05):
    """Until condition() is true; its value."""
    end = time.monotonic() + patience
    while True:
        value = condition()
        if value:
            return value
        if time.monotonic() > end:
            raise Failed("waited %d s in vain: %s" % (patience, what))
        time.sleep(pause)


class Line:
    """A stream socket, by lines and by bytes."""

    def __init__(self, path):
        self.sock = socket.socket(socket.AF_UNIX)
        self.sock.settimeout(PATIENCE)
        self.sock.connect(path)
        self.left = b""

    def more(self):
        try:
            got = self.sock.recv(65536)
        except socket.timeout:
            raise Failed("no answer")
        if not got:
            raise Failed("the other end is gone")
        self.left += got

    def line(self):
        while b"\n" not in self.left:
            self.more()
        text, self.left = self.left.split(b"\n", 1)
        return text.decode()

    def bytes(self, n):
        while len(self.left) < n:
            self.more()
        data, self.left = self.left[:n], self.left[n:]
        return data

    def send(self, text):
        self.sock.sendall(text.encode() + b"\n")

    def close(self):
        self.sock.close()


class Machine:
    def __init__(self, name, scratch, images, cmdline, devices, fds, cpus=1, megabytes=512, env=None):
        self.name, self.env = name, env
        self.console = os.path.join(scratch, name + ".console")
        self.port = os.path.join(scratch, name + ".port")
        self.qmp_path = os.path.join(scratch, name + ".qmp")
        self.log = open(os.path.join(scratch, name + ".qemu"), "ab")
        self.argv = [
            "qemu-system-x86_64", "-machine", "pc,accel=tcg", "-cpu", "max", "-smp", str(cpus),
            "-m", str(megabytes), "-display", "none", "-nodefaults", "-no-user-config",
            "-kernel", os.path.join(images, "vmlinuz"),
            "-initrd", os.path.join(images, "hosts.cpio"),
            "-append", "console=ttyS0 panic=-1 quiet mitigations=off cryptomgr.notests no_timer_check"
            " unknown_nmi_panic " + cmdline,
            "-serial", "file:" + self.console,
            "-chardev", "socket,id=port,path=%s,server=on,wait=off" % self.port,
            "-device", "virtio-serial-pci", "-device", "virtserialport,chardev=port",
            "-qmp", "unix:%s,server=on,wait=off" % self.qmp_path,
        ] + devices
        self.process = self.line = self.monitor = self.dev = None
        self.spent, self.fds = 0, fds

    def start(self):
        self.heard = 0
        for path in (self.port, self.qmp_path):
            if os.path.exists(path):
                os.unlink(path)
        self.process = subprocess.Popen(self.argv, stdin=subprocess.DEVNULL, stdout=self.log,
                                        stderr=self.log, pass_fds=self.fds, env=self.env)
        self.connect()

    def connect(self):
        def there():
            self.alive()
            try:
                return Line(self.port)
            except OSError:
                return None
        self.line = wait_for(self.name + ": its port", there)

    def alive(self):
        if self.process.poll() is not None:
            raise Failed("%s: QEMU has ended with status %d" % (self.name, self.process.returncode))

    def ready(self):
        try:
            if self.line.line() != "ready":
                raise Failed("an answer out of turn")
        except Failed as e:
            raise Failed("%s: start: %s" % (self.name, e))

    def run(self, command):
        """Status and output of a command in the guest."""
        t = time.monotonic()
        self.begin(command)
        result = self.end()
        if TRACE:
            print("         %s: %d, %.2f s: %s" % (self.name, result[0], time.monotonic() - t, command),
                  flush=True)
        return result

    def begin(self, command):
        self.command = command
        self.line.send(base64.b64encode(command.encode()).decode())

    def end(self):
        try:
            status, n = self.line.line().split()
            return int(status), self.line.bytes(int(n)).decode(errors="replace")
        except Failed as e:
            raise Failed("%s: %s: %s" % (self.name, self.command, e))

    def sh(self, command):
        """Output of a command that must succeed."""
        status, text = self.run(command)
        if status:
            raise Failed("%s: %s: status %d\n%s" % (self.name, command, status, text))
        return text

    def fails(self, command, with_text=""):
        status, text = self.run(command)
        if not status or with_text not in text:
            raise Failed("%s: %s: status %d\n%s" % (self.name, command, status, text))

    def stop_process(self, pid):
        """Returns when every thread has stopped."""
        self.sh(f"kill -STOP {pid}")
        self.until(f"! grep -h ^State: /proc/{pid}/task/*/status | grep -v stopped")

    def until(self, command, patience=PATIENCE):
        """Until a command succeeds."""
        def ok():
            status, self.last = self.run(command)
            return status == 0
        try:
            wait_for(command, ok, patience, 0.5)
        except Failed as e:
            raise Failed("%s: %s\n%s" % (self.name, e, self.last))

    def qmp(self, execute, **arguments):
        if not self.monitor:
            self.monitor = Line(self.qmp_path)
            self.monitor.line()
            self.qmp("qmp_capabilities")
        self.monitor.send(json.dumps({"execute": execute, "arguments": arguments}))
        while True:
            answer = json.loads(self.monitor.line())
            if "return" in answer:
                return answer["return"]
            if "error" in answer:
                raise Failed("%s: %s: %s" % (self.name, execute, answer["error"]["desc"]))

    def link(self, net, up):
        self.qmp("set_link", name="nic%d" % net, up=up)

    def reset(self):
        """As if by the button; what its disks have is all that is left."""
        self.line.close()
        self.qmp("system_reset")
        self.qmp("cont")
        self.connect()

    def cpu(self):
        """Seconds it has taken, in all its lives."""
        if self.process and self.process.poll() is None:
            with open("/proc/%d/stat" % self.process.pid) as f:
                ticks = f.read().rpartition(")")[2].split()
            return self.spent + (int(ticks[11]) + int(ticks[12])) / os.sysconf("SC_CLK_TCK")
        return self.spent

    def kill(self):
        """Gone at once, with all that it had in memory."""
        if self.process and self.process.poll() is None:
            self.spent = self.cpu()
            os.kill(self.process.pid, signal.SIGKILL)
            self.process.wait()
        self.process = self.dev = None
        for x in (self.line, self.monitor):
            if x:
                x.close()
        self.line = self.monitor = None

    def said(self):
        with open(self.console, errors="replace") as f:
            return f.read()

    def last_words(self, command):
        """Output of a command, if it still answers."""
        try:
            self.line.sock.settimeout(10)
            return self.run(command)[1]
        except (Failed, OSError, ValueError, AttributeError):
            return ""

    def where(self):
        """If its kernel doesn't answer: what it is doing goes to its console, and it ends."""
        try:
            self.line.sock.settimeout(10)
            if self.run("true")[0] == 0:
                return
        except (Failed, OSError, ValueError, AttributeError):
            pass
        try:
            self.qmp("inject-nmi")
            wait_for("its last words", lambda: "Kernel Offset" in self.said(), 10)
        except (Failed, OSError):
            pass

    def writing(self):
        """What the console heard since the last writer was begun."""
        return self.said()[self.heard:]

    def acknowledged(self):
        """The largest N of "ack [N]"."""
        return max([int(n) for n in re.findall(r"ack \[(\d+)\]", self.writing())] or [0])

    def complaint(self):
        return "".join(re.findall(r"writer: [^\n]*", self.writing())[:1])
