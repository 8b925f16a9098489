# SPDX-License-Identifier: LGPL-2.1-or-later
"""Runs random operations and faults against a cluster, and checks the invariants.  See doc/HACKING.md."""
import os
import random
import sys
import threading
import time
import traceback

from checker import APART, VM, Checker
from faults import FAULTS
from lab import Lab, Violation
from operations import OPERATIONS, Client

CLIENTS = 3
SETTLE_SECONDS = 240
BYSTANDER_DEADLINE = 60


def setting(name, default):
    return os.environ.get(f"LUNETTE_{name}", default)


class Round:
    def __init__(self, lab, seed):
        self.lab, self.seed = lab, seed
        self.vms = [VM(letter, "ds2" if i % 3 == 2 else "ds", i < 9) for i, letter in enumerate("abcdefghijkl")]
        self.bystander = VM("z", "ds", False)
        self.bystander.wanted = None
        self.checker = Checker(lab, self.vms + [self.bystander])
        self.ending, self.ended = threading.Event(), threading.Event()
        self.failures = []

    def create(self, vm):
        lab = self.lab
        with open(f"{lab.dir}/guest.img", "r+b") as image:
            image.truncate(1 << 20)
            image.seek(440)
            image.write(vm.letter.encode())
        lab.must(1, "create", vm.name, "-d", vm.datastore, "-m", "16" if vm is self.bystander else "128",
                 "-i", f"{lab.dir}/guest.img", "--disk-bus", "ide", "--register")
        lab.must(1, "set", vm.name, "vcpu.hotadd=TRUE", "mem.hotadd=TRUE")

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
        vm, step = rnd.choice(self.vms), rnd.choice(OPERATIONS)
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
        lab = self.lab
        name, host = rnd.choice(setting("TORTURE_KINDS", " ".join(FAULTS)).split()), rnd.choice(lab.hosts)
        seconds = rnd.choice([2, 10, 20, 30])
        lab.note(f"fault: {name}, host{host}")
        lab.fault = name
        self.checker.read_guests()
        steps = FAULTS[name](lab, rnd, host)
        spared = next(steps)
        self.ending.wait(seconds / 2)
        if spared:
            self.check_bystander(rnd.choice(lab.healthy()))
        self.ending.wait(seconds / 2)
        next(steps, None)
        lab.note("fault: healed")
        lab.do("settle_datastores")
        lab.impaired, lab.fault = set(), None

    def check_end(self):
        for host in self.lab.hosts:
            self.lab.hv(host, "host", "maintenance", "exit")
        self.lab.hv(1, "backup", "job", "remove", "scheduled")
        self.checker.check_leftovers()
        self.checker.check_settings()
        for vm in self.vms:
            self.checker.check_promises(vm)

    def run(self, seconds):
        self.set_up()
        guests = self.repeat("guests", lambda rnd: self.checker.read_guests(), self.ended, 0.15)
        threads = [self.repeat(f"client {n}", self.operate, self.ending, 1) for n in range(CLIENTS)]
        threads += [self.repeat("queries", self.checker.query, self.ending, 0.5),
                    self.repeat("faults", self.break_something, self.ending, 4)]
        self.ending.wait(seconds)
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
        self.lab.do("check_datastores")


def print_history(lab, subject):
    for at, about, text in lab.history:
        if subject is None or about in (None, subject):
            print(f"{at:7.1f} {about or '-'} {text}")


def run_seed(seed, seconds):
    lab = Lab(int(setting("TORTURE_HOSTS", 4)))
    test = Round(lab, seed)
    try:
        test.run(seconds)
        commands = [text for _, _, text in lab.history if ": status " in text]
        print(f"seed {seed}: {len(commands)} commands, {sum(': status 0' in text for text in commands)} successful; "
              f"{sum(text == 'fault: healed' for _, _, text in lab.history)} faults; "
              f"{sum(len(vm.steps) for vm in test.vms)} guest writes", flush=True)
        if setting("TORTURE_VERBOSE", ""):
            print_history(lab, None)
        return True
    except Exception as failure:
        test.ending.set()
        subject = getattr(failure, "subject", None)
        print_history(lab, None if setting("TORTURE_VERBOSE", "") else subject)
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
    first, seconds = int(setting("SEED", 1)), int(setting("TORTURE_SECONDS", 300 if slow else 30))
    return all(run_seed(seed, seconds) for seed in range(first, first + int(setting("SEEDS", 3 if slow else 1))))


sys.exit(0 if main() else 1)
