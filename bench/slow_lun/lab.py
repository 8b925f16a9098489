# SPDX-License-Identifier: LGPL-2.1-or-later
"""An istgt array with a VMFS LUN that the hosts "a" and "b" mount, and LUNs for the peers."""
import argparse
import contextlib
import json
import os
import re
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

from .link import TARGET_PORT, Link, Traffic

SRC = Path(__file__).resolve().parents[2]
IQN = "iqn.2000-01.test:disk"
MOUNT_OPTIONS = "rw,shared,allow_volatile_pr,unmap=off"
PEER_LUNS = (1, 2, 3)
# The first process of the namespaces, which reaps the daemons.  A private copy of another VMFS mount would keep its
# daemon running.
INIT = """findmnt -rn -t fuse.vmfs -o TARGET | xargs -r umount -cil || true
mount -t tmpfs -o size=75% slow-lun /run
ip link set lo up
LUNETTE_BENCH_ISOLATED=1 "$@"
exit"""


class Failed(Exception):
    pass


@contextlib.contextmanager
def background(command: str) -> Iterator[subprocess.Popen[str]]:
    with subprocess.Popen(["bash", "-ec", command], text=True, errors="replace", start_new_session=True,
                          stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE) as process:
        try:
            yield process
        finally:
            if process.returncode is None:
                os.killpg(process.pid, signal.SIGKILL)


def finish(process: subprocess.Popen[str], timeout: float = 300) -> str:
    try:
        output, errors = process.communicate(timeout=timeout)
    except subprocess.TimeoutExpired as error:
        raise Failed(error) from None
    if process.returncode:
        raise Failed(f"{process.args!r}: {(errors or output)[-600:]}")
    return output


def sh(command: str, timeout: float = 300) -> str:
    """Runs a command on host a."""
    with background(command) as process:
        return finish(process, timeout)


def is_isolated() -> bool:
    return "LUNETTE_BENCH_ISOLATED" in os.environ


def isolate(build: Path) -> None:
    """Starts the program again, in namespaces that nothing outlives."""
    if "Unknown protocol" in sh("qemu-img info iscsi:// 2>&1 || :"):
        raise Failed("QEMU has no iSCSI driver; install qemu-block-extra")
    sh(f"make -C {build} bench/vhost-load")
    os.execvp("unshare", ["unshare", "--net", "--pid", "--mount-proc", "--kill-child", "bash", "-ec", INIT, "-",
                          sys.executable, *sys.argv])


def wait_for(condition: str) -> None:
    sh(f"until {condition}; do sleep .02; done", 30)


def on(host: str) -> str:
    """The prefix of a command for that host."""
    return f"LUNETTE_CONTROL_DIR=$PWD/ctl-{host}"


def load(options: str, timeout: float = 300) -> dict[str, float]:
    return dict(json.loads(sh(f"vhost-load --random-data {options} socket", timeout)))


@contextlib.contextmanager
def exported(disk: str, host: str = "a") -> Iterator[None]:
    """Serves the disk on ./socket."""
    sh(f"{on(host)} vmfs export --vhost-user $PWD/socket {host} {disk}")
    try:
        yield
    finally:
        sh(f"{on(host)} vmfs unexport {host} $PWD/socket")


class Lab(contextlib.ExitStack):
    """While it exists, the current directory has the mounts a/ and b/.  Only measure() adds latency."""

    def __init__(self, args: argparse.Namespace, version: int, hosts: str = "ab") -> None:
        super().__init__()
        self.links = {name: Link(name, args.trace, args.offload_zeroes) for name in ("a", "b", "peer")}
        try:
            self._start(args.dir, version, hosts)
        except BaseException:
            self.close()
            raise

    def _start(self, parent: Path, version: int, hosts: str) -> None:
        for link in self.links.values():
            self.callback(link.close)
        work = self.enter_context(tempfile.TemporaryDirectory(dir=parent))
        self.enter_context(contextlib.chdir(work))
        os.environ.update(LUNETTE_CONTROL_DIR=f"{work}/ctl-a", LUNETTE_STATE_DIR=f"{work}/state")
        config = re.findall(r'TARGET = """(.*?)"""', (SRC / "bench/peers/run").read_text(), re.S)[0].format(work)
        for lun in PEER_LUNS:
            sh(f"truncate -s 32G peer{lun}.img")
            config += f"LUN{lun} Storage {work}/peer{lun}.img Auto\n"
        Path("istgt.conf").write_text(config)
        sh("mkdir a b ctl-a ctl-b; truncate -s 4T lun.img")
        self.enter_context(background("exec istgt -D -c $PWD/istgt.conf &>istgt.log"))
        wait_for(f"ss -Hltn sport = {TARGET_PORT} | grep -q .")
        sh(f"vmfs format --version {version} -L ds {self.url('a')}")
        for host in hosts:
            sh(f"{on(host)} vmfs-fuse -o {MOUNT_OPTIONS} {self.url(host)} {host} &>{host}.log || "
               f"{{ cat {host}.log; false; }}")
            self.callback(sh, f"{on(host)} vmfs-fuse -u {host} || fusermount3 -uz {host}")
        self.callback(sh, "hv stop-all --hard")

    def url(self, link: str, lun: int = 0, address: str = "127.0.0.1") -> str:
        return f"iscsi://{address}:{self.links[link].port}/{IQN}/{lun}"

    @contextlib.contextmanager
    def measure(self, delay_ms: float) -> Iterator[dict[str, Traffic]]:
        for link in self.links.values():
            link.reset(delay_ms / 1000)
        try:
            yield {name: link.traffic for name, link in self.links.items()}
        finally:
            for link in self.links.values():
                link.traffic.seconds = time.monotonic() - link.traffic.start
                link.reset(0)
