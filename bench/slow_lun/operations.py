# SPDX-License-Identifier: LGPL-2.1-or-later
"""What idle hosts and an administrator's commands cost."""
import itertools
import math
import statistics
import time
from argparse import Namespace

from . import qemu, table
from .lab import Lab, sh
from .link import Traffic

KINDS = ("reads", "writes", "flushes", "ATS")
SETTLE_S = 3        # an unused lock is released after 2 seconds
QUIET_S = 12        # a host polls more often for 10 seconds after contention
VMX = "a/vm/vm.vmx"
BACKUP = f"vmfs backup run {VMX} backups"
DELETE = "Delete the thick disk, until its blocks are free"
# Preparation, the commands that are measured, and cleanup
SCENARIOS = (
    ("head -c 32M /dev/urandom >data.raw;"
     "printf '\\xfa\\xf4%508s\\x55\\xaa' | dd of=data.raw conv=notrunc;"    # cli; hlt
     f"hv create vm --dir a -i data.raw --memory 32; vdisk track on a/vm/vm.vmdk; hv start {VMX}; {BACKUP}",
     {"Incremental backup, unchanged VM": BACKUP,
      "Create a snapshot": f"hv snapshot create {VMX}",
      "Delete the snapshot": f"hv snapshot delete-all {VMX}"},
     f"hv stop --hard {VMX}; rm -r a/vm backups"),
    ("mkdir a/big",
     {"Create a thick disk of 2 TiB": "vdisk create --format zeroedthick a/big/big.vmdk 2T",
      DELETE: "vdisk delete a/big/big.vmdk"},
     "rmdir a/big"),
    ("mkdir a/zeroed",
     {"Create an eager-zeroed disk of 1 GiB": "vdisk create --format eagerzeroedthick a/zeroed/d.vmdk 1G"},
     "rm -r a/zeroed"),
)


def settle(lab: Lab) -> None:
    """Waits until host a has released the locks of earlier operations."""
    while True:
        with lab.measure(0) as traffic:
            time.sleep(SETTLE_S)
        if traffic["a"].commands["ATS"] < 100:
            return


def until_last_write(traffic: dict[str, Traffic], delay: float) -> tuple[Traffic, Traffic]:
    """The traffic of both hosts.  The daemon frees the blocks of a deleted file after the command has ended."""
    a, b = traffic["a"].so_far(), traffic["b"].so_far()
    while time.monotonic() < a.start + a.seconds + SETTLE_S + 200 * delay / 1000:
        if traffic["a"].commands["writes"] > a.commands["writes"]:
            a, b = traffic["a"].so_far(), traffic["b"].so_far()
        time.sleep(0.01)
    return a, b


def operations(args: Namespace) -> None:
    """The commands are those of both hosts.  The round trips are those of the host that runs the operation."""
    table.head("Operation", "Seconds", "Round trips", "Commands", "Reads", "Writes", "Flushes", "ATS")
    for version in args.vmfs:
        with Lab(args, version) as lab:
            for delay, (prepare, commands, clean_up) in itertools.product(args.delay, SCENARIOS):
                if not any(map(args.rows.search, commands)):
                    continue
                sh(prepare)
                for name, command in commands.items():
                    settle(lab)
                    with lab.measure(delay) as traffic:
                        sh(command)
                        a, b = traffic["a"], traffic["b"]
                        if name == DELETE:
                            a, b = until_last_write(traffic, delay)
                    sent = a.commands + b.commands
                    table.row(name, version, delay, a.seconds, a.round_trips, sent.total(),
                              *(sent[kind] for kind in KINDS))
                sh(clean_up)


def idle(args: Namespace) -> None:
    """Host a exports 100 disks.  The hosts fence by reservations."""
    table.head("Idle host", "Commands per second", "KiB per second")
    for version in args.vmfs:
        with Lab(args, version) as lab:
            sh("for n in {1..100}; do mkdir a/$n; vdisk create --format thin a/$n/d.vmdk 32G;"
               "vmfs export --vhost-user $PWD/socket$n a /$n/d.vmdk; done")
            lab.callback(sh, "for n in {1..100}; do vmfs unexport a /$n/d.vmdk; done")
            time.sleep(QUIET_S)
            for delay in args.delay:
                with lab.measure(delay) as traffic:
                    time.sleep(8)
                for name, sent in ("100 open disks", traffic["a"]), ("No open disk", traffic["b"]):
                    table.row(name, version, delay, f"{sent.commands.total() / sent.seconds:.1f}",
                              round(sent.kib / sent.seconds))


def seconds(lab: Lab, delay: float, command: str, timeout: float = 300) -> float:
    """The peer's time starts at its first write, because a login to istgt takes a second."""
    with lab.measure(delay) as traffic:
        sh(command, timeout)
    return traffic["peer"].seconds - traffic["peer"].first_write


def peer_copies(lab: Lab) -> dict[str, str]:
    """istgt asks for the data of commands above 256 KiB one at a time, which the second command avoids."""
    command = "qemu-img convert -n -W -t none -f raw data.raw"
    return {"256 MiB": f"{command} -O raw {lab.url('peer', 1)}",
            "256 MiB, qemu-img tuned for istgt": f"{command} -m 16 --target-image-opts "
            f"driver=blkdebug,max-transfer=256k,{qemu.iscsi_options(lab, 1, 'image')}"}


def peer_seconds(lab: Lab, delay: float, command: str) -> float:
    def copy() -> float:
        qemu.erase(1)
        return seconds(lab, delay, command, 8 + 1.5 * delay)
    times = [qemu.retried(copy) for _ in range(3)]
    return statistics.median([s for s in times if not math.isnan(s)] or [math.nan])


def convert(args: Namespace) -> None:
    """Medians of three copies.  Each goes to blocks that were never written, and ends with a flush."""
    table.head("Copy to the LUN", "`qemu-img convert -W` (s)", "`vdisk convert` (s)", "Ratio of the rates")
    peers: dict[tuple[str, float], float] = {}
    for version in args.vmfs:
        with Lab(args, version) as lab:
            sh("head -c 256M /dev/urandom >data.raw")
            for delay in args.delay:
                ours = statistics.median(seconds(lab, delay, f"vdisk convert data.raw a/copy-{delay}-{n}.vmdk")
                                         for n in range(3))
                for name, command in peer_copies(lab).items():
                    if (name, delay) not in peers:
                        peers[name, delay] = peer_seconds(lab, delay, command)
                    table.row(name, version, delay, peers[name, delay], ours, peers[name, delay] / ours)
