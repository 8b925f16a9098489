# SPDX-License-Identifier: LGPL-2.1-or-later
"""The storage network and the lock network of bench/peers/run.  Both count their traffic and add latency."""
import collections
import contextlib
import queue
import socket
import threading
import time
from collections.abc import Callable, Iterator

COUNTERS = ("reads", "writes", "flushes", "ATS", "KiB written", "lock packets")
# By SCSI operation code.  WRITE SAME and UNMAP count as writes.
KINDS = {0x28: "reads", 0x88: "reads", 0x2a: "writes", 0x8a: "writes", 0x41: "writes", 0x42: "writes", 0x93: "writes",
         0x35: "flushes", 0x91: "flushes", 0x89: "ATS"}
HEADER_BYTES = 48
SCSI_COMMAND = 1


def in_background(work: Callable[[], None]) -> None:
    def until_closed() -> None:
        with contextlib.suppress(OSError):
            work()
    threading.Thread(target=until_closed, daemon=True).start()


def forward(messages: Iterator[bytes], to: socket.socket, delay: Callable[[], float]) -> None:
    """Delays each message by itself, so that requests which are sent together wait together."""
    waiting: queue.SimpleQueue[tuple[float, bytes] | None] = queue.SimpleQueue()

    def receive() -> None:
        try:
            for message in messages:
                waiting.put((time.monotonic() + delay(), message))
        finally:
            waiting.put(None)

    def send() -> None:
        while item := waiting.get():
            due, message = item
            if (remaining := due - time.monotonic()) > 0:
                time.sleep(remaining)
            to.sendall(message)
        to.shutdown(socket.SHUT_WR)
    in_background(receive)
    in_background(send)


class Wires:
    def __init__(self) -> None:
        self.storage_delay = self.lock_delay = 0.0      # seconds per round trip
        self.counts: dict[str, float] = collections.defaultdict(float)

    def _pdus(self, initiator: socket.socket) -> Iterator[bytes]:
        stream = initiator.makefile("rb")
        while len(header := stream.read(HEADER_BYTES)) == HEADER_BYTES:
            if header[0] & 0x3f == SCSI_COMMAND and header[32] in KINDS:
                self.counts[KINDS[header[32]]] += 1
                if KINDS[header[32]] == "writes":
                    self.counts["KiB written"] += int.from_bytes(header[20:24], "big") / 1024
            yield header + stream.read(4 * header[4] + (int.from_bytes(header[5:8], "big") + 3) // 4 * 4)

    @staticmethod
    def _replies(target: socket.socket) -> Iterator[bytes]:
        while data := target.recv(1 << 18):
            target.setsockopt(socket.IPPROTO_TCP, socket.TCP_QUICKACK, 1)
            yield data

    def _packets(self, guest: socket.socket) -> Iterator[bytes]:
        while packet := guest.recv(1 << 16):
            self.counts["lock packets"] += 1
            yield packet

    def serve_iscsi(self, listener: socket.socket, target_port: int) -> None:
        def accept() -> None:
            while True:
                initiator, target = listener.accept()[0], socket.create_connection(("127.0.0.1", target_port))
                for end in (initiator, target):
                    end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                forward(self._pdus(initiator), target, lambda: 0)
                forward(self._replies(target), initiator, lambda: self.storage_delay)
        in_background(accept)

    def lock_network(self) -> list[socket.socket]:
        """Returns a datagram socket for the NIC of each guest."""
        pairs = [socket.socketpair(type=socket.SOCK_DGRAM) for _ in range(2)]
        for (source, _), (destination, _) in (pairs, pairs[::-1]):
            forward(self._packets(source), destination, lambda: self.lock_delay / 2)
        return [guest for _, guest in pairs]
