# SPDX-License-Identifier: LGPL-2.1-or-later
"""The contents of a site's datastores, for site-lib.sh.  Hundreds of hv commands would take minutes."""
import json
import os
import random
import re
import shutil
import subprocess
import sys
import uuid
from pathlib import Path

MIB = 1 << 20
HALT = b"\xfa\xf4\xeb\xfd".ljust(510, b"\0") + b"\x55\xaa"


def run(*argv):
    subprocess.run(argv, check=True, stdout=subprocess.DEVNULL)


def fill(gib):
    """Fills "ds" with disks in shuffled pieces.  With "written" and without "free", they take 80% of it."""
    eighth = int(gib) * 1024 // 8
    os.mkdir("/run/ds/large")
    os.chdir("/run/ds/large")
    sizes = {f"lazy{n}": eighth for n in range(5)}
    sizes |= {"rest": eighth * 2 // 5, "written": eighth, "free": eighth * 3 // 2}
    rnd, files, done = random.Random(1), {}, dict.fromkeys(sizes, 0)
    for name, mib in sizes.items():
        run("vdisk", "create", "--format", "thin", f"{name}.vmdk", f"{mib}M")
        files[name] = open(f"{name}-flat.vmdk", "r+b")
    while files:
        name, = rnd.choices(list(files), [sizes[name] - done[name] for name in files])
        mib = min(rnd.randint(1, 4096), sizes[name] - done[name])
        os.posix_fallocate(files[name].fileno(), done[name] * MIB, mib * MIB)
        done[name] += mib
        if done[name] == sizes[name]:
            files.pop(name).close()
    os.truncate("written-flat.vmdk", 0)
    run("vdisk", "delete", "written.vmdk")


def folders(count, datastores):
    return [Path(f"/run/{datastores[n % len(datastores)]}/site-{n}") for n in range(int(count))]


def create(image, count, *datastores):
    """VMs of 16 MB whose guests halt at once.  The first also has one of the large disks."""
    Path(image).write_bytes(HALT.ljust(MIB, b"\0"))
    run("hv", "create", "seed", "--dir", "/run/ds", "--memory", "16", "--system-image", image)
    texts = {suffix: Path(f"/run/ds/seed/seed{suffix}").read_text() for suffix in (".vmx", ".vmdk")}
    shutil.rmtree("/run/ds/seed")
    for folder in folders(count, datastores):
        folder.mkdir()
        for suffix, text in texts.items():
            unique = re.sub(r'(uuid[.\w]* = ")[^"]*', lambda key: key[1] + vmware_uuid(), text)
            (folder / (folder.name + suffix)).write_text(unique.replace("seed", folder.name))
        with open(folder / f"{folder.name}-flat.vmdk", "wb") as flat:
            flat.truncate(MIB)
            flat.write(HALT)
    for suffix in ".vmdk", "-flat.vmdk":
        os.rename(f"/run/ds/large/lazy0{suffix}", f"/run/ds/site-0/lazy0{suffix}")
    run("hv", "set", "/run/ds/site-0/site-0.vmx", "--attach-disk", "/run/ds/site-0/lazy0.vmdk")


def vmware_uuid():
    return "-".join(os.urandom(8).hex(" ") for _ in range(2))


def register(count, *datastores):
    """As "hv register" and "hv ha enable".  The hosts get the VMs with the next change of the configuration."""
    path = Path("/run/ds/.lunette-cluster/config.json")
    config = json.loads(path.read_text())
    policy = {"priority": "medium", "max_restarts": int(os.environ.get("SITE_RESTARTS", 5)),
              "restart_on_panic": False, "agent_timeout": 0}
    for folder in folders(count, datastores):
        config["last_vm_id"] += 1
        config["vms"][folder.name] = {"vmx": f"{folder}/{folder.name}.vmx", "id": config["last_vm_id"],
                                      "uid": str(uuid.uuid4()), "ha": policy}
    path.with_suffix(".new").write_text(json.dumps(config))
    path.with_suffix(".new").rename(path)


{"fill": fill, "create": create, "register": register}[sys.argv[1]](*sys.argv[2:])
