# SPDX-License-Identifier: LGPL-2.1-or-later
"""SCSI status codes, and sense data as KEY/ASC/ASCQ."""
GOOD = 0x00
CHECK_CONDITION = 0x02
STATUS_BY_NAME = {"busy": 0x08, "conflict": 0x18, "task-set-full": 0x28, "task-aborted": 0x40}

INVALID_OPCODE = "05/20/00"
OUT_OF_RANGE = "05/21/00"
INVALID_FIELD = "05/24/00"
NO_SUCH_LUN = "05/25/00"
INVALID_PARAMETER = "05/26/00"
POWER_ON = "06/29/00"
UNIT_RESET = "06/29/03"
MODE_CHANGED = "06/2a/01"
RESERVATIONS_PREEMPTED = "06/2a/03"
RESERVATIONS_RELEASED = "06/2a/04"
REGISTRATIONS_PREEMPTED = "06/2a/05"
CAPACITY_CHANGED = "06/2a/09"
LUNS_CHANGED = "06/3f/0e"
MISCOMPARE = "0e/1d/00"


class Failure(Exception):
    """Ends a command with a name from STATUS_BY_NAME, KEY/ASC/ASCQ or deferred:KEY/ASC/ASCQ."""

    def __init__(self, code):
        super().__init__(code)
        self.status = STATUS_BY_NAME.get(code, CHECK_CONDITION)
        self.sense = b""
        if self.status == CHECK_CONDITION:
            deferred, _, triple = code.rpartition(":")
            key, asc, ascq = (int(part, 16) for part in triple.split("/"))
            self.sense = bytes([0x71 if deferred else 0x70, 0, key, 0, 0, 0, 0, 10, 0, 0, 0, 0, asc, ascq, 0, 0, 0, 0])
