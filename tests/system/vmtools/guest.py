# SPDX-License-Identifier: LGPL-2.1-or-later
"""The guest's side of VMware's I/O port, through the boot sector port.S."""
import collections
import socket
import struct
import time

MAGIC = 0x564D5868
PORT = 0x5658
MESSAGE, TIME = 30, 46
OPEN, SEND_SIZE, SEND_DATA, RECEIVE_SIZE, RECEIVE_DATA, RECEIVE_END, CLOSE = range(7)
DONE, HAS_MESSAGE, RETRY = 1, 2, 0x10
PATIENCE = 180
Registers = collections.namedtuple("Registers", "di si bp sp bx dx cx ax")


def until(condition):
    end = time.monotonic() + PATIENCE
    while not (result := condition()):
        assert time.monotonic() < end, "timed out"
        time.sleep(0.01)
    return result


class Port:
    def __init__(self):
        self.serial = socket.create_connection(("127.0.0.1", 7000), PATIENCE)

    def await_boot(self):
        while self.read(1) != b"R":
            pass

    def read(self, size):
        data = b""
        while len(data) < size:
            self.serial.setsockopt(socket.IPPROTO_TCP, socket.TCP_QUICKACK, 1)
            part = self.serial.recv(size - len(data))
            assert part, "QEMU has ended"
            data += part
        return data

    def call(self, cx, bx=0, dx=0, si=0, di=0):
        self.serial.sendall(struct.pack("<8I", di, si, 0, 0, bx, dx | PORT, cx, MAGIC))
        return Registers(*struct.unpack("<8I", self.read(32)))

    def request(self, text):
        channel = Channel(self, b"RPCI")
        channel.send(text)
        reply = channel.receive()
        channel.close()
        return reply


class Channel:
    def __init__(self, port, protocol):
        self.port = port
        self.opened = port.call(OPEN << 16 | MESSAGE, int.from_bytes(protocol, "little") | 1 << 31)
        assert self.opened.cx >> 16 == DONE

    def step(self, step, bx=0):
        result = self.port.call(step << 16 | MESSAGE, bx, self.opened.dx, self.opened.si, self.opened.di)
        return result.cx >> 16, result.bx

    def send(self, text):
        data = text if isinstance(text, bytes) else text.encode()
        assert self.step(SEND_SIZE, len(data))[0] == DONE
        for at in range(0, len(data), 4):
            assert self.step(SEND_DATA, int.from_bytes(data[at:at + 4], "little"))[0] == DONE

    def receive(self):
        data = b""
        while not data:
            status, size = self.step(RECEIVE_SIZE)
            assert status & DONE
            if not status & HAS_MESSAGE:
                return ""
            while len(data) < size and (word := self.step(RECEIVE_DATA))[0] != RETRY:
                assert word[0] == DONE
                data += word[1].to_bytes(4, "little")
        self.step(RECEIVE_END)
        return data[:size].decode()

    def close(self):
        self.step(CLOSE)


class Service(Channel):
    """Stands for vmtoolsd."""

    def __init__(self, port):
        super().__init__(port, b"TCLO")
        self.expect("reset", "OK ATR toolbox")
        self.expect("Capabilities_Register")
        self.expect("Set_Option toolScripts.beforePowerOff 1")
        self.expect("Set_Option time.synchronize.tools.startup 1")

    def expect(self, wanted, result="OK "):
        while (command := until(self.receive)) != wanted:
            assert command in ("OS_PowerOn", "Time_Synchronize 0", "vmbackup.snapshotCompleted"), command
            self.send("OK ")
        self.send(result)

    def event(self, name, text=""):
        return self.port.request(f"vmbackup.eventSet {name} 0 {text}") == "1 "
