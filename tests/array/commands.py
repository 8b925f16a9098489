# SPDX-License-Identifier: LGPL-2.1-or-later
"""The commands of SPC-4 and SBC-3.  Each takes the unit and the task, and returns data or raises a Failure."""
import struct

import reservations
import status
from status import Failure

MAX_TRANSFER_BLOCKS = 8192
MAX_ZERO_BLOCKS = 1 << 20


def byte_range(unit, lba, blocks):
    if (lba + blocks) * unit.medium.block > unit.medium.size:
        raise Failure(status.OUT_OF_RANGE)
    return lba * unit.medium.block, blocks * unit.medium.block


def addressed_range(unit, cdb):
    layout = ">2xQI" if cdb[0] & 0x80 else ">2xIxH"
    return byte_range(unit, *struct.unpack_from(layout, cdb))


def is_durable(unit, cdb):
    """A LUN that does not announce FUA ignores the bit."""
    return not unit.cache or (unit.fua and bool(cdb[1] & 0x08))


def test_unit_ready(unit, task):
    return b""


def inquiry(unit, task):
    identifier = unit.medium.identifier
    if not task.cdb[1] & 1:
        vendor = b"LIO-ORG " if unit.lio else b"LUNETTE "
        return bytes([0x7f if task.lun else 0, 0, 6, 2, 31, 0, 0x10, 2]) + vendor + b"TEST ARRAY      1   "
    pages = {
        0x80: identifier.hex().encode(),
        0x83: bytes([1, 3, 0, len(identifier)]) + identifier,
        0xb0: struct.pack(">BB2xI8xIII4xQ20x", 1, 1, MAX_TRANSFER_BLOCKS, MAX_ZERO_BLOCKS, 16, 8, MAX_ZERO_BLOCKS),
        0xb2: bytes([0, 0xc4, 2, 0]),  # thin, with LBPU, LBPWS and LBPRZ
    }
    pages[0] = bytes([0, *pages])
    page = task.cdb[2]
    if page not in pages:
        raise Failure(status.INVALID_FIELD)
    return struct.pack(">xBH", page, len(pages[page])) + pages[page]


def report_luns(unit, task):
    return struct.pack(">I12x", 8)


def mode_sense(unit, task):
    pages = {
        0x08: struct.pack("BBB17x", 0x08, 18, unit.cache << 2),
        0x0a: struct.pack("BB3xB6x", 0x0a, 10, unit.tas << 6),
    }
    body = b"".join(page for code, page in pages.items() if task.cdb[2] & 0x3f in (code, 0x3f))
    if not body:
        raise Failure(status.INVALID_FIELD)
    return bytes([len(body) + 3, 0, unit.fua << 4, 0]) + body


def lba_status(unit, task):
    """Reports the rest of the LUN as "mapped or unknown".  Without an answer, QEMU asks before each large read."""
    lba, = struct.unpack_from(">Q", task.cdb, 2)
    byte_range(unit, lba, 1)
    blocks = min(unit.medium.size // unit.medium.block - lba, 0xffffffff)
    return struct.pack(">I4xQI4x", 20, lba, blocks)


def read_capacity(unit, task):
    if task.cdb[1] & 0x1f == 0x12:
        return lba_status(unit, task)
    if task.cdb[1] & 0x1f != 0x10:
        raise Failure(status.INVALID_FIELD)
    return struct.pack(">QI2xB17x", unit.medium.size // unit.medium.block - 1, unit.medium.block, 0xc0)


def read(unit, task):
    return unit.medium.read(*addressed_range(unit, task.cdb))


def write(unit, task):
    offset, length = addressed_range(unit, task.cdb)
    unit.medium.write(offset, task.data[:length], is_durable(unit, task.cdb))


def ats(unit, task):
    offset, length = addressed_range(unit, task.cdb)
    if length != unit.medium.block:
        raise Failure(status.INVALID_FIELD)
    if unit.medium.read(offset, length) != task.data[:length]:
        raise Failure(status.MISCOMPARE)
    unit.medium.write(offset, task.data[length:], is_durable(unit, task.cdb))


def write_same(unit, task):
    offset, length = addressed_range(unit, task.cdb)
    if any(task.data):
        unit.medium.write(offset, task.data * (length // unit.medium.block), not unit.cache)
    else:
        unit.medium.zero(offset, length, not unit.cache)


def unmap(unit, task):
    for lba, blocks in struct.iter_unpack(">QI4x", task.data[8:]):
        unit.medium.zero(*byte_range(unit, lba, blocks), not unit.cache)


def flush(unit, task):
    unit.medium.flush()


def pr_in(unit, task):
    return unit.reservations.report(task.cdb[1] & 0x1f)


def pr_out(unit, task):
    action = task.cdb[1] & 0x1f
    registers = action in (reservations.REGISTER, reservations.REGISTER_AND_IGNORE)
    if registers and task.data[20] & 1 and not unit.aptpl:
        raise Failure(status.INVALID_PARAMETER)
    victims = unit.reservations.change(task.nexus, action, task.cdb[2] & 0x0f, task.data)
    if registers and task.nexus in unit.reservations.keys:
        unit.counts[task.nexus.host]["register"] += 1
    if action == reservations.PREEMPT_AND_ABORT and not unit.lio:
        unit.abort([other for other in unit.tasks if other.nexus in victims], task.nexus)


def unsupported(unit, task):
    raise Failure(status.INVALID_OPCODE)


BY_OPCODE = {
    0x00: test_unit_ready, 0x12: inquiry, 0x1a: mode_sense, 0x28: read, 0x2a: write, 0x35: flush, 0x42: unmap,
    0x5e: pr_in, 0x5f: pr_out, 0x88: read, 0x89: ats, 0x8a: write, 0x91: flush, 0x93: write_same,
    0x9e: read_capacity, 0xa0: report_luns,
}
NAMES = {command.__name__ for command in BY_OPCODE.values()}
NEED_REGISTRATION = {write, ats, write_same, unmap, flush}
IGNORE_ATTENTIONS = {inquiry, report_luns}
