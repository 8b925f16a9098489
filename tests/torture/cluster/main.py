# SPDX-License-Identifier: LGPL-2.1-or-later
"""Runs random operations and faults against a cluster, and checks the invariants.  See doc/HACKING.md."""
import random
import sys
import threading
import time
import traceback

from checker import APART, HOST_MEMORY, VM, Checker
from faults import FAULTS, some_vm
from lab import ON_SITE, Lab, Violation, setting
from operations import (OPERATIONS, STAMP_OFFSET, STORM_OPERATIONS, Client, copy_and_recreate, restore_instantly,
                        save_site)

CLIENTS = 3
# These faults must last until the other hosts notice them.
TOUR_SECONDS = {"partition": 8, "daemon_stopped": 8, "datastore_lost_on_one": 20, "datastore_lost_on_all": 8,
                "server_stalled": 14}
SETTLE_SECONDS = 240
BYSTANDER_DEADLINE = 60


class Round:
    def __init__(self, lab, seed, letters):
        self.lab, self.seed = lab, seed
        self.vms = [VM(letter, "ds2" if i % 3 == 2 else "ds", i < 9) for i, letter in enumerate(letters)]
        self.bystander = VM("z", "ds", False)
        self.bystander.wanted = None
        self.checker = Checker(lab, self.vms + [self.bystander])
        self.ending, self.ended = threading.Event(), threading.Event()
        self.failures = []
        self.operations = OPERATIONS

    def create(self, vm):
        lab = self.lab
        with open(f"{lab.dir}/guest.img", "r+b") as image:
            image.truncate(1 << 20)
            image.seek(STAMP_OFFSET)
            image.write(vm.letter.encode())
        lab.must(1, "create", vm.name, "-d", vm.datastore, "-m", "16" if vm is self.bystander else "128",
                 "-i", f"{lab.dir}/guest.img", "--disk-bus", "ide", "--network", "--nic-model", "vlance", "--register")
        lab.must(1, "set", vm.name, "vcpu.hotadd=TRUE", "mem.hotadd=TRUE", "ethernet0.addressType=static",
                 f"ethernet0.address={vm.mac}", f"ethernet0.allowGuestMACs=02{vm.mac[2:]},06{vm.mac[2:]}")

    def set_up(self):
        for vm in self.checker.vms.values():
            self.create(vm)
        self.lab.must(1, "drs", "rule", "add", "apart", "anti-affinity", *(f"vm-{letter}" for letter in APART))
        for job, vms, schedule in ("manual", "vm-*", "manual"), ("scheduled", "vm-a,vm-c", "every 1m"):
            self.lab.must(1, "backup", "job", "add", job, f"{self.lab.dir}/jobs", "--vms", vms, "--schedule", schedule,
                          "--keep", "2")
        for i, vm in enumerate(self.vms):
            vm.wanted = True
            self.lab.must(1, "start", vm.name, "--host", f"host{self.lab.hosts[i % len(self.lab.hosts)]}")
            if vm.protected:
                self.lab.must(1, "ha", "enable", vm.name, "--max-restarts", "100")

    def repeat(self, name, step, until, pause):
        def loop():
            rnd = random.Random(f"{self.seed} {name}")
            try:
                while not until.wait(rnd.uniform(0, 2 * pause)):
                    step(rnd)
            except Exception as failure:
                self.failures.append(failure)
                self.ending.set()
        thread = threading.Thread(target=loop, daemon=True)
        thread.start()
        return thread

    def operate(self, rnd):
        vm, step = rnd.choice(self.vms), rnd.choice(self.operations)
        if vm.busy.acquire(blocking=False):
            try:
                step(Client(self.lab, self.checker, rnd, vm))
            finally:
                vm.busy.release()

    def check_bystander(self, host):
        """M4: a VM that needs nothing of what has failed starts, changes and stops in time."""
        for args in ("start", "vm-z", "--host", f"host{host}"), ("set", "vm-z", "annotation=x"), \
                    ("stop", "--hard", "vm-z"):
            outcome = self.lab.hv(host, *args)
            self.lab.note(f"host{host}: hv {' '.join(args)}: status {outcome.status} after {outcome.seconds:.1f} s "
                          f"{outcome.error}", "z")
            if outcome.seconds > BYSTANDER_DEADLINE or not (outcome.ok or outcome.refused):
                raise Violation("M4", f"hv {' '.join(args)} took {outcome.seconds:.0f} s: {outcome.error}", "z")

    def break_something(self, rnd):
        name, host = rnd.choice(setting("TORTURE_KINDS", " ".join(FAULTS)).split()), rnd.choice(self.lab.hosts)
        seconds = rnd.choice([2, 10, 20, 30])
        self.inject(rnd, name, host, lambda: self.ending.wait(seconds / 2))

    def inject(self, rnd, name, host, pause):
        lab = self.lab
        lab.note(f"fault: {name}, host{host}")
        lab.fault = name
        self.checker.read_guests()
        steps = FAULTS[name](lab, rnd, host)
        spared = next(steps)
        pause()
        if spared:
            self.check_bystander(rnd.choice(lab.healthy()))
        pause()
        next(steps, None)
        lab.note("fault: healed")
        lab.do("settle_datastores")
        lab.impaired, lab.fault = set(), None
        self.checker.check_reachable()

    def check_end(self):
        for host in self.lab.hosts:
            self.lab.hv(host, "host", "maintenance", "exit")
        self.lab.hv(1, "backup", "job", "remove", "scheduled")
        self.checker.check_leftovers()
        self.checker.check_settings()
        self.checker.check_site()
        self.checker.check_reachable()
        for vm in self.vms:
            self.checker.check_promises(vm)

    def await_guest(self, vm, complaint, condition):
        """Waits for a write whose boot and host meet the condition."""
        def has_written():
            with self.checker.mutex:
                return self.failures or any(condition(*origin) for origin in vm.steps.values())
        self.lab.wait("M5", f"{vm.name} {complaint}", has_written)

    def tour(self):
        """A few operations and an HA restart that must succeed, then each other fault under random operations."""
        lab, vm, rnd = self.lab, self.vms[0], random.Random(self.seed)
        if not copy_and_recreate(Client(lab, self.checker, rnd, vm)):
            raise Violation("M2", "copying and re-creating a VM has failed without a fault", vm.letter)
        if not save_site(Client(lab, self.checker, rnd, vm)):
            raise Violation("M2", "saving the site has failed without a fault", vm.letter)
        if not restore_instantly(Client(lab, self.checker, rnd, vm)):
            raise Violation("M2", "a restore has failed without a fault", vm.letter)
        self.await_guest(vm, "does not run", lambda boot, host: True)
        lab.wait("M5", "the Tools do not connect", lambda: "guest_service" in lab.must(1, "status", vm.name))
        lab.must(1, "migrate", vm.name, "host3")
        self.await_guest(vm, "does not continue after its migration", lambda boot, host: (boot, host) == (1, 3))
        lab.must(1, "snapshot", "create", vm.name, "--name", "quiesced", "--require-quiesce")
        vm.snapshots["quiesced"] = True
        self.inject(rnd, "power_loss", 3, lambda: self.await_guest(vm, "is not restarted", lambda boot, host: boot > 1))
        threads = [self.repeat("client", self.operate, self.ending, 3),
                   self.repeat("queries", self.checker.query, self.ending, 2)]
        # The faults of a whole host come last, so that the others find running VMs.
        for name in reversed(setting("TORTURE_KINDS", " ".join(FAULTS)).split()):
            if name != "power_loss" and not self.ending.is_set():
                busy = [host for host in lab.hosts if some_vm(lab, rnd, host)]
                seconds = TOUR_SECONDS.get(name, 1)
                self.inject(rnd, name, rnd.choice(busy or lab.hosts), lambda: self.ending.wait(seconds / 2))
        return threads

    def storm(self, seconds):
        self.operations = OPERATIONS + STORM_OPERATIONS
        threads = [self.repeat(f"client {n}", self.operate, self.ending, 1) for n in range(CLIENTS)]
        threads += [self.repeat("queries", self.checker.query, self.ending, 0.5),
                    self.repeat("faults", self.break_something, self.ending, 4)]
        self.ending.wait(seconds)
        return threads

    def run(self, seconds):
        self.set_up()
        guests = self.repeat("guests", lambda rnd: self.checker.read_guests(), self.ended, 0.15)
        threads = self.storm(seconds) if seconds else self.tour()
        self.ending.set()
        while not self.failures and any(thread.is_alive() for thread in threads):
            time.sleep(0.2)
        deadline = time.monotonic() + SETTLE_SECONDS
        while not self.failures:
            try:
                self.check_end()
                break
            except Violation:
                if time.monotonic() > deadline:
                    raise
                time.sleep(3)
        self.ended.set()
        guests.join()
        if self.failures:
            raise self.failures[0]
        self.lab.do("site_check" if ON_SITE else "check_datastores")


def run_seed(seed, seconds):
    """With 0 seconds, runs the tour."""
    lab = Lab(int(setting("TORTURE_HOSTS", 4)) if seconds else 3, settings={"HOST_MEMORY_MB": str(HOST_MEMORY >> 20)})
    test = Round(lab, seed, "abcdefghijkl" if seconds else "abcd")
    try:
        test.run(seconds)
        commands = [text for _, _, text in lab.history if ": status " in text]
        print(f"seed {seed}: {len(commands)} commands, {sum(': status 0' in text for text in commands)} successful; "
              f"{sum(text == 'fault: healed' for _, _, text in lab.history)} faults; "
              f"{sum(len(vm.steps) for vm in test.vms)} guest writes", flush=True)
        if setting("TORTURE_VERBOSE", ""):
            lab.print_history(None)
        return True
    except Exception as failure:
        test.ending.set()
        subject = getattr(failure, "subject", None)
        lab.print_history(None if setting("TORTURE_VERBOSE", "") else subject)
        if not isinstance(failure, Violation):
            traceback.print_exc()
        print(f"FAILED: {f'vm-{subject}: ' if subject else ''}{failure}\n"
              f"to repeat: LUNETTE_SEED={seed} LUNETTE_SEEDS=1 LUNETTE_TORTURE_SECONDS={seconds}", flush=True)
        if setting("TORTURE_DUMP", "") and lab.shell.poll() is None:
            lab.do(f"save_logs '{setting('TORTURE_DUMP', '')}/seed{seed}'")
        return False
    finally:
        lab.close()


def main():
    slow = bool(setting("SLOW", ""))
    first, seconds = int(setting("SEED", 1)), int(setting("TORTURE_SECONDS", 300 if slow else 0))
    return all(run_seed(seed, seconds) for seed in range(first, first + int(setting("SEEDS", 3 if slow else 1))))


sys.exit(0 if main() else 1)
