# SPDX-License-Identifier: LGPL-2.1-or-later
"""The random operations.  Each has one VM to itself, and records what its commands have promised about it."""
import glob
import itertools
import os
import subprocess
from concurrent.futures import ThreadPoolExecutor

from lab import SCAN_LIMIT, Violation

serial = itertools.count(1)
OPERATIONS = []
STORM_OPERATIONS = []  # not in the tour
STAMP_OFFSET = 440  # where a disk has the name of its VM


def operation(weight, table=OPERATIONS):
    def register(function):
        table.extend([function] * weight)
        return function
    return register


class Client:
    def __init__(self, lab, checker, rnd, vm):
        self.lab, self.checker, self.rnd, self.vm = lab, checker, rnd, vm

    def host(self):
        return self.rnd.choice(self.lab.healthy() or self.lab.powered())

    def log(self, what, run):
        host = self.host()
        self.lab.note(f"host{host}: {what}", self.vm.letter)
        outcome = run(host)
        self.lab.note(f"host{host}: {what}: status {outcome.status} after {outcome.seconds:.1f} s {outcome.error}",
                      self.vm.letter)
        return outcome

    def hv(self, *args, **options):
        return self.log(f"hv {' '.join(args)}", lambda host: self.lab.hv(host, *args, **options))

    def either(self, args, name, /, **arguments):
        """Runs a command through hv or the API."""
        if self.rnd.random() < 0.7:
            return self.hv(*args)
        return self.log(f"API {name} {arguments}", lambda host: self.lab.api(host, name, **arguments))

    def listed(self):
        outcome = self.lab.hv(self.host(), "list")
        return self.vm.find(outcome.json["machines"]) if outcome.output else None

    @property
    def name(self):
        return self.vm.name or (self.listed() or {}).get("registered", "unknown")


def effect(outcome):
    return True if outcome.ok else False if outcome.refused else None


@operation(6)
def start(c):
    before, c.vm.wanted = c.vm.wanted, c.vm.wanted or None
    outcome = c.either(("start", c.name), "start", vm=c.name)
    if outcome.ok:
        c.vm.wanted = True
    elif outcome.refused and before is False:
        c.vm.wanted = False


@operation(2)
def stop(c):
    before, c.vm.wanted = c.vm.wanted, None
    hard = c.rnd.random() < 0.5
    outcome = c.either(("stop", c.name, "--timeout", "20") + ("--hard",) * hard,
                       "stop", vm=c.name, hard=hard, timeout=20)
    c.checker.read_guests()
    if outcome.ok and not outcome.json.get("warnings") or before is False:
        c.vm.wanted = False


@operation(3)
def migrate(c):
    host = f"host{c.rnd.choice(c.lab.hosts)}"
    c.either(("migrate", c.name, host), "migrate", vm=c.name, host=host)


@operation(2)
def set_value(c):
    key = f"guestinfo.key{next(serial)}"
    c.vm.settings[key] = effect(c.either(("set", c.name, f"{key}=1"), "set", vm=c.name, settings={key: "1"}))


@operation(2)
def snapshot(c):
    name = f"snapshot{next(serial)}"
    c.vm.snapshots[name] = effect(c.either(("snapshot", "create", c.name, "--name", name), "snapshot.create",
                                           vm=c.name, name=name))


def result_of(outcome):
    """A command that fails in part has one too."""
    return outcome.json if outcome.output.lstrip().startswith("{") else {}


def batch_effect(outcome):
    """A batch that has run says what became of its VM."""
    rows = result_of(outcome).get("vms", [])
    if outcome.ok and not outcome.json.get("errors") and [row["state"] for row in rows] != ["done"]:
        raise Violation("M2", f"a batch has succeeded with {rows}")
    return True if [row["state"] for row in rows] == ["done"] else False if outcome.refused else None


@operation(2)
def batch(c):
    key, name = f"guestinfo.key{next(serial)}", f"snapshot{next(serial)}"
    c.vm.settings[key] = batch_effect(c.either(("set", "--vms", c.name, f"{key}=1"), "batch", operation="set",
                                               vms=[c.name], arguments={"settings": {key: "1"}}))
    c.vm.snapshots[name] = batch_effect(c.hv("snapshot", "create", "--vms", c.name, "--name", name))


@operation(2, STORM_OPERATIONS)
def batch_of_many(c):
    others = [vm for vm in c.checker.vms.values() if vm.wanted is not None and vm.name and vm is not c.vm]
    held = [vm for vm in c.rnd.sample(others, min(4, len(others))) if vm.busy.acquire(blocking=False)]
    try:
        vms = {vm.name: vm for vm in [c.vm] + held if vm.name}
        key, name = f"guestinfo.key{next(serial)}", f"snapshot{next(serial)}"
        for args, promises, item in (("set", f"{key}=1"), "settings", key), \
                                    (("snapshot", "create", "--name", name), "snapshots", name):
            outcome = c.hv(*args, "--vms", ",".join(vms))
            states = {row["name"]: row["state"] for row in result_of(outcome).get("vms", [])}
            if outcome.ok and list(states.values()) != ["done"] * len(vms):
                raise Violation("M2", f"a batch on {list(vms)} has succeeded with {states}")
            for vm in vms.values():
                getattr(vm, promises)[item] = True if states.get(vm.name) == "done" else None
    finally:
        for vm in held:
            vm.busy.release()


@operation(1)
def schedule(c):
    name, key = f"schedule{next(serial)}", f"guestinfo.key{next(serial)}"
    if c.hv("schedule", "add", name, "--schedule", "manual", "--vms", c.name, "--", "set", f"{key}=1").ok:
        c.vm.settings[key] = batch_effect(c.either(("schedule", "run", name), "schedule.run", name=name))
        c.hv("schedule", "list")
    c.hv("schedule", "remove", name)


@operation(2)
def delete_snapshot(c):
    name = next((name for name, exists in c.vm.snapshots.items() if exists), None)
    listed = c.hv("snapshot", "list", c.name)
    for found in listed.json["snapshots"] if listed.ok else []:
        if found["name"] == name:
            outcome = c.hv("snapshot", "delete", c.name, str(found["id"]))
            c.vm.snapshots[name] = False if outcome.ok else True if outcome.refused else None


@operation(1)
def grow(c):
    """Only one VM gains memory, so that all still fit the hosts."""
    memory = 256 if c.vm.letter == "l" else 128
    if c.either(("set", c.name, "--cpus", "2", "--memory", str(memory)), "set", vm=c.name, cpus=2, memory=memory).ok:
        c.vm.least.update(cpus=2, memory_bytes=memory << 20)


@operation(1)
def extend(c):
    size = (1 + next(serial)) << 20
    if c.either(("extend", c.name, "ide0:0", str(size)), "extend", vm=c.name, disk="ide0:0", size=size).ok:
        c.vm.least["disk_bytes"] = max(size, c.vm.least["disk_bytes"])


@operation(1)
def limit_io(c):
    c.hv("set", c.name, f"sched.ide0:0.throughputCap={c.rnd.choice(['off', '200'])}")


@operation(1)
def add_and_remove_disk(c):
    added = c.hv("set", c.name, "--add-disk", "1M", "--bus", "scsi")
    if added.ok:
        c.hv("set", c.name, "--remove", added.json["disk"])


@operation(1)
def change_folder(c):
    """A VM follows its folder through a rename, and keeps it from being removed."""
    old, new = f"old{next(serial)}", f"new{next(serial)}"
    steps = [("add", old), ("put", old, c.name), ("rename", old, new)]
    if all(c.hv("folder", *step).ok for step in steps) and c.hv("folder", "remove", new).ok:
        raise Violation(f"the folder {new} was removed with {c.name} in it")


@operation(1)
def set_home(c):
    c.hv("cluster", "home", c.rnd.choice(["none", f"host{c.rnd.choice(c.lab.hosts)}"]), c.name)


@operation(1)
def read_activity(c):
    c.hv(*c.rnd.choice([("audit",), ("events",), ("task", "list")]))


@operation(1)
def check(c):
    c.hv(*c.rnd.choice([("check", c.name), ("host", "check")]))


@operation(1)
def backup(c):
    vmx = (c.listed() or {}).get("vmx", "unknown.vmx")
    c.log("vmfs backup run", lambda host: c.lab.run(host, "vmfs", "backup", "run", vmx,
                                                    f"{c.lab.dir}/backup-{c.vm.letter}"))


def check_stamp(c, backup, stamp):
    """Reads the backup outside the hosts.  Returns whether it could: another run may be pruning the set."""
    directory, number = backup.rsplit("/", 1)
    raw = f"{c.lab.dir}/backup{next(serial)}.raw"
    disks = glob.glob(f"{c.lab.dir}/jobs/{directory}/B{int(number):04}-ide0-0.vmdk")
    if subprocess.run(["tools/vdisk", "convert", "--as", "raw", *disks, raw], capture_output=True).returncode:
        return False
    with open(raw, "rb") as disk:
        found = os.pread(disk.fileno(), len(stamp), STAMP_OFFSET)
    os.unlink(raw)
    if found != stamp.encode():
        raise Violation("M2", f"{backup} should hold the disk of {stamp}, but has {found}", c.vm.letter)
    return True


@operation(2)
def copy_and_recreate(c):
    """A VM, a copy of its directory and a successor with its name each have an ID and backups of their own.

    Returns whether no fault has cut that short."""
    name = f"twin{next(serial)}"
    copy, stamps, owners = f"{name}-copy", {}, {}

    def shell(command):
        return c.log(command, lambda host: c.lab.run(host, "sh", "-ec", command)).ok

    def stamp(vm):
        stamps[vm] = f"{vm}:{next(serial)}."
        return shell(f"printf {stamps[vm]} | dd of=/run/ds/{vm}/{name}-flat.vmdk bs=64 seek={STAMP_OFFSET} "
                     "oflag=seek_bytes conv=notrunc,nocreat,fsync status=none")

    def published(*args):
        outcome = c.hv(*args)
        return outcome.ok and "do not have this change" not in outcome.output

    def create():
        return published("create", name, "-d", "ds", "-m", "16", "-i", f"{c.lab.dir}/guest.img", "--disk-bus", "ide",
                         "--register") and stamp(name)

    def duplicate():
        return shell(f"cp -r /run/ds/{name} /run/ds/{copy}; sync /run/ds/{copy}/*") and stamp(copy) and \
            published("register", f"/run/ds/{copy}/{name}.vmx", "--name", copy)

    def back_up():
        outcome = c.hv("backup", "run", "manual", name, copy)
        for vm, result in zip((name, copy), outcome.json["backups"] if outcome.ok else []):
            if not check_stamp(c, result["backup"], stamps[vm]):
                raise Violation("M2", f"{result['backup']} was completed, but cannot be read", c.vm.letter)
            for key in result["uid"], os.path.dirname(result["backup"]):
                if owners.setdefault(key, stamps[vm]) != stamps[vm]:
                    raise Violation("M2", f"{stamps[vm]} and {owners[key]} share {key}", c.vm.letter)
        return outcome.ok

    steps = create, duplicate, back_up, lambda: published("delete", "--yes", name), create, back_up
    complete = all(step() for step in steps)
    for vm in name, copy:
        c.hv("delete", "--yes", vm)
    return complete


@operation(2)
def backup_and_restore(c):
    outcome = c.either(("backup", "run", "manual", c.name), "backup.run", name="manual", vms=[c.name])
    if not outcome.ok:
        return
    c.vm.backup = outcome.json["backups"][0]["backup"]
    check_stamp(c, c.vm.backup, c.vm.letter)
    restored = c.hv("backup", "restore", c.vm.backup, "--name", f"restored{next(serial)}", "--dir", "ds")
    if "damaged" in restored.error:
        raise Violation("M2", f"{c.vm.backup} was completed, but is damaged", c.vm.letter)
    if restored.ok:
        c.hv("delete", "--yes", restored.json["vmx"])


@operation(2)
def restore_instantly(c):
    """It has a VM of its own, because a running copy of a guest would count as a violation of M1.

    Returns whether no fault has cut it short."""
    name = f"restored-source{next(serial)}"
    copy, image = f"{name}-copy", f"{c.lab.dir}/{name}.img"
    with open(image, "wb") as disk:
        disk.write(b"\xfa\xf4".ljust(510) + b"\x55\xaa" + c.rnd.randbytes((1 << 20) - 512))  # cli; hlt

    def has_data(outcome, folder):
        flat = f"/run/ds/{folder}/{name}-flat.vmdk"
        if outcome.ok and "differ" in c.log(f"cmp {flat}", lambda host: c.lab.run(host, "cmp", flat, image)).output:
            raise Violation("M2", f"{flat} differs from the disk that was backed up", c.vm.letter)
        return outcome.ok

    def restore(backup):
        tested = c.hv("backup", "test", backup, "--timeout", "1")
        single = has_data(c.hv("backup", "restore-disk", backup, "ide0:0", "--name", f"{name}-disk"), f"{name}-disk")
        c.either(("backup", "restore", backup, "--name", copy, "--instant", "--no-move"),
                 "backup.restore", backup=backup, name=copy, instant=True, no_move=True)
        finished = c.either(("backup", "finish", copy), "backup.finish", vm=copy)
        c.hv("stop", "--hard", copy)
        return has_data(finished, copy) and single and "has not written" in tested.error

    c.hv("create", name, "-d", "ds", "-m", "16", "-i", image, "--disk-bus", "ide", "--register")
    saved = c.hv("backup", "run", "manual", name)
    complete = saved.ok and restore(saved.json["backups"][0]["backup"])
    for vm in name, copy:
        c.hv("delete", "--yes", vm)
    return complete


@operation(1)
def prepare_and_revert(c):
    """The lab's converter always fails.  The VM is its own, because an interruption keeps it from starting."""
    name = f"restored-prepared{next(serial)}"
    if c.hv("create", name, "-d", "ds", "-m", "16", "--disk", "1M:thin", "--register").ok:
        outcome = c.either(("prepare", name), "prepare", vm=name)
        listed = c.hv("snapshot", "list", name)
        if outcome.ok or ("was reverted" in outcome.error and listed.ok and listed.json["snapshots"]):
            raise Violation("M2", f"the failed preparation of {name} was not reverted", c.vm.letter)
    c.hv("delete", "--yes", name)


@operation(1)
def backup_limits(c):
    limit = c.rnd.randint(1, 4)
    c.either(("backup", "limits", "set", "--per-host", str(limit)), "backup.limits.set", per_host=limit)


@operation(1)
def remove_backup_set(c):
    if not c.vm.backup:
        return
    backup, c.vm.backup = c.vm.backup, None
    name = backup.rsplit("/", 1)[0]
    outcome = c.either(("backup", "remove-set", name, "--yes"), "backup.remove-set", set=name, yes=True)
    if outcome.ok and glob.glob(f"{c.lab.dir}/jobs/{name}/B*"):
        raise Violation("M2", f"{name} was removed, but still has backups", c.vm.letter)


@operation(1)
def send_and_fetch(c):
    """Any host continues the off-site copies of another, and what was sent comes back."""
    if c.rnd.random() < 0.3:
        c.either(("backup", "job", "take-over", "offsite"), "backup.job.take-over", name="offsite")
    outcome = c.hv("backup", "run", "offsite", c.name)
    if not outcome.ok or not c.hv("backup", "offsite", "send", "vault", "offsite").ok:
        return
    backup, directory = outcome.json["backups"][0]["backup"], f"fetched{next(serial)}"
    listed = c.either(("backup", "offsite", "copies", "vault"), "backup.offsite.copies", name="vault")
    if not listed.ok:
        return
    ids = [copy["id"] for copy in listed.json["copies"] if copy.get("backup") == backup]
    if not ids:
        raise Violation("M2", f"{backup} was sent, but is not off-site", c.vm.letter)
    fetched = c.hv("backup", "offsite", "fetch", "vault", f"{c.lab.dir}/{directory}", "--ids", ids[-1])
    if "checksum" in fetched.error or (fetched.ok and not check_stamp(c, f"../{directory}/{backup}", c.vm.letter)):
        raise Violation("M2", f"the off-site copy of {backup} cannot be read", c.vm.letter)


@operation(1)
def save_site(c):
    """Attaches a target, saves the site in it, plans a recovery from it, and detaches it.

    Returns whether no fault has cut that short."""
    name = f"site{next(serial)}"
    directory, password = f"{c.lab.dir}/{name}", f"{c.lab.dir}/{name}.password"
    with open(password, "w") as file:
        file.write(f"password of {name}")
    complete = c.hv("backup", "target", "add", name, directory, "--password-file", password).ok and \
        c.hv("backup", "job", "add", name, directory, "--vms", c.name, "--schedule", "manual").ok and \
        c.hv("backup", "run", name).ok
    if complete:
        if not glob.glob(f"{directory}/{name}/.site/*.json"):
            raise Violation("M2", f"the run of {name} has saved no configuration", c.vm.letter)
        plan = c.either(("backup", "site", "recover", name, "--dry-run", "--no-vms"),
                        "backup.site.recover", name=name, dry_run=True, no_vms=True)
        if "no intact" in plan.error or "decrypt" in plan.error:
            raise Violation("M2", f"the configuration in {name} cannot be opened", c.vm.letter)
        complete = plan.ok
    c.hv("backup", "job", "remove", name)
    return c.either(("backup", "target", "remove", name), "backup.target.remove", name=name).ok and complete


@operation(1)
def token(c):
    name = next((name for name, exists in c.vm.tokens.items() if exists), None)
    if name:
        outcome = c.hv("token", "revoke", name)
        c.vm.tokens[name] = False if outcome.ok else True if outcome.refused else None
    else:
        name = f"token{next(serial)}"
        c.vm.tokens[name] = effect(c.either(("token", "create", name), "token.create", name=name))


@operation(1)
def handle_alarm(c):
    listed = c.hv("alarm", "list")
    for alarm in listed.json["alarms"][:1] if listed.ok else []:
        c.hv("alarm", c.rnd.choice(["acknowledge", "clear"]), str(alarm["id"]))
    c.hv("alarm", "rule", "set", "snapshot-old", "--threshold", str(c.rnd.randint(1, 9)))


@operation(1)
def collect_logs(c):
    c.hv(*c.rnd.choice([("log", c.name), ("host", "logs"), ("host", "bundle", f"{c.lab.dir}/bundle{next(serial)}")]))


@operation(1)
def move(c):
    target = "ds" if c.vm.datastore == "ds2" else "ds2"
    outcome = c.hv("move", c.name, target)
    c.vm.datastore = target if outcome.ok else None


@operation(2, STORM_OPERATIONS)
def evacuate(c):
    """The datastore has only the VMs that this operation has put there, whose places are not promised."""
    image = f"{c.lab.dir}/drain.img"
    with c.checker.changing_hosts:
        if not os.path.exists(image):
            subprocess.run(["tools/vmfs", "format", "--size", "2G", "-L", "drain", image], check=True,
                           capture_output=True)
        c.hv("cluster", "datastore", "add", "drain", image, "--mountpoint", "/run/drain", "-o", "rw,shared")
    c.vm.datastore = None
    if not c.hv("move", c.name, "drain").ok:
        return
    outcome = c.hv("datastore", "evacuate", "drain", "--to", "ds,ds2", limit=SCAN_LIMIT)
    for item in result_of(outcome).get("items", []):
        if outcome.ok and item["state"] in ("failed", "left"):
            raise Violation("M2", f"an evacuation has succeeded with {item}", c.vm.letter)
    vmx = result_of(c.hv("status", c.name)).get("vmx", "")
    if outcome.ok and not c.lab.fault and vmx.startswith("/run/drain/"):
        raise Violation("M2", "it is still on a datastore that was evacuated", c.vm.letter)


@operation(1)
def rename(c):
    name = f"vm-{c.vm.letter}{next(serial)}"
    outcome = c.either(("rename", c.name, name), "set", vm=c.name, settings={"displayName": name})
    c.vm.name = name if outcome.ok else c.vm.name if outcome.refused else None


@operation(1)
def clone_and_delete(c):
    name = f"clone{next(serial)}"
    outcome = c.hv("clone", c.name, name, "--dir", "ds", "--hostname", name)
    if not outcome.ok:
        return
    vmx = outcome.json["vmx"]
    if "No such file" in c.hv("status", vmx).error:
        raise Violation("M2", f"{vmx} was cloned, but does not exist", c.vm.letter)
    c.hv("template", vmx)
    if c.hv("delete", "--yes", vmx).ok and c.hv("status", vmx).ok and not c.lab.fault:
        raise Violation("M2", f"{vmx} was deleted, but still exists", c.vm.letter)


@operation(1)
def import_and_delete(c):
    """Each host serves as the source of its own import, which is refused while the VM runs."""
    name = f"restored-import{next(serial)}"

    def run(host):
        certificate = c.lab.api(host, "host.certificate")
        return certificate if not certificate.ok else c.lab.api(
            host, "import", SCAN_LIMIT, source="esxi://127.0.0.1:8443", user="admin", password="secret", vms=[c.name],
            name=name, fingerprint=certificate.json["sha1"], datastore="ds")

    outcome = c.log(f"API import {name}", run)
    if outcome.ok and outcome.json["errors"] and not c.lab.fault:
        raise Violation("M2", f"the import {name} has errors: {outcome.json['imported']}", c.vm.letter)
    c.hv("delete", "--yes", name)


@operation(1)
def customize(c):
    name = f"guest{next(serial)}"
    c.either(("set", c.name, "--hostname", name), "set", vm=c.name, customization={"hostname": name})
    c.either(("guestinfo", c.name), "guestinfo", vm=c.name)
    c.either(("set", c.name, "--add-property", "role=string", "--property", f"role={name}"), "set", vm=c.name,
             add_property={"role": "string"}, property={"role": name})
    c.either(("properties", c.name), "properties", vm=c.name)


@operation(1)
def switch_options(c):
    arguments = {"name": f"switch {c.vm.letter}", "options": {"numPorts": next(serial)}}
    c.log("API network.options.set", lambda host: c.lab.api(host, "network.options.set", **arguments))


@operation(1)
def read_counters(c):
    c.log("API counters.list", lambda host: c.lab.api(host, "counters.list", vm=c.name))
    c.log("API host.counters.list", lambda host: c.lab.api(host, "host.counters.list", host=f"host{c.host()}"))
    c.log("API host.memory.status", lambda host: c.lab.api(host, "host.memory.status"))


@operation(1)
def send_key(c):
    c.either(("sendkey", c.name, "shift"), "sendkey", vm=c.name, keys=["shift"])


@operation(1)
def soft_rule(c):
    name = f"rule{next(serial)}"
    if c.hv("drs", "rule", "add", name, "avoid", c.name, "--hosts", f"host{c.host()}", "--soft").ok:
        c.hv("drs", "apply")
    c.hv("drs", "rule", "remove", name)


@operation(1)
def maintenance(c):
    host = f"host{c.rnd.choice(c.lab.hosts)}"
    c.either(("host", "maintenance", "enter", host), "host.maintenance.enter", host=host)
    c.hv("host", "maintenance", "exit", host)


@operation(1)
def cluster_network(c):
    name = f"net-{c.vm.letter}"
    adds = not c.checker.networks.get(name)
    c.checker.networks[name] = None
    if c.hv("cluster", "network", *(("add", name, "--bridge", "br0") if adds else ("remove", name))).ok:
        c.checker.networks[name] = adds
        c.hv("cluster", "network", "set", name, "--bridge", "br0", "--trunk", "all")


@operation(1)
def cluster_datastore(c):
    with c.checker.changing_hosts:
        adds, c.checker.spare_datastore = not c.checker.spare_datastore, None
        args = ("add", "spare", f"{c.lab.dir}/spare.img", "--mountpoint", "/run/spare", "-o", "rw,shared")
        if c.hv("cluster", "datastore", *(args if adds else ("remove", "spare"))).ok:
            c.checker.spare_datastore = adds
        elif adds and c.hv("cluster", "datastore", "remove", "spare").ok:
            c.checker.spare_datastore = False


def toggle_address(c, host, kind):
    with c.checker.changing_hosts:
        address = "none" if c.checker.addresses.get((host, kind), "none") != "none" else f"198.51.100.{host}"
        c.checker.addresses[host, kind] = None
        if c.hv("cluster", "address", f"host{host}", address, f"--{kind}").ok:
            c.checker.addresses[host, kind] = address


@operation(1)
def second_address(c):
    """The first host never gets one, because a second link would heal the partitions."""
    toggle_address(c, c.rnd.choice(c.lab.hosts[1:]), "second")


@operation(1)
def migration_address(c):
    toggle_address(c, c.rnd.choice(c.lab.hosts), "migration")


@operation(1)
def move_cluster_state(c):
    c.hv("cluster", "move", c.rnd.choice(["ds", "ds2"]))


@operation(3)
def burst(c):
    """Several commands on one VM at once."""
    steps = [set_value, set_value, snapshot, migrate, c.rnd.choice([migrate, stop, backup, backup_and_restore, move]),
             c.rnd.choice([grow, extend])]
    with ThreadPoolExecutor(len(steps)) as pool:
        for done in [pool.submit(step, c) for step in steps]:
            done.result()
