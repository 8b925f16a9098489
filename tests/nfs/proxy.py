#!/usr/bin/python3
# SPDX-License-Identifier: LGPL-2.1-or-later
"""A proxy between one NFS 3 client and the server on 127.0.0.1, which delays requests and loses replies.

It prints its NFS port and its control port.  A control connection sends one line, and gets "ok RESULT" or "error WHY".

    hold PROCEDURE [OPTION...]   hold back the next such request; the others pass
    drop PROCEDURE [OPTION...]   let the next such request through, and discard its reply
        uid=user|root|NUMBER     only from that user; "user" is any but root
        name=TEXT                only if the arguments contain the text
        nth=N                    the Nth that matches (default: 1)
        then=cut|block|isolate   run that command as soon as the request is held, or its reply is discarded
    caught                       the number of requests that hold and drop have caught since the last release
    wait [SECONDS]               wait until each hold and drop has caught its request (default: 60)
    release                      send the held requests, and print the status of all caught ones, such as OK or ACCES;
                                 rules that have caught nothing are deleted
    cut                          reset the client's connections; those to the server stay open for held requests
    block                        forward nothing in either direction; it queues up, as in a network partition
    isolate                      cut, and reset new connections
    unblock                      end block and isolate
    forget                       lose the data of the next unstable write, and change the verifier, as a restart does
    forgotten                    the number of writes that were lost in that way
    count PROCEDURE              the number of such requests so far
"""
import asyncio
import collections
import socket
import struct

SERVER = ("127.0.0.1", 2049)
PROCEDURES = """NULL GETATTR SETATTR LOOKUP ACCESS READLINK READ WRITE CREATE MKDIR SYMLINK MKNOD REMOVE RMDIR RENAME
                LINK READDIR READDIRPLUS FSSTAT FSINFO PATHCONF COMMIT""".split()
STATUS = {0: "OK", 1: "PERM", 2: "NOENT", 5: "IO", 13: "ACCES", 17: "EXIST", 20: "NOTDIR", 21: "ISDIR", 22: "INVAL",
          28: "NOSPC", 30: "ROFS", 66: "NOTEMPTY", 70: "STALE", 10002: "NOT_SYNC", 10008: "JUKEBOX"}
LAST_FRAGMENT = 1 << 31
AUTH_SYS = 1
CLOSED = (asyncio.IncompleteReadError, OSError)


def word(record, offset):
    return struct.unpack_from(">I", record, offset)[0]


def skip_opaque(record, offset):
    return offset + 4 + (word(record, offset) + 3) // 4 * 4


async def read_record(reader):
    record, mark = b"", 0
    while not mark & LAST_FRAGMENT:
        mark = word(await reader.readexactly(4), 0)
        record += await reader.readexactly(mark & ~LAST_FRAGMENT)
    return record


def write_record(writer, record):
    if not writer.is_closing():
        writer.write(struct.pack(">I", LAST_FRAGMENT | len(record)) + record)


def reset(writer):
    if not writer.is_closing():
        writer.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        writer.transport.abort()


def reply_status(record):
    """RFC 5531, section 9."""
    if word(record, 8):
        return "DENIED"
    offset = skip_opaque(record, 16)
    if word(record, offset):
        return "NOT_ACCEPTED"
    status = word(record, offset + 4)
    return STATUS.get(status, str(status))


class Request:
    def __init__(self, record):
        self.record = record
        self.xid = word(record, 0)
        self.procedure = PROCEDURES[word(record, 20)]
        self.uid = word(record, skip_opaque(record, 36)) if word(record, 24) == AUTH_SYS else None
        self.arguments_at = skip_opaque(record, skip_opaque(record, 28) + 4)

    def is_unstable_write(self):
        return self.procedure == "WRITE" and not word(self.record, skip_opaque(self.record, self.arguments_at) + 12)

    def spoil_data(self):
        data_at = skip_opaque(self.record, self.arguments_at) + 20
        self.record = self.record[:data_at] + b"\xee" * (len(self.record) - data_at)


class Rule:
    def __init__(self, holds, procedure, uid=None, name="", nth="1", then=None):
        if procedure not in PROCEDURES or then not in (None, "cut", "block", "isolate"):
            raise ValueError("unknown procedure or action")
        self.holds, self.procedure, self.name, self.left, self.then = holds, procedure, name.encode(), int(nth), then
        self.uid = uid if uid in (None, "user") else int(uid.replace("root", "0"))
        self.request = self.connection = None
        self.caught = asyncio.Event()
        self.status = asyncio.get_running_loop().create_future()

    def catches(self, request):
        if self.request or request.procedure != self.procedure:
            return False
        if self.uid is not None and not (request.uid if self.uid == "user" else request.uid == self.uid):
            return False
        if request.record.find(self.name, request.arguments_at) < 0:
            return False
        self.left -= 1
        return not self.left


class Connection:
    def __init__(self, proxy, client, server):
        self.proxy, self.client, self.server = proxy, client, server
        self.rules = {}  # by the ID of the request, until its reply
        self.epochs = {}  # likewise, for a WRITE or COMMIT: the restarts before it

    async def forward_requests(self, reader):
        try:
            while True:
                request = Request(await read_record(reader))
                await self.proxy.open.wait()
                if self.client.is_closing():
                    break
                self.forward(request)
        except CLOSED:
            pass
        self.client.close()
        self.close_if_unused()

    def forward(self, request):
        self.proxy.counts[request.procedure] += 1
        if request.procedure in ("WRITE", "COMMIT"):
            self.epochs[request.xid] = self.proxy.forgotten
        if self.proxy.forgets and request.is_unstable_write():
            request.spoil_data()
            self.proxy.forgets = False
            self.proxy.forgotten += 1
        rule = next((rule for rule in self.proxy.rules if rule.catches(request)), None)
        if rule:
            rule.request, rule.connection = request, self
            self.rules[request.xid] = rule
        if rule and rule.holds:
            self.proxy.trigger(rule)
        else:
            write_record(self.server, request.record)

    async def forward_replies(self, reader):
        """Reads on during a block, because release needs its replies."""
        try:
            while True:
                record = await read_record(reader)
                epoch = self.epochs.pop(word(record, 0), 0)
                if epoch and reply_status(record) == "OK":  # both replies end with the verifier
                    record = record[:-1] + bytes([record[-1] ^ epoch])
                rule = self.rules.pop(word(record, 0), None)
                if rule:
                    rule.status.set_result(reply_status(record))
                if rule and not rule.holds:
                    self.proxy.trigger(rule)
                elif self.proxy.open.is_set():
                    write_record(self.client, record)
                else:
                    self.proxy.late_replies.append((self.client, record))
                self.close_if_unused()
        except CLOSED:
            pass
        self.server.close()
        reset(self.client)

    def close_if_unused(self):
        if self.client.is_closing() and not self.rules:
            self.server.close()

    async def release(self, rule):
        """After a restart of the server, the request arrives on a new connection."""
        if not self.server.is_closing():
            write_record(self.server, rule.request.record)
            return
        reader, writer = await asyncio.open_connection(*SERVER)
        write_record(writer, rule.request.record)
        rule.status.set_result(reply_status(await read_record(reader)))
        writer.close()


class Proxy:
    def __init__(self):
        self.rules, self.late_replies = [], []
        self.connections = set()
        self.counts = collections.Counter()
        self.isolated = self.forgets = False
        self.forgotten = 0
        self.open = asyncio.Event()
        self.open.set()

    async def accept(self, reader, client):
        try:
            if self.isolated:
                raise ConnectionRefusedError
            replies, server = await asyncio.open_connection(*SERVER)
        except OSError:
            reset(client)
            return
        connection = Connection(self, client, server)
        self.connections.add(connection)
        await asyncio.gather(connection.forward_requests(reader), connection.forward_replies(replies))
        self.connections.remove(connection)

    def trigger(self, rule):
        if rule.then:
            getattr(self, "do_" + rule.then)()
        rule.caught.set()

    def do_hold(self, procedure, **options):
        self.rules.append(Rule(True, procedure, **options))

    def do_drop(self, procedure, **options):
        self.rules.append(Rule(False, procedure, **options))

    def do_caught(self):
        return sum(rule.caught.is_set() for rule in self.rules)

    async def do_wait(self, seconds="60"):
        await asyncio.wait_for(asyncio.gather(*(rule.caught.wait() for rule in self.rules)), float(seconds))

    async def do_release(self):
        caught = [rule for rule in self.rules if rule.request]
        self.rules = []
        for rule in caught:
            if rule.holds:
                await rule.connection.release(rule)
            await asyncio.wait_for(rule.status, 60)
        return " ".join(rule.status.result() for rule in caught)

    def do_cut(self):
        for connection in self.connections:
            reset(connection.client)

    def do_block(self):
        self.open.clear()

    def do_isolate(self):
        self.isolated = True
        self.do_cut()

    def do_unblock(self):
        self.isolated = False
        self.open.set()
        for client, record in self.late_replies:
            write_record(client, record)
        self.late_replies = []

    def do_forget(self):
        self.forgets = True

    def do_forgotten(self):
        return self.forgotten

    def do_count(self, procedure):
        return self.counts[procedure]

    async def control(self, reader, writer):
        try:
            command, *words = (await reader.readline()).decode().split()
            options = dict(text.split("=", 1) for text in words if "=" in text)
            result = getattr(self, "do_" + command)(*(text for text in words if "=" not in text), **options)
            if asyncio.iscoroutine(result):
                result = await result
            answer = f"ok {'' if result is None else result}"
        except (AttributeError, TypeError, ValueError, asyncio.TimeoutError, *CLOSED) as error:
            answer = f"error {error!r}"
        writer.write(answer.encode() + b"\n")
        writer.close()


async def main():
    proxy = Proxy()
    servers = [await asyncio.start_server(serve, "127.0.0.1", 0) for serve in (proxy.accept, proxy.control)]
    line = " ".join(str(server.sockets[0].getsockname()[1]) for server in servers) + "\n"
    print(line, end="", flush=True)  # in one write, because a test may read the file at any moment
    await servers[0].serve_forever()


if __name__ == "__main__":
    asyncio.run(main())
