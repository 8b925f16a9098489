# SPDX-License-Identifier: LGPL-2.1-or-later
"""Persistent reservations (SPC-4) of type 7: write exclusive, all registrants."""
import struct

import status
from status import Failure

TYPE = 7
ISCSI_PORT_ID = 0x45
READ_KEYS, READ_RESERVATION, REPORT_CAPABILITIES, READ_FULL_STATUS = range(4)
REGISTER, RESERVE, RELEASE, CLEAR, PREEMPT, PREEMPT_AND_ABORT, REGISTER_AND_IGNORE = range(7)


class Reservations:
    def __init__(self):
        self.keys = {}  # by nexus
        self.reserved = False
        self.aptpl = False
        self.generation = 0

    def allows_writes(self, nexus):
        return not self.reserved or nexus in self.keys

    def forget(self):
        self.keys.clear()
        self.reserved = False

    def report(self, action):
        if action == REPORT_CAPABILITIES:
            return struct.pack(">HBBB3x", 8, 0x01, 0x80 | self.aptpl, 1 << TYPE)
        if action == READ_KEYS:
            body = struct.pack(f">{len(self.keys)}Q", *self.keys.values())
        elif action == READ_RESERVATION:
            body = struct.pack("13xB2x", TYPE) if self.reserved else b""
        elif action == READ_FULL_STATUS:
            body = b"".join(map(self._describe, self.keys))
        else:
            raise Failure(status.INVALID_FIELD)
        return struct.pack(">II", self.generation, len(body)) + body

    def change(self, nexus, action, kind, parameters):
        """Returns the nexuses that were preempted."""
        key, action_key, flags = struct.unpack_from(">QQ4xB", parameters)
        if action != REGISTER_AND_IGNORE and key != self.keys.get(nexus, 0):
            raise Failure("conflict")
        if action in (REGISTER, REGISTER_AND_IGNORE):
            self._register(nexus, action_key, bool(flags & 1))
        elif not key:
            raise Failure("conflict")
        elif action == CLEAR:
            self._notify(self.keys, nexus, status.RESERVATIONS_PREEMPTED)
            self.forget()
            self.generation += 1
        elif kind != TYPE or action > REGISTER_AND_IGNORE:
            raise Failure(status.INVALID_FIELD)
        elif action == RESERVE:
            self.reserved = True
        elif action == RELEASE:
            if self.reserved:
                self._notify(self.keys, nexus, status.RESERVATIONS_RELEASED)
            self.reserved = False
        else:
            return self._preempt(nexus, action_key)
        return []

    def _describe(self, nexus):
        name = nexus.port.encode() + bytes(4 - len(nexus.port) % 4)
        transport_id = struct.pack(">BxH", ISCSI_PORT_ID, len(name)) + name
        return struct.pack(">Q4xBB4xHI", self.keys[nexus], self.reserved, TYPE * self.reserved, nexus.group,
                           len(transport_id)) + transport_id

    def _register(self, nexus, key, aptpl):
        if key:
            self.keys[nexus] = key
        elif not self.keys.pop(nexus, None):
            return
        self.aptpl = aptpl
        self.generation += 1
        if not self.keys:
            self.reserved = False

    def _preempt(self, nexus, key):
        if key and key not in self.keys.values():
            raise Failure("conflict")
        victims = [other for other in self.keys if other is not nexus and key in (0, self.keys[other])]
        for victim in victims:
            del self.keys[victim]
        self._notify(victims, nexus, status.REGISTRATIONS_PREEMPTED)
        self.generation += 1
        return victims

    @staticmethod
    def _notify(nexuses, sender, sense):
        for nexus in nexuses:
            if nexus is not sender:
                nexus.notify(sense)
