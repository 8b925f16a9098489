# SPDX-License-Identifier: LGPL-2.1-or-later
"""Keeps the guest supplied with requests, and checks their answers against the model."""
import collections
import threading
import time
from typing import NamedTuple

from lab import Violation
from memory import BOOTED, CURRENT, IN_FLIGHT, NOT_SENT, OK, SLOTS, STRAY_ANSWERS, Batch
from model import Image, Model
from workload import Workload, discard_block

POSTED_BATCHES = 4
BUSY, STEADY, SLOW = 0, 25, 100  # the pause between batches, in ticks of 2 ms
ANSWER_SECONDS = 60


class Moment(NamedTuple):
    """A state of the disks, and the batches that a guest with the memory of that time goes on to run."""
    image: Image
    batches: list


class Guest:
    def __init__(self, rnd, sizes):
        self.model = Model(Image(sizes, {}))
        self.workload = Workload(rnd, sizes)
        self.memory = None
        self.posted = collections.deque()
        self.planned = collections.deque()  # lists of requests that precede those of the workload
        self.next_number = 1
        self.last_written = 0  # the number of the last batch that is known to be in the memory
        self.pace = SLOW
        self.in_transit = False  # it may be running its batches in a process that is not yet attached
        self.answers = 0
        self.failure = None
        self.mutex = threading.RLock()
        threading.Thread(target=self._serve, daemon=True).start()

    def _serve(self):
        try:
            while True:
                time.sleep(0.015)
                with self.mutex:
                    if self.memory:
                        self._collect()
                        self._post()
        except Exception as error:
            self.failure = error

    def _statuses(self, batch):
        statuses = self.memory.statuses(batch)
        for request, status in zip(batch.requests, statuses):
            if status not in (OK, IN_FLIGHT, NOT_SENT):
                raise Violation("D2", f"the guest's {request} failed with the status {status}")
        return statuses

    def _collect(self):
        self.check()
        if self.memory.word(STRAY_ANSWERS):
            raise Violation("D2", "the guest got an answer to a request that was not in flight")
        while self.posted and self.posted[0].number < self.memory.word(CURRENT):
            batch = self.posted[0]
            self.answers += len(self._statuses(batch))
            self.model.complete(batch, self.memory.stamps(batch))
            self.posted.popleft()

    def _post(self):
        while len(self.posted) < POSTED_BATCHES:
            requests = self.planned.popleft() if self.planned else next(self.workload.batches)
            self.posted.append(Batch(self.next_number, requests))
            self.next_number += 1
        for batch in self.posted:
            if batch.number > self.last_written:
                self.memory.post(batch)
                self.last_written = batch.number
        self.memory.set_pause(self.pace)

    def check(self):
        if self.failure:
            raise self.failure

    def attach(self, memory):
        """Follows the guest into a QEMU process.  Returns whether it has booted, instead of continuing."""
        booted = bool(memory.word(BOOTED))
        with self.mutex:
            if booted:
                self._end_run()
                memory.begin_at(self.next_number)
            self.memory = memory
            self.last_written = 0
            self.in_transit = False
        if booted:
            self._drain()
        return booted

    def _end_run(self):
        if self.memory:
            self._collect()
            for batch in self.posted:
                statuses = self._statuses(batch)
                if self.in_transit:
                    statuses = [OK if status == OK else IN_FLIGHT for status in statuses]
                self.model.interrupt(batch, statuses)
        self.posted.clear()
        self.next_number += SLOTS
        self.planned = collections.deque(self.workload.sweep(self.model.sizes, writing=False))

    def go_back(self, moment):
        """Expects an earlier state at the next attach().  Until then, the guest runs the batches that it has."""
        with self.mutex:
            self.memory = None
            self.model = Model(moment.image)
            self.workload.refocus(self.model.sizes)
            self.posted = collections.deque(moment.batches)
            if moment.batches:
                self.next_number = moment.batches[-1].number + 1

    def begin_step(self):
        with self.mutex:
            self._collect()
            self.model.forget_history()
            self.workload.refocus(self.model.sizes)

    def find_moment(self, image, invariant, what):
        self.advance(1)
        with self.mutex:
            contents, batches = self.model.find_moment(image, invariant, what)
            return Moment(Image(image.sizes, contents), (batches + list(self.posted))[:SLOTS // 2])

    def read_back(self, share):
        with self.mutex:
            self.planned.extend(self.workload.sweep(self.model.sizes, writing=True, share=share))
        self._drain()

    def discard_block(self, disk):
        """Chooses one that the guest will not write to again in this step."""
        with self.mutex:
            idle = set(self.workload.blocks(disk, self.model.sizes)) - set(self.workload.focus[disk])
            self.planned.append(discard_block(disk, min(idle)))
        self._drain()

    def finish_with(self, batches):
        """Runs these batches.  For the rest of the step, the guest then only reads."""
        with self.mutex:
            self.workload.read_only()
            self.planned.extend(batches)
        self._drain()

    def _drain(self):
        with self.mutex:
            count = len(self.posted) + len(self.planned)
        self.advance(count)

    def advance(self, count):
        """Waits until the guest has completed this many more batches."""
        with self.mutex:
            self._collect()
            done = len(self.model.history)
        pace, self.pace = self.pace, BUSY
        for goal in range(done + 1, done + count + 1):
            deadline = time.monotonic() + ANSWER_SECONDS
            while len(self.model.history) < goal:
                self.check()
                if time.monotonic() > deadline:
                    raise Violation("D2", f"the guest hangs; without an answer: {self._unanswered()}")
                time.sleep(0.01)
        self.pace = pace
        with self.mutex:
            self._collect()

    def _unanswered(self):
        batch = self.posted[0]
        return [str(request) for request, status in zip(batch.requests, self._statuses(batch)) if status == IN_FLIGHT]
