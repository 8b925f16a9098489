# SPDX-License-Identifier: LGPL-2.1-or-later
"""usage: quirk_proxy.py PORT TARGET-PORT DIRECTORY

An iSCSI proxy on the loopback. Files in DIRECTORY switch its quirks on:
  reject-XX  the SCSI operation with hex code XX is unsupported
  slow-XX    its next response comes after 6 s; the file is then removed
  full       WRITE(16) fails with SPACE ALLOCATION FAILED WRITE PROTECT
  cut        connections are closed
"""
import contextlib
import pathlib
import socket
import sys
import threading

COMMAND, TASK_MANAGEMENT, RESPONSE = 0x01, 0x02, 0x21
WRITE_16 = 0x8A
SENSE = 50  # offset of fixed-format sense data in a response
quirks = pathlib.Path(sys.argv[3])


def pdus(sock):
    stream = sock.makefile("rb")
    while len(head := stream.read(48)) == 48 and not (quirks / "cut").exists():
        length = int.from_bytes(head[5:8], "big")
        yield bytearray(head + stream.read(4 * head[4] + length + -length % 4))


def relay(source, sink, slow_tags, full_tags):
    with contextlib.suppress(OSError):
        for pdu in pdus(source):
            kind, tag = pdu[0] & 0x3F, bytes(pdu[16:20])
            if kind == TASK_MANAGEMENT:
                print("abort", flush=True)
            elif kind == COMMAND:
                print(f"command {pdu[32]:02x}", flush=True)
                with contextlib.suppress(FileNotFoundError):
                    (quirks / f"slow-{pdu[32]:02x}").unlink()
                    slow_tags.add(tag)
                if pdu[32] == WRITE_16 and (quirks / "full").exists():
                    full_tags.add(tag)
                if tag in full_tags or (quirks / f"reject-{pdu[32]:02x}").exists():
                    pdu[32] = 0x99  # a reserved code
            elif kind == RESPONSE and tag in full_tags:
                full_tags.remove(tag)
                pdu[SENSE + 2], pdu[SENSE + 12], pdu[SENSE + 13] = 0x07, 0x27, 0x07
            elif kind == RESPONSE and tag in slow_tags:
                threading.Timer(6, sink.sendall, [pdu]).start()
                continue
            sink.sendall(pdu)
    for sock in source, sink:
        with contextlib.suppress(OSError):
            sock.shutdown(socket.SHUT_RDWR)


def main():
    server = socket.create_server(("127.0.0.1", int(sys.argv[1])))
    while True:
        initiator = server.accept()[0]
        if (quirks / "cut").exists():
            initiator.close()
            continue
        target = socket.create_connection(("127.0.0.1", int(sys.argv[2])))
        slow_tags, full_tags = set(), set()
        for a, b in (initiator, target), (target, initiator):
            a.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            threading.Thread(target=relay, args=(a, b, slow_tags, full_tags)).start()


main()
