# SPDX-License-Identifier: LGPL-2.1-or-later
"""The peers: raw LUNs and qcow2 images on LUNs, through QEMU's iSCSI driver."""
import contextlib
import math
import sys
from collections.abc import Callable, Iterator

from .lab import IQN, Failed, Lab, background, sh, wait_for

PATIENCE_S = 20


def retried(measure: Callable[[], float]) -> float:
    """QEMU sometimes hangs on istgt.  Returns NaN after three failures."""
    for _ in range(3):
        try:
            return measure()
        except Failed as error:
            print(f"slow-lun: the peer failed: {error}", file=sys.stderr)
    return math.nan


def iscsi_options(lab: Lab, lun: int, node: str) -> str:
    options = f"driver=iscsi transport=tcp portal=127.0.0.1:{lab.links['peer'].port} target={IQN} lun={lun}"
    return ",".join(f"{node}.{option}" for option in options.split())


def erase(lun: int) -> None:
    sh(f"fallocate -p -l 32G peer{lun}.img")


def create_qcow2(lab: Lab, lun: int, parent_format: str = "") -> None:
    """With a parent format, the image is an overlay of the LUN before it."""
    backing = f"-u -F {parent_format} -b {lab.url('peer', lun - 1)}" if parent_format else ""
    erase(lun)
    sh(f"qemu-img create -f qcow2 {backing} head.qcow2 32G; dd if=head.qcow2 of=peer{lun}.img conv=notrunc")


def served(lab: Lab, lun: int, driver: str, write_through: bool = False) -> contextlib.AbstractContextManager[None]:
    return served_node(f"driver={driver},{iscsi_options(lab, lun, 'file')}", write_through)


@contextlib.contextmanager
def served_node(options: str, write_through: bool) -> Iterator[None]:
    """Serves a block node on ./socket."""
    try:
        with background(
                f"exec qemu-storage-daemon --blockdev node-name=n,{options} "
                "--export type=vhost-user-blk,id=e,node-name=n,addr.type=unix,addr.path=socket,writable=on,"
                f"writethrough={'on' if write_through else 'off'} --pidfile ready &>qemu.log"):
            wait_for("[ -e ready ]")
            yield
    finally:
        sh("rm -f socket ready")
