# SPDX-License-Identifier: LGPL-2.1-or-later
"""One host's link to iSCSI targets.  It delays and paces the replies, and counts commands, bytes and round trips."""
import collections
import ctypes
import dataclasses
import socket
import threading
import time
from collections.abc import Iterator
from typing import TextIO

from wire import HEADER_BYTES, KINDS, SCSI_COMMAND, forward, in_background

TARGET_PORT = 3260
SCSI_DATA_OUT = 5
WRITE_SAME_16 = 0x93
PUNCH_HOLE = 3      # with FALLOC_FL_KEEP_SIZE
BURST_S = 0.005
LIBC = ctypes.CDLL(None)


@dataclasses.dataclass
class Traffic:
    commands: collections.Counter[str] = dataclasses.field(default_factory=collections.Counter)
    kib: float = 0
    # The longest chain of requests in which each was sent after the reply to the one before.  Polls lengthen it.
    round_trips: int = 0
    seconds: float = 0
    first_write: float = 0     # seconds after the start
    start: float = dataclasses.field(default_factory=time.monotonic)

    def so_far(self) -> "Traffic":
        return dataclasses.replace(self, commands=self.commands.copy(), seconds=time.monotonic() - self.start)


def pdus(source: socket.socket) -> Iterator[bytes]:
    stream = source.makefile("rb", 1 << 16)
    while len(header := stream.read(HEADER_BYTES)) == HEADER_BYTES:
        source.setsockopt(socket.IPPROTO_TCP, socket.TCP_QUICKACK, 1)
        yield header + stream.read(4 * header[4] + (int.from_bytes(header[5:8], "big") + 3) // 4 * 4)


def offload_zeroes(pdu: bytes) -> bytes:
    """Deallocates the range of a WRITE SAME of zeroes, as a thin array does, and leaves istgt only its first sector."""
    if pdu[32] != WRITE_SAME_16 or pdu[HEADER_BYTES:] != bytes(512):
        return pdu
    offset, length = (ctypes.c_int64(512 * int.from_bytes(field, "big")) for field in (pdu[34:42], pdu[42:46]))
    with open(f"peer{pdu[9]}.img" if pdu[9] else "lun.img", "r+b") as image:
        if LIBC.fallocate(image.fileno(), PUNCH_HOLE, offset, length):
            return pdu
    return pdu[:42] + (1).to_bytes(4, "big") + pdu[46:]


class Link:
    def __init__(self, name: str, trace: TextIO | None, offloads: bool) -> None:
        self.name, self.trace, self.offloads = name, trace, offloads
        self.delay = 0.0
        self.rate = 0.0         # bytes of replies per second; 0: no limit
        self._free_at = 0.0
        self.traffic = Traffic()
        self._mutex = threading.Lock()
        self._answered = 0      # the longest chain whose last reply has been delivered
        self._origin = 0        # the same at reset()
        self._delayed: collections.deque[tuple[float, int]] = collections.deque()
        self._listeners: list[socket.socket] = []
        self.port = self.connect(TARGET_PORT)

    def connect(self, target_port: int) -> int:
        """Returns the port that leads there."""
        listener = socket.create_server(("", 0))
        self._listeners.append(listener)
        in_background(lambda: self._accept(listener, target_port))
        return int(listener.getsockname()[1])

    def close(self) -> None:
        for listener in self._listeners:
            listener.shutdown(socket.SHUT_RDWR)
            listener.close()

    def reset(self, delay: float) -> None:
        with self._mutex:
            self.delay, self.traffic, self._origin = delay, Traffic(), self._chain()

    def _chain(self) -> int:
        while self._delayed and self._delayed[0][0] <= time.monotonic():
            self._answered = max(self._answered, self._delayed.popleft()[1])
        return self._answered

    def _count(self, pdu: bytes) -> None:
        kind, length = KINDS.get(pdu[32], "other"), int.from_bytes(pdu[20:24], "big")
        self.traffic.commands[kind] += 1
        if kind == "writes" and not self.traffic.first_write:
            self.traffic.first_write = time.monotonic() - self.traffic.start
        self.traffic.kib += length / 1024
        if self.trace and self.delay:
            sector = int.from_bytes(pdu[34:42] if pdu[32] & 0x80 else pdu[34:38], "big")
            print(f"{time.monotonic():.4f} {self.name} {self.traffic.round_trips} {kind} {pdu[32]:02x}h",
                  f"{sector * 512:#x} {length}", file=self.trace)

    def _requests(self, initiator: socket.socket, chains: dict[bytes, int]) -> Iterator[bytes]:
        for pdu in pdus(initiator):
            opcode, tag = pdu[0] & 0x3f, pdu[16:20]
            with self._mutex:
                if opcode in (SCSI_COMMAND, SCSI_DATA_OUT):
                    chains[tag] = self._chain() + 1
                    self.traffic.round_trips = chains[tag] - self._origin
                if opcode == SCSI_COMMAND:
                    self._count(pdu)
            yield offload_zeroes(pdu) if self.offloads and opcode == SCSI_COMMAND else pdu

    def _replies(self, target: socket.socket, chains: dict[bytes, int]) -> Iterator[bytes]:
        for pdu in pdus(target):
            if rate := self.rate:
                self._free_at = max(self._free_at, time.monotonic() - BURST_S) + len(pdu) / rate
                time.sleep(max(0, self._free_at - time.monotonic()))
            with self._mutex:
                self._delayed.append((time.monotonic() + self.delay, chains.pop(pdu[16:20], 0)))
            yield pdu

    def _accept(self, listener: socket.socket, target_port: int) -> None:
        while True:
            initiator, target = listener.accept()[0], socket.create_connection(("127.0.0.1", target_port))
            chains: dict[bytes, int] = {}
            for end in (initiator, target):
                end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            forward(self._requests(initiator, chains), target, lambda: 0)
            forward(self._replies(target, chains), initiator, lambda: self.delay)
