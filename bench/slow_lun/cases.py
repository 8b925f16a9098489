# SPDX-License-Identifier: LGPL-2.1-or-later
"""The cases of bench/headline.  A case measures one or more rows on one contender."""
import dataclasses
import functools
import json
import time
from collections.abc import Callable

from . import pvscsi
from .contenders import DATA_MIB, SCATTER, Contender, Disk, Lunette, NotApplicable
from .lab import background, finish, load, sh

SECONDS = 1.5
UNLOCK_S = 3.2  # an unused lock is released after 2 to 3 seconds
FULL_LINK_MIB = 40
VM_MIB = 64
RATES = ("IOPS", "MiB/s")   # with any other unit, less is better
PVSCSI_LOADS = {    # kind, KiB, depth and number of the requests
    "pvscsi: random reads, depth 64": (pvscsi.READS, 4, 64, 10000),
    "pvscsi: sequential reads, 1 MiB": (pvscsi.READS, 1024, 8, 750),
    "pvscsi: overwrites, each flushed, depth 1": (pvscsi.FLUSHED_WRITES, 4, 1, 400),
}


@dataclasses.dataclass
class Case:
    rows: dict[str, str]    # title: unit
    measure: Callable[[Contender], list[float]]
    weight: int = 1     # multiplies the repeats


def guest_rate(disk: Disk, options: str, contender: Contender) -> list[float]:
    with contender.disk(disk), contender.measure():
        return [load(f"--seconds {SECONDS} {options}")["iops"]]


def guest_case(title: str, disk: Disk, options: str) -> Case:
    """A rate that only the CPUs limit varies by half from one run to the next."""
    return Case({title: "IOPS"}, functools.partial(guest_rate, disk, options), 5 if disk.datastore == "image" else 1)


def pvscsi_rates(contender: Contender) -> list[float]:
    rates = []
    image = pvscsi.create_disk()
    with contender.pvscsi_vm(image), pvscsi.connect() as port:
        pvscsi.run(port, pvscsi.READS, 1024, 4, 32)
        for kind, kib, depth, count in PVSCSI_LOADS.values():
            with contender.measure() as traffic:
                pvscsi.run(port, kind, kib, depth, count)
            rates.append(count / traffic.seconds)
    sh(f"rm {image}")
    return rates


def lunette(contender: Contender) -> Lunette:
    if not isinstance(contender, Lunette):
        raise NotApplicable()
    return contender


def full_link(contender: Contender) -> list[float]:
    """A deeper queue would get a host without the I/O budget fenced."""
    host = lunette(contender)
    sh("head -c 1M /run/data.raw >a/vmfs6/quiet")
    with host.disk(Disk()), host.exported("vmfs6", "quiet", "quiet"), host.measure(FULL_LINK_MIB):
        with background("exec vhost-load --seconds 3 quiet") as quiet:
            busy = load(f"--block {1 << 20} --depth 96 --seconds {SECONDS}")
            return [json.loads(finish(quiet))["max_ms"], busy["mib_s"]]


def command_seconds(host: Lunette, command: str) -> float:
    time.sleep(UNLOCK_S)
    return host.seconds(command)


def create_vm() -> str:
    sh(f"head -c {VM_MIB}M /run/data.raw >vm.raw;"
       "printf '\\xfa\\xf4%508s\\x55\\xaa' | dd of=vm.raw conv=notrunc;"    # cli; hlt
       "hv create vm --dir a/vmfs6 -i vm.raw --memory 16")
    return "a/vmfs6/vm/vm.vmx"


def operations(contender: Contender) -> list[float]:
    host = lunette(contender)
    vmx = create_vm()
    sh("vdisk track on a/vmfs6/vm/vm.vmdk")
    backup = f"vmfs backup run {vmx} backups"
    commands = [f"hv start {vmx}", f"hv snapshot create {vmx}", f"hv snapshot delete-all {vmx}", backup, backup]
    seconds = [command_seconds(host, command) for command in commands]
    sh(f"hv register {vmx}")
    seconds.append(command_seconds(host, "hv snapshot create vm"))
    sh("hv stop --hard vm; hv unregister vm; rm -r a/vmfs6/vm backups")
    return seconds


def copies(contender: Contender) -> list[float]:
    host = lunette(contender)
    vmx, moved = create_vm(), "a/vmfs5/vm/vm.vmx"
    clone = command_seconds(host, f"hv clone --dir $PWD/a/vmfs5 {vmx} copy")
    cold = command_seconds(host, f"hv move {vmx} $PWD/a/vmfs5")
    sh(f"hv snapshot create {moved}")
    with host.exported("vmfs5", "vm/vm-000001.vmdk"):
        load(f"{SCATTER} 1")
    sh(f"hv snapshot create {moved}; hv start {moved}")
    live = command_seconds(host, f"hv move {moved} $PWD/a/vmfs6")
    sh(f"hv stop --hard {vmx}; rm -r a/vmfs6/vm a/vmfs5/copy")
    return [clone, cold, live]


def checksum(contender: Contender) -> list[float]:
    host = lunette(contender)
    sh("dd if=/run/data.raw of=b/vmfs6/file bs=4M count=4 conv=fsync")
    return [command_seconds(host, "sha256sum a/vmfs6/file")]


READ, WRITE = "--rw read --depth 16", "--rw write --depth 16"
LARGE = f"--block {1 << 20} --depth 8 --seq"
CASES = [
    Case(dict.fromkeys(PVSCSI_LOADS, "IOPS"), pvscsi_rates),
    guest_case("Random reads", Disk(), READ),
    guest_case("Sequential reads, 1 MiB", Disk(), LARGE),
    guest_case("Sequential overwrites, 1 MiB", Disk(), f"--rw write {LARGE}"),
    guest_case("Overwrites, each flushed, depth 1", Disk(), "--rw write --flush-each"),
    guest_case("Sequential first writes, 64 KiB", Disk(empty=True), "--rw write --block 65536 --depth 8 --seq"),
    guest_case("Random first writes, thin disk", Disk(empty=True), WRITE),
    guest_case("Random first writes, delta disk", Disk(empty=True, deltas=1), WRITE),
    guest_case("Random reads, three cold delta disks", Disk(deltas=3, scattered=True), READ),
    guest_case("Random reads, three cold delta disks, VMFS-5", Disk(deltas=3, scattered=True, datastore="vmfs5"), READ),
    guest_case("Random reads in memory", Disk(datastore="image"), READ),
    guest_case("Random reads in memory, under a snapshot", Disk(deltas=1, datastore="image"), READ),
    Case({"Full link: another guest's slowest read": "ms", "Full link: throughput": "MiB/s"}, full_link),
    Case({f"Copy {DATA_MIB} MiB to the LUN": "s"}, lambda contender: [contender.copy_in()]),
    Case(dict.fromkeys(["Start a VM", "Create a snapshot", "Delete the snapshot", "Full backup",
                        "Backup of an unchanged VM", "Create a snapshot, registered VM"], "s"), operations),
    Case(dict.fromkeys(["Clone to another datastore", "Cold move", "Live move with snapshots"], "s"), copies),
    Case({"`sha256sum` of 16 MiB through the mount": "s"}, checksum),
]
