# SPDX-License-Identifier: LGPL-2.1-or-later
"""Runs in each guest of bench/peers/run.  A command is "METHOD ARGUMENT..."; the protocol is that of tests/guest/init.

Every operation ends with fsync or fdatasync.  Timeouts are each system's defaults."""
import base64
import mmap
import os
import subprocess
import time
import traceback
from pathlib import Path

LUN = "/dev/sda"
MIB = 1 << 20
DISK_BYTES = 100 << 30
HOST = int(os.environ["host"])


def sh(script: str) -> None:
    with open("/tmp/output", "w+") as output:   # a pipe would stay open in the daemons
        if subprocess.run(["sh", "-ec", script], stdout=output, stderr=output).returncode:
            raise OSError(f"{script}: {Path(output.name).read_text()}")


def fsync(*paths: str) -> None:
    for path in paths:
        fd = os.open(path, os.O_RDONLY)
        os.fsync(fd)
        os.close(fd)


class Raw:
    """The LUN itself."""

    def __init__(self) -> None:
        self.files: dict[str, int] = {}
        self.block = mmap.mmap(-1, 4096)
        self.block.write(os.urandom(4096))

    def start(self) -> None:
        """Starts the system's daemons."""

    def format(self) -> None:
        """Runs on the first host."""

    def mount(self) -> None:
        """Makes the storage usable on this host."""

    def path(self, name: str) -> str:
        return LUN

    def open(self, name: str) -> None:
        self.files[name] = os.open(self.path(name), os.O_RDWR | os.O_DIRECT)

    def close(self, name: str) -> None:
        os.close(self.files.pop(name))

    def write(self, name: str, mib: str = "0") -> None:
        os.pwrite(self.files[name], self.block, int(mib) * MIB)
        os.fdatasync(self.files[name])

    def take_over(self, name: str) -> None:
        deadline = time.monotonic() + 400
        while name not in self.files:
            try:
                self.open(name)
            except OSError:
                if time.monotonic() > deadline:
                    raise
                time.sleep(0.1)
        self.write(name)


class Filesystem(Raw):
    def path(self, name: str) -> str:
        return f"/mnt/{name}"

    def create(self, name: str) -> None:
        self.files[name] = os.open(self.path(name), os.O_RDWR | os.O_DIRECT | os.O_CREAT | os.O_EXCL)
        os.ftruncate(self.files[name], DISK_BYTES)
        os.fsync(self.files[name])
        fsync("/mnt")

    def create_growing(self, name: str) -> None:
        self.create(name)
        self.write(name)

    def allocate(self, name: str, mib: str) -> None:
        self.write(name, mib)

    def overlay(self, name: str, base: str) -> None:
        sh(f"qemu-img create -f qcow2 -u -F raw -b {self.path(base)} {self.path(name)} {DISK_BYTES}")
        fsync(self.path(name), "/mnt")

    def delete(self, name: str) -> None:
        os.unlink(self.path(name))
        fsync("/mnt")


class Lunette(Filesystem):
    def format(self) -> None:
        sh(f"vmfs format --version 6 {LUN}")

    def mount(self) -> None:
        sh(f"vmfs-fuse -o rw,shared,allow_volatile_pr {LUN} /mnt")

    def create_native(self, name: str) -> None:
        sh(f"vdisk create /mnt/{name}.vmdk 100G")

    def snapshot_native(self, name: str) -> None:
        sh(f"vdisk snapshot create /mnt/{name}.vmdk")


class Ocfs2(Filesystem):
    def start(self) -> None:
        sh("""modprobe -a ocfs2 ocfs2_stack_o2cb ocfs2_dlmfs; mkdir -p /dlm /etc/ocfs2; mount -t ocfs2_dlmfs dlm /dlm
            o2cb add-cluster bench
            for n in 1 2; do o2cb add-node --ip 192.0.2.$n bench host$n; done
            o2cb register-cluster bench""")

    def format(self) -> None:
        sh(f"mkfs.ocfs2 -q -T vmstore -N 2 -J size=32M --nodiscard {LUN}")

    def mount(self) -> None:
        sh(f"mount -t ocfs2 -o noatime,barrier=1 {LUN} /mnt")     # by default, it never flushes the LUN's cache

    def create_native(self, name: str) -> None:
        self.create_growing(name)
        self.close(name)

    def snapshot_native(self, name: str) -> None:
        sh(f"cp --reflink=always /mnt/{name} /mnt/{name}.snapshot")
        fsync(f"/mnt/{name}.snapshot", "/mnt")


class Gfs2(Filesystem):
    def start(self) -> None:
        nodes = "".join(f"node {{\nname: host{n}\nnodeid: {n}\nring0_addr: 192.0.2.{n}\n}}\n" for n in (1, 2))
        Path("/etc/corosync/corosync.conf").write_text(
            "totem {\nversion: 2\ncluster_name: bench\n}\nquorum {\nprovider: corosync_votequorum\ntwo_node: 1\n}\n"
            f"system {{\nsched_rr: no\nmove_to_root_cgroup: no\n}}\nnodelist {{\n{nodes}}}\n")
        sh("""modprobe gfs2; udevadm settle; corosync
            until corosync-quorumtool -s; do sleep 1; done
            dlm_controld --enable_fencing=0""")

    def format(self) -> None:
        sh(f"mkfs.gfs2 -q -O -K -p lock_dlm -t bench:vms -j 2 -J 32 {LUN}")

    def mount(self) -> None:
        sh(f"mount -t gfs2 -o noatime {LUN} /mnt")


class Lvm(Raw):
    def start(self) -> None:
        Path("/etc/lvm/lvmlocal.conf").write_text(
            f"global {{ use_lvmlockd = 1 }}\nlocal {{ host_id = {HOST} }}\nbackup {{ backup = 0\narchive = 0 }}\n")
        sh("modprobe dm_mod; mkdir -p /run/lvm; sanlock daemon -w 0; lvmlockd -g sanlock")

    def format(self) -> None:
        sh(f"vgcreate --shared vms {LUN}")

    def mount(self) -> None:
        sh("vgchange --lockstart")

    def path(self, name: str) -> str:
        return f"/dev/vms/{name}"

    def create(self, name: str, size: int = DISK_BYTES) -> None:
        sh(f"lvcreate -Zn -Wn -L {size}B -n {name} vms")
        super().open(name)

    def create_growing(self, name: str) -> None:
        self.create(name, 4 * MIB)

    def open(self, name: str) -> None:
        sh(f"lvchange -aey vms/{name}")
        super().open(name)

    def close(self, name: str) -> None:
        super().close(name)
        sh(f"lvchange -an vms/{name}")

    def allocate(self, name: str, mib: str) -> None:
        sh(f"lvextend --config global/lvmlockd_lock_retries=60 -L {int(mib) + 4}M vms/{name}")
        self.write(name, mib)

    def overlay(self, name: str, base: str) -> None:
        sh(f"lvcreate -Zn -Wn -L 1G -n {name} vms\n"
           f"qemu-img create -f qcow2 -u -F raw -b {self.path(base)} {self.path(name)} {DISK_BYTES}")
        fsync(self.path(name))

    def delete(self, name: str) -> None:
        sh(f"lvremove -y vms/{name}")


def boot() -> None:
    """Without udev's storage rules, nothing but the system under test reads the LUN."""
    os.environ.update(PATH="/opt:/usr/sbin:/usr/bin", LD_LIBRARY_PATH="/opt")
    sh(f"""hostname host{HOST}; tr -d - </proc/sys/kernel/random/uuid >/etc/machine-id
        rm /lib/udev/rules.d/60-persistent-storage*.rules /lib/udev/rules.d/60-block.rules
        ln -sf /proc/mounts /etc/mtab; /lib/systemd/systemd-udevd --daemon
        modprobe -a virtio_net virtio_console sd_mod iscsi_tcp fuse configfs
        mkdir -p /dev/shm /run/lock/iscsi /run/lunette
        mount -t tmpfs shm /dev/shm; mount -t configfs config /sys/kernel/config
        for link in lo eth0 eth1; do ip link set $link up; done
        ip address add 198.18.{HOST}.2/24 dev eth0; ip address add 192.0.2.{HOST}/24 dev eth1
        echo InitiatorName=iqn.2000-01.test:host{HOST} >/etc/iscsi/initiatorname.iscsi; iscsid
        for step in --op=new --login; do iscsiadm -m node -T iqn.2000-01.test:disk -p 198.18.{HOST}.1:3261 $step; done
        until [ -b {LUN} ]; do sleep 0.1; done""")


def main() -> None:
    system = {"raw": Raw, "lunette": Lunette, "ocfs2": Ocfs2, "gfs2": Gfs2, "lvm": Lvm}[os.environ["system"]]()
    boot()
    system.start()
    port = os.open(next(Path("/dev").glob("vport*p1")), os.O_RDWR)
    os.write(port, b"ready\n")
    for line in open(port):
        method, *arguments = base64.b64decode(line).decode().split()
        error = b""
        try:
            getattr(system, method)(*arguments)
        except OSError:
            error = traceback.format_exc().encode()
        os.write(port, b"%d %d\n%s" % (bool(error), len(error), error))


if __name__ == "__main__":
    main()
