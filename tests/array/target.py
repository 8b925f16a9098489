# SPDX-License-Identifier: LGPL-2.1-or-later
"""An iSCSI target that injects the array faults of doc/locking.md 2.9.

usage: target.py IMAGE

Serves IMAGE as LUN 0 of any target name, and prints three loopback ports: two portals and the control port.
A control request is a line "METHOD [NAME=VALUE...]" (see control.py).  The reply is "ok JSON" or "error TEXT".
"""
import asyncio
import functools
import json
import shlex
import sys

from control import Control, Network
from iscsi import Connection
from medium import Medium
from unit import Unit


def parse_argument(word):
    name, value = word.split("=", 1)
    if name != "host" and value.replace(".", "", 1).isdigit():
        return name, json.loads(value)
    return name, value


async def answer(control, reader, writer):
    line = await reader.readline()
    try:
        method, *words = shlex.split(line.decode())
        reply = "ok " + json.dumps(getattr(control, method)(**dict(map(parse_argument, words))))
    except (AttributeError, OSError, TypeError, ValueError) as error:
        reply = f"error {error}"
    writer.write(reply.encode() + b"\n")
    writer.close()


async def main(image):
    loop = asyncio.get_running_loop()
    unit = Unit(Medium(image))
    network = Network()
    servers = [await loop.create_server(functools.partial(Connection, unit, network, portal), "127.0.0.1", 0)
               for portal in range(2)]
    servers.append(await asyncio.start_server(functools.partial(answer, Control(unit, network)), "127.0.0.1", 0))
    print(*(server.sockets[0].getsockname()[1] for server in servers), flush=True)
    await loop.create_future()


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    asyncio.run(main(sys.argv[1]))
